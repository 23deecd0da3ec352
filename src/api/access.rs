//! The line that is logged for each request, and the metrics that are counted with it: one line, whatever happens to the
//! request, and in it nothing that a client could use to forge another line.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use actix_web::dev::ServiceRequest;
use actix_web::http::Method;
use actix_web::{HttpMessage, HttpRequest, web};

use crate::api::trace_id::TraceId;
use crate::metrics::{CommandOutcome, Metrics};

/// The target of the access log, for `RUST_LOG`.
pub const ACCESS_LOG: &str = "order_service::access";

/// The status in the log of a request that the client left before it was answered, or that a stop cut off. The number
/// is the one of nginx; it is never sent.
const ABANDONED: u16 = 499;

/// The route of what no route matches; the path itself is the client's and is not logged.
const NO_ROUTE: &str = "none";

/// What the handlers know about a request and the log line needs. It lives in the extensions of the request.
#[derive(Clone, Debug, Default)]
pub struct RequestNotes(Rc<RefCell<Notes>>);

#[derive(Clone, Debug, Default)]
struct Notes {
    tenant: Option<String>,
    client: Option<String>,
    command: Option<&'static str>,
    outcome: Option<CommandOutcome>,
    replay: Option<(Duration, Duration)>,
}

impl RequestNotes {
    /// The notes of this request. Without the trace middleware they are kept nowhere.
    pub fn of(request: &HttpRequest) -> RequestNotes {
        request.extensions().get::<RequestNotes>().cloned().unwrap_or_default()
    }

    /// Who asks: the names or ids of the tenant and of its client.
    pub fn caller(&self, tenant: &str, client: &str) {
        let mut notes = self.0.borrow_mut();
        notes.tenant = Some(tenant.to_owned());
        notes.client = Some(client.to_owned());
    }

    /// Which command it is, such as `orders.create`.
    pub fn command(&self, command: &'static str) {
        self.0.borrow_mut().command = Some(command);
    }

    /// How the command ended. A command that was named and ended with a 5xx without an outcome is a fault.
    pub fn outcome(&self, outcome: CommandOutcome) {
        self.0.borrow_mut().outcome = Some(outcome);
    }

    /// How much was left of the replay window when the recorded answer was sent again.
    pub fn replay(&self, left: Duration, window: Duration) {
        self.0.borrow_mut().replay = Some((left, window));
    }
}

/// The line of one request, begun with its head. When it is dropped before [`AccessLine::finish`] it is logged as that of
/// an abandoned request.
pub(super) struct AccessLine {
    started: Instant,
    trace_id: TraceId,
    method: &'static str,
    notes: RequestNotes,
    metrics: Option<web::Data<Metrics>>,
    finished: bool,
}

impl AccessLine {
    pub(super) fn begin(request: &ServiceRequest, trace_id: TraceId, notes: RequestNotes) -> AccessLine {
        let metrics = request.app_data::<web::Data<Metrics>>().cloned();
        let method = known_method(request.method());
        AccessLine { started: Instant::now(), trace_id, method, notes, metrics, finished: false }
    }

    /// Logs and counts the request; `route` is its template, `None` where no route matched.
    pub(super) fn finish(mut self, status: u16, route: Option<&str>) {
        self.write(status, route.unwrap_or(NO_ROUTE));
    }

    fn write(&mut self, status: u16, route: &str) {
        self.finished = true;
        let took = self.started.elapsed();
        let notes = self.notes.0.borrow();
        let fault = (notes.command.is_some() && (500..600).contains(&status)).then_some(CommandOutcome::Fault);
        let outcome = notes.outcome.or(fault);
        if let Some(metrics) = &self.metrics {
            metrics.count_request(self.method, route, status, took);
            if let (Some(command), Some(outcome)) = (notes.command, outcome) {
                metrics.count_command(command, outcome);
            }
            if let Some((left, window)) = notes.replay {
                metrics.count_replay(left, window);
            }
        }
        log::info!(
            target: ACCESS_LOG,
            trace_id = self.trace_id.as_str(),
            tenant = notes.tenant.as_deref().unwrap_or("-"),
            client = notes.client.as_deref().unwrap_or("-"),
            command = notes.command.unwrap_or("-"),
            outcome = outcome.map_or("-", CommandOutcome::as_str),
            status,
            ms = (took.as_secs_f64() * 10_000.0).round() / 10.0,
            method = self.method,
            route;
            "request"
        );
    }
}

impl Drop for AccessLine {
    fn drop(&mut self) {
        if !self.finished {
            self.write(ABANDONED, NO_ROUTE);
        }
    }
}

/// A client may invent methods without end, so that those that HTTP does not know share one name.
fn known_method(method: &Method) -> &'static str {
    let known = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    known.into_iter().find(|known| *known == method.as_str()).unwrap_or("other")
}
