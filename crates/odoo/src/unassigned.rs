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
pub(crate) struct UnassignedPayout {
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

impl UnassignedPayout {
    /// Whether both may be the same money. Without a customer, only the amount suggests that.
    pub(crate) fn may_be(&self, payout: &SalePayout<'_>) -> bool {
        let is_related =
            if self.customer.is_some() { self.customer == payout.customer } else { self.amount == payout.amount };
        let is_of_other_sale = !self.named_sales.is_empty() && self.named_sales.iter().all(|sale| sale != payout.sale);
        is_related && !is_of_other_sale && self.day >= payout.paid_on
    }

    /// The fields that a journal item and a payment have in common.
    fn read(record: &Json, sales: &[Json]) -> UnassignedPayout {
        let text = ["name", "ref", "memo"].map(|field| record.text(field).unwrap_or_default()).join(" ");
        let named_sales = sales.iter().filter_map(|sale| sale.text("name")).filter(|sale| has_number(&text, sale));
        UnassignedPayout {
            number: record.text("move_name").or(record.text("name")).unwrap_or("without a number").to_owned(),
            customer: id(record, &["partner_id", "commercial_partner_id"]),
            day: booking_day(record),
            named_sales: named_sales.map(str::to_owned).collect(),
            ..UnassignedPayout::default()
        }
    }

    fn of_item(item: &Json, sales: &[Json]) -> UnassignedPayout {
        let open = figure(item, "amount_residual_currency");
        UnassignedPayout {
            amount: if open.is_zero() { figure(item, "amount_currency") } else { open },
            payment: id(item, &["payment_id"]),
            item: id(item, &["id"]),
            ..UnassignedPayout::read(item, sales)
        }
    }

    fn of_payment(payment: &Json, sales: &[Json]) -> UnassignedPayout {
        UnassignedPayout {
            amount: figure(payment, "amount"),
            payment: id(payment, &["id"]),
            ..UnassignedPayout::read(payment, sales)
        }
    }
}

impl Session<'_> {
    /// Those that may be one of `payouts`. The caller leaves out what it already counts for the sale.
    pub(crate) async fn unassigned_payouts(
        &self,
        payouts: &[SalePayout<'_>],
    ) -> Result<Vec<UnassignedPayout>, Failure> {
        if payouts.is_empty() {
            return Ok(Vec::new());
        }
        let customers: Vec<i64> = payouts.iter().filter_map(|payout| payout.customer).collect();
        let of_customers = json!(["partner_id.commercial_partner_id", "in", customers]);
        let since = payouts.iter().filter_map(|payout| payout.paid_on).min().unwrap_or_default();
        let scope = [
            json!(["date", ">=", since.to_string()]),
            json!("|"),
            json!(["partner_id", "=", false]),
            of_customers.clone(),
        ];
        let items = self.unmatched_items(&scope).await?;
        let payments = self.payouts_without_entry(&scope).await?;
        if items.is_empty() && payments.is_empty() {
            return Ok(Vec::new());
        }
        let sales = self.api.search(SALE, json!([of_customers]), &["name"]).await?;
        let items = items.iter().map(|item| UnassignedPayout::of_item(item, &sales));
        let payments = payments.iter().map(|payment| UnassignedPayout::of_payment(payment, &sales));
        Ok(items.chain(payments).filter(|found| payouts.iter().any(|payout| found.may_be(payout))).collect())
    }

    /// Outflows that are open, are booked straight to revenue, or pay a credit note of no sale or invoice.
    async fn unmatched_items(&self, scope: &[Value]) -> Result<Vec<Json>, Failure> {
        let unlinked_credit_note = json!([
            ["move_type", "=", "out_refund"],
            ["invoice_origin", "=", false],
            ["reversed_entry_id", "=", false]
        ]);
        let is_unmatched = [
            json!(["account_id.account_type", "in", [RECEIVABLE, "income"]]),
            json!("|"),
            json!(["reconciled", "=", false]),
            json!(["matched_credit_ids.credit_move_id.move_id", "any", unlinked_credit_note]),
        ];
        let domain = [scope, &outflow_domain(), &is_unmatched].concat();
        let fields = json!({"move_name": {}, "name": {}, "ref": {}, "date": {}, "payment_id": {}, "amount_currency": {},
            "amount_residual_currency": {}, "partner_id": {"fields": {"commercial_partner_id": {}}}});
        Ok(self.read_nested(JOURNAL_ITEM, &domain.into(), &fields, None).await?.0)
    }

    /// Since Odoo 18 a payment can leave the journal entry to its statement line.
    async fn payouts_without_entry(&self, scope: &[Value]) -> Result<Vec<Json>, Failure> {
        let lacks_entry = [
            json!(["partner_type", "=", "customer"]),
            json!(["payment_type", "=", "outbound"]),
            json!(["state", "not in", NOT_POSTED]),
            json!(["move_id", "=", false]),
        ];
        let fields = json!({"name": {}, "memo": {}, "date": {}, "amount": {},
            "partner_id": {"fields": {"commercial_partner_id": {}}}});
        Ok(self.read_nested(PAYMENT, &[scope, &lacks_entry].concat().into(), &fields, None).await?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn money_may_be_a_payout_unless_something_rules_that_out() {
        let march = |day| NaiveDate::from_ymd_opt(2026, 3, day);
        let payout = SalePayout { sale: "S1", customer: Some(7), amount: 5.into(), paid_on: march(10) };
        for (customer, amount, day, named_sales, expected) in [
            (Some(7), 9, 10, "", true),
            (Some(7), 9, 11, "S1 S2", true),
            (Some(7), 5, 11, "S2", false),
            (Some(7), 5, 9, "", false),
            (Some(8), 5, 11, "", false),
            (None, 5, 11, "", true),
            (None, 9, 11, "", false),
        ] {
            let found = UnassignedPayout {
                customer,
                amount: amount.into(),
                day: march(day),
                named_sales: named_sales.split_whitespace().map(str::to_owned).collect(),
                ..UnassignedPayout::default()
            };
            assert_eq!(found.may_be(&payout), expected, "{found:?}");
        }
    }
}
