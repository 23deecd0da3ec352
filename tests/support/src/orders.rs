//! Sample orders, and the rows that they create.

use std::ops::Add;

use serde_json::{Value, json};

use super::database::Database;

/// The smallest valid order: one line.
pub fn smallest() -> Value {
    json!({"customerId": "cus_123", "items": [{"sku": "ABC", "qty": 2}], "currency": "RUB"})
}

/// The smallest order, with these fields added or replaced.
pub fn with(fields: &Value) -> Value {
    let mut order = smallest();
    let fields = fields.as_object().expect("the fields are an object");
    order
        .as_object_mut()
        .expect("an order is an object")
        .extend(fields.clone());
    order
}

/// Row counts of the tables that a command writes in one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Rows of `orders`.
    pub orders: i64,
    /// Rows of `order_lines`.
    pub lines: i64,
    /// Rows of `outbox`.
    pub messages: i64,
    /// Rows of `claims`.
    pub claims: i64,
    /// Rows of `operations`.
    pub operations: i64,
}

impl Tally {
    /// The current counts.
    pub fn of(database: &Database) -> Self {
        let counted = database.rows(
            "SELECT (SELECT count(*) FROM orders) AS orders, (SELECT count(*) FROM order_lines) AS order_lines, \
             (SELECT count(*) FROM outbox) AS messages, (SELECT count(*) FROM claims) AS claims, \
             (SELECT count(*) FROM operations) AS operations",
        );
        let number = |name: &str| counted[0][name].as_i64().expect("count(*) is an integer");
        Self {
            orders: number("orders"),
            lines: number("order_lines"),
            messages: number("messages"),
            claims: number("claims"),
            operations: number("operations"),
        }
    }

    /// The counts after this many one-line orders, each with its own key.
    pub fn orders(number: i64) -> Self {
        Self {
            orders: number,
            lines: number,
            messages: number,
            ..Self::responses(number)
        }
    }

    /// The counts after this many commands that stored only a response, such as rejections.
    pub fn responses(number: i64) -> Self {
        Self {
            claims: number,
            operations: number,
            ..Self::default()
        }
    }
}

impl Add for Tally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            orders: self.orders + other.orders,
            lines: self.lines + other.lines,
            messages: self.messages + other.messages,
            claims: self.claims + other.claims,
            operations: self.operations + other.operations,
        }
    }
}
