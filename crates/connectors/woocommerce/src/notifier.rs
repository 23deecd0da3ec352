//! Sends shipments, payments and cancellations to a shop. Its API has no idempotency keys, so every
//! attempt first reads what the shop has, and writes only what is missing.

use std::time::Duration;

use async_trait::async_trait;
use connector::erp::Verification;
use connector::http::{Client, Peer, nothing_changed, retry_after};
use connector::outcome::shortened;
use connector::shop::{Fulfilment, KEY_IN_URL, ShopGateway, ShopMessage, ShopOutgoing, Subject};
use connector::{Access, Failure, Receipt, Settings};
use model::json::Json;
use model::time::Timestamp;
use serde_json::{Value, json};

use crate::auth::{self, ApiKey};
use crate::order::is_blank;
use crate::parcel::{self, ShownIn, Write};
use crate::read::{list, text};
use crate::{api, snapshot};

/// The response size limit in bytes: a large order, or all its notes.
const MAX_RESPONSE: usize = 4 * 1024 * 1024;

/// The size limit in bytes of an order's fulfillments or trackings. An update copies one of them.
const MAX_PARCELS: usize = 256 * 1024;

/// The `Retry-After` that WordPress sends during every update, however short.
const DURING_AN_UPDATE: Duration = Duration::from_mins(10);

/// The first versions with fulfillments wrap them in an object, under these names.
const WRAPPED_LIST: &str = "fulfillments";
const WRAPPED_RECORD: &str = "fulfillment";

pub(super) struct Notifier {
    client: Client,
    home: String,
    key: ApiKey,
    /// The beginning of a note to the customer.
    heading: String,
}

#[async_trait]
impl ShopGateway for Notifier {
    fn verification(&self, _: Subject) -> Verification {
        // PHP goes on with a request whose client has disconnected.
        Verification::LookupAndWait
    }

    async fn ping(&self, now: Timestamp) -> Result<(), Failure> {
        self.get(&api::no_orders(), now).await?;
        Ok(())
    }

    async fn find(&self, message: &ShopOutgoing) -> Result<Option<Receipt>, Failure> {
        let (_, writes) = self.missing_writes(message).await?;
        Ok(writes.is_empty().then(|| Receipt::already_there(None)))
    }

    async fn send(&self, message: &ShopOutgoing) -> Result<Receipt, Failure> {
        self.write_missing(message).await
    }

    async fn complete(&self, message: &ShopOutgoing) -> Result<(), Failure> {
        let path = api::one(order_id(message)?);
        let order = self.get(&path, message.now).await?;
        if is_blank(&order) {
            return Err(blank_order());
        }
        check_identity(&order, message)?;

        if parcel::may_be_completed(&order) {
            let written = self
                .request(
                    "POST",
                    &path,
                    Some(json!({ "status": "completed" })),
                    message.now,
                )
                .await?;
            // A plugin may substitute a custom status, which is fine.
            if parcel::may_be_completed(&written.ok_or_else(not_woocommerce)?) {
                return Err(not_saved());
            }
        }
        Ok(())
    }
}

impl Notifier {
    pub(super) fn new(settings: Settings<'_>, access: &Access) -> Result<Notifier, Failure> {
        let options: Value = serde_json::from_str(settings.options).unwrap_or_default();
        let (url, (name, key)) = access.of(settings)?;
        let no_key = || {
            Failure::Misconfigured(format!(
                "{name} is not a WooCommerce API key: set it to ck_…:cs_…"
            ))
        };
        Ok(Notifier {
            client: access.client.with_peer(Peer::Shop),
            home: url.as_str().trim_end_matches('/').to_owned(),
            key: ApiKey::parse(key, options[KEY_IN_URL] == true).ok_or_else(no_key)?,
            // Frozen: a retry recognises its earlier note by this text.
            heading: options["note"].as_str().unwrap_or("Shipped").to_owned(),
        })
    }

    /// Reads the order of a message, and returns it with its path.
    async fn order_of(&self, message: &ShopOutgoing) -> Result<(String, Json), Failure> {
        let path = api::one(order_id(message)?);
        let order = self.get(&path, message.now).await?;
        check_identity(&order, message)?;
        Ok((path, order))
    }

    /// Returns the base path, and the writes that the shop still needs for this message.
    async fn missing_writes(
        &self,
        message: &ShopOutgoing,
    ) -> Result<(String, Vec<Write>), Failure> {
        let order_id = order_id(message)?;
        let (shipment, replaced) = match &message.content {
            Some(ShopMessage::Shipped { shipment, .. }) => (shipment, None),
            Some(ShopMessage::TrackingChanged {
                shipment,
                replaced_tracking_number,
            }) => (shipment, replaced_tracking_number.as_deref()),
            // An order that is finished without a new parcel only has to be completed.
            Some(ShopMessage::Fulfilled) => return Ok((api::one(order_id), Vec::new())),
            Some(ShopMessage::Paid) => {
                let (path, order) = self.order_of(message).await?;
                return Ok((path, confirmation(&order)?));
            }
            Some(ShopMessage::Cancelled { fulfilment }) => {
                let (path, order) = self.order_of(message).await?;
                return Ok((path, cancellation(&order, *fulfilment)?));
            }
            // The message was queued while the shop was still connected by a webhook.
            Some(ShopMessage::Rejected { .. }) => {
                return Err(Failure::Rejected(
                    "only a webhook can be told that the ERP has rejected an order".to_owned(),
                ));
            }
            None => {
                return Err(Failure::Conflict(
                    "the stored message cannot be read".to_owned(),
                ));
            }
        };

        if message.identity.is_some() {
            let path = format!("{}?_fields=id,order_key", api::one(order_id));
            check_identity(&self.get(&path, message.now).await?, message)?;
        }

        for list in ShownIn::fitting(shipment, replaced) {
            let path = list.path(order_id);
            let Some(listed) = self
                .request("GET", &path, None, message.now)
                .await
                .map_err(nothing_changed)?
            else {
                continue;
            };
            if !matches!(list, ShownIn::Notes) && listed.to_string().len() > MAX_PARCELS {
                return Err(Failure::Rejected(format!(
                    "{path} of the shop is too long; enter the parcel there by hand"
                )));
            }
            let listed = listed.get(WRAPPED_LIST).unwrap_or(&listed);
            let listed = listed.as_array().ok_or_else(|| {
                Failure::NotDelivered(format!("{path} of the shop is not a list"))
            })?;
            let writes = match list {
                ShownIn::Fulfillments => Vec::from_iter(parcel::fulfillment(listed, shipment)),
                ShownIn::Trackings => parcel::trackings(listed, shipment, replaced),
                ShownIn::Notes => Vec::from_iter(parcel::note(listed, shipment, &self.heading)),
            };
            return Ok((path, writes));
        }
        Err(not_woocommerce())
    }

    async fn write_missing(&self, message: &ShopOutgoing) -> Result<Receipt, Failure> {
        let (path, writes) = self.missing_writes(message).await?;
        let receipt = if writes.is_empty() {
            Receipt::already_there(None)
        } else {
            Receipt::created(None)
        };
        for (method, rest, body) in writes {
            let written = self
                .request(method, &format!("{path}{rest}"), body, message.now)
                .await?;
            let written = written.ok_or_else(not_woocommerce)?;
            let is_unchanged = match message.subject {
                Subject::Cancellation => written.text("status") != Some("cancelled"),
                // A plugin may substitute a custom status, which is fine.
                Subject::Payment => awaits_payment(&written),
                _ => false,
            };
            if is_unchanged {
                return Err(not_saved());
            }
            // Each plugin responds to a DELETE in its own way, and so does a firewall.
            if !is_from_the_shop(&written)
                && self
                    .missing_writes(message)
                    .await?
                    .1
                    .iter()
                    .any(|write| write.0 == "DELETE")
            {
                return Err(Failure::NotDelivered(
                    "the shop returned 200, but still shows the wrong tracking number".to_owned(),
                ));
            }
        }
        Ok(receipt)
    }

    async fn get(&self, path: &str, now: Timestamp) -> Result<Json, Failure> {
        self.request("GET", path, None, now)
            .await
            .map_err(nothing_changed)?
            .ok_or_else(not_woocommerce)
    }

    /// Returns `None` if the shop has no such route.
    async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
        now: Timestamp,
    ) -> Result<Option<Json>, Failure> {
        let mut url = self.client.check(&format!("{}{path}", self.home))?;
        // Some hosts block every method but GET and POST. WordPress accepts POST for all changes.
        let sent_as = if method == "GET" { "GET" } else { "POST" };
        if method != sent_as {
            url.query_pairs_mut().append_pair("_method", method);
        }
        let body = body.as_ref().map(Value::to_string);
        let mut response = self
            .key
            .send(
                &self.client,
                sent_as,
                url.clone(),
                body.clone(),
                MAX_RESPONSE,
            )
            .await?;
        if matches!(response.status, 400 | 404)
            && response.body.contains(api::NO_ORDER)
            && path != api::ANY
        {
            // A shop whose database is failing says of every order that it does not exist.
            let any_order = Box::pin(self.get(api::ANY, now));
            if any_order.await?.as_array().is_none_or(<[Json]>::is_empty) {
                let detail = "the shop shows no order at all".to_owned();
                return Err(Failure::Unavailable {
                    detail,
                    retry_after: None,
                });
            }
            // It may have recovered between the two requests.
            response = self
                .key
                .send(&self.client, sent_as, url, body, MAX_RESPONSE)
                .await?;
        }
        if response.status == 401 {
            let explained = self
                .key
                .explain_rejection(&self.client, &self.home, &response);
            return Err(Failure::Unauthorized(Box::pin(explained).await.message));
        }
        if let Some(too_large) = response.cut_off() {
            return Err(Failure::Unknown(format!(
                "the shop's response is {too_large}"
            )));
        }

        let detail = || {
            format!(
                "the shop returned {} '{}'",
                response.status,
                response.quote(&api::error_message(&response.body))
            )
        };
        match (response.status, api::read(&response.body)) {
            (200..=299, Some(json)) if method == "DELETE" || is_from_the_shop(&json) => {
                Ok(Some(json))
            }
            (404, Some(json)) if json.text("code") == Some("rest_no_route") => Ok(None),
            (300..=399, _) | (404, None) => Err(not_woocommerce()),
            (403, Some(_)) => Err(Failure::Unauthorized(format!(
                "{}; {}",
                detail(),
                auth::FORBIDDEN
            ))),
            (400..=407 | 409..=428 | 430..=499, Some(json)) if json.text("code").is_some() => {
                Err(Failure::Rejected(detail()))
            }
            (503, _) if method != "GET" && response.may_have_reached_upstream() => {
                Err(Failure::Unknown(detail()))
            }
            // A 4xx without a WordPress error code comes from a firewall or a gateway.
            (400..=499 | 503, _) => {
                let is_meant =
                    |delay: &Duration| (response.status, *delay) != (503, DURING_AN_UPDATE);
                let retry_after = retry_after(&response.headers, now).filter(is_meant);
                Err(Failure::Unavailable {
                    detail: detail(),
                    retry_after,
                })
            }
            _ => Err(Failure::Unknown(detail())),
        }
    }
}

/// Fails if the shop has given the order's id to another buyer's order, as it may after a restore.
fn check_identity(order: &Json, message: &ShopOutgoing) -> Result<(), Failure> {
    let Some(imported) = &message.identity else {
        return Ok(());
    };

    match snapshot::identity(order) {
        Some(current) if current != *imported => Err(Failure::Rejected(
            "the shop has given this order's ID to another order, so nothing was changed there; \
             notify the customer yourself"
                .to_owned(),
        )),
        None if order.get("order_key").is_some() => Err(blank_order()),
        _ => Ok(()),
    }
}

/// A shop whose database is failing returns an order without its details.
fn blank_order() -> Failure {
    Failure::Unavailable {
        detail: "the shop shows the order without its key and its customer".to_owned(),
        retry_after: None,
    }
}

/// The writes that mark the shop's order as paid: none if it is paid already, or isn't to ship.
///
/// The status sets the date of payment. `set_paid` does nothing for an order that is on hold.
fn confirmation(order: &Json) -> Result<Vec<Write>, Failure> {
    if is_blank(order) {
        return Err(blank_order());
    }
    if awaits_payment(order) {
        let status = if has_only_downloads(order) {
            "completed"
        } else {
            "processing"
        };
        let body = json!({ "status": status });
        return Ok(vec![("POST", String::new(), Some(body))]);
    }

    match order.text("status").unwrap_or_default() {
        "processing" | "completed" | "cancelled" | "refunded" | "trash" | snapshot::PRE_ORDERED => {
            Ok(Vec::new())
        }
        status if has_payment_date(order) && status != snapshot::PARTIALLY_PAID => Ok(Vec::new()),
        status => Err(Failure::Rejected(format!(
            "the ERP has the order's payment, but the order has the status '{}' in the shop; set \
             it to Processing there when its goods may ship",
            shortened(status)
        ))),
    }
}

/// Such an order gets its date of payment only when it's completed. WooCommerce also says that a
/// deleted product needs no processing, but its line has the product ID 0.
fn has_only_downloads(order: &Json) -> bool {
    let has_product = |line: &Json| text(line, "product_id").is_some_and(|id| id != "0");

    order.get("needs_processing") == Some(&Json::Bool(false))
        && list(order, "line_items").into_iter().all(has_product)
}

fn awaits_payment(order: &Json) -> bool {
    let status = order.text("status");
    matches!(status, Some("on-hold" | "pending" | "failed")) && !has_payment_date(order)
}

fn has_payment_date(order: &Json) -> bool {
    text(order, "date_paid_gmt").is_some()
}

/// The writes that cancel the shop's order: none if it is cancelled already.
fn cancellation(order: &Json, fulfilment: Fulfilment) -> Result<Vec<Write>, Failure> {
    let rejected = |why: &str| Err(Failure::Rejected(why.to_owned()));
    match order.text("status") {
        Some("cancelled" | "refunded" | "trash") => Ok(Vec::new()),
        Some("completed") => {
            rejected("the shop has completed the order; cancel or refund it there")
        }
        _ if fulfilment != Fulfilment::Open => {
            rejected("part of the order has already shipped; refund the rest in the shop")
        }
        _ => Ok(vec![(
            "POST",
            String::new(),
            Some(json!({ "status": "cancelled" })),
        )]),
    }
}

/// Whether this is a list or a record. A firewall may respond 200 with JSON of its own.
fn is_from_the_shop(json: &Json) -> bool {
    json.as_array().is_some()
        || ["id", "tracking_id", WRAPPED_LIST, WRAPPED_RECORD]
            .iter()
            .any(|name| json.get(name).is_some())
}

/// The id becomes part of a path, and any client may have chosen it.
fn order_id(message: &ShopOutgoing) -> Result<&str, Failure> {
    let id = message
        .external_order_id
        .as_deref()
        .filter(|id| id.bytes().all(|byte| byte.is_ascii_digit()));
    id.ok_or_else(|| {
        Failure::Rejected("the order's externalOrderId is not a WooCommerce order ID".to_owned())
    })
}

/// A shop with a read-only database responds 200 with the old status. It may have mailed the
/// customer all the same, so the outcome is unknown.
fn not_saved() -> Failure {
    Failure::Unknown(
        "the shop returned 200, but has not saved the new status of the order".to_owned(),
    )
}

fn not_woocommerce() -> Failure {
    Failure::Unreachable(
        "no WooCommerce found at this URL: run 'shop notify' with the shop's current --url"
            .to_owned(),
    )
}
