//! Checks of the connection and the API user's permissions, as used by `erp check`.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::json;

use super::api::Reply;
use super::{SALE, Session};

/// Without this group, Odoo hides and rejects the orders of customers who have a salesperson.
const ALL_SALES: &str = "sales_team.group_sale_salesman_all_leads";

/// The models that the API user must be able to create, and the group that allows it.
const RIGHTS: [(&str, &str); 2] = [
    (SALE, ALL_SALES),
    ("res.partner", "base.group_partner_manager"),
];

/// Fields that are readable only with a complete setup, and the advice if they are not.
const REQUIRED_FIELDS: [(&str, &[&str], &str); 2] = [
    // Odoo reads it when it stores a customer's address.
    (
        "res.partner",
        &["credit_limit"],
        "add the group account.group_account_invoice to the API user",
    ),
    (
        SALE,
        &["picking_ids"],
        "install the Inventory app, which tracks shipments",
    ),
];

impl Session<'_> {
    /// Verifies the connection, the permissions and the master data, and describes the instance.
    pub(super) async fn check_connection(&self) -> Result<String, Failure> {
        let version = self.api.version().await.map_err(|failure| match failure {
            Failure::NotDelivered(detail) => Failure::NotDelivered(format!(
                "{detail} (the URL must be that of Odoo's web interface)"
            )),
            other => other,
        })?;
        self.check_rights().await?;
        self.check_fields().await?;
        self.check_sender().await?;
        self.check_setup().await?;
        let company = self.company().await?;
        let name = company.text("name").unwrap_or_default();
        Ok(format!(
            "{version} is reachable: {name}, and the key may write orders"
        ))
    }

    async fn check_sender(&self) -> Result<(), Failure> {
        if !self.api.needs_sender().await? {
            return Ok(());
        }
        let user = self
            .api
            .call_read_only("res.users", "context_get", &json!({}))
            .await?
            .done("the API user")?;
        let with_address = json!([
            ["id", "=", value::id(&user, &["uid"])],
            ["email", "!=", false]
        ]);
        if self
            .api
            .search("res.users", with_address, &["id"])
            .await?
            .is_empty()
        {
            let text = "Odoo would reject the notes about payments and edits; give the API user an e-mail address";
            return Err(Failure::Misconfigured(text.to_owned()));
        }
        Ok(())
    }

    /// A missing accounting permission is a conflict of this message only, so orders continue.
    pub(super) async fn check_accounting_right(
        &self,
        model: &str,
        what: &str,
    ) -> Result<(), Failure> {
        match self
            .api
            .call_read_only(model, "has_access", &json!({"operation": "create"}))
            .await?
        {
            Reply::Done(Json::Bool(false)) => Err(Failure::Conflict(format!(
                "the API user may not write {what}; add the group account.group_account_invoice to it, and retry"
            ))),
            _ => Ok(()),
        }
    }

    /// Verifies what every order needs. Odoo reports a missing permission like an invalid order,
    /// and no order may be rejected for that.
    pub(super) async fn check_rights(&self) -> Result<(), Failure> {
        let missing = |text: String| Err(Failure::Misconfigured(text));
        for (model, group) in RIGHTS {
            let reply = self
                .api
                .call_read_only(model, "has_access", &json!({"operation": "create"}))
                .await?;
            if reply == Reply::Done(Json::Bool(false)) {
                return missing(format!(
                    "the API user may not create {model}; add the group {group} to it"
                ));
            }
        }
        for (model, fields, advice) in REQUIRED_FIELDS {
            let one = json!({"domain": [], "fields": fields, "limit": 1});
            match self.api.call_read_only(model, "search_read", &one).await {
                Ok(Reply::Rejected(text)) | Err(Failure::Misconfigured(text)) => {
                    return missing(format!("{advice}: {text}"));
                }
                other => other?,
            };
        }
        self.check_sees_all_sales().await
    }

    /// Verifies that the API user has [`ALL_SALES`].
    pub(super) async fn check_sees_all_sales(&self) -> Result<(), Failure> {
        if self.has_group(ALL_SALES).await? == Some(false) {
            let text =
                format!("the API user sees only its own sales; add the group {ALL_SALES} to it");
            return Err(Failure::Misconfigured(text));
        }
        Ok(())
    }

    /// Whether the API user has a group, if Odoo tells.
    pub(super) async fn has_group(&self, group: &str) -> Result<Option<bool>, Failure> {
        let Reply::Done(user) = self
            .api
            .call_read_only("res.users", "context_get", &json!({}))
            .await?
        else {
            return Ok(None);
        };
        let query = json!({"ids": [value::id(&user, &["uid"])], "group_ext_id": group});
        Ok(
            match self
                .api
                .call_read_only("res.users", "has_group", &query)
                .await?
            {
                Reply::Done(has) => has.as_bool(),
                Reply::Rejected(_) => None,
            },
        )
    }
}
