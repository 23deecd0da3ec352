//! The desk: the web interface for operators at `/desk`.
//!
//! It shows the same data as the API, and every action is a command that goes through
//! [`Service::submit`](order_service::commands::Service::submit).
//!
//! Each page is a module with an Askama template in `templates`. `request` authenticates requests,
//! `command` submits forms and `queries` contains the queries that only the desk needs.

use actix_web::middleware::{DefaultHeaders, from_fn};
use actix_web::web;

mod actions;
mod address;
mod amount;
mod assets;
mod audit_log;
mod badge;
mod books;
mod chart;
mod check;
mod command;
mod connections;
mod differences;
mod display;
mod forecast;
mod issues;
mod layout;
mod links;
mod manual_money;
mod mapping;
mod message;
mod money;
mod money_form;
mod new_product;
mod order;
mod orders;
mod overview;
mod prefix;
mod queries;
mod refusal;
mod remote;
mod request;
mod sign_in;
mod statement;
mod system_names;
mod table;
mod timeline;
mod totals;
mod typed;
mod unbooked;

pub use sign_in::provider::Provider;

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
            .wrap(from_fn(prefix::middleware))
            .wrap(headers)
            .route("", request::page(overview::show))
            .route("/", request::page(overview::show))
            .route("/back", request::form(refusal::go_back))
            .route("/issues", request::page(issues::show))
            .route("/issues", request::form(issues::bulk::preview))
            .route("/issues/apply", request::form(issues::bulk::apply))
            .route("/orders", request::page(orders::show))
            .route("/unbooked", request::page(unbooked::show))
            .route("/unbooked.csv", request::page(unbooked::download))
            .route("/unbooked.xlsx", request::page(unbooked::download))
            .route("/statement", request::page(statement::show))
            .route("/statement/orders", request::page(statement::orders::show))
            .route("/statement.csv", request::page(statement::export::download))
            .route(
                "/statement.xlsx",
                request::page(statement::export::download),
            )
            .route("/differences.csv", request::page(differences::download))
            .route("/differences.xlsx", request::page(differences::download))
            .route("/orders.csv", request::page(orders::export::download))
            .route("/orders.xlsx", request::page(orders::export::download))
            .route("/orders/{orderId}", request::page(order::show))
            .route("/orders/{orderId}/erp", request::page(links::open_in_erp))
            .route("/orders/{orderId}/address", request::page(address::edit))
            .route("/orders/{orderId}/address", request::form(address::save))
            .route(
                "/orders/{orderId}/answer",
                request::form(actions::correct_answer),
            )
            .route("/orders/{orderId}/cancel", request::form(actions::cancel))
            .route("/orders/{orderId}/money", request::form(money::record))
            .route(
                "/orders/{orderId}/money/review",
                request::form(money::review),
            )
            .route(
                "/refunds/{refundId}/return",
                request::form(actions::record_return),
            )
            .route(
                "/operations/{operationId}/retry",
                request::form(actions::retry),
            )
            .route(
                "/operations/{operationId}/resolve",
                request::form(actions::resolve),
            )
            .route(
                "/issues/{issueId}/resolve",
                request::form(actions::resolve_issue),
            )
            .route("/messages/{messageId}", request::page(message::show))
            .route("/mappings", request::page(mapping::list))
            .route("/mappings", request::form(mapping::save))
            .route("/mappings/edit", request::page(mapping::edit))
            .route("/products", request::form(new_product::create))
            .route("/products/new", request::page(new_product::show))
            .route("/connections", request::page(connections::show))
            .route("/connections", request::form(connections::test))
            .route("/connections/pause", request::form(connections::pause))
            .route("/audit-log", request::page(audit_log::show))
            .route("/sign-in", web::get().to(sign_in::show))
            .route("/sign-in", web::post().to(sign_in::sign_in))
            .route(
                "/sign-in/provider",
                web::get().to(sign_in::single_sign_on::begin),
            )
            .route(
                "/sign-in/callback",
                web::get().to(sign_in::single_sign_on::complete),
            )
            .route("/sign-out", web::post().to(sign_in::sign_out))
            .route("/assets/{name}", web::get().to(assets::serve))
            .default_service(web::to(request::not_found)),
    );
}
