//! Has the ERP record the goods that have left from the shop, or else asks staff to do that.
//!
//! The service never records such a shipment itself. It validates the ERP's delivery, and the next
//! check finds that like any other.

use std::time::Duration;

use connector::erp::message::DeliveryRequest;
use connector::erp::{Capabilities, Content, MessageType, Notice};
use diesel::prelude::*;
use ledger::comparison::{Comparison, DifferenceKind};
use ledger::sale::Sale;
use ledger::{Fulfilment, Ledger, Stop};
use model::json;
use order_service::connections::shop::shipped::ShopShipment;
use order_service::db::schema::{attempts, outbox};
use order_service::db::{Db, DbError};
use order_service::issues::{Issue, IssueCode, IssueList, IssueState};
use order_service::on_db;
use order_service::orders::lifecycle::Sender;
use order_service::outbox::{Kind, State};

use crate::bookkeeping::ComparedOrder;

/// The issue for staff.
pub const NOT_VALIDATED: IssueCode = IssueCode::DeliveryNotValidated;

/// How long the warehouse has to record a shipment before anybody is asked about it.
pub(crate) const GRACE: Duration = Duration::from_hours(24);

/// The command name of the message's operation. Like every command name, it never changes.
const COMMAND: &str = "orders.validate_delivery";

/// The differences with which the ERP's delivery isn't what the shop has shipped.
const OF_GOODS: [DifferenceKind; 5] = [
    DifferenceKind::Shortfall,
    DifferenceKind::Excess,
    DifferenceKind::Product,
    DifferenceKind::LostShipment,
    DifferenceKind::OutstandingReturn,
];

/// What follows from goods that have left from the shop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The ERP has nothing to record, or other issues deal with the goods.
    Nothing,
    /// The ERP is asked to validate the delivery.
    Validate,
    /// The service can't tell this kind of ERP, so staff record every delivery.
    AwaitStaff,
    /// Staff have to record this delivery, for this reason.
    AskStaff(&'static str),
}

/// Decides about an order that has shipped from its shop. This function has no I/O and no clock.
#[must_use]
pub fn next_step(
    shipment: ShopShipment,
    ledger: &Ledger,
    sale: &Sale,
    comparison: &Comparison,
    issues: &IssueList,
    erp: Capabilities,
) -> Step {
    let has_open_goods = ledger.state().is_in_erp()
        && ledger.fulfilment() != Fulfilment::Shipped
        && !ledger.has_nothing_open()
        && !sale.is_finished
        && !sale.is_cancelled();
    if !has_open_goods {
        return Step::Nothing;
    }

    match ledger.stop() {
        Some(Stop::Cancelled | Stop::Refunded) => return Step::Nothing,
        Some(Stop::AwaitingPayment | Stop::Underpaid | Stop::PaymentReversed) => {
            return Step::AskStaff("its goods are held until it's paid in full");
        }
        Some(Stop::OnHold | Stop::RefundInDoubt) => return Step::AskStaff("its goods are held"),
        None => {}
    }

    if shipment == ShopShipment::Raised {
        return Step::AskStaff("goods were added afterwards, so check which of them have left");
    }
    if !erp.validates_deliveries {
        return Step::AwaitStaff;
    }
    if OF_GOODS.iter().any(|kind| comparison.has(*kind)) {
        return Step::AskStaff("the ERP's goods differ from the order's");
    }

    // The ledger itself may lack an edit or a refund.
    let may_lack_change =
        |code: IssueCode| code.explains_difference() || code == IssueCode::RefundedGoodsOpen;
    if issues.has_open(&IssueCode::matching(may_lack_change)) {
        return Step::AskStaff("another of the order's issues has to be resolved first");
    }

    let is_accepted = |(issue, state): &(Issue, IssueState)| {
        issue.code == NOT_VALIDATED && *state == IssueState::Closed
    };
    if issues.0.iter().any(is_accepted) {
        return Step::AskStaff("an operator has accepted that");
    }
    Step::Validate
}

/// The issue that asks staff to record a delivery.
#[must_use]
pub fn issue(reason: &str) -> Issue {
    Issue::new(NOT_VALIDATED).detail(&format!("The service can't record it: {reason}"))
}

/// Where the validation of an order's delivery stands.
#[derive(Clone, Debug)]
pub(crate) enum Validation {
    /// A message is on its way to the ERP.
    Pending,
    /// It has ended, and the goods are still open for this reason.
    Failed(String),
}

/// Asks the ERP to validate an order's delivery, unless the service has already asked for the same.
pub(crate) fn request(db: &mut Db, compared: ComparedOrder<'_>) -> Result<Validation, DbError> {
    let ComparedOrder {
        tenant_id, order, ..
    } = compared;
    let request = DeliveryRequest {
        shipments: compared.sale.shipments.as_ref().map_or(0, Vec::len).into(),
        version: order.version.into(),
    };

    let last: Option<(String, State, String)> = on_db!(&mut *db, |conn| outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(&order.order_id))
        .filter(outbox::kind.eq(Kind::Erp(MessageType::ShippedFromShop)))
        .filter(outbox::state.ne(State::Withdrawn))
        .order((outbox::position.desc(), outbox::message_id.desc()))
        .select((outbox::message_id, outbox::state, outbox::payload))
        .first(conn)
        .optional())?;

    if let Some((message_id, state, payload)) = last {
        if State::open().contains(&state) {
            return Ok(Validation::Pending);
        }

        let payload = json::parse(payload.as_bytes()).ok();
        if payload.and_then(|payload| Content::read(&payload).delivery) == Some(request.clone()) {
            let reason: Option<Option<String>> = on_db!(db, |conn| attempts::table
                .filter(attempts::tenant_id.eq(tenant_id))
                .filter(attempts::message_id.eq(&message_id))
                .order(attempts::number.desc())
                .select(attempts::detail)
                .first(conn)
                .optional())?;
            let reason = reason.flatten();
            return Ok(Validation::Failed(
                reason.unwrap_or_else(|| "validating it had no effect".to_owned()),
            ));
        }
    }

    let sender = Sender {
        tenant_id,
        client_id: crate::checks::CLIENT,
        command: COMMAND,
        trace_id: &uuid::Uuid::new_v4().simple().to_string(),
    };
    sender.enqueue(
        db,
        order,
        Notice::ShippedFromShop(&request),
        compared.ledger,
    )?;
    Ok(Validation::Pending)
}
