//! The client of a shop's REST API, with error messages that tell an operator what to do.

use std::collections::BTreeMap;

use async_trait::async_trait;
use connector::Failure;
use connector::erp::time_zone::Tz;
use connector::http::{Client, Peer, Request, Response, retry_after};
use connector::price_sync::{PriceBasis, PriceSettings, Repriced, TaxRates};
use connector::shop::{
    ApiAccess, ChangedOrders, Checkout, OrderStage, ShopApi, ShopError, ShopErrorKind, ShopRefund,
    ShopResult, WebhookStatus, WebhookTarget,
};
use connector::stock::{Adjusted, Catalogue, Product, Progress};
use model::json::Json;
use model::money::Currency;
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde_json::json;

use super::auth::{self, ApiKey};
use super::stock::{self, Entry};
use super::{Settings, api, price, refund, tax_rates};

mod orders;
mod products;

/// The response size limit in bytes: a page of large orders.
const MAX_RESPONSE: usize = 16 * 1024 * 1024;

/// The most pages of order numbers or webhooks that are read.
const MAX_PAGES: u32 = 100;

/// A shop with more pages of tax rates has them by postcode, and is read in every round.
const MAX_PAGES_OF_RATES: u32 = 5;

/// The most orders that the shop lists in one page.
const LARGEST_PAGE: usize = 100;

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
        let settings = Settings::parse(access.settings).map_err(misconfigured)?;
        let key = access
            .key
            .and_then(|key| ApiKey::parse(key, settings.key_in_url));
        let Some(key) = key else {
            return Err(misconfigured(format!(
                "the service has no API key for the shop: set the variable {} to ck_…:cs_… and restart it",
                access.key_name
            )));
        };
        Ok(RestClient {
            client: access.client.with_peer(Peer::Shop),
            home: access.url.trim_end_matches('/').to_owned(),
            key,
            settings,
            waits_for_rate_limit: access.waits_for_rate_limit,
        })
    }

    /// Sends a GET, or a POST if there is a body.
    async fn send(&self, path: &str, json: Option<String>) -> Result<Response, ShopError> {
        let url = self
            .client
            .check(&format!("{}{path}", self.home))
            .map_err(|failure| transport_error(&failure))?;
        let method = if json.is_some() { "POST" } else { "GET" };
        let response = self
            .key
            .send(&self.client, method, url, json, MAX_RESPONSE)
            .await;
        response.map_err(|failure| transport_error(&failure))
    }

    /// Fails unless the response has the status of a success.
    async fn check(&self, response: &Response) -> Result<(), ShopError> {
        if response.status != 401 {
            return check_status(response);
        }

        let explained = self
            .key
            .explain_rejection(&self.client, &self.home, response);
        Err(Box::pin(explained).await)
    }

    /// Sends a GET, and returns its response with the result of [`RestClient::check`].
    async fn get_response(&self, path: &str) -> ShopResult<(Response, ShopResult<()>)> {
        let mut retries = 0;
        loop {
            let response = self.send(path, None).await?;
            let checked = self.check(&response).await;

            let delay = match &checked {
                Err(error) if self.waits_for_rate_limit => error.rate_limit_delay(retries),
                _ => None,
            };
            let Some(delay) = delay else {
                return Ok((response, checked));
            };

            tokio::time::sleep(delay).await;
            retries += 1;
        }
    }

    /// Sends a GET and parses its body with `parse`, which returns `None` for an unexpected one.
    async fn get<T>(
        &self,
        path: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ShopError> {
        let (response, checked) = self.get_response(path).await?;
        checked?;
        parse(&response.body).ok_or_else(|| unexpected_body(&response))
    }

    /// The shop's first tax rates, and whether they are all.
    async fn listed_rates(&self) -> ShopResult<(Vec<Json>, bool)> {
        let mut rates = Vec::new();
        for page in 1..=MAX_PAGES_OF_RATES {
            let listed = self.get(&price::tax_rates(page), price::rates).await?;
            let is_last = listed.len() < stock::PAGE;
            rates.extend(listed);
            if is_last {
                return Ok((rates, true));
            }
        }
        Ok((rates, false))
    }

    /// Requests the shop's time zone, without the key. Outside WooCommerce's routes, WordPress may
    /// take the key for a user's password, and reject it.
    async fn get_zone<T>(&self, parse: impl FnOnce(&str) -> Option<T>) -> ShopResult<T> {
        let send = async {
            let url = self.client.check(&format!("{}{}", self.home, api::ZONE))?;
            let request = Request::new("GET", url).max_response(MAX_RESPONSE);
            self.client.send(request).await
        };
        let response = send.await.map_err(|failure| transport_error(&failure))?;

        // The usual explanations of a status are about the key.
        if response.status != 200 {
            return Err(ShopError {
                kind: ShopErrorKind::BadResponse,
                message: format!("/wp-json/ responds with the status {}", response.status),
            });
        }
        parse(&response.body).ok_or_else(|| unexpected_body(&response))
    }

    /// Sends a POST once, and returns its successful response.
    async fn post(&self, path: &str, json: String) -> Result<Response, ShopError> {
        let response = self.send(path, Some(json)).await?;
        let checked = self.check(&response).await;
        checked.map_err(|error| match error.kind {
            // The usual advice promises a retry.
            ShopErrorKind::Overloaded => {
                let status = response.status;
                let quote = api::quoted_error(&response);
                ShopError {
                    message: format!("the shop responds with the status {status}{quote}"),
                    ..error
                }
            }
            _ => error,
        })?;
        Ok(response)
    }

    /// Returns `None` if WooCommerce itself says that the order does not exist. A proxy's 404 is
    /// an error.
    async fn find_order(&self, order_id: &str) -> Result<Option<String>, ShopError> {
        let response = self.send(&api::one(order_id), None).await?;
        if response.status == 404 && response.body.contains(api::NO_ORDER) {
            return Ok(None);
        }
        // A plugin that crashes on one order must not keep the others from being fetched.
        let checked = self.check(&response).await;
        checked.map_err(|error| match response.status {
            500 => ShopError {
                kind: ShopErrorKind::BadResponse,
                message: format!("for the order {order_id}, {error}"),
            },
            _ => error,
        })?;
        api::order(&response.body)
            .map(Some)
            .ok_or_else(|| unexpected_body(&response))
    }

    /// The readable products of one request, by id.
    async fn selected(
        &self,
        parent: Option<i64>,
        selection: &str,
    ) -> ShopResult<BTreeMap<i64, stock::Listed>> {
        let collection = stock::collection(parent);
        let entries = self.entries(&collection, selection, stock::PAGE).await?;

        let readable = entries.into_iter().filter_map(|entry| match entry {
            Entry::Readable(listed) => Some((listed.product.id.id, *listed)),
            Entry::Unreadable(_) => None,
        });
        Ok(readable.collect())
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
            self.get_zone(api::zone).await.ok().as_ref(),
        ))
    }

    async fn changed_orders(
        &self,
        since: Timestamp,
        page_size: i32,
        page: u32,
    ) -> ShopResult<ChangedOrders> {
        let list = api::changes(since);
        let size = usize::try_from(page_size).unwrap_or(LARGEST_PAGE);
        let page = self
            .page_of_orders(&list, size, page as usize, api::orders)
            .await?;
        Ok(page.into())
    }

    async fn stages(&self, order_ids: &[String]) -> ShopResult<Vec<OrderStage>> {
        let list = api::statuses_of(order_ids);
        let page = self
            .page_of_orders(&list, order_ids.len(), 1, api::statuses)
            .await?;

        let stages = page.listed.into_iter().map(|order| OrderStage {
            stage: self.settings.stage_of(&order.status),
            order_id: order.id,
            modified_at: order.modified_at,
            refund_ids: order.refund_ids,
        });
        Ok(stages.collect())
    }

    async fn deleted_orders(&self, since: Timestamp) -> ShopResult<Vec<String>> {
        let page = self
            .page_of_orders(&api::trashed(since), LARGEST_PAGE, 1, api::statuses)
            .await?;
        Ok(page
            .listed
            .into_iter()
            .filter(|order| order.status == "trash")
            .map(|order| order.id)
            .collect())
    }

    async fn order(&self, order_id: &str) -> ShopResult<Option<String>> {
        if let Some(order) = self.find_order(order_id).await? {
            return Ok(Some(order));
        }
        // A shop whose database is failing says of every order that it does not exist.
        if !self.has_any_order().await? {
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

    async fn order_numbers(&self, start: Timestamp) -> ShopResult<Vec<String>> {
        let mut numbers = Vec::new();
        for page in 1..=MAX_PAGES {
            let found = self
                .page_of_orders(
                    &api::created_after(start),
                    LARGEST_PAGE,
                    page as usize,
                    api::numbers,
                )
                .await?;
            let is_full = found.listed.len() + found.unlisted.len() >= LARGEST_PAGE;
            let is_last = !is_full || found.listed.last() == numbers.last();
            numbers.extend(found.listed);
            if is_last {
                break;
            }
        }
        Ok(numbers)
    }

    async fn products(&self, progress: Progress<'_>) -> ShopResult<Catalogue> {
        self.catalogue(progress).await
    }

    async fn products_by_id(&self, parent: Option<i64>, ids: &[i64]) -> ShopResult<Vec<Product>> {
        let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
        let selection = format!("include={}", ids.join(","));

        // An unreadable product is not written, and the next listing reports it.
        let readable = self.selected(parent, &selection).await?;
        Ok(readable
            .into_values()
            .map(|listed| listed.product)
            .collect())
    }

    async fn products_with_sku(&self, sku: &str) -> ShopResult<Vec<Product>> {
        self.with_sku(sku).await
    }

    async fn adjust_stock(
        &self,
        parent: Option<i64>,
        deltas: &[(i64, i64)],
    ) -> ShopResult<Vec<Adjusted>> {
        let path = format!("{}/batch", stock::collection(parent));
        let response = self.post(&path, stock::batch(deltas)).await?;

        let ids = deltas.iter().map(|(id, _)| *id);
        let results = stock::batch_results(&response, ids, |product| {
            stock::quantity(product).ok_or_else(|| "it keeps no stock of the product".to_owned())
        });
        results.ok_or_else(|| unexpected_body(&response))
    }

    async fn price_settings(&self) -> ShopResult<PriceSettings> {
        let (currency, charges_taxes) = self
            .get(&price::settings("general"), price::currency_and_taxes)
            .await?;

        let basis = if charges_taxes {
            self.get(&price::settings("tax"), price::basis).await?
        } else {
            PriceBasis::Untaxed
        };
        Ok(PriceSettings { currency, basis })
    }

    async fn tax_rates(&self) -> ShopResult<TaxRates> {
        let home = self.get(&price::settings("general"), price::home).await?;

        let (rates, is_complete) = self.listed_rates().await?;
        if !is_complete {
            return Ok(TaxRates::new());
        }
        Ok(price::rates_at(&home, &rates))
    }

    async fn checkout(&self, channel: &str) -> ShopResult<Checkout> {
        let (_, charges_taxes) = self
            .get(&price::settings("general"), price::currency_and_taxes)
            .await?;

        let mut taxes = Vec::new();
        if charges_taxes {
            let (rates, _) = self.listed_rates().await?;
            taxes = tax_rates::charged(&rates, channel);
        }
        Ok(Checkout {
            taxes,
            payment_methods: self.get(&api::gateways(), api::payment_methods).await?,
        })
    }

    async fn time_zone(&self) -> ShopResult<Option<Tz>> {
        Ok(self.get_zone(api::zone_name).await?.parse().ok())
    }

    async fn set_regular_prices(
        &self,
        parent: Option<i64>,
        prices: &[(i64, Decimal)],
    ) -> ShopResult<Vec<Repriced>> {
        let path = format!("{}/batch", stock::collection(parent));
        let response = self.post(&path, price::batch(prices)).await?;

        let ids = prices.iter().map(|(id, _)| *id);
        let results =
            stock::batch_results(&response, ids, |product| Ok(price::of_product(product)));
        results.ok_or_else(|| unexpected_body(&response))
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

/// Explains every failure but a 401, whose cause takes a further request to find.
fn check_status(response: &Response) -> Result<(), ShopError> {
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
            api::quoted_error(response)
        )
    };
    let (kind, message) = match response.status {
        200 | 201 => return Ok(()),
        300..=399 => {
            let target = response.quote(header("location").split('?').next().unwrap_or_default());
            (
                Unreachable,
                format!("the shop redirects to {target}: give 'shop set' its current --url"),
            )
        }
        // WordPress itself responds in JSON.
        403 if api::read(&response.body).is_none() => (
            Unreachable,
            status("a firewall or a maintenance page blocks the request"),
        ),
        403 => (Denied, status(auth::FORBIDDEN)),
        404 => (
            BadResponse,
            status(
                "the order is gone, this --url is not a WooCommerce, or its permalinks are 'plain'",
            ),
        ),
        429 => {
            let delay = retry_after(&response.headers, response.date().unwrap_or_default());
            (RateLimited(delay), status("the request will be retried"))
        }
        500 => (
            Overloaded,
            status("its PHP has crashed, and its error log has the cause"),
        ),
        501.. => (Overloaded, status("the request will be retried")),
        _ => (BadResponse, status("check the shop")),
    };
    Err(ShopError { kind, message })
}

/// Whether the body was cut off at our limit. It has lost its byte order marks since.
fn is_too_large(response: &Response) -> bool {
    response.body.len() > MAX_RESPONSE - 1024
}

fn unexpected_body(response: &Response) -> ShopError {
    if is_too_large(response) {
        return ShopError {
            kind: ShopErrorKind::BadResponse,
            message: format!(
                "the shop's response is larger than the limit of {} MiB",
                MAX_RESPONSE >> 20
            ),
        };
    }

    let quote = api::quoted_error(response);

    // Without a title or a message, the body was probably truncated by one of PHP's limits.
    if quote.is_empty() {
        return ShopError {
            kind: ShopErrorKind::Overloaded,
            message: "the shop's response is empty, cut off or not JSON: its PHP may have run out \
                      of time or memory"
                .to_owned(),
        };
    }

    let message = format!(
        "the shop's response is not what was requested{quote}: is it in maintenance, or not a WooCommerce?"
    );
    ShopError {
        kind: ShopErrorKind::BadResponse,
        message,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_status_has_a_kind_and_a_message_that_says_what_to_do() {
        use ShopErrorKind::{Denied, Overloaded, RateLimited, Unreachable};
        use insta::assert_snapshot;
        let denied = r#"{"code":"woocommerce_rest_cannot_view","message":"Sorry."}"#;
        let page = "<html><title>Maintenance</title></html>";
        let mut messages = Vec::new();
        for (status, (name, value), body, kind) in [
            (
                301,
                ("location", "https://new.example/?key=5"),
                "",
                Unreachable,
            ),
            (403, ("server", "nginx"), denied, Denied),
            (500, ("server", "nginx"), page, Overloaded),
            (403, ("server", "nginx"), page, Unreachable),
            (
                429,
                ("retry-after", "30"),
                "",
                RateLimited(Some(Duration::from_secs(30))),
            ),
            (503, ("retry-after", "60"), page, Overloaded),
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
            let error = check_status(&response).unwrap_err();
            assert_eq!(error.kind, kind, "{error:?}");
            messages.push(error.message);
        }
        assert_snapshot!(messages.join("\n"), @"
        the shop redirects to https://new.example/: give 'shop set' its current --url
        the shop responds with the status 403 ('Sorry.'); the key's user isn't a shop manager or administrator, or a security plugin is blocking the request
        the shop responds with the status 500 ('Maintenance'); its PHP has crashed, and its error log has the cause
        the shop responds with the status 403 ('Maintenance'); a firewall or a maintenance page blocks the request
        the shop responds with the status 429; the request will be retried
        the shop responds with the status 503 ('Maintenance'); the request will be retried
        ");
    }
}
