//! The shop's order as its connector reports it.

use std::sync::LazyLock;

use chrono::TimeDelta;
use connector::shop::{ShopPayment, ShopRefund, ShopRefundLine, Snapshot, Stage};
use model::money::Currency;
use model::order::Order;
use model::time::Timestamp;

use crate::generator::{Method, PRODUCTS, Product};
use crate::in_memory::read;
use crate::shop::{NAMES, Refund, SHIPPING, Shop, Status};

/// The reference of the shop's payment.
pub const PAYMENT_NAME: &str = "1";

/// What follows the sale's number in the memo of a refund's payout.
pub fn name_of_payout(refund_id: &str) -> String {
    format!("refund {refund_id}")
}

pub fn time(tick: i64) -> Timestamp {
    Timestamp::default() + TimeDelta::minutes(tick)
}

impl Shop {
    /// The refunds as the shop's API returns them.
    pub fn fetch_refunds(&self) -> Vec<ShopRefund> {
        let fetched = |refund: &Refund| {
            let amount = refund.amount.into();
            let line = |product: Product| ShopRefundLine {
                line_id: NAMES[product].to_owned(),
                qty: 1.into(),
                amount,
            };
            let lines = refund.piece.map(line).into_iter().collect();
            ShopRefund {
                id: refund.tick.to_string(),
                amount,
                reason: None,
                refunded_at: Some(time(refund.tick)),
                lines,
            }
        };
        self.refunds.iter().map(fetched).collect()
    }

    pub fn snapshot(&self) -> Snapshot {
        let listed = |refund| ShopRefund {
            refunded_at: None,
            lines: Vec::new(),
            ..refund
        };
        Snapshot {
            stage: match self.status {
                Status::Processing | Status::OnHold | Status::Completed => Stage::Purchased,
                Status::Cancelled => Stage::Cancelled,
                Status::Refunded => Stage::Refunded,
            },
            status: format!("{:?}", self.status),
            on_hold: self.status == Status::OnHold,
            completed: self.was_completed,
            created_at: Some(time(0)),
            modified_at: Some(time(self.modified_at)),
            order: Ok(self.order()),
            total: Currency::from_code("EUR").map(|euro| (self.total().into(), euro)),
            payment: self.paid_at.map(|tick| ShopPayment {
                paid_at: time(tick),
                method: format!("{:?}", self.method),
                reference: PAYMENT_NAME.to_owned(),
                deferred: self.method != Method::Card,
            }),
            refund_ids: self
                .refunds
                .iter()
                .map(|refund| refund.tick.to_string())
                .collect(),
            refunds: Some(self.fetch_refunds().into_iter().map(listed).collect()),
            ..Snapshot::default()
        }
    }

    fn order(&self) -> Order {
        static TEMPLATE: LazyLock<Order> = LazyLock::new(|| {
            read(&format!(
                r#"{{"customerId":"c","currency":"EUR","pricesIncludeTax":true,"totals":{{"gross":"0"}},
                "shippingAddress":{{"city":"0"}},"payment":{{"method":"any"}},"items":[
                {{"lineId":"mug","sku":"mug","qty":"1"}},{{"lineId":"book","sku":"book","qty":"1"}},
                {{"lineId":"post","kind":"shipping","qty":"1","total":"{SHIPPING}"}},
                {{"lineId":"fee","kind":"discount","qty":"1"}}]}}"#
            ))
        });

        let mut order = TEMPLATE.clone();
        for product in PRODUCTS {
            let qty = self.ordered[product];
            order.items[product].qty = qty.into();
            order.items[product].total = Some((qty * self.prices[product]).into());
        }
        if self.discount == 0 {
            order.items.pop();
        } else {
            order.items.last_mut().unwrap().total = Some((-self.discount).into());
        }
        order.items.retain(|line| !line.qty.is_zero());

        order.totals.as_mut().unwrap().gross = Some(self.total().into());
        order.shipping_address.as_mut().unwrap().city = Some(self.address.to_string());
        order.payment.as_mut().unwrap().hold_until_paid = self.awaits_transfer().then_some(true);
        order
    }
}
