//! Tells the oracle what the sample receivers have stored.
//!
//! This reads the receivers' tables and not their reports, so a wrong report fails too.

use rust_decimal::Decimal;
use serde_json::Value;
use support::database::Database;

use crate::generator::{PRODUCTS, Pieces};
use crate::oracle::Violation;
use crate::oracle::facts::{BookFacts, BookingFacts, Facts, GoodsFacts, SaleFacts};
use crate::shop::{Intake, NAMES, RATES, Shop};
use crate::tax::{Tax, cents_of, whole};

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
    pub fn new(mut shop: Shop) -> ShopKnowledge {
        shop.intake = Intake::Api;
        ShopKnowledge {
            shop,
            payments: 0,
            refunds: 0,
            reversals: 0,
            has_operator_cancelled: false,
        }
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

    /// Whether the shop's receiver and the service's `order` have each of the ERP's shipments, and
    /// no piece of them twice.
    pub fn check_shipments(&self, order: &Value) -> Result<(), Violation> {
        let shipments = items(&order["shipments"]);
        let mut recorded = sorted_texts(shipments, "externalShipmentId");
        let is_shop_told = self.parcels == recorded;

        // `OUT/1` holds a mug too many, which the customer then buys. That mug is `OUT/1 #2`.
        recorded.retain(|name| !name.contains(" #"));

        let has_too_many = |line: &Value| {
            let pieces: Decimal = shipments
                .iter()
                .flat_map(|shipment| items(&shipment["items"]))
                .filter(|item| item["lineId"] == line["line_id"])
                .map(|item| number(&item["qty"]))
                .sum();
            pieces > number(&line["shipped"])
        };

        if !is_shop_told || recorded != self.shipments || self.lines.iter().any(has_too_many) {
            return Err(Violation::OtherShipments);
        }
        Ok(())
    }

    /// This ERP books all money by itself, so no line of the statement may be missing.
    pub fn facts(&self, known: &ShopKnowledge) -> Facts {
        Facts {
            shop: known.shop.clone(),
            statement: Vec::new(),
            has_recorded_chargeback: known.reversals > 0,
            has_unrecorded_chargeback: false,
            has_operator_cancelled: known.has_operator_cancelled,
            sale: self
                .sale
                .as_ref()
                .map(|sale| self.facts_of_sale(sale, known)),
        }
    }

    fn facts_of_sale(&self, sale: &Value, known: &ShopKnowledge) -> SaleFacts {
        let is_cancelled = !sale["cancelled_by"].is_null();
        let invoiced: i64 = self.documents.iter().map(|one| cents(&one["total"])).sum();
        let net = if is_cancelled {
            invoiced
        } else {
            cents(&sale["net_sale"])
        };

        let booking = |row: &Value| BookingFacts {
            cents: if row["kind"] == "payment" { 1 } else { -1 } * cents(&row["amount"]),
            ..BookingFacts::default()
        };
        let books = BookFacts {
            tax: Some(Tax(RATES.map(|rate| self.tax_at(rate)))),
            has_more_to_invoice: invoiced != net,
            bookings: self.money.iter().map(booking).collect(),
            misbooking: self.has_duplicate(known).then_some(Violation::BookedTwice),
            ..BookFacts::default()
        };

        let goods = self.goods(!is_cancelled && sale["may_ship"] != 0);

        SaleFacts {
            is_cancelled,
            net,
            // Staff change the net sale in place, so their edits cannot be told from our own.
            net_as_sent: Some(net),
            // A lower net sale may therefore be a credit for goods that have come back.
            may_invoice_deliveries: goods.returned != [0, 0],
            has_other_content: has_other_content(&known.shop, sale),
            goods,
            books: Some(books),
        }
    }

    /// Whether the ERP has more payments, refunds or reversals than the shop has sent.
    fn has_duplicate(&self, known: &ShopKnowledge) -> bool {
        let sent = [
            ("payment", known.payments),
            ("refund", known.refunds),
            ("reversal", known.reversals),
        ];

        sent.into_iter().any(|(kind, count)| {
            // What staff have booked has no reference.
            let bookings = self.money.iter();
            let booked = bookings.filter(|one| one["kind"] == kind && !one["reference"].is_null());
            booked.count() > count
        })
    }

    /// The tax of all documents at one rate.
    fn tax_at(&self, rate: i64) -> i64 {
        let mut sum = 0;
        for document in &self.documents {
            for tax in items(&json_in(&document["taxes"])) {
                if number(&tax["rate"]) == Decimal::from(rate) {
                    sum += cents(&tax["amount"]);
                }
            }
        }
        sum
    }

    /// One column of a line, which is zero if the sale has no such line.
    fn quantity(&self, name: &str, column: &str) -> i64 {
        let line = self.lines.iter().find(|line| line["name"] == name);
        line.map_or(0, |line| whole(number(&line[column])))
    }

    fn quantities(&self, column: &str) -> Pieces {
        NAMES.map(|name| self.quantity(name, column))
    }

    fn goods(&self, may_ship: bool) -> GoodsFacts {
        let [to_ship, shipped, returned] =
            ["qty", "shipped", "returned"].map(|one| self.quantities(one));
        let open = PRODUCTS.map(|product| (to_ship[product] - shipped[product]).max(0));
        let pens = self
            .quantity("pen", "qty")
            .max(self.quantity("pen", "shipped"));

        GoodsFacts {
            kept: PRODUCTS.map(|product| shipped[product] - returned[product]),
            returned,
            ever_shipped: shipped,
            open,
            ready: if may_ship { open } else { [0, 0] },
            has_added_line: pens > self.quantity("pen", "returned"),
            ..GoodsFacts::default()
        }
    }
}

fn has_other_content(shop: &Shop, sale: &Value) -> bool {
    let order = json_in(&sale["content"]);
    let ordered = NAMES.map(|name| {
        let line = items(&order["items"]).iter().find(|one| one["sku"] == name);
        line.map_or(0, |line| whole(number(&line["qty"])))
    });

    ordered != shop.ordered
        || cents(&order["totals"]["gross"]) != 100 * shop.total()
        || order["shippingAddress"]["city"] != shop.address.to_string().as_str()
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

fn cents(text: &Value) -> i64 {
    cents_of(number(text))
}
