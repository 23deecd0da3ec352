//! The goods that a shop has sold or set aside, and that no message takes to the ERP.

use connector::shop::ShopConnector;
use connector::stock::Ordered;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use crate::connectors;
use crate::db::{Db, DbError};
use crate::issues::{self, Issue, IssueCode, State};
use crate::order::ledger;
use crate::store::order;
use crate::store::shop::{self, OrderKey, Shop, events, snapshots};

/// The most orders of each kind that a round reads. With more, it only lowers quantities.
const MAX_ORDERS: u16 = 500;

pub(super) struct Unexported {
    /// Deducted by any shop of the tenant for orders that are no purchases yet. The ERP does not count them.
    pub(super) held: Vec<Ordered>,
    /// In orders that wait in the inbox or have an issue. The ERP may or may not count them.
    pub(super) in_doubt: Vec<Ordered>,
    /// Whether these are all.
    pub(super) is_complete: bool,
}

/// The caller should hold a snapshot.
pub(super) fn read(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
) -> Result<Unexported, DbError> {
    let ordered = |payload: &String| connector.ordered(payload, &shop.channel, &shop.settings);
    let mut holding = Vec::new();
    for holder in shop::of_tenant(db, &shop.tenant_id)? {
        let Some(connector) = connectors::shop(&holder.kind) else {
            continue;
        };
        let payloads = snapshots::holding_stock(db, &holder, MAX_ORDERS.into())?;
        holding.extend(
            payloads
                .iter()
                .map(|payload| connector.ordered(payload, &holder.channel, &holder.settings)),
        );
    }
    let queued = events::pending_bodies(db, shop, MAX_ORDERS.into())?;
    let codes = IssueCode::matching(IssueCode::leaves_stock_in_doubt);
    let with_issues = issues::orders_with(db, shop, &codes, MAX_ORDERS.into())?;

    let mut in_doubt: Vec<Ordered> = queued.iter().flat_map(ordered).collect();
    for order_id in &with_issues {
        let key = shop.order_key(order_id);
        let row = snapshots::find(db, &key)?.filter(|row| !row.holds_stock);
        let ours = active_order(db, &key)?;
        let lines = match row.and_then(|row| row.snapshot) {
            Some(payload) => ordered(&payload),
            // The snapshot can expire while a change that the ERP has rejected is still open.
            None => ours
                .iter()
                .flat_map(|ours| ours.items.clone())
                .map(to_ordered)
                .collect(),
        };
        let stored = issues::of_order(db, &key)?.into_iter();
        let open: Vec<Issue> = stored
            .filter(|(_, state)| *state == State::Open)
            .map(|(issue, _)| issue)
            .collect();
        for line in lines {
            let exported = ours
                .as_ref()
                .map_or(Decimal::ZERO, |ours| exported(&line, ours, &open));
            in_doubt.push(Ordered {
                qty: (line.qty - exported).max(Decimal::ZERO),
                ..line
            });
        }
    }
    Ok(Unexported {
        held: holding.concat(),
        in_doubt,
        is_complete: [holding.len(), queued.len(), with_issues.len()]
            .iter()
            .all(|orders| *orders < usize::from(MAX_ORDERS)),
    })
}

fn to_ordered(
    OrderLine {
        line_id,
        sku,
        variant_id,
        qty,
        ..
    }: OrderLine,
) -> Ordered {
    Ordered {
        line_id,
        sku,
        variant_id,
        qty,
    }
}

fn active_order(db: &mut Db, key: &OrderKey) -> Result<Option<Order>, DbError> {
    let Some(row) = order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?
    else {
        return Ok(None);
    };
    let ledger = ledger::load(db, &key.tenant_id, &row)?;
    Ok(ledger
        .state()
        .is_active()
        .then(|| ledger.into_stored().order))
}

/// The quantity of a shop's line that is in the ERP or pending, in spite of the order's issues.
fn exported(theirs: &Ordered, ours: &Order, open: &[Issue]) -> Decimal {
    let line = theirs.line_id.as_ref().and_then(|id| ours.line(id));
    let Some(line) = line.filter(|line| line.sku == theirs.sku) else {
        return Decimal::ZERO;
    };
    let missing = |issue: &Issue| match issue.code {
        // Our order has these changes, and the ERP does not.
        IssueCode::ChangeRejected => issue
            .params
            .changes
            .iter()
            .map(|change| change.added_to(line))
            .sum(),
        // Our order does not tell what the ERP has of the shop's.
        IssueCode::OrderIdReused | IssueCode::ChangeReverted => line.qty,
        _ => Decimal::ZERO,
    };
    (line.qty - open.iter().map(missing).sum::<Decimal>()).max(Decimal::ZERO)
}
