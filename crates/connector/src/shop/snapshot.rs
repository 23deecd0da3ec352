//! A shop's order at one moment, in terms that are the same for every platform.

use std::collections::BTreeMap;

use model::money::Currency;
use model::order::Order;
use model::refund::ReturnedVia;
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::AmbiguousLine;

/// Where an order is in the shop's lifecycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// A draft, or waiting for its payment.
    Open,
    /// Purchased, and to be delivered.
    Purchased,
    /// A payment has failed. The customer may pay again, and a late message of the provider can set
    /// this on a paid order, so it cancels nothing.
    Failed,
    /// Not to be delivered.
    Cancelled,
    /// Fully refunded.
    Refunded,
    /// A custom status that the settings do not list, or no status at all.
    #[default]
    Unknown,
}

/// An order as it was in the shop at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one thing"
)]
pub struct Snapshot {
    /// For a deleted order, the stage before its deletion.
    pub stage: Stage,
    /// The shop's own name of the status. Empty if the payload has only the order's id.
    pub status: String,
    /// Whether the order is deleted or in the trash.
    pub deleted: bool,
    /// Whether the shop failed to load the order's details. Only `stage` is reliable then.
    pub incomplete: bool,
    /// Whether the shop has replaced the order's personal data with placeholders.
    pub anonymized: bool,
    /// Whether the shop has ever marked the order as delivered.
    pub completed: bool,
    /// When it did so last, by the shop's clock.
    pub completed_at: Option<Timestamp>,
    /// Whether its status says that the goods wait.
    pub on_hold: bool,
    /// Whether they wait because the products aren't released yet.
    pub is_pre_order: bool,
    /// Whether the shop's settings let the order ship in that status for as long as it is unpaid.
    pub ships_unpaid: bool,
    /// Whether its status says that only a deposit is paid, although `total` is the whole price.
    pub awaits_balance: bool,
    /// Whether the shop has deducted the goods from its stock.
    pub stock_deducted: bool,
    /// A value that differs between two orders with the same id.
    pub identity: Option<String>,
    /// When the checkout began, by the shop's clock.
    pub created_at: Option<Timestamp>,
    /// When the order last changed, by the shop's clock. A deletion has no date.
    pub modified_at: Option<Timestamp>,
    /// The body of `orders.create`, or a message that tells the operator why there is none.
    pub order: Result<Order, String>,
    /// The lines of `order` that must not be exported with their SKU.
    pub ambiguous_lines: Vec<AmbiguousLine>,
    /// The address lines of `order` without what checkout fields add to them.
    pub standard_lines: AddressLines,
    /// The note of `order` without what checkout fields add to it.
    pub standard_note: Option<String>,
    /// The keys and values of each line's options as the shop stores them, by `lineId`. `order` has
    /// their labels, which change with the shop's catalogue.
    pub raw_options: BTreeMap<String, Vec<(String, String)>>,
    /// The decimal places to which the shop rounds amounts, if the currency has more.
    pub fewer_decimals: Option<u32>,
    /// What the customer pays.
    pub total: Option<(Decimal, Currency)>,
    /// The payment, once the order is paid. It has no amount, because shops report none.
    pub payment: Option<ShopPayment>,
    /// The provider's ID of the latest attempt to pay. An unpaid order can have one too.
    pub transaction_id: Option<String>,
    /// The ids of the refunds, oldest first.
    pub refund_ids: Vec<String>,
    /// The same refunds without lines. `None` if one of them is unreadable.
    pub refunds: Option<Vec<ShopRefund>>,
    /// How an operator recognises the order.
    pub summary: Summary,
}

impl Default for Snapshot {
    /// An order of which nothing is known.
    fn default() -> Snapshot {
        Snapshot {
            stage: Stage::Unknown,
            status: String::new(),
            deleted: false,
            incomplete: false,
            anonymized: false,
            completed: false,
            completed_at: None,
            on_hold: false,
            is_pre_order: false,
            ships_unpaid: false,
            awaits_balance: false,
            stock_deducted: false,
            identity: None,
            created_at: None,
            modified_at: None,
            order: Err("The shop sent only the order's ID.".to_owned()),
            ambiguous_lines: Vec::new(),
            standard_lines: AddressLines::default(),
            standard_note: None,
            raw_options: BTreeMap::new(),
            fewer_decimals: None,
            total: None,
            payment: None,
            transaction_id: None,
            refund_ids: Vec::new(),
            refunds: Some(Vec::new()),
            summary: Summary::default(),
        }
    }
}

/// The street lines of an order's addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressLines {
    /// Those of the billing address.
    pub billing: Vec<String>,
    /// Those of the shipping address.
    pub shipping: Vec<String>,
}

/// The payment of a whole order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShopPayment {
    /// When the shop marked the order as paid.
    pub paid_at: Timestamp,
    /// The shop's name of the payment method.
    pub method: String,
    /// Unique within the order. It is the permanent guard against a second payment.
    pub reference: String,
    /// Whether this method is paid long after the purchase, like cash on delivery.
    pub deferred: bool,
    /// Whether the order has a status that only a paid order gets. A shop keeps `paid_at` when staff
    /// take that status back.
    pub has_paid_status: bool,
}

/// A refund in the shop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShopRefund {
    /// The shop's id of the refund.
    pub id: String,
    /// The amount, including tax.
    pub amount: Decimal,
    /// The reason that the shop's staff entered.
    pub reason: Option<String>,
    /// Known only from [`ShopApi::refunds`](super::ShopApi::refunds).
    pub refunded_at: Option<Timestamp>,
    /// Known only from [`ShopApi::refunds`](super::ShopApi::refunds).
    pub lines: Vec<ShopRefundLine>,
    /// How the money went back. `None` only if the shop says that it has called the gateway.
    pub returned_via: Option<ReturnedVia>,
}

/// The part of a refund that belongs to one order line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShopRefundLine {
    /// The `lineId` in the order.
    pub line_id: String,
    /// The quantity returned; zero for shipping and fees.
    pub qty: Decimal,
    /// The amount, including tax.
    pub amount: Decimal,
    /// The tax in `amount`, as the shop's staff have entered it.
    pub tax: Decimal,
}

/// What is shown with an issue, so that an operator recognises the order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The order number that the customer sees.
    pub number: Option<String>,
    /// The customer's name.
    pub customer: Option<String>,
    /// The total with its currency, such as `38.93 EUR`.
    pub amount: Option<String>,
    /// The order's page in the shop's admin.
    pub link: Option<String>,
}
