//! Serves the OpenAPI spec and Swagger UI.

use std::borrow::Cow;
use std::io::Write;
use std::sync::{Arc, OnceLock};

use actix_web::http::header::{AcceptEncoding, ContentEncoding, ContentType, Encoding, VARY};
use actix_web::web::{Bytes, Data, Redirect};
use actix_web::{HttpMessage, HttpRequest, HttpResponse, web};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::error::ApiError;
use super::openapi;
use super::state::AppState;
use crate::config::Config;
use crate::problem::{Code, Problem};

/// Registers Swagger UI at `/docs/`, the redirects to it, and the cache that [`get_spec`] needs.
pub(super) fn configure(config: &mut web::ServiceConfig) {
    config
        .app_data(Data::new(OnceLock::<EncodedSpec>::new()))
        .route("/", web::get().to(async || Redirect::to("/docs/")))
        .route("/docs", web::get().to(async || Redirect::to("/docs/").permanent()))
        .route("/docs/swagger-initializer.js", web::get().to(swagger_initializer))
        .route("/docs/{file:.*}", web::get().to(swagger_file));
}

/// Get this OpenAPI spec
///
/// The spec states the TTL and the other durations that this server is configured with. It is
/// compressed if the request accepts gzip. Swagger UI shows it at `/docs/`.
#[utoipa::path(
    get,
    path = "/openapi.json",
    operation_id = "serviceContract",
    tag = "service",
    responses((
        status = 200,
        description = "An OpenAPI 3.1 document.",
        body = Object,
        example = json!({"openapi": "3.1.0"}),
    )),
    security(()),
)]
pub async fn get_spec(app: Data<AppState>, cache: Data<OnceLock<EncodedSpec>>, request: HttpRequest) -> HttpResponse {
    let spec = cache.get_or_init(|| EncodedSpec::new(&app.config));
    let mut response = HttpResponse::Ok();
    response.content_type(ContentType::json()).insert_header((VARY, "Accept-Encoding"));
    if accepts_gzip(&request) {
        response.insert_header(ContentEncoding::Gzip).body(spec.gzip.clone())
    } else {
        response.body(spec.identity.clone())
    }
}

/// The spec, serialized and compressed once per worker.
pub struct EncodedSpec {
    identity: Bytes,
    gzip: Bytes,
}

impl EncodedSpec {
    fn new(config: &Config) -> EncodedSpec {
        let json = openapi::spec(config).to_string();
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let gzip = encoder.write_all(json.as_bytes()).and_then(|()| encoder.finish());
        EncodedSpec { identity: json.into(), gzip: gzip.expect("writing to a Vec cannot fail").into() }
    }
}

fn accepts_gzip(request: &HttpRequest) -> bool {
    let supported = [Encoding::gzip(), Encoding::identity()];
    let chosen = request.get_header::<AcceptEncoding>().and_then(|accepted| accepted.negotiate(supported.iter()));
    chosen == Some(Encoding::gzip())
}

async fn swagger_initializer() -> HttpResponse {
    HttpResponse::Ok().content_type("text/javascript").body(include_str!("openapi/swagger-initializer.js"))
}

/// Serves a static file of Swagger UI. The crate's own actix service would copy the file, up to
/// 1.5 MB, for every request.
async fn swagger_file(name: web::Path<String>) -> Result<HttpResponse, ApiError> {
    let config = Arc::new(utoipa_swagger_ui::Config::from("/openapi.json"));
    let file = utoipa_swagger_ui::serve(&name, config).expect("the configuration serializes to JSON");
    let file = file.ok_or_else(|| Problem::new(Code::RouteNotFound, "Swagger UI has no such file."))?;
    let bytes = match file.bytes {
        Cow::Borrowed(bytes) => Bytes::from_static(bytes),
        Cow::Owned(bytes) => Bytes::from(bytes),
    };
    let mut response = HttpResponse::Ok();
    if file.gzpipped {
        response.insert_header(ContentEncoding::Gzip);
    }
    Ok(response.content_type(file.content_type).body(bytes))
}
