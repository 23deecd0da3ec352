//! What `erp check` says of an Odoo: who answers, and in words what is missing.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::json;

use super::api::Said;
use super::{IS_TOO_LATE, SALE, Session};

/// Without this group Odoo hides the sales of customers who have a salesperson, and refuses their orders.
const ALL_SALES: &str = "sales_team.group_sale_salesman_all_leads";

/// What the user of the key has to be allowed to make, and the group of Odoo's that allows it.
const RIGHTS: [(&str, &str); 2] = [(SALE, ALL_SALES), ("res.partner", "base.group_partner_manager")];

/// Fields that Odoo shows only where everything is there, and what to do where it does not.
const SHOWN: [(&str, &[&str], &str); 2] = [
    // Odoo looks at it when it takes the address of a customer.
    ("res.partner", &["credit_limit"], "add the group account.group_account_invoice to the user of the key"),
    (SALE, IS_TOO_LATE, "install the app Inventory, which knows what was shipped"),
];

impl Session<'_> {
    /// Says who answers, and whether the user of the key may do what the gateway does.
    pub(super) async fn greet(&self) -> Result<String, Failure> {
        // The first answer is about the address, the database and the key.
        self.api.ask(("res.users", "context_get"), &json!({})).await.map_err(|failure| match failure {
            Failure::NotDelivered(detail) if detail.contains("with a page") => Failure::NotDelivered(format!(
                "{detail} The URL is where a browser finds Odoo, --database its name there, and Odoo is 19 or later"
            )),
            other => other,
        })?;
        self.check_rights().await?;
        let companies = self.api.search("res.company", json!([]), &["name"]).await?;
        let names = companies.iter().filter_map(|company| company.text("name")).collect::<Vec<_>>().join(", ");
        Ok(format!("Odoo answers: {names}, and the key may write orders"))
    }

    /// Makes sure that the user of the key may write into the books. Without the right this message waits for a person, and orders go on.
    pub(super) async fn check_accounting_right(&self, model: &str, what: &str) -> Result<(), Failure> {
        match self.api.ask((model, "has_access"), &json!({"operation": "create"})).await? {
            Said::Done(Json::Bool(false)) => Err(Failure::Conflict(format!(
                "the user of the key may not write {what}; add the group account.group_account_invoice to it, and retry"
            ))),
            _ => Ok(()),
        }
    }

    /// Makes sure that nothing is missing that every order needs. Odoo refuses what is not allowed as it refuses a bad order, and no
    /// order must be lost to that.
    pub(super) async fn check_rights(&self) -> Result<(), Failure> {
        let missing = |text: String| Err(Failure::Misconfigured(text));
        for (model, group) in RIGHTS {
            let said = self.api.ask((model, "has_access"), &json!({"operation": "create"})).await?;
            if said == Said::Done(Json::Bool(false)) {
                return missing(format!("the user of the key may not create {model}; add the group {group} to it"));
            }
        }
        for (model, fields, advice) in SHOWN {
            let one = json!({"domain": [], "fields": fields, "limit": 1});
            match self.api.ask((model, "search_read"), &one).await {
                Ok(Said::Refused(text)) | Err(Failure::Misconfigured(text)) => {
                    return missing(format!("{advice}: {text}"));
                }
                other => other?,
            };
        }
        self.check_sees_all_sales().await
    }

    /// Makes sure that the user of the key has [`ALL_SALES`].
    pub(super) async fn check_sees_all_sales(&self) -> Result<(), Failure> {
        let Said::Done(user) = self.api.ask(("res.users", "context_get"), &json!({})).await? else { return Ok(()) };
        let question = json!({"ids": [value::id(&user, &["uid"])], "group_ext_id": ALL_SALES});
        if self.api.ask(("res.users", "has_group"), &question).await? == Said::Done(Json::Bool(false)) {
            let text = format!("the user of the key sees only its own sales; add the group {ALL_SALES} to it");
            return Err(Failure::Misconfigured(text));
        }
        Ok(())
    }
}
