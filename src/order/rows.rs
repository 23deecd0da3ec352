//! The rows of an order: insert, lock, change, replace. A rival that changes the same order waits at the lock of its row.

use diesel::prelude::*;

use super::{Fulfilment, Order, Status, names};
use crate::body::Body;
use crate::db::schema::{order_lines, orders};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::json::{self, Json};
use crate::problem::{Code, Problem};
use crate::{locked_on_db, on_db};

/// The first version of every order.
pub const FIRST_VERSION: i64 = 1;

/// The path of an order.
#[must_use]
pub fn order_path(order_id: &str) -> String {
    format!("/v1/orders/{order_id}")
}

/// An order that is to be written down, and by which command.
#[derive(Clone, Copy, Debug)]
pub struct NewOrder<'a> {
    /// The tenant whose order it is.
    pub tenant_id: &'a str,
    /// Its id.
    pub order_id: &'a str,
    /// The application that sent it.
    pub client_id: &'a str,
    /// The operation that hands it over.
    pub operation_id: &'a str,
    /// What was sent.
    pub order: &'a Order,
    /// When the key was claimed.
    pub now: db::Timestamp,
}

#[derive(Insertable)]
#[diesel(table_name = orders, treat_none_as_default_value = false)]
struct NewRow {
    tenant_id: String,
    order_id: String,
    client_id: String,
    operation_id: String,
    channel: String,
    external_order_id: Option<String>,
    customer_id: Option<String>,
    currency: String,
    status: Status,
    reference: String,
    paid_amount: &'static str,
    document: String,
    version: i64,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
}

/// What is stored of an order beside its lines, a JSON text. `content` is the whole order.
#[must_use]
pub fn head(content: Json) -> String {
    Json::Object(content.members_but("items")).to_string()
}

/// Reads a stored document: an order without its lines, a line.
///
/// # Errors
/// [`DbError::Bug`] when it is none.
pub fn read<T: Body>(document: &str) -> Result<T, DbError> {
    let stored = json::parse(document.as_bytes()).ok().and_then(|document| T::read(&document));
    stored.ok_or_else(|| DbError::Bug("a stored order cannot be read".to_owned()))
}

/// Writes the order, its lines and its names. If its id or its shop order exists already, the transaction fails with
/// [`DbError::AlreadyExists`].
pub fn insert(db: &mut Db, new: &NewOrder<'_>) -> Result<(), DbError> {
    let (order, content) = (new.order, new.order.to_json());
    let lines = stored_lines(order, &content);
    let row = NewRow {
        tenant_id: new.tenant_id.to_owned(),
        order_id: new.order_id.to_owned(),
        client_id: new.client_id.to_owned(),
        operation_id: new.operation_id.to_owned(),
        channel: order.channel_or_empty().to_owned(),
        external_order_id: order.external_order_id.clone(),
        customer_id: order.customer_id.clone(),
        currency: order.currency.clone(),
        status: Status::Accepted,
        reference: reference(new.order_id, order),
        paid_amount: "0",
        document: head(content),
        version: FIRST_VERSION,
        created_at: new.now,
        updated_at: new.now,
    };
    db.insert(orders::table, row)?;
    insert_lines(db, (new.tenant_id, new.order_id), lines)?;
    names::insert(db, (new.tenant_id, new.order_id), order)
}

/// Our permanent name of the order inside the ERP: the shop's own name where there is one, so that even a database that was
/// restored from an old backup cannot make a second sale. A slash inside the shop's id is escaped, because a channel may hold
/// slashes too and two shop orders must never share a name; the last slash is always the one between the two.
#[must_use]
pub fn reference(order_id: &str, order: &Order) -> String {
    match &order.external_order_id {
        Some(external) => format!("{}/{}", order.channel_or_empty(), external.replace('%', "%25").replace('/', "%2F")),
        None => order_id.to_owned(),
    }
}

/// What an order is found by that has a certain name inside the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity<'a> {
    /// The order's id.
    Id(&'a str),
    /// The shop's own name of it.
    ShopOrder {
        /// The sales channel.
        channel: &'a str,
        /// The shop's id.
        external: String,
    },
}

/// What an order is found by that has this name inside the ERP. The order has to be looked at: anybody can write such a name.
#[must_use]
pub fn identity(reference: &str) -> Identity<'_> {
    match reference.rsplit_once('/') {
        Some((channel, external)) => {
            Identity::ShopOrder { channel, external: external.replace("%2F", "/").replace("%25", "%") }
        }
        None => Identity::Id(reference),
    }
}

/// What is stored of a line.
#[derive(Clone, Debug, Insertable)]
#[diesel(table_name = order_lines, treat_none_as_default_value = false)]
struct StoredLine {
    /// Its place, from 1.
    line_no: i32,
    /// What the line is.
    kind: &'static str,
    /// The stock keeping unit.
    sku: Option<String>,
    /// The quantity, an exact decimal.
    qty: String,
    /// The whole line, a JSON text.
    document: String,
}

/// What is stored of the lines of an order. `content` is the same order as JSON.
fn stored_lines(order: &Order, content: &Json) -> Vec<StoredLine> {
    let documents = content.get("items").and_then(Json::as_array).unwrap_or_default();
    let lines = (1..).zip(order.items.iter().zip(documents)).map(|(line_no, (line, document))| StoredLine {
        line_no,
        kind: line.kind.as_str(),
        sku: line.sku.clone(),
        qty: line.qty.normalize().to_string(),
        document: document.to_string(),
    });
    lines.collect()
}

/// Up to so many lines travel with the order's other rows. PostgreSQL prepares that statement once for each number of lines; those of
/// a longer order are one insert more, which it plans anew.
const FEW_LINES: usize = 8;

fn insert_lines(db: &mut Db, (tenant_id, order_id): (&str, &str), lines: Vec<StoredLine>) -> Result<(), DbError> {
    let row =
        |line| (order_lines::tenant_id.eq(tenant_id.to_owned()), order_lines::order_id.eq(order_id.to_owned()), line);
    if lines.len() <= FEW_LINES {
        return lines.into_iter().try_for_each(|line| db.insert(order_lines::table, row(line)));
    }
    let rows: Vec<_> = lines.into_iter().map(row).collect();
    on_db!(db, conn => diesel::insert_into(order_lines::table).values(&rows).execute(conn))?;
    Ok(())
}

/// The refusal of an order whose shop order exists, with the way to the one that does; `None` when there is none.
pub fn duplicate(db: &mut Db, tenant_id: &str, order: &Order) -> Result<Option<Problem>, DbError> {
    let Some(external) = &order.external_order_id else { return Ok(None) };
    let existing = by_shop_id(db, tenant_id, (order.channel_or_empty(), external))?;
    let detail = "An order with this channel and externalOrderId exists; it came with another idempotency key.";
    Ok(existing.map(|existing| Problem::about_order(Code::DuplicateOrder, detail, &existing.order_id)))
}

/// What commands need to know of an order that exists.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = orders)]
pub struct OrderRow {
    /// Its id.
    pub order_id: String,
    /// The operation that handed it over.
    pub operation_id: String,
    /// The sales channel; empty where the shop named none.
    pub channel: String,
    /// The shop's own id.
    pub external_order_id: Option<String>,
    /// ISO 4217, upper case.
    pub currency: String,
    /// How far it is.
    pub status: Status,
    /// Our permanent name of it inside the ERP.
    pub reference: String,
    /// The ERP's own name of it.
    pub erp_reference: Option<String>,
    /// The sum of its payments, an exact decimal.
    pub paid_amount: String,
    /// The sum of its refunds, an exact decimal.
    pub refunded_amount: String,
    /// How much of it is shipped.
    pub fulfilment: Fulfilment,
    /// What was sent, normalised, without the lines.
    pub document: String,
    /// Goes up with every visible change; the `ETag`.
    pub version: i64,
    /// When a person decided that it stays `rejected`.
    pub given_up_at: Option<db::Timestamp>,
    /// When what names a person was taken out of it. Nothing puts it back.
    pub erased_at: Option<db::Timestamp>,
    /// When it came.
    pub created_at: db::Timestamp,
    /// When it changed last.
    pub updated_at: db::Timestamp,
}

impl OrderRow {
    /// Whether the ERP refused it, and nobody has decided what becomes of it.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.status == Status::Rejected && self.given_up_at.is_none()
    }
}

/// The order that an ERP has under this reference.
pub fn by_reference(db: &mut Db, tenant_id: &str, reference: &str) -> Result<Option<OrderRow>, DbError> {
    // The reference has no index; its parts have.
    let found = match identity(reference) {
        Identity::Id(order_id) => {
            let row = orders::table.find((tenant_id, order_id));
            on_db!(db, conn => row.select(OrderRow::as_select()).first(conn)).optional()?
        }
        Identity::ShopOrder { channel, external } => by_shop_id(db, tenant_id, (channel, &external))?,
    };
    Ok(found.filter(|row| row.reference == reference))
}

/// The order that a channel knows by this id. A tenant may name a new channel in each order, and a plan for all channels would then read a whole one.
pub fn by_shop_id(
    db: &mut Db,
    tenant_id: &str,
    (channel, external): (&str, &str),
) -> Result<Option<OrderRow>, DbError> {
    let found = on_db!(db, conn => PlannedAnew(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq(channel))
        .filter(orders::external_order_id.eq(external))
        .select(OrderRow::as_select()))
        .get_result(conn));
    Ok(found.optional()?)
}

/// Finds an order and keeps rivals from changing it until the transaction ends.
pub fn lock(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Option<OrderRow>, DbError> {
    let row = locked_on_db!(
        db,
        orders::table.find((tenant_id, order_id)).select(OrderRow::as_select()),
        (conn, rows) => rows.first(conn).optional()
    );
    Ok(row?)
}

/// As [`lock`], for several orders. Code that locks more than one order must use this function, so that no two
/// transactions wait for each other.
pub fn lock_all(db: &mut Db, tenant_id: &str, order_ids: &[&str]) -> Result<Vec<OrderRow>, DbError> {
    let rows = locked_on_db!(
        db,
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(order_ids))
            .order(orders::order_id)
            .select(OrderRow::as_select()),
        (conn, rows) => PlannedAnew(rows).load(conn)
    );
    Ok(rows?)
}

/// What a command says of an order that does not exist.
#[must_use]
pub fn not_found() -> Problem {
    Problem::new(Code::OrderNotFound, "There is no order with this id.")
}

/// What changes of an order; what is `None` stays.
#[derive(AsChangeset, Clone, Copy, Debug, Default)]
#[diesel(table_name = orders)]
pub struct Change<'a> {
    /// The operation that hands it over.
    pub operation_id: Option<&'a str>,
    /// How far it is.
    pub status: Option<Status>,
    /// The ERP's own name of it.
    pub erp_reference: Option<&'a str>,
    /// The sum of its payments.
    pub paid_amount: Option<&'a str>,
    /// The sum of its refunds.
    pub refunded_amount: Option<&'a str>,
    /// How much of it is shipped.
    pub fulfilment: Option<Fulfilment>,
    /// When a person decided that it stays `rejected`; an inner `None`: nobody has.
    pub given_up_at: Option<Option<db::Timestamp>>,
}

/// Changes a locked order: that makes a new version of it.
pub fn change(
    db: &mut Db,
    tenant_id: &str,
    order: &OrderRow,
    change: &Change<'_>,
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(orders::table.find((tenant_id, &order.order_id)))
        .set((change, orders::version.eq(order.version + 1), orders::updated_at.eq(now)))
        .execute(conn))?;
    Ok(())
}

/// Puts `new` in the place of a locked order, as a new version that the operation of `new` hands over.
pub fn replace(db: &mut Db, old: &OrderRow, new: &NewOrder<'_>) -> Result<(), DbError> {
    let (tenant_id, order) = (new.tenant_id, new.order);
    on_db!(&mut *db, conn => diesel::update(orders::table.find((tenant_id, &old.order_id)))
        .set((
            orders::operation_id.eq(new.operation_id),
            orders::customer_id.eq(&order.customer_id),
            orders::currency.eq(&order.currency),
            orders::status.eq(Status::Accepted),
            orders::document.eq(head(order.to_json())),
            orders::version.eq(old.version + 1),
            orders::updated_at.eq(new.now),
        ))
        .execute(conn))?;
    replace_content(db, tenant_id, old, order)
}

/// Puts the lines and the names of `new` in the place of those of a locked order.
pub fn replace_content(db: &mut Db, tenant_id: &str, old: &OrderRow, new: &Order) -> Result<(), DbError> {
    on_db!(&mut *db, conn => diesel::delete(order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq(&old.order_id)))
        .execute(conn))?;
    insert_lines(db, (tenant_id, &old.order_id), stored_lines(new, &new.to_json()))?;
    names::replace(db, (tenant_id, &old.order_id), &read(&old.document)?, new)
}

/// The stored lines of an order, each as JSON text, in their order.
pub fn lines(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Vec<String>, DbError> {
    let lines = on_db!(db, conn => order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq(order_id))
        .order(order_lines::line_no)
        .select(order_lines::document)
        .load(conn));
    Ok(lines?)
}

/// An order as it was sent, with its lines.
///
/// # Errors
/// A [`DbError`] of the query, or for a document that cannot be read.
pub fn whole(db: &mut Db, tenant_id: &str, order: &OrderRow) -> Result<Order, DbError> {
    let lines = lines(db, tenant_id, &order.order_id)?;
    let items = lines.iter().map(|line| read(line)).collect::<Result<_, _>>()?;
    Ok(Order { items, ..read(&order.document)? })
}

#[cfg(test)]
mod tests {
    use super::{Identity, identity, reference};
    use crate::body::Body;
    use crate::json::parse;
    use crate::order::Order;

    #[test]
    fn an_order_is_found_by_its_name_inside_the_erp_whatever_the_shop_calls_it() {
        for (channel, external) in
            [("web", "1"), ("", "1"), ("a/b", "x/y"), ("%2F", "%2F%25/%"), ("/", "/"), ("č", "š%")]
        {
            let body = format!(
                r#"{{"customerId":"c","currency":"EUR","items":[{{"sku":"A","qty":1}}],
                    "channel":"{channel}","externalOrderId":"{external}"}}"#
            );
            // No channel is the empty one.
            let body = body.replace(r#""channel":"","#, "");
            let order = Order::parse(&parse(body.as_bytes()).expect("it is JSON")).expect("it is valid");
            let external = external.to_owned();
            assert_eq!(identity(&reference("ord_1", &order)), Identity::ShopOrder { channel, external });
        }
        assert_eq!(identity("ord_1"), Identity::Id("ord_1"));
    }
}
