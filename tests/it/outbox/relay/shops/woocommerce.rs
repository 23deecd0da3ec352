//! A fake WooCommerce REST API with one order. Like the real one, it does not deduplicate
//! shipments. Its host blocks every method but GET and POST.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use support::erp::{Request, http_response};
use support::scripted::Behaviour;

/// What the shop has.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent quirks")]
pub struct Woocommerce {
    /// Its order.
    pub order: Value,
    /// The lists of the order that this shop has, by the last part of their paths.
    pub lists: BTreeMap<&'static str, Vec<Value>>,
    /// Whether its table of orders cannot be read.
    pub is_ill: bool,
    /// Whether it cannot save an order.
    pub only_reads: bool,
    /// Whether it puts its fulfillments into an object, as the first versions with them do.
    pub wraps: bool,
    /// Whether its host removes the `Authorization` header.
    pub needs_key_in_url: bool,
    /// Whether the key has only the permission Read.
    pub has_read_key: bool,
    made: u32,
}

/// The parts of the path behind `/orders/`: the order, a list, an entry.
fn parts(request: &Request) -> Vec<&str> {
    let path = request.path.split('?').next().unwrap_or_default();
    path.split_once("/orders/")
        .map_or_default(|(_, rest)| rest.split('/').collect())
}

/// What WordPress makes of the request. A POST to an order or an entry updates it.
fn method(request: &Request) -> &str {
    match (request.method.as_str(), parts(request).len()) {
        ("POST", _) if request.path.ends_with("_method=DELETE") => "DELETE",
        ("POST", 1 | 3) => "PUT",
        (method, _) => method,
    }
}

impl Behaviour for Woocommerce {
    fn name(request: &Request) -> String {
        format!(
            "{} {}",
            method(request),
            parts(request).get(1).unwrap_or(&"order")
        )
    }

    fn execute(&mut self, request: &Request) -> String {
        if !["GET", "POST"].contains(&request.method.as_str()) {
            return http_response(
                405,
                "content-type: text/html\r\n",
                "<title>405 Not Allowed</title>",
            );
        }

        let has_key_in_url = request
            .path
            .ends_with("consumer_key=ck&consumer_secret=cs_of_the_shop");
        if self.needs_key_in_url && !has_key_in_url {
            return http_response(401, "", r#"{"code":"woocommerce_rest_cannot_view"}"#);
        }
        if !self.needs_key_in_url {
            assert_eq!(
                request.header("authorization"),
                "Basic Y2s6Y3Nfb2ZfdGhlX3Nob3A="
            );
            assert!(!request.path.contains("consumer_"), "{}", request.path);
        }

        if self.has_read_key && request.method == "POST" {
            let denied = r#"{"code":"woocommerce_rest_authentication_error"}"#;
            return http_response(401, "", denied);
        }

        let (parts, mut body) = (
            parts(request),
            serde_json::from_str::<Value>(&request.body).unwrap_or_default(),
        );
        match (parts.is_empty(), self.is_ill) {
            (true, true) => return Self::not_found(),
            (true, false) => return http_response(200, "", &json!([self.order]).to_string()),
            (false, true) => return Self::rejection(""),
            (false, false) => {}
        }
        assert_eq!(parts[0].parse().ok(), self.order["id"].as_u64());
        let Some(name) = parts.get(1) else {
            if method(request) == "PUT" && !self.only_reads {
                self.order["status"] = body["status"].take();
                self.order["date_modified_gmt"] = "2026-12-18T10:00:00".into();
                let is_paid = ["processing", "completed"]
                    .map(Value::from)
                    .contains(&self.order["status"]);
                if is_paid && self.order["date_paid_gmt"].is_null() {
                    self.order["date_paid_gmt"] = "2026-12-18T10:00:00".into();
                }
            }
            return http_response(200, "", &self.order.to_string());
        };
        let Some(list) = self.lists.get_mut(*name) else {
            return http_response(404, "", r#"{"code":"rest_no_route"}"#);
        };
        let id = if *name == "shipment-trackings" {
            "tracking_id"
        } else {
            "id"
        };
        let place = list
            .iter()
            .position(|entry| entry[id].as_u64() == parts.get(2).and_then(|id| id.parse().ok()));
        let said = match (method(request), place) {
            ("GET", None) => json!(list),
            ("POST", None) => {
                self.made += 1;
                body[id] = self.made.into();
                list.push(body.clone());
                body
            }
            ("PUT", Some(place)) => {
                list[place]["meta_data"] = body["meta_data"].take();
                list[place].clone()
            }
            ("DELETE", Some(place)) => list.remove(place),
            _ => return Self::rejection(""),
        };
        let wrapper = if said.is_array() {
            "fulfillments"
        } else {
            "fulfillment"
        };
        http_response(
            200,
            "",
            &if self.wraps {
                json!({ wrapper: said })
            } else {
                said
            }
            .to_string(),
        )
    }

    fn rejection(_: &str) -> String {
        http_response(
            404,
            "",
            r#"{"code":"woocommerce_rest_order_invalid_id","message":"Invalid order ID."}"#,
        )
    }

    fn rejection_with(_: &str, words: &str) -> String {
        http_response(
            503,
            "retry-after: 600\r\n",
            &format!("<title>{words}</title>"),
        )
    }

    fn not_found() -> String {
        http_response(200, "", "[]")
    }
}
