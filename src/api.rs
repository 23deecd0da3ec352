//! The edge: HTTP in, HTTP out. The routes come from the list of commands and from `READS`; only the address for shops and Swagger UI are
//! added by hand.

use std::collections::BTreeMap;

use actix_web::http::Method;
use actix_web::{HttpRequest, HttpResponse, Route, web};

use crate::commands::{Command, CommandVisitor, visit_commands};
use crate::problem::{Code, Problem};
use error::ApiError;
use read::Read;

mod accept;
mod access;
pub(crate) mod body;
mod caller;
mod commands;
mod connections;
pub mod document;
mod error;
mod health;
mod history;
mod limit;
mod messages;
mod operations;
mod orders;
pub mod outgoing;
pub(crate) mod page;
pub(crate) mod path;
mod payments;
mod policy;
mod prefer;
mod read;
mod refunds;
mod reservations;
pub mod server;
mod shipments;
mod shops;
mod socket;
mod state;
mod stock;
mod stuck;
pub mod trace;
pub mod trace_id;
mod turns;
mod unread;
mod watch;

pub use caller::caller_is;
pub use state::AppState;

/// Every read of the service. A new read is its file and its line here; the contract document is made of this list too.
static READS: &[&Read] = &[
    &orders::LIST,
    &orders::GET,
    &history::GET,
    &payments::GET,
    &refunds::GET,
    &shipments::GET,
    &messages::GET,
    &stock::GET,
    &reservations::GET,
    &operations::LIST,
    &operations::GET,
    &stuck::LIST,
    &connections::LIST,
    &policy::GET,
    &health::ALIVE,
    &health::READY,
    &document::GET,
];

/// Adds every route of the service.
pub fn configure(service: &mut web::ServiceConfig) {
    Routes::all().install(service);
    let shop = web::resource("/v1/shops/{path}").route(web::post().to(shops::receive));
    service.service(shop.default_service(web::to(async |request: HttpRequest| wrong_method(&request, "POST"))));
    document::configure_swagger_ui(service);
    service.default_service(web::to(nothing_here));
}

/// The routes by path, so that a wrong method can be answered with the right ones.
#[derive(Default)]
struct Routes(BTreeMap<&'static str, Vec<(Method, Route)>>);

impl Routes {
    fn all() -> Routes {
        let mut routes = Routes::default();
        visit_commands(&mut routes);
        for read in READS {
            routes.read(read);
        }
        routes
    }

    fn read(&mut self, read: &Read) {
        let methods = self.0.entry(read.path).or_default();
        methods.extend([Method::GET, Method::HEAD].map(|method| (method.clone(), (read.route)(read).method(method))));
    }

    fn install(self, service: &mut web::ServiceConfig) {
        for (path, routes) in self.0 {
            let allow = routes.iter().map(|(method, _)| method.as_str()).collect::<Vec<_>>().join(", ");
            let resource = routes.into_iter().fold(web::resource(path), |resource, (_, route)| resource.route(route));
            service.service(resource.default_service(web::to(move |request: HttpRequest| {
                let allow = allow.clone();
                async move { wrong_method(&request, &allow) }
            })));
        }
    }
}

impl CommandVisitor for Routes {
    fn visit<C: Command + Clone>(&mut self) {
        let method = match C::SPEC.method {
            crate::commands::Method::Post => Method::POST,
            crate::commands::Method::Put => Method::PUT,
        };
        let route = web::route().method(method.clone()).to(commands::handle::<C>);
        self.0.entry(C::SPEC.route).or_default().push((method, route));
    }
}

/// The routes of the service, method and path; Swagger UI is none of them.
#[must_use]
pub fn routes() -> Vec<(String, &'static str)> {
    let routes = Routes::all().0;
    let pairs = routes.iter().flat_map(|(path, routes)| routes.iter().map(|(method, _)| (method.to_string(), *path)));
    pairs.collect()
}

async fn nothing_here() -> Result<HttpResponse, ApiError> {
    Err(Problem::new(Code::RouteNotFound, "This service has no such path.").into())
}

fn wrong_method(request: &HttpRequest, allow: &str) -> HttpResponse {
    let problem = Problem::new(Code::MethodNotAllowed, format!("This path knows {allow}."));
    let mut response = error::problem_response(request, &problem, None);
    if let Ok(value) = actix_web::http::header::HeaderValue::from_str(allow) {
        response.headers_mut().insert(actix_web::http::header::ALLOW, value);
    }
    response
}
