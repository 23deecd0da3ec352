//! `erp check`: compares Odoo's master data and settings with the connection's options, so that an
//! operator finds a mistake before the first order does.
//!
//! A *problem* would make orders fail, and fails the check. *Advice* is what else this shop has
//! to do.

use connector::Failure;
use connector::erp::value;
use serde_json::json;

use crate::api::Api;
use crate::master_data::company;
use crate::rights;
use crate::session::Session;

mod advice;
mod bookkeeping;
mod fields;
mod problems;
mod revenue_accounts;
mod shop;
mod taxes;

pub(crate) use advice::advice;
pub(crate) use shop::advice_for_shop;

/// Verifies the connection, the permissions and the master data, and describes the instance.
pub(crate) async fn check(session: &Session<'_>) -> Result<String, Failure> {
    let version = session.api.version().await.map_err(with_hint_about_url)?;

    rights::check_may_export(session).await?;
    fields::check(session).await?;
    check_sender(&session.api).await?;
    problems::check(session).await?;

    let company = company::read(session).await?;
    let name = company.text("name").unwrap_or_default();
    Ok(format!(
        "{version} is reachable: {name}, and the key may write orders"
    ))
}

fn with_hint_about_url(failure: Failure) -> Failure {
    match failure {
        Failure::NotDelivered(detail) => Failure::NotDelivered(format!(
            "{detail} (the URL must be that of Odoo's web interface)"
        )),
        other => other,
    }
}

/// Some versions of Odoo accept a log note only from a user who has an e-mail address.
async fn check_sender(api: &Api) -> Result<(), Failure> {
    if !api.needs_sender().await? {
        return Ok(());
    }

    let user = api
        .call_read_only("res.users", "context_get", &json!({}))
        .await?
        .done("the API user")?;
    let with_address = json!([
        ["id", "=", value::id(&user, &["uid"])],
        ["email", "!=", false]
    ]);
    let users = api.search("res.users", with_address, &["id"]).await?;

    if users.is_empty() {
        return Err(Failure::Misconfigured(
            "Odoo would reject the notes about payments and edits; give the API user an email \
             address"
                .to_owned(),
        ));
    }
    Ok(())
}
