//! Posts invoices, credit notes and payments.
//!
//! Odoo 17 numbers the first entry of a period while it is a draft. Drafts that are made at the same
//! moment all get that number, and only one of them can be posted with it.

use connector::Failure;
use serde_json::{Value, json};

use crate::api::Reply;
use crate::record::{DOCUMENT, PAYMENT, ids, linked_id, number_of};
use crate::session::Session;

/// Posts the one record that `arguments` name, with the next number if its own is taken.
pub(crate) async fn post_draft(
    session: &Session<'_>,
    model: &str,
    arguments: &Value,
) -> Result<Reply, Failure> {
    let reply = session.api.call(model, "action_post", arguments).await?;

    // The text of a rejection cannot tell whether the number was its cause, because it is localised.
    let is_rejected = matches!(reply, Reply::Rejected(_));
    if is_rejected && clear_taken_number(session, model, &arguments["ids"]).await? {
        return session.api.call(model, "action_post", arguments).await;
    }
    Ok(reply)
}

/// Removes a draft's number if a posted entry has the same. Returns whether it has done so.
async fn clear_taken_number(
    session: &Session<'_>,
    model: &str,
    record_ids: &Value,
) -> Result<bool, Failure> {
    let api = &session.api;

    // The number of a payment belongs to its journal entry.
    let link = if model == PAYMENT {
        "line_ids.payment_id"
    } else {
        "id"
    };
    let first_of_period = json!([
        [link, "in", record_ids],
        ["posted_before", "=", false],
        ["sequence_number", "=", 1]
    ]);
    let drafts = api
        .search(DOCUMENT, first_of_period, &["name", "journal_id"])
        .await?;
    let Some(number) = drafts.first().and_then(number_of) else {
        return Ok(false);
    };

    let draft_ids = ids(&drafts);
    let same_number = json!([
        ["id", "not in", draft_ids],
        ["journal_id", "=", linked_id(&drafts[0], "journal_id")],
        ["name", "=", number],
        ["state", "=", "posted"],
    ]);
    if api.search(DOCUMENT, same_number, &["id"]).await?.is_empty() {
        return Ok(false);
    }

    let clear = json!({"ids": draft_ids, "vals": {"name": "/"}});
    let reply = api.call(DOCUMENT, "write", &clear).await?;
    Ok(matches!(reply, Reply::Done(_)))
}
