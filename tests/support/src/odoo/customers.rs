//! The fake's search for customers. It finds no child contact, and no address.

use serde_json::{Value, json};

use super::{Odoo, text};

impl Odoo {
    /// The customers with an e-mail address, or the one with an id.
    pub(super) fn find_customers(&self, condition: &Value) -> Value {
        let mut found = Vec::new();

        for (id, partner) in (1_u32..).zip(&self.partners) {
            let is_wanted = match text(&condition[0]) {
                "email_normalized" => partner["email"] == condition[2],
                "id" => condition[2] == id,
                _ => false,
            };
            if is_wanted && partner["type"] == "contact" {
                found.push(json!({
                    "id": id, "name": partner["name"], "is_company": partner["is_company"] == "1",
                    "property_payment_term_id": self.payment_terms.map(|terms| (terms, "Terms")),
                }));
            }
        }
        found.into()
    }
}
