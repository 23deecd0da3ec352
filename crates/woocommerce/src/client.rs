//! The client of a shop's REST API, with error messages that tell an operator what to do.

use std::collections::BTreeMap;

use async_trait::async_trait;
use chrono::NaiveDate;
use connector::Failure;
use connector::http::{Client, Peer, Response, retry_after};
use connector::outcome::shortened;
use connector::shop::{
    ApiAccess, ShopApi, ShopError, ShopErrorKind, ShopRefund, ShopResult, Stage, WebhookStatus,
    WebhookTarget,
};
use connector::stock::{Adjusted, Product, Progress};
use model::json::Json;
use model::money::Currency;
use model::time::Timestamp;
use serde_json::json;
use url::Url;

use super::auth::ApiKey;
use super::stock::{self, Listed};
use super::{Settings, api, refund};

/// The response size limit in bytes: a page of large orders.
const MAX_RESPONSE: usize = 16 * 1024 * 1024;

/// The most pages of order numbers or webhooks that are read.
const MAX_PAGES: u32 = 100;

const NO_WRITE_ACCESS: &str =
    "the key has no write access: change it in WooCommerce > Settings > Advanced > REST API";

pub(super) struct RestClient {
    client: Client,
    home: String,
    key: ApiKey,
    settings: Settings,
    waits_for_rate_limit: bool,
}

impl RestClient {
    pub(super) fn new(access: ApiAccess<'_>) -> Result<RestClient, ShopError> {
        let misconfigured = |message| ShopError {
            kind: ShopErrorKind::Misconfigured,
            message,
        };
        access
            .client
            .check(access.url)
            .map_err(|failure| transport_error(&failure))?;
        let Some(key) = access.key.and_then(ApiKey::parse) else {
            return Err(misconfigured(format!(
                "the service has no API key for the shop: set the variable {} to ck_…:cs_… and restart it",
                access.key_name
            )));
        };
        Ok(RestClient {
            client: access.client.with_peer(Peer::Shop),
            home: access.url.trim_end_matches('/').to_owned(),
            key,
            settings: Settings::parse(access.settings).map_err(misconfigured)?,
            waits_for_rate_limit: access.waits_for_rate_limit,
        })
    }

    /// Sends a GET, or a POST if there is a body.
    async fn send(&self, path: &str, json: Option<String>) -> Result<(Url, Response), ShopError> {
        let url = self
            .client
            .check(&format!("{}{path}", self.home))
            .map_err(|failure| transport_error(&failure))?;
        let method = if json.is_some() { "POST" } else { "GET" };
        let response = self
            .key
            .send(&self.client, method, url.clone(), json, MAX_RESPONSE)
            .await;
        Ok((url, response.map_err(|failure| transport_error(&failure))?))
    }

    /// Sends a GET and parses its body with `parse`, which returns `None` for an unexpected one.
    async fn get<T>(
        &self,
        path: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ShopError> {
        let mut retries = 0;
        loop {
            let (url, response) = self.send(path, None).await?;
            let Err(error) = check_status(&url, &response) else {
                return parse(&response.body).ok_or_else(|| unexpected_body(&response.body));
            };
            if !self.waits_for_rate_limit {
                return Err(error);
            }

            let Some(delay) = error.rate_limit_delay(retries) else {
                return Err(error);
            };
            tokio::time::sleep(delay).await;
            retries += 1;
        }
    }

    /// Sends a POST once, and returns the body of its response.
    async fn post(&self, path: &str, json: String) -> Result<String, ShopError> {
        let (url, response) = self.send(path, Some(json)).await?;
        check_status(&url, &response).map_err(|error| match error.kind {
            ShopErrorKind::Denied => ShopError {
                message: NO_WRITE_ACCESS.to_owned(),
                ..error
            },
            // The usual advice promises a retry.
            ShopErrorKind::Overloaded => {
                let status = response.status;
                let quote = quote(&response.body);
                ShopError {
                    message: format!("the shop responds with the status {status}{quote}"),
                    ..error
                }
            }
            _ => error,
        })?;
        Ok(response.body)
    }

    /// Returns `None` if WooCommerce itself says that the order does not exist. A proxy's 404 is
    /// an error.
    async fn find_order(&self, order_id: &str) -> Result<Option<String>, ShopError> {
        let (url, response) = self.send(&api::one(order_id), None).await?;
        if response.status == 404 && response.body.contains(api::NO_ORDER) {
            return Ok(None);
        }
        // A plugin that crashes on one order must not keep the others from being fetched.
        check_status(&url, &response).map_err(|error| match response.status {
            500 => ShopError {
                kind: ShopErrorKind::BadResponse,
                ..error
            },
            _ => error,
        })?;
        api::order(&response.body)
            .map(Some)
            .ok_or_else(|| unexpected_body(&response.body))
    }

    /// Adds all pages of a collection to `catalogue`. Pages shift when a product is deleted, and a
    /// product that was listed twice would get its delta twice.
    async fn list_products(
        &self,
        collection: &str,
        catalogue: &mut BTreeMap<i64, Listed>,
        progress: Progress<'_>,
    ) -> Result<(), ShopError> {
        let mut page = 1;
        loop {
            let path = stock::listing(collection, &format!("page={page}"));
            let listed = self
                .get(&path, |body| stock::parse(body, &self.settings))
                .await?;
            let is_last = listed.len() < stock::PAGE;
            let known = catalogue.len();
            catalogue.extend(
                listed
                    .into_iter()
                    .map(|listed| (listed.product.id.id, listed)),
            );
            progress(catalogue.len());
            if is_last {
                return Ok(());
            }
            if catalogue.len() == known {
                let message = "the shop returns the same products for every page".to_owned();
                return Err(ShopError {
                    kind: ShopErrorKind::BadResponse,
                    message,
                });
            }
            page += 1;
        }
    }
}

#[async_trait]
impl ShopApi for RestClient {
    async fn safe_cursor(&self, wanted: Timestamp) -> ShopResult<Timestamp> {
        // The shop's time zone matters only while some zone changes its clocks.
        if api::safe_cursor(wanted, None) == wanted {
            return Ok(wanted);
        }
        Ok(api::safe_cursor(
            wanted,
            self.get(api::ZONE, api::zone).await.ok().as_ref(),
        ))
    }

    async fn changed_orders(
        &self,
        since: Timestamp,
        page_size: i32,
        page: u32,
    ) -> ShopResult<Vec<String>> {
        self.get(&api::changes(since, page_size, page), api::orders)
            .await
    }

    async fn stages(&self, order_ids: &[String]) -> ShopResult<Vec<(String, Stage)>> {
        let statuses = self
            .get(&api::statuses_of(order_ids), api::statuses)
            .await?;
        Ok(statuses
            .into_iter()
            .map(|(id, status)| (id, self.settings.stage_of(&status)))
            .collect())
    }

    async fn deleted_orders(&self, since: Timestamp) -> ShopResult<Vec<String>> {
        let listed = self.get(&api::trashed(since), api::statuses).await?;
        Ok(listed
            .into_iter()
            .filter(|(_, status)| status == "trash")
            .map(|(id, _)| id)
            .collect())
    }

    async fn order(&self, order_id: &str) -> ShopResult<Option<String>> {
        if let Some(order) = self.find_order(order_id).await? {
            return Ok(Some(order));
        }
        // A shop whose database is failing says of every order that it does not exist.
        if self.get(api::ANY, api::statuses).await?.is_empty() {
            return Ok(None);
        }
        // It may have recovered between the two requests.
        let order = self.find_order(order_id).await?;
        Ok(Some(
            order.unwrap_or_else(|| json!({ "id": order_id }).to_string()),
        ))
    }

    async fn refunds(&self, order_id: &str, currency: Currency) -> ShopResult<Vec<ShopRefund>> {
        let parse = |body: &str| {
            let listed = api::read(body)?;
            Some(
                listed
                    .as_array()?
                    .iter()
                    .filter_map(|listed| refund::parse(listed, currency, &self.settings))
                    .collect(),
            )
        };
        self.get(&api::refunds(order_id), parse).await
    }

    async fn purchased_at(&self, order_id: &str) -> ShopResult<Option<Timestamp>> {
        // WooCommerce writes an order's first note when it is purchased.
        let parse = |body: &str| {
            api::read(body)
                .as_ref()
                .and_then(Json::as_array)
                .map(api::first_note)
        };
        self.get(&api::notes(order_id), parse).await
    }

    async fn webhooks(&self, path: &str) -> ShopResult<Vec<WebhookStatus>> {
        let mut ours = Vec::new();
        for page in 1..=MAX_PAGES {
            let listing = format!(
                "{}?per_page=100&page={page}&_={}",
                api::WEBHOOKS,
                api::nonce()
            );
            let found = self.get(&listing, api::webhooks).await?;
            let is_last = found.len() < 100;
            ours.extend(
                found
                    .into_iter()
                    .filter(|webhook| webhook.url.ends_with(path)),
            );
            if is_last {
                break;
            }
        }
        Ok(ours)
    }

    async fn create_webhook(&self, topic: &str, target: WebhookTarget<'_>) -> ShopResult<()> {
        let webhook = json!({
            "name": format!("Order service: {topic}"),
            "topic": topic,
            "status": "active",
            "delivery_url": target.url,
            "secret": target.secret,
        });
        self.post(api::WEBHOOKS, webhook.to_string())
            .await
            .map(drop)
    }

    async fn activate_webhook(
        &self,
        id: &str,
        target: Option<WebhookTarget<'_>>,
    ) -> ShopResult<()> {
        let changes = match target {
            Some(target) => {
                json!({ "status": "active", "delivery_url": target.url, "secret": target.secret })
            }
            None => json!({ "status": "active" }),
        };
        self.post(&format!("{}/{id}", api::WEBHOOKS), changes.to_string())
            .await
            .map(drop)
    }

    async fn order_numbers(&self, day: NaiveDate) -> ShopResult<Vec<String>> {
        let mut numbers = Vec::new();
        for page in 1..=MAX_PAGES {
            let found = self.get(&api::from_day(day, page), api::numbers).await?;
            let is_last = found.len() < 100 || found.last() == numbers.last();
            numbers.extend(found);
            if is_last {
                break;
            }
        }
        Ok(numbers)
    }

    async fn products(&self, progress: Progress<'_>) -> ShopResult<Vec<Product>> {
        let mut catalogue = BTreeMap::new();
        self.list_products(&stock::collection(None), &mut catalogue, progress)
            .await?;
        let parents: Vec<i64> = catalogue
            .iter()
            .filter(|(_, listed)| listed.product.has_variations)
            .map(|(id, _)| *id)
            .collect();
        if parents.is_empty() {
            return Ok(stock::products(catalogue));
        }
        match self
            .list_products(stock::ALL_VARIATIONS, &mut catalogue, progress)
            .await
        {
            // An older shop responds with 404, and takes one request for each product.
            Err(error) if error.kind == ShopErrorKind::BadResponse => {
                for parent in parents {
                    self.list_products(&stock::collection(Some(parent)), &mut catalogue, progress)
                        .await?;
                }
            }
            listed => listed?,
        }
        Ok(stock::products(catalogue))
    }

    async fn products_by_id(&self, parent: Option<i64>, ids: &[i64]) -> ShopResult<Vec<Product>> {
        let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
        let path = stock::listing(
            &stock::collection(parent),
            &format!("include={}", ids.join(",")),
        );
        let listed = self
            .get(&path, |body| stock::parse(body, &self.settings))
            .await?;
        Ok(listed.into_iter().map(|listed| listed.product).collect())
    }

    async fn adjust_stock(
        &self,
        parent: Option<i64>,
        deltas: &[(i64, i64)],
    ) -> ShopResult<Vec<Adjusted>> {
        let path = format!("{}/batch", stock::collection(parent));
        let body = self.post(&path, stock::batch(deltas)).await?;
        stock::adjusted(&body, deltas).ok_or_else(|| unexpected_body(&body))
    }
}

fn transport_error(failure: &Failure) -> ShopError {
    let kind = if matches!(failure, Failure::Unknown(_)) {
        ShopErrorKind::Overloaded
    } else {
        ShopErrorKind::Unreachable
    };
    ShopError {
        kind,
        message: failure.to_string(),
    }
}

fn check_status(url: &Url, response: &Response) -> Result<(), ShopError> {
    use ShopErrorKind::{BadResponse, Denied, Overloaded, RateLimited, Unreachable};
    let header = |name: &str| {
        response
            .headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let status = |advice: &str| {
        format!(
            "the shop responds with the status {}{}; {advice}",
            response.status,
            quote(&response.body)
        )
    };
    let (kind, message) = match response.status {
        200 | 201 => return Ok(()),
        300..=399 => {
            let target = shortened(header("location").split('?').next().unwrap_or_default());
            (Unreachable, format!("the shop redirects to {target}: give 'shop set' its current --url"))
        }
        401 if url.scheme() == "https" && header("link").starts_with("<http://") => (
            Unreachable,
            "WordPress does not know that it is reached by HTTPS, and accepts no key: make its proxy send \
             X-Forwarded-Proto, and wp-config.php read it"
                .to_owned(),
        ),
        // WordPress itself responds in JSON.
        403 if api::read(&response.body).is_none() => {
            (Unreachable, status("a firewall or a maintenance page blocks the request"))
        }
        401 | 403 => {
            (Denied, status("the key has no read access: create one in WooCommerce > Settings > Advanced > REST API"))
        }
        404 => {
            (BadResponse, status("the order is gone, this --url is not a WooCommerce, or its permalinks are 'plain'"))
        }
        429 => {
            let delay = retry_after(&response.headers, response.date().unwrap_or_default());
            (RateLimited(delay), status("the request will be retried"))
        }
        500.. => (Overloaded, status("the request will be retried")),
        _ => (BadResponse, status("check the shop")),
    };
    Err(ShopError { kind, message })
}

fn unexpected_body(body: &str) -> ShopError {
    let quote = quote(body);
    // Without a title or a message, the body was probably truncated, by our limit or by PHP's.
    let kind = if quote.is_empty() {
        ShopErrorKind::Overloaded
    } else {
        ShopErrorKind::BadResponse
    };
    let message = format!(
        "the shop's response is not what was requested{quote}: is it in maintenance, or not a WooCommerce?"
    );
    ShopError { kind, message }
}

/// The shop's own error message in parentheses, or nothing.
fn quote(body: &str) -> String {
    let message: String = api::error_message(body)
        .chars()
        .filter(|c| !c.is_control())
        .take(200)
        .collect();
    if message.is_empty() {
        message
    } else {
        format!(" ('{message}')")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_status_has_a_kind_and_a_message_that_says_what_to_do() {
        use ShopErrorKind::{Denied, Overloaded, RateLimited, Unreachable};
        let denied = r#"{"code":"woocommerce_rest_cannot_view","message":"Sorry."}"#;
        let page = "<html><title>Maintenance</title></html>";
        for (status, (name, value), body, kind, expected) in [
            (
                301,
                ("location", "https://new.example/?key=5"),
                "",
                Unreachable,
                "to https://new.example/: give",
            ),
            (
                401,
                ("link", "<http://shop.example/wp-json/>"),
                denied,
                Unreachable,
                "reached by HTTPS",
            ),
            (
                401,
                ("link", "<https://shop.example/wp-json/>"),
                denied,
                Denied,
                "401 ('Sorry.'); the key has no read",
            ),
            (
                403,
                ("server", "nginx"),
                denied,
                Denied,
                "403 ('Sorry.'); the key has no read",
            ),
            (403, ("server", "nginx"), page, Unreachable, "a firewall"),
            (
                429,
                ("retry-after", "30"),
                "",
                RateLimited(Some(Duration::from_secs(30))),
                "429",
            ),
            (
                503,
                ("retry-after", "60"),
                page,
                Overloaded,
                "503 ('Maintenance')",
            ),
        ] {
            let headers = [(name.parse().unwrap(), value.parse().unwrap())]
                .into_iter()
                .collect();
            let response = Response {
                status,
                headers,
                body: body.to_owned(),
                ..Response::default()
            };
            let error =
                check_status(&"https://shop.example".parse().unwrap(), &response).unwrap_err();
            assert!(
                error.kind == kind && error.message.contains(expected),
                "{error:?}"
            );
        }
    }
}
