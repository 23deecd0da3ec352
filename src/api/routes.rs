//! The route list, from which both the router and the OpenAPI spec are built.

use std::collections::BTreeMap;

use actix_web::http::Method;
use actix_web::http::header::{ALLOW, CACHE_CONTROL, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use actix_web::middleware::DefaultHeaders;
use actix_web::{FromRequest, Handler, HttpRequest, HttpResponse, Responder, Route, guard, web};
use utoipa::OpenApi;
use utoipa::openapi::HttpMethod;

use super::http::error::{ApiError, problem_response};
use super::{
    cancellations, check_requests, checks, connections, docs, health, history, issues, messages,
    openapi, operations, orders, payments, policy, refunds, reservations, shipments, shops, stock,
};
use crate::commands::Command;
use crate::commands::put_order::PutOrder;
use crate::problem::{Code, Problem};

/// Gives each handler to both the router and the spec. They take its method and path from its
/// `#[utoipa::path]` annotation, which utoipa turns into a type named `__path_<handler>`.
macro_rules! routes {
    ($($($segment:ident)::+),+ $(,)?) => {
        #[derive(OpenApi)]
        #[openapi(paths($($($segment)::+),+))]
        pub(super) struct Routes;

        fn endpoints() -> Vec<Endpoint> {
            vec![$(endpoint!([] $($segment)::+)),+]
        }
    };
}

/// Separates a handler's name from its modules, in order to name its annotation's type.
macro_rules! endpoint {
    ([$($module:ident)*] $handler:ident) => {
        pastey::paste!(Endpoint::new::<$($module::)*[<__path_ $handler>], _>($($module::)*$handler))
    };
    ([$($module:ident)*] $next:ident::$($rest:tt)+) => {
        endpoint!([$($module)* $next] $($rest)+)
    };
}

routes![
    orders::create::create_order,
    orders::list::list_orders,
    orders::edit::put_order,
    orders::get::get_order,
    orders::lifecycle::cancel_order,
    orders::lifecycle::hold_order,
    orders::lifecycle::release_order,
    orders::lifecycle::reopen_order,
    orders::lifecycle::fulfil_order,
    history::get_order_history,
    checks::get_order_check,
    check_requests::request_checks,
    cancellations::create_cancellation,
    operations::list::list_operations,
    operations::get::get_operation,
    operations::resolution::retry_operation,
    operations::resolution::resolve_operation,
    payments::create_payment,
    payments::get_payment,
    payments::reverse_payment,
    payments::create_reversal,
    refunds::create_refund,
    refunds::get_refund,
    refunds::list_refunds,
    refunds::withdraw_refund,
    refunds::return_refund,
    shipments::create_shipment,
    shipments::track_shipment,
    shipments::get_shipment,
    stock::put_stock,
    stock::get_stock,
    stock::put_stock_levels,
    stock::list_stock,
    reservations::create_reservation,
    reservations::get_reservation,
    reservations::release_reservation,
    messages::send_message,
    messages::get_message,
    issues::list_issues,
    issues::resolve_issue,
    connections::list_connections,
    shops::receive,
    policy::get_policy,
    health::liveness,
    health::readiness,
    openapi::serve::get_spec,
];

/// Registers the API and Swagger UI. An unknown path gets a 404 problem, and an unsupported method
/// a 405 problem with `Allow`.
///
/// Responses have `Cache-Control: no-store` unless their handler sets that header. Otherwise a
/// caching proxy could return a stale operation, or return orders to a caller without an API key.
pub fn configure(config: &mut web::ServiceConfig) {
    let mut by_path: BTreeMap<String, Vec<Endpoint>> = BTreeMap::new();
    for endpoint in endpoints() {
        by_path
            .entry(endpoint.path.clone())
            .or_default()
            .push(endpoint);
    }
    for (path, endpoints) in by_path {
        let allow = allow_header(&endpoints);
        let fallback =
            move |request: HttpRequest| std::future::ready(method_not_allowed(&request, &allow));
        let mut resource = web::resource(&path).default_service(web::to(fallback));

        let serves = |method| endpoints.iter().any(|endpoint| endpoint.method == method);
        if serves(Method::GET) && (serves(Method::POST) || serves(Method::PUT)) {
            let mut redirected = web::get().guard(guard::fn_guard(may_be_redirected_command));

            // Many clients send a key with every request, and must still be able to read an order.
            if path == PutOrder::SPEC.route {
                redirected = redirected.guard(guard::fn_guard(has_precondition_of_put));
            }
            resource = resource.route(redirected.to(reject_redirected_command));
        }

        let resource = endpoints.into_iter().fold(resource, |resource, endpoint| {
            resource.route(endpoint.route)
        });

        let no_store = DefaultHeaders::new().add((CACHE_CONTROL, "no-store"));
        config.service(resource.wrap(no_store));
    }
    docs::configure(config);
    config.default_service(web::to(not_found));
}

/// The method and path template of every route. Each `GET` route also serves `HEAD`.
#[must_use]
pub fn list() -> Vec<(Method, String)> {
    endpoints()
        .into_iter()
        .map(|endpoint| (endpoint.method, endpoint.path))
        .collect()
}

struct Endpoint {
    method: Method,
    path: String,
    route: Route,
}

impl Endpoint {
    fn new<Annotation: utoipa::Path, Args: FromRequest + 'static>(
        handler: impl Handler<Args, Output: Responder + 'static>,
    ) -> Endpoint {
        let path = Annotation::path();
        let get_or_head = guard::Any(guard::Get()).or(guard::Head());
        let (method, route) = match Annotation::methods()[..] {
            [HttpMethod::Get] => (Method::GET, web::route().guard(get_or_head)),
            [HttpMethod::Post] => (Method::POST, web::post()),
            [HttpMethod::Put] => (Method::PUT, web::put()),
            _ => panic!("a handler of {path} must have one method: GET, POST or PUT"),
        };

        Endpoint {
            method,
            path,
            route: route.to(handler),
        }
    }
}

fn allow_header(endpoints: &[Endpoint]) -> String {
    let methods = endpoints
        .iter()
        .map(|endpoint| match endpoint.method.as_str() {
            "GET" => "GET, HEAD",
            other => other,
        });
    methods.collect::<Vec<_>>().join(", ")
}

fn method_not_allowed(request: &HttpRequest, allow: &str) -> HttpResponse {
    let problem = Problem::new(
        Code::MethodNotAllowed,
        format!("This path supports {allow}."),
    );
    let mut response = problem_response(request, &problem, None);
    let allow = HeaderValue::from_str(allow).expect("method names are valid in a header");
    response.headers_mut().insert(ALLOW, allow);
    response
}

/// After a 301 or 302, most clients turn a POST into a GET, and some a PUT too. It keeps its
/// `Idempotency-Key`, but may lose its `Content-Type`. No command has a query.
fn may_be_redirected_command(request: &guard::GuardContext<'_>) -> bool {
    let head = request.head();
    head.headers().contains_key("idempotency-key") && head.uri.query().is_none_or(str::is_empty)
}

/// A read revalidates with an `ETag`, so it has no use for `If-Match` or `If-None-Match: *`.
fn has_precondition_of_put(request: &guard::GuardContext<'_>) -> bool {
    let headers = request.head().headers();
    headers.contains_key(IF_MATCH) || headers.get(IF_NONE_MATCH).is_some_and(|tag| tag == "*")
}

/// The shop would take the 200 of a read for the success of its command.
async fn reject_redirected_command() -> Result<HttpResponse, ApiError> {
    let detail = "This GET has an Idempotency-Key, so a redirect may have turned a POST or PUT into \
        it. Nothing was changed: send the command to the final URL. To read, omit that header.";
    Err(Problem::new(Code::InvalidParameter, detail).into())
}

async fn not_found(request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let detail = format!("No route matches the path {:.200}.", request.path());
    Err(Problem::new(Code::RouteNotFound, detail).into())
}
