//! A notation for the tables that test the decisions about credit notes and goods.
//!
//! A story is a list of facts about an order of mugs, such as `invoice 3 at 10; order 2 at 10`.
//!
//! | Fact | Meaning |
//! |---|---|
//! | `order 2 at 10` | The order now. Default: 3 at 10. A price below zero makes it a discount |
//! | `was 3 at 10` | The order before the amendment. Default: as it is now |
//! | `sale 2 at 10` | The sale's line, once the message has written it. Default: as the order |
//! | `shipped 3`, `returned 1` | What has left Odoo's warehouse, and what has come back |
//! | `recorded 3` | What the ledger has as shipped. With 0, its shipment lists no lines |
//! | `by delivery` | Odoo invoices delivered quantities, and not ordered ones |
//! | `new tax` | The sale's line has another tax than the documents |
//! | `quotation`, `cancelled` | The state of the sale. Default: confirmed |
//! | `refund A 10 for 1` | The ledger has a refund of 10 that names one mug. Refund `X` has no id |
//! | `send A` | The message is that of refund A. Default: an amendment |
//! | `invoice 3 at 10` | A posted invoice, with a row that is linked to the sale's line |
//! | `note A 1 at 10 + 5` | Our credit note for refund A, with a second row of 5 that is not linked |
//! | `correction 1 at 10`, `staff 5` | Our credit note for an edit, and a credit note by staff |
//! | `reversal 5` | An invoice that takes a credit note back |
//! | `draft ...`, `outdated ...` | The document is a draft; or one for an earlier state of its refund |

use connector::erp::options::GatewayOptions;
use connector::erp::{MessageType, Outgoing};
use ledger::sale::{DocumentOrigin, DocumentStatus};
use ledger::{DocumentKind, Ledger, RefundEntry, StoredLedger};
use model::body::Body;
use model::json::Json;
use model::order::Order;
use model::shipment::Shipment;
use model::time::from_rfc3339;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::correction::SALE_LINE_LINK;
use super::credits::{self, CreditPlan};
use super::current::CurrentSale;
use super::delivery_order::DeliveryOrder;
use super::differences;
use super::documents::Documents;
use super::goal::Goal;
use super::position::{self, Position};
use super::problems::Problems;
use super::sold_line::{Origin, SoldLine, Stock};
use crate::api::Row;
use crate::master_data::products::Product;
use crate::master_data::units::Units;
use crate::options::Options;
use crate::read::{DocumentRow, OdooDocument};
use crate::record::Price;
use crate::revenue::{Account, Revenue};

/// The id of the sale's only line.
const LINE: i64 = 1;

/// Puts a decision about a sale into words.
pub(super) type Decision = for<'a> fn(&'a Goal<'a>, &'a CurrentSale, &'a [Position<'a>]) -> String;

/// Checks a table whose lines have the form `story => credit notes`.
pub(super) fn check(table: &str) {
    check_lines(table, credit_notes);
}

/// Checks a table whose lines have the form `story => line 2`.
pub(super) fn check_goods(table: &str) {
    check_lines(table, goods);
}

/// The outcome of one story. Use this with a snapshot if the outcome includes a message.
pub(super) fn outcome(story: &str, decision: Decision) -> String {
    Story::parse(story).outcome(decision)
}

/// The planned credit notes, then the problems.
pub(super) fn credit_notes(
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
) -> String {
    let mut problems = Problems::default();
    let plan = credits::plan(goal, sale, positions, &mut problems);
    describe(&plan, &problems)
}

/// The line's quantity if the message may change that line, then the warnings.
pub(super) fn goods(goal: &Goal<'_>, sale: &CurrentSale, positions: &[Position<'_>]) -> String {
    let mut parts = Vec::new();
    if positions[0].is_followed() {
        parts.push(format!("line {}", positions[0].quantity().normalize()));
    }
    parts.extend(differences::of_sale(goal, sale, positions));
    parts.join("; ")
}

/// Checks a table whose lines have the form `story => decision`.
pub(super) fn check_lines(table: &str, decision: Decision) {
    let mut wrong = Vec::new();
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (story, expected) = line.split_once("=>").expect("a line has an outcome");
        let outcome = outcome(story, decision);
        if outcome != expected.trim() {
            wrong.push(format!("{line}\n    but the outcome is: {outcome}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// A quantity at a unit price.
#[derive(Clone, Copy)]
struct Mugs(Decimal, Decimal);

#[derive(Default)]
struct Story<'a> {
    order: Option<Mugs>,
    was: Option<Mugs>,
    sale: Option<Mugs>,
    shipped: Decimal,
    returned: Decimal,
    recorded: Option<Decimal>,
    is_invoiced_by_delivery: bool,
    has_new_tax: bool,
    state: Option<&'a str>,
    refunds: Vec<RefundEntry>,
    sent_refund: Option<&'a str>,
    /// The words of each document.
    documents: Vec<Vec<&'a str>>,
}

impl<'a> Story<'a> {
    fn parse(text: &'a str) -> Story<'a> {
        let mut story = Story::default();
        for fact in text.split(';') {
            let words: Vec<&str> = fact.split_whitespace().collect();
            match words[..] {
                ["order", qty, "at", price] => story.order = Some(Mugs(number(qty), number(price))),
                ["was", qty, "at", price] => story.was = Some(Mugs(number(qty), number(price))),
                ["sale", qty, "at", price] => story.sale = Some(Mugs(number(qty), number(price))),
                ["shipped", qty] => story.shipped = number(qty),
                ["returned", qty] => story.returned = number(qty),
                ["recorded", qty] => story.recorded = Some(number(qty)),
                ["by", "delivery"] => story.is_invoiced_by_delivery = true,
                ["new", "tax"] => story.has_new_tax = true,
                ["quotation"] => story.state = Some("draft"),
                ["cancelled"] => story.state = Some("cancel"),
                ["refund", id, amount] => story.refunds.push(refund(id, amount, None)),
                ["refund", id, amount, "for", qty] => {
                    story.refunds.push(refund(id, amount, Some(qty)));
                }
                ["send", id] => story.sent_refund = Some(id),
                _ => story.documents.push(words),
            }
        }
        story
    }

    fn ordered(&self) -> Mugs {
        self.order.unwrap_or(Mugs(3.into(), 10.into()))
    }

    fn message(&self) -> Outgoing {
        let now = from_rfc3339("2026-03-02T10:00:00Z").expect("it is a time");
        let payload = r#"{"type":"order.amended","reference":"web/1"}"#;
        let mut message = Outgoing::new("m", payload, 1, now).expect("it is a message");

        let mut stored = StoredLedger::new(order(self.ordered()));
        stored.refunds.clone_from(&self.refunds);
        stored.shipments.extend(self.recorded.map(shipment));
        let ledger = Ledger::from_stored(stored);

        if let Some(id) = self.sent_refund {
            message.message_type = MessageType::RefundCreated;
            message.content.refund_id = Some(id.to_owned());
            message.content.refund = ledger.refund(id).and_then(RefundEntry::credit);
        } else {
            message.content.previous = Some(order(self.was.unwrap_or(self.ordered())));
        }
        message.ledger = Some(Box::new(ledger));
        message
    }

    fn outcome(&self, decision: Decision) -> String {
        let message = self.message();
        let goal = Goal::of(&message).expect("the message has a ledger");
        let sale = self.current_sale(&goal);

        let options = Options::read(r#"{"database":"odoo"}"#).expect("the options are valid");
        let positions = position::all(&options, &Units::default(), &goal, &sale);
        decision(&goal, &sale, &positions)
    }

    fn current_sale(&self, goal: &Goal<'_>) -> CurrentSale {
        let Mugs(qty, unit) = self.sale.unwrap_or(self.ordered());
        let kept = self.shipped - self.returned;
        let open = (qty - self.shipped).max(Decimal::ZERO);
        let line = SoldLine {
            id: LINE,
            origin: Origin::Line("mug".to_owned()),
            text: "Mug".to_owned(),
            product: Product::new(1, &Json::Null, "uom_id"),
            qty,
            billable: if self.is_invoiced_by_delivery {
                kept
            } else {
                qty
            },
            price: Price {
                unit,
                discount: Decimal::ZERO,
                taxes: if self.has_new_tax { vec![7] } else { vec![] },
            },
            total: qty * unit,
            stock: Some(Stock {
                shipped: self.shipped,
                kept,
                open: Some(open),
                returning: Decimal::ZERO,
                is_closed: open.is_zero(),
                has_returned_components: false,
            }),
        };

        let delivery_state = if open.is_zero() { "done" } else { "assigned" };
        let documents = (1..)
            .zip(&self.documents)
            .map(|(id, words)| document(id, words));
        CurrentSale {
            id: 1,
            record: parsed(&json!({"state": self.state.unwrap_or("sale")})),
            lines: vec![line],
            delivery_orders: vec![DeliveryOrder {
                id: 1,
                record: parsed(&json!({"state": delivery_state})),
            }],
            documents: Documents::judge(documents.collect(), goal),
        }
    }
}

fn document(id: i64, words: &[&str]) -> OdooDocument {
    use DocumentKind::{CreditNote, Invoice};

    let (status, revision, words) = match words {
        ["draft", rest @ ..] => (DocumentStatus::Draft, None, rest),
        ["outdated", rest @ ..] => (DocumentStatus::Draft, Some("99 0".to_owned()), rest),
        _ => (DocumentStatus::Posted, None, words),
    };
    let (kind, origin, rows) = match words {
        ["invoice", rows @ ..] => (Invoice, DocumentOrigin::Sale, rows),
        ["reversal", rows @ ..] => (Invoice, DocumentOrigin::ReversedCredit, rows),
        ["correction", rows @ ..] => (CreditNote, DocumentOrigin::Correction, rows),
        ["note", refund_id, rows @ ..] => {
            let refund_id = (*refund_id).to_owned();
            (
                CreditNote,
                DocumentOrigin::Refund {
                    refund_id,
                    revision,
                },
                rows,
            )
        }
        ["staff", rows @ ..] => {
            let reverses_lines = rows.contains(&"at");
            (CreditNote, DocumentOrigin::Staff { reverses_lines }, rows)
        }
        _ => panic!("{words:?} is no fact"),
    };
    let rows = rows.join(" ");
    let rows: Vec<DocumentRow> = rows.split(" + ").map(|row| document_row(id, row)).collect();
    let total = rows.iter().map(|row| row.total).sum();

    OdooDocument {
        id,
        kind,
        origin,
        number: None,
        status,
        was_posted: status == DocumentStatus::Posted,
        is_collective: false,
        day: None,
        partner: None,
        customer: None,
        addressee: None,
        fiscal_position: None,
        seller_country: None,
        destination: None,
        has_cash_rounding: false,
        booked_on: None,
        currency_at_par: None,
        findings: crate::read::DraftFindings::default(),
        total,
        taxes: None,
        whole_total: total,
        sale_numbers: Vec::new(),
        rows,
        mail: None,
        email: None,
    }
}

/// The row and its account have the id of their document.
fn document_row(id: i64, text: &str) -> DocumentRow {
    let (sale_lines, qty, unit) = match text.split_once(" at ") {
        Some((qty, price)) => (vec![LINE], number(qty), number(price)),
        None => (Vec::new(), Decimal::ONE, number(text)),
    };

    DocumentRow {
        id,
        sale_lines,
        is_down_payment: false,
        qty,
        price: Price {
            unit,
            ..Price::default()
        },
        total: qty * unit,
        net: qty * unit,
        revenue: Revenue {
            account: Some(Account {
                id,
                ..Account::default()
            }),
            tax_names: Vec::new(),
            has_tax_for_services: false,
            rates: Some(Vec::new()),
            product: None,
        },
        misplacement: None,
    }
}

/// The plan in words: the credit notes for refunds, then the correction, then the problems.
fn describe(plan: &CreditPlan<'_>, problems: &Problems) -> String {
    let mut parts = Vec::new();
    for note in &plan.notes {
        let id = note.refund.id.as_deref().unwrap_or_default();
        let mut words = vec![format!("note {id} {}", note.amount.normalize())];
        for item in &note.items {
            words.push(format!("for {}", item.qty.normalize()));
        }
        if !note.links[&LINE].is_zero() {
            words.push(format!("linking {}", note.links[&LINE].normalize()));
        }
        parts.push(words.join(" "));
    }

    let rows = plan.correction.import_rows();
    if !rows.is_empty() {
        let rows: Vec<String> = rows.iter().map(describe_row).collect();
        let optional = if plan.correction.is_optional() {
            "optional "
        } else {
            ""
        };
        parts.push(format!("{optional}correction {}", rows.join(" + ")));
    }

    parts.extend(problems.text());
    if parts.is_empty() {
        return "nothing".to_owned();
    }
    parts.join("; ")
}

fn describe_row(row: &Row) -> String {
    let cell = |column: &str| {
        let (_, text) = row.iter().find(|(name, _)| name.ends_with(column))?;
        Some(number(text).normalize())
    };
    let qty = cell("quantity").expect("a row has a quantity");
    let price = cell("price_unit").expect("a row has a price");

    match cell(SALE_LINE_LINK) {
        Some(_) => format!("{qty} at {price}"),
        None => (qty * price).normalize().to_string(),
    }
}

fn order(Mugs(qty, price): Mugs) -> Order {
    let kind = if price < Decimal::ZERO {
        "discount"
    } else {
        "product"
    };
    let line = json!({
        "lineId": "mug",
        "kind": kind,
        "name": "Mug",
        "qty": qty.to_string(),
        "unitPrice": price.to_string(),
    });

    // An order has no line with the quantity 0.
    let items = if qty.is_zero() { vec![] } else { vec![line] };
    body(&json!({"customerId": "c", "currency": "EUR", "items": items}))
}

fn refund(id: &str, amount: &str, qty: Option<&str>) -> RefundEntry {
    let items = Vec::from_iter(qty.map(|qty| json!({"lineId": "mug", "qty": qty})));

    RefundEntry {
        id: (id != "X").then(|| id.to_owned()),
        refund: body(&json!({"orderId": "o", "amount": amount, "currency": "EUR", "items": items})),
        split: body(&json!({"repaid": "0", "waived": "0", "items": items})),
        booking: None,
    }
}

fn shipment(qty: Decimal) -> Shipment {
    let line = json!({"lineId": "mug", "qty": qty.to_string()});
    let items = if qty.is_zero() { vec![] } else { vec![line] };
    body(&json!({"orderId": "o", "externalShipmentId": "OUT/1", "items": items}))
}

fn number(text: &str) -> Decimal {
    text.parse().expect("it is a number")
}

fn parsed(value: &Value) -> Json {
    model::json::parse(value.to_string().as_bytes()).expect("it is JSON")
}

fn body<T: Body>(value: &Value) -> T {
    T::read(&parsed(value)).expect("it is a body")
}
