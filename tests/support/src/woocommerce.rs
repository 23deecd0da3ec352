//! Replays webhooks captured from a real WooCommerce (`tests/payloads/woocommerce`).

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use inbox::{Inbox, save_shop};
use order_service::access::api_key;
use order_service::commands::Service;
use order_service::config::Config;
use order_service::connections::shop::{self, Shop};
use order_service::db::{Db, Pools};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use sha2::Sha256;

use super::database::Database;
use super::http::{Caller, Response, send};
use super::process;
use super::relay::FAST;
use super::settings::config;
use super::world::{CLIENT, SCOPES, TENANT, World, parse_scopes};

/// The name and value of the variable that holds the captures' secret. The value has characters
/// that WooCommerce escapes.
pub const SECRET: (&str, &str) = ("ORDERS_SECRET_WOO", "tajne & <heslo>");

/// The channel of the tests' shop.
pub const CHANNEL: &str = "woocommerce/sk";

/// The day of the oldest capture. By default a new shop ignores orders from before today.
const FIRST_DAY: &str = "2026-12-17";

/// A captured request.
#[derive(Clone, Debug)]
pub struct Capture {
    /// `Content-Type` and the `X-WC-` headers.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl Capture {
    /// Reads the capture with this prefix, such as `05a`.
    pub fn read(name: &str) -> Self {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../payloads/woocommerce");
        let files = std::fs::read_dir(directory).expect("the captures are part of the repository");
        let mut paths = files.map(|file| file.expect("a directory can be read to its end").path());
        let is_meant = |path: &std::path::PathBuf| {
            path.file_name()
                .is_some_and(|file| file.to_string_lossy().starts_with(&format!("{name}_")))
        };
        let whole = std::fs::read(paths.find(is_meant).expect("there is such a capture"))
            .expect("a file can be read");
        let end = whole
            .windows(4)
            .position(|four| four == b"\r\n\r\n")
            .expect("an empty line ends the head");
        let head = String::from_utf8(whole[..end].to_vec()).expect("the head is text");
        let headers = head
            .lines()
            .skip(1)
            .filter_map(|line| line.split_once(": "));
        let headers =
            headers.filter(|(name, _)| name.starts_with("X-WC-") || *name == "Content-Type");
        let headers = headers
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Self {
            headers,
            body: whole[end + 4..].to_vec(),
        }
    }

    /// A webhook with this body, signed as WooCommerce signs it.
    pub fn signed(topic: &str, body: &Value) -> Self {
        Self::signed_bytes(topic, body.to_string().into_bytes())
    }

    /// Like [`Capture::signed`], for a body that need not be JSON.
    pub fn signed_bytes(topic: &str, body: Vec<u8>) -> Self {
        let mut mac = Hmac::<Sha256>::new_from_slice(SECRET.1.as_bytes())
            .expect("HMAC takes a key of any length");
        mac.update(&body);
        let signature = STANDARD.encode(mac.finalize().into_bytes());
        let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        Self {
            headers: vec![
                header("X-WC-Webhook-Topic", topic),
                header("X-WC-Webhook-Signature", &signature),
            ],
            body,
        }
    }

    /// The webhook's topic, such as `order.created`.
    pub fn topic(&self) -> &str {
        let topic = self
            .headers
            .iter()
            .find(|(name, _)| name == "X-WC-Webhook-Topic");
        topic.map_or("", |(_, topic)| topic)
    }

    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("a shop sends JSON")
    }

    /// Builds the request to this webhook path.
    pub fn request(&self, service: &Caller, path: &str) -> RequestBuilder {
        let request = service.request(Method::POST, path).body(self.body.clone());
        self.headers.iter().fold(request, |request, (name, value)| {
            request.header(name, value)
        })
    }
}

/// A shop that is connected to the service.
pub struct Woo {
    service: Caller,
    /// The path of its webhook.
    pub path: String,
}

impl Woo {
    /// Stores a new shop without an API.
    pub fn connect(world: &World) -> Self {
        Self::insert(world, |shop| shop)
    }

    /// Stores a new shop with these settings, a JSON object.
    pub fn with_settings(world: &World, settings: &str) -> Self {
        Self::insert(world, |shop| Shop {
            settings: settings.to_owned(),
            ..shop
        })
    }

    /// Stores a new shop whose API is at `url`, with the key in the variable `key_name`.
    pub fn with_api(world: &World, url: &str, key_name: &str) -> Self {
        Self::insert(world, |shop| Shop {
            url: Some(url.to_owned()),
            api_key_name: Some(key_name.to_owned()),
            ..shop
        })
    }

    fn insert(world: &World, adjust: impl FnOnce(Shop) -> Shop) -> Self {
        let mut db =
            Db::open(&config(world.database().url(), &[]).database).expect("the database opens");
        api_key::issue(&mut db, TENANT, &CLIENT.into(), &parse_scopes(SCOPES))
            .expect("the tenant is created with its first key");
        let known = shop::find(&mut db, TENANT, CHANNEL).expect("the database works");
        assert!(
            known.is_none(),
            "the shop is connected; change it with `Woo::set_by_cli`"
        );
        let new = shop::new(&mut db, TENANT, CHANNEL, "woocommerce", SECRET.0)
            .expect("the database works");
        let seen_until = format!("{FIRST_DAY}T00:00:00")
            .parse()
            .expect("a timestamp");
        let shop = adjust(Shop {
            settings: default_settings(),
            seen_until,
            ..new
        });
        let path = format!("/v1/shops/{}", shop.path);
        save_shop(&mut db, shop).expect("the database works");
        Self {
            service: world.anonymous(),
            path,
        }
    }

    /// Connects or changes the shop with `shop set`, for tests of that command.
    pub fn set_by_cli(world: &World, options: &[&str], settings: &[(&str, &str)]) -> Self {
        world.shop();
        let set = [
            "shop",
            "set",
            "--discard",
            "--tenant",
            TENANT,
            "--channel",
            CHANNEL,
            "--kind",
            "woocommerce",
        ];
        let defaults = default_settings();
        let defaults: &[&str] = if options.contains(&"--settings") {
            &[]
        } else {
            &["--settings", &defaults]
        };
        let arguments = [&set[..], &["--secret-env", SECRET.0], options, defaults].concat();
        let output = process::run(
            world.database().url(),
            &arguments,
            &[&[SECRET], settings].concat(),
        );
        assert!(output.status.success(), "{output:?}");
        let address = String::from_utf8(output.stdout).expect("an address is text");
        let (_, path) = address
            .trim_end()
            .split_once("/v1/shops/")
            .expect("it ends in the path of the shop");
        Self {
            service: world.anonymous(),
            path: format!("/v1/shops/{path}"),
        }
    }

    /// The stored shop whose webhook has this path.
    pub fn of(world: &World, path: &str) -> Self {
        Self {
            service: world.anonymous(),
            path: path.to_owned(),
        }
    }

    /// A shop whose webhook has this path, on a service that runs apart from the test's world.
    pub fn at(service: SocketAddr, path: &str) -> Self {
        Self {
            service: Caller::new(service, None),
            path: path.to_owned(),
        }
    }

    /// Sends a capture, and expects 200.
    pub async fn send(&self, name: &str) {
        self.try_send(&Capture::read(name)).await.expect(200);
    }

    /// Sends this order as `order.updated`, and expects 200.
    pub async fn send_order(&self, order: &Value) {
        self.try_send(&Capture::signed("order.updated", order))
            .await
            .expect(200);
    }

    /// Sends a request.
    pub async fn try_send(&self, capture: &Capture) -> Response {
        send(capture.request(&self.service, &self.path)).await
    }
}

fn default_settings() -> String {
    json!({"since": FIRST_DAY}).to_string()
}

/// An inbox that the test drives.
pub fn inbox(world: &World, settings: &[(&str, &str)]) -> Inbox {
    inbox_on(world.database(), settings)
}

/// Like [`inbox`], on any database.
pub fn inbox_on(database: &Database, settings: &[(&str, &str)]) -> Inbox {
    // The captures have fixed dates, and a refund older than the key retention raises an issue.
    let retention = [("ORDERS_KEY_RETENTION", "36500d")];
    let all: Vec<(&str, &str)> = FAST
        .iter()
        .chain(&retention)
        .chain(settings)
        .copied()
        .collect();
    let config: Config = config(database.url(), &all);
    let pools =
        Pools::single(&config.database, Duration::from_secs(10)).expect("the database opens");
    Inbox::new(&config, &pools, Service::for_workers(&config, &pools))
}

/// Processes every due event. Asserts that only failed events, and those behind them, remain.
pub async fn work(world: &World, inbox: &Inbox) {
    inbox
        .process_once()
        .await
        .expect("no event fails temporarily");
    let failed =
        "SELECT external_order_id FROM issues WHERE code IN ('internal_error', 'shop_key_revoked')";
    let left =
        format!("inbox_events WHERE due_at IS NOT NULL AND external_order_id NOT IN ({failed})");
    assert_eq!(world.count(&left), 0);
}
