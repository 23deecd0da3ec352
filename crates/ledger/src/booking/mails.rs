//! Decides which documents the ERP is to mail to the customer.
//!
//! A mail cannot be taken back. So the service has a document sent only if nobody has sent it yet,
//! and leaves a mail that has failed to staff: a mail server may have taken it all the same. So it
//! does with a document that staff have printed, and may have handed over.

use super::Obstacle;
use crate::sale::{ErpId, MailStatus, SaleBooks};

/// The posted documents that the service is to send, and that the customer does not have, oldest
/// first. Each is the id of a document to send now, or the reason why it is left to staff.
pub(super) fn missing(books: &SaleBooks) -> Vec<Result<ErpId, Obstacle>> {
    let mut missing = Vec::new();

    for document in books.documents.iter().filter(|one| one.is_posted()) {
        let number = document.number.clone().unwrap_or_default();

        match document.mail {
            None | Some(MailStatus::Sent) => {}
            Some(MailStatus::Unsent) => missing.push(Ok(document.id.clone())),
            Some(MailStatus::NoAddress) => missing.push(Err(Obstacle::NoEmailAddress { number })),
            Some(MailStatus::OnlyPrinted) => missing.push(Err(Obstacle::OnlyPrinted { number })),
            Some(MailStatus::Failed) => missing.push(Err(Obstacle::MailFailed { number })),
        }
    }

    missing
}
