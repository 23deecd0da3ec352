//! To a shop of a tenant: what was shipped, and what people have cancelled in the ERP. A WooCommerce is told by its REST API. Any other
//! shop gets the signed webhook that a home-made ERP gets, and is asked for a message by its `webhook-id`.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::body::Body;
use crate::connection::deadline::{answer_by, work_until};
use crate::connection::outcome::{Failure, Receipt, shortened};
use crate::connection::{Connection, NO_ERP};
use crate::db;
use crate::erp::http::{Client, no_answer, nothing_changed};
use crate::erp::{Gateway, Gateways, Notice, Outgoing, Verification, retry_after};
use crate::json::{self, Json};
use crate::order::Fulfilment;
use crate::outbox::Kind;
use crate::outbox::deliver::Transport;
use crate::outbox::message::Leased;
use crate::outbox::policy::DeliveryPolicy;
use crate::shipment::Shipment;
use crate::shop::woocommerce::parcel::{self, ShownIn, Write};
use crate::shop::woocommerce::{api, is_blank};

/// The most bytes of an answer: a large order, or all its notes.
const MAX_ANSWER: usize = 4 * 1024 * 1024;

/// The most bytes of an order's fulfillments or trackings. A change copies one of them, which takes a hundred times its size.
const MAX_PARCELS: usize = 256 * 1024;

/// What WordPress asks for during every update, also one of three seconds. It says nothing about this one.
const DURING_AN_UPDATE: Duration = Duration::from_mins(10);

const TAKEN: Receipt = Receipt { erp_reference: None, before: false, detail: "the shop has taken it" };
const TAKEN_BEFORE: Receipt = Receipt { erp_reference: None, before: true, detail: "the shop had it already" };

/// The way to one shop.
#[allow(missing_debug_implementations, reason = "it holds secrets")]
pub struct ToShop(Program);

enum Program {
    Woocommerce(Woocommerce),
    Webhook(Box<dyn Gateway>),
}

impl ToShop {
    /// Builds the transport without contacting the shop.
    pub fn open(gateways: &Gateways, connection: &Connection) -> Result<ToShop, Failure> {
        match connection.kind.as_str() {
            NO_ERP => Err(Failure::NoDestination),
            "woocommerce" => Woocommerce::open(gateways, connection).map(Program::Woocommerce).map(ToShop),
            _ => gateways.open(connection).map(Program::Webhook).map(ToShop),
        }
    }

    /// What follows when nobody knows whether the shop has heard this.
    #[must_use]
    pub fn verification_of(&self, kind: Kind) -> Verification {
        self.verification_by(notice(kind))
    }

    fn verification_by(&self, notice: Notice) -> Verification {
        match &self.0 {
            // PHP goes on with a request whose caller has left.
            Program::Woocommerce(_) => Verification::LookAndWait,
            Program::Webhook(webhook) => webhook.verification(notice),
        }
    }

    /// Asks whether the shop is there and lets us in. Changes nothing.
    pub async fn ping(&self, now: db::Timestamp) -> Result<String, Failure> {
        let answered = match &self.0 {
            Program::Woocommerce(shop) => shop.get(&api::these(&["0".to_owned()]), now).await.map(drop),
            Program::Webhook(webhook) => webhook.ping(now).await.map(drop),
        };
        answered.map(|()| "the shop answers where it is told of shipments".to_owned()).map_err(of_the_shop)
    }
}

/// The rules of the webhook that a message follows. A shipment is made once and can be looked for, as an order at an ERP.
fn notice(kind: Kind) -> Notice {
    if kind == Kind::CancelledAtErp { Notice::OrderCancelled } else { Notice::OrderCreated }
}

impl Transport for ToShop {
    type Message = Outgoing;

    fn read(leased: &Leased, policy: &DeliveryPolicy) -> Result<Outgoing, Failure> {
        Ok(Outgoing {
            message_id: leased.message_id.clone(),
            notice: notice(leased.kind),
            reference: leased.message_id.clone(),
            payload: leased.payload.clone(),
            document: json::parse(leased.payload.as_bytes()).map_err(|_| unreadable())?,
            trace_id: leased.trace_id.clone(),
            number: leased.number,
            spent: leased.spent,
            now: leased.leased_at,
            restored_at: leased.restored_at,
            settled_at: leased.settled_at(policy.settle_window),
        })
    }

    fn verification(&self, message: &Outgoing) -> Verification {
        self.verification_by(message.notice)
    }

    async fn lookup(&self, message: &Outgoing, until: Instant) -> Result<Option<Receipt>, Failure> {
        let is_there = match &self.0 {
            Program::Woocommerce(shop) => {
                in_time(until, shop.missing(message)).await.map_err(nothing_changed)?.1.is_empty()
            }
            Program::Webhook(webhook) => in_time(until, webhook.find(message)).await?.is_some(),
        };
        Ok(is_there.then_some(TAKEN_BEFORE))
    }

    fn can_check_health(&self) -> bool {
        self.verification_by(Notice::OrderCreated) == Verification::LookAndWait
    }

    async fn send(&self, message: &Outgoing, until: Instant) -> Result<Receipt, Failure> {
        let taken = match &self.0 {
            Program::Woocommerce(shop) => in_time(until, shop.tell(message)).await?,
            Program::Webhook(webhook) => answer_by(until, webhook.tell(message))
                .await
                .unwrap_or_else(|_| Err(no_answer()))
                .map_err(of_the_shop)?,
        };
        Ok(if taken.before { TAKEN_BEFORE } else { TAKEN })
    }

    async fn advance(&self, message: &Outgoing, until: Instant) -> Result<Option<String>, Failure> {
        if let Program::Woocommerce(shop) = &self.0
            && message.document.text("fulfilment") == Some(Fulfilment::Shipped.as_str())
        {
            in_time(until, shop.complete(message)).await?;
        }
        Ok(None)
    }
}

/// Several requests together must not outlive the lease.
async fn in_time<T>(until: Instant, answer: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    work_until(until, answer).await.unwrap_or_else(|| Err(no_answer())).map_err(of_the_shop)
}

/// The HTTP client and the webhook speak of an ERP.
fn of_the_shop(mut failure: Failure) -> Failure {
    match &mut failure {
        Failure::Refused(detail)
        | Failure::Conflict(detail)
        | Failure::Misconfigured(detail)
        | Failure::Unauthorized(detail)
        | Failure::Unreachable(detail)
        | Failure::NotDelivered(detail)
        | Failure::Crashed(detail)
        | Failure::Unavailable { detail, .. }
        | Failure::Unknown(detail) => *detail = detail.replace("the ERP", "the shop"),
        Failure::NoDestination | Failure::StaleLookup => {}
    }
    failure
}

fn unreadable() -> Failure {
    Failure::Conflict("the stored message cannot be read".to_owned())
}

struct Woocommerce {
    client: Client,
    home: String,
    key: (String, String),
    /// How a note to the customer begins.
    heading: String,
}

impl Woocommerce {
    fn open(gateways: &Gateways, connection: &Connection) -> Result<Woocommerce, Failure> {
        let (url, (name, key)) = gateways.access.of(connection)?;
        let no_key = || Failure::Misconfigured(format!("{name} holds no key of the shop's API: set it to ck_…:cs_…"));
        let (key, secret) = key.trim().split_once(':').ok_or_else(no_key)?;
        let options: Value = serde_json::from_str(&connection.options).unwrap_or_default();
        Ok(Woocommerce {
            client: gateways.access.client.clone(),
            home: url.as_str().trim_end_matches('/').to_owned(),
            key: (key.to_owned(), secret.to_owned()),
            heading: options["note"].as_str().unwrap_or("Shipped").to_owned(),
        })
    }

    /// Returns the base path, and the writes that the shop still needs for this message.
    async fn missing(&self, message: &Outgoing) -> Result<(String, Vec<Write>), Failure> {
        let order_id = order_id(message)?;
        if message.notice == Notice::OrderCancelled {
            let path = api::one(order_id);
            return match self.get(&path, message.now).await?.text("status") {
                Some("cancelled" | "refunded" | "trash") => Ok((path, Vec::new())),
                Some("completed") => {
                    Err(Failure::Refused("the shop has completed the order; cancel or refund it there".to_owned()))
                }
                _ if message.document.text("fulfilment") != Some(Fulfilment::Open.as_str()) => Err(Failure::Refused(
                    "goods of the order have left already; refund the rest in the shop".to_owned(),
                )),
                _ => Ok((path, vec![("PUT", String::new(), Some(json!({ "status": "cancelled" })))])),
            };
        }
        let shipment = message.document.get("shipment").and_then(Shipment::read).ok_or_else(unreadable)?;
        let replaced = message.document.text("replacedTrackingNumber");
        for list in ShownIn::fitting(&shipment, replaced) {
            let path = list.path(order_id);
            let Some(listed) = self.ask("GET", &path, None, message.now).await.map_err(nothing_changed)? else {
                continue;
            };
            if !matches!(list, ShownIn::Notes) && listed.to_string().len() > MAX_PARCELS {
                return Err(Failure::Refused(format!(
                    "{path} of the shop is too long; enter the parcel there by hand"
                )));
            }
            let listed = listed.get(WRAPPED_LIST).unwrap_or(&listed);
            let listed =
                listed.as_array().ok_or_else(|| Failure::NotDelivered(format!("{path} of the shop is no list")))?;
            let writes = match list {
                ShownIn::Fulfillments => Vec::from_iter(parcel::fulfillment(listed, &shipment)),
                ShownIn::Trackings => parcel::trackings(listed, &shipment, replaced),
                ShownIn::Notes => Vec::from_iter(parcel::note(listed, &shipment, &self.heading)),
            };
            return Ok((path, writes));
        }
        Err(no_woocommerce())
    }

    /// Even the first attempt looks: only the shop knows which lists it has.
    async fn tell(&self, message: &Outgoing) -> Result<Receipt, Failure> {
        let (path, writes) = self.missing(message).await?;
        let taken = if writes.is_empty() { TAKEN_BEFORE } else { TAKEN };
        for (method, rest, body) in writes {
            let now =
                self.ask(method, &format!("{path}{rest}"), body, message.now).await?.ok_or_else(no_woocommerce)?;
            if message.notice == Notice::OrderCancelled && now.text("status") != Some("cancelled") {
                return Err(not_saved());
            }
            // The plugins answer a DELETE each in its own way, and so does a firewall.
            if !is_of_the_shop(&now) && self.missing(message).await?.1.iter().any(|write| write.0 == "DELETE") {
                return Err(Failure::NotDelivered(
                    "the shop answered 200, and still shows the wrong number".to_owned(),
                ));
            }
        }
        Ok(taken)
    }

    async fn complete(&self, message: &Outgoing) -> Result<(), Failure> {
        let path = api::one(order_id(message)?);
        let order = self.get(&path, message.now).await?;
        if is_blank(&order) {
            let detail = "the shop shows the order without its key and its customer".to_owned();
            return Err(Failure::Unavailable { detail, retry_after: None });
        }
        if parcel::may_be_completed(&order) {
            let now = self.ask("PUT", &path, Some(json!({ "status": "completed" })), message.now).await?;
            // A plugin may put a status of its own in the place of ours.
            if parcel::may_be_completed(&now.ok_or_else(no_woocommerce)?) {
                return Err(not_saved());
            }
        }
        Ok(())
    }

    async fn get(&self, path: &str, now: db::Timestamp) -> Result<Json, Failure> {
        self.ask("GET", path, None, now).await.map_err(nothing_changed)?.ok_or_else(no_woocommerce)
    }

    /// One request. `None`: this shop has no such route.
    async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
        now: db::Timestamp,
    ) -> Result<Option<Json>, Failure> {
        let request =
            (method, self.client.check(&format!("{}{path}", self.home))?, body.as_ref().map(Value::to_string));
        let send = || self.client.send_with_consumer_key(request.clone(), (&self.key.0, &self.key.1), MAX_ANSWER);
        let mut answer = send().await?;
        if matches!(answer.status, 400 | 404) && answer.body.contains(api::NO_ORDER) && path != api::ANY {
            if Box::pin(self.get(api::ANY, now)).await?.as_array().is_none_or(<[Json]>::is_empty) {
                return Err(Failure::Unavailable {
                    detail: "the shop shows no order at all".to_owned(),
                    retry_after: None,
                });
            }
            // It may have recovered just now.
            answer = send().await?;
        }
        let detail = || format!("the shop answered {} '{}'", answer.status, shortened(&api::words(&answer.body)));
        match (answer.status, api::read(&answer.body)) {
            (200..=299, Some(said)) if method == "DELETE" || is_of_the_shop(&said) => Ok(Some(said)),
            (404, Some(said)) if said.text("code") == Some("rest_no_route") => Ok(None),
            (300..=399, _) | (404, None) => Err(no_woocommerce()),
            (401, _) | (403, Some(_)) => {
                Err(Failure::Unauthorized(format!("{}; the key needs the permission Read/Write", detail())))
            }
            (400..=407 | 409..=428 | 430..=499, Some(said)) if said.text("code").is_some() => {
                Err(Failure::Refused(detail()))
            }
            (503, _) if method != "GET" && answer.may_have_reached_upstream() => Err(Failure::Unknown(detail())),
            // A 4xx without a code of WordPress comes from a firewall or a gateway.
            (400..=499 | 503, _) => {
                let is_meant = |wish: &Duration| (answer.status, *wish) != (503, DURING_AN_UPDATE);
                let retry_after = retry_after(&answer.headers, now).filter(is_meant);
                Err(Failure::Unavailable { detail: detail(), retry_after })
            }
            _ => Err(Failure::Unknown(detail())),
        }
    }
}

/// The first versions of WooCommerce with fulfillments put them into an object, under these names. Later ones answer without it.
const WRAPPED_LIST: &str = "fulfillments";
const WRAPPED_RECORD: &str = "fulfillment";

/// Whether this is a list or a record. A firewall may answer 200 with JSON of its own.
fn is_of_the_shop(said: &Json) -> bool {
    said.as_array().is_some()
        || ["id", "tracking_id", WRAPPED_LIST, WRAPPED_RECORD].iter().any(|name| said.get(name).is_some())
}

/// The id becomes a part of a path, and any client may have chosen it.
fn order_id(message: &Outgoing) -> Result<&str, Failure> {
    let id = message.document.text("externalOrderId").filter(|id| id.bytes().all(|byte| byte.is_ascii_digit()));
    id.ok_or_else(|| Failure::Refused("the externalOrderId of the order is no id of WooCommerce's".to_owned()))
}

/// A shop whose database only reads answers 200, with the old status. It may have mailed the customer all the same, so the next try
/// waits as after a lost answer.
fn not_saved() -> Failure {
    Failure::Unknown("the shop answered 200, and has not saved the new status of the order".to_owned())
}

fn no_woocommerce() -> Failure {
    Failure::Unreachable(
        "no WooCommerce answers at this address: give 'shop tell' the --url that the shop has now".to_owned(),
    )
}
