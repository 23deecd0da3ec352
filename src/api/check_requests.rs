//! The route by which an ERP says that sales have changed. It is no command, because it only makes
//! checks due, and a repeated request does no harm.

use actix_web::{HttpResponse, web};
use model::body::{Body, List, Text};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::schemas::{self, SchemaFn, impl_schema, one_of};
use super::http::body;
use super::http::error::{ApiError, problem_of};
use super::http::reader::Reader;
use crate::access::api_key::Scope;
use crate::commands::named_order::MAX_REFERENCE;
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::orders::rows::order_check::queue::{self, Priority};
use crate::orders::verdicts::{self, Checking};
use crate::problem::{Code, Problem};

/// Each reference is a write, for which the request holds a database connection.
const MAX_REFERENCES: usize = 100;

model::body! {
    /// The orders whose sales have changed.
    struct CheckRequest {
        /// The orders to check. Identify each one by the `reference` that the service sent to the
        /// ERP.
        references: List<Text<1, MAX_REFERENCE>, 1, MAX_REFERENCES>,
    }
}

/// Request checks of changed sales orders
///
/// Call this from your ERP when sales orders have changed. The service reads those sales orders
/// from the ERP and compares them with its own orders, however old they are. These checks take
/// priority over routine ones and usually run within a second. With Odoo, they run during the next
/// poll.
///
/// This request doesn't change any order, so it's safe to repeat and doesn't need an
/// `Idempotency-Key`.
#[utoipa::path(
    post,
    path = "/v1/checks",
    operation_id = "checksRequest",
    tag = "ERP",
    request_body(content = CheckRequestSchema, example = json!({"references": ["web/48211"]})),
    responses(
        (status = 202, description = "Checks scheduled.", body = ChecksRequested, example = example),
        RequestChecksErrors,
    ),
    security(("apiKey" = ["checks:write"])),
)]
pub(crate) async fn request_checks(
    reader: Reader,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::ChecksWrite)?;

    let state = &reader.state;
    let config = &state.config;
    let sent = body::read(
        &reader.request,
        payload,
        config.max_body,
        config.body_timeout,
    )
    .await?;
    let sent = model::json::parse(&sent)
        .map_err(|malformed| Problem::new(Code::MalformedRequest, malformed.to_string()))?;
    let CheckRequest { references } = CheckRequest::parse(&sent).map_err(Problem::invalid)?;

    let requested = state
        .write(&reader.caller.tenant_id, move |db, tenant_id| {
            make_due(db, tenant_id, &references)
        })
        .await
        .map_err(|error| problem_of(&reader.request, &error))?;
    Ok(HttpResponse::Accepted().json(requested))
}

error_responses! {
    RequestChecksErrors = Read + [
        Forbidden,
        MalformedRequest,
        InvalidRequest,
        RequestTimeout,
        PayloadTooLarge,
        UnsupportedMediaType,
    ];
}

struct CheckRequestSchema;
impl_schema!(
    CheckRequestSchema,
    schemas::input_name(CheckRequest::SCHEMA),
    |components| components.input_object(CheckRequest::SCHEMA)
);

/// The result of a request for checks.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct ChecksRequested {
    #[schema(schema_with = CHECKING)]
    checking: &'static str,
    /// The references that don't match any order.
    unknown_references: Vec<String>,
}

const CHECKING: SchemaFn = || {
    let doc = "Whether the service can run checks. `interrupted` means that checks have stopped \
               or are behind. The request is kept and goes first. `unsupported` means that the ERP \
               connection doesn't report sales orders, so the request is ignored.";
    one_of(Checking::TEXTS, doc)
};

fn make_due(
    db: &mut Db,
    tenant_id: &TenantId,
    references: &[String],
) -> Result<ChecksRequested, DbError> {
    let checking = verdicts::checking(db, tenant_id)?;

    let unknown_references = if checking == Checking::Unsupported {
        Vec::new()
    } else {
        queue::make_due(db, tenant_id, references, Priority::Requested)?
    };

    Ok(ChecksRequested {
        checking: checking.as_str(),
        unknown_references,
    })
}

fn example() -> Value {
    json!({"checking": "running", "unknownReferences": []})
}
