//! What the poll reads. A sale that no test has put into `changed` is shown as it was exported.

use serde_json::{Value, json};

use super::{Odoo, text};

impl Odoo {
    pub(super) fn read_nested(&mut self, model: &str, domain: &Value) -> Value {
        let records: Vec<Value> = match (model, domain[0][2].as_array()) {
            ("account.move", _) => {
                let ours = self
                    .credit_notes
                    .iter()
                    .filter(|note| note["state"] != "cancel")
                    .map(credit_note);
                self.documents.iter().cloned().chain(ours).collect()
            }
            ("account.payment", _) => self.payments.iter().map(payment).collect(),
            (_, Some(references)) => {
                let sales = self.orders.iter().map(|order| self.sale(order));
                sales
                    .filter(|sale| references.contains(&sale["origin"]))
                    .collect()
            }
            _ if self.pages_left == Some(0) => return json!("too many requests"),
            _ => {
                self.pages_left = self.pages_left.map(|left| left - 1);
                let after = domain[0][2].as_u64();
                let since = text(&domain[3][2]);
                let is_wanted = |sale: &&Value| {
                    sale["id"].as_u64() > after && text(&sale["write_date"]) >= since
                };
                self.changed
                    .iter()
                    .filter(is_wanted)
                    .take(10)
                    .cloned()
                    .collect()
            }
        };
        json!({ "records": records })
    }

    fn sale(&self, order: &Value) -> Value {
        if let Some(changed) = self.changed.iter().find(|sale| sale["id"] == order["id"]) {
            return changed.clone();
        }
        let products = self.search("product.product", &json!([]));
        let line = |(id, sent): (u32, &Value)| {
            let mut all = products.as_array().into_iter().flatten();
            let product =
                all.find(|product| product["id"] == number(&sent["order_line/product_id/.id"]));
            json!({"id": id, "product_uom_qty": number(&sent["order_line/product_uom_qty"]),
                "product_id": {"default_code": product.map(|product| &product["default_code"]), "type": "consu"}})
        };
        let mut sale = order.clone();
        sale["origin"] = order["sent"][0]["origin"].clone();
        sale["order_line"] = (1..)
            .zip(order["sent"][1].as_array().into_iter().flatten())
            .map(line)
            .collect();
        sale
    }
}

fn credit_note(note: &Value) -> Value {
    json!({"id": note["id"], "move_type": "out_refund", "state": note["state"], "amount_total": note["amount_total"],
        "invoice_origin": note["sent"][0]["invoice_origin"]})
}

fn payment(payment: &Value) -> Value {
    let sent = &payment["sent"];
    json!({"id": payment["id"], "state": payment["state"], "memo": sent["memo"], "amount": number(&sent["amount"])})
}

fn number(cell: &Value) -> Value {
    serde_json::from_str(text(cell)).unwrap_or_default()
}
