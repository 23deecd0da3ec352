//! The products that the fake has beyond its fixed ones.

use serde_json::{Value, json};

use super::{Odoo, text};

const PRODUCT: &str = "product.product";

impl Odoo {
    /// Adds a product with these fields as staff do, and returns its id.
    pub fn add_product(&mut self, fields: &Value) -> usize {
        let id = 101 + self.products.len();
        let mut product = json!({
            "id": id, "active": true, "type": "consu", "default_code": false, "taxes_id": [14],
            "uom_id": [1, "Units"], "currency_id": [126, "EUR"], "qty_available": 0, "outgoing_qty": 0,
            "is_storable": false, "is_counted": false,
        });
        for (name, value) in fields.as_object().expect("an object") {
            product[name] = value.clone();
        }
        self.products.push(product);
        id
    }

    /// Imports products. Once there are any, they're also the only ones that a search finds.
    pub(super) fn about_created_products(&mut self, name: &str, sent: &Value) -> Option<Value> {
        match name.strip_prefix(PRODUCT)? {
            "/load" => Some(self.import_products(sent)),
            "/search_read" if !self.products.is_empty() => {
                Some(self.find_products(sent["domain"].as_array()?))
            }
            _ => None,
        }
    }

    fn import_products(&mut self, sent: &Value) -> Value {
        let columns = sent["fields"].as_array().expect("a list");
        let mut ids = Vec::new();

        for row in sent["data"].as_array().expect("a list") {
            let cell = |name: &str| {
                text(
                    &row[columns
                        .iter()
                        .position(|column| column == name)
                        .expect(name)],
                )
            };
            let number = |name: &str| serde_json::from_str::<Value>(cell(name)).ok();

            if !self.external.contains_key(cell("id")) {
                let id = self.add_product(&json!({
                    "default_code": cell("default_code"), "name": cell("name"), "type": cell("type"),
                    "is_storable": cell("is_storable") == "1", "lst_price": number("list_price"),
                    "taxes_id": Vec::from_iter(number("taxes_id/.id")),
                    "account": number("property_account_income_id/.id"),
                }));
                self.external
                    .insert(cell("id").to_owned(), (PRODUCT.to_owned(), id));
            }
            ids.push(self.external[cell("id")].1);
        }
        json!({"ids": ids, "messages": [], "nextrow": 0})
    }

    fn find_products(&self, domain: &[Value]) -> Value {
        let holds = |product: &Value, condition: &Value| {
            let (field, wanted) = (text(&condition[0]), &condition[2]);
            let is_listed =
                |value: &Value| wanted.as_array().is_some_and(|all| all.contains(value));
            match (field, text(&condition[1])) {
                ("stock_move_ids", _) => product["is_counted"] == true,
                ("sale_ok", _) => true,
                ("taxes_id", _) => is_listed(&product[field][0]),
                (_, "in") => is_listed(&product[field]),
                (_, "not in") => !is_listed(&product[field]),
                (_, "=") => product[field] == *wanted,
                (_, "!=") => product[field] != *wanted,
                _ => true,
            }
        };

        let includes_archived = domain.iter().any(|condition| condition[0] == "active");
        self.products
            .iter()
            .filter(|product| includes_archived || product["active"] == true)
            .filter(|product| domain.iter().all(|condition| holds(product, condition)))
            .cloned()
            .collect()
    }
}
