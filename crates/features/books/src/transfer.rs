//! Finds the transfer that staff have booked for an order which waits for its payment. This module
//! has no I/O and no clock.
//!
//! The service records that money by itself only if nothing about it is a guess: the amount is exactly
//! what is due, and the entry names the sales order or is matched with it. Otherwise, the issue of the
//! difference has a button that records it.

use std::cmp::Ordering;

use chrono::NaiveDate;
use connector::erp::time_zone::{self, Tz};
use ledger::Ledger;
use ledger::comparison::{Comparison, DifferenceKind};
use ledger::sale::Sale;
use model::time::Timestamp;
use order_service::orders::money_issues::format_money;
use rust_decimal::Decimal;

use crate::checks::plan::SaleFacts;

/// What decides about the transfer of an order whose shop can be told of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransferFacts {
    /// The time zone of the ERP's dates.
    pub zone: Tz,
    /// When the order was imported.
    pub imported_at: Timestamp,
    /// When the service began to record transfers, if the order's shop is older than that.
    pub upgraded_at: Option<Timestamp>,
}

impl TransferFacts {
    /// Whether money of this day was certainly booked after the upgrade.
    fn is_after_upgrade(&self, day: Option<NaiveDate>) -> bool {
        self.upgraded_at.is_none_or(|upgraded_at| {
            upgraded_at < self.imported_at || day > Some(time_zone::day(self.zone, upgraded_at))
        })
    }
}

/// Money that the ERP has for an order, and that the order lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) amount: Decimal,
    pub(crate) paid_at: Timestamp,
    /// Whether it's recorded without asking.
    pub(crate) is_certain: bool,
    /// What the order waits for.
    due: Decimal,
}

impl Transfer {
    /// The transfer behind a `comparison` of `ledger` with `sale`, if there is one.
    pub(crate) fn find(
        sale: &Sale,
        facts: &SaleFacts,
        ledger: &Ledger,
        comparison: &Comparison,
    ) -> Option<Transfer> {
        let known = facts.transfers?;
        let due = ledger.awaited_in_erp()?;
        let money = sale.money.as_ref()?;

        let amount = (comparison.erp_net_paid? - ledger.paid()).normalize();
        if !comparison.has(DifferenceKind::NetPaid) || amount <= Decimal::ZERO {
            return None;
        }

        let days: Vec<Option<NaiveDate>> = match &comparison.unassigned[..] {
            [] => money.posted().map(|one| one.day).collect(),
            // Only its amount ties such an entry to the order, so it has to be all of the money.
            [entry] if Some(entry.amount) == comparison.erp_net_paid => {
                let mut unassigned = money.unassigned.iter();
                vec![unassigned.find(|one| one.number == entry.number)?.day]
            }
            _ => return None,
        };

        let is_linked = comparison.unassigned.is_empty();
        let is_new = days.iter().all(|day| known.is_after_upgrade(*day));
        let day = days.into_iter().max().flatten();

        Some(Transfer {
            amount,
            paid_at: day.map_or(known.imported_at, |day| {
                time_zone::start_of(known.zone, day)
            }),
            is_certain: amount == due && is_linked && is_new,
            due,
        })
    }

    /// The text of the issue that offers to record it. `entries` are sentences about the ERP's records.
    pub(crate) fn offer(&self, entries: &[String], ledger: &Ledger) -> String {
        let money = |amount| format_money(amount, ledger);
        let gap = money((self.amount - self.due).abs());

        let effect = match self.amount.cmp(&self.due) {
            Ordering::Less => format!("The goods then wait for the remaining {gap}."),
            Ordering::Equal => "That marks the order as paid in the shop, so it ships.".to_owned(),
            Ordering::Greater => format!(
                "That marks the order as paid in the shop, so it ships, and the customer is owed \
                 {gap}."
            ),
        };

        let mut sentences = vec![format!(
            "The order is waiting for {}, and the ERP has received {} that isn't recorded here.",
            money(self.due),
            money(self.amount)
        )];
        sentences.extend_from_slice(entries);
        sentences.push(format!(
            "If the customer paid it for this order, record it. {effect} Otherwise, correct the \
             entry in the ERP."
        ));
        sentences.join(" ")
    }
}
