//! Closed accounting periods, which Odoo calls locked.
//!
//! An accountant has closed March, and a refund of 30 March arrives on 2 April. Odoo books its credit
//! note in April, without an error. The service therefore says so in a note on the sale.

use chrono::NaiveDate;
use connector::Failure;
use serde_json::json;

use crate::api::Reply;
use crate::failure::accepted;
use crate::log_note;
use crate::session::Session;

const COMPANY: &str = "res.company";

/// The company's lock dates for all journals. No version of Odoo has all of these fields.
const FOR_ALL_JOURNALS: &[&str] = &["fiscalyear_lock_date", "hard_lock_date", "period_lock_date"];

/// The lock dates that only apply to invoices and credit notes.
const FOR_SALES: &[&str] = &["sale_lock_date", "tax_lock_date"];

/// The kind of journal in which something is booked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Journal {
    Sales,
    Payments,
}

/// Returns whether `day` lies in a closed period. If so, the sale gets a log note, once. `booking` is
/// the note's word for what is booked, such as "credit note".
pub(crate) async fn note_if_closed(
    session: &Session<'_>,
    sale_id: i64,
    journal: Journal,
    booking: &str,
    day: NaiveDate,
) -> Result<bool, Failure> {
    let last_closed_day = last_closed_day(session, journal).await?;
    let is_closed = last_closed_day.is_some_and(|last| day <= last);
    if !is_closed {
        return Ok(false);
    }

    // A retry finds the note by this text, so the text must never change.
    let text = format!(
        "The {booking} of {day} falls into a locked period, so it is booked in an open one."
    );
    if !log_note::exists(session, sale_id, &text).await? {
        let reply = log_note::add(session, sale_id, &text).await?;
        accepted(reply, "accept the note about a locked period")?;
    }
    Ok(true)
}

async fn last_closed_day(
    session: &Session<'_>,
    journal: Journal,
) -> Result<Option<NaiveDate>, Failure> {
    let api = &session.api;

    let mut fields = FOR_ALL_JOURNALS.to_vec();
    if journal == Journal::Sales {
        fields.extend(FOR_SALES);
    }
    let query = json!({"allfields": fields, "attributes": ["type"]});
    if let Reply::Done(known) = api.call_read_only(COMPANY, "fields_get", &query).await? {
        fields.retain(|field| known.get(field).is_some());
    }

    // An administrator sees every company, so name ours.
    let own = json!([["id", "=", api.company_id().await?]]);
    let companies = api.search(COMPANY, own, &fields).await?;
    let Some(company) = companies.first() else {
        return Ok(None);
    };

    let lock_dates = fields
        .iter()
        .filter_map(|field| company.text(field)?.parse().ok());
    Ok(lock_dates.max())
}
