//! What an ERP with sales gets of a payment: a booking in the journal of its method, a note at the sale, or nothing.

use chrono::NaiveDate;
use rust_decimal::Decimal;

use super::options::Named;
use super::sale_options::{Payments, SaleOptions};
use super::{Failure, Outgoing, value};
use crate::body::Body;
use crate::db;
use crate::payment::Payment;

/// What the ERP gets.
pub(super) enum Entry {
    Booking(Booking),
    Note,
    Nothing,
}

/// A payment that is to be booked.
pub(super) struct Booking {
    pub(super) journal: i64,
    /// Its name, unique in the order: the provider's, which is on the bank statement, else ours.
    pub(super) name: String,
    pub(super) amount: Decimal,
    /// The day in UTC.
    pub(super) day: NaiveDate,
}

/// The payment of a message.
pub(super) fn read(delivery: &Outgoing) -> Result<Payment, Failure> {
    let payment = delivery.document.get("payment").and_then(Payment::read);
    payment.ok_or_else(|| Failure::Conflict("the stored message has no payment that can be read".to_owned()))
}

/// What the options make of the payment of a message.
pub(super) fn entry(delivery: &Outgoing, options: &SaleOptions) -> Result<Entry, Failure> {
    let Payment { amount, currency, method, reference, paid_at, order_id: _ } = read(delivery)?;
    let named = |key: &str| options.journals.iter().find(|Named(name, _)| name == key);
    let Some(Named(_, journal)) = named(&format!("{currency}:{method}")).or_else(|| named(&method)) else {
        return Ok(if options.payments == Payments::Note { Entry::Note } else { Entry::Nothing });
    };
    let ours = value::text(&delivery.document, &["payment", "paymentId"]).unwrap_or(&delivery.message_id);
    let day =
        paid_at.or_else(|| db::from_rfc3339(delivery.document.text("occurredAt")?)).unwrap_or(delivery.now).date();
    Ok(Entry::Booking(Booking {
        journal: i64::from(*journal),
        name: reference.unwrap_or_else(|| ours.to_owned()),
        amount,
        day,
    }))
}

/// The ERP's "no" to a booking. The money has come all the same, so a person decides.
pub(super) fn not_booked(why: &str) -> Failure {
    Failure::Conflict(format!("the ERP does not book the payment: {why}"))
}
