//! Pending stock: the goods in orders that an ERP's figure does not count yet.
//!
//! Like the reserved quantity it is a sum, so a new order writes nothing here and locks no SKU.

use std::collections::BTreeMap;

use connector::erp::Content;
use connector::stock::Ordered;
use diesel::prelude::*;
use diesel::sql_query;
use diesel::sql_types::{Bool, Nullable, Text, Timestamp};
use model::json;
use model::money::exact;
use model::order::{LineKind, OrderLine, diff};
use rust_decimal::Decimal;

use super::Quantity;
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::on_db;
use crate::orders::rows::order;

/// The pending lines of the tenant `$1`, except those of the order `$2`. `$3` is the time of the
/// oldest figure in question.
///
/// The first part has the orders whose goods have yet to reach the ERP: queued, dead letter or
/// rejected.
/// The second has those that reached it after a SKU's figure was read: by their export, by a
/// reopening, or by an operator's hand. Unless `$4` is true, a line may take the goods of any SKU,
/// so it counts from `$3` instead of from its own SKU's figure.
///
/// Each condition repeats the predicate of a partial index, and `CROSS JOIN` keeps SQLite from
/// starting with a large table. For a `UNION` without `ALL`, it would read all orders in the order
/// of their key. `$4` is no condition of the join, because Citus refuses a join that is always false.
const LINES: &str = "\
    SELECT l.order_id, l.line_no, l.sku, l.qty, l.document FROM ( \
        SELECT tenant_id, order_id FROM outbox \
        WHERE tenant_id = $1 AND destination = 'erp' AND state IN ('waiting', 'leased') \
        AND kind IN ('order.created', 'order.replaced', 'order.reopened', 'order.amended') \
        UNION SELECT m.tenant_id, m.order_id FROM operations AS p CROSS JOIN outbox AS m \
        WHERE p.tenant_id = $1 AND p.status = 'unresolved' AND m.tenant_id = p.tenant_id \
        AND m.operation_id = p.operation_id \
        AND m.kind IN ('order.created', 'order.replaced', 'order.reopened') \
        UNION SELECT tenant_id, order_id FROM orders \
        WHERE tenant_id = $1 AND status = 'rejected' AND given_up_at IS NULL \
    ) AS unsent CROSS JOIN orders AS o CROSS JOIN order_lines AS l \
    WHERE o.tenant_id = $1 AND o.tenant_id = unsent.tenant_id AND o.order_id = unsent.order_id \
    AND o.order_id <> $2 AND o.status <> 'cancelled' \
    AND l.tenant_id = o.tenant_id AND l.order_id = o.order_id AND l.kind = 'product' \
    UNION SELECT l.order_id, l.line_no, l.sku, l.qty, l.document FROM ( \
        SELECT DISTINCT * FROM ( \
            SELECT tenant_id, order_id, operation_id, status FROM orders \
            WHERE tenant_id = $1 AND version > 1 AND updated_at >= $3 \
            UNION ALL SELECT tenant_id, order_id, operation_id, status FROM orders \
            WHERE tenant_id = $1 AND created_at >= $3) AS recent \
    ) AS o CROSS JOIN operations AS p CROSS JOIN order_lines AS l \
    LEFT JOIN stock AS s ON s.tenant_id = $1 AND s.tenant_id = l.tenant_id AND s.sku = l.sku \
    WHERE o.order_id <> $2 AND o.status NOT IN ('cancelled', 'rejected') \
    AND p.tenant_id = $1 AND p.tenant_id = o.tenant_id AND p.operation_id = o.operation_id \
    AND l.tenant_id = o.tenant_id AND l.order_id = o.order_id AND l.kind = 'product' \
    AND ( \
        (p.completed_at >= COALESCE(CASE WHEN $4 THEN s.read_at END, $3) AND p.completed_at >= $3) \
        OR EXISTS (SELECT 1 FROM operations AS r WHERE r.tenant_id = $1 AND r.order_id = o.order_id \
            AND r.command = 'orders.reopen' AND r.completed_at >= COALESCE(CASE WHEN $4 THEN s.read_at END, $3) \
            AND r.completed_at >= $3) \
        OR EXISTS (SELECT 1 FROM audit_log AS i WHERE i.tenant_id = $1 \
            AND i.target_operation_id = o.operation_id AND i.created_at >= COALESCE(CASE WHEN $4 THEN s.read_at END, $3) \
            AND i.created_at >= $3))";

/// The amendments that need an operator. The ERP has their orders, so only what they add is pending.
const DEAD_LETTER_AMENDMENTS: &str = "\
    SELECT m.payload FROM operations AS p CROSS JOIN outbox AS m \
    WHERE p.tenant_id = $1 AND p.status = 'unresolved' AND m.tenant_id = p.tenant_id \
    AND m.operation_id = p.operation_id AND m.kind = 'order.amended' AND m.order_id <> $2";

#[derive(QueryableByName)]
struct Amendment {
    #[diesel(sql_type = Text)]
    payload: String,
}

#[derive(QueryableByName)]
struct Line {
    #[diesel(sql_type = Text)]
    order_id: String,
    #[diesel(sql_type = Nullable<Text>)]
    sku: Option<String>,
    #[diesel(sql_type = Text)]
    qty: String,
    #[diesel(sql_type = Text)]
    document: String,
}

impl Line {
    /// What the line takes from the stock. That is nothing if it only repeats its parent.
    fn quantity(&self) -> Result<Decimal, DbError> {
        exact(&self.qty)
            .ok_or_else(|| DbError::Bug("the quantity of a stored line is not a number".to_owned()))
    }
}

fn load(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
    except: Option<&OrderId>,
    takes_own_sku: bool,
) -> Result<Vec<Line>, DbError> {
    Ok(on_db!(db, |conn| sql_query(LINES)
        .bind::<Text, _>(tenant_id)
        .bind::<Text, _>(except.map_or("", OrderId::as_str))
        .bind::<Timestamp, _>(since)
        .bind::<Bool, _>(takes_own_sku)
        .load(conn))?)
}

/// The lines of each such amendment, with the quantity that it adds.
fn added_by_dead_letter_amendments(
    db: &mut Db,
    tenant_id: &TenantId,
    except: Option<&OrderId>,
) -> Result<Vec<Vec<Ordered>>, DbError> {
    let amendments: Vec<Amendment> = on_db!(db, |conn| sql_query(DEAD_LETTER_AMENDMENTS)
        .bind::<Text, _>(tenant_id)
        .bind::<Text, _>(except.map_or("", OrderId::as_str))
        .load(conn))?;
    let mut added = Vec::new();
    for Amendment { payload } in amendments {
        let content = json::parse(payload.as_bytes())
            .ok()
            .map(|payload| Content::read(&payload));
        let Some((old, new)) = content.and_then(|content| content.previous.zip(content.order))
        else {
            continue;
        };
        let changes = diff::between(&old, &new);
        let mut lines = Vec::new();
        for line in &new.items {
            if line.kind != LineKind::Product || new.repeats_parent(line) {
                continue;
            }

            let qty = changes.iter().map(|change| change.added_to(line)).sum();
            lines.push(Ordered {
                qty,
                ..Ordered::from(line)
            });
        }
        added.push(lines);
    }
    Ok(added)
}

/// The lines of each order but `except` that are pending for figures that were read at `since` or
/// later. A line whose SKU doesn't matter may be left out.
pub(super) fn orders(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
    except: Option<&OrderId>,
    matters: impl Fn(Option<&str>) -> bool,
) -> Result<Vec<Vec<Ordered>>, DbError> {
    let mut orders = added_by_dead_letter_amendments(db, tenant_id, except)?;

    let mut by_order = BTreeMap::<String, Vec<Ordered>>::new();
    let lines = load(db, tenant_id, since, except, false)?.into_iter();
    for line in lines.filter(|line| matters(line.sku.as_deref())) {
        let stored: OrderLine = order::read(&line.document)?;
        let ordered = Ordered {
            qty: line.quantity()?,
            ..Ordered::from(&stored)
        };
        by_order.entry(line.order_id).or_default().push(ordered);
    }
    orders.extend(by_order.into_values());
    Ok(orders)
}

/// Whether any line is pending for a figure that was read at `since`.
pub(super) fn exists(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
) -> Result<bool, DbError> {
    Ok(!load(db, tenant_id, since, None, false)?.is_empty())
}

/// The pending quantities by SKU, without those of the order `except`. They are complete for the
/// figures that were read at `since` or later.
pub(super) fn sums(
    db: &mut Db,
    tenant_id: &TenantId,
    since: db::Timestamp,
    except: Option<&OrderId>,
) -> Result<BTreeMap<String, Quantity>, DbError> {
    let mut sums = BTreeMap::new();
    let mut add = |sku: Option<String>, qty: Quantity| {
        if let Some(sku) = sku {
            let sum = sums.entry(sku).or_insert(Quantity::ZERO);
            *sum = sum.plus(qty);
        }
    };
    for line in load(db, tenant_id, since, except, true)? {
        let qty = line.quantity()?;
        add(line.sku, qty.into());
    }
    let amendments = added_by_dead_letter_amendments(db, tenant_id, except)?;
    for line in amendments.into_iter().flatten() {
        add(line.sku, line.qty.into());
    }
    Ok(sums)
}
