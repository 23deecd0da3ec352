//! What has become of the mail of a document. No I/O.
//!
//! Odoo does not record who has posted a document, or when. So the service writes [`MAIL_NOTE`]
//! into a document's log just before it posts that document, and sends only documents with the note.

use connector::erp::value::{id, records, text};
use ledger::sale::MailStatus;
use model::json::Json;
use serde_json::{Value, json};

use super::documents::INVOICE;
use crate::record::{figure, is_set, linked_id};

/// The note also tells staff not to send the document. It is found again by these words, so they
/// must never change.
pub(crate) const MAIL_NOTE: &str = "The order service sends this document to the customer.";

/// Adds the fields that [`status`] needs to those of a document.
pub(super) fn add_fields(fields: &mut Value) {
    let notification = json!({"res_partner_id": {}, "notification_status": {}});
    let entry_of_log = json!({"body": {}, "notification_ids": {"fields": notification}});

    fields["amount_residual"] = json!({});
    fields["is_move_sent"] = json!({});
    fields["is_being_sent"] = json!({});
    fields["message_ids"] = json!({"fields": entry_of_log});
    fields["partner_id"]["fields"]["email_normalized"] = json!({});
}

/// `None` if the document is not the service's to send, or was read without the fields for this.
pub(super) fn status(document: &Json) -> Option<MailStatus> {
    let mut notes = log(document).filter_map(|entry| entry.text("body"));
    if !notes.any(|note| note.contains(MAIL_NOTE)) {
        return None;
    }

    // Staff have put the document into Odoo's own queue.
    if is_set(document, "is_being_sent") {
        return Some(MailStatus::Sent);
    }

    // Odoo sets this flag as soon as it has made the PDF, even if no mail leaves.
    if is_set(document, "is_move_sent") {
        return Some(status_of_last_mail(document));
    }

    if text(document, &["partner_id", "email_normalized"]).is_none() {
        return Some(MailStatus::NoAddress);
    }

    if asks_for_payment(document) {
        let open = figure(document, "amount_residual");
        return Some(MailStatus::AsksForPayment { open });
    }
    Some(MailStatus::Unsent)
}

/// Whether Odoo's template would write "Please remit payment". It does so even for an invoice that
/// is reversed in full.
fn asks_for_payment(document: &Json) -> bool {
    let is_paid = matches!(document.text("payment_state"), Some("paid" | "in_payment"));
    document.text("move_type") == Some(INVOICE) && !is_paid
}

/// What has become of the newest mail to the document's addressee. Mails to staff who follow the
/// document do not count.
fn status_of_last_mail(document: &Json) -> MailStatus {
    let addressee = linked_id(document, "partner_id");
    let newest = log(document)
        .flat_map(|entry| records(entry, "notification_ids"))
        .filter(|notification| linked_id(notification, "res_partner_id") == addressee)
        .max_by_key(|notification| id(notification, &["id"]));

    let Some(notification) = newest else {
        return MailStatus::OnlyPrinted;
    };
    match notification.text("notification_status") {
        Some("exception" | "bounce") => MailStatus::Failed,
        _ => MailStatus::Sent,
    }
}

fn log(document: &Json) -> impl Iterator<Item = &Json> {
    records(document, "message_ids").iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status of our document for the contact 7, with this flag set. Each mail is a contact and
    /// a status, oldest first.
    fn status_of(email: &Value, flag: &str, mails: &[(i64, &str)]) -> Option<MailStatus> {
        let mut log = vec![json!({"body": format!("<p>{MAIL_NOTE}</p>")})];
        for (id, (contact, status)) in mails.iter().enumerate() {
            let mail =
                json!({"id": id + 1, "res_partner_id": contact, "notification_status": status});
            log.insert(0, json!({"body": "Dear Anna", "notification_ids": [mail]}));
        }

        let addressee = json!({"id": 7, "email_normalized": email});
        let document = json!({"partner_id": addressee, "message_ids": log, flag: true});
        status(&model::json::parse_response(&document.to_string()).unwrap())
    }

    #[test]
    fn the_newest_mail_to_the_addressee_decides() {
        let email = json!("anna@example.com");

        for (mails, expected) in [
            (&[(7, "sent")][..], MailStatus::Sent),
            (&[(7, "ready")], MailStatus::Sent),
            (&[(3, "sent")], MailStatus::OnlyPrinted),
            (&[(7, "exception")], MailStatus::Failed),
            (&[(7, "bounce"), (3, "sent")], MailStatus::Failed),
            (&[(7, "exception"), (7, "sent")], MailStatus::Sent),
            (&[(7, "sent"), (3, "exception")], MailStatus::Sent),
        ] {
            let status = status_of(&email, "is_move_sent", mails);
            assert_eq!(status, Some(expected), "{mails:?}");
        }
    }

    #[test]
    fn a_document_is_not_sent_by_making_its_pdf() {
        for (email, flag, expected) in [
            (json!("anna@example.com"), "other", MailStatus::Unsent),
            (json!("anna@example.com"), "is_being_sent", MailStatus::Sent),
            (json!(false), "other", MailStatus::NoAddress),
            (json!(false), "is_move_sent", MailStatus::OnlyPrinted),
            (
                json!("anna@example.com"),
                "is_move_sent",
                MailStatus::OnlyPrinted,
            ),
        ] {
            assert_eq!(status_of(&email, flag, &[]), Some(expected), "{flag}");
        }
    }

    #[test]
    fn only_an_invoice_that_odoo_shows_as_paid_asks_for_no_payment() {
        let asks = |open: i64| MailStatus::AsksForPayment { open: open.into() };

        for (kind, state, open, expected) in [
            ("out_invoice", "paid", 0, MailStatus::Unsent),
            ("out_invoice", "in_payment", 0, MailStatus::Unsent),
            ("out_invoice", "not_paid", 36, asks(36)),
            ("out_invoice", "partial", 24, asks(24)),
            ("out_invoice", "reversed", 0, asks(0)),
            ("out_refund", "not_paid", 12, MailStatus::Unsent),
        ] {
            let document = json!({
                "move_type": kind, "payment_state": state, "amount_residual": open,
                "partner_id": {"email_normalized": "anna@example.com"},
                "message_ids": [{"body": MAIL_NOTE}],
            });
            let document = model::json::parse_response(&document.to_string()).unwrap();
            assert_eq!(status(&document), Some(expected), "{kind} {state}");
        }
    }

    #[test]
    fn a_document_without_our_note_is_not_ours_to_send() {
        let document = model::json::parse(br#"{"message_ids": [{"body": "Invoice Created"}]}"#);
        assert_eq!(status(&document.unwrap()), None);
    }
}
