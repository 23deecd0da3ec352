//! The connector for WooCommerce.
//!
//! WooCommerce's webhooks don't describe what happened to an order. Each one contains the complete
//! order as it stands at the time of sending, even if a visitor has only opened the checkout.

use chrono::NaiveDate;
use connector::http::Request;
use connector::shop::{
    ApiAccess, Authentication, Buyer, ShopApi, ShopConnector, ShopError, ShopGateway,
    SignatureCheck, Snapshot, Topic, UnreadField, Webhook,
};
use connector::stock::Ordered;
use connector::{Access, Failure};

mod api;
mod auth;
mod checkout;
mod client;
mod decimals;
mod goods;
mod lines;
mod notifier;
mod order;
mod parcel;
mod place_of_supply;
mod price;
mod read;
mod refund;
mod settings;
mod snapshot;
mod stock;
mod street;
mod tax_rates;
mod totals;
mod webhook;

use settings::Settings;

/// The [`ShopConnector`] for WooCommerce.
#[derive(Clone, Copy, Debug)]
pub struct WooCommerce;

impl ShopConnector for WooCommerce {
    fn kind(&self) -> &'static str {
        "woocommerce"
    }

    fn product_name(&self) -> Option<&'static str> {
        Some("WooCommerce")
    }

    fn setup_instructions(&self, secret_name: &str) -> String {
        format!(
            "In the shop, open WooCommerce > Settings > Advanced > Webhooks and add four webhooks, with the topics \
             'Order created', 'Order updated', 'Order deleted' and 'Order restored'. Give each the status 'Active', \
             the secret in {secret_name}, and the delivery URL below.\n\
             The shop must be able to reach that URL: replace 'http://' and the host with the public address of your \
             proxy. WordPress sends only to ports 80, 443 and 8080, and not to private addresses.\n\
             If the service was already running when {secret_name} was set, restart it."
        )
    }

    fn topics(&self) -> &'static [&'static str] {
        &[
            "order.created",
            "order.updated",
            "order.deleted",
            "order.restored",
        ]
    }

    fn signed_ping(&self, request: Request, secret: &str) -> Request {
        let body = "webhook_id=0";
        request
            .header(webhook::SIGNATURE, webhook::sign(secret, body.as_bytes()))
            .body(body.to_owned())
    }

    fn first_day(&self, settings: &str) -> Result<Option<NaiveDate>, String> {
        Ok(Settings::parse(settings)?.since)
    }

    fn tidy_settings(&self, typed: &str) -> Result<String, String> {
        settings::tidy(typed)
    }

    fn why_unworkable(&self, settings: &str) -> Option<&'static str> {
        let held = Settings::parse(settings).ok()?.hold_until_paid;
        held.iter().any(|method| method == "cod").then_some(
            "holdUntilPaid can't list cod, because cash on delivery is paid after shipping, so \
             those orders would never ship",
        )
    }

    fn authenticate(&self, webhook: &Webhook<'_>, secret: Option<&str>) -> Authentication {
        match ((webhook.header)(webhook::SIGNATURE), secret) {
            (None, _) if webhook::is_ping(webhook.body) => Authentication::Ping,
            (None, _) => Authentication::Unsigned,
            (Some(signature), Some(secret))
                if webhook::is_signed(secret, webhook.body, &signature) =>
            {
                if webhook::is_ping(webhook.body) {
                    Authentication::Ping
                } else {
                    Authentication::Valid
                }
            }
            (Some(_), _) => Authentication::Invalid,
        }
    }

    fn check_signature(
        &self,
        webhook: &Webhook<'_>,
        secret: &str,
    ) -> Option<Box<dyn SignatureCheck>> {
        let signature = (webhook.header)(webhook::SIGNATURE)?;
        Some(Box::new(webhook::Signature::new(secret, &signature)?))
    }

    fn sender(&self, webhook: &Webhook<'_>) -> Option<String> {
        (webhook.header)(webhook::SOURCE).filter(|source| webhook::site(source).is_some())
    }

    fn is_another_site(&self, sender: &str, shop_url: &str) -> bool {
        webhook::is_another_site(sender, shop_url)
    }

    fn topic(&self, webhook: &Webhook<'_>) -> String {
        (webhook.header)(webhook::TOPIC).unwrap_or_default()
    }

    fn classify(&self, topic: &str) -> Topic {
        match topic {
            "order.created" => Topic::Created,
            "order.restored" => Topic::Restored,
            _ if topic.starts_with("order.") => Topic::Updated,
            _ => Topic::Unrelated,
        }
    }

    fn order_id(&self, payload: &str) -> Option<String> {
        read::id(&snapshot::parse_json(payload).ok()?)
    }

    fn order_id_in_head(&self, head: &[u8]) -> Option<String> {
        webhook::order_id_in_head(head)
    }

    fn buyer(&self, payload: &str) -> Buyer {
        let Ok(body) = snapshot::parse_json(payload) else {
            return Buyer::default();
        };

        let billing = body.get("billing");
        let email = billing.and_then(|billing| read::text(billing, "email"));
        Buyer {
            customer_id: order::customer_id(&body),
            email: email.map(String::from),
        }
    }

    fn snapshot(&self, payload: &str, channel: &str, settings: &str) -> Result<Snapshot, String> {
        snapshot::parse(payload, channel, &Settings::parse(settings)?)
    }

    fn order_page(&self, shop_url: &str, order_id: &str) -> Option<String> {
        order_id
            .parse::<u64>()
            .is_ok()
            .then(|| snapshot::admin_page(shop_url, order_id))
    }

    fn ordered(&self, payload: &str, channel: &str, settings: &str) -> Vec<Ordered> {
        let parsed = snapshot::parse_json(payload)
            .ok()
            .zip(Settings::parse(settings).ok());
        parsed.map_or_default(|(order, settings)| stock::ordered(&order, channel, &settings))
    }

    fn unread_fields(&self, payload: &str, settings: &str) -> Vec<UnreadField> {
        match (snapshot::parse_json(payload), Settings::parse(settings)) {
            (Ok(order), Ok(settings)) => checkout::unread(&order, &settings),
            _ => Vec::new(),
        }
    }

    fn api(&self, access: ApiAccess<'_>) -> Result<Box<dyn ShopApi>, ShopError> {
        Ok(Box::new(client::RestClient::new(access)?))
    }

    fn notifier(
        &self,
        settings: connector::Settings<'_>,
        access: &Access,
    ) -> Result<Box<dyn ShopGateway>, Failure> {
        Ok(Box::new(notifier::Notifier::new(settings, access)?))
    }
}
