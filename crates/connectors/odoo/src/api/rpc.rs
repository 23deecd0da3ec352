//! JSON-RPC, for an Odoo without the JSON-2 API. The key is part of each request's body, so a body
//! must never get into a log or an error.

use std::sync::{Arc, MutexGuard, PoisonError};

use connector::Failure;
use connector::erp::value;
use connector::http::{Request, nothing_changed};
use model::json::Json;
use serde_json::{Value, json};

use super::version::{Dialect, Version};
use super::{AMBIGUOUS_RESPONSE, Api, Dated, Reply};

const VERSION_PATH: [&str; 3] = ["web", "webclient", "version_info"];

/// What a call needs to know. It is kept until the version changes or the key is rejected, because
/// Odoo hashes a password and writes a log entry for each login.
pub(super) struct Login {
    user_id: i64,
    pub(super) dialect: Dialect,
}

impl Api {
    /// Odoo's version. Fails if the connector cannot work with it.
    pub(crate) async fn version(&self) -> Result<Version, Failure> {
        let key = VERSION_PATH.join("/");
        let version = if let Some(version) = self.cache().get(&key).as_ref().and_then(Version::read)
        {
            version
        } else {
            let request = Request::new("POST", self.url(&VERSION_PATH)?);
            let (response, body) = self
                .post(request, &json!({}))
                .await
                .map_err(nothing_changed)?;
            let unknown = || {
                Failure::NotDelivered(format!(
                    "the ERP returned {} and no version",
                    response.status
                ))
            };
            let version = Version::read(&body).ok_or_else(unknown)?;
            self.cache().put(key, body);
            version
        };
        version.check(self.login_name.is_some())?;
        Ok(version)
    }

    /// `None` if calls go to the JSON-2 API, as they must without `--login`.
    pub(super) async fn login(&self) -> Result<Option<Arc<Login>>, Failure> {
        let Some(name) = &self.login_name else {
            return Ok(None);
        };
        let version = self.version().await?;
        if version.has_json2() {
            return Ok(None);
        }
        let known = self
            .stored_login()
            .clone()
            .filter(|login| login.dialect.version == version);
        if known.is_some() {
            return Ok(known);
        }
        let login = Arc::new(self.log_in(name, version).await.map_err(nothing_changed)?);
        *self.stored_login() = Some(Arc::clone(&login));
        Ok(Some(login))
    }

    /// This version's names for fields of Odoo 19, without those that it can do without.
    pub(crate) async fn own_names<'a>(
        &self,
        model: &str,
        fields: Vec<&'a str>,
    ) -> Result<Vec<&'a str>, Failure> {
        let Some(login) = self.login().await? else {
            return Ok(fields);
        };
        Ok(fields
            .into_iter()
            .filter_map(|field| login.dialect.field(model, field)?.split('.').next())
            .collect())
    }

    fn stored_login(&self) -> MutexGuard<'_, Option<Arc<Login>>> {
        self.shared
            .login
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn log_in(&self, name: &str, version: Version) -> Result<Login, Failure> {
        let call = json!({"service": "common", "method": "authenticate", "args": [self.database, name, self.key, {}]});
        let user = self
            .rpc("res.users", "authenticate", call)
            .await?
            .0
            .done("the API user")?;
        let Some(user_id) = value::id(&user, &[]) else {
            return Err(Failure::Unauthorized(format!(
                "the ERP rejected the API key in {} for --login {name}; it has expired, or is another user's",
                self.key_name
            )));
        };
        let mut login = Login {
            user_id,
            dialect: Dialect::new(version),
        };
        for (model, fields) in Dialect::probes() {
            let query = json!({"allfields": fields, "attributes": ["type"]});
            let present = self
                .execute(&login, model, "fields_get", query)
                .await?
                .0
                .done(model)?;
            login.dialect.learn(model, &present);
        }
        Ok(login)
    }

    /// Makes a call whose arguments and result are those of the JSON-2 API.
    pub(super) async fn execute(
        &self,
        login: &Login,
        model: &str,
        method: &str,
        arguments: Value,
    ) -> Result<Dated, Failure> {
        let (name, positional, named) = login.dialect.call(model, method, arguments);
        let args = json!([
            self.database,
            login.user_id,
            self.key,
            model,
            name,
            positional,
            named
        ]);
        let call = json!({"service": "object", "method": "execute_kw", "args": args});
        let mut result = self.rpc(model, method, call).await;
        match &mut result {
            // `fields_get` is asked in the names of this version, and responds in them.
            Ok((Reply::Done(returned), _)) if method != "fields_get" => {
                login.dialect.result(model, returned);
            }
            // A database that was set up again has other user ids.
            Err(Failure::Unauthorized(_)) => *self.stored_login() = None,
            _ => {}
        }
        result
    }

    async fn rpc(&self, model: &str, method: &str, call: Value) -> Result<Dated, Failure> {
        let mut url = self.url(&["jsonrpc"])?;
        // Odoo ignores the query. It tells the calls apart in an access log.
        url.set_query(Some(&format!("{model}/{method}")));
        let envelope = json!({"jsonrpc": "2.0", "id": 1, "method": "call", "params": call});
        let (response, body) = self.post(Request::new("POST", url), &envelope).await?;
        let (status, body) = if response.status == 200 {
            as_json2(&body)?
        } else {
            (response.status, body)
        };
        Ok((self.classify(status, body, model, method)?, response.date()))
    }
}

/// The status and the body with which the JSON-2 API would have responded.
fn as_json2(envelope: &Json) -> Result<(u16, Json), Failure> {
    // A method may return no result, so only this field tells Odoo's response from a proxy's.
    if envelope.get("jsonrpc").is_none() {
        return Err(Failure::Unknown(AMBIGUOUS_RESPONSE.to_owned()));
    }
    let Some(error) = envelope.get("error") else {
        return Ok((200, envelope.get("result").cloned().unwrap_or(Json::Null)));
    };
    let error = error.get("data").unwrap_or(error);
    let status = match error
        .text("name")
        .and_then(|name| name.strip_prefix("odoo.exceptions."))
    {
        Some("AccessDenied") => 401,
        Some("AccessError") => 403,
        Some("MissingError") => 404,
        Some("UserError") if is_missing_model(error) => {
            return Ok((
                404,
                Json::object([("name", "werkzeug.exceptions.NotFound".into())]),
            ));
        }
        Some("UserError" | "ValidationError") => 422,
        _ => 500,
    };
    Ok((status, error.clone()))
}

/// A missing model looks like a rejected order, and its message is localised. Only the place in the
/// traceback differs: the dispatcher raises it.
fn is_missing_model(error: &Json) -> bool {
    let traceback = error.text("debug").unwrap_or_default();
    traceback
        .lines()
        .rfind(|line| line.starts_with("  File "))
        .is_some_and(|frame| frame.ends_with(" in execute_cr"))
}
