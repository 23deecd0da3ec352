//! The two lookups of external ids: one reads a cache that can be stale, the other the records.

use serde_json::{Value, json};

use super::{Odoo, OdooError, odoo_error, text};

impl Odoo {
    pub(super) fn cached_external_id(&self, sent: &Value) -> Result<Value, OdooError> {
        let id = format!("{}.{}", text(&sent["module"]), text(&sent["xml_id"]));
        let units = [
            ("uom.product_uom_kgm", 12),
            ("uom.product_uom_gram", 13),
            ("uom.product_uom_hour", 14),
        ];
        if let Some((_, unit)) = units.into_iter().find(|(name, _)| *name == id) {
            return Ok(json!(["uom.uom", unit]));
        }
        if let Some((_, stale)) = self.stale.as_ref().filter(|(part, _)| id.contains(part)) {
            return Ok(json!(["a.model", stale]));
        }
        let message = format!("External ID not found in the system: {id}");
        self.external
            .get(&id)
            .map(|found| json!(found))
            .ok_or_else(|| odoo_error(500, "builtins.ValueError", &message))
    }

    pub(super) fn external_ids_of(&self, model: &str, sent: &Value) -> Value {
        let name = |id: &Value| {
            self.external
                .iter()
                .find(|(_, record)| json!(record) == json!([model, id]))
        };
        let ids = sent["ids"].as_array().into_iter().flatten();
        ids.map(|id| (id.to_string(), name(id).map_or("", |(name, _)| name)))
            .collect()
    }
}
