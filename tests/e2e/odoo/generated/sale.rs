//! A sale as Odoo's tables have it, and what staff do with it. Amounts are in cents.

use std::fmt;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::generator::{ErpEdit, Event, Product};
use super::shop::{NAMES, SHIPPING, Shop};
use crate::odoo::server::Odoo;
use crate::odoo::tenant::Tenant;

/// The products' codes, for each invoicing policy.
pub const BY_ORDER: [&str; 2] = NAMES;
pub const BY_DELIVERY: [&str; 2] = ["mug-d", "book-d"];

/// The product that only staff add.
pub const ADDED: &str = "cup";

/// SQL for whether a move is open.
const IS_OPEN: &str = "state NOT IN ('done', 'cancel')";

/// SQL for whether a move goes to the customer.
const LEAVES: &str = "location_dest_id IN (SELECT id FROM stock_location WHERE usage = 'customer')";

pub fn create_products(tenant: &Tenant<'_>) {
    for (codes, policy) in [
        (&BY_ORDER[..], "order"),
        (&[ADDED], "order"),
        (&BY_DELIVERY, "delivery"),
    ] {
        for code in codes {
            tenant.create_product(code, policy);
        }
    }
}

pub fn street(shop: &Shop) -> String {
    format!("Ring {}", shop.address)
}

#[derive(Debug, Deserialize)]
pub struct Head {
    id: i64,
    pub name: String,
    pub state: String,
    partner_invoice_id: i64,
    /// The customer on whose account invoices and payments are booked.
    pub customer_id: i64,
    /// Those of the open deliveries.
    pub streets: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct Line {
    id: i64,
    pub code: String,
    pub by_delivery: bool,
    pub price: i64,
    pub qty: i64,
    pub invoiced: i64,
    pub to_invoice: i64,
    pub kept: i64,
    pub returned: i64,
    pub open: i64,
}

impl Line {
    /// What staff enter for a new quantity. In Odoo 17 that includes the price, which would become the list price.
    fn with_quantity(&self, qty: i64) -> Value {
        let mut values = json!({"product_uom_qty": qty});
        if Odoo::version() == 17 {
            values["price_unit"] = json!(euros(self.price));
        }
        values
    }
}

pub fn euros(cents: i64) -> f64 {
    f64::from(i32::try_from(cents).expect("it is small")) / 100.0
}

#[derive(Debug, Deserialize)]
pub struct Document {
    id: i64,
    is_draft: bool,
    /// Below zero for a credit note.
    total: i64,
}

#[derive(Deserialize)]
struct Move {
    id: i64,
    picking_id: i64,
    qty: i64,
}

pub struct Sale<'a> {
    pub tenant: &'a Tenant<'a>,
    pub head: Head,
    pub lines: Vec<Line>,
    documents: Vec<Document>,
}

pub fn select<T: DeserializeOwned>(tenant: &Tenant<'_>, query: &str) -> Vec<T> {
    serde_json::from_value(tenant.odoo.database.rows(query).into())
        .expect("the columns are the fields")
}

fn documents(tenant: &Tenant<'_>, sale: &str) -> Vec<Document> {
    let query = format!(
        "SELECT id, state = 'draft' AS is_draft, (100 * amount_total_signed)::int AS total
         FROM account_move WHERE invoice_origin = '{sale}' AND state <> 'cancel' ORDER BY id"
    );
    select(tenant, &query)
}

impl<'a> Sale<'a> {
    pub fn read(tenant: &'a Tenant<'a>, reference: &str) -> Option<Sale<'a>> {
        let heads = format!(
            "SELECT id, name, state, partner_invoice_id,
               array(SELECT street FROM stock_picking JOIN res_partner partner ON partner.id = partner_id
                     WHERE sale_id = sale.id AND {IS_OPEN} AND {LEAVES}) AS streets,
               (SELECT commercial_partner_id FROM res_partner WHERE id = partner_invoice_id) AS customer_id
             FROM sale_order sale WHERE origin = '{reference}'"
        );
        let mut heads: Vec<Head> = select(tenant, &heads);
        let head = heads.pop()?;
        assert!(heads.is_empty(), "{reference} has several sales");
        let moves = "FROM stock_move WHERE sale_line_id = line.id";
        let lines = format!(
            "SELECT line.id, product.default_code AS code, invoice_policy = 'delivery' AS by_delivery,
               (price_unit * (100 - discount))::int AS price, product_uom_qty::int AS qty,
               qty_invoiced::int AS invoiced, qty_to_invoice::int AS to_invoice, qty_delivered::int AS kept,
               (SELECT coalesce(sum(quantity), 0)::int {moves} AND state = 'done' AND NOT {LEAVES}) AS returned,
               (SELECT coalesce(sum(product_uom_qty), 0)::int {moves} AND {IS_OPEN} AND {LEAVES}) AS open
             FROM sale_order_line line JOIN product_product product ON product.id = product_id
               JOIN product_template template ON template.id = product_tmpl_id
             WHERE order_id = {} ORDER BY line.id",
            head.id
        );
        Some(Sale {
            tenant,
            lines: select(tenant, &lines),
            documents: documents(tenant, &head.name),
            head,
        })
    }

    /// The line whose code begins with this, or an empty one.
    pub fn line(&self, name: &str) -> Line {
        self.lines
            .iter()
            .find(|line| line.code.starts_with(name))
            .cloned()
            .unwrap_or_default()
    }

    pub fn goods(&self, product: Product) -> Line {
        self.line(NAMES[product])
    }

    /// Invoices less credit notes.
    pub fn booked(&self) -> i64 {
        self.documents.iter().map(|document| document.total).sum()
    }

    pub fn has_posted_invoice(&self) -> bool {
        let mut documents = self.documents.iter();
        documents.any(|document| document.total > 0 && !document.is_draft)
    }

    /// Whether Odoo offers to invoice or to credit an amount.
    pub fn offers_invoice(&self) -> bool {
        let offered = self.lines.iter().map(|line| line.price * line.to_invoice);
        offered.sum::<i64>() != 0
    }

    pub fn has_draft(&self) -> bool {
        self.documents.iter().any(|document| document.is_draft)
    }

    pub fn is_cancelled(&self) -> bool {
        self.head.state == "cancel"
    }

    pub fn is_confirmed(&self) -> bool {
        self.head.state == "sale"
    }

    pub fn call(&self, method: &str, ids: &[i64], mut arguments: Value) -> Value {
        arguments["ids"] = json!(ids);
        for flag in [
            "skip_sms",
            "skip_backorder",
            "disable_cancel_warning",
            "tracking_disable",
        ] {
            arguments["context"][flag] = json!(true);
        }
        self.tenant.odoo.staff(method, &arguments)
    }

    pub fn press(&self, method: &str, id: i64) -> Value {
        self.call(method, &[id], json!({}))
    }

    pub fn create(&self, model: &str, values: &Value) -> i64 {
        self.tenant.create(model, values).as_i64().expect("an id")
    }

    /// Does nothing if the event happens elsewhere, or is not possible.
    pub fn play(&self, event: Event) {
        match event {
            Event::CancelInErp if !self.is_cancelled() => {
                drop(self.press("sale.order/action_cancel", self.head.id));
            }
            Event::ShipAll => self.ship(|line| line.open),
            Event::ShipPiece(product) => {
                self.ship(|line| line.open.min((line.id == self.goods(product).id).into()));
            }
            Event::Return(product) => self.take_back(&self.goods(product), 1),
            Event::Invoice if self.is_confirmed() => self.invoice(),
            Event::EditInErp(edit) => self.edit(edit),
            _ => {}
        }
    }

    fn edit(&self, edit: ErpEdit) {
        let is_invoiced = self.documents.iter().any(|document| document.total > 0);
        match edit {
            ErpEdit::Confirm if !self.is_confirmed() => {
                self.press("sale.order/action_draft", self.head.id);
                self.press("sale.order/action_confirm", self.head.id);
            }
            _ if self.is_cancelled() => {}
            ErpEdit::Discount if !is_invoiced => self.discount_shipping(40),
            ErpEdit::AddLine if self.line(ADDED).code.is_empty() => {
                let product = self
                    .tenant
                    .odoo
                    .id(&format!("product_product WHERE default_code = '{ADDED}'"));
                let line = json!({"order_id": self.head.id, "product_id": product, "price_unit": 7, "tax_ids": []});
                self.create("sale.order.line", &line);
            }
            ErpEdit::RemovePiece(product) if self.goods(product).open > 0 => {
                let line = self.goods(product);
                self.call(
                    "sale.order.line/write",
                    &[line.id],
                    json!({"vals": line.with_quantity(line.qty - 1)}),
                );
            }
            ErpEdit::DropDelivery => {
                for picking in self.tenant.odoo.lines("id", &self.open_transfers()) {
                    self.press(
                        "stock.picking/action_cancel",
                        picking.parse().expect("an id"),
                    );
                }
            }
            ErpEdit::ShipExtra(product) if self.goods(product).open > 0 => {
                self.ship(|line| line.open + i64::from(line.id == self.goods(product).id));
            }
            ErpEdit::Credit(amount) if is_invoiced => self.book(-100 * amount),
            ErpEdit::DeleteCreditNote => {
                if let Some(note) = self
                    .documents
                    .iter()
                    .rfind(|note| note.total < 0)
                    .filter(|note| note.is_draft)
                {
                    self.press("account.move/unlink", note.id);
                }
            }
            _ => {}
        }
    }

    fn open_transfers(&self) -> String {
        format!(
            "stock_picking WHERE sale_id = {} AND {IS_OPEN}",
            self.head.id
        )
    }

    fn discount_shipping(&self, percent: i64) {
        self.call(
            "sale.order.line/write",
            &[self.line("SHIPPING").id],
            json!({"vals": {"discount": percent}}),
        );
    }

    /// Takes back a discount or an added line, and otherwise books what is left of their effect.
    pub fn undo_edit(&self, gap: i64) {
        let added = self.line(ADDED);
        if self.line("SHIPPING").price != 100 * SHIPPING {
            self.discount_shipping(0);
        } else if added.qty > added.kept {
            self.set_quantities(&added, 0, added.kept);
        } else {
            self.book(-gap);
        }
    }

    /// Sets what the open delivery holds of a line, and the line's own quantity.
    pub fn set_quantities(&self, line: &Line, open: i64, qty: i64) {
        self.call(
            "sale.order.line/write",
            &[line.id],
            json!({"vals": line.with_quantity(line.kept + open)}),
        );
        let only_the_line =
            json!({"vals": line.with_quantity(qty), "context": {"skip_procurement": true}});
        self.call("sale.order.line/write", &[line.id], only_the_line);
    }

    fn moves(&self, line: &Line, condition: &str) -> Vec<Move> {
        let query = format!(
            "SELECT id, picking_id, product_uom_qty::int AS qty FROM stock_move
             WHERE sale_line_id = {} AND {condition} AND {LEAVES} ORDER BY id",
            line.id
        );
        select(self.tenant, &query)
    }

    /// Ships so much of each line. Odoo makes a backorder of the rest.
    fn ship(&self, pieces: impl Fn(&Line) -> i64) {
        let mut quantities = Vec::new();
        for line in self.lines.iter().filter(|line| line.open > 0) {
            let mut rest = pieces(line);
            let mut moves = self.moves(line, IS_OPEN);
            while let Some(one) = moves.pop() {
                let qty = if moves.is_empty() {
                    rest
                } else {
                    rest.min(one.qty)
                };
                rest -= qty;
                quantities.push(Move { qty, ..one });
            }
        }
        quantities.sort_by_key(|one| one.picking_id);
        for parcel in quantities.chunk_by(|one, other| one.picking_id == other.picking_id) {
            if parcel.iter().any(|one| one.qty > 0) {
                for one in parcel {
                    self.call(
                        "stock.move/write",
                        &[one.id],
                        json!({"vals": {"quantity": one.qty}}),
                    );
                }
                assert_eq!(
                    self.press("stock.picking/button_validate", parcel[0].picking_id),
                    true
                );
            }
        }
    }

    /// Receives up to so many pieces of a line from the customer.
    pub fn take_back(&self, line: &Line, most: i64) {
        let qty = most.min(line.kept);
        if qty <= 0 {
            return;
        }

        let Some(left) = self.moves(line, "state = 'done'").pop() else {
            return;
        };
        self.tenant.announce_partial_return(left.id, qty);
        self.call(
            "stock.move/write",
            &[self.tenant.odoo.id("stock_move")],
            json!({"vals": {"quantity": qty}}),
        );
        assert_eq!(
            self.press(
                "stock.picking/button_validate",
                self.tenant.odoo.id("stock_picking")
            ),
            true
        );
    }

    /// Invoices what is *To Invoice*, and posts the drafts.
    fn invoice(&self) {
        if self.lines.iter().any(|line| line.to_invoice != 0) {
            let wizard = self.create(
                "sale.advance.payment.inv",
                &json!({"sale_order_ids": [self.head.id]}),
            );
            self.press("sale.advance.payment.inv/create_invoices", wizard);
        }
        for draft in documents(self.tenant, &self.head.name)
            .iter()
            .filter(|document| document.is_draft)
        {
            self.press("account.move/action_post", draft.id);
        }
    }

    /// Drafts a credit note for an amount below zero, and otherwise the reversal of one.
    pub fn book(&self, cents: i64) {
        let reversed = self
            .documents
            .iter()
            .rfind(|document| document.total.signum() == -cents.signum());
        let price = euros(cents.abs());
        let document = json!({
            "move_type": if cents < 0 { "out_refund" } else { "out_invoice" },
            "partner_id": self.head.partner_invoice_id,
            "invoice_origin": self.head.name,
            "reversed_entry_id": reversed.map(|document| document.id),
            "invoice_line_ids": [[0, 0, {"name": "Correction", "price_unit": price, "tax_ids": []}]],
        });
        self.create("account.move", &document);
    }
}

impl fmt::Display for Sale<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:?}\n  {:?}", self.head, self.documents)?;
        for line in &self.lines {
            writeln!(f, "  {line:?}")?;
        }
        for booking in self.bookings() {
            writeln!(f, "  {booking:?}")?;
        }
        Ok(())
    }
}
