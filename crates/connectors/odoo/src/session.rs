//! What every request to one tenant's Odoo needs.

use connector::Failure;
use connector::erp::value;
use serde_json::{Value, json};

use crate::api::{Api, Reply};
use crate::failure::accepted;
use crate::options::Options;

/// The connection to one tenant's Odoo, for one attempt or one read.
pub(crate) struct Session<'a> {
    pub(crate) api: Api,
    pub(crate) options: &'a Options,
    /// Part of every external id, so that tenants can share an Odoo.
    pub(crate) tenant: &'a str,
}

impl Session<'_> {
    /// A copy that reads master data and rights again, instead of taking them from the cache.
    pub(crate) fn fresh(&self) -> Self {
        Session {
            api: self.api.fresh(),
            ..*self
        }
    }

    /// Fills in one of Odoo's dialogs, which has no effect yet, and returns its id. `what` completes
    /// the sentence "the ERP did not ...".
    pub(crate) async fn open_dialog(
        &self,
        model: &str,
        values: Value,
        what: &str,
    ) -> Result<i64, Failure> {
        let arguments = json!({"vals_list": [values]});
        let reply = self.api.call(model, "create", &arguments).await?;

        let id = match &reply {
            Reply::Done(created) => created
                .as_array()
                .and_then(|ids| value::id(ids.first()?, &[])),
            Reply::Rejected(_) => None,
        };
        accepted(reply, what)?;

        id.ok_or_else(|| {
            Failure::NotDelivered(format!("the ERP did not return the id of its {model}"))
        })
    }

    /// Presses a button of these records. `what` completes the sentence "the ERP did not ...".
    pub(crate) async fn press(
        &self,
        model: &str,
        button: &str,
        ids: &[i64],
        what: &str,
    ) -> Result<(), Failure> {
        let reply = self.api.call(model, button, &json!({"ids": ids})).await?;
        accepted(reply, what)
    }

    /// Writes values to these records, if there are any. `what` completes the sentence "the ERP did
    /// not ...".
    pub(crate) async fn write(
        &self,
        model: &str,
        ids: &[i64],
        values: Value,
        what: &str,
    ) -> Result<(), Failure> {
        if ids.is_empty() {
            return Ok(());
        }

        let arguments = json!({"ids": ids, "vals": values});
        let reply = self.api.call(model, "write", &arguments).await?;
        accepted(reply, what)
    }
}
