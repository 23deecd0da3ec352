//! What an ERP with sales gets of a payment: a booking in the journal of its method, a note at the sale, or nothing.

use chrono::NaiveDate;
use model::body::Body;
use model::payment::Payment;
use model::time::from_rfc3339;
use rust_decimal::Decimal;

use super::options::Named;
use super::sale_options::{Payments, SaleOptions};
use super::{Failure, Outgoing, value};

/// What the ERP gets.
pub enum Entry {
    Booking(Booking),
    Note,
    Nothing,
}

/// A payment that is to be booked.
pub struct Booking {
    pub journal: i64,
    /// Its name, unique in the order: the provider's, which is on the bank statement, else ours.
    pub name: String,
    pub amount: Decimal,
    /// The day in UTC.
    pub day: NaiveDate,
}

/// The payment of a message.
pub fn read(delivery: &Outgoing) -> Result<Payment, Failure> {
    let payment = delivery.document.get("payment").and_then(Payment::read);
    payment.ok_or_else(|| Failure::Conflict("the stored message has no payment that can be read".to_owned()))
}

/// What the options make of the payment of a message.
pub fn entry(delivery: &Outgoing, options: &SaleOptions) -> Result<Entry, Failure> {
    let Payment { amount, currency, method, reference, paid_at, order_id: _ } = read(delivery)?;
    let named = |key: &str| options.journals.iter().find(|Named(name, _)| name == key);
    let Some(Named(_, journal)) = named(&format!("{currency}:{method}")).or_else(|| named(&method)) else {
        return Ok(if options.payments == Payments::Note { Entry::Note } else { Entry::Nothing });
    };
    let ours = value::text(&delivery.document, &["payment", "paymentId"]).unwrap_or(&delivery.message_id);
    let day = paid_at.or_else(|| from_rfc3339(delivery.document.text("occurredAt")?)).unwrap_or(delivery.now).date();
    Ok(Entry::Booking(Booking {
        journal: i64::from(*journal),
        name: reference.unwrap_or_else(|| ours.to_owned()),
        amount,
        day,
    }))
}

/// Whether the ERP may have this payment under another `reference`: it was paid before a restore, so a shop tells it once more, and may
/// have changed its transaction id since.
pub fn may_be_renamed(delivery: &Outgoing) -> Result<bool, Failure> {
    Ok(read(delivery)?.paid_at.zip(delivery.restored_at).is_some_and(|(paid_at, restored_at)| paid_at <= restored_at))
}

/// Such a payment has met another one at its sale. Only a person can tell whether both are the same.
pub fn perhaps_there() -> Failure {
    Failure::Conflict(
        "the payment is older than the restore of the database, and the sale has one with another reference already: \
         if that is another payment, enter this one in the ERP by hand"
            .to_owned(),
    )
}

/// The ERP's "no" to a booking. The money has come all the same, so a person decides.
pub fn not_booked(why: &str) -> Failure {
    Failure::Conflict(format!("the ERP does not book the payment: {why}"))
}
