//! By this middleware each request gets a trace id (W3C Trace Context), one line in the log, and an answer even when
//! its handler panics.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use actix_web::body::{BoxBody, MessageBody};
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::error::InternalError;
use actix_web::http::header::{HeaderMap, HeaderName, HeaderValue};
use actix_web::middleware::Next;
use actix_web::{Error, HttpMessage, HttpResponse};
use futures_util::FutureExt;

use crate::api::access::{AccessLine, RequestNotes};
use crate::api::error::{self, ApiError};
use crate::api::trace_id::TraceId;
use crate::problem::{Code, Problem};

/// The header that tells the trace id of the present request, on every answer.
pub const X_TRACE_ID: HeaderName = HeaderName::from_static("x-trace-id");

/// The middleware. It puts the [`TraceId`] and the `RequestNotes` into the extensions of the request, gives errors their
/// final form, and logs and counts the request. The metrics are those in the app's data, where there are any.
///
/// # Errors
/// A panic, or an error of another middleware, as an error that holds the finished answer: by then the request is gone,
/// and an answer without its request is an error to actix.
pub async fn middleware(
    request: ServiceRequest,
    next: Next<impl MessageBody + 'static>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let trace_id = TraceId::from_headers(request.headers());
    let notes = RequestNotes::default();
    let line = AccessLine::begin(&request, trace_id.clone(), notes.clone());
    request.extensions_mut().insert(trace_id.clone());
    request.extensions_mut().insert(notes);
    let ended = AssertUnwindSafe(async { next.call(request).await }).catch_unwind().await;
    let error = match ended {
        Ok(Ok(response)) => {
            let mut response = error::finish_error(response, &trace_id);
            mark(response.headers_mut(), &trace_id);
            line.finish(response.status().as_u16(), response.request().match_pattern().as_deref());
            return Ok(response);
        }
        Ok(Err(error)) => error,
        Err(panic) => panicked(&*panic, &trace_id),
    };
    let mut response = error::error_response(&error, &trace_id);
    mark(response.headers_mut(), &trace_id);
    line.finish(response.status().as_u16(), None);
    Err(without_request(error, response))
}

fn mark(headers: &mut HeaderMap, trace_id: &TraceId) {
    headers
        .insert(X_TRACE_ID, HeaderValue::from_str(trace_id.as_str()).expect("hexadecimal digits are a header value"));
}

fn without_request(error: Error, response: HttpResponse) -> Error {
    InternalError::from_response(error, response).into()
}

/// Logs a panic where its trace is still known; the client learns only that it was ours.
fn panicked(panic: &(dyn Any + Send), trace_id: &TraceId) -> Error {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no text");
    log::error!(target: "order_service::fault", trace_id:%, panic = text; "handler panicked");
    let problem = Problem::new(Code::InternalError, "The service failed in a way that it did not expect.");
    ApiError::from(problem).into()
}

#[cfg(test)]
mod tests;
