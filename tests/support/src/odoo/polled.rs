//! What the reader of sales gets. A sale that no test has put into `changed` is shown as it was
//! exported. Documents and money are not filtered, because the reader must pick each sale's own.

use serde_json::{Value, json};

use super::{Odoo, revenue, text};

impl Odoo {
    pub(super) fn read_nested(&self, model: &str, domain: &Value) -> Value {
        let records: Vec<Value> = match model {
            "account.move" => self.all_documents(),
            "account.move.line" => self.journal_items(),
            "account.account" if self.ties_accounts_to_rates => revenue::accounts(),
            // Only a draft has no journal entry.
            "account.payment" => {
                let drafts = self.payments.iter().filter(|one| one["state"] == "draft");
                drafts.map(payment).collect()
            }
            "stock.picking" => vec![self.delivery_of(&domain[0][2])],
            "sale.order" => {
                let sales = self.orders.iter().map(|order| self.sale(order));
                sales.filter(|sale| meets(sale, &domain[0])).collect()
            }
            _ => Vec::new(),
        };
        json!({ "records": records })
    }

    pub(super) fn all_documents(&self) -> Vec<Value> {
        let credit_notes = self.credit_notes.iter().map(credit_note);
        self.documents.iter().cloned().chain(credit_notes).collect()
    }

    pub(super) fn sale(&self, order: &Value) -> Value {
        if let Some(changed) = self.changed.iter().find(|sale| sale["id"] == order["id"]) {
            return changed.clone();
        }

        let mut sale = order.clone();
        sale["origin"] = order["sent"][0]["origin"].clone();
        sale["currency_id"] = json!({"id": 126, "decimal_places": 2});
        sale["partner_id"] = json!({"id": 1, "commercial_partner_id": 1});
        sale["partner_invoice_id"] = json!({"id": 2, "commercial_partner_id": 1});
        sale["order_line"] = (1..)
            .zip(order["sent"][1].as_array().into_iter().flatten())
            .map(|(id, sent)| self.line(id, sent))
            .collect();
        sale
    }

    fn line(&self, id: u32, sent: &Value) -> Value {
        let products = self.search("product.product", &json!([]));
        let product_id = number(&sent["order_line/product_id/.id"]);
        let mut all = products.as_array().into_iter().flatten();
        let product = all.find(|product| product["id"] == product_id);

        let qty = number(&sent["order_line/product_uom_qty"]);
        json!({
            "id": id, "product_uom_qty": qty, "qty_to_invoice": qty,
            "product_id": {"default_code": product.map(|one| &one["default_code"]), "type": "consu"},
        })
    }
}

/// Whether a record meets a condition with the operator `=` or `in`.
fn meets(record: &Value, condition: &Value) -> bool {
    let Some(found) = record.get(text(&condition[0])) else {
        return false;
    };

    match &condition[2] {
        Value::Array(wanted) => wanted.contains(found),
        wanted => wanted == found,
    }
}

fn credit_note(note: &Value) -> Value {
    let sent = &note["sent"][0];

    json!({
        "id": note["id"], "name": note["name"], "move_type": "out_refund", "state": note["state"],
        "posted_before": note["posted_before"], "amount_total": note["amount_total"],
        "ref": sent["ref"], "invoice_origin": sent["invoice_origin"],
        "invoice_date": sent["invoice_date"],
    })
}

fn payment(payment: &Value) -> Value {
    let sent = &payment["sent"];

    json!({
        "id": payment["id"], "state": payment["state"], "memo": sent["memo"], "date": sent["date"],
        "payment_type": sent["payment_type"], "amount": number(&sent["amount"]), "currency_id": 126,
        "journal_id": number(&sent["journal_id/.id"]),
        "partner_id": {"id": 1, "commercial_partner_id": 1},
    })
}

fn number(cell: &Value) -> Value {
    serde_json::from_str(text(cell)).unwrap_or_default()
}
