//! Builds a mail from the stored message alone, so that every attempt sends the same bytes.
//!
//! External input goes only into lettre's typed values, which prevents header injection.

use std::time::SystemTime;

use connector::Failure;
use lettre::message::header::{ContentType, HeaderName, HeaderValue, MIME_VERSION_1_0};
use lettre::message::{Mailbox, Message};
use lettre::{Address, message};
use model::time::{Timestamp, from_rfc3339};
use model::{email, json};

/// The content and recipient of a mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Email {
    message_id: String,
    to: Mailbox,
    subject: String,
    text: String,
    date: Timestamp,
}

impl Email {
    /// A mail that is not a stored message. Control characters in its subject become spaces.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`] if the address is invalid.
    pub fn new(
        message_id: &str,
        to: &str,
        subject: &str,
        text: &str,
        date: Timestamp,
    ) -> Result<Email, Failure> {
        let invalid = |_| Failure::Misconfigured(format!("'{to}' is not an email address"));
        Ok(Email {
            message_id: message_id.to_owned(),
            to: Mailbox::new(None, email::in_ascii(to).parse().map_err(invalid)?),
            subject: subject.replace(char::is_control, " "),
            text: text.to_owned(),
            date,
        })
    }

    /// Parses a stored message.
    ///
    /// # Errors
    /// [`Failure::Conflict`] if the payload is unreadable.
    pub fn read(message_id: &str, payload: &str) -> Result<Email, Failure> {
        let unreadable = || Failure::Conflict("the stored mail cannot be read".to_owned());
        let document = json::parse(payload.as_bytes()).map_err(|_| unreadable())?;
        let mail = document.get("mail").ok_or_else(unreadable)?;
        let text = |field: &str| mail.text(field).map(str::to_owned).ok_or_else(unreadable);
        // The command has already checked this, but lettre would panic on a line break.
        let line = |text: &str| {
            if text.contains(char::is_control) {
                Err(unreadable())
            } else {
                Ok(text.to_owned())
            }
        };
        let address: Address = email::in_ascii(&text("address")?)
            .parse()
            .map_err(|_| unreadable())?;
        Ok(Email {
            message_id: message_id.to_owned(),
            to: Mailbox::new(mail.text("name").map(line).transpose()?, address),
            subject: line(&text("subject")?)?,
            text: text("text")?,
            date: document
                .text("occurredAt")
                .and_then(from_rfc3339)
                .ok_or_else(unreadable)?,
        })
    }

    pub(super) fn recipient(&self) -> &Address {
        &self.to.email
    }

    /// Composes the mail (RFC 5322). The `Message-ID` is our message id at the sender's domain.
    pub(super) fn compose(&self, from: &Mailbox) -> Result<Message, Failure> {
        let headers = message::Message::builder()
            .message_id(Some(format!(
                "<{}@{}>",
                self.message_id,
                from.email.domain()
            )))
            .date(SystemTime::from(self.date.and_utc()))
            .from(from.clone())
            .to(self.to.clone())
            .subject(self.subject.clone())
            .header(MIME_VERSION_1_0)
            .header(ContentType::TEXT_PLAIN);
        let unfit =
            |_| Failure::Conflict("could not compose an email from the stored message".to_owned());
        let mut mail = headers.body(self.text.clone()).map_err(unfit)?;
        // Suppresses auto-replies (RFC 3834, section 5).
        let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
        mail.headers_mut()
            .insert_raw(HeaderValue::new(automatic, "auto-generated".to_owned()));
        Ok(mail)
    }
}

#[cfg(test)]
mod tests {
    use connector::Failure;
    use model::body::Body;
    use model::json::Json;
    use model::order::Order;
    use model::recipient;

    use super::Email;

    fn payload(name: Option<&str>, address: &str, subject: &str) -> String {
        let field = |name: &'static str, text: &str| (name.into(), text.into());
        let mut mail = vec![
            field("address", address),
            field("subject", subject),
            field("text", "Grüße 😀\nund so weiter\n.\n"),
        ];
        mail.extend(name.map(|name| field("name", name)));
        let occurred = field("occurredAt", "2026-03-02T08:15:31.402Z");
        Json::Object(vec![occurred, ("mail".into(), Json::Object(mail))]).to_string()
    }

    fn composed(name: Option<&str>, address: &str, subject: &str) -> String {
        let email = Email::read("msg_1", &payload(name, address, subject)).expect("it can be read");
        let from = "Müller & Söhne <orders@shop.example>"
            .parse()
            .expect("a mailbox");
        let mail = || {
            String::from_utf8(email.compose(&from).expect("it can be made").formatted())
                .expect("it is text")
        };
        assert_eq!(mail(), mail(), "every attempt sends the same bytes");
        mail()
    }

    #[test]
    fn mail_is_ascii_with_a_stable_message_id_and_date() {
        let mail = composed(Some("Jürgen Groß"), "j@shop.example", "Ihre Bestellung №1");
        assert!(mail.is_ascii(), "{mail}");
        for line in [
            "Message-ID: <msg_1@shop.example>",
            "Date: Mon, 02 Mar 2026 08:15:31 +0000",
            "Auto-Submitted: auto-generated",
        ] {
            assert!(
                mail.lines().any(|found| found == line),
                "{line} is not in\n{mail}"
            );
        }
    }

    #[test]
    fn input_cannot_inject_a_header() {
        let evil = "a\r\nBcc: victim@shop.example\r\n\r\nbody";
        for payload in [
            payload(Some(evil), "j@shop.example", "s"),
            payload(None, "j@shop.example", evil),
        ] {
            assert!(
                matches!(Email::read("msg_1", &payload), Err(Failure::Conflict(_))),
                "{payload}"
            );
        }
        let evil = "\",:;<>@[]\\()\u{202e}\u{a0}=?utf-8?q?=0D=0ABcc:_x?= Bcc: victim@shop.example, b@c.example";
        let mail = composed(Some(evil), "j@shop.example", evil);
        let (head, _) = mail.split_once("\r\n\r\n").expect("a mail has a head");
        let names: Vec<&str> = head
            .split("\r\n")
            .filter(|line| !line.starts_with(' '))
            .filter_map(|line| line.split(':').next())
            .collect();
        assert!(
            !names.iter().any(|name| name.eq_ignore_ascii_case("bcc")),
            "{head}"
        );
        assert_eq!(names.len(), 9, "{head}");
    }

    /// The address, if a command accepts it from an order.
    fn accepted(address: &str) -> Option<String> {
        let customer = Json::object([("email", address.into())]);
        let order = Json::object([("customer", customer)]);
        recipient::of_order(&Order::read(&order)?).map(|recipient| recipient.address)
    }

    /// The envelope recipient of a mail to this address.
    fn sent_to(address: &str) -> Option<String> {
        let email = Email::read("msg_1", &payload(Some("Jana"), address, "s")).ok()?;
        let mail = email
            .compose(&"orders@shop.example".parse().expect("a mailbox"))
            .ok()?;
        mail.envelope().to().first().map(ToString::to_string)
    }

    #[test]
    fn every_accepted_address_can_be_mailed() {
        let long = format!("{}@shop.example", "a".repeat(64));
        for (address, envelope) in [
            ("jana@shop.example", "jana@shop.example"),
            (
                "Jana.O'Neill+tag@Shop.Example",
                "Jana.O'Neill+tag@shop.example",
            ),
            ("jürgen@shop.example", "jürgen@shop.example"),
            ("jana@müller.example", "jana@xn--mller-kva.example"),
            ("jana@xn--mller-kva.example", "jana@xn--mller-kva.example"),
            ("用户@例え.jp", "用户@xn--r8jz45g.jp"),
            (
                "a!#$%&'*+/=?^_`{|}~-z@shop.example",
                "a!#$%&'*+/=?^_`{|}~-z@shop.example",
            ),
            ("a@b.c.d.shop.example", "a@b.c.d.shop.example"),
            (&long, &long),
        ] {
            assert_eq!(
                (accepted(address), sent_to(address)),
                (Some(address.into()), Some(envelope.into()))
            );
        }
        let longer = format!("a{long}");
        for address in [
            "nobody",
            "@shop.example",
            "a@",
            "a@b@shop.example",
            "a..b@shop.example",
            ".a@shop.example",
            "a@shop..example",
            "a@-shop.example",
            "<a@shop.example>",
            "a@b.example, c@d.example",
            "a\r\nb@shop.example",
            &longer,
        ] {
            assert_eq!(
                (accepted(address), sent_to(address)),
                (None, None),
                "{address}"
            );
        }
        // These are legal, but mailers disagree about them.
        for address in [
            "jana@[192.0.2.1]",
            r#""jana"@shop.example"#,
            r#""a\"b"@shop.example"#,
            r#""><x@y"@shop.example"#,
            r#""@"@shop.example"#,
        ] {
            assert_eq!(accepted(address), None, "{address}");
        }
    }

    #[test]
    fn an_unreadable_payload_is_a_conflict() {
        for bad in [
            "",
            "{}",
            r#"{"mail":{}}"#,
            &payload(None, "no address", "s"),
            &payload(None, "a@b.example\r\nx", "s"),
        ] {
            assert!(
                matches!(Email::read("msg_1", bad), Err(Failure::Conflict(_))),
                "{bad}"
            );
        }
    }
}
