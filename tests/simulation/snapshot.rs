//! The shop's order as its connector reports it.

use std::sync::LazyLock;

use chrono::TimeDelta;
use connector::shop::{ShopPayment, ShopRefund, ShopRefundLine, Snapshot, Stage};
use model::money::Currency;
use model::order::{Order, OrderLine};
use model::refund::ReturnedVia;
use model::time::Timestamp;
use rust_decimal::Decimal;

use crate::generator::{Method, PRODUCTS, Product};
use crate::in_memory::read;
use crate::shop::{NAMES, RATES, Refund, SHIPPING, Shop, Status};
use crate::tax::Tax;

/// The reference of the shop's payment.
pub const PAYMENT_NAME: &str = "1";

/// What follows the sale's number in the memo of a refund's payout.
pub fn name_of_payout(refund_id: &str) -> String {
    format!("refund {refund_id}")
}

pub fn time(tick: i64) -> Timestamp {
    Timestamp::default() + TimeDelta::minutes(tick)
}

/// A refund as the order lists it. It says only whether the gateway was called.
fn listed(refund: &Refund) -> ShopRefund {
    ShopRefund {
        id: refund.tick.to_string(),
        amount: refund.amount.into(),
        reason: None,
        refunded_at: None,
        lines: Vec::new(),
        returned_via: refund.by_hand.map(|_| ReturnedVia::Unknown),
    }
}

fn line_of(refund: &Refund) -> Option<ShopRefundLine> {
    let amount = refund.amount.into();
    if refund.is_only_tax {
        return Some(ShopRefundLine {
            line_id: "post".to_owned(),
            qty: Decimal::ZERO,
            amount,
            tax: amount,
        });
    }

    let product = refund.named_piece()?;
    Some(ShopRefundLine {
        line_id: NAMES[product].to_owned(),
        qty: Decimal::ONE,
        amount,
        tax: tax_in(refund.amount, product),
    })
}

/// The tax in a price at the rate of a product.
fn tax_in(euros: i64, product: Product) -> Decimal {
    Tax::of([euros; 2]).euros()[product]
}

/// Gives a line its price, with the tax of a product.
fn set_price(line: &mut OrderLine, euros: i64, product: Product) {
    line.total = Some(euros.into());
    line.taxes = vec![model::order::Tax {
        rate: Some(RATES[product].into()),
        amount: Some(tax_in(euros, product)),
        category: None,
        rate_id: None,
        label: None,
        region: None,
    }];
}

impl Shop {
    /// The refunds as the shop's API returns them.
    pub fn fetch_refunds(&self) -> Vec<ShopRefund> {
        let fetched = |refund: &Refund| ShopRefund {
            refunded_at: Some(time(refund.tick)),
            lines: Vec::from_iter(line_of(refund)),
            ..listed(refund)
        };
        self.refunds.iter().map(fetched).collect()
    }

    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            stage: match self.status {
                Status::Processing | Status::OnHold | Status::Completed => Stage::Purchased,
                Status::Cancelled => Stage::Cancelled,
                Status::Refunded => Stage::Refunded,
            },
            status: format!("{:?}", self.status).to_lowercase(),
            on_hold: self.status == Status::OnHold,
            completed: self.was_completed,
            completed_at: self.labels.last().map(|(tick, _)| time(*tick)),
            created_at: Some(time(0)),
            modified_at: Some(time(self.modified_at)),
            order: Ok(self.order()),
            total: Currency::from_code("EUR").map(|euro| (self.total().into(), euro)),
            payment: self.paid_at.map(|tick| ShopPayment {
                paid_at: time(tick),
                method: format!("{:?}", self.method),
                reference: if self.has_transaction {
                    "pi_1"
                } else {
                    PAYMENT_NAME
                }
                .to_owned(),
                deferred: self.method != Method::Card,
                has_paid_status: matches!(self.status, Status::Processing | Status::Completed),
            }),
            transaction_id: self.has_transaction.then(|| "pi_1".to_owned()),
            refund_ids: self
                .refunds
                .iter()
                .map(|refund| refund.tick.to_string())
                .collect(),
            refunds: Some(self.refunds.iter().map(listed).collect()),
            ..Snapshot::default()
        }
    }

    fn order(&self) -> Order {
        static TEMPLATE: LazyLock<Order> = LazyLock::new(|| {
            read(
                r#"{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"totals":{"gross":"0"},
                "shippingAddress":{"city":"0"},"payment":{"method":"any"},"items":[
                {"lineId":"mug","sku":"mug","qty":"1"},{"lineId":"book","sku":"book","qty":"1"},
                {"lineId":"post","kind":"shipping","qty":"1"},
                {"lineId":"fee","kind":"discount","qty":"1"}]}"#,
            )
        });

        let mut order = TEMPLATE.clone();
        for product in PRODUCTS {
            let qty = self.ordered[product];
            order.items[product].qty = qty.into();
            set_price(
                &mut order.items[product],
                qty * self.prices[product],
                product,
            );
        }
        set_price(&mut order.items[2], SHIPPING, 0);
        if self.discount == 0 {
            order.items.pop();
        } else {
            set_price(&mut order.items[3], -self.discount, 0);
        }
        order.items.retain(|line| !line.qty.is_zero());

        order.totals.as_mut().unwrap().gross = Some(self.total().into());
        order.shipping_address.as_mut().unwrap().city = Some(self.address.to_string());
        order.payment.as_mut().unwrap().hold_until_paid = self.awaits_transfer().then_some(true);
        order
    }
}
