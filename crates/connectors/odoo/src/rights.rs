//! The permissions of the API user.
//!
//! Odoo reports a missing permission like an invalid record, or silently hides records. So the
//! connector asks before it blames an order, and before it trusts a list to be complete.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::json;

use crate::api::Reply;
use crate::record::{CONTACT, PRODUCT, SALE};
use crate::session::Session;

/// Without this group, Odoo hides and rejects the orders of customers who have a salesperson.
const ALL_SALES: &str = "sales_team.group_sale_salesman_all_leads";

/// The models that the API user must be able to create, and the group that allows it.
const RIGHTS: [(&str, &str); 2] = [(SALE, ALL_SALES), (CONTACT, "base.group_partner_manager")];

/// Fields that are readable only with a complete setup, and the advice if they are not.
const REQUIRED_FIELDS: [(&str, &[&str], &str); 2] = [
    // Odoo reads the credit limit when it stores a customer's address.
    (
        CONTACT,
        &["credit_limit"],
        "add the group account.group_account_invoice to the API user",
    ),
    (
        SALE,
        &["picking_ids"],
        "install the Inventory app, which tracks shipments",
    ),
];

/// Verifies the permissions that every order needs.
pub(crate) async fn check_may_export(session: &Session<'_>) -> Result<(), Failure> {
    for (model, group) in RIGHTS {
        if is_denied_to_create(session, model).await? {
            return Err(Failure::Misconfigured(format!(
                "the API user may not create {model}; add the group {group} to it"
            )));
        }
    }

    for (model, fields, advice) in REQUIRED_FIELDS {
        let query = json!({"domain": [], "fields": fields, "limit": 1});
        let reply = session.api.call_read_only(model, "search_read", &query);
        match reply.await {
            Ok(Reply::Done(_)) => {}
            Ok(Reply::Rejected(text)) | Err(Failure::Misconfigured(text)) => {
                return Err(Failure::Misconfigured(format!("{advice}: {text}")));
            }
            Err(failure) => return Err(failure),
        }
    }

    check_sees_all_sales(session).await
}

/// Verifies that the API user may create records of an accounting model, which `what` names in the
/// plural. A missing permission is a conflict of this message only, so orders continue.
pub(crate) async fn check_accounting_right(
    session: &Session<'_>,
    model: &str,
    what: &str,
) -> Result<(), Failure> {
    if is_denied_to_create(session, model).await? {
        return Err(Failure::Conflict(format!(
            "the API user may not write {what}; add the group account.group_account_invoice to it, \
             and retry"
        )));
    }
    Ok(())
}

/// What the right to create products would add, if the API user lacks it. No order needs it.
pub(crate) async fn on_creating_products(session: &Session<'_>) -> Result<Option<String>, Failure> {
    let text = "'erp create-products' and the desk can create missing products if you add the \
                group product.group_product_manager to the API user";
    let is_denied = is_denied_to_create(session, PRODUCT).await?;
    Ok(is_denied.then(|| text.to_owned()))
}

/// Verifies that the API user has [`ALL_SALES`].
pub(crate) async fn check_sees_all_sales(session: &Session<'_>) -> Result<(), Failure> {
    if has_group(session, ALL_SALES).await? == Some(false) {
        return Err(Failure::Misconfigured(format!(
            "the API user sees only its own sales orders; add the group {ALL_SALES} to it"
        )));
    }
    Ok(())
}

/// Whether the API user has a group, if Odoo tells.
pub(crate) async fn has_group(session: &Session<'_>, group: &str) -> Result<Option<bool>, Failure> {
    let api = &session.api;

    let reply = api
        .call_read_only("res.users", "context_get", &json!({}))
        .await?;
    let Reply::Done(user) = reply else {
        return Ok(None);
    };

    let query = json!({"ids": [value::id(&user, &["uid"])], "group_ext_id": group});
    match api.call_read_only("res.users", "has_group", &query).await? {
        Reply::Done(has_group) => Ok(has_group.as_bool()),
        Reply::Rejected(_) => Ok(None),
    }
}

async fn is_denied_to_create(session: &Session<'_>, model: &str) -> Result<bool, Failure> {
    let reply = session
        .api
        .call_read_only(model, "has_access", &json!({"operation": "create"}))
        .await?;
    Ok(reply == Reply::Done(Json::Bool(false)))
}
