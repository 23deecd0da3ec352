//! A read as the edge sees it: its path, its handler and its description, in one place. Routes and contract document are made
//! of the same list, so that neither can have a read that the other lacks; and the scope that the document names is the one
//! that is asked for.

use std::future::Future;

use actix_web::http::header::ContentType;
use actix_web::{HttpRequest, HttpResponse, Route, web};
use serde::Serialize;
use utoipa::openapi::{RefOr, Schema};

use super::caller::Caller;
use super::document::headers::RequestHeader;
use super::document::schemas::Schemas;
use super::error::{ApiError, problem_of};
use super::page::Parameter;
use super::path;
use super::state::AppState;
use crate::api_key::{self, Principal};
use crate::db::{Db, DbError};
use crate::problem::{Code, Problem};

/// One read: `GET` and `HEAD` of a path.
#[derive(Debug)]
pub struct Read {
    /// Route template: `/v1/orders/{orderId}`.
    pub path: &'static str,
    /// Makes the route to the handler, for most reads by [`Read::to`]; the method is added to it.
    pub route: fn(&Read) -> Route,
    /// The `operationId`: resource and verb, such as `ordersGet`.
    pub name: &'static str,
    /// The resource, under which the document groups it: `orders`.
    pub tag: &'static str,
    /// Who may read.
    pub access: Access,
    /// One line for the contract document.
    pub summary: &'static str,
    /// What a client developer has to know, in Markdown.
    pub description: &'static str,
    /// The parameters of the query.
    pub query: &'static [Parameter],
    /// The headers that change the answer.
    pub headers: &'static [RequestHeader],
    /// The schema of the 200 answer.
    pub answer: fn(&mut Schemas) -> RefOr<Schema>,
    /// The 200 answer as a JSON text.
    pub example: fn() -> String,
    /// Its problems, beside those of access and of the service itself.
    pub problems: &'static [Code],
}

/// Who may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everybody, without a key.
    Open,
    /// Every valid key.
    AnyKey,
    /// A key with this scope.
    Scope(&'static str),
}

impl Read {
    /// The route to `answer`, which is called only for a caller that may read.
    pub fn to<A>(&self, answer: fn(Reader) -> A) -> Route
    where
        A: Future<Output = Result<HttpResponse, Problem>> + 'static,
    {
        let access = self.access;
        web::route().to(move |request: HttpRequest, state: web::Data<AppState>, caller: Caller| async move {
            if let Access::Scope(scope) = access {
                caller.0.require(scope)?;
            }
            let (kept, tenant_id) = (state.clone(), caller.0.tenant_id.clone());
            let answer = answer(Reader { request, state, caller: caller.0 }).await?;
            kept.hand_out(&tenant_id, answer).map_err(ApiError::from)
        })
    }
}

/// A caller that may read, and what it asks for.
#[allow(missing_debug_implementations, reason = "the pools have no Debug")]
pub struct Reader {
    /// The request.
    pub request: HttpRequest,
    /// What every handler works with.
    pub state: web::Data<AppState>,
    /// Who asks.
    pub caller: Principal,
}

impl Reader {
    /// Runs `query` for the caller's tenant.
    pub async fn run<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db, &str) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let found = self.state.read(&self.caller.tenant_id, query).await;
        found.map_err(|fault| problem_of(&self.request, &fault))
    }

    /// Checks that the key is still valid, for an answer that took its time.
    pub async fn confirm(&self) -> Result<(), Problem> {
        let key_hash = self.caller.key_hash.clone();
        self.run(move |db, _| api_key::confirm(db, &key_hash, None)).await
    }

    /// Finds what the parameter of the path names, with a query that takes the tenant and that name. Where there is none, the
    /// client is told so, with the code `missing`.
    pub async fn find<T: Send + 'static>(
        &self,
        find: fn(&mut Db, &str, &str) -> Result<Option<T>, DbError>,
        missing: Code,
        detail: &str,
    ) -> Result<T, Problem> {
        let name = path::param(&self.request)?;
        let found = self.run(move |db, tenant_id| find(db, tenant_id, &name)).await?;
        found.ok_or_else(|| Problem::new(missing, detail))
    }
}

/// An answer as text. One that may have a megabyte is written in the query: there the tenant's lane pays for the time, and no thread that
/// serves other clients.
pub(super) fn written(answer: &impl Serialize) -> String {
    serde_json::to_string(answer).expect("a view always has a JSON text")
}

/// The answer 200 with what was [`written`].
pub(super) fn ok(text: String) -> HttpResponse {
    HttpResponse::Ok().content_type(ContentType::json()).body(text)
}
