//! Serves Swagger UI.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use actix_web::http::header::{CONTENT_SECURITY_POLICY, ContentEncoding};
use actix_web::web::{Bytes, Data, Redirect};
use actix_web::{HttpResponse, web};

use super::http::error::ApiError;
use super::openapi::serve::EncodedSpec;
use crate::problem::{Code, Problem};

/// Registers Swagger UI at `/docs/`, the redirects to it, and the cache of the spec.
pub(super) fn configure(config: &mut web::ServiceConfig) {
    config
        .app_data(Data::new(OnceLock::<EncodedSpec>::new()))
        .route("/", web::get().to(async || Redirect::to("/docs/")))
        .route(
            "/docs",
            web::get().to(async || Redirect::to("/docs/").permanent()),
        )
        .route(
            "/docs/swagger-initializer.js",
            web::get().to(swagger_initializer),
        )
        .route("/docs/{file:.*}", web::get().to(swagger_file));
}

async fn swagger_initializer() -> HttpResponse {
    HttpResponse::Ok()
        .content_type("text/javascript")
        .body(include_str!("openapi/swagger-initializer.js"))
}

/// Serves a static file of Swagger UI. The crate's own actix service would copy the file, up to
/// 1.5 MB, for every request.
async fn swagger_file(name: web::Path<String>) -> Result<HttpResponse, ApiError> {
    let config = Arc::new(utoipa_swagger_ui::Config::from("/openapi.json"));
    let file =
        utoipa_swagger_ui::serve(&name, config).expect("the configuration serializes to JSON");
    let file =
        file.ok_or_else(|| Problem::new(Code::RouteNotFound, "Swagger UI has no such file."))?;
    let bytes = match file.bytes {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => Bytes::from(bytes),
    };

    // Swagger UI holds an API key, so another site must not frame it and trick its user into a click.
    let mut response = HttpResponse::Ok();
    response.insert_header((CONTENT_SECURITY_POLICY, "frame-ancestors 'none'"));
    if file.gzpipped {
        response.insert_header(ContentEncoding::Gzip);
    }
    Ok(response.content_type(file.content_type).body(bytes))
}
