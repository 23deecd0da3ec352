//! Dead letters as the desk shows them: with their order, and whether a retry is safe.

use connector::erp::Verification;
use connector::erp::mapping::Source;
use order_service::connections::connection::{self, Destination};
use order_service::connections::connectors::{self, Gateways};
use order_service::connections::shop::{self, Shop};
use order_service::db::{self, Db, DbError};
use order_service::id::{OrderId, TenantId};
use order_service::issues::dead_letters::{DeadLetter, Reason};
use order_service::orders::rows::order::Status;
use order_service::outbox::Kind;
use order_service::outbox::relay::ToShop;

use super::money_in_message;
use super::retry_safety::RetrySafety;
use crate::display::{DisplayTime, subject};
use crate::links::{Links, Sites};
use crate::queries::{self, Entry};

/// An outbox message that needs attention.
pub struct DeadLetterView {
    pub dead_letter: DeadLetter,
    pub order: Entry,
    /// The order's pages elsewhere.
    pub links: Links,
    /// Whether a retry is safe.
    pub safety: RetrySafety,
    /// Equal for the issues that one repair is likely to end.
    pub cause: String,
    /// The payment, reversal or refund that an operator has to look for in the ERP.
    pub money: Option<String>,
    /// Whether it lacks a product that the service can read from its shop and create in the ERP.
    pub lacks_shop_product: bool,
}

/// Builds the views of dead letters. Makes no network call: a gateway declares how it resolves
/// unknown outcomes.
pub fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    found: Vec<DeadLetter>,
    gateways: &Gateways,
) -> Result<Vec<DeadLetterView>, DbError> {
    let ids: Vec<&OrderId> = found
        .iter()
        .map(|dead_letter| &dead_letter.order_id)
        .collect();
    let orders = queries::entries(db, tenant_id, &ids)?;
    let connections = connection::all(db, tenant_id)?;
    let sites = Sites::read(db, tenant_id)?;
    let connection = |to: Destination| {
        connections
            .iter()
            .find(|connection| connection.destination == to)
    };
    let gateway = connection(Destination::Erp).and_then(|erp| gateways.open(erp).ok());
    let creates_products = connection(Destination::Erp)
        .and_then(|erp| connectors::driver(&erp.kind))
        .is_some_and(|driver| driver.creates_products());
    let lacks_sku = |one: &DeadLetter| one.unmapped.as_ref().and_then(Source::sku).is_some();
    let mut shops_with_products = Vec::new();
    if creates_products && found.iter().any(lacks_sku) {
        shops_with_products = shop::of_tenant(db, tenant_id)?;
        shops_with_products.retain(Shop::has_api);
    }
    let verification = |kind: Kind, channel: &str| -> Option<Verification> {
        match kind {
            Kind::Erp(message_type) => Some(gateway.as_ref()?.verification(message_type)),
            Kind::Mail => None,
            Kind::Shipped
            | Kind::Fulfilled
            | Kind::PaidAtErp
            | Kind::CancelledAtErp
            | Kind::RejectedByErp
            | Kind::OperationUpdated => Some(
                ToShop::open(gateways, connection(Destination::shop(channel)?)?)
                    .ok()?
                    .verification_of(kind),
            ),
        }
    };

    let mut views = Vec::new();
    for dead_letter in found {
        let Some(order) = orders.get(&dead_letter.order_id).cloned() else {
            continue;
        };
        let safety = RetrySafety::of(
            &dead_letter,
            order.status,
            verification(dead_letter.kind, &order.channel),
        );
        let links = sites.links(
            &order,
            matches!(dead_letter.kind, Kind::Erp(_)) && safety.may_have_arrived(),
        );
        let money = if safety.needs_confirmation() {
            money_in_message::describe(db, tenant_id, &dead_letter)?
        } else {
            None
        };

        views.push(DeadLetterView {
            cause: cause(&dead_letter),
            money,
            lacks_shop_product: lacks_sku(&dead_letter)
                && shops_with_products
                    .iter()
                    .any(|shop| shop.channel == order.channel),
            dead_letter,
            order,
            links,
            safety,
        });
    }
    Ok(views)
}

/// The missing mapping, or else the error message without its numbers, which differ between orders.
fn cause(dead_letter: &DeadLetter) -> String {
    if let Some(source) = &dead_letter.unmapped {
        return source.to_string();
    }
    let words: String = dead_letter
        .detail
        .chars()
        .filter(|character| !character.is_ascii_digit())
        .collect();
    format!(
        "{} {} {words}",
        dead_letter.code().as_str(),
        subject(dead_letter.kind)
    )
}

impl DeadLetterView {
    /// A one-line description of the problem.
    pub fn summary(&self) -> String {
        let what = subject(self.dead_letter.kind);
        match (self.dead_letter.reason, self.dead_letter.unknown_since) {
            _ if self.safety == RetrySafety::Conflict => {
                format!("The ERP reports a conflict with {what}")
            }
            _ if self.safety == RetrySafety::NeedsMapping => {
                format!("A mapping is missing for {what}")
            }
            (_, Some(_)) if self.dead_letter.kind.is_for_shop() => {
                format!("The shop may not have been notified of {what}")
            }
            (_, None) if self.dead_letter.kind.is_for_shop() => {
                format!("The shop could not be notified of {what}")
            }
            (Reason::Rejected, _) => "The ERP rejected the order".to_owned(),
            (Reason::Unresolved, Some(_)) => format!("It's unclear whether {what} arrived"),
            (Reason::Unresolved, None) if self.safety == RetrySafety::Rejected => {
                format!("{} rejected {what}", self.receiver_as_subject())
            }
            (Reason::Unresolved, None) => {
                format!("{} has not received {what}", self.receiver_as_subject())
            }
        }
    }

    /// The receiver of a message that is not for a shop, at the start of a sentence.
    fn receiver_as_subject(&self) -> &'static str {
        if self.is_for_erp() {
            "The ERP"
        } else {
            "The mail server"
        }
    }

    /// Whether the error is what the operator has to mend. Otherwise the error only says how an
    /// attempt has ended, and the advice matters more.
    pub fn leads_with_error(&self) -> bool {
        matches!(
            self.safety,
            RetrySafety::Rejected | RetrySafety::Conflict | RetrySafety::Absent
        )
    }

    /// What to do, without the words of the remote system.
    pub fn advice(&self) -> String {
        if self.safety == RetrySafety::OrderFirst && !self.waits_for_order() {
            let next_step = match self.dead_letter.kind {
                Kind::Erp(message_type) if message_type.is_change() => "Choose Abandon.",
                _ => {
                    "Check that the customer has paid. If so, return the money or book it by hand. Then close this issue."
                }
            };
            return format!("This won't be sent because the order was closed. {next_step}");
        }
        if let Some(money) = &self.money {
            return format!(
                "{} Look for {money} in {}.",
                self.safety.text(),
                self.receiver()
            );
        }
        if self.safety.needs_confirmation() {
            return format!("{} Check {} first.", self.safety.text(), self.receiver());
        }
        match &self.dead_letter.unmapped {
            Some(source) if self.lacks_shop_product => format!(
                "The ERP has no single product for {}. Create it if it's new, or else map it to \
                 the ERP's product.",
                source.label()
            ),
            // The mapping is the correction, whether the ERP has reported a rejection or a conflict.
            Some(source) => format!(
                "Choose what the ERP uses for {}. {}",
                source.label(),
                RetrySafety::NeedsMapping.text()
            ),
            None => self.safety.text().to_owned(),
        }
    }

    /// Since when it has needed attention.
    pub fn since(&self) -> DisplayTime {
        DisplayTime(self.dead_letter.since)
    }

    /// The same time for a form. It identifies the attempt that the operator saw.
    pub fn seen_at(&self) -> String {
        db::rfc3339(self.dead_letter.since)
    }

    /// The value of its checkbox, which changes with each new attempt.
    pub fn token(&self) -> String {
        format!("{}@{}", self.dead_letter.operation_id, self.seen_at())
    }

    /// Whether the ERP rejected the order, which can then be resent or closed.
    pub fn is_rejected(&self) -> bool {
        self.dead_letter.reason == Reason::Rejected
    }

    /// Whether it follows by itself once the ERP has its order.
    pub fn waits_for_order(&self) -> bool {
        self.safety == RetrySafety::OrderFirst
            && (self.order.is_undecided || self.order.status == Status::Accepted)
    }

    /// Whether the message is for the ERP. Only then does it have an ERP reference.
    pub fn is_for_erp(&self) -> bool {
        matches!(self.dead_letter.kind, Kind::Erp(_))
    }

    /// Where the operator looks for a message that may have arrived.
    pub fn receiver(&self) -> &'static str {
        match self.dead_letter.kind {
            Kind::Erp(_) if self.dead_letter.destination_changed => "the previous ERP",
            Kind::Erp(_) => "the ERP",
            Kind::Mail => "the mail server's log",
            Kind::Shipped
            | Kind::Fulfilled
            | Kind::PaidAtErp
            | Kind::CancelledAtErp
            | Kind::RejectedByErp
            | Kind::OperationUpdated => "the shop",
        }
    }
}
