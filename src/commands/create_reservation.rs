//! `reservations.create`: stock is put aside, all lines or none, for an order or for a cart, for good or until a moment.

use chrono::SubsecRound;

use super::{Command, Method, Spec, lock_order};
use crate::body::{Body, Instant, List, PositiveDecimal, Text, Violation, Violations, code};
use crate::db;
use crate::idempotency::Tx;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::order::{MAX_LINES, Status};
use crate::problem::{Code, Problem};
use crate::stock::MAX_SKU;
use crate::stock::reservation::{self, Line, Shortage, Wanted};

/// With so many lines in its reservations an order takes no more: its cancel releases them all in one transaction.
const MAX_RESERVED_LINES: i64 = 10_000;

/// With so many reserved lines the SKUs of a reservation take no more: it adds them all up, and on SQLite every tenant waits meanwhile.
const MAX_HELD_LINES: usize = 500_000;

/// Long SKUs get there earlier: the index has the SKU in each entry.
const MAX_HELD_BYTES: usize = 16_000_000;

/// The reservation that the client wants.
#[derive(Clone, Debug)]
pub struct CreateReservation {
    lines: Vec<Line>,
    order_id: Option<String>,
    expires_at: Option<db::Timestamp>,
}

crate::body! {
    /// The body of the command.
    struct Reservation {
        /// What is to be put aside: all of it or nothing.
        items: List<ReservationLine, 1, MAX_LINES>,
        /// The order that it is for. When that is cancelled, the stock is free again.
        order_id: Option<Text<1, 64>>,
        /// When the stock is free again by itself, to the millisecond; a later part of it is dropped. It must lie in the
        /// future by the database's clock. Absent: never.
        expires_at: Option<Instant>,
    }

    /// So much of a SKU.
    struct ReservationLine {
        /// The stock keeping unit. It may stand on several lines; what counts is their sum.
        sku: Text<1, MAX_SKU>,
        /// The quantity: at most 9 digits before and 6 after the point.
        qty: PositiveDecimal<9, 6>,
    }
}

impl Command for CreateReservation {
    const SPEC: Spec = Spec {
        name: "reservations.create",
        method: Method::Post,
        route: "/v1/reservations",
        scope: "stock:write",
        body: Reservation::TABLE,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateReservation, Problem> {
        let Reservation { items, order_id, expires_at } = intent.parse()?;
        let lines = items.into_iter().map(|line| Line { sku: line.sku, qty: line.qty.into() }).collect();
        Ok(CreateReservation { lines, order_id, expires_at: expires_at.map(|moment| moment.trunc_subsecs(3)) })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        if self.expires_at.is_some_and(|moment| moment <= tx.now) {
            return Err(not_in_the_future().into());
        }
        // The order before the stock: every command that locks both does it in this order.
        if let Some(order_id) = &self.order_id {
            require_open(tx, order_id)?;
        }
        let longest = self.lines.iter().map(|line| line.sku.len()).fold(1, usize::max);
        let most = MAX_HELD_LINES.min(MAX_HELD_BYTES / longest);
        if reservation::holds_lines(tx.db, &tx.call.tenant_id, &self.lines, most, tx.now)? {
            let detail = format!(
                "These SKUs stand on {most} reserved lines. Release what has left the warehouse, or reserve fewer SKUs at once."
            );
            return Err(Problem { order_id: self.order_id, ..Problem::new(Code::InsufficientStock, detail) }.into());
        }
        tx.extend_lock_timeout()?;
        let reservation_id = format!("rsv_{}", uuid::Uuid::now_v7().simple());
        let wanted = Wanted {
            tenant_id: &tx.call.tenant_id,
            reservation_id: &reservation_id,
            client_id: &tx.call.client_id,
            operation_id: &tx.call.operation_id,
            order_id: self.order_id.as_deref(),
            expires_at: self.expires_at,
            lines: &self.lines,
        };
        if let Err(shortage) = reservation::reserve(tx.db, &wanted, tx.now)? {
            let refusal = insufficient(&self.lines, &shortage);
            return Err(Problem { order_id: self.order_id, ..refusal }.into());
        }
        Ok(CommandOutput {
            status: 201,
            state: reservation::ReservationState::Reserved.name(),
            id_member: "reservationId",
            path: reservation_path(&reservation_id),
            id: reservation_id,
            order_id: self.order_id,
            has_message: false,
        })
    }
}

/// The path of a reservation.
#[must_use]
pub fn reservation_path(reservation_id: &str) -> String {
    format!("/v1/reservations/{reservation_id}")
}

/// The validity of a body must not depend on the time at which it is read, so this is looked at where the time is known.
fn not_in_the_future() -> Problem {
    let message = "This moment is over by the clock of the database; name a later one, or leave it out.";
    Problem::invalid(vec![Violation::new("/expiresAt", code::NOT_IN_THE_FUTURE, message)])
}

/// An order that is being cancelled takes nothing more: its cancel has already given back what was reserved for it.
fn require_open(tx: &mut Tx<'_>, order_id: &str) -> Result<(), CommandError> {
    let order = lock_order(tx, order_id)?;
    if reservation::lines_of_order(tx.db, &tx.call.tenant_id, order_id)? >= MAX_RESERVED_LINES {
        let detail = format!("The order's reservations have {MAX_RESERVED_LINES} lines. Reserve without an orderId.");
        return Err(Problem::about_order(Code::OrderClosed, detail, order_id).into());
    }
    match order.status {
        Status::Accepted | Status::Confirmed => Ok(()),
        status @ (Status::Rejected | Status::Cancelling | Status::Cancelled) => {
            let detail = format!("The order is {status}; nothing can be reserved for it.");
            Err(Problem::about_order(Code::OrderClosed, detail, &order.order_id).into())
        }
    }
}

/// Names every line whose SKU lacks, by its place in the body: the answer is recorded, and repeats nothing that was sent.
fn insufficient(lines: &[Line], shortage: &Shortage) -> Problem {
    let asked = reservation::sums(lines);
    let mut violations = Violations::default();
    for (index, line) in lines.iter().enumerate() {
        match shortage.get(&line.sku) {
            Some(Some(available)) => violations.add(
                format!("/items/{index}/qty"),
                code::NOT_AVAILABLE,
                format!("{available} of this SKU is available, {} is asked for.", asked[line.sku.as_str()]),
            ),
            Some(None) => {
                violations.add(format!("/items/{index}/sku"), code::UNKNOWN_SKU, "There is no stock of this SKU.");
            }
            None => {}
        }
    }
    let detail = "Nothing was reserved: the stock does not suffice for the lines in 'details'.";
    Problem { details: violations.into_vec(), ..Problem::new(Code::InsufficientStock, detail) }
}
