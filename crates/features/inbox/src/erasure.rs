//! Finds and erases what shops have sent about a customer: events and snapshots.
//!
//! An order that was never imported exists only here, and has no search terms. So the stored
//! payloads are searched for the customer, and the shop's connector says whose order each is.

use std::collections::BTreeSet;

use connector::shop::{Buyer, Snapshot};
use diesel::dsl::{exists, sql};
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};
use model::email;
use order_service::connections::connectors;
use order_service::connections::shop::{self, OrderKey, Shop, snapshots};
use order_service::db::schema::{audit_log, inbox_events, shop_orders};
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::issues;
use order_service::orders::erase::{self, Customer, EraseError, UNPROCESSED_EVENT};
use order_service::orders::rows::order::{self, Identity};
use order_service::{of_order, on_db};

/// What the inbox has of a customer, beyond the events and snapshots of their imported orders.
#[derive(Debug, Default)]
pub struct ShopData {
    /// The customer's orders that were never imported, abandoned checkouts included.
    pub not_imported: Vec<NotImported>,
    /// The other orders whose snapshot has the customer's email address, for example as the
    /// recipient of a gift. Only the snapshot is dropped, as it would be when it expires.
    mentioning_orders: Vec<OrderKey>,
    /// The ids of the processed events that have that address.
    mentioning_events: Vec<String>,
}

/// A shop's order that was never imported.
#[derive(Debug)]
pub struct NotImported {
    /// The shop, and its id of the order.
    pub key: OrderKey,
    /// When the order was placed. This and the next fields are empty if its snapshot has expired.
    pub created_at: Option<Timestamp>,
    /// Its status in the shop.
    pub status: String,
    /// The customer's name.
    pub customer: Option<String>,
    identity: Option<String>,
}

impl NotImported {
    fn new(key: OrderKey, shop: Option<&Shop>, payload: &str) -> NotImported {
        let snapshot = parse(shop, payload).unwrap_or_default();
        NotImported {
            key,
            created_at: snapshot.created_at,
            status: snapshot.status,
            customer: snapshot.summary.customer,
            identity: snapshot.identity,
        }
    }
}

/// Finds what shops have sent about a customer. It reads every stored payload, so call it outside a
/// transaction that writes.
///
/// # Errors
/// [`EraseError::Open`] if an event about the customer has not been processed yet.
pub fn find(
    db: &mut Db,
    tenant_id: &TenantId,
    customer: Customer<'_>,
) -> Result<ShopData, EraseError> {
    let search = Search::new(customer, shop::of_tenant_including_removed(db, tenant_id)?);
    let (events, snapshots) = search.load_candidates(db, tenant_id)?;
    let mut found = ShopData::default();

    for (event_id, channel, external_order_id, due_at) in events {
        let row = inbox_events::table.find((tenant_id, &event_id));
        let body: Option<String> = on_db!(&mut *db, |conn| row
            .select(inbox_events::body)
            .first(conn)
            .optional())
        .map_err(DbError::from)?;
        let body = body.unwrap_or_default();
        if !search.is_buyer(&channel, &body) && !search.is_mentioned_in(&body) {
            continue;
        }

        if due_at.is_some() {
            let external_order_id = external_order_id.unwrap_or_default();
            let key = OrderKey::new(tenant_id, &channel, &external_order_id);
            return Err(in_progress(&key));
        }
        found.mentioning_events.push(event_id);
    }

    for (channel, external_order_id) in snapshots {
        let key = OrderKey::new(tenant_id, &channel, &external_order_id);
        let row = snapshots::find(db, &key)?;
        let payload = row.and_then(|row| row.snapshot).unwrap_or_default();

        if search.is_buyer(&channel, &payload) && !is_imported(db, &key)? {
            let order = NotImported::new(key, search.shop(&channel), &payload);
            found.not_imported.push(order);
        } else if search.is_mentioned_in(&payload) {
            found.mentioning_orders.push(key);
        }
    }

    Ok(found)
}

/// Finds an order that was never imported by its name, such as `woocommerce/sk/30`. No search for
/// its customer leads to it once its snapshot has expired, or the shop has anonymised it.
pub fn find_order(db: &mut Db, tenant_id: &TenantId, name: &str) -> Result<ShopData, DbError> {
    let Identity::ShopOrder { channel, external } = order::identity(name) else {
        return Ok(ShopData::default());
    };
    let key = OrderKey::new(tenant_id, channel, &external);

    // The reasons in the audit log outlive the order's row.
    let row = snapshots::find(db, &key)?;
    let decisions = exists(of_order!(audit_log, key));
    let has_decision: bool = on_db!(&mut *db, |conn| diesel::select(decisions).get_result(conn))?;

    let is_known = row.is_some() || has_decision;
    if !is_known || is_imported(db, &key)? {
        return Ok(ShopData::default());
    }

    let shop = shop::find_including_removed(db, tenant_id, channel)?;
    let payload = row.and_then(|row| row.snapshot).unwrap_or_default();

    Ok(ShopData {
        not_imported: vec![NotImported::new(key, shop.as_ref(), &payload)],
        ..ShopData::default()
    })
}

impl ShopData {
    /// Whether nothing was found.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.not_imported.is_empty()
            && self.mentioning_orders.is_empty()
            && self.mentioning_events.is_empty()
    }

    /// All of it, in parts that can be erased one by one.
    pub fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let orders = self.not_imported.iter().map(Part::Order);
        let snapshots = self.mentioning_orders.iter().map(Part::Snapshot);
        let events = self.mentioning_events.iter().map(|id| Part::Event(id));

        orders.chain(snapshots).chain(events)
    }
}

/// One part of [`ShopData`].
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// An order of the customer that was never imported.
    Order(&'a NotImported),
    /// The snapshot of an order that mentions the customer.
    Snapshot(&'a OrderKey),
    /// The id of a processed event that mentions the customer.
    Event(&'a str),
}

impl Part<'_> {
    /// Checks that neither the inbox nor an operator needs this part any more.
    ///
    /// # Errors
    /// [`EraseError::Open`], which names the order.
    pub fn require_finished(self, db: &mut Db) -> Result<(), EraseError> {
        let (Part::Order(NotImported { key, .. }) | Part::Snapshot(key)) = self else {
            return Ok(());
        };
        if erase::has_pending_event_or_open_issue(db, key)? {
            return Err(in_progress(key));
        }

        // An administrator may have taken minutes to confirm the list.
        if matches!(self, Part::Order(_)) && is_imported(db, key)? {
            return Err(EraseError::Open {
                order_id: name_of(key),
                why: "it has just been imported".to_owned(),
            });
        }
        Ok(())
    }

    /// Erases this part, in the transaction that has called [`Part::require_finished`].
    pub fn erase(self, db: &mut Db, tenant_id: &TenantId, reason: &str) -> Result<(), DbError> {
        match self {
            Part::Order(NotImported { key, identity, .. }) => {
                erase_payloads(db, key)?;
                keep_from_import(db, key, identity.as_deref())?;
                erase::erase_reasons_and_record(db, key, &name_of(key), reason)
            }
            Part::Snapshot(key) => erase_snapshot(db, key),
            Part::Event(event_id) => {
                let event = inbox_events::table.find((tenant_id, event_id));
                on_db!(db, |conn| diesel::update(event)
                    .set(inbox_events::body.eq(""))
                    .execute(conn))?;
                Ok(())
            }
        }
    }
}

/// The tenant and the id of each processed event that has no body, such as an erased one.
pub fn emptied_events(db: &mut Db) -> Result<Vec<(TenantId, String)>, DbError> {
    Ok(on_db!(db, |conn| inbox_events::table
        .filter(inbox_events::due_at.is_null())
        .filter(inbox_events::body.eq(""))
        .select((inbox_events::tenant_id, inbox_events::event_id))
        .load(conn))?)
}

/// Empties one of the [`emptied_events`] in a backup from before its erasure, along with the
/// snapshot that the event has brought.
pub fn empty_event_again(db: &mut Db, tenant_id: &TenantId, event_id: &str) -> Result<(), DbError> {
    let event = inbox_events::table
        .find((tenant_id, event_id))
        .filter(inbox_events::due_at.is_null())
        .filter(inbox_events::body.ne(""));
    let emptied: Vec<(String, Option<String>)> = on_db!(&mut *db, |conn| diesel::update(event)
        .set(inbox_events::body.eq(""))
        .returning((inbox_events::channel, inbox_events::external_order_id))
        .get_results(conn))?;

    if let [(channel, Some(external_order_id))] = emptied.as_slice() {
        let key = OrderKey::new(tenant_id, channel, external_order_id);
        if !erase::has_pending_event_or_open_issue(db, &key)? {
            erase_snapshot(db, &key)?;
        }
    }
    Ok(())
}

/// Erases the events and the snapshot of an order that has no pending event and no open issue.
pub fn erase_payloads(db: &mut Db, key: &OrderKey) -> Result<(), DbError> {
    let events = of_order!(inbox_events, key);
    on_db!(&mut *db, |conn| diesel::update(events)
        .set(inbox_events::body.eq(""))
        .execute(conn))?;

    erase_snapshot(db, key)
}

/// Erases an order's snapshot. The row stays, because its date tells a poll that it need not bring
/// the snapshot again.
pub(crate) fn erase_snapshot(db: &mut Db, key: &OrderKey) -> Result<(), DbError> {
    let erased = (
        shop_orders::snapshot.eq(None::<String>),
        shop_orders::forget_at.eq(None::<Timestamp>),
        shop_orders::holds_stock.eq(false),
    );
    on_db!(db, |conn| diesel::update(of_order!(shop_orders, key))
        .set(erased)
        .execute(conn))?;
    Ok(())
}

/// Makes it final that an order is not imported, if an operator has closed the issue about its
/// import. A checkout without such an issue is still imported if the customer completes it.
fn keep_from_import(db: &mut Db, key: &OrderKey, identity: Option<&str>) -> Result<(), DbError> {
    let closed = issues::of_order(db, key)?;
    if !closed.iter().any(|(issue, _)| issue.code.blocks_import()) {
        return Ok(());
    }

    issues::keep_forever(db, key)?;

    // A repeated erasure has no snapshot, and must keep the identity that the first has noted.
    let unmarked = of_order!(shop_orders, key).filter(shop_orders::erased_at.is_null());
    let mark = (
        shop_orders::erased_at.eq(db.now()?),
        shop_orders::identity.eq(identity),
    );
    on_db!(db, |conn| diesel::update(unmarked).set(mark).execute(conn))?;
    Ok(())
}

fn is_imported(db: &mut Db, key: &OrderKey) -> Result<bool, DbError> {
    let order = order::by_shop_id(db, &key.tenant_id, &key.channel, &key.external_order_id)?;
    Ok(order.is_some())
}

/// The order in a shop's payload. `None` if the payload is unreadable, or the shop is gone.
fn parse(shop: Option<&Shop>, payload: &str) -> Option<Snapshot> {
    let shop = shop?;
    let connector = connectors::shop(&shop.kind)?;
    connector
        .snapshot(payload, &shop.channel, &shop.settings)
        .ok()
}

/// What an order without an id of ours is called, such as `woocommerce/sk/30`.
#[must_use]
pub fn name_of(key: &OrderKey) -> String {
    format!("{}/{}", key.channel, key.external_order_id)
}

fn in_progress(key: &OrderKey) -> EraseError {
    EraseError::Open {
        order_id: name_of(key),
        why: UNPROCESSED_EVENT.to_owned(),
    }
}

/// An event's id, channel, order and due time.
type EventRow = (String, String, Option<String>, Option<Timestamp>);

/// A snapshot's channel and order.
type SnapshotRow = (String, String);

/// The search for one customer in the payloads of a tenant's shops.
struct Search<'a> {
    customer: Customer<'a>,
    /// The ways in which a payload can spell the customer's address or id, in lower case.
    spellings: BTreeSet<String>,
    shops: Vec<Shop>,
}

impl<'a> Search<'a> {
    fn new(customer: Customer<'a>, shops: Vec<Shop>) -> Search<'a> {
        let plain = email::spellings(customer.id);

        Search {
            customer,
            spellings: plain.iter().flat_map(|text| json_spellings(text)).collect(),
            shops,
        }
    }

    /// The events and snapshots in which one of the spellings occurs, if only as part of a word.
    fn load_candidates(
        &self,
        db: &mut Db,
        tenant_id: &TenantId,
    ) -> Result<(BTreeSet<EventRow>, BTreeSet<SnapshotRow>), DbError> {
        // An id such as 17 occurs in almost every payload. So it is looked for only where no
        // imported order can lead: in unprocessed events, and in snapshots without an identity.
        let is_address = || self.customer.is_email_address().into_sql::<Bool>();

        let is_unprocessed = inbox_events::due_at
            .is_not_null()
            .or(inbox_events::sender.is_not_null());

        let mut events = BTreeSet::new();
        let mut snapshots = BTreeSet::new();
        for spelling in &self.spellings {
            let escaped = spelling
                .replace('|', "||")
                .replace('_', "|_")
                .replace('%', "|%");
            let has_spelling = |column: &str| {
                sql::<Bool>(&format!("LOWER({column}) LIKE "))
                    .bind::<Text, _>(format!("%{escaped}%"))
                    .sql(" ESCAPE '|'")
            };

            events.extend(on_db!(&mut *db, |conn| inbox_events::table
                .filter(inbox_events::tenant_id.eq(tenant_id))
                .filter(is_unprocessed.or(is_address()))
                .filter(has_spelling("inbox_events.body"))
                .select((
                    inbox_events::event_id,
                    inbox_events::channel,
                    inbox_events::external_order_id,
                    inbox_events::due_at,
                ))
                .load::<EventRow>(conn))?);

            snapshots.extend(on_db!(&mut *db, |conn| shop_orders::table
                .filter(shop_orders::tenant_id.eq(tenant_id))
                .filter(shop_orders::identity.is_null().or(is_address()))
                .filter(has_spelling("shop_orders.snapshot"))
                .select((shop_orders::channel, shop_orders::external_order_id,))
                .load::<SnapshotRow>(conn))?);
        }

        events.retain(|(_, channel, ..)| self.customer.includes(channel));
        snapshots.retain(|(channel, ..)| self.customer.includes(channel));
        Ok((events, snapshots))
    }

    /// Whether the customer has placed the order in a payload.
    fn is_buyer(&self, channel: &str, payload: &str) -> bool {
        let shop = self.shop(channel);
        let Some(connector) = shop.and_then(|shop| connectors::shop(&shop.kind)) else {
            return false;
        };
        let Buyer { customer_id, email } = connector.buyer(payload);

        let has_id = customer_id.as_deref() == Some(self.customer.id);
        let has_address = self.customer.is_email_address()
            && email.is_some_and(|email| self.spellings.contains(&email.trim().to_lowercase()));
        has_id || has_address
    }

    /// Whether the customer's email address is anywhere in a payload.
    fn is_mentioned_in(&self, payload: &str) -> bool {
        if !self.customer.is_email_address() {
            return false;
        }

        let payload = payload.to_lowercase();
        self.spellings
            .iter()
            .any(|address| has_whole_address(&payload, address))
    }

    fn shop(&self, channel: &str) -> Option<&Shop> {
        self.shops.iter().find(|shop| shop.channel == channel)
    }
}

/// Whether a text has an address, and not just a longer one: `hanna@shop.example` is not Anna's.
fn has_whole_address(text: &str, address: &str) -> bool {
    let continues_address =
        |character: char| character.is_alphanumeric() || "._+-".contains(character);

    text.match_indices(address).any(|(start, _)| {
        let before = &text[..start];
        let after = &text[start + address.len()..];

        // JSON writes a line break with a letter, and a full stop may only end a sentence.
        let begins_here = !before.ends_with(continues_address) || before.ends_with(r"\n");
        let ends_here = !after.trim_start_matches('.').starts_with(continues_address);
        begins_here && ends_here
    })
}

/// The ways in which a lower-case text can appear in JSON. PHP escapes `/` and non-ASCII by
/// default.
fn json_spellings(text: &str) -> BTreeSet<String> {
    let escape = |character: char| {
        if character.is_ascii() {
            return character.to_string();
        }
        character
            .encode_utf16(&mut [0; 2])
            .iter()
            .fold(String::new(), |text, unit| format!("{text}\\u{unit:04x}"))
    };
    let escaped: String = text.chars().map(escape).collect();
    [text, &escaped]
        .into_iter()
        .flat_map(|text| [text.to_owned(), text.replace('/', "\\/")])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::has_whole_address;

    #[test]
    fn an_address_is_not_found_within_a_longer_one() {
        for (text, is_found) in [
            (r#"{"email":"anna@shop.example"}"#, true),
            ("write to anna@shop.example. thanks", true),
            (r"a gift for\nanna@shop.example", true),
            ("hanna@shop.example, <anna@shop.example>", true),
            ("hanna@shop.example", false),
            ("jo.anna@shop.example", false),
            ("anna@shop.example.org", false),
        ] {
            let found = has_whole_address(text, "anna@shop.example");
            assert_eq!(found, is_found, "{text}");
        }
    }
}
