//! The recipient of an order's mails.

use email_address::{EmailAddress, Options};

use crate::order::{Customer, Order};

/// A customer's name and email address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipient {
    /// The name on one line, if the order has one.
    pub name: Option<String>,
    /// A single bare address, without control characters.
    pub address: String,
}

/// The recipient, or `None` if `customer.email` is absent or invalid (RFC 5321, section 4.1.2).
/// Address literals such as `a@[192.0.2.1]` count as invalid.
#[must_use]
pub fn of_order(order: &Order) -> Option<Recipient> {
    let customer = order.customer.as_ref()?;
    let address = customer.email.as_deref()?.trim();
    let options = Options::default()
        .without_domain_literal()
        .without_display_text();
    EmailAddress::parse_with_options(address, options).ok()?;
    // Quoted local parts are legal, but mailers disagree about them.
    if address
        .chars()
        .any(|character| character == '"' || character.is_whitespace() || character.is_control())
    {
        return None;
    }
    Some(Recipient {
        name: name(customer),
        address: address.to_owned(),
    })
}

/// The full name as sent, or else joined from its parts.
#[must_use]
pub fn name(customer: &Customer) -> Option<String> {
    let part = |part: &Option<String>| {
        part.as_deref()
            .map(one_line)
            .filter(|part| !part.is_empty())
    };
    part(&customer.name).or_else(
        || match (part(&customer.first_name), part(&customer.last_name)) {
            (Some(first), Some(last)) => Some(format!("{first} {last}")),
            (first, last) => first.or(last),
        },
    )
}

/// Replaces each run of whitespace and control characters with one space.
#[must_use]
pub fn one_line(text: &str) -> String {
    let words = text.split(|character: char| character.is_control() || character.is_whitespace());
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::{Recipient, of_order};
    use crate::body::Body;
    use crate::json;
    use crate::order::Order;

    fn read(customer: &str) -> Option<Recipient> {
        let order =
            json::parse(format!(r#"{{"customer":{customer}}}"#).as_bytes()).expect("valid JSON");
        of_order(&Order::read(&order).expect("it can be read"))
    }

    #[test]
    fn an_order_without_an_address_has_no_recipient() {
        for customer in [
            "{}",
            r#"{"email":""}"#,
            r#"{"email":"nobody"}"#,
            r#"{"email":"@shop.example"}"#,
            r#"{"email":"a@shop.example, b@shop.example"}"#,
            r#"{"email":"A <a@shop.example>"}"#,
            r#"{"email":"a@[127.0.0.1]"}"#,
            r#"{"email":"\"a b\"@shop.example"}"#,
            r#"{"email":"\"a\"@shop.example"}"#,
            r#"{"email":"a@shop.example\r\nBcc: b@shop.example"}"#,
            r#"{"email":"a\u0007@shop.example"}"#,
        ] {
            assert_eq!(read(customer), None, "{customer}");
        }
    }

    #[test]
    fn recipient_name_and_address_are_normalised() {
        let whole =
            read(r#"{"email":" jana@shop.example ","name":"Jana\r\nBcc: x","firstName":"no"}"#);
        assert_eq!(
            whole,
            Some(Recipient {
                name: Some("Jana Bcc: x".into()),
                address: "jana@shop.example".into()
            })
        );
        let parts =
            read(r#"{"email":"jürgen@shop.example","firstName":"Jürgen","lastName":"Groß"}"#);
        assert_eq!(
            parts,
            Some(Recipient {
                name: Some("Jürgen Groß".into()),
                address: "jürgen@shop.example".into()
            })
        );
        assert_eq!(
            read(r#"{"email":"a@b.example","name":" "}"#).map(|found| found.name),
            Some(None)
        );
    }
}
