//! The `balance` of an order: its [`Ledger`] as the API shows it.

use ledger::{Goods, Ledger, Stop};
use model::order::OrderLine;
use rust_decimal::Decimal;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// The order's money and goods. Amounts include tax. Amounts and quantities are decimal strings.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BalanceView {
    /// What the order costs now: its `totals.gross`, or `null` without one.
    #[schema(required)]
    total: Option<String>,
    /// The sum of the payments, including one that an operator has booked by hand.
    paid: String,
    /// The sum of the reversals, such as chargebacks. They never lower `paid`.
    reversed: String,
    /// The sum of the refunds, including those booked by hand: `repaid` + `credited`.
    refunded: String,
    /// The part of `refunded` that returned money which was no longer due, after the order was
    /// reduced. It gets no credit note.
    repaid: String,
    /// The part of `refunded` that reduces the sale. The credit notes add up to this.
    credited: String,
    /// The part of `credited` that moved no money, because it had not been paid.
    waived: String,
    /// The part of `refunded` whose money has not gone back, because its `returnedVia` is `none`.
    unreturned: String,
    /// What the customer has paid and not got back: `paid` - `reversed` - (`refunded` - `waived` -
    /// `unreturned`). It can be negative.
    net_paid: String,
    /// What the ERP must have invoiced in the end: `total` - `credited`, or 0 if the order is
    /// cancelled. Otherwise `null` without a total.
    #[schema(required)]
    net_sale: Option<String>,
    /// Positive: the shop owes this to the customer. Negative: the customer has yet to pay it. It is
    /// `netPaid` - `netSale`, or `null` without a `netSale`.
    #[schema(required)]
    owed: Option<String>,
    /// `unpaid`, `nothing_to_pay`, `partly_paid`, `paid`, `payment_due` (paid in full and then raised,
    /// or reversed), `refund_due`, `partly_refunded` or `refunded`. Later versions may add values.
    payment_status: &'static str,
    /// Whether open goods may leave now.
    may_ship: bool,
    /// Why they may not, or `null`: `cancelled` (also if that was only attempted, or the order was
    /// abandoned), `refunded` (in full), `awaiting_payment`, `underpaid` (paid in full, then raised),
    /// `payment_reversed` or `on_hold` (in the shop, after its payment). Later versions may add values.
    #[schema(required)]
    stop_reason: Option<&'static str>,
    /// The product lines, in the order of `items`.
    #[schema(inline)]
    items: Vec<GoodsView>,
}

/// The quantities of a product line.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct GoodsView {
    /// The line's `lineId`. Without one, `credited`, `shipped` and `returned` stay 0.
    #[schema(required)]
    line_id: Option<String>,
    /// What the order has now. 0 for a free child line with its parent's SKU, which ships nothing.
    ordered: String,
    /// What refunds name, as far as they are credits.
    credited: String,
    /// What has left the warehouse, without replacements.
    shipped: String,
    /// What has come back, and was not sent again.
    returned: String,
    /// What is still to ship. 0 once the order is cancelled, or its `fulfilment` is `shipped`.
    open: String,
    /// Whether a refund has lowered `open`, although it could have meant a shipped piece. The issue
    /// `refunded_goods_unclear` then asks, and its answer makes this `false`.
    assumed_unshipped: bool,
}

impl BalanceView {
    pub(super) fn of(ledger: &Ledger) -> BalanceView {
        let item = |(line, goods): (&OrderLine, Goods)| GoodsView {
            line_id: line.line_id.clone(),
            ordered: decimal(goods.ordered),
            credited: decimal(goods.credited),
            shipped: decimal(goods.shipped),
            returned: decimal(goods.returned),
            open: decimal(ledger.left_to_ship(&goods)),
            assumed_unshipped: ledger.is_assumed_unshipped(line),
        };
        let balance = ledger.balance();
        let stop = ledger.stop();
        BalanceView {
            total: balance.total.map(decimal),
            paid: decimal(balance.paid),
            reversed: decimal(balance.reversed),
            refunded: decimal(balance.refunded),
            repaid: decimal(balance.repaid),
            credited: decimal(balance.credited()),
            waived: decimal(balance.waived),
            unreturned: decimal(balance.unreturned),
            net_paid: decimal(balance.net_paid()),
            net_sale: balance.net_sale().map(decimal),
            owed: balance.owed().map(decimal),
            payment_status: ledger.payment_status().as_str(),
            may_ship: stop.is_none(),
            stop_reason: stop.map(Stop::as_str),
            items: ledger.goods().map(item).collect(),
        }
    }
}

/// A decimal as responses have it: without trailing zeros.
pub(super) fn decimal(value: Decimal) -> String {
    value.normalize().to_string()
}

pub(super) fn example() -> Value {
    json!({
        "total": "39.9",
        "paid": "0",
        "reversed": "0",
        "refunded": "0",
        "repaid": "0",
        "credited": "0",
        "waived": "0",
        "unreturned": "0",
        "netPaid": "0",
        "netSale": "39.9",
        "owed": "-39.9",
        "paymentStatus": "unpaid",
        "mayShip": true,
        "stopReason": null,
        "items": [{
            "lineId": "1",
            "ordered": "2",
            "credited": "0",
            "shipped": "0",
            "returned": "0",
            "open": "2",
            "assumedUnshipped": false,
        }],
    })
}
