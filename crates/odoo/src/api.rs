//! Odoo's JSON-2 API, which Odoo has since version 19: one call is one transaction of Odoo's. The status and the name of an error
//! decide what an answer means. Its words are in the language of the user, and only shown.

use connector::Failure;
use connector::erp::value;
use connector::http::{Client, Request, Response, bearer_key, nothing_changed, retry_after};
use connector::outcome::shortened;
use model::json::{self, Json};
use model::time::Timestamp;
use serde_json::{Value, json};
use url::Url;

use super::passing::is_crash;

/// The most bytes of an answer: a page of changed sales fits, with a thousand lines each.
const MAX_ANSWER: usize = 8 * 1024 * 1024;

/// How Odoo begins to say that there is no such external id. It has no other sign for it, and does not translate it.
const NO_SUCH_ID: &str = "External ID not found in the system";

const NOT_WHETHER_DONE: &str = "the ERP's answer does not say whether it was done";

/// The methods that post a payment or write its note.
const ENDS_OF_A_PAYMENT: [&str; 2] = ["action_post", "message_post"];

/// What makes `load` "create once, else return what is there". Without it a second `load` of an order doubles its lines.
fn create_once() -> Value {
    json!({"mode": "update", "noupdate": true, "tz": "UTC"})
}

/// One Odoo database, as the user of a key sees it.
#[derive(Clone)]
pub(super) struct Api {
    client: Client,
    base: Url,
    database: String,
    key: String,
    /// Where the key comes from, for messages.
    key_name: String,
    /// The time of the attempt: a `Retry-After` may be a date.
    now: Option<Timestamp>,
}

/// What Odoo made of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Said {
    /// It is done; what the method returned.
    Done(Json),
    /// Nothing was done, in Odoo's words.
    Refused(String),
}

/// What Odoo remembers of an external id. Of a record of ours it may be wrong: see [`super::look_up`].
#[derive(Clone, Copy)]
pub(super) enum Cached {
    Id(i64),
    /// It knows the name, and shows no record.
    OnlyTheName,
    Nothing,
}

/// A row of an import: columns and their texts.
pub(super) type Row = Vec<(&'static str, String)>;

impl Api {
    /// `base` is where a browser finds Odoo.
    pub(super) fn new(client: &Client, base: Url, database: &str, key: (&str, &str)) -> Result<Api, Failure> {
        let (database, key_name) = (database.to_owned(), key.0.to_owned());
        Ok(Api { client: client.clone(), base, database, key: bearer_key(key, "Odoo")?, key_name, now: None })
    }

    /// The same, at the time of an attempt.
    pub(super) fn at(&self, now: Timestamp) -> Api {
        Api { now: Some(now), ..self.clone() }
    }

    /// Calls a method that may change something. [`Failure::Unknown`] when nobody knows whether it did.
    pub(super) async fn call(&self, method: (&str, &str), arguments: &Value) -> Result<Said, Failure> {
        Ok(self.call_dated(method, arguments).await?.0)
    }

    /// As [`Api::call`], with the time of the answer by Odoo's clock.
    pub(super) async fn call_dated(
        &self,
        (model, method): (&str, &str),
        arguments: &Value,
    ) -> Result<(Said, Option<Timestamp>), Failure> {
        let mut url = self.base.clone();
        let no_path = |()| Failure::Misconfigured("the URL of the connection has no path".to_owned());
        url.path_segments_mut().map_err(no_path)?.pop_if_empty().extend(["json", "2", model, method]);
        let request = Request::new("POST", url)
            .header("authorization", format!("bearer {}", self.key))
            .header("content-type", "application/json")
            .header("x-odoo-database", &self.database)
            .body(arguments.to_string());
        let answer = self.client.send(request.max_response(MAX_ANSWER)).await?;
        Ok((self.meaning(&answer, (model, method))?, answer.date()))
    }

    /// Calls a method that only tells something.
    pub(super) async fn ask(&self, method: (&str, &str), arguments: &Value) -> Result<Said, Failure> {
        self.call(method, arguments).await.map_err(nothing_changed)
    }

    /// The records that a domain describes.
    pub(super) async fn search(&self, model: &str, domain: Value, fields: &[&str]) -> Result<Vec<Json>, Failure> {
        let said = self.ask((model, "search_read"), &json!({"domain": domain, "fields": fields})).await?;
        records(said, model)
    }

    /// The record of this id; `None` when there is none.
    pub(super) async fn read(&self, model: &str, id: i64, fields: &[&str]) -> Result<Option<Json>, Failure> {
        let said = self.ask((model, "read"), &json!({"ids": [id], "fields": fields})).await?;
        Ok(records(said, model)?.into_iter().next())
    }

    /// Asks for an external id: the name of a module, and its own.
    pub(super) async fn cached(&self, (module, name): (&str, &str)) -> Result<Cached, Failure> {
        let question = json!({"module": module, "xml_id": name});
        match self.ask(("ir.model.data", "check_object_reference"), &question).await? {
            Said::Done(found) => {
                let id = found.as_array().and_then(|pair| value::id(pair.get(1)?, &[]));
                Ok(id.map_or(Cached::OnlyTheName, Cached::Id))
            }
            Said::Refused(text) if text.starts_with(NO_SUCH_ID) => Ok(Cached::Nothing),
            Said::Refused(text) => Err(Failure::Unreachable(format!("the ERP cannot be asked for an order: {text}"))),
        }
    }

    /// Makes records, each once: what has its external id already stays as it is. All of them are made, or none.
    pub(super) async fn load(&self, model: &str, rows: &[Row]) -> Result<Said, Failure> {
        let mut columns: Vec<&str> = Vec::new();
        for (column, _) in rows.iter().flatten() {
            if !columns.contains(column) {
                columns.push(column);
            }
        }
        let cell = |row: &Row, column: &str| {
            row.iter().find(|(known, _)| *known == column).map(|(_, text)| text.clone()).unwrap_or_default()
        };
        let data: Vec<Vec<String>> =
            rows.iter().map(|row| columns.iter().map(|column| cell(row, column)).collect()).collect();
        let import = json!({"fields": columns, "data": data, "context": create_once()});
        let said = match self.call((model, "load"), &import).await? {
            Said::Done(said) => said,
            refused @ Said::Refused(_) => return Ok(refused),
        };
        // A failure is answered by 200, too.
        match said.get("ids") {
            Some(Json::Array(_)) => Ok(Said::Done(said)),
            Some(Json::Bool(false)) => refusal(messages(&said)),
            _ => Err(Failure::Unknown(NOT_WHETHER_DONE.to_owned())),
        }
    }

    /// A page is never Odoo's answer to a call: its database is away or has another name, or a proxy speaks in its place.
    fn meaning(&self, answer: &Response, (model, method): (&str, &str)) -> Result<Said, Failure> {
        let status = answer.status;
        if status == 429 {
            let retry_after = self.now.and_then(|now| retry_after(&answer.headers, now));
            return Err(Failure::Unavailable { detail: "the ERP answered 429".to_owned(), retry_after });
        }
        let Ok(said) = json::parse_answer(&answer.body) else {
            let text =
                format!("the ERP answered {status} with a page: is the database '{}' there, and up?", self.database);
            return Err(Failure::Unknown(text));
        };
        let (name, words) = (said.text("name").unwrap_or_default(), said.text("message").unwrap_or_default());
        let words = shortened(words);
        let wrong = |text: String| Err(Failure::Misconfigured(text));
        match (status, name) {
            // These give back nothing, or ids. An object is a dialog for a person, or a gateway speaks in Odoo's place.
            (200, _) if ENDS_OF_A_PAYMENT.contains(&method) && matches!(said, Json::Object(_)) => {
                Err(Failure::Unknown(NOT_WHETHER_DONE.to_owned()))
            }
            (200, _) => Ok(Said::Done(said)),
            (401, _) => Err(Failure::Unauthorized(format!(
                "the ERP does not accept the key in {}; it may have expired, as a key of Odoo's lives for 90 days at most: \
                 make a new one",
                self.key_name
            ))),
            (403, _) => wrong(format!("the user of the key may not do this in the ERP: {words}")),
            // Every Odoo has this model, but for the time in which it upgrades its modules.
            (404, "werkzeug.exceptions.NotFound") if model == "ir.model.data" => {
                Err(Failure::Unreachable(format!("the ERP has no {model}; does it upgrade its modules?")))
            }
            (404, "werkzeug.exceptions.NotFound") => {
                wrong(format!("the ERP has no {model}; is the app that brings it installed?"))
            }
            // Odoo names its errors; a gateway before it does not.
            (400 | 404 | 422, "") => Err(Failure::NotDelivered(format!("the ERP answered {status}: {words}"))),
            // These errors are about what we sent; any other is about Odoo, its machine or its database.
            (400 | 404 | 422, _) | (500, "builtins.ValueError" | "builtins.TypeError" | "builtins.KeyError") => {
                refusal(words)
            }
            // As an unknown outcome this would hold up a cancel. Odoo may crash after its commit, so the caller reads what is there.
            // The errors of the database are an outage, and a name without its module is a gateway's.
            (500, name)
                if ENDS_OF_A_PAYMENT.contains(&method) && name.contains('.') && !name.starts_with("psycopg") =>
            {
                Err(Failure::Crashed(format!("the ERP answered 500: {words}")))
            }
            (500, name) if name.starts_with("builtins.") => {
                Err(Failure::Unknown(format!("the ERP answered 500: {words}")))
            }
            _ => Err(Failure::Unknown(format!("the ERP answered {status}"))),
        }
    }
}

/// Odoo says "no" in the same way when its own code has failed. That says nothing against the record.
fn refusal(words: String) -> Result<Said, Failure> {
    if is_crash(&words) { Err(Failure::Crashed(words)) } else { Ok(Said::Refused(words)) }
}

fn records(said: Said, model: &str) -> Result<Vec<Json>, Failure> {
    match said {
        Said::Done(Json::Array(records)) => Ok(records),
        Said::Done(_) => Err(Failure::NotDelivered(format!("the ERP did not answer with a list of {model}"))),
        Said::Refused(text) => Err(Failure::Misconfigured(format!("the ERP does not show its {model}: {text}"))),
    }
}

/// What Odoo says of an import that it did not take.
fn messages(said: &Json) -> String {
    let messages = said.get("messages").and_then(Json::as_array).unwrap_or_default();
    let words: Vec<&str> = messages.iter().filter_map(|message| message.text("message")).collect();
    if words.is_empty() { "the ERP gave no reason".to_owned() } else { shortened(&words.join("; ")) }
}
