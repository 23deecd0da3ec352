//! `GET /v1/stuck`: what waits for a person, since when, and why.

use std::collections::HashMap;

use actix_web::HttpResponse;
use diesel::prelude::*;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::schema::{SchemaType, Type};

use super::document::schemas::{self, Shown, one_of};
use super::page::{self, Query};
use super::read::{Access, Read, Reader, ok, written};
use crate::connection::outcome::Outcome;
use crate::db::schema::orders;
use crate::db::{self, Cursor, Db, DbError, PlannedAnew};
use crate::idempotency::response::operation_path;
use crate::on_db;
use crate::order::Order;
use crate::order::excerpt::{excerpt, fitting};
use crate::order::rows::{self, order_path};
use crate::outbox::stuck::{self, Reason, Stuck, StuckCursor};
use crate::problem::{Code, Links, Problem};
use crate::shop::delivery;

/// `GET /v1/stuck`.
pub static LIST: Read = Read {
    path: "/v1/stuck",
    route: |read| read.to(list),
    name: "stuckList",
    tag: "operations",
    access: Access::Scope("operations:read"),
    summary: "List what waits for a person",
    description: "Newest first: each operation that is `unresolved`, and each order that the ERP refused and about which nobody has \
        decided. Nothing here goes on by itself. `…/retry` and `…/resolve` of the operation decide; an order that was refused \
        is also decided by a new `PUT` of it, or by its cancel. `deliveries` holds what shops sent by themselves and what could not be \
        turned into a command; `POST /v1/deliveries/{deliveryId}/resolve` decides. The pages go through \
        both lists together, so that one of them may be empty on a page. Where `unknownSince` is `null`, the other side surely does not \
        have it, and a retry is safe. Elsewhere look there first.",
    query: &[page::LIMIT, page::CURSOR],
    headers: &[],
    answer: |schemas| schemas.of::<Page>(),
    example: || {
        r#"{"stuck":[{"since":"2026-12-02T08:15:32.001Z","reason":"refused",
        "orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4","reference":"web/1042","externalOrderNumber":"2026-1042",
        "operationId":"op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b",
        "kind":"order.created","lastOutcome":"refused","detail":"there is no product ABC","unknownSince":null,
        "links":{"operation":"/v1/operations/op_6f1d0c5be3a94d7f8a2b4c6d8e0f1a2b",
        "order":"/v1/orders/ord_019adb5a34c27f10b6c9f1b0d5a1e9c4"}}],"nextCursor":null,
        "deliveries":[{"since":"2026-12-02T08:10:02.120Z","deliveryId":"dlv_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "channel":"woocommerce/sk","externalOrderId":"1042","orderId":"ord_019adb5a34c27f10b6c9f1b0d5a1e9c4",
        "detail":"The shop refunded 5.00 EUR: Damaged. Write a credit note in the ERP, which nothing tells of it.",
        "externalOrderNumber":"2026-1042","customer":"Jana Vzorová","amount":"38.93 EUR",
        "shopLink":"https://shop.example/wp-admin/post.php?post=1042&action=edit"}]}"#
            .to_owned()
    },
    problems: &[Code::InvalidParameter],
};

/// Something that waits for a person.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Stuck)]
struct View {
    /// Since when it waits.
    #[schema(format = DateTime)]
    since: String,
    #[schema(schema_with = REASON)]
    reason: &'static str,
    /// The order that it is about.
    order_id: String,
    /// Our permanent name of the order inside the ERP.
    reference: String,
    /// The number that people see, where the shop sent one.
    #[schema(required)]
    external_order_number: Option<String>,
    /// The operation to retry or to resolve.
    operation_id: String,
    /// What was to be told, such as `order.created`, `payment.received`, or `message.requested` for a mail.
    kind: &'static str,
    #[schema(required, schema_with = OUTCOME)]
    last_outcome: Option<&'static str>,
    /// A short sentence for people, in the other side's own words where it said something.
    detail: String,
    /// Since when the other side may have it without our knowing; `null`: it surely has not.
    #[schema(format = DateTime, required)]
    unknown_since: Option<String>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

/// Something that a shop sent by itself, and that waits for a person.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = StuckDelivery)]
struct Sent {
    /// Since when it waits.
    #[schema(format = DateTime)]
    since: String,
    /// What to resolve.
    delivery_id: String,
    /// The channel of the shop.
    channel: String,
    /// The shop's id of the order that it is about; `null` where it names none.
    #[schema(required)]
    external_order_id: Option<String>,
    /// The order that it is about; `null` where there is none here.
    #[schema(required)]
    order_id: Option<String>,
    /// What happened, and what to do now.
    detail: String,
    /// The order number that people see in the shop; `null` where it is not known.
    #[schema(required)]
    external_order_number: Option<String>,
    /// Who ordered.
    #[schema(required)]
    customer: Option<String>,
    /// What the customer pays, such as `38.93 EUR`.
    #[schema(required)]
    amount: Option<String>,
    /// Where the order is in the shop's admin.
    #[schema(required)]
    shop_link: Option<String>,
}

const REASON: Shown = || {
    let doc = "`refused`: the ERP refused the order. `unresolved`: nobody knows whether it arrived, or it cannot go on by itself.";
    one_of(Reason::TEXTS, doc)
};
const OUTCOME: Shown = || {
    one_of(Outcome::TEXTS, "How the last attempt ended; `null` where there was none.")
        .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
};
const LINKS: Shown = || schemas::links(&["operation", "order"]);

/// A page of what waits for people, newest first.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = StuckPage)]
struct Page {
    /// The entries of the page. They are fewer than `limit` where their orders are very large.
    stuck: Vec<View>,
    /// The cursor of the next page; `null` on the last.
    #[schema(required)]
    next_cursor: Option<String>,
    /// What shops sent, newest first. It counts for `limit`, too.
    deliveries: Vec<Sent>,
}

async fn list(reader: Reader) -> Result<HttpResponse, Problem> {
    let query = Query::read(&reader.request, LIST.query).checked()?;
    let page = reader.run(move |db, tenant_id| Ok(written(&db.snapshot(|db| read_page(db, tenant_id, &query))?)));
    Ok(ok(page.await?))
}

fn read_page(db: &mut Db, tenant_id: &str, query: &Query) -> Result<Page, DbError> {
    let after = query.cursor().map(|Cursor { created_at, id }| StuckCursor { since: created_at, operation_id: id });
    let place = after.as_ref().map(|place| (place.since, place.operation_id.as_str()));
    let mut sent = delivery::stuck(db, tenant_id, place, query.limit() + 1)?;
    let mut found = stuck::list(db, tenant_id, after.as_ref(), query.limit() + 1)?;
    let ids: Vec<&str> = found.iter().map(|stuck| stuck.order_id.as_str()).collect();
    let fit = fitting(db, tenant_id, &ids)?.max(1).min(ids.len());
    let names = names(db, tenant_id, &ids[..fit])?;
    let shorter = i64::try_from(fit).ok().filter(|_| fit < ids.len());
    let of_found = found.iter().map(|stuck| (stuck.since, stuck.operation_id.clone()));
    let mut places: Vec<_> = of_found.chain(sent.iter().map(|sent| (sent.since, sent.delivery_id.clone()))).collect();
    places.sort_unstable_by(|one, other| other.cmp(one));
    let cursor = |(since, id): &(db::Timestamp, String)| Cursor { created_at: *since, id: id.clone() };
    let next_cursor = Cursor::cut(&mut places, shorter.unwrap_or(query.limit()), cursor).as_ref().map(Cursor::encode);
    let is_here = |since, id: &str| places.last().is_some_and(|(last, name)| (since, id) >= (*last, name.as_str()));
    found.retain(|stuck| is_here(stuck.since, &stuck.operation_id));
    sent.retain(|sent| is_here(sent.since, &sent.delivery_id));
    let stuck = found.into_iter().map(|stuck| view(&names, stuck)).collect();
    Ok(Page { stuck, next_cursor, deliveries: sent.into_iter().map(view_sent).collect() })
}

fn view_sent(delivery: delivery::Stuck) -> Sent {
    Sent {
        since: db::rfc3339(delivery.since),
        delivery_id: delivery.delivery_id,
        channel: delivery.channel,
        external_order_id: delivery.external_order_id,
        order_id: delivery.order_id,
        detail: delivery.reason,
        external_order_number: delivery.about.number,
        customer: delivery.about.customer,
        amount: delivery.about.amount,
        shop_link: delivery.about.link,
    }
}

/// What the ERP and people call an order.
type Names = (String, Option<String>);

/// The names of these orders, by their ids.
fn names(db: &mut Db, tenant_id: &str, ids: &[&str]) -> Result<HashMap<String, Names>, DbError> {
    let excerpt = excerpt(db);
    let found: Vec<(String, String, String)> = on_db!(db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::order_id.eq_any(ids))
        .select((orders::order_id, orders::reference, excerpt)))
        .load(conn))?;
    let named = found.into_iter().map(|(order_id, reference, document)| {
        Ok((order_id, (reference, rows::read::<Order>(&document)?.external_order_number)))
    });
    named.collect()
}

fn view(names: &HashMap<String, Names>, stuck: Stuck) -> View {
    let (reference, external_order_number) = names.get(&stuck.order_id).cloned().unwrap_or_default();
    let links = Links::default()
        .with("operation", operation_path(&stuck.operation_id))
        .with("order", order_path(&stuck.order_id));
    View {
        since: db::rfc3339(stuck.since),
        reason: stuck.reason.as_str(),
        order_id: stuck.order_id,
        reference,
        external_order_number,
        operation_id: stuck.operation_id,
        kind: stuck.kind.as_str(),
        last_outcome: stuck.last_outcome.map(Outcome::as_str),
        detail: stuck.detail,
        unknown_since: stuck.unknown_since.map(db::rfc3339),
        links,
    }
}
