//! Rebuilds a ledger from what was stored of it.

use std::collections::BTreeSet;

use model::order::Order;
use model::shipment::Shipment;
use rust_decimal::Decimal;

use super::{Fulfilment, Ledger, OrderState, PaymentByHand, RefundEntry, Returns, ReversalEntry};

/// The stored facts of a [`Ledger`], as plain data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredLedger {
    /// See [`Ledger::order`].
    pub order: Order,
    /// See [`Ledger::state`].
    pub state: OrderState,
    /// See [`Ledger::paid`].
    pub paid: Decimal,
    /// See [`Ledger::paid_by_hand`].
    pub paid_by_hand: Option<PaymentByHand>,
    /// See [`Ledger::reversals`].
    pub reversals: Vec<ReversalEntry>,
    /// See [`Ledger::withdrawn_payments`].
    pub withdrawn_payments: Vec<ReversalEntry>,
    /// See [`Ledger::refunds`] and [`Ledger::repeats`].
    pub refunds: Vec<RefundEntry>,
    /// See [`Ledger::reduced_lines`].
    pub reduced_lines: BTreeSet<String>,
    /// See [`Ledger::shipments`].
    pub shipments: Vec<Shipment>,
    /// See [`Ledger::returns`].
    pub returns: Option<Returns>,
    /// See [`Ledger::fulfilment`].
    pub fulfilment: Fulfilment,
    /// See [`Ledger::awaits_payment`].
    pub awaits_payment: bool,
    /// See [`Ledger::on_hold`].
    pub on_hold: bool,
    /// See [`Ledger::was_paid_in_full`].
    pub was_paid_in_full: bool,
    /// See [`Ledger::accepted_unpaid`].
    pub accepted_unpaid: Option<Decimal>,
}

impl StoredLedger {
    /// The facts of an order to which nothing has happened yet.
    #[must_use]
    pub fn new(order: Order) -> StoredLedger {
        StoredLedger {
            awaits_payment: order.waits_for_payment(),
            order,
            state: OrderState::Accepted,
            paid: Decimal::ZERO,
            paid_by_hand: None,
            reversals: Vec::new(),
            withdrawn_payments: Vec::new(),
            refunds: Vec::new(),
            reduced_lines: BTreeSet::new(),
            shipments: Vec::new(),
            returns: None,
            fulfilment: Fulfilment::Open,
            on_hold: false,
            was_paid_in_full: false,
            accepted_unpaid: None,
        }
    }
}

impl Ledger {
    /// Rebuilds a ledger. No rule is checked, because the rules held when the facts were stored.
    #[must_use]
    pub fn from_stored(stored: StoredLedger) -> Ledger {
        let recorded = stored.refunds.into_iter();
        let (repeats, refunds) = recorded.partition(|entry| entry.split.repeats.is_some());

        Ledger {
            order: stored.order,
            state: stored.state,
            paid: stored.paid,
            paid_by_hand: stored.paid_by_hand,
            reversals: stored.reversals,
            withdrawn_payments: stored.withdrawn_payments,
            refunds,
            repeats,
            reduced_lines: stored.reduced_lines,
            shipments: stored.shipments,
            returns: stored.returns,
            fulfilment: stored.fulfilment,
            awaits_payment: stored.awaits_payment,
            on_hold: stored.on_hold,
            was_paid_in_full: stored.was_paid_in_full,
            accepted_unpaid: stored.accepted_unpaid,
        }
    }

    /// The facts that [`Ledger::from_stored`] takes.
    #[must_use]
    pub fn into_stored(self) -> StoredLedger {
        StoredLedger {
            order: self.order,
            state: self.state,
            paid: self.paid,
            paid_by_hand: self.paid_by_hand,
            reversals: self.reversals,
            withdrawn_payments: self.withdrawn_payments,
            refunds: [self.refunds, self.repeats].concat(),
            reduced_lines: self.reduced_lines,
            shipments: self.shipments,
            returns: self.returns,
            fulfilment: self.fulfilment,
            awaits_payment: self.awaits_payment,
            on_hold: self.on_hold,
            was_paid_in_full: self.was_paid_in_full,
            accepted_unpaid: self.accepted_unpaid,
        }
    }
}
