//! Locked periods. Odoo books a document of one on a later day without an error, so we say so.

use chrono::NaiveDate;
use connector::Failure;
use serde_json::json;

use super::api::Reply;
use super::{SALE, Session, accepted};

/// The company's lock dates for all entries, and for sales only. No version of Odoo has them all.
const ALL_ENTRIES: &[&str] = &["fiscalyear_lock_date", "hard_lock_date", "period_lock_date"];
const SALES: &[&str] = &["sale_lock_date", "tax_lock_date"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Journal {
    Sales,
    Payments,
}

impl Session<'_> {
    /// Returns whether the day of a document is locked. If so, the sale gets a log note, once.
    pub(super) async fn note_locked_period(
        &self,
        sale_id: i64,
        journal: Journal,
        document: &str,
        day: NaiveDate,
    ) -> Result<bool, Failure> {
        if self.locked_until(journal).await? < Some(day) {
            return Ok(false);
        }
        let body = format!(
            "The {document} of {day} falls into a locked period, so it is booked in an open one."
        );
        let known = json!([
            ["model", "=", SALE],
            ["res_id", "=", sale_id],
            ["body", "like", body]
        ]);
        if self
            .api
            .search("mail.message", known, &["id"])
            .await?
            .is_empty()
        {
            let note = json!({"ids": [sale_id], "body": body, "body_is_html": true});
            accepted(
                self.api.call(SALE, "message_post", &note).await?,
                "accept the note about a locked period",
            )?;
        }
        Ok(true)
    }

    /// The last locked day.
    async fn locked_until(&self, journal: Journal) -> Result<Option<NaiveDate>, Failure> {
        let mut fields = [
            ALL_ENTRIES,
            if journal == Journal::Sales {
                SALES
            } else {
                &[]
            },
        ]
        .concat();
        let query = json!({"allfields": fields, "attributes": ["type"]});
        if let Reply::Done(known) = self
            .api
            .call_read_only("res.company", "fields_get", &query)
            .await?
        {
            fields.retain(|field| known.get(field).is_some());
        }
        // An administrator sees every company.
        let own = json!([["id", "=", self.api.company_id().await?]]);
        let companies = self.api.search("res.company", own, &fields).await?;
        Ok(fields
            .iter()
            .filter_map(|field| companies.first()?.text(field)?.parse().ok())
            .max())
    }
}
