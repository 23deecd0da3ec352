//! `GET /v1/connections`: whether the tenant's ERP and mail server can be reached, and what is wrong with the one that cannot.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{Shown, one_of};
use super::read::{Access, Read, Reader};
use crate::connection::{self, Connection, Destination};
use crate::db;
use crate::problem::Problem;
use crate::shop::{self, Shop, Way};

/// `GET /v1/connections`.
pub static LIST: Read = Read {
    path: "/v1/connections",
    route: |read| read.to(list),
    name: "connectionsList",
    tag: "operations",
    access: Access::Scope("operations:read"),
    summary: "Read the state of the connections",
    description: "One entry for the ERP and one for the mail server, and one for each shop that sends its orders by itself. While a connection rests, what is to go there waits; it is \
        tried again by itself. `reason` says what is wrong, in the words of `order-service erp check`.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<Connections>(),
    example: || {
        r#"{"connections":[{"destination":"erp","kind":"webhook","state":"resting","restingSince":"2026-11-30T14:24:54.121Z","reason":"the ERP answered 401","nextAttemptAt":"2026-11-30T14:39:54.121Z"},{"destination":"mail","kind":null,"state":"missing","restingSince":null,"reason":null,"nextAttemptAt":null}],"shops":[{"channel":"woocommerce/sk","kind":"woocommerce","paused":false,"faults":[{"way":"webhook","since":"2026-11-30T14:24:54.121Z","reason":"The shop has switched off the webhook for order.updated. Switch it on in WooCommerce > Settings > Advanced > Webhooks."}]}]}"#.to_owned()
    },
    problems: &[],
};

crate::token_enum! {
    /// How a connection does.
    enum ConnectionState {
        /// Messages get through, as far as is known.
        Working = "working",
        /// Nothing is sent for a while, because nothing gets through.
        Resting = "resting",
        /// Nobody has made it: what is to go there waits.
        Missing = "missing",
    }
}

/// The connections of a tenant.
#[derive(Serialize, ToSchema)]
struct Connections {
    /// The ERP, the mail server, then each shop that is told of shipments.
    #[schema(inline)]
    connections: Vec<View>,
    /// The shops that send their orders by themselves, by channel.
    #[schema(inline)]
    shops: Vec<ShopView>,
}

/// How a shop does.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct ShopView {
    /// The channel of its orders.
    channel: String,
    /// Which program it runs on, such as `woocommerce`.
    kind: &'static str,
    /// Whether what it sends is only kept.
    paused: bool,
    /// What keeps its orders away; empty where all is well.
    #[schema(inline)]
    faults: Vec<FaultView>,
}

/// What is wrong with a way on which a shop's orders come.
#[derive(Serialize, ToSchema)]
struct FaultView {
    #[schema(schema_with = WAY)]
    way: &'static str,
    /// Since when.
    #[schema(format = DateTime)]
    since: String,
    /// What is wrong and what to do, for people.
    reason: String,
}

/// How one connection does.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct View {
    /// Where messages go by it: `erp`, `mail`, or `shop:` and the channel of a shop.
    destination: String,
    /// Which way it is, such as `webhook` or `smtp`; `null` where there is none.
    #[schema(required)]
    kind: Option<String>,
    #[schema(schema_with = STATE)]
    state: &'static str,
    /// Since when nothing gets through.
    #[schema(format = DateTime, required)]
    resting_since: Option<String>,
    /// What is wrong, for people, in the other side's own words where it said something.
    #[schema(required)]
    reason: Option<String>,
    /// Nothing is sent before this time; then one message tries.
    #[schema(format = DateTime, required)]
    next_attempt_at: Option<String>,
    /// Why the ERP does not tell its shipments and cancelled sales; absent where it does. Orders go there all the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    poll_fault: Option<String>,
}

const WAY: Shown = || {
    one_of(
        Way::TEXTS,
        "`webhook`: the shop sends its orders. `catch_up`: it is asked every five minutes what has changed.",
    )
};
const STATE: Shown = || {
    let doc = "`working`: messages get through, as far as is known. `resting`: nothing is sent for a while. `missing`: nobody has \
        made it, and what is to go there waits.";
    one_of(ConnectionState::TEXTS, doc)
};

async fn list(reader: Reader) -> Result<HttpResponse, Problem> {
    let read =
        |db: &mut db::Db, tenant_id: &str| Ok((connection::all(db, tenant_id)?, shop::of_tenant(db, tenant_id)?));
    let (found, shops) = reader.run(read).await?;
    let of = |destination| found.iter().find(|connection| connection.destination == destination);
    let connections = connection::shown(&found).map(|destination| view(destination, of(destination))).collect();
    Ok(HttpResponse::Ok().json(Connections { connections, shops: shops.iter().map(view_shop).collect() }))
}

fn view_shop(shop: &Shop) -> ShopView {
    let fault = |(way, reason, since): (Way, &str, db::Timestamp)| FaultView {
        way: way.as_str(),
        since: db::rfc3339(since),
        reason: reason.to_owned(),
    };
    ShopView {
        channel: shop.channel.clone(),
        kind: shop.kind.as_str(),
        paused: shop.paused_at.is_some(),
        faults: shop.faults().map(fault).collect(),
    }
}

fn view(destination: Destination, connection: Option<&Connection>) -> View {
    let resting = connection.filter(|connection| connection.paused_until.is_some());
    let state = match (connection, resting) {
        (None, _) => ConnectionState::Missing,
        (_, Some(_)) => ConnectionState::Resting,
        (_, None) => ConnectionState::Working,
    };
    View {
        destination: destination.to_string(),
        kind: connection.map(|connection| connection.kind.clone()),
        state: state.as_str(),
        resting_since: resting.and_then(|connection| connection.resting_since).map(db::rfc3339),
        reason: resting.and_then(|connection| connection.pause_reason.clone()),
        next_attempt_at: resting.and_then(|connection| connection.paused_until).map(db::rfc3339),
        poll_fault: connection.and_then(|connection| connection.poll_fault.clone()),
    }
}
