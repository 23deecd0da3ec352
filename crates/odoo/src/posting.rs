//! Posts invoices, credit notes and payments.
//!
//! Odoo 17 numbers the first entry of a period while it is a draft. Drafts that are made at the same
//! moment all get that number, and only one of them can be posted with it.

use connector::Failure;
use serde_json::{Value, json};

use super::api::Reply;
use super::converge::{DOCUMENT, number_of};
use super::lookup::ids;
use super::payment::PAYMENT;
use super::{Session, linked_id};

impl Session<'_> {
    /// Posts the one record that `arguments` name, with the next number if its own is taken.
    pub(super) async fn post_draft(
        &self,
        model: &str,
        arguments: &Value,
    ) -> Result<Reply, Failure> {
        let reply = self.api.call(model, "action_post", arguments).await?;
        if matches!(reply, Reply::Rejected(_))
            && self.clear_taken_number(model, &arguments["ids"]).await?
        {
            return self.api.call(model, "action_post", arguments).await;
        }
        Ok(reply)
    }

    /// Returns whether it has cleared one. The rejection's text cannot decide, because it is localised.
    async fn clear_taken_number(&self, model: &str, record_ids: &Value) -> Result<bool, Failure> {
        let link = if model == PAYMENT {
            "line_ids.payment_id"
        } else {
            "id"
        };
        let first = json!([
            [link, "in", record_ids],
            ["posted_before", "=", false],
            ["sequence_number", "=", 1]
        ]);
        let drafts = self
            .api
            .search(DOCUMENT, first, &["name", "journal_id"])
            .await?;
        let Some(number) = drafts.first().and_then(number_of) else {
            return Ok(false);
        };
        let draft_ids = ids(&drafts);
        let taken = json!([
            ["id", "not in", draft_ids],
            ["journal_id", "=", linked_id(&drafts[0], "journal_id")],
            ["name", "=", number],
            ["state", "=", "posted"],
        ]);
        if self.api.search(DOCUMENT, taken, &["id"]).await?.is_empty() {
            return Ok(false);
        }
        let clear = json!({"ids": draft_ids, "vals": {"name": "/"}});
        Ok(matches!(
            self.api.call(DOCUMENT, "write", &clear).await?,
            Reply::Done(_)
        ))
    }
}
