//! What every check reads first, in one statement. Most orders have no issue and no recent message,
//! so flags save the queries for those.

use diesel::dsl::exists;
use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text};
use ledger::comparison::ReplacedSku;

use super::{Check, Row};
use crate::db::schema::{
    attempts, issues, order_checks, order_skus, orders, outbox, payments, shop_orders,
    statement_orders,
};
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::on_db;
use crate::orders::rows::order::{OrderRow, replaced_skus};
use crate::orders::rows::payment::PaymentRow;

diesel::allow_tables_to_appear_in_same_query!(order_checks, attempts);
diesel::allow_tables_to_appear_in_same_query!(order_checks, issues);
diesel::allow_tables_to_appear_in_same_query!(order_checks, outbox);
diesel::allow_tables_to_appear_in_same_query!(order_checks, order_skus, payments);
diesel::allow_tables_to_appear_in_same_query!(orders, order_skus);
diesel::allow_tables_to_appear_in_same_query!(payments, attempts);
diesel::allow_tables_to_appear_in_same_query!(payments, issues);
diesel::allow_tables_to_appear_in_same_query!(payments, orders);
diesel::allow_tables_to_appear_in_same_query!(payments, outbox);
diesel::allow_tables_to_appear_in_same_query!(shop_orders, order_checks);
diesel::allow_tables_to_appear_in_same_query!(shop_orders, payments);
diesel::allow_tables_to_appear_in_same_query!(statement_orders, orders);
diesel::allow_tables_to_appear_in_same_query!(statement_orders, payments);

diesel::define_sql_function! {
    /// The first of the values that isn't null.
    fn coalesce(first: Nullable<Text>, second: Text) -> Nullable<Text>;
}

/// The order that a check is about.
#[derive(Debug)]
pub struct Subject {
    /// The order.
    pub row: OrderRow,
    /// Its last check.
    pub check: Check,
    /// The ERP's side of its row in the monthly statement, as JSON.
    pub erp_side: Option<String>,
    /// Its payments from the oldest on, including those that were withdrawn.
    pub payments: Vec<PaymentRow>,
    /// The SKUs that edits have taken off its lines.
    pub replaced_skus: Vec<ReplacedSku>,
    /// Whether it has an issue, open or closed.
    pub has_issues: bool,
    /// Whether the inbox has imported it.
    pub is_imported: bool,
    /// Whether its last change and the delivery of all its messages came before the sale was read.
    pub is_at_rest: bool,
}

/// The statement has a row for each payment, and at least one row.
type Joined = (
    OrderRow,
    Option<Row>,
    Option<String>,
    Option<String>,
    bool,
    bool,
    Option<PaymentRow>,
    bool,
);

/// Finds the order whose sale was requested at `read_at`.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &str,
    read_at: Timestamp,
) -> Result<Option<Subject>, DbError> {
    let its_check = order_checks::tenant_id
        .eq(orders::tenant_id)
        .and(order_checks::order_id.eq(orders::order_id));
    let its_payments = payments::tenant_id
        .eq(orders::tenant_id)
        .and(payments::order_id.eq(orders::order_id))
        .and(payments::booked_by_hand.eq(false));
    let its_skus = order_skus::table
        .filter(order_skus::tenant_id.eq(tenant_id))
        .filter(order_skus::order_id.eq(order_id))
        .select(order_skus::replaced_skus);
    let its_erp_side = statement_orders::table
        .filter(statement_orders::tenant_id.eq(tenant_id))
        .filter(statement_orders::order_id.eq(order_id))
        .select(statement_orders::erp);

    // As in `OrderKey::of_issues`.
    let its_issues = issues::table
        .filter(issues::tenant_id.eq(tenant_id))
        .filter(issues::channel.eq(orders::channel))
        .filter(
            issues::external_order_id.eq(coalesce(orders::external_order_id, orders::order_id)),
        );

    let its_snapshot = shop_orders::table
        .filter(shop_orders::tenant_id.eq(tenant_id))
        .filter(shop_orders::channel.eq(orders::channel))
        .filter(orders::external_order_id.eq(shop_orders::external_order_id.nullable()));

    // Citus refuses the statement unless this table too is compared with the tenant itself.
    let late_attempts = attempts::table
        .filter(attempts::tenant_id.eq(tenant_id))
        .filter(attempts::message_id.eq(outbox::message_id))
        .filter(attempts::ended_at.gt(read_at));
    let late_messages = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::order_id.eq(order_id))
        .filter(outbox::state.ne("delivered").or(exists(late_attempts)));

    let mut found: Vec<Joined> = on_db!(db, |conn| orders::table
        .left_join(order_checks::table.on(its_check))
        .left_join(payments::table.on(its_payments))
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq(order_id))
        .order(payments::created_at)
        .select((
            OrderRow::as_select(),
            Option::<Row>::as_select(),
            its_erp_side.single_value(),
            its_skus.single_value(),
            exists(its_issues),
            exists(late_messages),
            Option::<PaymentRow>::as_select(),
            exists(its_snapshot),
        ))
        .load(conn))?;

    let payments = found.iter_mut().filter_map(|row| row.6.take()).collect();
    let Some((row, check, erp_side, skus, has_issues, has_late_messages, _, is_imported)) =
        found.pop()
    else {
        return Ok(None);
    };

    Ok(Some(Subject {
        check: check.unwrap_or(Row::NOT_CHECKED).into_check()?,
        erp_side,
        payments,
        replaced_skus: replaced_skus::read(&row.order_id, skus.as_deref())?,
        has_issues,
        is_imported,
        is_at_rest: !has_late_messages && row.updated_at <= read_at,
        row,
    }))
}
