//! The desk: pages at `/desk` for people on duty. They show what the API tells, in words for people, and every decision made
//! here is a command that goes in at [`Service::submit`](crate::commands::Service::submit) like all others.
//!
//! A page is a file with its template beside it. `door` decides who gets in; `queries` holds what only the desk asks.

use actix_web::middleware::DefaultHeaders;
use actix_web::web;

mod act;
mod assets;
mod cases;
mod chart;
mod csv;
mod door;
mod frame;
mod journal;
mod order;
mod orders;
mod overview;
mod queries;
mod sign_in;
mod stuck;
mod timeline;
mod verdict;
mod words;

/// Nothing from elsewhere is loaded, nothing inline is carried out or applied, and no other page can hold this one.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Adds every page of the desk.
pub fn configure(service: &mut web::ServiceConfig) {
    let headers = DefaultHeaders::new()
        .add(("Content-Security-Policy", CONTENT_SECURITY_POLICY))
        .add(("Cache-Control", "private, no-store"))
        .add(("X-Content-Type-Options", "nosniff"))
        .add(("Referrer-Policy", "same-origin"));
    service.service(
        web::scope("/desk")
            .wrap(headers)
            .route("", door::page(overview::show))
            .route("/", door::page(overview::show))
            .route("/stuck", door::page(stuck::show))
            .route("/stuck/retry", door::page(stuck::preview))
            .route("/stuck/retry", door::form(stuck::retry))
            .route("/orders", door::page(orders::show))
            .route("/orders.csv", door::page(orders::download))
            .route("/orders/{orderId}", door::page(order::show))
            .route("/orders/{orderId}/cancel", door::form(act::cancel))
            .route("/operations/{operationId}/retry", door::form(act::retry))
            .route("/operations/{operationId}/resolve", door::form(act::resolve))
            .route("/deliveries/{deliveryId}/resolve", door::form(act::resolve_delivery))
            .route("/journal", door::page(journal::show))
            .route("/sign-in", web::get().to(sign_in::show))
            .route("/sign-in", web::post().to(sign_in::sign_in))
            .route("/sign-out", web::post().to(sign_in::sign_out))
            .route("/assets/{name}", web::get().to(assets::serve))
            .default_service(web::to(door::nothing_here)),
    );
}
