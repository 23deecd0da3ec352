//! All that is WooCommerce's: how it signs, and what it means by what it sends. It sends no events but the whole order as it is
//! at that moment, also of a visitor who only opened the checkout. So a [`Snapshot`] says how far the order is, and others
//! compare it with what is known.

use std::collections::BTreeMap;

use chrono::NaiveDate;
use rust_decimal::Decimal;
use serde::Deserialize;
use serde_json::{Value, json};

use super::delivery::{About, Delivery, PRESENT};
use crate::body::{Body, Violation};
use crate::connection::outcome::shortened;
use crate::db;
use crate::json::{self, Json};
use crate::money::Currency;
use crate::order::Order;

pub mod api;
mod lines;
mod order;
pub mod parcel;
mod read;
mod refund;
mod totals;
mod trash;
mod webhook;

pub use order::{BLANK, is_blank};
pub use read::plain;
use read::{id, instant, list, text};
pub use refund::ShopRefund;
use totals::Totals;
pub use webhook::{SIGNATURE, SOURCE, TOPIC, is_another_site, is_signed, is_test_call};

/// What a person does in the shop. `{secret}` stands for the name of the variable that holds the secret.
pub const INSTRUCTIONS: &str = "\
In the shop, open WooCommerce > Settings > Advanced > Webhooks and add four webhooks, with the topics 'Order created', 'Order \
updated', 'Order deleted' and 'Order restored'. Each has the status 'Active', the secret that {secret} holds, and the delivery URL below.
The shop must reach that address: put the public name of your proxy in the place of 'http://' and the host. WordPress sends only \
to the ports 80, 443 and 8080, and not to private addresses.
If the service ran already when {secret} was set, start it anew.";

/// The topic of an order that was just bought.
pub const CREATED: &str = "order.created";

/// Reads what a shop sent. The inbox has three of these in memory for each shop, so each may have 100,000 values: a megabyte of a real
/// order has fewer.
fn parse(delivery: &Delivery) -> Result<Json, json::Malformed> {
    json::parse_up_to(delivery.body.as_bytes(), 100_000)
}

/// Writes down which order a delivery is about and how new it is, so that it is found by that. What tells no date, such as a
/// deletion, is as new as its arrival.
pub fn label(delivery: &mut Delivery) {
    let Ok(body) = parse(delivery) else { return };
    delivery.external_order_id = id(&body);
    // An order in the trash may have the date from before.
    let is_deletion = delivery.topic == PRESENT && body.text("status") == Some(TRASH);
    delivery.modified_at = instant(&body, "date_modified_gmt").filter(|_| !is_deletion).unwrap_or(delivery.received_at);
}

/// What differs from shop to shop.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Settings {
    /// The statuses that mean: this was bought.
    bought: Vec<String>,
    /// What was bought before this day, in UTC, was handed over in another way, and is left alone.
    pub since: Option<NaiveDate>,
    /// Names in `meta_data` where the numbers of a firm stand, beside those that are known.
    registration_number: Vec<String>,
    tax_number: Vec<String>,
    vat_number: Vec<String>,
    /// Names in `meta_data` where the customer's own number of the order stands, beside those that are known.
    buyer_order_number: Vec<String>,
    /// The ERP's SKU for the shop's. `#13` is the product or variation 13, for what has no SKU in the shop.
    skus: BTreeMap<String, String>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            // The last two are those of an order of which a deposit is paid.
            bought: ["processing", "on-hold", "completed", "partial-payment", "partially-paid"]
                .map(str::to_owned)
                .into(),
            since: None,
            registration_number: Vec::new(),
            tax_number: Vec::new(),
            vat_number: Vec::new(),
            buyer_order_number: Vec::new(),
            skus: BTreeMap::new(),
        }
    }
}

impl Settings {
    /// Reads the settings of a shop, a JSON object.
    ///
    /// # Errors
    /// What is wrong, and which names there are.
    pub fn read(text: &str) -> Result<Settings, String> {
        serde_json::from_str(text).map_err(|error| error.to_string())
    }

    /// Whether what was bought at this moment was handed over in another way.
    #[must_use]
    pub fn is_before(&self, moment: db::Timestamp) -> bool {
        self.since.is_some_and(|since| moment.date() < since)
    }

    fn stage_of(&self, status: Option<&str>) -> Stage {
        match status {
            None | Some(TRASH) => Stage::Deleted,
            Some("refunded") => Stage::Refunded,
            Some(status) if self.bought.iter().any(|bought| bought == status) => Stage::Bought,
            Some(status) if CANCELLED.contains(&status) => Stage::Cancelled,
            Some(status) if OPEN.contains(&status) => Stage::Open,
            Some(_) => Stage::Unknown,
        }
    }
}

/// The most entries in a list of an order: more than any valid one has. Two bytes of each become kilobytes here.
const MAX_ENTRIES: usize = 2_000;

/// How far an order is in the shop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Nobody has bought it yet.
    Open,
    /// All its money went back.
    Refunded,
    /// It was bought, and is to be delivered.
    Bought,
    /// It is not to be delivered.
    Cancelled,
    /// The shop does not have it any more, whatever that means for the customer.
    Deleted,
    /// It has a status of the shop's own, such as "shipped", that the settings do not name.
    Unknown,
}

/// The statuses of an order that nobody has bought yet. The last two are those of the rest after a deposit, before it is paid.
const OPEN: [&str; 6] = ["checkout-draft", "auto-draft", "draft", "pending", "pending-deposit", "scheduled-payment"];

/// The status of an order in the trash, from where it may come back.
const TRASH: &str = "trash";

/// The ways to pay where the money comes long after the purchase. All others are paid when they are bought.
const PAID_LATER: [&str; 3] = ["bacs", "cheque", "cod"];

/// The statuses of an order that is not to be delivered.
const CANCELLED: [&str; 2] = ["cancelled", "failed"];

/// An order as it was in the shop at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// How far it was.
    pub stage: Stage,
    body: Json,
}

impl Snapshot {
    /// Reads a delivery. `None`: it is not about an order.
    ///
    /// # Errors
    /// Why nobody can tell what it is about, for people.
    pub fn read(delivery: &Delivery, settings: &Settings) -> Result<Option<Snapshot>, String> {
        if !delivery.topic.starts_with("order.") {
            return Ok(None);
        }
        let body = parse(delivery).map_err(|error| format!("The shop sent no JSON that can be read: {error}"))?;
        if id(&body).is_none() {
            let words = body.text("message").unwrap_or("it has no id");
            return Err(format!(
                "The shop sent no order but an error: {words} Either the order was deleted before it was sent, or the person who \
                 made the webhook is gone: then save the webhook anew."
            ));
        }
        if body.get(api::TOO_LARGE).is_some() {
            return Err("The order is larger than a megabyte. If it is to be delivered, make it by hand.".to_owned());
        }
        let lists = ["line_items", "fee_lines", "shipping_lines", "coupon_lines", "refunds"];
        if let Some(name) = lists.into_iter().find(|name| read::list(&body, name).len() > MAX_ENTRIES) {
            return Err(format!("The order has more than {MAX_ENTRIES} entries in '{name}'. Make it by hand."));
        }
        Ok(Some(Snapshot { stage: settings.stage_of(text(&body, "status").as_deref()), body }))
    }

    /// Its status, in the shop's words.
    #[must_use]
    pub fn status(&self) -> &str {
        self.body.text("status").unwrap_or_default()
    }

    /// Whether it was bought before the day from which on orders are taken. A checkout can be opened the day before, and an order of
    /// last year can be changed today. `None`: only the shop knows. `before` is what it said of the order before.
    #[must_use]
    pub fn is_from_before(&self, delivery: &Delivery, before: Option<&Snapshot>, settings: &Settings) -> Option<bool> {
        let is_before = |moment: db::Timestamp| settings.is_before(moment);
        let begun = self.begun_at(delivery);
        let was_open = before.is_some_and(|before| before.stage == Stage::Open);
        let paid_at = instant(&self.body, "date_paid_gmt");
        if !is_before(begun) {
            Some(false)
        } else if is_before(delivery.modified_at) || paid_at.is_some_and(is_before) {
            Some(true)
        } else if was_open || delivery.topic == CREATED || (paid_at.is_some() && !self.is_paid_later()) {
            Some(false)
        } else {
            None
        }
    }

    /// Whether these are two orders under one id. The shop draws `order_key` once for each order.
    #[must_use]
    pub fn is_another_order_than(&self, other: &Snapshot) -> bool {
        text(&self.body, "order_key").zip(text(&other.body, "order_key")).is_some_and(|(one, other)| one != other)
    }

    /// When the checkout was opened.
    #[must_use]
    pub fn begun_at(&self, delivery: &Delivery) -> db::Timestamp {
        instant(&self.body, "date_created_gmt").unwrap_or(delivery.modified_at)
    }

    /// Whether the money comes long after the purchase. A plugin's cash on delivery is known by this: it counts as paid when the order
    /// is completed, and no gateway names a transaction.
    #[must_use]
    pub fn is_paid_later(&self) -> bool {
        let text = |name| text(&self.body, name);
        text("payment_method").is_some_and(|method| PAID_LATER.contains(&method.as_ref()))
            || (text("transaction_id").is_none() && text("date_paid_gmt") == text("date_completed_gmt"))
    }

    /// Whether the shop calls it paid.
    #[must_use]
    pub fn is_paid(&self) -> bool {
        text(&self.body, "date_paid_gmt").is_some()
    }

    /// Whether the shop has ever called it completed.
    #[must_use]
    pub fn was_completed(&self) -> bool {
        text(&self.body, "date_completed_gmt").is_some()
    }

    /// Whether it says the same as another one, for all that becomes of it. The shop changes much else from one delivery to the next.
    #[must_use]
    pub fn says_the_same(&self, other: &Snapshot, channel: &str, settings: &Settings) -> bool {
        self.status() == other.status()
            && self.body.text("date_modified_gmt") == other.body.text("date_modified_gmt")
            && self.payment("", &[]) == other.payment("", &[])
            && self.refunds() == other.refunds()
            && self.order(channel, settings) == other.order(channel, settings)
    }

    /// See [`is_blank`].
    #[must_use]
    pub fn is_blank(&self) -> bool {
        is_blank(&self.body)
    }

    /// Whether a part is empty that the other one has. Under one date, that is a shop whose database has failed over this part.
    #[must_use]
    pub fn lacks_a_part_of(&self, other: &Snapshot) -> bool {
        let parts = |Snapshot { body, .. }: &Snapshot| {
            let lists = ["line_items", "shipping_lines", "fee_lines"].map(|name| !list(body, name).is_empty());
            let addresses =
                ["billing", "shipping"].map(|name| body.get(name).and_then(|it| text(it, "address_1")).is_some());
            lists.into_iter().chain(addresses).collect::<Vec<bool>>()
        };
        self.body.text("date_modified_gmt") == other.body.text("date_modified_gmt")
            && self.status() == other.status()
            && parts(self).into_iter().zip(parts(other)).any(|(has, has_other)| has_other && !has)
    }

    /// What people know it by. `None`: the shop told nothing but its id.
    #[must_use]
    pub fn about(&self) -> Option<About> {
        self.body.get("status")?;
        let billing = self.body.get("billing").unwrap_or(&Json::Null);
        let names = ["first_name", "last_name"].into_iter().filter_map(|name| text(billing, name));
        let name = names.collect::<Vec<_>>().join(" ");
        let or_else = |name| text(billing, name).map(String::from);
        let links = self.body.get("_links").map(|links| list(links, "self")).unwrap_or_default();
        let of_api = links.first().and_then(|link| link.text("href"));
        let (home, id) = (of_api.and_then(|link| link.split_once("/wp-json/")), id(&self.body)?);
        Some(About {
            number: text(&self.body, "number").map(|number| shortened(&number)),
            customer: Some(name)
                .filter(|name| !name.is_empty())
                .or_else(|| or_else("company"))
                .or_else(|| or_else("email"))
                .map(|name| shortened(&name)),
            amount: Totals::read(&self.body).ok().map(|totals| totals.currency.written(totals.gross)),
            link: home.map(|(home, _)| shortened(&format!("{home}/wp-admin/post.php?post={id}&action=edit"))),
        })
    }

    /// The order as the service takes it. It holds nothing that changes while the order stays the same, such as the status.
    pub fn order(&self, channel: &str, settings: &Settings) -> Result<Order, String> {
        let body = order::body(&self.body, channel, settings)?.to_string();
        let body = json::parse(body.as_bytes()).map_err(|error| error.to_string())?;
        Order::parse(&body).map_err(|faults| {
            let fault = |fault: &Violation| format!("{}: {}", in_words(&fault.pointer), fault.message);
            let faults: Vec<String> = faults.iter().map(fault).collect();
            format!(
                "The order cannot be taken as the shop has it: {} Correct it in the shop, and save it there.",
                faults.join(" ")
            )
        })
    }

    /// The payment of the whole order, as the service takes it, if it was paid. What was refunded before is not in it. `dated`
    /// are refunds whose dates may be known; of the others, the way to pay tells whether they were before.
    #[must_use]
    pub fn payment(&self, order_id: &str, dated: &[ShopRefund]) -> Option<Value> {
        let (paid_at, totals) = (instant(&self.body, "date_paid_gmt")?, Totals::read(&self.body).ok()?);
        let is_paid_later = self.is_paid_later();
        let is_before = |refund: &ShopRefund| {
            let at = dated.iter().find(|dated| dated.id == refund.id).and_then(|dated| dated.refunded_at);
            at.filter(|at| *at != paid_at).map_or(is_paid_later, |at| at < paid_at)
        };
        let refunded: Decimal =
            self.refunds().into_iter().flatten().filter(is_before).map(|refund| refund.amount).sum();
        let amount = totals.gross - refunded;
        (amount > Decimal::ZERO).then(|| {
            json!({
                "orderId": order_id,
                "amount": amount.to_string(),
                "currency": totals.currency.code(),
                "method": text(&self.body, "payment_method").unwrap_or("other".into()),
                // A payment on delivery has no name of its own, and there is one for each order.
                "reference": text(&self.body, "transaction_id").map(Into::into).or_else(|| id(&self.body)),
                "paidAt": db::rfc3339(paid_at),
            })
        })
    }

    /// Its currency, if its money can be read.
    #[must_use]
    pub fn currency(&self) -> Option<Currency> {
        Some(Totals::read(&self.body).ok()?.currency)
    }

    /// The ids of its refunds.
    #[must_use]
    pub fn refund_ids(&self) -> Vec<String> {
        list(&self.body, "refunds").into_iter().map(|refund| id(refund).unwrap_or_default()).collect()
    }

    /// Its refunds, the newest first. `None`: one of them cannot be read.
    #[must_use]
    pub fn refunds(&self) -> Option<Vec<ShopRefund>> {
        let currency = self.currency();
        list(&self.body, "refunds").into_iter().map(|refund| ShopRefund::read(refund, currency?)).collect()
    }

    /// One of its refunds with the lines, from the answer to [`api::refunds`].
    #[must_use]
    pub fn refund_in(&self, answer: &Json, refund_id: &str) -> Option<ShopRefund> {
        let found = answer.as_array()?.iter().find(|refund| id(refund).as_deref() == Some(refund_id))?;
        ShopRefund::read(found, self.currency()?)
    }

    /// One of its refunds as a sentence for people.
    #[must_use]
    pub fn tell_of(&self, ShopRefund { amount, reason, .. }: &ShopRefund) -> String {
        let amount = match Totals::read(&self.body) {
            Ok(totals) if totals.gross == *amount => format!("the whole order, {}", totals.currency.written(*amount)),
            Ok(totals) => totals.currency.written(*amount),
            Err(_) => amount.to_string(),
        };
        format!("The shop refunded {amount}{}.", reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default())
    }
}

/// Where in an order something is, in words: `billing address country` for `/billingAddress/country`.
fn in_words(pointer: &str) -> String {
    let mut words = String::new();
    for letter in pointer.trim_start_matches('/').chars() {
        match letter {
            '/' => words.push(' '),
            letter if letter.is_ascii_uppercase() => words.extend([' ', letter.to_ascii_lowercase()]),
            letter => words.push(letter),
        }
    }
    words
}
