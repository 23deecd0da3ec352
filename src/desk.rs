//! The desk: the operator UI at `/desk`. It shows the same data as the API, and every action is a
//! command that goes through [`Service::submit`](crate::commands::Service::submit).
//!
//! Each page is a module with an Askama template beside it. `request` authenticates, and `queries`
//! holds the queries that only the desk needs.

use actix_web::middleware::DefaultHeaders;
use actix_web::web;

mod actions;
mod assets;
mod audit_log;
mod cases;
mod chart;
mod csv;
mod display;
mod layout;
mod order;
mod orders;
mod overview;
mod queries;
mod request;
mod retry_safety;
mod sign_in;
mod stuck;
mod timeline;

/// Allows no external resources, no inline scripts or styles, and no framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Registers the desk's routes.
pub fn configure(service: &mut web::ServiceConfig) {
    let headers = DefaultHeaders::new()
        .add(("Content-Security-Policy", CONTENT_SECURITY_POLICY))
        .add(("Cache-Control", "private, no-store"))
        .add(("X-Content-Type-Options", "nosniff"))
        .add(("Referrer-Policy", "same-origin"));
    service.service(
        web::scope("/desk")
            .wrap(headers)
            .route("", request::page(overview::show))
            .route("/", request::page(overview::show))
            .route("/stuck", request::page(stuck::show))
            .route("/stuck/retry", request::page(stuck::preview))
            .route("/stuck/retry", request::form(stuck::retry))
            .route("/orders", request::page(orders::show))
            .route("/orders.csv", request::page(orders::download))
            .route("/orders/{orderId}", request::page(order::show))
            .route("/orders/{orderId}/cancel", request::form(actions::cancel))
            .route("/operations/{operationId}/retry", request::form(actions::retry))
            .route("/operations/{operationId}/resolve", request::form(actions::resolve))
            .route("/deliveries/{deliveryId}/resolve", request::form(actions::resolve_delivery))
            .route("/journal", request::page(audit_log::show))
            .route("/sign-in", web::get().to(sign_in::show))
            .route("/sign-in", web::post().to(sign_in::sign_in))
            .route("/sign-out", web::post().to(sign_in::sign_out))
            .route("/assets/{name}", web::get().to(assets::serve))
            .default_service(web::to(request::not_found)),
    );
}
