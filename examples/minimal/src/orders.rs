//! The business logic: ordinary Diesel code that knows nothing about idempotency keys.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;
use uuid::Uuid;

use crate::db::Db;
use crate::problem::{Code, Problem};
use crate::schema::{order_lines, orders, stock};
use crate::worker::Verdict;

const MAX_ITEMS: usize = 100;
const MAX_QUANTITY: i32 = 10_000;
const MAX_ID_LENGTH: usize = 64;

/// An order, as submitted by the client.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewOrder {
    #[schema(example = "cus_123", min_length = 1, max_length = 64)]
    customer_id: String,
    #[schema(example = "EUR", pattern = "^[A-Z]{3}$")]
    currency: String,
    #[schema(min_items = 1, max_items = 100)]
    items: Vec<Item>,
}

/// One line of an order.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Item {
    /// Only one unit of `RARE` is in stock. Every other SKU is unlimited.
    #[schema(example = "ABC", min_length = 1, max_length = 64)]
    sku: String,
    #[schema(example = 2, minimum = 1, maximum = 10_000)]
    qty: i32,
}

impl NewOrder {
    /// Parses and validates a request body.
    pub fn parse(body: Value) -> Result<Self, Problem> {
        let order: Self = serde_json::from_value(body)
            .map_err(|error| invalid(format!("The body is not an order: {error}.")))?;

        check_id("customerId", &order.customer_id)?;

        let is_upper_case = order.currency.bytes().all(|byte| byte.is_ascii_uppercase());
        if order.currency.len() != 3 || !is_upper_case {
            return Err(invalid("currency must be a code such as EUR."));
        }

        if !(1..=MAX_ITEMS).contains(&order.items.len()) {
            return Err(invalid(format!("An order needs 1 to {MAX_ITEMS} items.")));
        }

        for item in &order.items {
            check_id("sku", &item.sku)?;

            if !(1..=MAX_QUANTITY).contains(&item.qty) {
                return Err(invalid(format!("qty must be from 1 to {MAX_QUANTITY}.")));
            }
        }

        Ok(order)
    }

    pub fn has_sku(&self, sku: &str) -> bool {
        self.items.iter().any(|item| item.sku == sku)
    }
}

/// Inserts the order, deducts its items from stock and returns the order ID.
///
/// Call this in a transaction, because it may reject the order for lack of stock after it has
/// started writing.
pub fn create(
    db: &mut Db,
    client_id: &str,
    order: &NewOrder,
    now: NaiveDateTime,
) -> Result<String, Problem> {
    let order_id = format!("ord_{}", Uuid::now_v7().simple());

    diesel::insert_into(orders::table)
        .values((
            orders::id.eq(&order_id),
            orders::client_id.eq(client_id),
            orders::customer_id.eq(&order.customer_id),
            orders::currency.eq(&order.currency),
            orders::created_at.eq(now),
        ))
        .execute(db)?;

    for (number, item) in (1_i32..).zip(&order.items) {
        diesel::insert_into(order_lines::table)
            .values((
                order_lines::order_id.eq(&order_id),
                order_lines::number.eq(number),
                order_lines::sku.eq(&item.sku),
                order_lines::quantity.eq(item.qty),
            ))
            .execute(db)?;
    }

    take_from_stock(db, &order.items)?;
    Ok(order_id)
}

fn take_from_stock(db: &mut Db, items: &[Item]) -> Result<(), Problem> {
    // Two orders that lock the same rows in opposite order would deadlock.
    let mut items: Vec<&Item> = items.iter().collect();
    items.sort_by_key(|item| &item.sku);

    for item in items {
        let left: Option<i32> = diesel::update(stock::table.find(&item.sku))
            .set(stock::available.eq(stock::available - item.qty))
            .returning(stock::available)
            .get_result(db)
            .optional()?;

        if left.is_some_and(|left| left < 0) {
            let detail = format!("There is not enough of {} in stock.", item.sku);
            return Err(Problem::new(Code::InsufficientStock, detail));
        }
    }

    Ok(())
}

/// Saves the ERP's ID of an accepted order, or returns the stock of a rejected one.
pub fn apply_verdict(db: &mut Db, order_id: &str, verdict: &Verdict) -> QueryResult<()> {
    match verdict {
        Verdict::Accepted { erp_id } => diesel::update(orders::table.find(order_id))
            .set(orders::erp_id.eq(erp_id))
            .execute(db)
            .map(drop),
        Verdict::Rejected { .. } => return_to_stock(db, order_id),
    }
}

fn return_to_stock(db: &mut Db, order_id: &str) -> QueryResult<()> {
    let mut lines: Vec<(String, i32)> = order_lines::table
        .filter(order_lines::order_id.eq(order_id))
        .select((order_lines::sku, order_lines::quantity))
        .load(db)?;

    // As in `take_from_stock`, to avoid a deadlock.
    lines.sort();

    for (sku, quantity) in lines {
        diesel::update(stock::table.find(sku))
            .set(stock::available.eq(stock::available + quantity))
            .execute(db)?;
    }

    Ok(())
}

fn check_id(field: &str, id: &str) -> Result<(), Problem> {
    let has_valid_length = (1..=MAX_ID_LENGTH).contains(&id.chars().count());

    if !has_valid_length || id.contains(char::is_control) {
        let detail = format!("{field} must have 1 to {MAX_ID_LENGTH} printable characters.");
        return Err(invalid(detail));
    }

    Ok(())
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::InvalidRequest, detail)
}
