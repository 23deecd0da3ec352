//! Recomputes the sums on the orders from the rows of their money.

use std::collections::BTreeMap;

use rust_decimal::Decimal;
use serde_json::Value;

use crate::database::Database;

/// Expects every order's `paid_amount` and `refunded_amount` to be the sum of its rows.
pub fn assert_sums_follow_rows(database: &Database) {
    let paid = "SELECT tenant_id, order_id, coalesce(split, document) AS entry FROM payments \
        WHERE (split IS NOT NULL OR NOT booked_by_hand) AND payment_id NOT IN \
            (SELECT target FROM corrections WHERE kind = 'withdrawal')";
    let refunded = "SELECT tenant_id, order_id, document AS entry FROM refunds \
        WHERE withdrawn_at IS NULL AND (split IS NOT NULL OR NOT booked_by_hand) \
            AND split NOT LIKE '%\"repeats\":\"%'";

    for (column, rows) in [("paid_amount", paid), ("refunded_amount", refunded)] {
        let mut sums = BTreeMap::<String, Decimal>::new();
        for row in database.rows(rows) {
            let entry: Value = serde_json::from_str(text(&row["entry"])).expect("it is JSON");
            let amount = entry.get("counted").unwrap_or(&entry["amount"]);
            *sums.entry(order_of(&row)).or_default() += decimal(amount);
        }

        for row in database.rows(&format!("SELECT tenant_id, order_id, {column} FROM orders")) {
            let order = order_of(&row);
            let sum = sums.remove(&order).unwrap_or_default();
            assert_eq!(decimal(&row[column]), sum, "{column} of {order}");
        }
    }
}

fn order_of(row: &Value) -> String {
    format!("{}/{}", text(&row["tenant_id"]), text(&row["order_id"]))
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn decimal(value: &Value) -> Decimal {
    text(value).parse().expect("a decimal")
}
