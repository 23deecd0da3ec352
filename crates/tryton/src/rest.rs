//! Tryton's REST API: one request, and what its answer says. Whether a failure leaves a doubt depends on what was asked:
//! a question changes nothing, and a sale that was not sent yet cannot be there.
//!
//! Texts of Tryton are in its user's language: they are shown to people and never decide anything.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use connector::Failure;
use connector::http::{Client, Request, Response, bearer_key, nothing_changed, retry_after};
use connector::outcome::shortened;
use model::json::{self, Json};
use model::time::Timestamp;
use url::Url;

use super::value;

/// The most bytes of an answer. A page of changed sales fits, with a thousand lines each.
const MAX_ANSWER: usize = 8 * 1024 * 1024;

/// One Tryton database, as the user of a key sees it.
#[derive(Clone)]
pub(super) struct Rest {
    client: Client,
    base: Url,
    key: String,
    /// Where the key comes from, for messages.
    key_name: String,
    context: Vec<(json::Name, Json)>,
    /// The time of the attempt: a `Retry-After` may be a date.
    now: Option<Timestamp>,
}

/// What Tryton made of a request that changes something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Said {
    /// It is done; the record.
    Done(Json),
    /// It is not done, in Tryton's words.
    Refused(String),
    /// There is no such record.
    Missing,
}

/// What to give back of records: names of fields, dotted where they lead to another record.
pub(super) type Fields<'a> = &'a [&'a str];

impl Rest {
    /// `url` is `https://HOST/DATABASE`.
    pub(super) fn new(client: &Client, url: Url, (key_name, key): (&str, &str)) -> Result<Rest, Failure> {
        let database = url.path_segments().map_or(0, |segments| segments.filter(|segment| !segment.is_empty()).count());
        if database == 0 {
            return Err(Failure::Misconfigured(
                "the URL has to end with the name of Tryton's database: https://HOST/DATABASE".to_owned(),
            ));
        }
        let (key, key_name) = (bearer_key((key_name, key), "Tryton")?, key_name.to_owned());
        Ok(Rest { client: client.clone(), base: url, key, key_name, context: Vec::new(), now: None })
    }

    /// The same, with one more member in the context of its requests, such as the company whose accounts and prices count.
    pub(super) fn with(&self, name: &'static str, value: Json) -> Rest {
        let mut rest = self.clone();
        rest.context.push((name.into(), value));
        rest
    }

    /// The same, at the time of an attempt.
    pub(super) fn at(&self, now: Timestamp) -> Rest {
        Rest { now: Some(now), ..self.clone() }
    }

    /// The records that a domain describes.
    pub(super) async fn search(&self, model: &str, domain: Json, fields: Fields<'_>) -> Result<Vec<Json>, Failure> {
        Ok(self.page(model, domain, fields, None).await?.0)
    }

    /// As [`Rest::search`], the first `limit` by their ids, with the time of the answer by Tryton's clock.
    pub(super) async fn page(
        &self,
        model: &str,
        domain: Json,
        fields: Fields<'_>,
        limit: Option<usize>,
    ) -> Result<(Vec<Json>, Option<Timestamp>), Failure> {
        let mut url = self.url(&[model], fields)?;
        url.query_pairs_mut().append_pair("d", &encoded(&domain));
        if let Some(limit) = limit {
            let by_id = value::list([value::list([Json::from("id"), Json::from("ASC")])]);
            url.query_pairs_mut().append_pair("s", &limit.to_string()).append_pair("o", &encoded(&by_id));
        }
        let (said, date) = self.ask(Request::new("GET", url)).await?;
        match said {
            Said::Done(Json::Array(records)) if limit.is_none_or(|limit| records.len() <= limit) => Ok((records, date)),
            Said::Done(_) => Err(Failure::NotDelivered(format!("the ERP did not answer with a list of {model}"))),
            Said::Refused(text) => Err(Failure::Misconfigured(format!("the ERP does not show its {model}: {text}"))),
            Said::Missing => Err(Failure::Unreachable(
                "the ERP does not know this address; check the name of the database in the URL".to_owned(),
            )),
        }
    }

    /// The record of this id; `None` when there is none, or it is not shown to us.
    pub(super) async fn record(&self, model: &str, id: i64, fields: Fields<'_>) -> Result<Option<Json>, Failure> {
        let (said, _) = self.ask(Request::new("GET", self.url(&[model, &id.to_string()], fields)?)).await?;
        match as_record(said).map_err(nothing_changed)? {
            Said::Done(record) => Ok(Some(record)),
            Said::Refused(text) => Err(Failure::Misconfigured(format!("the ERP does not show its {model}: {text}"))),
            Said::Missing => Ok(None),
        }
    }

    /// Makes a record, in one transaction of the ERP's. [`Failure::Unknown`] when nobody knows whether it did.
    pub(super) async fn create(&self, model: &str, values: &Json, fields: Fields<'_>) -> Result<Said, Failure> {
        as_record(self.send(Request::new("POST", self.url(&[model], fields)?), values).await?)
    }

    /// Changes a record, likewise.
    pub(super) async fn update(
        &self,
        (model, id): (&str, i64),
        values: &Json,
        fields: Fields<'_>,
    ) -> Result<Said, Failure> {
        as_record(self.send(Request::new("PUT", self.url(&[model, &id.to_string()], fields)?), values).await?)
    }

    /// Presses a button of a record, likewise.
    pub(super) async fn press(
        &self,
        (model, id): (&str, i64),
        button: &str,
        fields: Fields<'_>,
    ) -> Result<Said, Failure> {
        let url = self.url(&[model, &id.to_string(), button], fields)?;
        as_record(self.send(Request::new("POST", url), &Json::Object(Vec::new())).await?)
    }

    /// Asks a model something that belongs to no record.
    pub(super) async fn call(&self, model: &str, question: &str, arguments: &Json) -> Result<Said, Failure> {
        let request = Request::new("POST", self.url(&[model, question], &[])?);
        self.send(request, arguments).await.map_err(nothing_changed)
    }

    /// Whether a model has a field, and so whether the module that brings it is activated.
    pub(super) async fn has_field(&self, model: &str, field: &str) -> Result<bool, Failure> {
        let question = Json::object([("fields_names", value::list([Json::from(field)]))]);
        match self.call(model, "fields_get", &question).await? {
            Said::Done(fields) => Ok(fields.get(field).is_some()),
            _ => Err(Failure::Unreachable(format!("the ERP does not show the fields of {model}"))),
        }
    }

    async fn ask(&self, request: Request) -> Result<(Said, Option<Timestamp>), Failure> {
        let answer = self.client.send(self.signed(request).max_response(MAX_ANSWER)).await.map_err(nothing_changed)?;
        match answer.status {
            // After a question it is plain that nothing was done.
            503 => Err(Failure::Unavailable { detail: status_of(&answer), retry_after: self.retry_after(&answer) }),
            _ => Ok((self.meaning(&answer).map_err(nothing_changed)?, answer.date())),
        }
    }

    async fn send(&self, request: Request, values: &Json) -> Result<Said, Failure> {
        let request = self.signed(request).header("content-type", "application/json").body(values.to_string());
        let answer = self.client.send(request.max_response(MAX_ANSWER)).await?;
        self.meaning(&answer)
    }

    fn signed(&self, request: Request) -> Request {
        request
            .header("authorization", format!("Bearer {}", self.key))
            .header("accept", "application/json")
            .header("x-tryton-context", encoded(&Json::Object(self.context.clone())))
    }

    fn url(&self, path: &[&str], fields: Fields<'_>) -> Result<Url, Failure> {
        let mut url = self.base.clone();
        let no_path = |()| Failure::Misconfigured("the URL of the connection has no path".to_owned());
        url.path_segments_mut().map_err(no_path)?.pop_if_empty().extend(["rest", "model"]).extend(path);
        if !fields.is_empty() {
            url.query_pairs_mut().extend_pairs(fields.iter().map(|field| ("f", field)));
        }
        Ok(url)
    }

    /// What an answer says of a request that could change something. Tryton answers 400 both when it refuses, with JSON, and
    /// when it fails in the middle or its database is away, with a page of markup: then nobody knows.
    fn meaning(&self, answer: &Response) -> Result<Said, Failure> {
        let said = json::parse_answer(&answer.body).ok();
        // A gateway's errors have a `message`, too. Tryton's refusal (`JSONBadRequest`) has two more members.
        let is_trytons = |said: &&Json| said.get("status").is_some() && said.get("description").is_some();
        let message = said.as_ref().filter(is_trytons).and_then(|said| said.text("message"));
        match answer.status {
            200 => said.map(Said::Done).ok_or_else(|| Failure::Unknown("the ERP's answer is no JSON".to_owned())),
            204 => Ok(Said::Done(Json::Null)),
            404 => Ok(Said::Missing),
            401 => Err(Failure::Unauthorized(format!(
                "the ERP does not accept the key in {}; make one in Tryton and allow it (application 'rest')",
                self.key_name
            ))),
            403 => Err(Failure::Misconfigured(
                "the ERP answered 403: the user of the key may not do this in the ERP".to_owned(),
            )),
            300..=399 | 405 => Err(Failure::Unreachable(status_of(answer))),
            407 | 408 | 421 | 425 | 429 => {
                Err(Failure::Unavailable { detail: status_of(answer), retry_after: self.retry_after(answer) })
            }
            // The proxy before Tryton says it, too, and may be told to take more.
            413 => Err(Failure::Unavailable {
                detail: "the ERP, or a proxy before it, does not take a request of this size".to_owned(),
                retry_after: None,
            }),
            400..=499 => match message {
                Some(text) => Ok(Said::Refused(shortened(text))),
                None => Err(Failure::Unknown(status_of(answer))),
            },
            _ => Err(Failure::Unknown(status_of(answer))),
        }
    }

    fn retry_after(&self, answer: &Response) -> Option<std::time::Duration> {
        retry_after(&answer.headers, self.now?)
    }
}

/// Tryton gives each record its id. A gateway that answers 200 or 204 in its place has done nothing.
fn as_record(said: Said) -> Result<Said, Failure> {
    match &said {
        Said::Done(record) if value::id(record, &["id"]).is_none() => {
            Err(Failure::Unknown("the ERP's answer is no record".to_owned()))
        }
        _ => Ok(said),
    }
}

fn status_of(answer: &Response) -> String {
    format!("the ERP answered {}", answer.status)
}

/// A JSON value as a parameter or a header.
fn encoded(value: &Json) -> String {
    URL_SAFE.encode(value.to_string())
}
