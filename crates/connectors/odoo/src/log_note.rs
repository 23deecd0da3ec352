//! Notes in the log of a sale, which only staff see.
//!
//! A note has no external id. To write one only once, search for its text first.

use connector::Failure;
use model::json::Json;
use serde_json::json;

use crate::api::Reply;
use crate::record::{LOG_NOTE, SALE};
use crate::session::Session;

/// Reads these fields of the sale's notes that contain `text`.
pub(crate) async fn search(
    session: &Session<'_>,
    sale_id: i64,
    text: &str,
    fields: &[&str],
) -> Result<Vec<Json>, Failure> {
    let domain = json!([
        ["model", "=", SALE],
        ["res_id", "=", sale_id],
        ["body", "like", text]
    ]);
    session.api.search(LOG_NOTE, domain, fields).await
}

/// Whether the sale has a note that contains `text`.
pub(crate) async fn exists(
    session: &Session<'_>,
    sale_id: i64,
    text: &str,
) -> Result<bool, Failure> {
    let notes = search(session, sale_id, text, &["id"]).await?;
    Ok(!notes.is_empty())
}

/// Adds a note, whose `body` is HTML.
pub(crate) async fn add(session: &Session<'_>, sale_id: i64, body: &str) -> Result<Reply, Failure> {
    let note = json!({"ids": [sale_id], "body": body, "body_is_html": true});
    session.api.call(SALE, "message_post", &note).await
}
