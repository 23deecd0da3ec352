//! Payments. With a journal, a payment is posted, and its external id makes that idempotent.
//! Otherwise it becomes a note on the order. Notes are not unique, so they are looked up first.

use chrono::NaiveDate;
use connector::erp::payment::{
    Booking, Entry, entry, may_be_renamed, not_booked, possible_duplicate,
};
use connector::erp::{Outgoing, text, value};
use connector::{Failure, Receipt};
use model::json::Json;
use serde_json::json;

use super::api::Reply;
use super::external_id::ExternalId;
use super::period::Journal;
use super::{SALE, Session, gone, html, is_transient, linked_id, not_visible, state};

pub(super) const PAYMENT: &str = "account.payment";

/// The states of a payment that has booked nothing.
pub(super) const NOT_POSTED: [&str; 3] = ["draft", "canceled", "rejected"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Inbound,
    Outbound,
}

impl Session<'_> {
    /// Looks up the posted payment or its note.
    pub(super) async fn find_payment(
        &self,
        delivery: &Outgoing,
    ) -> Result<Option<Receipt>, Failure> {
        match (
            entry(delivery, &self.options.sales)?,
            self.id_of(&delivery.reference).await?,
        ) {
            (Entry::Booking(booking), _) => {
                let payment = self
                    .payment(&self.payment_id(delivery, &booking), &booking)
                    .await?;
                Ok(payment
                    .filter(|payment| state(payment) != "draft")
                    .map(|_| Receipt::already_there(None)))
            }
            (Entry::Note, Some(sale)) => self.note_of(sale, delivery).await,
            _ => Ok(None),
        }
    }

    pub(super) async fn pay(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        match entry(delivery, &self.options.sales)? {
            Entry::Booking(booking) => {
                let sale = self
                    .find(&delivery.reference, &["name", "partner_id", "currency_id"])
                    .await?;
                let sale = sale.ok_or_else(gone)?;
                let id = self.payment_id(delivery, &booking);
                self.check_accounting_right(PAYMENT, "payments").await?;
                if may_be_renamed(delivery)?
                    && self.payment(&id, &booking).await?.is_none()
                    && self.has_payments(&sale, &booking).await?
                {
                    return Err(possible_duplicate());
                }
                let sale_id = value::id(&sale, &["id"]).ok_or_else(gone)?;
                let is_locked = self
                    .note_locked_period(sale_id, Journal::Payments, "payment", booking.day)
                    .await?;
                let receipt = self
                    .book(
                        &sale,
                        linked_id(&sale, "partner_id"),
                        Direction::Inbound,
                        &id,
                        &booking,
                    )
                    .await?;
                Ok(receipt.in_period(is_locked))
            }
            Entry::Note => {
                self.note(
                    self.id_of(&delivery.reference).await?.ok_or_else(gone)?,
                    delivery,
                )
                .await
            }
            Entry::Nothing => Ok(Receipt::created(None)),
        }
    }

    fn payment_id(&self, delivery: &Outgoing, booking: &Booking) -> ExternalId {
        ExternalId::of(&[self.tenant, "payment", &delivery.reference, &booking.name])
    }

    async fn payment(&self, id: &ExternalId, booking: &Booking) -> Result<Option<Json>, Failure> {
        let likely = json!([
            ["journal_id", "=", booking.journal],
            ["date", "=", booking.day.to_string()]
        ]);
        let Some(id) = self.lookup(PAYMENT, id, likely).await?.visible() else {
            return Ok(None);
        };
        self.api.read(PAYMENT, id, &["state"]).await
    }

    /// Only the memo links a payment to its sale. The journal excludes other companies' sales.
    async fn has_payments(&self, sale: &Json, booking: &Booking) -> Result<bool, Failure> {
        let domain = json!([
            ["journal_id", "=", booking.journal],
            ["memo", "=like", memo(sale, "%")]
        ]);
        let payments = self.api.search(PAYMENT, domain, &["state"]).await?;
        Ok(payments
            .iter()
            .any(|payment| !matches!(state(payment), "canceled" | "rejected")))
    }

    /// Creates and posts the payment, skipping the steps that are already done.
    pub(super) async fn book(
        &self,
        sale: &Json,
        partner: Option<i64>,
        direction: Direction,
        id: &ExternalId,
        booking: &Booking,
    ) -> Result<Receipt, Failure> {
        let done = |reply| match reply {
            Reply::Done(_) => Ok(Receipt::created(None)),
            Reply::Rejected(text) if is_transient(&text) => Err(super::unavailable(text)),
            Reply::Rejected(text) => Err(not_booked(&text)),
        };
        let cell = |id: Option<i64>| id.map(|id| id.to_string()).unwrap_or_default();
        let row = vec![
            ("id", id.to_string()),
            (
                "payment_type",
                if direction == Direction::Inbound {
                    "inbound"
                } else {
                    "outbound"
                }
                .to_owned(),
            ),
            ("partner_id/.id", cell(partner)),
            ("journal_id/.id", booking.journal.to_string()),
            ("currency_id/.id", cell(linked_id(sale, "currency_id"))),
            ("amount", booking.amount.to_string()),
            ("date", booking.day.to_string()),
            ("memo", memo(sale, &booking.name)),
        ];
        let reply = self.api.load(PAYMENT, &[row]).await?;
        let imported = reply.imported_id();
        done(reply)?;
        let payment = self
            .api
            .read(PAYMENT, imported.ok_or_else(not_visible)?, &["state"])
            .await;
        let payment = payment.map_err(outcome_unknown)?.ok_or_else(not_visible)?;
        if state(&payment) != "draft" {
            return Ok(Receipt::already_there(None));
        }
        let reply = self
            .post_draft(PAYMENT, &json!({"ids": [value::id(&payment, &["id"])]}))
            .await;
        // An earlier request may have posted it, or Odoo may have crashed after committing.
        if matches!(reply, Ok(Reply::Rejected(_)) | Err(Failure::Crashed(_)))
            && self
                .payment(id, booking)
                .await
                .map_err(outcome_unknown)?
                .is_some_and(|now| state(&now) != "draft")
        {
            return Ok(Receipt::already_there(None));
        }
        done(reply?)
    }

    async fn note(&self, sale: i64, delivery: &Outgoing) -> Result<Receipt, Failure> {
        if let Some(receipt) = self.note_of(sale, delivery).await? {
            return Ok(receipt);
        }
        if may_be_renamed(delivery)? && !self.payment_notes(sale).await?.is_empty() {
            return Err(possible_duplicate());
        }
        let note =
            json!({"ids": [sale], "body": html(&text::payment(delivery)?), "body_is_html": true});
        match self.api.call(SALE, "message_post", &note).await {
            Ok(Reply::Done(_)) => Ok(Receipt::created(None)),
            Ok(Reply::Rejected(text)) => Err(super::rejected_unless_transient(text)),
            Err(crash @ Failure::Crashed(_)) => self
                .note_of(sale, delivery)
                .await
                .map_err(outcome_unknown)?
                .ok_or(crash),
            Err(failure) => Err(failure),
        }
    }

    async fn payment_notes(&self, sale: i64) -> Result<Vec<Json>, Failure> {
        let domain = json!([
            ["model", "=", SALE],
            ["res_id", "=", sale],
            ["body", "like", text::PAYMENT]
        ]);
        self.api.search("mail.message", domain, &["body"]).await
    }

    async fn note_of(&self, sale: i64, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let notes = self.payment_notes(sale).await?;
        let markers = text::markers(delivery)?;
        let is_it = |note: &Json| {
            note.text("body")
                .is_some_and(|text| markers.iter().any(|marker| text.contains(&html(marker))))
        };
        Ok(notes
            .iter()
            .any(is_it)
            .then(|| Receipt::already_there(None)))
    }
}

/// A failed read-back leaves the outcome of the preceding write unknown.
#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
fn outcome_unknown(failure: Failure) -> Failure {
    Failure::Unknown(failure.to_string())
}

/// The `date` of a payment or a journal item.
pub(super) fn booking_day(record: &Json) -> Option<NaiveDate> {
    record.text("date")?.parse().ok()
}

pub(super) fn memo(sale: &Json, payment: &str) -> String {
    format!("{} {payment}", sale.text("name").unwrap_or_default())
}
