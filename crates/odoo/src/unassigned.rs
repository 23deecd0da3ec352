//! Money that staff have paid to a customer, and have matched with no order. It may be any of that
//! customer's refunds, so it stops a payout, and is reported beside one that is already booked.
//!
//! A statement line in the suspense account is not among it: that one has yet to be booked.

use chrono::NaiveDate;
use connector::Failure;
use connector::erp::value::id;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::converge::{JOURNAL_ITEM, RECEIVABLE, figure, has_number, outflow_domain};
use crate::payment::{NOT_POSTED, PAYMENT, booking_day};
use crate::{SALE, Session};

const CUSTOMER: &str = "partner_id.commercial_partner_id";

/// A payout of a sale, planned or booked, that staff may have booked as well.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SalePayout<'a> {
    /// The sale's number.
    pub(crate) sale: &'a str,
    pub(crate) customer: Option<i64>,
    pub(crate) amount: Decimal,
    /// The day of the sale's first payment. Nothing is returned before that.
    pub(crate) paid_on: Option<NaiveDate>,
}

/// A journal item, or a payment that has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnassignedBooking {
    /// The number of its journal entry or payment.
    pub(crate) number: String,
    pub(crate) amount: Decimal,
    pub(crate) payment: Option<i64>,
    pub(crate) item: Option<i64>,
    customer: Option<i64>,
    day: Option<NaiveDate>,
    /// The customer's sales whose number is in its text.
    named_sales: Vec<String>,
}

impl UnassignedBooking {
    /// Whether both may be the same money. The amount alone suggests that, because staff can
    /// omit the customer, or choose a second contact of the same person.
    pub(crate) fn may_be(&self, payout: &SalePayout<'_>) -> bool {
        let is_related = self.amount == payout.amount
            || (self.customer.is_some() && self.customer == payout.customer);
        let is_of_other_sale =
            !self.named_sales.is_empty() && self.named_sales.iter().all(|sale| sale != payout.sale);
        is_related && !is_of_other_sale && self.day >= payout.paid_on
    }

    /// The fields that a journal item and a payment have in common.
    fn read(record: &Json, sales: &[Json]) -> UnassignedBooking {
        let text = ["name", "ref", "memo"]
            .map(|field| record.text(field).unwrap_or_default())
            .join(" ");
        let named_sales = sales
            .iter()
            .filter_map(|sale| sale.text("name"))
            .filter(|sale| has_number(&text, sale));
        UnassignedBooking {
            number: record
                .text("move_name")
                .or(record.text("name"))
                .unwrap_or("without a number")
                .to_owned(),
            customer: customer_of(record),
            day: booking_day(record),
            named_sales: named_sales.map(str::to_owned).collect(),
            ..UnassignedBooking::default()
        }
    }

    fn of_item(item: &Json, sales: &[Json]) -> UnassignedBooking {
        let open = figure(item, "amount_residual_currency");
        UnassignedBooking {
            amount: if open.is_zero() {
                figure(item, "amount_currency")
            } else {
                open
            },
            payment: id(item, &["payment_id"]),
            item: id(item, &["id"]),
            ..UnassignedBooking::read(item, sales)
        }
    }

    fn of_payment(payment: &Json, sales: &[Json]) -> UnassignedBooking {
        UnassignedBooking {
            amount: figure(payment, "amount"),
            payment: id(payment, &["id"]),
            ..UnassignedBooking::read(payment, sales)
        }
    }
}

fn customer_of(record: &Json) -> Option<i64> {
    id(record, &["partner_id", "commercial_partner_id"])
}

/// Narrows a search to the bookings that can pass [`UnassignedBooking::may_be`].
struct Scope {
    customers: Vec<i64>,
    amounts: Vec<String>,
    since: NaiveDate,
}

impl Scope {
    fn domain(&self, amount_field: &str) -> Vec<Value> {
        vec![
            json!(["date", ">=", self.since.to_string()]),
            json!("|"),
            json!([CUSTOMER, "in", self.customers]),
            json!([amount_field, "in", self.amounts]),
        ]
    }
}

impl Session<'_> {
    /// The bookings that may be one of `payouts`. The caller leaves out what it already counts for the sale.
    pub(crate) async fn unassigned_bookings(
        &self,
        payouts: &[SalePayout<'_>],
    ) -> Result<Vec<UnassignedBooking>, Failure> {
        if payouts.is_empty() {
            return Ok(Vec::new());
        }
        let customers: Vec<i64> = payouts
            .iter()
            .filter_map(|payout| payout.customer)
            .collect();

        let amounts: Vec<String> = payouts
            .iter()
            .map(|payout| payout.amount.to_string())
            .collect();
        let since = payouts
            .iter()
            .filter_map(|payout| payout.paid_on)
            .min()
            .unwrap_or_default();
        let scope = Scope {
            customers,
            amounts,
            since,
        };
        let items = self.unmatched_items(&scope).await?;
        let payments = self.payouts_without_entry(&scope).await?;
        if items.is_empty() && payments.is_empty() {
            return Ok(Vec::new());
        }
        let payees = items.iter().chain(&payments).filter_map(customer_of);
        let customers: Vec<i64> = payees.chain(scope.customers).collect();
        let sales = self
            .api
            .search(SALE, json!([[CUSTOMER, "in", customers]]), &["name"])
            .await?;
        let items = items
            .iter()
            .map(|item| UnassignedBooking::of_item(item, &sales));
        let payments = payments
            .iter()
            .map(|payment| UnassignedBooking::of_payment(payment, &sales));
        Ok(items
            .chain(payments)
            .filter(|found| payouts.iter().any(|payout| found.may_be(payout)))
            .collect())
    }

    /// Outflows that are open, are booked straight to revenue or expenses, or pay a credit note of no sale or invoice.
    async fn unmatched_items(&self, scope: &Scope) -> Result<Vec<Json>, Failure> {
        let unlinked_credit_note = json!([
            ["move_type", "=", "out_refund"],
            ["invoice_origin", "=", false],
            ["reversed_entry_id", "=", false]
        ]);
        let is_unmatched = [
            json!("|"),
            json!(["account_id.account_type", "in", [RECEIVABLE, "income"]]),
            // Card fees are expenses too, so an expense needs both the customer and the amount.
            json!("&"),
            json!("&"),
            json!(["account_id.account_type", "=", "expense"]),
            json!([CUSTOMER, "in", scope.customers]),
            json!(["amount_currency", "in", scope.amounts]),
            json!("|"),
            json!(["reconciled", "=", false]),
            json!([
                "matched_credit_ids.credit_move_id.move_id",
                "any",
                unlinked_credit_note
            ]),
        ];
        let domain = [
            scope.domain("amount_currency").as_slice(),
            &outflow_domain(),
            &is_unmatched,
        ]
        .concat();
        let fields = json!({"move_name": {}, "name": {}, "ref": {}, "date": {}, "payment_id": {}, "amount_currency": {},
            "amount_residual_currency": {}, "partner_id": {"fields": {"commercial_partner_id": {}}}});
        Ok(self
            .read_nested(JOURNAL_ITEM, &domain.into(), &fields, None)
            .await?
            .0)
    }

    /// Since Odoo 18 a payment can leave the journal entry to its statement line.
    async fn payouts_without_entry(&self, scope: &Scope) -> Result<Vec<Json>, Failure> {
        let lacks_entry = [
            json!(["partner_type", "=", "customer"]),
            json!(["payment_type", "=", "outbound"]),
            json!(["state", "not in", NOT_POSTED]),
            json!(["move_id", "=", false]),
        ];
        let fields = json!({"name": {}, "memo": {}, "date": {}, "amount": {},
            "partner_id": {"fields": {"commercial_partner_id": {}}}});
        let domain = [scope.domain("amount").as_slice(), &lacks_entry].concat();
        Ok(self
            .read_nested(PAYMENT, &domain.into(), &fields, None)
            .await?
            .0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn money_may_be_a_payout_unless_something_rules_that_out() {
        let march = |day| NaiveDate::from_ymd_opt(2026, 3, day);
        let payout = SalePayout {
            sale: "S1",
            customer: Some(7),
            amount: 5.into(),
            paid_on: march(10),
        };
        for (customer, amount, day, named_sales, expected) in [
            (Some(7), 9, 10, "", true),
            (Some(7), 9, 11, "S1 S2", true),
            (Some(7), 5, 11, "S2", false),
            (Some(7), 5, 9, "", false),
            (Some(8), 5, 11, "", true),
            (Some(8), 9, 11, "", false),
            (None, 5, 11, "", true),
            (None, 9, 11, "", false),
        ] {
            let found = UnassignedBooking {
                customer,
                amount: amount.into(),
                day: march(day),
                named_sales: named_sales.split_whitespace().map(str::to_owned).collect(),
                ..UnassignedBooking::default()
            };
            assert_eq!(found.may_be(&payout), expected, "{found:?}");
        }
    }
}
