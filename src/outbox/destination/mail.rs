//! To customers, by the mail server of a tenant. SMTP has no look-up: where a mail may have been sent, only a person can tell, and only
//! a person has it sent again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::{DeliveryPolicy, Transport};
use crate::connection::Connection;
use crate::connection::outcome::{Failure, Receipt};
use crate::erp::Verification;
use crate::mail::{Letter, Mailer, Mailers};
use crate::outbox::lease::Leased;

pub(in crate::outbox) struct ToMail(Mailer);

impl ToMail {
    pub(super) fn open(mailers: &Mailers, connection: &Connection) -> Result<ToMail, Failure> {
        mailers.open(connection).map(ToMail)
    }
}

/// A mail in one attempt.
pub(in crate::outbox) struct Mail {
    letter: Letter,
    /// Whether the server has asked for the content. Until then it has nothing that it could send.
    is_on_its_way: AtomicBool,
}

impl Transport for ToMail {
    type Message = Mail;

    fn read(leased: &Leased, _: &DeliveryPolicy) -> Result<Mail, Failure> {
        Ok(Mail { letter: Letter::read(&leased.message_id, &leased.payload)?, is_on_its_way: AtomicBool::new(false) })
    }

    fn verification(&self, _: &Mail) -> Verification {
        Verification::AskAPerson
    }

    async fn send(&self, mail: &Mail, until: Instant) -> Result<Receipt, Failure> {
        self.0.send(&mail.letter, until, || mail.is_on_its_way.store(true, Ordering::Relaxed)).await
    }

    fn may_have_sent(&self, mail: &Mail) -> bool {
        mail.is_on_its_way.load(Ordering::Relaxed)
    }
}
