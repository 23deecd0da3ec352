//! What a shop sent, as it came. It is kept before the shop is answered, so that nothing is lost whatever happens next, and it
//! goes some time after it was dealt with.

use std::collections::BTreeSet;
use std::time::Duration;

use diesel::dsl::{exists, max, sql};
use diesel::expression::SqlLiteral;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};

use super::Shop;
use crate::db::schema::deliveries;
use crate::db::{self, Db, DbError};
use crate::{email, on_db, text_enum};

mod again;
mod newest;
pub mod refund;
mod stuck;
mod told;

pub use again::{
    ASKED_AGAIN, FAILED, PAYMENT_FOLLOWS, PAYMENT_UNDATED, WAS_IT_BOUGHT, failed, forget_untaken, is_overtaken_here,
    is_unanswered, let_payment_follow, outdated, reopen, retry_stuck, revisit, revisit_saying, unanswered, wake,
};
pub use newest::{
    earlier, follows_date, last_done, last_name, last_taken, line_up, newest, newest_dated, newest_kept, receive,
};
pub use stuck::{About, Stuck, TAKE_IT, decide, left_to_people, only_refunds, stuck, stuck_since, take};
pub use told::{ID_GIVEN_AGAIN, is_given_again, reasons, stuck_and_decided};
use told::{MOST_STUCK, Told};

text_enum! {
    /// How far a delivery is.
    pub enum DeliveryState {
        /// It is to be turned into commands.
        Waiting = "waiting",
        /// Nothing is left to do about it.
        Done = "done",
        /// A person has to look.
        Stuck = "stuck",
    }
}

/// The topic of the row of a [`refund`].
const REFUND: &str = "refund";

/// The topic of what a person has said to be bought.
pub const TAKEN: &str = "order.taken";

/// The topic of an order that was taken out of the trash. It has the date from before.
const RESTORED: &str = "order.restored";

/// The topic of an order that the shop was asked for by its id.
pub const PRESENT: &str = "order.present";

/// The most characters of a reason that are kept. The shop's own words stand in it, however many they are.
const MAX_REASON: usize = 2_000;

/// The reason of what says nothing any more, because a newer delivery about the same order does.
const ENDED: &str = "";

/// Something that a shop sent, or was asked for.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable)]
#[diesel(table_name = deliveries, treat_none_as_default_value = false)]
pub struct Delivery {
    /// The tenant whose shop it is.
    pub tenant_id: String,
    /// Its name, made by the program. Later ones about the same order are greater.
    pub delivery_id: String,
    /// The channel of the shop.
    pub channel: String,
    /// The shop's id of the order that it is about.
    pub external_order_id: Option<String>,
    /// When the shop has changed the order last, by its clock. `received_at` where it does not tell.
    pub modified_at: db::Timestamp,
    /// What the shop says it is about, such as `order.created`.
    pub topic: String,
    /// The body as it was signed.
    pub body: String,
    /// How far it is.
    pub state: DeliveryState,
    /// Why a person has to look.
    pub reason: Option<String>,
    /// When it came.
    pub received_at: db::Timestamp,
    /// When its state changed last.
    pub updated_at: db::Timestamp,
    /// When it goes; `None` while it is not done.
    pub forget_at: Option<db::Timestamp>,
    /// What people know the order by: [`About`] as JSON.
    pub about: Option<String>,
}

/// In the words of the index `deliveries_waiting`: a database uses it only for a statement that says the same.
pub fn is_waiting() -> SqlLiteral<Bool> {
    sql("deliveries.state = 'waiting'")
}

/// In the words of the index `deliveries_stuck`.
pub(super) fn is_stuck() -> SqlLiteral<Bool> {
    sql("deliveries.state = 'stuck'")
}

impl Delivery {
    /// A delivery that has just come from a shop.
    #[must_use]
    pub fn new(shop: &Shop, topic: &str, body: String, now: db::Timestamp) -> Delivery {
        Delivery {
            tenant_id: shop.tenant_id.clone(),
            delivery_id: format!("dlv_{}", uuid::Uuid::now_v7().simple()),
            channel: shop.channel.clone(),
            external_order_id: None,
            modified_at: now,
            topic: topic.to_owned(),
            body,
            state: DeliveryState::Waiting,
            reason: None,
            received_at: now,
            updated_at: now,
            forget_at: None,
            about: None,
        }
    }

    /// The trace of its commands. It is a part of its name, so that each operation leads back to its delivery.
    #[must_use]
    pub fn trace_id(&self) -> &str {
        self.delivery_id.trim_start_matches("dlv_")
    }
}

/// Keeps a row. One whose name is known already is the same, and changes nothing.
fn keep(db: &mut Db, delivery: &Delivery) -> Result<(), DbError> {
    on_db!(db, conn => diesel::insert_into(deliveries::table)
        .values(delivery)
        .on_conflict_do_nothing()
        .execute(conn))?;
    Ok(())
}

/// Whether no delivery about the same order has [`FAILED`]. That one keeps its place: it may be half done.
/// The `OFFSET` keeps PostgreSQL from a join, for which it would read the whole backlog.
fn has_its_turn() -> SqlLiteral<Bool> {
    sql(&format!(
        "NOT EXISTS (SELECT 1 FROM deliveries AS failed WHERE failed.tenant_id = deliveries.tenant_id \
         AND failed.channel = deliveries.channel AND failed.external_order_id = deliveries.external_order_id \
         AND failed.state = 'stuck' AND failed.reason <> '' AND failed.reason LIKE '{FAILED}%' LIMIT 1 OFFSET 0)"
    ))
}

/// What can be done now of a shop, in the order in which it came.
pub fn waiting(db: &mut Db, shop: &Shop, limit: i64) -> Result<Vec<Delivery>, DbError> {
    let found = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .filter(is_waiting())
        .filter(has_its_turn())
        .order(deliveries::delivery_id)
        .limit(limit)
        .select(Delivery::as_select())
        .load(conn));
    Ok(found?)
}

/// When a shop sent something last.
pub fn last(db: &mut Db, shop: &Shop) -> Result<Option<db::Timestamp>, DbError> {
    let found = on_db!(db, conn => deliveries::table
        .filter(deliveries::tenant_id.eq(&shop.tenant_id))
        .filter(deliveries::channel.eq(&shop.channel))
        .select(max(deliveries::received_at))
        .first(conn));
    Ok(found?)
}

/// What came of a delivery.
#[derive(Clone, Debug, Default)]
pub struct Processed {
    /// Why a person has to look, where one has to.
    pub reason: Option<String>,
    /// Whether nothing newer is known of the order: then all that older deliveries left to people is over.
    pub is_newest: bool,
    /// The refunds that the shop has of the order: the id of each, and why a person has to look. `None`: the shop told nothing of them.
    pub refunds: Option<Vec<(String, Option<String>)>>,
    /// Whether the shop may have more refunds than these. Then the lines of the others stay.
    pub may_lack_refunds: bool,
    /// What people know the order by.
    pub about: Option<About>,
}

impl Processed {
    /// Whether the service has [`FAILED`] over it.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.reason.as_ref().is_some_and(|reason| reason.starts_with(FAILED))
    }

    /// About how many bytes [`record`] writes for refunds and for people. A reason stands in the row and in two indexes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let about = self.about.as_ref().map_or(0, |about| about.to_json().len());
        let row = |reason: Option<&String>| 1024 + reason.map_or(0, |reason| 3 * reason.len() + about);
        let refunds = self.refunds.iter().flatten().map(|(_, reason)| reason.as_ref());
        refunds.chain(self.reason.as_ref().map(Some)).map(row).sum()
    }
}

/// Records what came of a delivery that still waits. An order is one line for people: the newest delivery ends what older ones
/// left, and what a person has decided does not come back while the shop says the same. What is done is kept for `keep_for`, the row of
/// a refund for `key_memory`.
pub fn record(
    db: &mut Db,
    delivery: &Delivery,
    processed: &Processed,
    (keep_for, key_memory): (Duration, Duration),
) -> Result<(), DbError> {
    let reason: Option<String> = processed.reason.as_ref().map(|reason| reason.chars().take(MAX_REASON).collect());
    let about = processed.about.as_ref().map(About::to_json);
    db.transaction(db::LOCK_WAIT, |db| {
        let now = db.now()?;
        let told = told::of_order(db, &delivery.tenant_id, (&delivery.channel, delivery.external_order_id.as_deref()))?;
        let (mut of_refunds, told): (Vec<Told>, Vec<Told>) = told.into_iter().partition(Told::is_refund);
        // Under a clock that is behind, the newest delivery would go first, and leave an old one to speak for the order.
        let forget_at = newest::last_arrival(db, delivery)?.map_or(now, |last| last.max(now)) + keep_for;
        let (state, kept) = outcome(delivery, reason.as_deref(), processed.is_newest, &told);
        let is_mine = on_db!(&mut *db, conn => diesel::update(deliveries::table
            .find((&delivery.tenant_id, &delivery.delivery_id))
            .filter(is_waiting())
            .filter(deliveries::updated_at.eq(delivery.updated_at)))
            .set((
                deliveries::state.eq(state),
                deliveries::reason.eq(kept),
                deliveries::updated_at.eq(now),
                deliveries::forget_at.eq((state == DeliveryState::Done).then_some(forget_at)),
                deliveries::about.eq(&about),
            ))
            .execute(conn))?;
        let refunds = processed.refunds.as_ref();
        if is_mine == 0 {
            // It was reopened, or another process was quicker. One of version 0.1.0 has left to people what is a command by now.
            let mut commands = refunds.into_iter().flatten().filter(|(_, reason)| reason.is_none());
            return commands.try_for_each(|(id, _)| refund::end(db, delivery, id, now + key_memory));
        }
        if processed.is_newest {
            end_older(db, delivery, &told, reason.as_deref(), now + keep_for)?;
        } else if let Some(asking) = told.iter().find(|told| told.is_stuck() && told.begins_with(WAS_IT_BOUGHT)) {
            revisit(db, &delivery.tenant_id, &asking.delivery_id)?;
        }
        let Some(refunds) = refunds else { return Ok(()) };
        if processed.may_lack_refunds {
            of_refunds.retain(|row| refunds.iter().any(|(id, _)| refund::name(delivery, id) == row.delivery_id));
        }
        refund::record(db, delivery, (refunds, &of_refunds), about.as_deref(), (now, now + key_memory))
    })
}

/// The state and the reason of a delivery that was dealt with, after what people were `told` about its order.
fn outcome<'a>(
    delivery: &Delivery,
    reason: Option<&'a str>,
    is_newest: bool,
    told: &[Told],
) -> (DeliveryState, Option<&'a str>) {
    let (stuck, decided): (Vec<&Told>, Vec<&Told>) = told.iter().partition(|told| told.is_stuck());
    let says_it = |told: &[&Told]| told.iter().any(|told| told.reason.as_deref() == reason);
    match reason {
        // A delivery that was outdated when it came has decided nothing.
        None => (DeliveryState::Done, (!is_newest).then_some(ENDED)),
        Some(own) if own.starts_with(FAILED) => (DeliveryState::Stuck, reason),
        Some(_) if delivery.external_order_id.is_some() && says_it(&decided) => (DeliveryState::Done, reason),
        // People have yet to look at the order. Only the newest delivery takes the place of those that tell them so.
        Some(_) if !is_newest && (says_it(&stuck) || stuck.len() >= MOST_STUCK) => (DeliveryState::Done, Some(ENDED)),
        Some(_) => (DeliveryState::Stuck, reason),
    }
}

/// Ends what older deliveries about the order left to people, and forgets what was decided about anything but `reason`.
fn end_older(
    db: &mut Db,
    delivery: &Delivery,
    told: &[Told],
    reason: Option<&str>,
    forget_at: db::Timestamp,
) -> Result<(), DbError> {
    let older = told.iter().filter(|told| told.is_stuck() || told.reason.as_deref() != reason);
    // SQLite writes each anew with its body.
    let older: Vec<&str> = older.take(MOST_STUCK).map(|told| told.delivery_id.as_str()).collect();
    if older.is_empty() {
        return Ok(());
    }
    on_db!(db, conn => diesel::update(deliveries::table
        .filter(deliveries::tenant_id.eq(&delivery.tenant_id))
        .filter(deliveries::delivery_id.eq_any(&older))
        .filter(deliveries::state.ne(DeliveryState::Waiting)))
        .set((
            deliveries::state.eq(DeliveryState::Done),
            deliveries::reason.eq(ENDED),
            deliveries::forget_at.eq(forget_at),
        ))
        .execute(conn))?;
    Ok(())
}

/// Whether something that a shop sent about this order is still to be done, or waits for a person.
pub fn is_open(db: &mut Db, tenant_id: &str, (channel, external_order_id): (&str, &str)) -> Result<bool, DbError> {
    let open = deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(deliveries::channel.eq(channel))
        .filter(deliveries::external_order_id.eq(external_order_id))
        .filter(deliveries::state.ne(DeliveryState::Done));
    Ok(on_db!(db, conn => diesel::select(exists(open)).get_result(conn))?)
}

/// The shop's name of an order about which something is still to be done, and which names this e-mail address.
pub fn open_about(db: &mut Db, tenant_id: &str, email: &str) -> Result<Option<String>, DbError> {
    for email in email::spellings(email).iter().flat_map(|email| in_json(email)) {
        // An underscore stands for any letter otherwise.
        let email = email.replace('_', "|_").replace('%', "|%");
        let names_it =
            sql::<Bool>("LOWER(deliveries.body) LIKE ").bind::<Text, _>(format!("%{email}%")).sql(" ESCAPE '|'");
        let found: Option<(String, Option<String>)> = on_db!(&mut *db, conn => deliveries::table
            .filter(deliveries::tenant_id.eq(tenant_id))
            .filter(deliveries::state.ne(DeliveryState::Done))
            .filter(names_it)
            .select((deliveries::channel, deliveries::external_order_id))
            .first(conn)
            .optional())?;
        if let Some((channel, order)) = found {
            return Ok(Some(format!("{channel}/{}", order.unwrap_or_default())));
        }
    }
    Ok(None)
}

/// A text in lower case as it may stand in JSON. PHP escapes each `/`, and each letter that is not ASCII, unless it is told otherwise.
fn in_json(text: &str) -> BTreeSet<String> {
    let escape = |letter: char| {
        let mut units = [0; 2];
        if letter.is_ascii() {
            return letter.to_string();
        }
        letter.encode_utf16(&mut units).iter().fold(String::new(), |text, unit| format!("{text}\\u{unit:04x}"))
    };
    let escaped: String = text.chars().map(escape).collect();
    [text, &escaped].into_iter().flat_map(|text| [text.to_owned(), text.replace('/', "\\/")]).collect()
}

/// Takes away what a shop said about an order. That it sent something, and when, stays.
pub fn erase(db: &mut Db, tenant_id: &str, (channel, external_order_id): (&str, &str)) -> Result<(), DbError> {
    on_db!(db, conn => diesel::update(deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(deliveries::channel.eq(channel))
        .filter(deliveries::external_order_id.eq(external_order_id)))
        .set((deliveries::body.eq(""), deliveries::reason.eq(None::<String>), deliveries::about.eq(None::<String>)))
        .execute(conn))?;
    Ok(())
}
