//! The OpenAPI spec and Swagger UI. The routes are documented in [`crate::api`].

use actix_web::web::{self, Json, ServiceConfig};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::{Modify, OpenApi};
use utoipa_swagger_ui::{Config, SwaggerUi};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Orders",
        description = "An order API that's safe to retry. For a TTL of 7 days, a request with the \
                       same `Idempotency-Key` and payload gets the first response again. The same \
                       key with a different payload gets 409 `IdempotencyKeyConflict`.\n\n\
                       To try it, choose **Authorize** and enter `alice-token`, then create an \
                       order twice with the same key, and poll its operation.",
    ),
    // Swagger UI shows the routes in the order of their tags.
    tags((name = "orders"), (name = "operations"), (name = "erp")),
    paths(crate::api::create_order, crate::api::get_operation, crate::api::list_sales_orders),
    modifiers(&BearerToken),
    security(("token" = [])),
)]
struct Spec;

/// Serves Swagger UI at `/docs/`, and the spec at `/openapi.json`.
pub fn configure(config: &mut ServiceConfig) {
    config
        // Each load gets its own spec, so that the example has an unused key.
        .route(
            "/openapi.json",
            web::get().to(async || Json(Spec::openapi())),
        )
        .service(web::redirect("/docs", "/docs/"))
        .service(SwaggerUi::new("/docs/{_:.*}").config(Config::from("/openapi.json")));
}

/// Declares the security scheme that the routes refer to. utoipa has no attribute for this.
struct BearerToken;

impl Modify for BearerToken {
    fn modify(&self, spec: &mut utoipa::openapi::OpenApi) {
        let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let components = spec.components.get_or_insert_default();
        components.add_security_scheme("token", scheme);
    }
}
