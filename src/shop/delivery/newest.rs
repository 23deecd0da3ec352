//! Which of a shop's deliveries about one order is the newest. One rule tells: the later arrival is the newer one, unless the shop's
//! dates show that it was overtaken on its way. The order of arrival stands in the names of the deliveries, and no clock can change it.

use chrono::TimeDelta;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Integer;
use uuid::Uuid;

use super::{Delivery, DeliveryState, ENDED, PRESENT, REFUND, RESTORED, TAKEN, keep};
use crate::db::schema::{deliveries, operations};
use crate::db::{self, Db, DbError, PlannedAnew};
use crate::on_db;
use crate::shop::woocommerce::api::CHANGED;

/// A clock that seems less ahead by this was put right. Below it, deliveries only took different times to come.
const CLOCK_WAS_SET: TimeDelta = TimeDelta::seconds(30);

/// The same for a shop's clock that may still be ahead: a look reads orders of any age. That it was set is less likely than a slow delivery.
const FAST_CLOCK_WAS_SET: TimeDelta = TimeDelta::minutes(5);

/// Deliveries that arrive within this time may have waited together, such as for a frozen process. Then any of them may be the old one.
const TOGETHER: TimeDelta = TimeDelta::seconds(3);

/// The most deliveries about one order that are compared: those with the latest dates. A shop can send millions.
const MOST_COMPARED: i64 = 100;

/// What is compared of a delivery. The index `deliveries_of_order` has all that stands behind the body, which SQLite would read.
#[derive(Clone, Debug, Queryable, Selectable)]
#[diesel(table_name = deliveries)]
pub(super) struct Arrival {
    pub(super) delivery_id: String,
    topic: String,
    modified_at: db::Timestamp,
    received_at: db::Timestamp,
}

impl Arrival {
    fn of(delivery: &Delivery) -> Arrival {
        let Delivery { delivery_id, topic, modified_at, received_at, .. } = delivery;
        Arrival {
            delivery_id: delivery_id.clone(),
            topic: topic.clone(),
            modified_at: *modified_at,
            received_at: *received_at,
        }
    }

    /// A deletion has no date of the shop's.
    pub(super) fn is_dated(&self) -> bool {
        self.modified_at != self.received_at
    }

    /// Whether it tells how the order stands at its arrival, whatever its date is.
    fn is_current(&self) -> bool {
        [PRESENT, RESTORED, TAKEN].contains(&self.topic.as_str()) || !self.is_dated()
    }

    /// Whether it says something older than one that came before it. Dates prove nothing where a clock was put back in between.
    fn was_overtaken_by(&self, earlier: &Arrival) -> bool {
        let ahead = |arrival: &Arrival| (arrival.modified_at - arrival.received_at).max(TimeDelta::zero());
        let ours_was_put_back = earlier.received_at > self.received_at + CLOCK_WAS_SET;
        let may_be_old = self.topic == CHANGED || self.received_at - earlier.received_at < TOGETHER;
        let may_be_fast = ahead(self) > CLOCK_WAS_SET || may_be_old;
        let margin = if may_be_fast { FAST_CLOCK_WAS_SET } else { CLOCK_WAS_SET };
        let the_shops_was_put_back = ahead(earlier) > ahead(self) + margin;
        self.modified_at < earlier.modified_at && !self.is_current() && !ours_was_put_back && !the_shops_was_put_back
    }

    /// Of two with one date, neither outdates the other: the shop counts in whole seconds.
    fn outdates(&self, other: &Arrival) -> bool {
        if self.delivery_id <= other.delivery_id {
            return other.was_overtaken_by(self);
        }
        !self.was_overtaken_by(other) && (self.modified_at != other.modified_at || self.is_current())
    }
}

impl Delivery {
    /// Whether this makes the other one about the same order worthless.
    #[must_use]
    pub fn outdates(&self, other: &Delivery) -> bool {
        Arrival::of(self).outdates(&Arrival::of(other))
    }

    /// Whether the shop has dated it. It dates no deletion.
    #[must_use]
    pub fn is_dated(&self) -> bool {
        Arrival::of(self).is_dated()
    }
}

/// The newest of these.
pub(super) fn newest_of(arrivals: impl Iterator<Item = Arrival>) -> Option<Arrival> {
    let mut arrivals: Vec<Arrival> = arrivals.collect();
    arrivals.sort_by(|one, other| one.delivery_id.cmp(&other.delivery_id));
    arrivals.into_iter().reduce(|newest, next| if next.was_overtaken_by(&newest) { newest } else { next })
}

/// A delivery, and how far it is.
type Known = (Arrival, DeliveryState);

/// The deliveries about an order that are compared.
pub(super) fn of_order(
    db: &mut Db,
    tenant_id: &str,
    (channel, order): (&str, Option<&str>),
) -> Result<Vec<Known>, DbError> {
    Ok(on_db!(db, conn => PlannedAnew(deliveries::table
        .filter(deliveries::tenant_id.eq(tenant_id))
        .filter(deliveries::channel.eq(channel))
        .filter(deliveries::external_order_id.eq(order))
        .filter(deliveries::topic.ne(REFUND))
        .order(deliveries::modified_at.desc())
        .limit(MOST_COMPARED)
        .select((Arrival::as_select(), deliveries::state)))
        .load(conn))?)
}

fn others(db: &mut Db, delivery: &Delivery) -> Result<Vec<Known>, DbError> {
    let mut known = of_order(db, &delivery.tenant_id, (&delivery.channel, delivery.external_order_id.as_deref()))?;
    known.retain(|(other, _)| other.delivery_id != delivery.delivery_id);
    Ok(known)
}

fn whole(db: &mut Db, tenant_id: &str, arrival: Option<Arrival>) -> Result<Option<Delivery>, DbError> {
    let Some(Arrival { delivery_id, .. }) = arrival else { return Ok(None) };
    let row = deliveries::table.find((tenant_id, delivery_id));
    Ok(on_db!(db, conn => row.select(Delivery::as_select()).first(conn).optional())?)
}

/// The name of the delivery about an order that came last.
pub fn last_name(db: &mut Db, tenant_id: &str, name: (&str, Option<&str>)) -> Result<Option<String>, DbError> {
    Ok(of_order(db, tenant_id, name)?.into_iter().map(|(arrival, _)| arrival.delivery_id).max())
}

/// The latest time at which another delivery about the order came.
pub(super) fn last_arrival(db: &mut Db, delivery: &Delivery) -> Result<Option<db::Timestamp>, DbError> {
    Ok(others(db, delivery)?.into_iter().map(|(other, _)| other.received_at).max())
}

/// Gives a delivery that has just come a greater name than all others about its order have. Names are made of the time, and another
/// machine, or this one before, may have been ahead.
pub fn line_up(db: &mut Db, delivery: &mut Delivery) -> Result<(), DbError> {
    let last = last_name(db, &delivery.tenant_id, (&delivery.channel, delivery.external_order_id.as_deref()))?;
    let ahead = last.filter(|last| *last >= delivery.delivery_id);
    if let Some(last) = ahead.and_then(|last| Uuid::try_parse(last.strip_prefix("dlv_")?).ok()) {
        // A step by lot: two processes must not make the same name.
        let step = 1 + (Uuid::new_v4().as_u128() & ((1 << 56) - 1));
        delivery.delivery_id = format!("dlv_{:032x}", last.as_u128().saturating_add(step));
    }
    Ok(())
}

/// Keeps a delivery that has just come, behind all others about its order.
pub fn receive(db: &mut Db, mut delivery: Delivery) -> Result<(), DbError> {
    line_up(db, &mut delivery)?;
    keep(db, &delivery)
}

/// The newest other delivery about the same order, of those that were dealt with before. `with_waiting`: also of those that wait, and
/// outdate this one.
pub fn newest(db: &mut Db, delivery: &Delivery, with_waiting: bool) -> Result<Option<Delivery>, DbError> {
    let this = Arrival::of(delivery);
    let goes_first = |other: &Arrival| with_waiting && other.outdates(&this);
    let rivals = others(db, delivery)?.into_iter();
    let rivals = rivals.filter(|(other, state)| *state != DeliveryState::Waiting || goes_first(other));
    whole(db, &delivery.tenant_id, newest_of(rivals.map(|(other, _)| other)))
}

/// The newest other delivery about the order that is done: it became commands, or a person has dealt with it. Only one
/// whose body has `least` bytes, which a database knows without reading the body; and none of those named in `but`.
pub fn last_done(db: &mut Db, delivery: &Delivery, least: i32, but: &[String]) -> Result<Option<Delivery>, DbError> {
    let done: Vec<Arrival> = on_db!(&mut *db, conn => PlannedAnew(deliveries::table
        .filter(deliveries::tenant_id.eq(&delivery.tenant_id))
        .filter(deliveries::channel.eq(&delivery.channel))
        .filter(deliveries::external_order_id.eq(&delivery.external_order_id))
        .filter(deliveries::delivery_id.ne(&delivery.delivery_id))
        .filter(deliveries::topic.ne(REFUND))
        .filter(deliveries::state.eq(DeliveryState::Done))
        .filter(deliveries::reason.is_null().or(deliveries::reason.ne(ENDED)))
        .filter(sql::<Integer>("octet_length(deliveries.body)").ge(least))
        .order(deliveries::modified_at.desc())
        .select(Arrival::as_select())
        .limit(MOST_COMPARED))
        .load(conn))?;
    whole(db, &delivery.tenant_id, newest_of(done.into_iter().filter(|one| !but.contains(&one.delivery_id))))
}

/// The delivery from which the shop's last one of these `commands` for an order was made, unless a later one is done. That may be this
/// one: it has failed after that command, or is dealt with again.
pub fn last_taken(
    db: &mut Db,
    delivery: &Delivery,
    order_id: &str,
    commands: [&str; 2],
) -> Result<Option<Delivery>, DbError> {
    let last: Vec<(String, String, i32, String)> = on_db!(&mut *db, conn => PlannedAnew(operations::table
        .filter(operations::tenant_id.eq(&delivery.tenant_id))
        .filter(operations::order_id.eq(order_id))
        .order(operations::created_at.desc())
        .limit(MOST_COMPARED)
        .select((operations::client_id, operations::command, operations::reply_status, operations::trace_id)))
        .load(conn))?;
    let last = last.into_iter().filter(|(client, command, status, _)| {
        *client == delivery.channel && commands.contains(&command.as_str()) && *status < 300
    });
    // Names tell which was the last, whatever a clock said.
    let Some(name) = last.map(|(.., trace_id)| format!("dlv_{trace_id}")).max() else { return Ok(None) };
    if last_done(db, delivery, 0, &[])?.is_some_and(|done| done.delivery_id >= name) {
        return Ok(None);
    }
    let row = deliveries::table.find((&delivery.tenant_id, name));
    Ok(on_db!(db, conn => row.select(Delivery::as_select()).first(conn).optional())?)
}

/// The newest of all other deliveries about the same order, also of those that wait.
pub fn newest_kept(db: &mut Db, delivery: &Delivery) -> Result<Option<Delivery>, DbError> {
    let newest = newest_of(others(db, delivery)?.into_iter().map(|(other, _)| other));
    whole(db, &delivery.tenant_id, newest)
}

/// The newest delivery about the same order that has a date, perhaps this one. None that waits behind it: that has its own turn.
pub fn newest_dated(db: &mut Db, delivery: &Delivery) -> Result<Option<Delivery>, DbError> {
    let known = of_order(db, &delivery.tenant_id, (&delivery.channel, delivery.external_order_id.as_deref()))?;
    let is_due = |(other, state): &Known| *state != DeliveryState::Waiting || other.delivery_id <= delivery.delivery_id;
    let dated = known.into_iter().filter(is_due).map(|(arrival, _)| arrival).filter(Arrival::is_dated);
    whole(db, &delivery.tenant_id, newest_of(dated))
}

/// Whether a delivery about the same order with this date came before this one.
pub fn follows_date(db: &mut Db, delivery: &Delivery, date: db::Timestamp) -> Result<bool, DbError> {
    let others = others(db, delivery)?;
    Ok(others.iter().any(|(other, _)| other.modified_at == date && other.delivery_id < delivery.delivery_id))
}

/// The last `most` deliveries about the order that this one outdates, in the order of their arrival.
pub fn earlier(db: &mut Db, delivery: &Delivery, most: usize) -> Result<Vec<Delivery>, DbError> {
    let this = Arrival::of(delivery);
    let earlier = others(db, delivery)?.into_iter().map(|(other, _)| other).filter(|other| this.outdates(other));
    let mut earlier: Vec<Arrival> = earlier.collect();
    earlier.sort_by(|one, other| one.delivery_id.cmp(&other.delivery_id));
    let last = earlier.split_off(earlier.len().saturating_sub(most));
    last.into_iter().filter_map(|arrival| whole(db, &delivery.tenant_id, Some(arrival)).transpose()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600;

    /// Deliveries in the order of their arrival: topic, the shop's date and ours, in seconds.
    fn arrivals<const N: usize>(list: [(&str, i64, i64); N]) -> [Arrival; N] {
        let (mut names, at) = (0.., |seconds| db::Timestamp::default() + TimeDelta::seconds(seconds));
        list.map(|(topic, shops, ours)| Arrival {
            delivery_id: format!("dlv_{}", names.next().unwrap()),
            topic: topic.to_owned(),
            modified_at: at(shops),
            received_at: at(ours),
        })
    }

    #[test]
    fn the_later_arrival_is_the_newer_one_unless_it_was_overtaken() {
        for (case, first, second, is_second_newer) in [
            ("in their order", ("", 0, 1), ("", 5, 6), true),
            ("overtaken", ("", 5, 6), ("", 0, 7), false),
            ("overtaken at a shop whose clock is fast", ("", HOUR + 5, 6), ("", HOUR, 7), false),
            ("a minute on its way from such a shop", ("", 180, 61), ("", 120, 62), false),
            ("both have waited for a frozen process", ("", 78, 45), ("", 40, 45), false),
            ("a look at such a shop", ("", 180, 61), (CHANGED, 0, 62), false),
            ("such a clock is put right, and ours is slow", ("", 240, 1), ("", 15, 10), true),
            ("overtaken by a deletion", ("", 6, 6), ("", 0, 7), false),
            ("overtaken by an answer", (PRESENT, 5, 6), ("", 0, 7), false),
            ("the shop's clock was ahead", ("", HOUR, 1), ("", 5, 6), true),
            ("both clocks were ahead", ("", HOUR, HOUR + 1), ("", 5, 6), true),
            ("both clocks are behind", ("", 0, 1), ("", -HOUR, 1 - HOUR), true),
            ("our clock is behind", ("", 0, 1), ("", 5, -HOUR), true),
            ("a deletion while our clock is behind", ("", 0, 1), ("", -HOUR, -HOUR), true),
            ("back from the trash with its old date", ("", 6, 6), (RESTORED, 0, 7), true),
            ("a slow shop changes what it has answered", (PRESENT, -HOUR, 1), ("", 5 - HOUR, 6), true),
        ] {
            let [first, second] = arrivals([first, second]);
            assert_eq!(
                (second.outdates(&first), first.outdates(&second)),
                (is_second_newer, !is_second_newer),
                "{case}"
            );
        }
    }

    #[test]
    fn what_came_under_a_clock_that_was_ahead_stays_beaten() {
        let all = arrivals([("", HOUR, HOUR + 1), ("", 10, 11), ("", 5, 12)]);
        assert_eq!(newest_of(all.into_iter().rev()).unwrap().delivery_id, "dlv_1");
    }
}
