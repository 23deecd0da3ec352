//! The goods that a shop has sold or set aside, and that no message takes to the ERP.

use std::collections::BTreeMap;

use connector::shop::ShopConnector;
use connector::stock::Ordered;
use inbox::queries::{applied_snapshots, event_queue};
use model::order::{Order, OrderLine};
use order_service::connections::connectors;
use order_service::connections::shop::{self, OrderKey, Shop, snapshots};
use order_service::db::{Db, DbError};
use order_service::issues::{self, Issue, IssueCode, IssueState};
use order_service::orders::rows::order;
use order_service::orders::stored_ledger;
use rust_decimal::Decimal;

use super::unimported::{self, Fetched};

/// The most orders of each kind that a round reads. With more, it only lowers quantities.
const MAX_ORDERS: u16 = 500;

/// The lines of each order that a round has to allow for, besides the ERP's figures and the outbox.
pub(super) struct Unexported {
    /// Deducted by any shop of the tenant for orders that are no purchases yet, or for purchases
    /// that a preview has not imported. The ERP does not count them.
    pub(super) held: Vec<Vec<Ordered>>,
    /// In orders that wait in the inbox or have an issue. The ERP may or may not count them.
    pub(super) in_doubt: Vec<Vec<Ordered>>,
    /// Whether these are all the lines. If not, there were too many orders to read.
    pub(super) is_complete: bool,
}

/// Reads the unexported goods for a round of one shop. This takes several queries, so the caller
/// should run it in one snapshot of the database.
///
/// A preview passes the orders that it has `fetched` instead of importing them.
pub(super) fn read(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
    fetched: Option<&Fetched>,
) -> Result<Unexported, DbError> {
    let holding_orders = orders_holding_stock(db, shop)?;
    let queued_payloads = event_queue::pending_bodies(db, shop, MAX_ORDERS.into())?;
    let codes = IssueCode::matching(IssueCode::leaves_stock_in_doubt);
    let with_issues = issues::orders_with(db, shop, &codes, MAX_ORDERS.into())?;

    let to_import = match fetched {
        Some(fetched) => {
            let payloads = queued_payloads.iter().chain(&fetched.payloads);
            unimported::purchases(db, shop, connector, payloads)?
        }
        None => BTreeMap::new(),
    };

    let mut held = holding_orders.clone();
    for payload in to_import.values() {
        held.push(connector.ordered(payload, &shop.channel, &shop.settings));
    }

    let mut in_doubt = Vec::new();
    for payload in &queued_payloads {
        let order_id = connector.order_id(payload);
        let is_counted = order_id.is_some_and(|order_id| to_import.contains_key(&order_id));
        if !is_counted {
            in_doubt.push(connector.ordered(payload, &shop.channel, &shop.settings));
        }
    }
    for order_id in &with_issues {
        let key = shop.order_key(order_id);
        in_doubt.push(lines_in_doubt(db, shop, connector, &key)?);
    }

    // A list that has reached its limit may have been cut off.
    let limit = usize::from(MAX_ORDERS);
    let is_complete =
        holding_orders.len() < limit && queued_payloads.len() < limit && with_issues.len() < limit;

    Ok(Unexported {
        held,
        in_doubt,
        is_complete,
    })
}

/// The lines of each order for which a shop has deducted goods before the purchase. All the shops
/// of this shop's tenant count, because they sell the same stock.
fn orders_holding_stock(db: &mut Db, shop: &Shop) -> Result<Vec<Vec<Ordered>>, DbError> {
    let mut orders = Vec::new();

    for holder in shop::of_tenant(db, &shop.tenant_id)? {
        let Some(connector) = connectors::shop(&holder.kind) else {
            continue;
        };

        for payload in applied_snapshots::holding_stock(db, &holder, MAX_ORDERS.into())? {
            orders.push(connector.ordered(&payload, &holder.channel, &holder.settings));
        }
    }

    Ok(orders)
}

/// The lines of a shop's order that has an issue, each with the quantity that the ERP may not know.
///
/// The shop's order has 5 mugs. We exported 3, and the edit to 5 waits in an issue. So 2 mugs are
/// in doubt. If the order is not imported at all, all 5 are.
fn lines_in_doubt(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
    key: &OrderKey,
) -> Result<Vec<Ordered>, DbError> {
    // The goods of a snapshot that holds stock are counted as held already.
    let payload = match snapshots::find(db, key)? {
        Some(row) if !row.holds_stock => row.snapshot,
        _ => None,
    };
    let ours = active_order(db, key)?;

    let mut lines = match (payload, &ours) {
        (Some(payload), _) => connector.ordered(&payload, &shop.channel, &shop.settings),
        // The snapshot can expire while an edit that the ERP has rejected is still open. Our order
        // has that edit, so its lines stand in for the shop's.
        (None, Some(ours)) => ours.items.iter().map(Ordered::from).collect(),
        (None, None) => Vec::new(),
    };

    let open_issues: Vec<Issue> = issues::of_order(db, key)?
        .into_iter()
        .filter(|(_, state)| *state == IssueState::Open)
        .map(|(issue, _)| issue)
        .collect();

    for line in &mut lines {
        let exported = match &ours {
            Some(ours) => exported_quantity(line, ours, &open_issues),
            None => Decimal::ZERO,
        };
        line.qty = (line.qty - exported).max(Decimal::ZERO);
    }

    Ok(lines)
}

/// The content of our order, unless the order is not imported, or is no longer a sale.
fn active_order(db: &mut Db, key: &OrderKey) -> Result<Option<Order>, DbError> {
    let Some(row) = order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?
    else {
        return Ok(None);
    };

    let ledger = stored_ledger::load(db, &key.tenant_id, &row)?;
    if !ledger.state().is_active() {
        return Ok(None);
    }

    Ok(Some(ledger.order().clone()))
}

/// How much of a shop's line is certainly in the ERP or on its way there. That is the quantity of
/// our line, less what the order's open issues say that the ERP may lack.
fn exported_quantity(shop_line: &Ordered, ours: &Order, open_issues: &[Issue]) -> Decimal {
    let Some(our_line) = shop_line.line_id.as_ref().and_then(|id| ours.line(id)) else {
        return Decimal::ZERO;
    };

    // The shop has put another product on the line, and none of that product was exported.
    if our_line.sku != shop_line.sku {
        return Decimal::ZERO;
    }

    let missing: Decimal = open_issues
        .iter()
        .map(|issue| quantity_missing_in_erp(issue, our_line))
        .sum();
    (our_line.qty - missing).max(Decimal::ZERO)
}

/// How much of a line of our order the ERP may lack, according to one open issue.
fn quantity_missing_in_erp(issue: &Issue, our_line: &OrderLine) -> Decimal {
    match issue.code {
        // Our order has an edit that the ERP has rejected, so the ERP lacks what that edit added.
        IssueCode::ChangeRejected => {
            let changes = issue.params.changes.iter();
            changes.map(|change| change.added_to(our_line)).sum()
        }
        // Our order says nothing about what the ERP has of the shop's order, so all is in doubt.
        IssueCode::OrderIdReused | IssueCode::ChangeReverted => our_line.qty,
        _ => Decimal::ZERO,
    }
}
