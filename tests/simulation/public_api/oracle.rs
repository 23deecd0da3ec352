//! Compares what the shop knows with what the receivers have stored, and judges by the result what
//! the service says about the order.
//!
//! The oracle reads the receivers' tables and not their reports, so a wrong report fails too.

use rust_decimal::Decimal;
use serde_json::Value;
use support::database::Database;

use crate::erp::ErpSale;
use crate::generator::{PRODUCTS, Pieces};
use crate::oracle::{goods, price_paid};
use crate::shop::{NAMES, Shop, Status};
use crate::tax::Tax;

/// The issues that tell an operator of an event or ask a question, and claim no difference.
const NOTICES: [&str; 6] = [
    "cancel_rejected",
    "goods_stopped",
    "payment_in_doubt",
    "refund_may_be_reversal",
    "refunded_but_shipped",
    "refunded_goods_unclear",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The order is cancelled on one side only.
    Status,
    /// The sale has other lines or another address than the order.
    Content,
    /// The ERP's documents do not come to what the customer has paid, or is going to.
    NetSale,
    /// The documents have another tax than the order.
    Tax,
    /// The ERP's money is not the money in the bank.
    NetPaid,
    TooFewGoods,
    TooManyGoods,
    /// Goods leave although the order has to wait, or is fully refunded.
    GoodsTooEarly,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Shop and ERP differ, and the service does not report that difference.
    Silence(Difference),
    /// The service reports a kind of difference, or an issue, for which there is no reason.
    FalseAlarm(String),
    /// The ERP has more bookings of this kind than the shop has made.
    Duplicate(&'static str),
    /// The service or the shop lacks one of the ERP's shipments, or has one too many.
    OtherShipments,
}

/// What has really happened in the shop.
#[derive(Clone, Debug)]
pub struct ShopKnowledge {
    pub shop: Shop,
    /// How many payments, refunds and reversals the shop has sent.
    pub payments: usize,
    pub refunds: usize,
    pub reversals: usize,
    /// Whether an operator has tried to cancel the order. That stops its goods, even if it fails.
    pub has_operator_cancelled: bool,
}

impl ShopKnowledge {
    pub fn new(shop: Shop) -> ShopKnowledge {
        ShopKnowledge {
            shop,
            payments: 0,
            refunds: 0,
            reversals: 0,
            has_operator_cancelled: false,
        }
    }
}

/// What the API says about an order.
#[derive(Debug)]
pub struct ServiceView {
    pub verdict: String,
    /// The kinds of the differences in its last check.
    differences: Vec<String>,
    /// The list of issues has one entry for an order, with the code of its most important issue.
    issues: Vec<String>,
    /// What the business owes the customer.
    owed: Decimal,
    may_ship: bool,
    shipments: Vec<String>,
}

impl ServiceView {
    pub fn new(order: &Value, check: &Value, issues: Vec<String>) -> ServiceView {
        ServiceView {
            verdict: check["verdict"].as_str().expect("a verdict").to_owned(),
            differences: sorted_texts(items(&check["comparison"]["differences"]), "kind"),
            issues,
            owed: number(&order["balance"]["owed"]),
            may_ship: order["balance"]["mayShip"] == true,
            shipments: sorted_texts(items(&order["shipments"]), "externalShipmentId"),
        }
    }

    /// Whether the verdict is that the order differs in one of these ways.
    fn finds(&self, kinds: &[&str]) -> bool {
        let has_kind = |kind: &String| kinds.contains(&kind.as_str());
        self.verdict == "differs" && self.differences.iter().any(has_kind)
    }
}

/// The rows that the receivers have for an order.
#[derive(Debug)]
pub struct Receivers {
    /// `None` if the order has never reached the ERP.
    sale: Option<Value>,
    lines: Vec<Value>,
    documents: Vec<Value>,
    money: Vec<Value>,
    shipments: Vec<String>,
    /// The shipments that the shop has heard of.
    parcels: Vec<String>,
}

impl Receivers {
    pub fn read(erp: &Database, shop: &Database, reference: &str) -> Receivers {
        let named = format!("WHERE reference = '{reference}'");
        let of_sale = format!("WHERE sale = (SELECT id FROM sales {named})");
        let shipments = erp.rows(&format!(
            "SELECT 'OUT/' || id AS name FROM shipments {of_sale}"
        ));
        let parcels = shop.rows(&format!("SELECT name FROM parcels {named}"));

        Receivers {
            sale: erp.rows(&format!("SELECT * FROM sales {named}")).pop(),
            lines: erp.rows(&format!("SELECT * FROM lines {of_sale}")),
            documents: erp.rows(&format!("SELECT * FROM documents {of_sale}")),
            money: erp.rows(&format!("SELECT * FROM money {of_sale}")),
            shipments: sorted_texts(&shipments, "name"),
            parcels: sorted_texts(&parcels, "name"),
        }
    }

    fn active_sale(&self) -> Option<&Value> {
        let sale = self.sale.as_ref();
        sale.filter(|sale| sale["cancelled_by"].is_null())
    }

    fn invoiced(&self) -> Decimal {
        self.documents.iter().map(|one| number(&one["total"])).sum()
    }

    /// The invoices less the credit notes, once all are made.
    fn net_sale(&self) -> Decimal {
        let sale = self.active_sale();
        sale.map_or_else(|| self.invoiced(), |sale| number(&sale["net_sale"]))
    }

    fn net_paid(&self) -> Decimal {
        let mut sum = Decimal::ZERO;
        for booking in &self.money {
            if booking["kind"] == "payment" {
                sum += number(&booking["amount"]);
            } else {
                sum -= number(&booking["amount"]);
            }
        }
        sum
    }

    /// The tax of all documents at one rate.
    fn tax_at(&self, rate: &str) -> Decimal {
        let mut sum = Decimal::ZERO;
        for document in &self.documents {
            for tax in items(&json_in(&document["taxes"])) {
                if tax["rate"] == rate {
                    sum += number(&tax["amount"]);
                }
            }
        }
        sum
    }

    /// One column of a line, which is zero if the sale has no such line.
    fn quantity(&self, name: &str, column: &str) -> i64 {
        let line = self.lines.iter().find(|line| line["name"] == name);
        line.map_or(0, |line| floor(number(&line[column])))
    }

    fn quantities(&self, column: &str) -> Pieces {
        NAMES.map(|name| self.quantity(name, column))
    }

    /// The goods of an active sale, in the form that the simulation's own oracle judges.
    fn goods(&self, sale: &Value) -> ErpSale {
        let (to_ship, shipped) = (self.quantities("qty"), self.quantities("shipped"));
        let pens = self.quantity("pen", "qty") + self.quantity("pen", "shipped");

        let mut goods = ErpSale::with_price(floor(self.net_sale()));
        goods.is_stopped = sale["may_ship"] == 0;
        goods.open = PRODUCTS.map(|product| (to_ship[product] - shipped[product]).max(0));
        goods.parcels = vec![shipped];
        goods.returned = self.quantities("returned");
        goods.edits.has_added_line = pens > 0;
        goods
    }
}

/// No duplicate, no silence, and no false alarm.
pub fn judge(
    known: &ShopKnowledge,
    receivers: &Receivers,
    service: &ServiceView,
) -> Result<(), Violation> {
    check_duplicates(known, receivers, service)?;

    let found = differences(&known.shop, receivers);
    for difference in &found {
        if !is_reported(*difference, &known.shop, receivers, service) {
            return Err(Violation::Silence(*difference));
        }
    }

    for kind in &service.differences {
        if !has_reason(kind, &found, known, receivers) {
            return Err(Violation::FalseAlarm(kind.clone()));
        }
    }

    let is_all_right = found.is_empty() && service.differences.is_empty();
    let mut issues = service.issues.iter();
    match issues.find(|code| !NOTICES.contains(&code.as_str())) {
        Some(code) if is_all_right => Err(Violation::FalseAlarm(code.clone())),
        _ => Ok(()),
    }
}

fn check_duplicates(
    known: &ShopKnowledge,
    receivers: &Receivers,
    service: &ServiceView,
) -> Result<(), Violation> {
    for (kind, sent) in [
        ("payment", known.payments),
        ("refund", known.refunds),
        ("reversal", known.reversals),
    ] {
        // What staff have booked has no reference.
        let bookings = receivers.money.iter();
        let booked = bookings.filter(|one| one["kind"] == kind && !one["reference"].is_null());
        if booked.count() > sent {
            return Err(Violation::Duplicate(kind));
        }
    }

    if service.shipments != receivers.shipments || receivers.parcels != receivers.shipments {
        return Err(Violation::OtherShipments);
    }
    Ok(())
}

/// All that differs between the shop and the ERP.
fn differences(shop: &Shop, receivers: &Receivers) -> Vec<Difference> {
    let mut found = Vec::new();
    let mut note = |difference: Difference, applies: bool| {
        if applies {
            found.push(difference);
        }
    };

    let is_cancelled = shop.status == Status::Cancelled;

    // A customer who has not paid in the shop may pay the ERP's invoice, so any money is right.
    let has_money_to_compare = shop.paid_at.is_some() && receivers.sale.is_some();
    let net_paid_differs = receivers.net_paid() != Decimal::from(shop.cash);
    note(
        Difference::Status,
        is_cancelled == receivers.active_sale().is_some(),
    );
    note(
        Difference::NetPaid,
        has_money_to_compare && net_paid_differs,
    );

    let Some(sale) = receivers.active_sale() else {
        let is_invoiced = !receivers.invoiced().is_zero();
        note(Difference::NetSale, shop.cash != 0 || is_invoiced);
        return found;
    };

    // Everything else differs for the same reason as the status.
    if is_cancelled {
        return found;
    }

    // A shop can reduce an unpaid order below its refunds. Nothing is then left to invoice.
    let price = price_paid(shop).max(0);
    note(
        Difference::NetSale,
        receivers.net_sale() != Decimal::from(price),
    );
    note(Difference::Content, has_other_content(shop, sale));
    note(
        Difference::Tax,
        is_tax_right(shop, receivers) == Some(false),
    );

    // If the order is fully refunded, the customer may keep what has left.
    let goods = receivers.goods(sale);
    if price == 0 {
        note(Difference::GoodsTooEarly, goods.ready() != [0, 0]);
        return found;
    }

    note(Difference::TooFewGoods, goods::are_too_few(shop, &goods));
    note(Difference::TooManyGoods, goods::are_too_many(shop, &goods));
    note(
        Difference::GoodsTooEarly,
        goods::are_too_early(shop, &goods),
    );
    found
}

fn has_other_content(shop: &Shop, sale: &Value) -> bool {
    let order = json_in(&sale["content"]);
    let ordered = NAMES.map(|name| {
        let line = items(&order["items"]).iter().find(|one| one["sku"] == name);
        line.map_or(0, |line| floor(number(&line["qty"])))
    });

    ordered != shop.ordered
        || number(&order["totals"]["gross"]) != Decimal::from(shop.total())
        || order["shippingAddress"]["city"] != shop.address.to_string().as_str()
}

/// Whether the documents have the order's tax. `None` if the oracle cannot tell: something is left
/// to invoice, the gap may be rounding, or a refund has had to be spread over the rates.
fn is_tax_right(shop: &Shop, receivers: &Receivers) -> Option<bool> {
    const ROUNDING: Decimal = Decimal::from_parts(5, 0, 0, false, 2);
    const BEYOND_ROUNDING: Decimal = Decimal::from_parts(40, 0, 0, false, 2);

    if receivers.documents.is_empty() || receivers.invoiced() != receivers.net_sale() {
        return None;
    }

    // Only staff use the rate of 20 %.
    if receivers.tax_at("20").abs() > BEYOND_ROUNDING {
        return Some(false);
    }
    if !shop.refunds.is_empty() || shop.status == Status::Cancelled {
        return None;
    }

    let [standard, reduced] = Tax::of(shop.prices_by_rate()).euros();
    let gaps = [
        receivers.tax_at("19") - standard,
        receivers.tax_at("7") - reduced,
        receivers.tax_at("20"),
    ];
    if gaps.iter().all(|gap| gap.abs() <= ROUNDING) {
        return Some(true);
    }

    let is_wrong = gaps.iter().any(|gap| gap.abs() > BEYOND_ROUNDING);
    is_wrong.then_some(false)
}

/// Whether the order has an issue, and the API shows the figure that differs.
fn is_reported(
    difference: Difference,
    shop: &Shop,
    receivers: &Receivers,
    service: &ServiceView,
) -> bool {
    if service.issues.is_empty() {
        return false;
    }

    match difference {
        // The sample accepts every amendment, so nothing excuses this.
        Difference::Content => false,
        Difference::Status => service.finds(&["active_sale"]),
        Difference::NetPaid => service.finds(&["net_paid"]),

        // The books may be right, and the customer has paid too much or too little.
        Difference::NetSale => {
            let owed = Decimal::from(shop.cash) - receivers.net_sale();
            let shows_what_is_owed = shop.paid_at.is_some() && service.owed == owed;
            service.finds(&["net_sale"]) || shows_what_is_owed
        }

        // A wrong net sale has a wrong tax too.
        Difference::Tax => service.finds(&["tax", "net_sale"]),

        // The service itself holds the goods of an underpaid order, for example.
        Difference::TooFewGoods => {
            service.finds(&["shortfall", "outstanding_return", "not_released"]) || !service.may_ship
        }
        Difference::TooManyGoods => service.finds(&["excess"]),
        Difference::GoodsTooEarly => service.finds(&["not_stopped"]),
    }
}

/// Whether there is a reason for a kind of difference that the service reports.
fn has_reason(
    kind: &str,
    found: &[Difference],
    known: &ShopKnowledge,
    receivers: &Receivers,
) -> bool {
    use Difference as D;

    let shop = &known.shop;
    let any_of = |reasons: &[Difference]| found.iter().any(|one| reasons.contains(one));

    // The oracle derives the goods that are due from the money, so it knows them only if that is
    // right.
    let are_goods_unknown = any_of(&[D::Status, D::NetSale]);

    match kind {
        "active_sale" => any_of(&[D::Status]),
        "net_paid" => receivers.net_paid() != Decimal::from(shop.cash),
        "net_sale" => any_of(&[D::NetSale, D::Status]),
        "tax" => is_tax_right(shop, receivers) != Some(true),
        "shortfall" | "not_released" => any_of(&[D::TooFewGoods]) || are_goods_unknown,
        "excess" => any_of(&[D::TooManyGoods]) || are_goods_unknown,
        "not_stopped" => {
            any_of(&[D::GoodsTooEarly]) || are_goods_unknown || known.has_operator_cancelled
        }

        // After a reduction the oracle cannot tell which of a refund's quantities count.
        "outstanding_return" => {
            let goods = receivers.active_sale().map(|sale| receivers.goods(sale));
            let lacks_pieces = goods.is_some_and(|goods| {
                goods.returned != [0, 0]
                    && goods::lacks_unrefunded_pieces(shop, &goods, price_paid(shop))
            });
            any_of(&[D::TooFewGoods]) || lacks_pieces || are_goods_unknown
        }
        _ => false,
    }
}

/// The items of a list, which may be absent.
fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn sorted_texts(rows: &[Value], field: &str) -> Vec<String> {
    let texts = rows.iter().map(|row| row[field].as_str().expect("a text"));
    let mut texts: Vec<String> = texts.map(str::to_owned).collect();
    texts.sort();
    texts
}

/// The JSON in a column of text.
fn json_in(column: &Value) -> Value {
    serde_json::from_str(column.as_str().expect("a text")).expect("it is JSON")
}

fn number(text: &Value) -> Decimal {
    let number = text.as_str().and_then(|text| text.parse().ok());
    number.unwrap_or_else(|| panic!("{text} is not a decimal string"))
}

fn floor(number: Decimal) -> i64 {
    i64::try_from(number.floor()).expect("it is small")
}
