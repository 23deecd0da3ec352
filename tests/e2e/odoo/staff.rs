//! What Odoo's staff do with the newest sale, and what they see of it.

use serde_json::{Value, json};

use super::server::Odoo;
use super::tenant::Tenant;

/// SQL for the invoices and credit notes of the newest sale.
const DOCUMENTS: &str =
    "account_move WHERE state <> 'cancel' AND invoice_origin = (SELECT max(name) FROM sale_order)";

impl Tenant<'_> {
    /// Calls a method of the newest record of a model.
    pub fn press(&self, model: &str, method: &str) {
        self.odoo.staff(
            &format!("{model}/{method}"),
            &json!({"ids": [self.odoo.id(&model.replace('.', "_"))]}),
        );
    }

    pub fn create(&self, model: &str, values: &Value) -> Value {
        self.odoo
            .staff(&format!("{model}/create"), &json!({"vals_list": [values]}))[0]
            .take()
    }

    /// Changes the newest record of a model that meets an SQL condition.
    pub fn change(&self, model: &str, condition: &str, values: &Value) {
        let id = self
            .odoo
            .id(&format!("{} WHERE {condition}", model.replace('.', "_")));
        self.odoo.staff(
            &format!("{model}/write"),
            &json!({"ids": [id], "vals": values}),
        );
    }

    /// Creates goods that are invoiced by `order` or by `delivery`.
    pub fn create_product(&self, code: &str, policy: &str) -> Value {
        self.create(
            "product.product",
            &json!({"name": code, "default_code": code, "invoice_policy": policy}),
        )
    }

    /// Turns on *Lock Confirmed Sales*.
    pub fn lock_sales(&self) {
        let group = |name: &str| {
            self.odoo.lines(
                "res_id",
                &format!("ir_model_data WHERE model = 'res.groups' AND name = '{name}'"),
            )
        };
        let [users, locks] = ["group_user", "group_auto_done_setting"]
            .map(|name| group(name)[0].parse::<i64>().expect("an id"));
        self.odoo.staff(
            "res.groups/write",
            &json!({"ids": [users], "vals": {"implied_ids": [[4, locks]]}}),
        );
    }

    /// Takes *Invoicing* from the service's user.
    pub fn revoke_accounting_right(&self) {
        let fields = self.odoo.lines(
            "name",
            "ir_model_fields WHERE model = 'res.users' AND name IN ('group_ids', 'groups_id')",
        );
        let group = self
            .odoo
            .id("res_groups WHERE id IN (SELECT res_id FROM ir_model_data WHERE name = 'group_account_invoice')");
        self.change(
            "res.users",
            "login = 'service'",
            &json!({&fields[0]: [[3, group]]}),
        );

        // The poll would otherwise rely on the old right for a minute.
        self.restart_poll();
    }

    /// Makes the administrator a full accountant, who may enter bank statements.
    pub fn grant_full_accounting(&self) {
        let group = self.odoo.id(
            "res_groups WHERE id IN (SELECT res_id FROM ir_model_data WHERE name = 'group_account_user')",
        );
        self.change(
            "res.users",
            "login = 'admin'",
            &json!({"group_ids": [[4, group]]}),
        );
    }

    /// The id of the account on which the customers' invoices and payments are booked.
    pub fn receivable_account(&self) -> i64 {
        self.odoo
            .id("account_account WHERE account_type = 'asset_receivable' \
             AND id IN (SELECT account_id FROM account_move_line)")
    }

    /// The newest sale's state and total, and then each quantity that its warehouse has yet to
    /// ship.
    pub fn sale(&self) -> String {
        let id = self.odoo.id("sale_order");
        let sale = self.odoo.lines(
            "state, CASE WHEN locked THEN 'locked' END, round(amount_total, 2)",
            &format!("sale_order WHERE id = {id}"),
        );
        let open = format!(
            "stock_move WHERE state NOT IN ('done', 'cancel') AND picking_id IN (SELECT id FROM stock_picking WHERE sale_id = {id})"
        );
        [sale, self.odoo.lines("round(product_uom_qty)", &open)]
            .concat()
            .join(" ")
    }

    /// Drafts the invoice for what the newest sale has *To Invoice*.
    pub fn invoice(&self) {
        if self
            .odoo
            .lines("invoice_status", "sale_order")
            .pop()
            .as_deref()
            == Some("to invoice")
        {
            self.create(
                "sale.advance.payment.inv",
                &json!({"sale_order_ids": [self.odoo.id("sale_order")]}),
            );
            self.press("sale.advance.payment.inv", "create_invoices");
        }
    }

    /// Invoices the newest sale, posts its drafts, and returns its [documents](Self::documents).
    pub fn close_books(&self) -> String {
        self.invoice();
        for id in self
            .odoo
            .lines("id", &format!("{DOCUMENTS} AND state = 'draft'"))
        {
            self.odoo.staff(
                "account.move/action_post",
                &json!({"ids": [id.parse::<i64>().expect("an id")]}),
            );
        }
        self.documents()
    }

    /// The totals of the newest sale's invoices and, below zero, of its credit notes.
    pub fn documents(&self) -> String {
        self.odoo
            .lines("round(amount_total_signed, 2)", DOCUMENTS)
            .join(" ")
    }

    /// Drafts the reversal of the newest invoice or credit note.
    pub fn reverse_document(&self) {
        let journal = self.odoo.id("account_journal WHERE type = 'sale'");
        self.create(
            "account.move.reversal",
            &json!({"move_ids": [self.odoo.id("account_move")], "journal_id": journal}),
        );
        self.press("account.move.reversal", "refund_moves");
    }

    /// Returns all of the newest transfer, which is a replacement if that was a return.
    pub fn reverse_transfer(&self, qty: u32, tracking_number: &str) {
        self.take_back(self.odoo.id("stock_picking"), qty, tracking_number);
    }

    /// Returns all of the transfer with this id.
    pub fn take_back(&self, picking: i64, qty: u32, tracking_number: &str) {
        self.announce_return(picking);
        self.validate(self.odoo.id("stock_picking"), qty, tracking_number);
    }

    /// Creates the return of the transfer with this id, and leaves it open.
    pub fn announce_return(&self, picking: i64) {
        if Odoo::version() >= 20 {
            self.draft_return(picking);
            self.press("stock.picking", "action_return_all");
            self.press("stock.picking", "action_confirm");
        } else {
            self.create("stock.return.picking", &json!({"picking_id": picking}));
            self.press("stock.return.picking", "action_create_returns_all");
        }
    }

    /// Creates the return of a part of the stock move with this id, and leaves it open.
    pub fn announce_partial_return(&self, stock_move: i64, qty: i64) {
        let [picking, product] = ["picking_id", "product_id"].map(|column| {
            let of_move = format!("stock_move WHERE id = {stock_move}");
            let id = self.odoo.lines(column, &of_move).concat();
            id.parse::<i64>().expect("an id")
        });

        if Odoo::version() >= 20 {
            let draft = self.draft_return(picking);
            let others = json!([
                ["picking_id", "=", draft],
                ["origin_returned_move_id", "!=", stock_move]
            ]);
            let others = self
                .odoo
                .staff("stock.move/search", &json!({"domain": others}));
            self.odoo
                .staff("stock.move/unlink", &json!({"ids": others}));
            self.change("stock.move", "true", &json!({"product_uom_qty": qty}));
            self.press("stock.picking", "action_confirm");
        } else {
            // Odoo 17 computes no return location for a dialog that is created with its rows.
            self.create("stock.return.picking", &json!({"picking_id": picking}));
            let row = json!([0, 0, {"move_id": stock_move, "product_id": product, "quantity": qty, "to_refund": true}]);
            let rows = json!({"product_return_moves": [[5], row]});
            self.change("stock.return.picking", "true", &rows);
            self.press("stock.return.picking", "action_create_returns");
        }
    }

    /// Odoo 20 has no dialog for returns. Returns the id of a draft whose quantities are 0.
    fn draft_return(&self, picking: i64) -> i64 {
        self.odoo
            .staff("stock.picking/action_return", &json!({"ids": [picking]}));
        self.odoo.id("stock_picking")
    }
}
