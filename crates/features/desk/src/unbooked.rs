//! `/desk/unbooked`: the payments, refunds and reversals that staff have yet to book in the ERP.

use actix_web::HttpResponse;
use askama::Template;
use model::money::Currency;
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::orders::rows::order;
use order_service::orders::rows::order_check::{self, unbooked};
use order_service::orders::verdicts::{self, Checking};
use order_service::problem::Problem;

use super::check::label_of_money;
use super::display::{DisplayTime, span};
use super::layout::Layout;
use super::queries::{self, Entry};
use super::request::{DeskContext, html};

/// The most orders on the page. Each takes several queries.
const LIMIT: i64 = 100;

#[derive(Template)]
#[template(path = "unbooked.html")]
struct Page {
    layout: Layout,
    checking: Checking,
    unbooked: UnbookedTable,
}

/// The money that has waited longest, as a table.
#[derive(Default, Template)]
#[template(path = "unbooked_table.html")]
pub struct UnbookedTable {
    /// How many orders have such money.
    pub orders: i64,
    /// Whether `rows` leave some of those orders out.
    pub is_cut_off: bool,
    rows: Vec<Row>,
}

impl askama::filters::HtmlSafe for UnbookedTable {}

/// A payment, a refund or a reversal.
struct Row {
    order: Entry,
    label: String,
    amount: String,
    since: DisplayTime,
    age: String,
}

impl UnbookedTable {
    /// Loads the money of up to `limit` orders, oldest first.
    pub fn read(
        db: &mut Db,
        tenant_id: &TenantId,
        checking: Checking,
        limit: i64,
    ) -> Result<UnbookedTable, DbError> {
        // Stored checks would be about a previous ERP.
        if checking == Checking::Unsupported {
            return Ok(UnbookedTable::default());
        }

        let order_ids = unbooked::oldest_orders(db, tenant_id, limit)?;
        let mut rows = Vec::new();
        for entry in queries::listed(db, tenant_id, &order_ids)? {
            rows.extend(rows_of_order(db, tenant_id, &entry)?);
        }
        rows.sort_by_key(|row| row.since.0);

        let orders = unbooked::count_orders(db, tenant_id)?;
        Ok(UnbookedTable {
            orders,
            is_cut_off: orders > limit,
            rows,
        })
    }
}

fn rows_of_order(db: &mut Db, tenant_id: &TenantId, entry: &Entry) -> Result<Vec<Row>, DbError> {
    let Some(order) = order::find(db, tenant_id, &entry.order_id)? else {
        return Ok(Vec::new());
    };
    let check = order_check::of_order(db, tenant_id, &entry.order_id)?;
    let currency = Currency::from_code(&order.currency);
    let now = db.now()?;

    let mut rows = Vec::new();
    for money in unbooked::of_check(db, tenant_id, &order, &check)? {
        let amount = match currency {
            Some(currency) => currency.format_amount(money.amount),
            None => money.amount.to_string(),
        };
        rows.push(Row {
            order: entry.clone(),
            label: label_of_money(&money.name),
            amount,
            since: DisplayTime(money.since),
            age: span(now - money.since),
        });
    }
    Ok(rows)
}

/// `GET /desk/unbooked`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let read = context.read_with_layout(|db, tenant_id| {
        let checking = verdicts::checking(db, tenant_id)?;
        let unbooked = UnbookedTable::read(db, tenant_id, checking, LIMIT)?;
        Ok((checking, unbooked))
    });
    let (layout, (checking, unbooked)) = read.await?;

    Ok(html(&Page {
        layout,
        checking,
        unbooked,
    }))
}
