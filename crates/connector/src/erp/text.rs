//! Texts for the ERP's staff: order comments, customer names and payment notes.
//!
//! A retry recognises a payment note by its text, so that format must never change.

use chrono::SecondsFormat;
use model::order::{Address, Order, OrderLine, OrderPayment};

use super::{Failure, Outgoing};

/// The order's comment: the customer's note, the pick-up point and the payment method.
#[must_use]
pub fn comment(order: &Order) -> Option<String> {
    let addresses = [&order.shipping_address, &order.billing_address];
    let pick_up = addresses
        .into_iter()
        .flatten()
        .find_map(|address| address.pickup_point_id.as_ref());
    let payment = order.payment.as_ref().and_then(|payment| {
        // The amount is the order's total; actual payments are separate messages.
        let OrderPayment {
            method,
            status,
            reference,
            amount: _,
            hold_until_paid: _,
        } = payment;
        let parts = [method, status, reference].into_iter().flatten();
        let parts = parts
            .filter(|part| !part.is_empty())
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        (!parts.is_empty()).then(|| format!("Payment: {parts}"))
    });
    joined([
        order.note.clone(),
        pick_up.map(|point| format!("Pick-up point: {point}")),
        payment,
    ])
}

/// A line's attributes, one per text line.
#[must_use]
pub fn attributes(line: &OrderLine) -> Option<String> {
    joined(
        line.attributes
            .iter()
            .map(|attribute| Some(format!("{}: {}", attribute.name, attribute.value))),
    )
}

fn joined(texts: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    let texts: Vec<String> = texts
        .into_iter()
        .flatten()
        .filter(|text| !text.is_empty())
        .collect();
    (!texts.is_empty()).then(|| texts.join("\n"))
}

/// The trimmed text, unless it is blank.
#[must_use]
pub fn non_blank(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

/// The company's name, or else the person's, or else any identifier.
#[must_use]
pub fn customer_name(order: &Order) -> String {
    known_customer_name(order).unwrap_or_else(|| "Guest".to_owned())
}

/// Like [`customer_name`], but `None` if nothing in the order identifies the customer.
#[must_use]
pub fn known_customer_name(order: &Order) -> Option<String> {
    let named = |text: &Option<String>| non_blank(text.as_deref()?).map(str::to_owned);
    let customer = order.customer.as_ref();
    let of_address = |address: &Address| {
        named(&address.company).or_else(|| person([&address.first_name, &address.last_name]))
    };
    customer
        .and_then(|customer| named(&customer.business.as_ref()?.name))
        .or_else(|| named(&customer?.name))
        .or_else(|| person([&customer?.first_name, &customer?.last_name]))
        .or_else(|| of_address(order.billing_address.as_ref()?))
        .or_else(|| of_address(order.shipping_address.as_ref()?))
        .or_else(|| named(&customer?.email))
        .or_else(|| order.customer_id.clone())
}

/// The shop's customer id, unless the customer is a guest.
#[must_use]
pub fn returning_customer(order: &Order) -> Option<&str> {
    let is_guest = order.customer.as_ref().and_then(|customer| customer.guest) == Some(true);
    if is_guest {
        return None;
    }

    order.customer_id.as_deref()
}

/// The buyer's VAT number. It separates a company from the private person with the same account.
#[must_use]
pub fn vat_number(order: &Order) -> Option<&str> {
    non_blank(
        order
            .customer
            .as_ref()?
            .business
            .as_ref()?
            .vat_number
            .as_deref()?,
    )
}

/// Joins a first and a last name.
#[must_use]
pub fn person(names: [&Option<String>; 2]) -> Option<String> {
    let names: Vec<&str> = names
        .into_iter()
        .flatten()
        .filter_map(|name| non_blank(name))
        .collect();
    (!names.is_empty()).then(|| names.join(" "))
}

/// Maps each line, and prefixes a rejection or conflict with the line's number (from 1).
pub fn each_line<T>(
    order: &Order,
    make: impl Fn(&OrderLine) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let numbered = |(number, line)| {
        make(line).map_err(|failure| match failure {
            Failure::Rejected(text) => Failure::Rejected(format!("item {number}: {text}")),
            Failure::Conflict(text) => Failure::Conflict(format!("item {number}: {text}")),
            Failure::Unmapped {
                missing,
                kind,
                detail,
            } => Failure::Unmapped {
                missing,
                kind,
                detail: format!("item {number}: {detail}"),
            },
            other => other,
        })
    };
    (1..).zip(&order.items).map(numbered).collect()
}

/// The prefix of every payment note.
pub const PAYMENT: &str = "Payment received:";

/// The texts that identify this payment's note; any one suffices. After a restore a payment is
/// resent under new ids, so the text before the ids also counts if it includes a reference.
pub fn markers(delivery: &Outgoing) -> Result<Vec<String>, Failure> {
    let note = payment(delivery)?;
    let has_reference = super::payment::read(delivery)?.reference.is_some();

    let mut markers = Vec::new();
    if has_reference && let Some((text_before_ids, _)) = note.rsplit_once("\nPayment: ") {
        markers.push(format!("{text_before_ids}\nPayment: "));
    }
    markers.push(delivery.message_id.clone());
    Ok(markers)
}

/// The text of a payment note, the same in every attempt.
pub fn payment(delivery: &Outgoing) -> Result<String, Failure> {
    let payment = super::payment::read(delivery)?;
    let lines = [
        Some(format!("{PAYMENT} {} {}", payment.amount, payment.currency)),
        Some(format!("Method: {}", payment.method)),
        payment
            .reference
            .map(|reference| format!("Reference: {reference}")),
        payment.paid_at.map(|moment| {
            format!(
                "Paid at: {}",
                moment
                    .and_utc()
                    .to_rfc3339_opts(SecondsFormat::AutoSi, true)
            )
        }),
        delivery
            .content
            .payment_id
            .as_ref()
            .map(|id| format!("Payment: {id}")),
        Some(format!("Message: {}", delivery.message_id)),
    ];
    Ok(lines.into_iter().flatten().collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::payment;
    use crate::erp::Outgoing;

    #[test]
    fn the_payment_note_format_is_stable() {
        let payload = r#"{"type":"payment.received","reference":"web/1","payment":{"paymentId":"pay_1","amount":"53.27","currency":"EUR","method":"card","reference":"pi_1"}}"#;
        let now = chrono::NaiveDate::from_ymd_opt(2026, 3, 2)
            .and_then(|day| day.and_hms_opt(8, 0, 0))
            .expect("a date");
        let delivery = Outgoing::new("msg_1", payload, 1, now).expect("it can be read");
        assert_eq!(
            payment(&delivery).expect("it has a payment"),
            "Payment received: 53.27 EUR\nMethod: card\nReference: pi_1\nPayment: pay_1\nMessage: msg_1"
        );
    }
}
