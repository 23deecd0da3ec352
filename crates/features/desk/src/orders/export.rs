//! `/desk/orders.csv` and `/desk/orders.xlsx`: every order that matches the filters, newest first.

use std::collections::HashMap;

use actix_web::HttpResponse;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Nullable, Text};
use ledger::DocumentKind;
use ledger::comparison::Comparison;
use model::money::{exact, sum};
use model::order::{Order, OrderLine};
use order_service::api::search::{self, Filter};
use order_service::connections::time_zone::{self, Tz};
use order_service::db::schema::{order_checks, order_lines};
use order_service::db::{Db, DbError, Unprepared};
use order_service::id::{OrderId, TenantId};
use order_service::on_db;
use order_service::orders::rows::order::{self, OrderRow};
use order_service::problem::Problem;
use rust_decimal::Decimal;
use serde_json::Value;

use super::criteria::{Criteria, FILTERS};
use crate::request::DeskContext;
use crate::table::{self, Cell, Rows};
use crate::unbooked::posted_numbers;
use crate::{audit_log, queries, totals};

/// Orders per query.
const BATCH_SIZE: i64 = 1_000;

/// A batch of orders can have millions of lines.
const LINES_PER_QUERY: u16 = 5_000;

/// Programs rely on the positions of the first seven, and on `currency` and `total` being last.
const COLUMNS: &[&str] = &[
    "order",
    "number",
    "customer",
    "channel",
    "status",
    "erpReference",
    "createdAt",
    "orderDate",
    "country",
    "invoices",
    "creditNotes",
    "tax",
    "refunded",
    "currency",
    "total",
];

/// `GET /desk/orders.csv` or `.xlsx`.
pub async fn download(context: DeskContext) -> Result<HttpResponse, Problem> {
    let criteria = Criteria::of(&context)?;
    let file = audit_log::record_export(&context, &FILTERS).await?;

    let filter = context.read(|db, tenant_id| criteria.resolve(db, tenant_id));
    let filter = filter.await?;
    table::download(&file, COLUMNS, (context, filter), next_batch).await
}

async fn next_batch(
    (context, mut filter): (DeskContext, Filter),
) -> Result<(Rows, Option<(DeskContext, Filter)>), Problem> {
    let read = context.read(move |db, tenant_id| {
        let page = search::page(db, tenant_id, &filter, BATCH_SIZE)?;
        filter.after = page.next;
        Ok((rows(db, tenant_id, &page.ids)?, filter))
    });
    let (rows, filter) = read.await?;
    Ok((rows, filter.after.is_some().then_some((context, filter))))
}

fn rows(db: &mut Db, tenant_id: &TenantId, ids: &[OrderId]) -> Result<Rows, DbError> {
    let zone = time_zone::of_tenant(db, tenant_id)?;
    let mut found = order::find_all(db, tenant_id, ids)?;
    found.sort_by(|a, b| (b.created_at, &b.order_id).cmp(&(a.created_at, &a.order_id)));

    let mut orders: Vec<Order> = Vec::new();
    let mut without_tax = Vec::new();
    for row in &found {
        let order = order::read(&row.document)?;
        if totals::tax(&order).is_none() {
            without_tax.push(row.order_id.clone());
        }
        orders.push(order);
    }
    let taxes = taxes_of_lines(db, tenant_id, without_tax)?;
    let comparisons = books_of_comparisons(db, tenant_id, ids)?;

    let mut rows = Rows::new();
    for (row, order) in found.iter().zip(&orders) {
        let tax = totals::tax(order).or_else(|| *taxes.get(&row.order_id)?);
        let comparison = comparisons.get(&row.order_id);
        let comparison = comparison.map(|json| order::read(json)).transpose()?;
        rows.push(cells(row, order, tax, comparison.as_ref(), zone));
    }
    Ok(rows)
}

/// Each order's last comparison as JSON, with only its books. The rest grows with the order's lines.
fn books_of_comparisons(
    db: &mut Db,
    tenant_id: &TenantId,
    ids: &[OrderId],
) -> Result<HashMap<OrderId, String>, DbError> {
    let books = sql::<Nullable<Text>>(match db {
        Db::Postgres(_) | Db::Citus(_) => "(order_checks.comparison::json -> 'books')::text",
        Db::Sqlite(_) => "order_checks.comparison -> 'books'",
    });
    let found: Vec<(OrderId, Option<String>)> = on_db!(db, |conn| Unprepared(
        order_checks::table
            .filter(order_checks::tenant_id.eq(tenant_id))
            .filter(order_checks::order_id.eq_any(ids))
            .select((order_checks::order_id, books))
    )
    .load(conn))?;

    Ok(found
        .into_iter()
        .filter_map(|(order_id, books)| Some((order_id, format!(r#"{{"books":{}}}"#, books?))))
        .collect())
}

/// The sum of the line taxes of each order that has any. It's `None` if one of them has no amount.
fn taxes_of_lines(
    db: &mut Db,
    tenant_id: &TenantId,
    mut ids: Vec<OrderId>,
) -> Result<HashMap<OrderId, Option<Decimal>>, DbError> {
    ids.sort_unstable();
    let mut sums = HashMap::new();
    let mut next_line_no = 0;

    // If PostgreSQL could count the IDs, it might read the whole table for each batch.
    let (before, after) = match db {
        Db::Postgres(_) | Db::Citus(_) => (
            "order_lines.order_id = ANY (ARRAY(SELECT json_array_elements_text(",
            "::json)))",
        ),
        Db::Sqlite(_) => (
            "order_lines.order_id IN (SELECT value FROM json_each(",
            "))",
        ),
    };

    while let Some(first_id) = ids.first() {
        let listed: Value = ids.iter().map(OrderId::as_str).collect();
        let is_listed = sql::<Bool>(before)
            .bind::<Text, _>(listed.to_string())
            .sql(after);
        let is_unread = order_lines::order_id
            .ne(first_id)
            .or(order_lines::line_no.ge(next_line_no));
        let mut lines: Vec<(OrderId, i32, String)> = on_db!(&mut *db, |conn| Unprepared(
            order_lines::table
                .filter(order_lines::tenant_id.eq(tenant_id))
                .filter(is_listed)
                .filter(is_unread)
                .order((order_lines::order_id, order_lines::line_no))
                .limit(i64::from(LINES_PER_QUERY) + 1)
                .select((
                    order_lines::order_id,
                    order_lines::line_no,
                    order_lines::document
                ))
        )
        .load(conn))?;
        let is_last_page = lines.len() <= usize::from(LINES_PER_QUERY);
        let next = if is_last_page { None } else { lines.pop() };

        for (order_id, _, document) in lines {
            for tax in order::read::<OrderLine>(&document)?.taxes {
                let total = sums.entry(order_id.clone()).or_insert(Some(Decimal::ZERO));
                *total = sum([*total, tax.amount]);
            }
        }

        let Some((next_id, line_no, _)) = next else {
            break;
        };
        ids.retain(|id| *id >= next_id);
        next_line_no = line_no;
    }
    Ok(sums)
}

fn cells(
    row: &OrderRow,
    order: &Order,
    tax: Option<Decimal>,
    comparison: Option<&Comparison>,
    zone: Tz,
) -> Vec<Cell> {
    let money = |amount: Option<Decimal>| {
        Cell::Number(amount.map(|mut amount| {
            amount.rescale(amount.scale().max(order.minor_digits()));
            amount
        }))
    };
    let mut addresses = order.shipping_address.iter().chain(&order.billing_address);
    let country = addresses.find_map(|address| address.country.as_deref());

    vec![
        row.order_id.as_str().into(),
        queries::number(order, &row.order_id).into(),
        Cell::Text(queries::customer(order)),
        row.channel.as_str().into(),
        row.status.as_str().into(),
        row.erp_reference.as_deref().unwrap_or_default().into(),
        Cell::Time(Some(row.created_at), zone),
        Cell::Date(time_zone::day(
            zone,
            order.placed_at.unwrap_or(row.created_at),
        )),
        country.unwrap_or_default().into(),
        Cell::Text(posted_numbers(comparison, DocumentKind::Invoice)),
        Cell::Text(posted_numbers(comparison, DocumentKind::CreditNote)),
        money(tax),
        money(exact(&row.refunded_amount)),
        row.currency.as_str().into(),
        money(order.gross()),
    ]
}
