//! Submits a form as a command. The command checks its scope and writes the audit log, and the
//! form's idempotency key gives a double click one effect.

use order_service::commands::if_unchanged::{self, IfUnchanged};
use order_service::commands::resolution::OPERATION_ID;
use order_service::commands::resolve_issue::{ISSUE_ID, ResolveIssue};
use order_service::commands::resolve_operation::ResolveOperation;
use order_service::commands::retry_operation::RetryOperation;
use order_service::commands::{Command, CommandRequest, Forecast, Step};
use order_service::id::{OperationId, OrderId};
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::StoredResponse;
use order_service::problem::{Code, Problem};
use serde_json::{Map, Value};

use super::request::DeskContext;

/// A JSON object of the non-empty `fields`.
pub fn object(fields: &[(&str, &str)]) -> Map<String, Value> {
    let filled = fields.iter().filter(|(_, value)| !value.is_empty());
    filled
        .map(|(name, value)| ((*name).to_owned(), Value::from(*value)))
        .collect()
}

/// A request with this body, and a path parameter if the command has one.
pub fn request(parameter: Option<(&str, &str)>, body: Map<String, Value>) -> CommandRequest {
    CommandRequest {
        parameters: parameter
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        body: Value::Object(body).to_string().into(),
        ..CommandRequest::default()
    }
}

/// Submits a command under `key`. Its rejection is an error too.
pub async fn submit<C: Command + Clone>(
    context: &DeskContext,
    key: &str,
    request: CommandRequest,
) -> Result<(), Problem> {
    let key = IdempotencyKey::from_headers(&[key.as_bytes()])?;
    let request = CommandRequest {
        trace_id: context.trace_id(),
        ..request
    };
    let response = context
        .state
        .service
        .submit::<C>(&context.who, &key, request)
        .await?
        .into_stored_response()?;
    match response.rejection() {
        None => Ok(()),
        Some(problem) if problem.code == Code::InvalidRequest => {
            Err(Problem::new(problem.code, violations(&response)))
        }
        Some(problem) => Err(problem),
    }
}

/// Submits a form of an order's page, unless the order has changed since that page was rendered.
pub async fn submit_as_seen<C: Command + Clone>(
    context: &DeskContext,
    request: CommandRequest,
) -> Result<(), Problem> {
    let request = if_unchanged::on_condition(request, context.field("seen"));
    submit::<IfUnchanged<C>>(context, context.field("key"), request).await
}

/// A validation error, with the name of its field.
fn describe_violation(pointer: &str, message: &str) -> Option<String> {
    let mut parts = pointer.rsplit('/');
    let field = parts.find(|part| part.parse::<usize>().is_err())?;
    Some(format!("Check the '{field}' field. {message}"))
}

/// The validation errors of a response, each with the name of its field.
fn violations(response: &StoredResponse) -> String {
    let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
    let describe = |violation: &Value| {
        describe_violation(
            violation["pointer"].as_str()?,
            violation["message"].as_str()?,
        )
    };
    body["details"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(describe)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Prepares a command for [`rehearse`].
pub async fn step<C: Command + Clone>(
    context: &DeskContext,
    request: CommandRequest,
) -> Result<Step, Problem> {
    let request = CommandRequest {
        trace_id: context.trace_id(),
        ..request
    };
    context.state.service.step::<C>(&context.who, request).await
}

/// Finds out what commands would do to an order, and changes nothing.
pub async fn rehearse<T: Send + 'static>(
    context: &DeskContext,
    order_id: Option<OrderId>,
    steps: Vec<Step>,
    describe: impl Fn(&Forecast<'_>) -> T + Send + 'static,
) -> Result<Vec<Result<Option<T>, Problem>>, Problem> {
    let service = &context.state.service;
    let outcomes = service
        .rehearse(&context.who.tenant_id, order_id, steps, describe)
        .await
        .map_err(|error| error.problem(&context.trace_id()))?;

    Ok(outcomes
        .into_iter()
        .map(|outcome| outcome.map_err(in_plain_words))
        .collect())
}

fn in_plain_words(problem: Problem) -> Problem {
    let violations: Vec<String> = problem
        .details
        .iter()
        .filter_map(|one| describe_violation(&one.pointer, &one.message))
        .collect();
    if violations.is_empty() {
        return problem;
    }
    Problem::new(problem.code, violations.join(" "))
}

/// The command for an operator's decision about an issue. It can be submitted or rehearsed.
pub enum Decision {
    Retry(CommandRequest),
    ResolveOperation(CommandRequest),
    ResolveIssue(CommandRequest),
}

impl Decision {
    /// Retries an operation, but only if it has needed attention `since` that time. The advice that
    /// the operator saw does not hold after another attempt.
    pub fn retry(context: &DeskContext, operation_id: &OperationId, since: &str) -> Decision {
        let body = object(&[("reason", context.field("reason")), ("since", since)]);
        Decision::Retry(request(Some((OPERATION_ID, operation_id)), body))
    }

    /// Resolves an operation as `delivered` or `abandoned`, unless the form's order has changed.
    pub fn resolve(context: &DeskContext, operation_id: &OperationId, outcome: &str) -> Decision {
        let body = object(&[
            ("outcome", outcome),
            ("erpReference", context.field("erpReference")),
            ("reason", context.field("reason")),
        ]);
        let request = request(Some((OPERATION_ID, operation_id)), body);
        Decision::ResolveOperation(if_unchanged::on_condition(request, context.field("seen")))
    }

    /// Resolves an issue with `again`, `take`, `done`, `accept` or `answer`. Unless `seen` is empty,
    /// the issue must still have that tag.
    pub fn resolve_issue(
        context: &DeskContext,
        issue_id: &str,
        outcome: &str,
        seen: &str,
    ) -> Decision {
        let body = object(&[
            ("outcome", outcome),
            ("answer", context.field("answer")),
            ("reason", context.field("reason")),
        ]);
        let request = request(Some((ISSUE_ID, issue_id)), body);
        Decision::ResolveIssue(if_unchanged::on_condition(request, seen))
    }

    pub async fn submit(self, context: &DeskContext, key: &str) -> Result<(), Problem> {
        match self {
            Decision::Retry(request) => submit::<RetryOperation>(context, key, request).await,
            Decision::ResolveOperation(request) => {
                submit::<IfUnchanged<ResolveOperation>>(context, key, request).await
            }
            Decision::ResolveIssue(request) => {
                submit::<IfUnchanged<ResolveIssue>>(context, key, request).await
            }
        }
    }

    pub async fn step(self, context: &DeskContext) -> Result<Step, Problem> {
        match self {
            Decision::Retry(request) => step::<RetryOperation>(context, request).await,
            Decision::ResolveOperation(request) => {
                step::<IfUnchanged<ResolveOperation>>(context, request).await
            }
            Decision::ResolveIssue(request) => {
                step::<IfUnchanged<ResolveIssue>>(context, request).await
            }
        }
    }
}

/// The key of one of a form's several commands.
pub fn key_for(context: &DeskContext, id: &str) -> String {
    format!("{}.{id}", context.field("key"))
}

/// Whether one of a form's several commands was executed or had become unnecessary.
///
/// # Errors
/// If the failure would be the same for the form's other commands.
pub fn is_done_or_unnecessary(result: Result<(), Problem>) -> Result<bool, Problem> {
    match result {
        Ok(()) => Ok(true),
        Err(problem) if is_already_resolved(&problem) => Ok(true),
        Err(problem) if matches!(problem.status(), 404 | 409 | 412) => Ok(false),
        Err(problem) => Err(problem),
    }
}

/// Whether a decision was rejected because another operator or another decision was first.
pub fn is_already_resolved(problem: &Problem) -> bool {
    matches!(
        problem.code,
        Code::OperationNotUnresolved | Code::IssueNotOpen
    )
}
