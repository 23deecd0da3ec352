//! Finds orders: that of the customer who calls, by whatever name the customer, the shop or the ERP has for it, and the pages of the
//! lists that the API and the desk show.

use diesel::dsl::{max, min, sql};
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Bool, Text};

use crate::commands::SPECS;
use crate::db::schema::{clients, operations, orders};
use crate::db::{self, Cursor, Db, DbError, PlannedAnew};
use crate::idempotency::claim;
use crate::idempotency::operation::remembered;
use crate::order::{Status, names};
use crate::{behind, on_db, up_to};

/// Whose operations and idempotency keys a search may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    /// Those of one client: what it may see without `operations:read`.
    OfClient(&'a str),
    /// Those of the whole tenant.
    OfTenant,
}

/// Which orders a list shows. What is not set does not count.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only these, by their ids.
    pub ids: Option<Vec<String>>,
    /// Only those in this state.
    pub status: Option<Status>,
    /// Only those of this sales channel; empty: those of none.
    pub channel: Option<String>,
    /// Only those with this id of the shop.
    pub external_order_id: Option<String>,
    /// Only those of this customer, by the shop's id.
    pub customer_id: Option<String>,
    /// Only those made at this moment or later.
    pub from: Option<db::Timestamp>,
    /// Only those made before this moment.
    pub to: Option<db::Timestamp>,
    /// Only those that changed after they were made, at this moment or later.
    pub changed_since: Option<db::Timestamp>,
    /// Only those behind this one.
    pub after: Option<Cursor>,
}

/// A page of a list: the ids of its orders, the newest first, and where the next page begins. It can be shorter than asked for, and
/// even empty, with a next one behind it.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The ids.
    pub ids: Vec<String>,
    /// `None`: there is no more.
    pub next: Option<Cursor>,
}

/// The most bytes of the stored documents of a page, if it has more than one order.
const PAGE_BYTES: usize = 1024 * 1024;

/// The most rows that one page looks at where no index helps.
pub(crate) const LOOKS: i64 = 50_000;

/// Fewer rows than this are found by their own index first, and sorted then. PostgreSQL has one statistic for all tenants. Where the rows of
/// another make a condition seem common, it would walk through the whole list in the hope to fill a page soon.
pub(crate) const FEW: i64 = 2_000;

/// The ids that a query with the limit [`FEW`] has found, if it has not reached that.
pub(crate) fn if_few(ids: Vec<String>) -> Option<Vec<String>> {
    i64::try_from(ids.len()).is_ok_and(|count| count < FEW).then_some(ids)
}

/// The condition of the index `orders_changed`, in its own words. SQLite prefers it to the one that sorts only for a range with two ends.
const CHANGED: &str = "orders.version > 1 AND orders.updated_at < '9999-12-31'";

/// The next page of at most `limit` orders.
pub fn page(db: &mut Db, tenant_id: &str, filter: &Filter, limit: i64) -> Result<Page, DbError> {
    let channel = filter.channel.as_deref().unwrap_or_default();
    let of_shop =
        filter.external_order_id.as_ref().map(|id| names::by_shop_id(db, tenant_id, channel, id)).transpose()?;
    let end =
        filter.status.map(|status| last_look(db, tenant_id, status, filter.after.as_ref())).transpose()?.flatten();
    let changed = filter.changed_since.map(|since| few_changed(db, tenant_id, since)).transpose()?.flatten();
    // An entry shows its shipments, so they count, too.
    let bytes = sql::<BigInt>(
        "octet_length(orders.document) + CASE orders.fulfilment WHEN 'open' THEN 0 ELSE (SELECT \
         coalesce(sum(octet_length(shipments.document)), 0) FROM shipments WHERE shipments.order_id = orders.order_id \
         AND shipments.tenant_id = ",
    );
    let bytes = bytes.bind::<Text, _>(tenant_id).sql(") END");
    let mut found: Vec<(String, db::Timestamp, i64)> = on_db!(db, conn => {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .select((orders::order_id, orders::created_at, bytes))
            .into_boxed();
        behind!(rows, &filter.after, (orders::created_at, orders::order_id));
        up_to!(rows, &end, (orders::created_at, orders::order_id));
        for ids in [&filter.ids, &of_shop, &changed].into_iter().flatten() {
            rows = rows.filter(orders::order_id.eq_any(ids));
        }
        if let Some(status) = filter.status {
            // Hidden from PostgreSQL's statistics, which the refused orders of another tenant can spoil: it would read the whole table.
            let column = if status == Status::Confirmed { "orders.status = " } else { "orders.status || '' = " };
            rows = rows.filter(sql::<Bool>(column).bind::<Text, _>(status.as_str())).filter(sql::<Bool>(index_of(status)));
        }
        if let Some(channel) = &filter.channel {
            rows = rows.filter(orders::channel.eq(channel));
        }
        if let Some(customer_id) = &filter.customer_id {
            rows = rows.filter(orders::customer_id.eq(customer_id));
        }
        if let Some(from) = filter.from {
            rows = rows.filter(orders::created_at.ge(from));
        }
        if let Some(to) = filter.to {
            rows = rows.filter(orders::created_at.lt(to));
        }
        if let Some(since) = filter.changed_since {
            rows = rows.filter(sql::<Bool>(CHANGED)).filter(orders::updated_at.ge(since));
        }
        PlannedAnew(rows.order((orders::created_at.desc(), orders::order_id.desc())).limit(limit + 1)).load(conn)
    })?;
    let mut bytes = 0;
    let fits = |(_, _, length): &&(String, db::Timestamp, i64)| {
        let is_first = bytes == 0;
        bytes += usize::try_from(*length).unwrap_or_default();
        is_first || bytes <= PAGE_BYTES
    };
    let fitting = i64::try_from(found.iter().take_while(fits).count()).unwrap_or(i64::MAX);
    let next = Cursor::cut(&mut found, limit.min(fitting), |(id, created_at, _)| Cursor {
        created_at: *created_at,
        id: id.clone(),
    });
    Ok(Page { ids: found.into_iter().map(|(id, ..)| id).collect(), next: next.or(end) })
}

/// The orders that have changed since, if they are [`FEW`].
fn few_changed(db: &mut Db, tenant_id: &str, since: db::Timestamp) -> Result<Option<Vec<String>>, DbError> {
    let found = on_db!(db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(sql::<Bool>(CHANGED))
        .filter(orders::updated_at.ge(since))
        .select(orders::order_id)
        .order(orders::updated_at)
        .limit(FEW)
        .load(conn))?;
    Ok(if_few(found))
}

/// Where a page stops to look for a state: at the last of the next 50,000 orders that may have it. `None`: there are fewer.
fn last_look(db: &mut Db, tenant_id: &str, status: Status, after: Option<&Cursor>) -> Result<Option<Cursor>, DbError> {
    let found: Option<(db::Timestamp, String)> = on_db!(db, conn => {
        let mut rows = orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(sql::<Bool>(index_of(status)))
            .select((orders::created_at, orders::order_id))
            .into_boxed();
        behind!(rows, after, (orders::created_at, orders::order_id));
        rows.order((orders::created_at.desc(), orders::order_id.desc())).offset(LOOKS - 1).limit(1).first(conn).optional()
    })?;
    Ok(found.map(|(created_at, id)| Cursor { created_at, id }))
}

/// The condition of the index `orders_not_confirmed`, in its own words, for a state that it holds.
fn index_of(status: Status) -> &'static str {
    if status == Status::Confirmed { "1 = 1" } else { "orders.status <> 'confirmed'" }
}

/// The ids of the orders that have this very name, each once, in no order: our id of the order or of one of its operations, the
/// shop's id or number, the ERP's number, the shop's id of the customer, the customer's e-mail address in any case, or the
/// idempotency key of one of its commands. A name that many orders share finds at most the newest 1,000 of them.
pub fn orders(db: &mut Db, tenant_id: &str, name: &str, keys: Keys<'_>) -> Result<Vec<String>, DbError> {
    let mut found = names::find(db, tenant_id, name)?;
    found.extend(of_operations(db, tenant_id, name, keys)?);
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

/// A key belongs to a client and a command, and the id of its operation is made of the three. So each client is tried with each
/// command, which costs no index.
fn of_operations(db: &mut Db, tenant_id: &str, name: &str, keys: Keys<'_>) -> Result<Vec<String>, DbError> {
    let clients = match keys {
        Keys::OfClient(client_id) => vec![client_id.to_owned()],
        Keys::OfTenant => on_db!(&mut *db, conn => clients::table
            .filter(clients::tenant_id.eq(tenant_id))
            .select(clients::client_id)
            .load(conn))?,
    };
    let of_key = |client: &String| {
        SPECS.iter().map(|command| claim::operation_id(tenant_id, client, command.name, name)).collect::<Vec<_>>()
    };
    let mut operation_ids: Vec<String> = clients.iter().flat_map(of_key).collect();
    operation_ids.push(name.to_owned());
    let found: Vec<Option<String>> = on_db!(db, conn => PlannedAnew(operations::table
        .filter(operations::tenant_id.eq(tenant_id))
        .filter(operations::operation_id.eq_any(operation_ids))
        .filter(operations::client_id.eq_any(clients))
        .filter(remembered())
        .select(operations::order_id))
        .load(conn))?;
    Ok(found.into_iter().flatten().collect())
}

/// The names of the channels: from one to the next by the index, so that their orders are not read. A client may invent one
/// for each order, so only the first `most`.
pub fn channels(db: &mut Db, tenant_id: &str, most: usize) -> Result<Vec<String>, DbError> {
    let mut found: Vec<String> = Vec::new();
    while found.len() < most {
        let next: Option<String> = on_db!(&mut *db, conn => {
            let mut rows =
                orders::table.filter(orders::tenant_id.eq(tenant_id)).select(min(orders::channel)).into_boxed();
            if let Some(last) = found.last() {
                rows = rows.filter(orders::channel.gt(last));
            }
            rows.first(conn)
        })?;
        match next {
            Some(next) => found.push(next),
            None => break,
        }
    }
    Ok(found)
}

/// The last order of a channel. One that a wrong clock has dated in the future would hide that the channel is silent.
pub fn last_order(db: &mut Db, tenant_id: &str, channel: &str) -> Result<Option<db::Timestamp>, DbError> {
    let soon = db.now()? + chrono::TimeDelta::minutes(1);
    let found = on_db!(db, conn => orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq(channel))
        .filter(orders::created_at.le(soon))
        .select(max(orders::created_at))
        .first(conn));
    Ok(found?)
}
