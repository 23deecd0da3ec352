//! An ordinary order of a German shop, day by day. It has two pieces each of two articles.

use fastrand::Rng;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::odoo::german::VAT_FIELD;
use crate::odoo::shop::{Article, BOOK, MUG, Shop, recalculate};
use crate::odoo::tenant::Tenant;

/// A cup with its saucer, which Odoo invoices by delivered quantity.
const KIT: Article = Article {
    line_id: 3,
    sku: "SET",
    cents: 0,
    rate: 19,
};

const GOODWILL: Decimal = Decimal::TEN;

/// What is special about a purchase. Otherwise it is of mugs and books, with shipping at 19 %, and is
/// paid by card.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purchase {
    Card,
    Transfer,
    CashOnDelivery,
    Coupon,
    Kit,
    /// The cart has only books, so its shipping has 7 % too.
    OnlyBooks,
    /// The shipping is taxed in proportion to the goods.
    SplitShipping,
    Export,
    EuBusiness,
    /// All such orders with the same course are equal, and have the same customer.
    Repeated,
}

/// What happens after the purchase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    OneParcel,
    TwoParcels,
    Goodwill,
    RefundBeforeShipping,
    ReturnAndRefund,
}

/// The days of an order's life. The service catches up after each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Day {
    Purchase,
    Payment,
    FirstParcel,
    SecondParcel,
    Arrival,
    Complaint,
    RefundOfReturn,
}

pub const DAYS: [Day; 7] = [
    Day::Purchase,
    Day::Payment,
    Day::FirstParcel,
    Day::SecondParcel,
    Day::Arrival,
    Day::Complaint,
    Day::RefundOfReturn,
];

#[derive(Debug)]
pub struct Order {
    pub purchase: Purchase,
    pub course: Course,
    /// Empty until the day of the purchase.
    pub number: String,
    pub first_name: &'static str,
    pub email: String,
    /// Whether *Refund manually* is pressed, although the gateway could refund.
    pub is_refunded_manually: bool,
    pub refunded: Decimal,
    /// The tax in `refunded`.
    pub refunded_tax: Decimal,
    articles: [Article; 2],
}

/// Creates the product of [`Purchase::Kit`].
pub fn create_kit(tenant: &Tenant<'_>) {
    tenant.create_product(KIT.sku, "delivery");
    let kit = tenant.odoo.id("product_template");
    let parts = ["CUP", "SAUCER"]
        .map(|code| json!([0, 0, {"product_id": tenant.create_product(code, "order")}]));

    let bill = json!({"product_tmpl_id": kit, "type": "phantom", "bom_line_ids": parts});
    tenant.create("mrp.bom", &bill);
}

/// An amount in one of the shop's fields.
pub fn amount(field: &Value) -> Decimal {
    let text = field.as_str().expect("text");
    text.parse().expect("an amount")
}

impl Order {
    /// The purchase and the course also decide on the customer and the prices.
    pub fn new(purchase: Purchase, course: Course) -> Order {
        let mut rng = Rng::with_seed(10 * purchase as u64 + course as u64);
        let first = match purchase {
            Purchase::Kit => KIT,
            Purchase::OnlyBooks => Article { line_id: 1, ..BOOK },
            _ => MUG,
        };
        let articles = [first, BOOK].map(|article| Article {
            cents: rng.i64(3_00..40_00),
            ..article
        });

        let order = Order {
            purchase,
            course,
            number: String::new(),
            first_name: "Ines",
            email: format!("{purchase:?}.{course:?}@example.com").to_lowercase(),
            is_refunded_manually: false,
            refunded: Decimal::ZERO,
            refunded_tax: Decimal::ZERO,
            articles,
        };
        match purchase {
            Purchase::Export | Purchase::EuBusiness => order.without_tax(),
            _ => order,
        }
    }

    pub fn without_tax(self) -> Order {
        Order {
            articles: self.articles.map(|article| article.at_rate(0)),
            ..self
        }
    }

    pub fn is_tax_free(&self) -> bool {
        self.articles[0].rate == 0
    }

    pub fn is_paid_by_card(&self) -> bool {
        !matches!(self.purchase, Purchase::Transfer | Purchase::CashOnDelivery)
    }

    /// Does what the customer, the shop and the warehouse do with the order on that day.
    pub async fn live(&mut self, shop: &mut Shop<'_>, day: Day) {
        if day == Day::Purchase {
            self.buy(shop).await;
            return;
        }

        shop.turn_to(&self.number);
        match (day, self.purchase) {
            (Day::Payment, Purchase::Transfer) => shop.set_status("processing").await,
            (Day::Arrival, Purchase::CashOnDelivery) => shop.collect_cash().await,
            _ => {}
        }

        let tenant = &shop.tenant;
        match (day, self.course) {
            (Day::Payment, Course::RefundBeforeShipping) => self.refund_pieces(shop, 1).await,
            (Day::FirstParcel, Course::TwoParcels) => {
                tenant.ship(&self.number, 1, "JD1");
                self.invoice_first_parcel(tenant);
            }
            (Day::FirstParcel, Course::RefundBeforeShipping) => tenant.ship(&self.number, 1, "JD1"),
            (Day::FirstParcel, _) => tenant.ship(&self.number, 2, "JD1"),
            (Day::SecondParcel, Course::TwoParcels) => tenant.ship(&self.number, 1, "JD2"),
            (Day::Complaint, Course::Goodwill) => self.refund_goodwill(shop).await,
            (Day::Complaint, Course::ReturnAndRefund) => {
                tenant.take_back(tenant.newest_transfer(&self.number), 2, "BACK");
            }
            (Day::RefundOfReturn, Course::ReturnAndRefund) => self.refund_pieces(shop, 2).await,
            _ => {}
        }
    }

    async fn buy(&mut self, shop: &mut Shop<'_>) {
        shop.begin_order();
        self.number = shop.number();
        shop.set_buyer(self.first_name, "Inklusive", &self.email);
        shop.order["line_items"] = Value::from(self.articles.map(|article| article.line(2)));

        match self.purchase {
            Purchase::Card | Purchase::Kit | Purchase::Repeated => {}
            Purchase::Transfer => pay_later(&mut shop.order, "bacs", "on-hold"),
            Purchase::CashOnDelivery => pay_later(&mut shop.order, "cod", "processing"),
            Purchase::Coupon => self.add_coupon(&mut shop.order),
            Purchase::OnlyBooks => shop.set_shipping_rate(7),
            Purchase::SplitShipping => {
                let shipping = &mut shop.order["shipping_lines"][0];
                shipping["total"] = json!("5.00");
                shipping["total_tax"] = json!("0.75");
                shipping["taxes"] =
                    json!([{"id": 19, "total": "0.633333"}, {"id": 7, "total": "0.116667"}]);
            }
            Purchase::Export => shop.set_country("CH"),
            Purchase::EuBusiness => {
                shop.set_country("AT");
                shop.set_company("Büro GmbH", VAT_FIELD, "ATU12345675");
            }
        }
        if self.is_tax_free() {
            shop.set_shipping_rate(0);
        }

        recalculate(&mut shop.order);
        shop.save().await;
    }

    /// Each piece would have cost 1.00 more without the coupon, before tax.
    fn add_coupon(&self, order: &mut Value) {
        for (place, article) in self.articles.into_iter().enumerate() {
            let listed = Article {
                cents: article.cents + 100 + article.rate,
                ..article
            };
            order["line_items"][place]["subtotal"] = listed.line(2)["total"].take();
        }

        let tax = if self.is_tax_free() { "0.00" } else { "0.52" };
        order["coupon_lines"] =
            json!([{"id": 9, "code": "hello", "discount": "4.00", "discount_tax": tax}]);
    }

    /// For some orders the accountant does not wait for the second parcel.
    fn invoice_first_parcel(&self, tenant: &Tenant<'_>) {
        const DIALOG: &str = "sale.advance.payment.inv";
        if !matches!(self.purchase, Purchase::Card | Purchase::Kit) {
            return;
        }

        let sale = tenant.sale_id(&self.number);
        tenant.create(DIALOG, &json!({"sale_order_ids": [sale]}));
        tenant.press(DIALOG, "create_invoices");
        tenant.press("account.move", "action_post");
    }

    /// Refunds so many pieces of each article.
    async fn refund_pieces(&mut self, shop: &mut Shop<'_>, qty: i64) {
        for article in self.articles {
            self.refunded += Decimal::new(article.cents * qty, 2);
            self.refunded_tax += amount(&article.line(qty)["total_tax"]);
        }

        self.send_refund(shop, &self.articles.map(|article| (article, qty)))
            .await;
    }

    /// A refund without lines has its share of the order's tax.
    async fn refund_goodwill(&mut self, shop: &mut Shop<'_>) {
        let order = &shop.order;
        self.refunded = GOODWILL;
        self.refunded_tax = GOODWILL * amount(&order["total_tax"]) / amount(&order["total"]);

        self.send_refund(shop, &[]).await;
    }

    async fn send_refund(&self, shop: &mut Shop<'_>, goods: &[(Article, i64)]) {
        let amount = format!("{:.2}", self.refunded);

        // Only a card has a gateway that could refund.
        if self.is_paid_by_card() && !self.is_refunded_manually {
            shop.refund(&amount, goods).await;
        } else {
            shop.refund_manually(&amount, goods).await;
        }
    }
}

fn pay_later(order: &mut Value, method: &str, status: &str) {
    order["payment_method"] = json!(method);
    order["status"] = json!(status);
    order["transaction_id"] = json!("");
    order["date_paid_gmt"] = Value::Null;
}
