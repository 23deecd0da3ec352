//! Where messages go. A destination is one file below this module, which says how to open the way, how to look for what an earlier
//! attempt may have left, and how to send; and its lines in this file.

use std::future::{Future, ready};
use std::sync::Arc;
use std::time::Instant;

use super::deliver::{self, DeliveryPolicy, Report};
use super::lease::Leased;
use crate::config::Config;
use crate::connection::outcome::{Failure, Receipt};
use crate::connection::{Connection, Destination};
use crate::erp::{Gateways, Verification};
use crate::mail::Mailers;

mod erp;
mod mail;
pub(super) mod shop;

/// What the ways of a process share.
pub(super) struct Destinations {
    gateways: Gateways,
    mailers: Mailers,
}

/// The open way to a destination of one tenant.
#[derive(Clone)]
pub(super) enum AnyTransport {
    Erp(Arc<erp::ToErp>),
    Mail(Arc<mail::ToMail>),
    Shop(Arc<shop::ToShop>),
}

impl Destinations {
    pub(super) fn new(config: &Config) -> Destinations {
        Destinations {
            gateways: Gateways::new(config.secrets.clone(), config.erp_timeout, config.erp_allow_private),
            mailers: Mailers::new(config.secrets.clone(), config.erp_allow_private),
        }
    }

    /// Opens the way of a connection.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`], in words that say what to change.
    pub(super) fn open(&self, connection: &Connection) -> Result<AnyTransport, Failure> {
        match connection.destination {
            Destination::Erp | Destination::Refunds => {
                erp::ToErp::open(&self.gateways, connection).map(Arc::new).map(AnyTransport::Erp)
            }
            Destination::Mail => mail::ToMail::open(&self.mailers, connection).map(Arc::new).map(AnyTransport::Mail),
            Destination::Shop(_) => {
                shop::ToShop::open(&self.gateways, connection).map(Arc::new).map(AnyTransport::Shop)
            }
        }
    }
}

impl AnyTransport {
    /// One attempt: see [`deliver::deliver`].
    pub(super) async fn deliver(&self, leased: &Leased, policy: &DeliveryPolicy, leased_at: Instant) -> Report {
        match self {
            AnyTransport::Erp(transport) => deliver::deliver(&**transport, leased, policy, leased_at).await,
            AnyTransport::Shop(transport) => deliver::deliver(&**transport, leased, policy, leased_at).await,
            AnyTransport::Mail(transport) => deliver::deliver(&**transport, leased, policy, leased_at).await,
        }
    }
}

/// What a destination does. Nothing here tries twice: the relay alone decides that. Each request ends by `until`.
pub(super) trait Transport: Sync {
    /// A message as this destination needs it.
    type Message: Send + Sync;

    /// Reads the stored message.
    ///
    /// # Errors
    /// [`Failure::Conflict`] for one that cannot be read: a person has to look.
    fn read(leased: &Leased) -> Result<Self::Message, Failure>;

    /// What follows when nobody knows whether an earlier attempt arrived.
    fn verification(&self, message: &Self::Message) -> Verification;

    /// Looks for what the message would make. `None`: it is not there, as far as the other side knows now.
    fn look(
        &self,
        message: &Self::Message,
        until: Instant,
    ) -> impl Future<Output = Result<Option<Receipt>, Failure>> + Send {
        let _ = (message, until);
        ready(Ok(None))
    }

    /// Sends the message, once.
    fn send(&self, message: &Self::Message, until: Instant) -> impl Future<Output = Result<Receipt, Failure>> + Send;

    /// Drives what is there to the state that it is wanted in, where that takes another request. Returns the other side's own name of
    /// the order where it has one only now.
    fn advance(
        &self,
        message: &Self::Message,
        until: Instant,
    ) -> impl Future<Output = Result<Option<String>, Failure>> + Send {
        let _ = (message, until);
        ready(Ok(None))
    }
}
