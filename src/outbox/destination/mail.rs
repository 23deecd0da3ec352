//! To customers, by the mail server of a tenant. SMTP has no look-up: where a mail may have been sent, only a person can tell, and only
//! a person has it sent again.

use std::time::Instant;

use super::Transport;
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

impl Transport for ToMail {
    type Message = Letter;

    fn read(leased: &Leased) -> Result<Letter, Failure> {
        Letter::read(&leased.message_id, &leased.payload)
    }

    fn verification(&self, _: &Letter) -> Verification {
        Verification::AskAPerson
    }

    async fn send(&self, letter: &Letter, until: Instant) -> Result<Receipt, Failure> {
        self.0.send(letter, until).await
    }
}
