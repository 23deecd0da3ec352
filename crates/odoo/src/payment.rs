//! Payments. One that has a journal becomes a posted payment of the customer, once by its external id. Any other is a note at the order;
//! nothing keeps a second note away, so that each is looked for by the name of its message.

use connector::erp::payment::{Booking, Entry, entry, may_be_renamed, not_booked, perhaps_there};
use connector::erp::{Outgoing, value, words};
use connector::{Failure, Receipt};
use model::json::Json;
use serde_json::json;

use super::api::Said;
use super::external_id::ExternalId;
use super::{SALE, Session, html, is_passing, linked_id, not_shown, state};

const PAYMENT: &str = "account.payment";

impl Session<'_> {
    /// The posted payment, or its note.
    pub(super) async fn find_payment(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        match (entry(delivery, &self.options.sales)?, self.id_of(&delivery.reference).await?) {
            (Entry::Booking(booking), _) => {
                let payment = self.payment(&self.payment_id(delivery, &booking), &booking).await?;
                Ok(payment.filter(|payment| state(payment) != "draft").map(|_| Receipt::already_there(None)))
            }
            (Entry::Note, Some(sale)) => self.note_of(sale, delivery).await,
            _ => Ok(None),
        }
    }

    pub(super) async fn pay(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let gone = || Failure::Refused("the ERP has no sale of this order any more".to_owned());
        match entry(delivery, &self.options.sales)? {
            Entry::Booking(booking) => {
                let sale = self.find(&delivery.reference, &["name", "partner_id", "currency_id"]).await?;
                let (sale, id) = (sale.ok_or_else(gone)?, self.payment_id(delivery, &booking));
                self.check_accounting_right(PAYMENT, "payments").await?;
                if may_be_renamed(delivery)?
                    && self.payment(&id, &booking).await?.is_none()
                    && self.has_payments(&sale, &booking).await?
                {
                    return Err(perhaps_there());
                }
                self.book(&sale, &id, &booking).await
            }
            Entry::Note => self.note(self.id_of(&delivery.reference).await?.ok_or_else(gone)?, delivery).await,
            Entry::Nothing => Ok(Receipt::created(None)),
        }
    }

    fn payment_id(&self, delivery: &Outgoing, booking: &Booking) -> ExternalId {
        ExternalId::of(&[self.tenant, "payment", &delivery.reference, &booking.name])
    }

    async fn payment(&self, id: &ExternalId, booking: &Booking) -> Result<Option<Json>, Failure> {
        let likely = json!([["journal_id", "=", booking.journal], ["date", "=", booking.day.to_string()]]);
        let Some(id) = self.look_up(PAYMENT, id, likely).await?.shown() else { return Ok(None) };
        self.api.read(PAYMENT, id, &["state"]).await
    }

    /// Only its memo ties a payment to the sale. Another company may have a sale of that name, but not this journal.
    async fn has_payments(&self, sale: &Json, booking: &Booking) -> Result<bool, Failure> {
        let domain = json!([["journal_id", "=", booking.journal], ["memo", "=like", memo(sale, "%")]]);
        let payments = self.api.search(PAYMENT, domain, &["state"]).await?;
        Ok(payments.iter().any(|payment| !matches!(state(payment), "canceled" | "rejected")))
    }

    /// Makes the payment unless it is there, and posts it unless it is posted.
    async fn book(&self, sale: &Json, id: &ExternalId, booking: &Booking) -> Result<Receipt, Failure> {
        let done = |said| match said {
            Said::Done(_) => Ok(Receipt::created(None)),
            Said::Refused(text) if is_passing(&text) => Err(super::not_now(text)),
            Said::Refused(text) => Err(not_booked(&text)),
        };
        let linked = |field| linked_id(sale, field).map(|id| id.to_string()).unwrap_or_default();
        let row = vec![
            ("id", id.to_string()),
            ("payment_type", "inbound".to_owned()),
            ("partner_id/.id", linked("partner_id")),
            ("journal_id/.id", booking.journal.to_string()),
            ("currency_id/.id", linked("currency_id")),
            ("amount", booking.amount.to_string()),
            ("date", booking.day.to_string()),
            ("memo", memo(sale, &booking.name)),
        ];
        done(self.api.load(PAYMENT, &[row]).await?)?;
        let payment = self.payment(id, booking).await.map_err(in_doubt)?.ok_or_else(not_shown)?;
        if state(&payment) != "draft" {
            return Ok(Receipt::already_there(None));
        }
        let said = self.api.call((PAYMENT, "action_post"), &json!({"ids": [value::id(&payment, &["id"])]})).await;
        // An earlier request of ours may have been faster, and a crash may have come after the commit.
        if matches!(said, Ok(Said::Refused(_)) | Err(Failure::Crashed(_)))
            && self.payment(id, booking).await.map_err(in_doubt)?.is_some_and(|now| state(&now) != "draft")
        {
            return Ok(Receipt::already_there(None));
        }
        done(said?)
    }

    async fn note(&self, sale: i64, delivery: &Outgoing) -> Result<Receipt, Failure> {
        if let Some(taken) = self.note_of(sale, delivery).await? {
            return Ok(taken);
        }
        if may_be_renamed(delivery)? && !self.payment_notes(sale).await?.is_empty() {
            return Err(perhaps_there());
        }
        let note = json!({"ids": [sale], "body": html(&words::payment(delivery)?), "body_is_html": true});
        match self.api.call((SALE, "message_post"), &note).await {
            Ok(Said::Done(_)) => Ok(Receipt::created(None)),
            Ok(Said::Refused(text)) => Err(super::refused_unless_passing(text)),
            Err(crash @ Failure::Crashed(_)) => self.note_of(sale, delivery).await.map_err(in_doubt)?.ok_or(crash),
            Err(failure) => Err(failure),
        }
    }

    async fn payment_notes(&self, sale: i64) -> Result<Vec<Json>, Failure> {
        let domain = json!([["model", "=", SALE], ["res_id", "=", sale], ["body", "like", words::PAYMENT]]);
        self.api.search("mail.message", domain, &["body"]).await
    }

    async fn note_of(&self, sale: i64, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let (notes, marks) = (self.payment_notes(sale).await?, words::marks(delivery)?);
        let is_it =
            |note: &Json| note.text("body").is_some_and(|text| marks.iter().any(|mark| text.contains(&html(mark))));
        Ok(notes.iter().any(is_it).then(|| Receipt::already_there(None)))
    }
}

/// A read has failed that was to show what a call has done.
#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
fn in_doubt(failure: Failure) -> Failure {
    Failure::Unknown(failure.to_string())
}

fn memo(sale: &Json, payment: &str) -> String {
    format!("{} {payment}", sale.text("name").unwrap_or_default())
}
