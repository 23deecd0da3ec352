//! The `balance` of an order: its [`Ledger`] as the API shows it.

use ledger::{Goods, Ledger, Stop};
use model::order::OrderLine;
use rust_decimal::Decimal;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// The order's amounts and quantities, as decimal strings. Amounts include tax.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BalanceView {
    /// The current order total (`totals.gross`), or `null` if the order has none.
    #[schema(required)]
    total: Option<String>,
    /// The sum of the payments, including any that an operator has booked by hand.
    paid: String,
    /// The sum of the reversals, such as chargebacks. Reversals don't reduce `paid`.
    reversed: String,
    /// The sum of the refunds, including those booked by hand: `repaid` + `credited`.
    refunded: String,
    /// The part of `refunded` that returned an overpayment, for example after the order total was
    /// reduced. No credit note is issued for this part.
    repaid: String,
    /// The part of `refunded` that reduces what the customer is charged. The credit notes add up to
    /// this amount.
    credited: String,
    /// The part of `credited` that didn't have to be paid back, because the customer hadn't paid it
    /// yet.
    waived: String,
    /// The part of `refunded` that hasn't been paid back yet (`returnedVia` is `none`).
    unreturned: String,
    /// The net amount paid: `paid` - `reversed` - (`refunded` - `waived` - `unreturned`). It can be
    /// negative.
    net_paid: String,
    /// The order total after credits (`total` - `credited`), which is what the ERP should invoice
    /// overall. It's 0 if the order is cancelled. For any other order that has no total, it's
    /// `null`.
    #[schema(required)]
    net_sale: Option<String>,
    /// The outstanding balance: `netPaid` - `netSale`. Positive if the shop owes the customer,
    /// negative if the customer owes the shop, and `null` if `netSale` is `null`.
    #[schema(required)]
    owed: Option<String>,
    /// The payment status: `unpaid`, `nothing_to_pay`, `partly_paid`, `paid`, `payment_due`,
    /// `refund_due`, `partly_refunded` or `refunded`. The status `payment_due` means that the order
    /// was paid in full, but its total then increased or a payment was reversed. Later versions may
    /// add values.
    payment_status: &'static str,
    /// Whether the remaining goods are allowed to ship.
    may_ship: bool,
    /// Why the goods can't ship, or `null` if they can. One of `cancelled` (including an attempted
    /// cancellation or an abandoned order), `refunded` (in full), `awaiting_payment`, `underpaid`
    /// (the total increased after the order was paid in full), `payment_reversed`, `refund_in_doubt`
    /// (a refund of goods may be a duplicate) or `on_hold` (put
    /// on hold in the shop after payment). Later versions may add values.
    #[schema(required)]
    stop_reason: Option<&'static str>,
    /// The product lines, in the same sequence as the order's `items`.
    #[schema(inline)]
    items: Vec<GoodsView>,
}

/// The quantities of a product line.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct GoodsView {
    /// The line's `lineId`. If the line has none, `credited`, `shipped` and `returned` are always
    /// 0.
    #[schema(required)]
    line_id: Option<String>,
    /// The quantity currently ordered. It's 0 for a free line that has the same SKU as its parent
    /// line, because nothing is shipped for such a line.
    ordered: String,
    /// The quantity credited by refunds.
    credited: String,
    /// The quantity shipped, excluding replacements.
    shipped: String,
    /// The quantity that was returned and hasn't been shipped again.
    returned: String,
    /// The quantity still to ship. It's 0 once the order is cancelled or its `fulfilment` is
    /// `shipped`.
    open: String,
    /// Whether the service assumed that a refund was for unshipped units, and reduced `open`, when
    /// it could also have been for units that had already shipped. In that case, the service raises
    /// a `refunded_goods_unclear` issue. Answering the issue resets this field to `false`.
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
