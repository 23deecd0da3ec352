//! The `orders` and `order_lines` tables. Concurrent changes of an order wait for its row lock.

use diesel::prelude::*;
use model::order::Order;
use rust_decimal::Decimal;

use crate::body::Body;
use crate::db::schema::{order_lines, orders};
use crate::db::{self, Db, DbError, Unprepared};
use crate::json::{self, Json};
use crate::money::exact;
use crate::problem::{Code, Problem};
use crate::{locked_on_db, on_db};

pub mod channels;
pub mod excerpt;
pub mod names;
mod state;

pub use state::{CancelledBy, Fulfilment, Status};

/// The first version of every order.
pub const FIRST_VERSION: i64 = 1;

/// The URL path of an order.
#[must_use]
pub fn order_path(order_id: &str) -> String {
    format!("/v1/orders/{order_id}")
}

/// An order to be inserted.
#[derive(Clone, Copy, Debug)]
pub struct NewOrder<'a> {
    /// The tenant that owns it.
    pub tenant_id: &'a str,
    /// Its id.
    pub order_id: &'a str,
    /// The client that sent it.
    pub client_id: &'a str,
    /// The operation that exports it.
    pub operation_id: &'a str,
    /// The request body.
    pub order: &'a Order,
    /// When the idempotency key was claimed.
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
    held: bool,
    document: String,
    version: i64,
    created_at: db::Timestamp,
    updated_at: db::Timestamp,
}

/// The stored JSON of an order without its lines. `content` is the whole order.
#[must_use]
pub fn head(content: Json) -> String {
    Json::Object(content.fields_except("items")).to_string()
}

/// Parses a stored document.
///
/// # Errors
/// [`DbError::Bug`] if it is unreadable.
pub fn read<T: Body>(document: &str) -> Result<T, DbError> {
    let stored = json::parse(document.as_bytes()).ok().and_then(|document| T::read(&document));
    stored.ok_or_else(|| DbError::Bug("a stored order cannot be read".to_owned()))
}

/// Inserts the order with its lines and search terms. If its id or shop order already exists, the
/// transaction fails with [`DbError::AlreadyExists`].
pub fn insert(db: &mut Db, new: &NewOrder<'_>) -> Result<(), DbError> {
    let order = new.order;
    let content = new.order.to_json();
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
        held: order.waits_for_payment(),
        document: head(content),
        version: FIRST_VERSION,
        created_at: new.now,
        updated_at: new.now,
    };
    db.insert(orders::table, row)?;
    insert_lines(db, (new.tenant_id, new.order_id), lines)?;
    names::insert(db, (new.tenant_id, new.order_id), order)
}

/// The order's permanent reference in the ERP. Its format must never change.
///
/// It is derived from the shop's id if there is one, so that even a restore from an old backup
/// cannot create a second sale. Slashes in that id are escaped, because a channel may contain them
/// too: the last slash is always the separator.
#[must_use]
pub fn reference(order_id: &str, order: &Order) -> String {
    match &order.external_order_id {
        Some(external) => format!("{}/{}", order.channel_or_empty(), external.replace('%', "%25").replace('/', "%2F")),
        None => order_id.to_owned(),
    }
}

/// The key that a reference encodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity<'a> {
    /// The order's id.
    Id(&'a str),
    /// The shop's key of the order.
    ShopOrder {
        /// The sales channel.
        channel: &'a str,
        /// The shop's id.
        external: String,
    },
}

/// Decodes a reference. Verify the order that it leads to: anybody can write such a text in the
/// ERP.
#[must_use]
pub fn identity(reference: &str) -> Identity<'_> {
    match reference.rsplit_once('/') {
        Some((channel, external)) => {
            Identity::ShopOrder { channel, external: external.replace("%2F", "/").replace("%25", "%") }
        }
        None => Identity::Id(reference),
    }
}

/// A row of `order_lines`.
#[derive(Clone, Debug, Insertable)]
#[diesel(table_name = order_lines, treat_none_as_default_value = false)]
struct StoredLine {
    /// Its position, from 1.
    line_no: i32,
    kind: &'static str,
    sku: Option<String>,
    /// The quantity, an exact decimal.
    qty: String,
    /// The whole line, a JSON text.
    document: String,
}

/// The rows of an order's lines. `content` is the same order as JSON.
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

/// Up to this many lines are batched with the order's other rows. PostgreSQL prepares that
/// statement once per number of lines, so longer orders use a separate insert.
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

/// The rejection, with a link, if this shop order already exists.
pub fn duplicate(db: &mut Db, tenant_id: &str, order: &Order) -> Result<Option<Problem>, DbError> {
    let Some(external) = &order.external_order_id else { return Ok(None) };
    let existing = by_shop_id(db, tenant_id, (order.channel_or_empty(), external))?;
    let detail = "An order with this channel and externalOrderId exists; it came with another idempotency key.";
    Ok(existing.map(|existing| Problem::about_order(Code::DuplicateOrder, detail, &existing.order_id)))
}

/// A row of `orders`.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = orders)]
pub struct OrderRow {
    /// Its id.
    pub order_id: String,
    /// The client that sent it.
    pub client_id: String,
    /// The operation that exports it.
    pub operation_id: String,
    /// The sales channel, or empty.
    pub channel: String,
    /// The shop's own id.
    pub external_order_id: Option<String>,
    /// ISO 4217, upper case.
    pub currency: String,
    /// Its state.
    pub status: Status,
    /// Its permanent [`reference()`] in the ERP.
    pub reference: String,
    /// The ERP's order number.
    pub erp_reference: Option<String>,
    /// The sum of its payments, an exact decimal.
    pub paid_amount: String,
    /// The sum of its refunds, an exact decimal.
    pub refunded_amount: String,
    /// How much of it is shipped.
    pub fulfilment: Fulfilment,
    /// Whether its goods wait for its payment. The ERP then has only a quotation.
    pub held: bool,
    /// Who last cancelled it, unless it was reopened since.
    pub cancelled_by: Option<CancelledBy>,
    /// Its version when it was last reopened. Derived idempotency keys include it, so that a second
    /// cancellation is not mistaken for a retry of the first.
    pub reopened_version: Option<i64>,
    /// The normalised request body, without the lines.
    pub document: String,
    /// Incremented with every visible change; the `ETag`.
    pub version: i64,
    /// When an operator decided that it stays `rejected`.
    pub given_up_at: Option<db::Timestamp>,
    /// When its personal data was erased, which is irreversible.
    pub erased_at: Option<db::Timestamp>,
    /// When it was created.
    pub created_at: db::Timestamp,
    /// When it was last changed.
    pub updated_at: db::Timestamp,
}

impl OrderRow {
    /// The sums of its payments and of its refunds.
    pub fn paid_and_refunded(&self) -> Result<(Decimal, Decimal), DbError> {
        let sums = exact(&self.paid_amount).zip(exact(&self.refunded_amount));
        sums.ok_or_else(|| DbError::Bug(format!("an amount of order {} is not a number", self.order_id)))
    }

    /// Whether the ERP rejected it and no operator has decided yet.
    #[must_use]
    pub fn has_open_rejection(&self) -> bool {
        self.status == Status::Rejected && self.given_up_at.is_none()
    }
}

/// Finds an order by its reference in the ERP.
pub fn by_reference(db: &mut Db, tenant_id: &str, reference: &str) -> Result<Option<OrderRow>, DbError> {
    // The reference has no index, but its parts do.
    let found = match identity(reference) {
        Identity::Id(order_id) => {
            let row = orders::table.find((tenant_id, order_id));
            on_db!(db, conn => row.select(OrderRow::as_select()).first(conn)).optional()?
        }
        Identity::ShopOrder { channel, external } => by_shop_id(db, tenant_id, (channel, &external))?,
    };
    Ok(found.filter(|row| row.reference == reference))
}

/// Finds an order by channel and shop id. It is planned on every call, because a generic plan may
/// scan a whole channel.
pub fn by_shop_id(
    db: &mut Db,
    tenant_id: &str,
    (channel, external): (&str, &str),
) -> Result<Option<OrderRow>, DbError> {
    let found = on_db!(db, conn => Unprepared(orders::table
        .filter(orders::tenant_id.eq(tenant_id))
        .filter(orders::channel.eq(channel))
        .filter(orders::external_order_id.eq(external))
        .select(OrderRow::as_select()))
        .get_result(conn));
    Ok(found.optional()?)
}

/// Finds an order and locks it until the transaction ends.
pub fn lock(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Option<OrderRow>, DbError> {
    let row = locked_on_db!(
        db,
        orders::table.find((tenant_id, order_id)).select(OrderRow::as_select()),
        (conn, rows) => rows.first(conn).optional()
    );
    Ok(row?)
}

/// Like [`lock`], for several orders. Always use this for more than one, to avoid deadlocks.
pub fn lock_all(db: &mut Db, tenant_id: &str, order_ids: &[&str]) -> Result<Vec<OrderRow>, DbError> {
    let rows = locked_on_db!(
        db,
        orders::table
            .filter(orders::tenant_id.eq(tenant_id))
            .filter(orders::order_id.eq_any(order_ids))
            .order(orders::order_id)
            .select(OrderRow::as_select()),
        (conn, rows) => Unprepared(rows).load(conn)
    );
    Ok(rows?)
}

/// The rejection for an order that does not exist.
#[must_use]
pub fn not_found() -> Problem {
    Problem::new(Code::OrderNotFound, "There is no order with this id.")
}

/// A partial update of an order. `None` leaves a column unchanged.
#[derive(AsChangeset, Clone, Copy, Debug, Default)]
#[diesel(table_name = orders)]
pub struct Change<'a> {
    /// The operation that exports it.
    pub operation_id: Option<&'a str>,
    /// Its state.
    pub status: Option<Status>,
    /// The ERP's order number.
    pub erp_reference: Option<&'a str>,
    /// The sum of its payments.
    pub paid_amount: Option<&'a str>,
    /// The sum of its refunds.
    pub refunded_amount: Option<&'a str>,
    /// How much of it is shipped.
    pub fulfilment: Option<Fulfilment>,
    /// Whether its goods wait for its payment.
    pub held: Option<bool>,
    /// Who cancelled it. An inner `None` clears it.
    pub cancelled_by: Option<Option<CancelledBy>>,
    /// Its version when it was reopened.
    pub reopened_version: Option<i64>,
    /// When an operator decided that it stays `rejected`. An inner `None` clears it.
    pub given_up_at: Option<Option<db::Timestamp>>,
}

/// Updates a locked order and increments its version.
pub fn change(
    db: &mut Db,
    tenant_id: &str,
    order: &OrderRow,
    change: &Change<'_>,
    now: db::Timestamp,
) -> Result<(), DbError> {
    on_db!(&mut *db, conn => diesel::update(orders::table.find((tenant_id, &order.order_id)))
        .set((change, orders::version.eq(order.version + 1), orders::updated_at.eq(now)))
        .execute(conn))?;
    names::add(db, tenant_id, change.erp_reference.map(|name| (order.order_id.as_str(), name.to_owned())))
}

/// Replaces a locked order with a new version, which the operation of `new` exports.
pub fn replace(db: &mut Db, old: &OrderRow, new: &NewOrder<'_>) -> Result<(), DbError> {
    let tenant_id = new.tenant_id;
    let order = new.order;
    on_db!(&mut *db, conn => diesel::update(orders::table.find((tenant_id, &old.order_id)))
        .set((
            orders::operation_id.eq(new.operation_id),
            orders::customer_id.eq(&order.customer_id),
            orders::currency.eq(&order.currency),
            orders::status.eq(Status::Accepted),
            orders::held.eq(order.waits_for_payment() && (old.held || old.paid_amount == "0")),
            orders::document.eq(head(order.to_json())),
            orders::version.eq(old.version + 1),
            orders::updated_at.eq(new.now),
        ))
        .execute(conn))?;
    replace_content(db, tenant_id, old, order)
}

/// Replaces the lines and search terms of a locked order.
pub fn replace_content(db: &mut Db, tenant_id: &str, old: &OrderRow, new: &Order) -> Result<(), DbError> {
    let previous = whole(db, tenant_id, old)?;
    on_db!(&mut *db, conn => diesel::delete(order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq(&old.order_id)))
        .execute(conn))?;
    insert_lines(db, (tenant_id, &old.order_id), stored_lines(new, &new.to_json()))?;
    names::replace(db, (tenant_id, &old.order_id), &previous, new)
}

/// The stored JSON of each line, in order.
pub fn lines(db: &mut Db, tenant_id: &str, order_id: &str) -> Result<Vec<String>, DbError> {
    let lines = on_db!(db, conn => order_lines::table
        .filter(order_lines::tenant_id.eq(tenant_id))
        .filter(order_lines::order_id.eq(order_id))
        .order(order_lines::line_no)
        .select(order_lines::document)
        .load(conn));
    Ok(lines?)
}

/// The order as it was sent, including its lines.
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
    use model::order::Order;

    #[test]
    fn references_round_trip() {
        for (channel, external) in
            [("web", "1"), ("", "1"), ("a/b", "x/y"), ("%2F", "%2F%25/%"), ("/", "/"), ("č", "š%")]
        {
            let body = format!(
                r#"{{"customerId":"c","currency":"EUR","items":[{{"sku":"A","qty":1}}],
                    "channel":"{channel}","externalOrderId":"{external}"}}"#
            );
            // A missing channel equals the empty one.
            let body = body.replace(r#""channel":"","#, "");
            let order = Order::parse(&parse(body.as_bytes()).expect("it is JSON")).expect("it is valid");
            let external = external.to_owned();
            assert_eq!(identity(&reference("ord_1", &order)), Identity::ShopOrder { channel, external });
        }
        assert_eq!(identity("ord_1"), Identity::Id("ord_1"));
    }
}
