//! The ERP as we see it: tell it of an order, and look for what it was told. Each kind of ERP is a file below this module, and a
//! line in [`drivers`].
//!
//! A gateway never tries twice and never waits to try again; the relay alone decides that. What it must get right is the
//! failure it reports, above all whether the ERP may have done something ([`Failure::Unknown`]).

use std::future::Future;
use std::pin::Pin;

use clap::{ArgMatches, Command};
use model::body::Body;
use model::json::{self, Json};
use model::order::Order;
use model::time::Timestamp;

use crate::{Access, Failure, Receipt, Settings};

pub mod changes;
pub mod comparison;
mod listing;
pub mod none;
pub mod options;
pub mod payment;
pub mod price;
pub mod refund;
pub mod sale_options;
pub mod sandbox;
mod signature;
pub mod tax;
pub mod units;
pub mod value;
pub mod webhook;
pub mod words;

pub use changes::{ChangedSale, Changes, Contents};
pub use listing::{Listed, Listing};
pub use sale_options::Target;
pub use webhook::FROM_A_CACHE;

/// One kind of ERP: declares its `erp set` options and opens gateways. A driver lives as long as the process and holds the shared state
/// of its gateways.
pub trait Driver: Send + Sync {
    /// Its name: `erp set --kind <name>`.
    fn name(&self) -> &'static str;

    /// Whether a tenant reaches it at a URL of its own, with a secret.
    fn is_remote(&self) -> bool {
        true
    }

    /// Whether its gateway answers [`Gateway::changes`]. Any other ERP sends its shipments as commands.
    fn is_polled(&self) -> bool {
        false
    }

    /// Whether a cancel and a payment end the same, whichever comes first. Then a cancel waits for no payment.
    fn cancels_beside_payments(&self) -> bool {
        false
    }

    /// Adds its own options to those of `erp set`: the arguments of a struct that derives [`clap::Args`].
    fn declare(&self, command: Command) -> Command {
        command
    }

    /// The driver's options, as the JSON object that the connection stores.
    fn options(&self, given: &ArgMatches) -> Result<String, Failure> {
        let _ = given;
        Ok("{}".to_owned())
    }

    /// The gateway of a connection.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`], in words that say what to change.
    fn open(&self, settings: Settings<'_>, access: &Access) -> Result<Box<dyn Gateway>, Failure>;
}

/// The boxed future of a call to a gateway.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>;

/// The ERP of one tenant.
pub trait Gateway: Send + Sync {
    /// What follows when nobody knows whether the ERP has heard of this.
    fn verification(&self, notice: Notice) -> Verification;

    /// Asks whether the ERP is there and lets us in. Changes nothing. Says in words what it found. `now` is for what it signs.
    fn ping(&self, now: Timestamp) -> Pending<'_, String>;

    /// What a person still has to choose, because several records of the ERP fit: a line for each, with the options that
    /// choose. Changes nothing.
    fn choices(&self) -> Pending<'_, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Looks for what the message would make. `None`: it is not there, as far as the ERP knows now.
    fn find<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<Receipt>>;

    /// Tells the ERP, once. That it is too late to cancel an order is [`Failure::Refused`].
    fn tell<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Receipt>;

    /// Moves the order to its target state in the ERP, unless the ERP does so itself. Returns the ERP's order number if this step assigns
    /// one.
    fn advance<'a>(&'a self, delivery: &'a Outgoing) -> Pending<'a, Option<String>> {
        let _ = delivery;
        Box::pin(async { Ok(None) })
    }

    /// Lists one page of the orders that this service has created in the ERP from `since` on, in any state. `after` is the cursor from
    /// the previous page.
    fn list<'a>(&'a self, since: Timestamp, after: Option<&'a str>) -> Pending<'a, Listing> {
        let _ = (since, after);
        Box::pin(async { Ok(Listing::CannotList) })
    }

    /// Lists our sales that were shipped or cancelled since a moment, page by page: `after` is 0, or what the page before named as the
    /// next. Changes nothing.
    fn changes(&self, since: Timestamp, after: i64) -> Pending<'_, Changes> {
        let _ = (since, after);
        Box::pin(async { Ok(Changes::default()) })
    }
}

model::token_enum! {
    /// What an ERP is told. The text is the member `type` of the payload.
    pub enum Notice {
        /// A new order: the hand-over.
        OrderCreated = "order.created",
        /// The order that stands in the place of one that the ERP refused: a hand-over too.
        OrderReplaced = "order.replaced",
        /// The shop does not want the order any more.
        OrderCancelled = "order.cancelled",
        /// The order, or a part of it, was paid.
        PaymentReceived = "payment.received",
        /// Money of the order went back to the customer. The message holds the order, too, as a hand-over does.
        RefundCreated = "refund.created",
    }
}

impl Notice {
    /// Whether it hands a whole order over.
    #[must_use]
    pub fn is_hand_over(self) -> bool {
        match self {
            Notice::OrderCreated | Notice::OrderReplaced => true,
            Notice::OrderCancelled | Notice::PaymentReceived | Notice::RefundCreated => false,
        }
    }
}

/// How a doubt about an earlier attempt is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// By a look. The ERP itself refuses a second one of the same reference, so that "not found" allows another try at once.
    LookThenSend,
    /// By a look; but "not found" counts only when the ERP has had the time to finish what it may still be doing.
    LookAndWait,
    /// By sending again: the ERP makes no second one of it.
    SendAgain,
    /// Not at all: a person has to look.
    AskAPerson,
}

/// An order of so many lines may keep an ERP busy for longer than we wait for its answer.
const MANY_LINES: usize = 100;

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// Its stable name, the same in every attempt.
    pub message_id: String,
    /// What it tells.
    pub notice: Notice,
    /// Our permanent name of the order inside the ERP.
    pub reference: String,
    /// The bytes that are sent, the same in every attempt.
    pub payload: String,
    /// The payload, parsed.
    pub document: Json,
    /// The W3C trace that it belongs to.
    pub trace_id: String,
    /// The number of this attempt, from 1.
    pub number: i32,
    /// How many earlier attempts have counted against its budget. The probes of an outage do not.
    pub spent: i32,
    /// The time of this attempt.
    pub now: Timestamp,
    /// When our database was last restored from a backup. It may have forgotten what the ERP was told before.
    pub restored_at: Option<Timestamp>,
    /// From when on no request that was sent before is expected to arrive. A "not found" from before that proves nothing.
    pub settled_at: Option<Timestamp>,
}

impl Outgoing {
    /// Reads what is needed of a payload.
    ///
    /// # Errors
    /// [`Failure::Conflict`] for a payload that cannot be read: a person has to look.
    pub fn new(
        message_id: &str,
        payload: &str,
        trace_id: &str,
        (number, now): (i32, Timestamp),
    ) -> Result<Outgoing, Failure> {
        let unreadable = |what: &str| Failure::Conflict(format!("the stored message {what}"));
        let document = json::parse(payload.as_bytes()).map_err(|_| unreadable("cannot be read"))?;
        let notice = document.text("type").and_then(Notice::from_text);
        Ok(Outgoing {
            message_id: message_id.to_owned(),
            notice: notice.ok_or_else(|| unreadable("is of no type that an ERP is told"))?,
            reference: document.text("reference").ok_or_else(|| unreadable("has no reference"))?.to_owned(),
            payload: payload.to_owned(),
            document,
            trace_id: trace_id.to_owned(),
            number,
            spent: 0,
            now,
            restored_at: None,
            settled_at: None,
        })
    }

    /// How a doubt about an earlier attempt is removed. A long order is not sent again while the first request may still run: both would
    /// take even longer.
    #[must_use]
    pub fn verification(&self, gateway: &dyn Gateway) -> Verification {
        let lines = self.document.get("order").and_then(|order| order.get("items")).and_then(Json::as_array);
        match gateway.verification(self.notice) {
            Verification::LookThenSend if lines.is_some_and(|lines| lines.len() >= MANY_LINES) => {
                Verification::LookAndWait
            }
            other => other,
        }
    }

    /// The order of a hand-over.
    ///
    /// # Errors
    /// [`Failure::Conflict`] for a message without one: a person has to look.
    pub fn order(&self) -> Result<Order, Failure> {
        let order = self.document.get("order").and_then(Order::read);
        order.ok_or_else(|| Failure::Conflict("the stored message has no order that can be read".to_owned()))
    }
}
