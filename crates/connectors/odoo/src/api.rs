//! The client for Odoo. Each call is one transaction there, and is written for the JSON-2 API.
//!
//! Responses are classified by status and error name, because error messages are localised.

use std::sync::{Arc, Mutex};

use connector::Failure;
use connector::erp::value;
use connector::http::{Client, Request, Response, bearer_key, nothing_changed, retry_after};
use connector::outcome::shortened;
use connector::throttle::Throttle;
use model::json::{self, Json};
use model::time::Timestamp;
use serde_json::{Value, json};
use url::Url;

use crate::options::Options;
use crate::record::SALE;

mod cache;
mod rpc;
mod transient;
mod version;

use cache::{Cache, is_cacheable};
use transient::is_crash;
pub(crate) use transient::is_transient;

/// Fits a page of changed sales with a thousand lines each.
const MAX_RESPONSE: usize = 8 * 1024 * 1024;

/// The only sign that an external id does not exist. Odoo does not translate this prefix.
const NO_SUCH_ID: &str = "External ID not found in the system";

const AMBIGUOUS_RESPONSE: &str = "the ERP's response does not show whether the request succeeded";

/// The methods that complete a payment: posting it, or writing its note.
const PAYMENT_FINAL_STEPS: [&str; 2] = ["action_post", "message_post"];

/// The context that makes `load` idempotent. Without it, a second `load` doubles an order's lines.
fn idempotent_import() -> Value {
    json!({"mode": "update", "noupdate": true, "tz": "UTC"})
}

/// What the gateways of one connection have learnt about its Odoo. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Shared {
    cache: Cache,
    login: Arc<Mutex<Option<Arc<rpc::Login>>>>,
    /// Only calls to [Odoo's own hosting](is_hosted_by_odoo) use it.
    throttle: Arc<Throttle>,
}

/// Whether Odoo Cloud's acceptable use policy applies, under which an unthrottled client can get
/// the database suspended.
fn is_hosted_by_odoo(url: &Url) -> bool {
    let host = url.domain().unwrap_or_default().trim_end_matches('.');
    [".odoo.com", ".odoo.sh"]
        .iter()
        .any(|domain| host.ends_with(domain))
}

/// One Odoo database, accessed with one API key.
#[derive(Clone)]
pub(crate) struct Api {
    client: Client,
    base: Url,
    database: String,
    login_name: Option<String>,
    key: String,
    /// The name of the variable that holds the key, for error messages.
    key_name: String,
    /// The time of the attempt, to interpret a `Retry-After` date.
    now: Option<Timestamp>,
    shared: Shared,
}

/// The result of a call whose outcome is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The method's return value.
    Done(Json),
    /// Nothing was changed. Holds Odoo's error message.
    Rejected(String),
}

impl Reply {
    /// The result of reading `what`.
    pub(crate) fn done(self, what: &str) -> Result<Json, Failure> {
        match self {
            Reply::Done(result) => Ok(result),
            Reply::Rejected(text) => Err(Failure::Misconfigured(format!(
                "could not read {what} from the ERP: {text}"
            ))),
        }
    }

    /// The id of an import's first record, new or not. Odoo takes it from its database.
    pub(crate) fn imported_id(&self) -> Option<i64> {
        let Reply::Done(result) = self else {
            return None;
        };
        value::id(value::records(result, "ids").first()?, &[])
    }
}

/// A reply with the time on Odoo's clock, unless it is from the cache.
type Dated = (Reply, Option<Timestamp>);

/// An entry of Odoo's external id cache. It can be wrong for our records: see [`crate::lookup`].
#[derive(Clone, Copy)]
pub(crate) enum Cached {
    Id(i64),
    /// The external id exists, but its record is not visible.
    Hidden,
    Nothing,
}

/// An import row: column names and values.
pub(crate) type Row = Vec<(&'static str, String)>;

impl Api {
    /// `base` is the URL of Odoo's web interface.
    pub(crate) fn new(
        client: &Client,
        base: Url,
        options: &Options,
        key_name: &str,
        key: &str,
        shared: Shared,
    ) -> Result<Api, Failure> {
        Ok(Api {
            client: client.clone(),
            base,
            database: options.database.clone(),
            login_name: options.login.clone(),
            key: bearer_key(key_name, key, "Odoo")?,
            key_name: key_name.to_owned(),
            now: None,
            shared,
        })
    }

    /// A copy that reads master data and rights again.
    pub(crate) fn fresh(&self) -> Api {
        let mut api = self.clone();
        api.shared.cache = self.cache().fresh();
        api
    }

    pub(crate) fn cache(&self) -> &Cache {
        &self.shared.cache
    }

    pub(crate) fn throttle(&self) -> &Throttle {
        &self.shared.throttle
    }

    /// A copy for the attempt at `now`.
    pub(crate) fn at(&self, now: Timestamp) -> Api {
        Api {
            now: Some(now),
            ..self.clone()
        }
    }

    /// The page of a record in Odoo's web interface.
    pub(crate) async fn page(&self, model: &str, id: i64) -> Result<Url, Failure> {
        let Some(fragment) = self
            .login()
            .await?
            .and_then(|login| login.dialect.page_fragment(model, id))
        else {
            return self.url(&["odoo", model, &id.to_string()]);
        };
        let mut url = self.url(&["web"])?;
        url.set_fragment(Some(&fragment));
        Ok(url)
    }

    fn url(&self, path: &[&str]) -> Result<Url, Failure> {
        let mut url = self.base.clone();
        let no_path = |()| Failure::Misconfigured("the connection's URL has no path".to_owned());
        url.path_segments_mut()
            .map_err(no_path)?
            .pop_if_empty()
            .extend(path);
        Ok(url)
    }

    /// Calls a method that may write. Fails with [`Failure::Unknown`] if it may have.
    pub(crate) async fn call(
        &self,
        model: &str,
        method: &str,
        arguments: &Value,
    ) -> Result<Reply, Failure> {
        Ok(self.call_dated(model, method, arguments).await?.0)
    }

    /// Like [`Api::call`], and also returns the time on Odoo's clock.
    pub(crate) async fn call_dated(
        &self,
        model: &str,
        method: &str,
        arguments: &Value,
    ) -> Result<Dated, Failure> {
        let mut arguments = arguments.clone();
        // Odoo would otherwise offer the customers, taxes and stock of all of the user's companies.
        arguments["context"]["allowed_company_ids"] = json!([self.company_id().await?]);
        self.call_in_any_company(model, method, arguments).await
    }

    /// The company that gets the sales: the API user's default.
    pub(crate) async fn company_id(&self) -> Result<i64, Failure> {
        let defaults = self
            .call_in_any_company(SALE, "default_get", json!({"fields": ["company_id"]}))
            .await;
        let id = value::id(
            &defaults.map_err(nothing_changed)?.0.done("the company")?,
            &["company_id"],
        );
        id.ok_or_else(|| Failure::NotDelivered("the ERP's response names no company".to_owned()))
    }

    pub(crate) async fn call_in_any_company(
        &self,
        model: &str,
        method: &str,
        arguments: Value,
    ) -> Result<Dated, Failure> {
        let key = is_cacheable(model, method).then(|| format!("{model}/{method} {arguments}"));
        if let Some(result) = key.as_ref().and_then(|key| self.cache().get(key)) {
            return Ok((Reply::Done(result), None));
        }
        let dated = Box::pin(self.send(model, method, arguments)).await?;
        // A right that was missing counts as soon as it is granted.
        if let (Some(key), Reply::Done(result)) = (key, &dated.0)
            && *result != Json::Bool(false)
        {
            self.cache().put(key, result.clone());
        }
        Ok(dated)
    }

    async fn send(&self, model: &str, method: &str, arguments: Value) -> Result<Dated, Failure> {
        if let Some(login) = self.login().await? {
            return self.execute(&login, model, method, arguments).await;
        }
        let request = Request::new("POST", self.url(&["json", "2", model, method])?)
            .header("authorization", format!("bearer {}", self.key))
            .header("x-odoo-database", &self.database);
        let (response, body) = self.post(request, &arguments).await?;
        Ok((
            self.classify(response.status, body, model, method)?,
            response.date(),
        ))
    }

    /// Odoo never responds to a call with HTML. A page means that the database is down or misnamed,
    /// or that a proxy responded.
    async fn post(&self, request: Request, body: &Value) -> Result<(Response, Json), Failure> {
        let request = request
            .header("content-type", "application/json")
            .body(body.to_string());
        let call = Box::pin(self.client.send(request.max_response(MAX_RESPONSE)));
        let response = if is_hosted_by_odoo(&self.base) {
            self.throttle().call(call).await?
        } else {
            call.await?
        };

        if response.status == 429 {
            let retry_after = self.now.and_then(|now| retry_after(&response.headers, now));
            return Err(Failure::Unavailable {
                detail: "the ERP returned 429".to_owned(),
                retry_after,
            });
        }
        if response.status == 413 {
            let detail = "the request is too large for the ERP or for a proxy in front of it";
            return Err(Failure::NotDelivered(detail.to_owned()));
        }
        if let Some(too_large) = response.cut_off() {
            let detail = format!("the ERP's response is {too_large}");
            return Err(Failure::Unknown(detail));
        }

        match json::parse_response(&response.body) {
            Ok(body) => Ok((response, body)),
            Err(_) => {
                Err(self.no_database(&format!("{} with a page instead of JSON", response.status)))
            }
        }
    }

    fn no_database(&self, response: &str) -> Failure {
        let database = &self.database;
        Failure::Unknown(format!(
            "the ERP returned {response}: does the database '{database}' exist, and is it up?"
        ))
    }

    /// Describes a field, if Odoo has one of this very name and the API user may read it.
    pub(crate) async fn field(&self, model: &str, name: &str) -> Result<Option<Json>, Failure> {
        let query = json!({"allfields": [name], "attributes": ["type", "digits", "readonly"]});
        Ok(self
            .call_read_only(model, "fields_get", &query)
            .await?
            .done(model)?
            .get(name)
            .cloned())
    }

    /// The record that a new one of this model would link to in a field.
    pub(crate) async fn default_id(
        &self,
        model: &str,
        field: &str,
    ) -> Result<Option<i64>, Failure> {
        let query = json!({"fields": [field]});
        let reply = self.call_read_only(model, "default_get", &query).await?;
        Ok(value::id(&reply.done(model)?, &[field]))
    }

    /// The first record that matches a domain.
    pub(crate) async fn first(
        &self,
        model: &str,
        domain: Value,
        fields: &[&str],
    ) -> Result<Option<Json>, Failure> {
        let query = json!({"domain": domain, "fields": fields, "limit": 1});
        let reply = self.call_read_only(model, "search_read", &query).await?;
        Ok(records(reply, model)?.into_iter().next())
    }

    /// Calls a read-only method.
    pub(crate) async fn call_read_only(
        &self,
        model: &str,
        method: &str,
        arguments: &Value,
    ) -> Result<Reply, Failure> {
        self.call(model, method, arguments)
            .await
            .map_err(nothing_changed)
    }

    /// The records that match a domain.
    pub(crate) async fn search(
        &self,
        model: &str,
        domain: Value,
        fields: &[&str],
    ) -> Result<Vec<Json>, Failure> {
        let reply = self
            .call_read_only(
                model,
                "search_read",
                &json!({"domain": domain, "fields": fields}),
            )
            .await?;
        records(reply, model)
    }

    /// Reads records with those that they link to, in one transaction, oldest first.
    pub(crate) async fn search_nested(
        &self,
        model: &str,
        domain: Value,
        fields: Value,
    ) -> Result<Vec<Json>, Failure> {
        let query = json!({"domain": domain, "specification": fields, "order": "id"});
        let reply = self
            .call_read_only(model, "web_search_read", &query)
            .await?;

        match reply.done(model)?.get("records").and_then(Json::as_array) {
            Some(found) => Ok(found.to_vec()),
            None => Err(Failure::NotDelivered(format!(
                "the ERP's response is not a list of {model}"
            ))),
        }
    }

    pub(crate) async fn read(
        &self,
        model: &str,
        id: i64,
        fields: &[&str],
    ) -> Result<Option<Json>, Failure> {
        let reply = self
            .call_read_only(model, "read", &json!({"ids": [id], "fields": fields}))
            .await?;
        Ok(records(reply, model)?.into_iter().next())
    }

    /// Resolves the external id `(module, name)`.
    pub(crate) async fn cached(&self, module: &str, name: &str) -> Result<Cached, Failure> {
        let query = json!({"module": module, "xml_id": name});
        match self
            .call_read_only("ir.model.data", "check_object_reference", &query)
            .await?
        {
            Reply::Done(found) => {
                let id = found
                    .as_array()
                    .and_then(|pair| value::id(pair.get(1)?, &[]));
                Ok(id.map_or(Cached::Hidden, Cached::Id))
            }
            Reply::Rejected(text) if text.starts_with(NO_SUCH_ID) => Ok(Cached::Nothing),
            Reply::Rejected(text) => Err(Failure::Unreachable(format!(
                "the ERP rejected the lookup: {text}"
            ))),
        }
    }

    /// Imports all rows or none. A record whose external id already exists is left unchanged.
    pub(crate) async fn load(&self, model: &str, rows: &[Row]) -> Result<Reply, Failure> {
        let mut columns: Vec<&str> = Vec::new();
        for (column, _) in rows.iter().flatten() {
            if !columns.contains(column) {
                columns.push(column);
            }
        }
        let cell = |row: &Row, column: &str| {
            row.iter()
                .find(|(known, _)| *known == column)
                .map_or_default(|(_, text)| text.clone())
        };
        let data: Vec<Vec<String>> = rows
            .iter()
            .map(|row| columns.iter().map(|column| cell(row, column)).collect())
            .collect();
        let import = json!({"fields": columns, "data": data, "context": idempotent_import()});
        let reply = match self.call(model, "load", &import).await? {
            Reply::Done(reply) => reply,
            rejected @ Reply::Rejected(_) => return Ok(rejected),
        };
        // A failed import also has status 200.
        match reply.get("ids") {
            Some(Json::Array(_)) => Ok(Reply::Done(reply)),
            Some(Json::Bool(false)) => rejection(self.client.redactor().quote(&messages(&reply))),
            _ => Err(Failure::Unknown(AMBIGUOUS_RESPONSE.to_owned())),
        }
    }

    fn classify(
        &self,
        status: u16,
        reply: Json,
        model: &str,
        method: &str,
    ) -> Result<Reply, Failure> {
        let name = reply.text("name").unwrap_or_default();
        let message = reply.text("message").unwrap_or_default();
        // A proxy may quote the request. The redactor leaves a short password, which may serve as
        // the key, where it's part of a longer word.
        let message = self.client.redactor().redact(message);
        let message = shortened(&message.replace(&self.key, "[API key]"));
        let wrong = |text: String| Err(Failure::Misconfigured(text));
        match (status, name) {
            // These return nothing or ids. An object is a wizard dialog, or comes from a proxy.
            (200, _)
                if PAYMENT_FINAL_STEPS.contains(&method) && matches!(reply, Json::Object(_)) =>
            {
                Err(Failure::Unknown(AMBIGUOUS_RESPONSE.to_owned()))
            }
            (200, _) => Ok(Reply::Done(reply)),
            (401, _) => Err(Failure::Unauthorized(format!(
                "the ERP rejected the API key in {}; Odoo's keys expire after at most 90 days, so create a new one",
                self.key_name
            ))),
            (403, _) => wrong(format!(
                "the API user lacks a permission in the ERP: {message}"
            )),
            // This model is missing only while Odoo upgrades its modules.
            (404, "werkzeug.exceptions.NotFound") if model == "ir.model.data" => {
                Err(Failure::Unreachable(format!(
                    "the ERP has no {model}; is it upgrading its modules?"
                )))
            }
            (404, "werkzeug.exceptions.NotFound") => wrong(format!(
                "the ERP has no {model}; is the app that provides it installed?"
            )),
            // Odoo's errors have a name; a proxy's do not.
            (400 | 404 | 422, "") => Err(Failure::NotDelivered(format!(
                "the ERP returned {status}: {message}"
            ))),
            // These errors are caused by the request. Any other is a problem of the server.
            (400 | 404 | 422, _)
            | (500, "builtins.ValueError" | "builtins.TypeError" | "builtins.KeyError") => {
                rejection(message)
            }
            // An unknown outcome would block a cancellation. Odoo may crash after committing, so
            // the caller reads the record back. Database errors mean an outage, and an unqualified
            // name comes from a proxy.
            (500, name)
                if PAYMENT_FINAL_STEPS.contains(&method)
                    && name.contains('.')
                    && !name.starts_with("psycopg") =>
            {
                Err(Failure::Crashed(format!("the ERP returned 500: {message}")))
            }
            (500, name) if name.starts_with("builtins.") => {
                Err(Failure::Unknown(format!("the ERP returned 500: {message}")))
            }
            (500, "psycopg2.OperationalError") => Err(self.no_database("a database error")),
            _ => Err(Failure::Unknown(format!("the ERP returned {status}"))),
        }
    }
}

/// Odoo reports a crash of its own code like a rejection, although the record may be valid.
fn rejection(message: String) -> Result<Reply, Failure> {
    if is_crash(&message) {
        Err(Failure::Crashed(message))
    } else {
        Ok(Reply::Rejected(message))
    }
}

pub(crate) fn records(reply: Reply, model: &str) -> Result<Vec<Json>, Failure> {
    match reply.done(model)? {
        Json::Array(records) => Ok(records),
        _ => Err(Failure::NotDelivered(format!(
            "the ERP's response is not a list of {model}"
        ))),
    }
}

/// The error messages of a failed import.
fn messages(reply: &Json) -> String {
    let messages = reply
        .get("messages")
        .and_then(Json::as_array)
        .unwrap_or_default();
    let texts: Vec<&str> = messages
        .iter()
        .filter_map(|message| message.text("message"))
        .collect();
    if texts.is_empty() {
        "the ERP gave no reason".to_owned()
    } else {
        texts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_odoos_own_domains_are_throttled() {
        let is_hosted = |url: &str| super::is_hosted_by_odoo(&url.parse().unwrap());

        assert!(is_hosted("https://Shop.odoo.com/") && is_hosted("https://a-1.dev.odoo.com./"));
        assert!(!is_hosted("https://myodoo.com/") && !is_hosted("https://odoo.com.example/"));
    }
}
