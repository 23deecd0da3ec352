//! Keeps the desk's links under a gateway's path prefix, so that no template has to know of it.

use actix_web::Error;
use actix_web::body::{BoxBody, MessageBody};
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::CONTENT_TYPE;
use actix_web::middleware::Next;
use order_service::api::http::prefix;

/// Adds the request's prefix, if it has one, to the links of an HTML response.
pub async fn middleware(
    request: ServiceRequest,
    next: Next<impl MessageBody + 'static>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let response = next.call(request).await?.map_into_boxed_body();
    let is_html = response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    if !is_html {
        return Ok(response);
    }

    let Some(prefix) = prefix::of(response.request()).map(str::to_owned) else {
        return Ok(response);
    };
    Ok(response.map_body(|_, body| match body.try_into_bytes() {
        Ok(page) => BoxBody::new(add_to_links(&String::from_utf8_lossy(&page), &prefix)),
        Err(stream) => stream,
    }))
}

/// Templates escape the quotes in data, so only their own attributes match.
fn add_to_links(page: &str, prefix: &str) -> String {
    ["href", "src", "action"]
        .into_iter()
        .fold(page.to_owned(), |page, attribute| {
            page.replace(
                &format!("{attribute}=\"/"),
                &format!("{attribute}=\"{prefix}/"),
            )
        })
}
