//! Removes the customer's address from a server's reply before it is logged or stored.

use lettre::Address;
use url::Host;

const PLACEHOLDER: &str = "the recipient";

/// Replaces the recipient's address, ignoring case, with its domain in Unicode or ASCII form (RFC
/// 5890, section 2.3.2.1).
pub(super) fn without(reply: &str, recipient: &Address) -> String {
    let reply = replaced(reply, recipient.as_ref());
    match Host::parse(recipient.domain()) {
        Ok(ascii) => replaced(&reply, &format!("{}@{ascii}", recipient.user())),
        Err(_) => reply,
    }
}

fn replaced(reply: &str, address: &str) -> String {
    let mut result = String::with_capacity(reply.len());
    let mut rest = reply;
    while let Some(first) = rest.chars().next() {
        if let Some(after) = strip_prefix(rest, address) {
            result.push_str(PLACEHOLDER);
            rest = after;
        } else {
            result.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    result
}

/// Like `strip_prefix`, ignoring case.
fn strip_prefix<'a>(text: &'a str, address: &str) -> Option<&'a str> {
    let mut rest = text.chars();
    let begins = address
        .chars()
        .all(|wanted| rest.next().is_some_and(|found| is_same(found, wanted)));
    begins.then_some(rest.as_str())
}

fn is_same(one: char, other: char) -> bool {
    one == other || one.to_lowercase().eq(other.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::without;

    #[test]
    fn only_the_address_is_redacted_in_every_spelling() {
        for (address, reply, expected) in [
            (
                "jana@shop.example",
                "<jana@shop.example>: unknown",
                "<the recipient>: unknown",
            ),
            (
                "Jana@shop.example",
                "<JANA@Shop.Example>: unknown",
                "<the recipient>: unknown",
            ),
            (
                "jana@shop.example",
                "jana@shop.example, JANA@SHOP.EXAMPLE",
                "the recipient, the recipient",
            ),
            (
                "jÜrgen@müller.example",
                "no Jürgen@MÜLLER.example",
                "no the recipient",
            ),
            (
                "jana@müller.example",
                "no JANA@XN--MLLER-KVA.EXAMPLE.",
                "no the recipient.",
            ),
            (
                "jana@shop.example",
                "no ana@shop.example, ľ 😀 jana@shop",
                "no ana@shop.example, ľ 😀 jana@shop",
            ),
            ("jana@shop.example", "", ""),
        ] {
            assert_eq!(
                without(reply, &address.parse().expect("an address")),
                expected,
                "{reply}"
            );
        }
    }
}
