//! The list of changed records, and a count of what the poll reads.

use serde_json::{Value, json};

use super::{Odoo, text};

/// What polls have asked for, and what they find besides the sales in [`Odoo::changed`].
#[derive(Default)]
pub struct Polls {
    /// More changed records, each with its model, ordered by id.
    pub records: Vec<(&'static str, Value)>,
    /// The model of each requested list, and the id after which that list began.
    pub lists: Vec<(String, u64)>,
    /// The reference of each sale that was read in full, as often as it was read.
    pub reads: Vec<String>,
    /// How many more requests for whole sales succeed. `None` is unlimited.
    pub reads_left: Option<u8>,
    /// The reference of a sale that makes each request for it fail.
    pub unreadable: Option<&'static str>,
}

impl Odoo {
    /// Takes note of a `web_search_read`. Returns the response if it is a list of changes, or a
    /// read that fails.
    pub(super) fn respond_to_poll(&mut self, model: &str, sent: &Value) -> Option<Value> {
        let domain = &sent["domain"];
        if domain[0][0] == "write_date" {
            return Some(self.list_changes(model, sent));
        }

        let is_full_read = model == "sale.order" && sent["specification"]["order_line"].is_object();
        if !is_full_read {
            return None;
        }
        if self.polls.reads_left == Some(0) {
            return Some(json!("too many requests"));
        }

        let references = domain[0][2].as_array().into_iter().flatten();
        if references
            .clone()
            .any(|one| Some(text(one)) == self.polls.unreadable)
        {
            return Some(json!("a field of this sale cannot be computed"));
        }

        self.polls.reads_left = self.polls.reads_left.map(|left| left - 1);
        self.polls
            .reads
            .extend(references.map(|reference| text(reference).to_owned()));
        None
    }

    fn list_changes(&mut self, model: &str, sent: &Value) -> Value {
        let since = text(&sent["domain"][0][2]);
        let after = sent["domain"][1][2].as_u64().expect("a list has a cursor");
        let limit = sent["limit"].as_u64().expect("a list has a limit");
        self.polls.lists.push((model.to_owned(), after));

        let mut rows: Vec<Value> = match model {
            "sale.order" => self.changed.clone(),
            "stock.picking" => self.changed.iter().flat_map(transfers).collect(),
            _ => Vec::new(),
        };
        let others = self.polls.records.iter().filter(|(of, _)| *of == model);
        rows.extend(others.map(|(_, record)| record.clone()));

        let page: Vec<Value> = rows
            .iter()
            .filter(|row| row["id"].as_u64() > Some(after) && text(&row["write_date"]) >= since)
            .take(usize::try_from(limit).expect("a page is small"))
            .map(|row| with_fields(row, &sent["specification"]))
            .collect();
        json!({"records": page})
    }
}

/// A sale's transfers, which have changed when the sale has.
fn transfers(sale: &Value) -> Vec<Value> {
    let mut transfers = sale["picking_ids"].as_array().cloned().unwrap_or_default();

    for transfer in &mut transfers {
        transfer["write_date"] = sale["write_date"].clone();
        transfer["sale_id"] = json!({"id": sale["id"], "origin": sale["origin"]});
    }
    transfers
}

/// The id of a record and the requested fields. Odoo writes an empty field as `false`.
fn with_fields(row: &Value, specification: &Value) -> Value {
    let mut listed = json!({"id": row["id"]});

    for (field, _) in specification.as_object().into_iter().flatten() {
        listed[field] = row.get(field).cloned().unwrap_or(json!(false));
    }
    listed
}
