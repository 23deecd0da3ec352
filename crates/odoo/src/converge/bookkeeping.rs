//! The bookkeeping of a sale: invoice, post, pay out, match.
//!
//! Each step reads what Odoo has, whoever has made it, and writes what is missing. What stays undone
//! without an error is reported by the next poll.

use std::collections::BTreeMap;

use connector::erp::{Outgoing, value};
use connector::{Failure, Receipt};
use rust_decimal::Decimal;
use serde_json::json;

use super::books::JOURNAL_ITEM;
use super::payouts::journal_entries;
use super::snapshot::{Sale, figure};
use super::{Goal, Problems};
use crate::{Session, linked_id};

impl Session<'_> {
    pub(crate) async fn do_bookkeeping(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        match self.do_bookkeeping_once(delivery).await {
            // Odoo also rejects a step that staff or a late request have taken since we read the sale.
            Err(Failure::Rejected(_)) => self.do_bookkeeping_once(delivery).await,
            other => other,
        }
    }

    async fn do_bookkeeping_once(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let unreadable =
            || Failure::Rejected("the stored message does not say what to settle".to_owned());
        let request = delivery
            .content
            .bookkeeping
            .as_ref()
            .ok_or_else(unreadable)?;
        let goal = Goal::of(delivery)?;
        let bookkeeping = self.options.bookkeeping;
        let mut problems = Problems::default();
        let mut is_locked = false;
        let mut sale = self.sale_of(&goal).await?;
        if problems.catch(self.check_may_credit().await)?.is_some() {
            if bookkeeping.invoice.is_some() {
                is_locked |=
                    problems.catch(self.invoice(&goal, request, &mut sale).await)? == Some(true);
            }
            if bookkeeping.pay_out_refunds && !request.payouts.is_empty() {
                let paid_out = self
                    .pay_out(&goal, &request.payouts, &sale, &mut problems)
                    .await;
                is_locked |= problems.catch(paid_out)? == Some(true);
            }
            problems.catch(self.match_receivables(&goal, &sale).await)?;
        }
        problems
            .text()
            .map_or(Ok(Receipt::created(None).in_period(is_locked)), |problem| {
                Err(Failure::Rejected(problem))
            })
    }

    /// Sets the open items of the sale's documents and payments off against each other.
    async fn match_receivables(&self, goal: &Goal<'_>, sale: &Sale) -> Result<(), Failure> {
        let payments = self.read_payments(goal, sale).await?;
        let outflows: Vec<i64> = payments.iter().filter_map(|payment| payment.item).collect();
        // A collective invoice can take more than its share from this sale's payments. The same amount
        // is then left of another sale's.
        let collective: Vec<i64> = sale
            .books
            .counted()
            .filter(|one| one.is_collective)
            .map(|one| one.id)
            .collect();
        let domain = json!([
            "|",
            "|",
            ["matched_debit_ids.debit_move_id.move_id", "in", collective],
            ["move_id", "in", journal_entries(sale, &payments)],
            ["id", "in", outflows],
            ["parent_state", "=", "posted"],
            ["account_id.account_type", "=", "asset_receivable"],
            ["reconciled", "=", false],
        ]);
        let items = self
            .api
            .search(
                JOURNAL_ITEM,
                domain,
                &["account_id", "partner_id", "amount_residual"],
            )
            .await?;
        // Odoo would also match the items of two customers, and leave both accounts wrong.
        let mut accounts = BTreeMap::<_, Vec<_>>::new();
        for item in &items {
            accounts
                .entry((linked_id(item, "account_id"), linked_id(item, "partner_id")))
                .or_default()
                .push(item);
        }
        for items in accounts.values() {
            let open = || items.iter().map(|item| figure(item, "amount_residual"));
            if open().any(|amount| amount > Decimal::ZERO)
                && open().any(|amount| amount < Decimal::ZERO)
            {
                let ids: Vec<i64> = items
                    .iter()
                    .filter_map(|item| value::id(item, &["id"]))
                    .collect();
                self.press(
                    JOURNAL_ITEM,
                    "reconcile",
                    &ids,
                    "match the order's invoices and payments",
                )
                .await?;
            }
        }
        Ok(())
    }
}
