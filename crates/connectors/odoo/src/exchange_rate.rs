//! Odoo converts a currency for which it has no rate at 1:1, and gives no warning.

use connector::Failure;
use model::json::Json;
use rust_decimal::Decimal;

use crate::master_data::company;
use crate::record::{DOCUMENT, decimal, id_list, linked_id};
use crate::session::Session;

/// Whether a foreign currency has no rate. One that the company's own currency is quoted against
/// has no rates of its own either, but isn't converted at 1:1.
pub(crate) async fn is_missing(session: &Session<'_>, currency: i64) -> Result<bool, Failure> {
    let fields = ["rate", "rate_ids"];
    let record = session.api.read("res.currency", currency, &fields).await?;

    Ok(record.is_some_and(|record| {
        id_list(&record, "rate_ids").is_empty() && decimal(&record, "rate") == Some(Decimal::ONE)
    }))
}

/// Whether the currency of a sale is a foreign one without a rate.
pub(crate) async fn is_missing_for(session: &Session<'_>, sale: &Json) -> Result<bool, Failure> {
    let own = linked_id(&company::read(session).await?, "currency_id");

    match linked_id(sale, "currency_id") {
        Some(currency) if Some(currency) != own => is_missing(session, currency).await,
        _ => Ok(false),
    }
}

/// Gives a draft today's knowledge of its rate. Odoo would keep a 1:1 from before the rate was
/// entered, as if staff had typed it.
pub(crate) async fn refresh(session: &Session<'_>, draft: i64) -> Result<(), Failure> {
    let keeps_rate = session
        .api
        .field(DOCUMENT, "expected_currency_rate")
        .await?;
    if keeps_rate.is_none() {
        return Ok(());
    }

    let what = "update the draft's exchange rate";
    session
        .press(DOCUMENT, "refresh_invoice_currency_rate", &[draft], what)
        .await
}
