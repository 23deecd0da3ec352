//! Payments. One that has a journal becomes a succeeded payment of the sale (module `sale_payment`). Any other is a note at the sale: a
//! comment would be printed for the customer. Tryton keeps neither unique, so that each is looked for before it is made.

use std::cmp::Reverse;

use connector::erp::payment::{Booking, Entry, entry, may_be_renamed, not_booked, perhaps_there};
use connector::erp::{Outgoing, words};
use connector::http::nothing_changed;
use connector::{Failure, Receipt};
use model::json::Json;

use super::rest::Said;
use super::{SALE, Session, no_id, state, value};

const NOTE: &str = "ir.note";
const PAYMENT: &str = "account.payment";
const GROUP: &str = "account.payment.group";

impl Session<'_> {
    /// The succeeded payment, or its note.
    pub(super) async fn find_payment(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let Some(sale) = self.sale_id(delivery).await? else { return Ok(None) };
        let Entry::Booking(booking) = entry(delivery, &self.options.sales)? else {
            return self.note_of(sale, delivery).await;
        };
        let payments = self.payments(sale, &booking).await?;
        Ok(payments.iter().any(|payment| state(payment) == "succeeded").then(|| Receipt::already_there(None)))
    }

    pub(super) async fn pay(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let sale = self.sale_id(delivery).await?;
        let sale = sale.ok_or_else(|| Failure::Refused("the ERP has no sale of this order any more".to_owned()))?;
        if delivery.number > 1 && delivery.settled_at.is_some() {
            self.await_earlier_commits(sale).await?;
        }
        let Entry::Booking(booking) = entry(delivery, &self.options.sales)? else {
            return self.note(sale, delivery).await;
        };
        let mut payments = self.payments(sale, &booking).await?;
        if payments.is_empty() {
            if may_be_renamed(delivery)? && self.has_payments(sale).await? {
                return Err(perhaps_there());
            }
            let made = self.make_payment(sale, &booking).await?;
            // Since the look, a request that a lock held may have committed, or another relay may have done it all.
            payments = self.named(sale, &booking).await.map_err(|failure| Failure::Unknown(failure.to_string()))?;
            payments.retain(|payment| id_of(payment) != id_of(&made));
            payments.push(made);
        }
        let payment = self.keep_one(payments).await?;
        match state(&payment) {
            "succeeded" => Ok(Receipt::already_there(None)),
            "processing" => {
                // Else Tryton books it on the day of the request.
                let rest = self.rest.with("clearing_date", value::date(booking.day));
                let id = id_of(&payment).ok_or_else(no_id)?;
                let said = rest.press((PAYMENT, id), "succeed", &["state"]).await?;
                // An earlier request of ours may have been faster.
                if matches!(said, Said::Refused(_))
                    && let Some(booked) = self.find_payment(delivery).await?
                {
                    return Ok(booked);
                }
                done(said).map(|_| Receipt::created(None))
            }
            other => Err(not_booked(&format!("its state there is '{other}'"))),
        }
    }

    /// Writes the sale without a change. A database that has lost its synchronous standby still reads, and its commits wait for any time:
    /// "not found" then says nothing of an earlier request. This commit waits behind that one. A refusal of it holds up no payment.
    async fn await_earlier_commits(&self, sale: i64) -> Result<(), Failure> {
        match self.rest.update((SALE, sale), &Json::Object(Vec::new()), &["id"]).await.map_err(nothing_changed) {
            Err(failure @ (Failure::NotDelivered(_) | Failure::Unavailable { .. })) => Err(failure),
            _ => Ok(()),
        }
    }

    /// Keeps the payment that has come furthest, and sets its unbooked twins to failed. Of equals, every relay keeps the oldest.
    async fn keep_one(&self, mut payments: Vec<Json>) -> Result<Json, Failure> {
        payments.sort_by_key(|payment| (progress(payment), Reverse(id_of(payment))));
        let kept = payments.pop().ok_or_else(no_id)?;
        for twin in payments.iter().filter(|payment| state(payment) == "processing").filter_map(id_of) {
            let said = self.rest.press((PAYMENT, twin), "fail", &["state"]).await?;
            // Another relay may have been faster.
            if matches!(said, Said::Refused(_))
                && self.rest.record(PAYMENT, twin, &["state"]).await?.is_some_and(|now| state(&now) == "failed")
            {
                continue;
            }
            done(said)?;
        }
        Ok(kept)
    }

    /// The payments of this name. Without the module or the right this message waits for a person, and orders go on.
    async fn payments(&self, sale: i64, booking: &Booking) -> Result<Vec<Json>, Failure> {
        if !self.rest.has_field(SALE, "payments").await? {
            return Err(not_booked(
                "activate its module sale_payment, and add the group Payment to the user of the key",
            ));
        }
        self.require(&[PAYMENT, GROUP], &["read", "create", "write"], "Payment").await.map_err(
            |failure| match failure {
                // A name server or a key that is wrong for a moment is no missing right.
                Failure::Misconfigured(text) if text.starts_with(super::NO_RIGHT) => {
                    not_booked(&format!("{text}, and let that group create {GROUP}"))
                }
                other => other,
            },
        )?;
        self.named(sale, booking).await
    }

    async fn named(&self, sale: i64, booking: &Booking) -> Result<Vec<Json>, Failure> {
        let domain = value::list([
            value::condition("origin", "=", Json::from(resource(sale))),
            // Tryton stores a text without the blanks at its ends.
            value::condition("reference", "=", Json::from(booking.name.trim())),
        ]);
        self.rest.search(PAYMENT, domain, &["state"]).await
    }

    async fn has_payments(&self, sale: i64) -> Result<bool, Failure> {
        let domain = value::list([value::condition("origin", "=", Json::from(resource(sale)))]);
        Ok(self.rest.search(PAYMENT, domain, &["state"]).await?.iter().any(|payment| state(payment) != "failed"))
    }

    /// Makes a group with this payment in it, as the wizard "Process Payments" leaves them: the REST API has no wizards.
    async fn make_payment(&self, sale: i64, booking: &Booking) -> Result<Json, Failure> {
        let sold = self.rest.record(SALE, sale, &["party"]).await?.ok_or_else(super::not_shown)?;
        let (journal, kind) = (("journal", value::integer(booking.journal)), ("kind", Json::from("receivable")));
        let payment = Json::object([
            journal.clone(),
            kind.clone(),
            ("party", value::integer(value::id(&sold, &["party"]).ok_or_else(no_id)?)),
            ("origin", Json::from(resource(sale))),
            ("reference", Json::from(booking.name.trim())),
            ("state", Json::from("processing")),
            ("amount", value::amount(booking.amount)),
            ("date", value::date(booking.day)),
        ]);
        let group = Json::object([journal, kind, ("payments", value::made([payment]))]);
        let group = done(self.rest.create(GROUP, &group, &["payments.state"]).await?)?;
        value::records(&group, "payments").first().cloned().ok_or_else(no_id)
    }

    async fn note(&self, sale: i64, delivery: &Outgoing) -> Result<Receipt, Failure> {
        if let Some(taken) = self.note_of(sale, delivery).await? {
            return Ok(taken);
        }
        if may_be_renamed(delivery)? && !self.payment_notes(sale).await?.is_empty() {
            return Err(perhaps_there());
        }
        let note = Json::object([
            ("resource", Json::from(resource(sale))),
            ("message", Json::from(words::payment(delivery)?)),
        ]);
        match self.rest.create(NOTE, &note, &[]).await? {
            Said::Done(_) => Ok(Receipt::created(None)),
            Said::Refused(text) => Err(Failure::Refused(text)),
            Said::Missing => Err(Failure::Unreachable("the ERP has no notes at this address".to_owned())),
        }
    }

    async fn sale_id(&self, delivery: &Outgoing) -> Result<Option<i64>, Failure> {
        Ok(self.find(&delivery.reference).await?.and_then(|sale| value::id(&sale, &["id"])))
    }

    async fn payment_notes(&self, sale: i64) -> Result<Vec<Json>, Failure> {
        let domain = value::list([
            value::condition("resource", "=", Json::from(resource(sale))),
            value::condition("message", "like", Json::from(format!("%{}%", words::PAYMENT))),
        ]);
        self.rest.search(NOTE, domain, &["message"]).await
    }

    async fn note_of(&self, sale: i64, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let (notes, marks) = (self.payment_notes(sale).await?, words::marks(delivery)?);
        let found = notes
            .iter()
            .any(|note| note.text("message").is_some_and(|text| marks.iter().any(|mark| text.contains(mark))));
        Ok(found.then(|| Receipt::already_there(None)))
    }
}

fn done(said: Said) -> Result<Json, Failure> {
    match said {
        Said::Done(record) => Ok(record),
        Said::Refused(text) => Err(not_booked(&text)),
        // A proxy says the same during a deploy. The next attempt looks for the sale and the payment.
        Said::Missing => Err(Failure::Unknown("the ERP answered 404 while the payment was booked".to_owned())),
    }
}

/// Of several payments with one name, the one that has come furthest is the greatest.
fn progress(payment: &Json) -> (bool, bool) {
    (state(payment) == "succeeded", state(payment) == "processing")
}

fn id_of(payment: &Json) -> Option<i64> {
    value::id(payment, &["id"])
}

fn resource(sale: i64) -> String {
    format!("{SALE},{sale}")
}
