//! Redirects the desk's deprecated paths, which bookmarks and open pages still have.

use actix_web::http::Uri;
use actix_web::http::header::LOCATION;
use actix_web::{HttpRequest, HttpResponse, web};

use crate::renamed::ROUTES;

/// Registers the redirects, within the scope `/desk`.
pub fn configure(desk: &mut web::ServiceConfig) {
    for route in ROUTES {
        let Some(old_path) = route.old.strip_prefix("/desk") else {
            continue;
        };

        let new_template = route.new;
        let handler =
            move |request: HttpRequest| std::future::ready(redirect(request.uri(), new_template));
        desk.route(old_path, web::to(handler));
    }
}

/// The status is 308, after which a browser submits a form again with its fields.
fn redirect(old: &Uri, new_template: &str) -> HttpResponse {
    let mut segments = Vec::new();
    for (new_segment, old_segment) in new_template.split('/').zip(old.path().split('/')) {
        let is_parameter = new_segment.starts_with('{');
        segments.push(if is_parameter {
            old_segment
        } else {
            new_segment
        });
    }

    let path = segments.join("/");
    let location = match old.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };

    HttpResponse::PermanentRedirect()
        .insert_header((LOCATION, location))
        .finish()
}
