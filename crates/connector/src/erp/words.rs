//! What people at an ERP read of an order and of a payment, where the ERP has no better place for it.

use chrono::SecondsFormat;
use model::order::{Address, Order, OrderLine, OrderPayment};

use super::{Failure, Outgoing};

/// What people at the ERP should read: the customer's note, the pick-up point, how it is paid.
pub fn comment(order: &Order) -> Option<String> {
    let addresses = [&order.shipping_address, &order.billing_address];
    let pick_up = addresses.into_iter().flatten().find_map(|address| address.pickup_point_id.as_ref());
    let payment = order.payment.as_ref().and_then(|payment| {
        // The amount is that of the order; what was paid comes as a payment.
        let OrderPayment { method, status, reference, amount: _ } = payment;
        let words = [method, status, reference].into_iter().flatten();
        let words = words.filter(|word| !word.is_empty()).map(String::as_str).collect::<Vec<_>>().join(", ");
        (!words.is_empty()).then(|| format!("Payment: {words}"))
    });
    joined([order.note.clone(), pick_up.map(|point| format!("Pick-up point: {point}")), payment])
}

/// What the customer chose or wrote for a line.
pub fn attributes(line: &OrderLine) -> Option<String> {
    joined(line.attributes.iter().map(|attribute| Some(format!("{}: {}", attribute.name, attribute.value))))
}

fn joined(texts: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    let texts: Vec<String> = texts.into_iter().flatten().filter(|text| !text.is_empty()).collect();
    (!texts.is_empty()).then(|| texts.join("\n"))
}

/// The text without blanks at its ends, where anything is left.
pub fn said(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

/// The firm, else the person, else what else is known.
pub fn customer_name(order: &Order) -> String {
    let named = |text: &Option<String>| said(text.as_deref()?).map(str::to_owned);
    let customer = order.customer.as_ref();
    let of_address =
        |address: &Address| named(&address.company).or_else(|| person([&address.first_name, &address.last_name]));
    customer
        .and_then(|customer| named(&customer.business.as_ref()?.name))
        .or_else(|| named(&customer?.name))
        .or_else(|| person([&customer?.first_name, &customer?.last_name]))
        .or_else(|| of_address(order.billing_address.as_ref()?))
        .or_else(|| of_address(order.shipping_address.as_ref()?))
        .or_else(|| named(&customer?.email))
        .or_else(|| order.customer_id.clone())
        .unwrap_or_else(|| "Guest".to_owned())
}

/// The shop's id of a customer who comes back; a guest has none.
pub fn returning_customer(order: &Order) -> Option<&str> {
    let is_guest = order.customer.as_ref().and_then(|customer| customer.guest) == Some(true);
    order.customer_id.as_deref().filter(|_| !is_guest)
}

/// The VAT number with which a firm buys. Its documents are not those of the private person with the same account.
pub fn vat_number(order: &Order) -> Option<&str> {
    said(order.customer.as_ref()?.business.as_ref()?.vat_number.as_deref()?)
}

/// Given name and family name of a person.
pub fn person(names: [&Option<String>; 2]) -> Option<String> {
    let names: Vec<&str> = names.into_iter().flatten().filter_map(|name| said(name)).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

/// Makes something of each line. What cannot be made is refused by the number of its line, from 1.
pub fn each_line<T>(order: &Order, make: impl Fn(&OrderLine) -> Result<T, Failure>) -> Result<Vec<T>, Failure> {
    let numbered = |(number, line)| {
        make(line).map_err(|failure| match failure {
            Failure::Refused(text) => Failure::Refused(format!("item {number}: {text}")),
            Failure::Conflict(text) => Failure::Conflict(format!("item {number}: {text}")),
            other => other,
        })
    };
    (1..).zip(&order.items).map(numbered).collect()
}

/// How the note of each payment begins.
pub const PAYMENT: &str = "Payment received:";

/// The texts of which the note of this payment has one, and no other note has any. After a restore a payment comes again under new ids:
/// then only the words before them tell it, and only with a reference.
pub fn marks(delivery: &Outgoing) -> Result<Vec<String>, Failure> {
    let (note, has_reference) = (payment(delivery)?, super::payment::read(delivery)?.reference.is_some());
    let what = note.rsplit_once("\nPayment: ").filter(|_| has_reference).map(|(what, _)| format!("{what}\nPayment: "));
    Ok(what.into_iter().chain([delivery.message_id.clone()]).collect())
}

/// The same in every attempt: what was paid, and our names of the payment and the message.
pub fn payment(delivery: &Outgoing) -> Result<String, Failure> {
    let told = delivery.document.get("payment");
    let payment = super::payment::read(delivery)?;
    let lines = [
        Some(format!("{PAYMENT} {} {}", payment.amount, payment.currency)),
        Some(format!("Method: {}", payment.method)),
        payment.reference.map(|reference| format!("Reference: {reference}")),
        payment
            .paid_at
            .map(|moment| format!("Paid at: {}", moment.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true))),
        told.and_then(|told| told.text("paymentId")).map(|id| format!("Payment: {id}")),
        Some(format!("Message: {}", delivery.message_id)),
    ];
    Ok(lines.into_iter().flatten().collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::payment;
    use crate::erp::Outgoing;

    #[test]
    fn a_note_says_what_was_paid_and_by_which_message_it_is_known() {
        let payload = r#"{"type":"payment.received","reference":"web/1","payment":{"paymentId":"pay_1","amount":"53.27","currency":"EUR","method":"card","reference":"pi_1"}}"#;
        let now = chrono::NaiveDate::from_ymd_opt(2026, 3, 2).and_then(|day| day.and_hms_opt(8, 0, 0)).expect("a date");
        let delivery = Outgoing::new("msg_1", payload, "trace", (1, now)).expect("it can be read");
        assert_eq!(
            payment(&delivery).expect("it has a payment"),
            "Payment received: 53.27 EUR\nMethod: card\nReference: pi_1\nPayment: pay_1\nMessage: msg_1"
        );
    }
}
