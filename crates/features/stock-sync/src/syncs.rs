//! Switches a shop's sync on and off, and leases its rounds, in the table `stock_syncs`.

use std::time::Duration;

use diesel::prelude::*;
use order_service::connections::shop::stock_syncs::StockSync;
use order_service::db::schema::stock_syncs as syncs;
use order_service::db::{Db, DbError, Timestamp, Waiting};
use order_service::id::TenantId;
use order_service::{claim, is_due, load_of_all_tenants, on_db};

/// The right to run a round.
#[derive(Clone, Debug)]
pub struct Lease {
    /// The row when the lease began.
    pub sync: StockSync,
    /// The [`Ending::unverified`] of the last round.
    pub unverified: String,
    token: String,
}

/// How a round ended.
#[derive(Clone, Debug)]
pub struct Ending {
    /// Why it failed.
    pub error: Option<String>,
    /// How many rounds have failed in a row, including this one.
    pub failures: i32,
    /// Whether it ran to its end. One that is skipped for a pause has not failed either.
    pub is_complete: bool,
    /// How many of its writes had no response.
    pub lost_responses: i64,
    /// The writes that the next round has to verify, as JSON.
    pub unverified: String,
    /// The time until the next round.
    pub pause: Duration,
}

/// Enables or resumes the sync of stock levels, or changes its buffer. The time of the next round
/// stays, because it may be the end of a lease or of a settle window.
pub fn enable(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    buffer: i32,
) -> Result<(), DbError> {
    let now = db.now()?;
    let settings = (
        syncs::buffer.eq(buffer),
        syncs::enabled.eq(true),
        syncs::enabled_at.eq(now),
        syncs::paused_at.eq(None::<Timestamp>),
    );
    on_db!(db, |conn| diesel::insert_into(syncs::table)
        .values((
            syncs::tenant_id.eq(tenant_id),
            syncs::channel.eq(channel),
            syncs::next_round_at.eq(now),
            settings
        ))
        .on_conflict((syncs::tenant_id, syncs::channel))
        .do_update()
        .set(settings)
        .execute(conn))?;
    Ok(())
}

/// Like [`enable`], for prices. `limit` is the [`StockSync::price_limit`].
pub fn enable_prices(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
    limit: i32,
) -> Result<(), DbError> {
    let now = db.now()?;
    let new_row = (
        syncs::tenant_id.eq(tenant_id),
        syncs::channel.eq(channel),
        syncs::next_round_at.eq(now),
        syncs::enabled.eq(false),
        syncs::buffer.eq(0),
    );
    let settings = (
        syncs::price_limit.eq(limit),
        syncs::prices_enabled.eq(true),
        syncs::enabled_at.eq(now),
        syncs::paused_at.eq(None::<Timestamp>),
    );

    on_db!(db, |conn| diesel::insert_into(syncs::table)
        .values((new_row, settings))
        .on_conflict((syncs::tenant_id, syncs::channel))
        .do_update()
        .set(settings)
        .execute(conn))?;
    Ok(())
}

/// Like [`disable`], for prices.
pub(crate) fn disable_prices(
    db: &mut Db,
    tenant_id: &TenantId,
    channel: &str,
) -> Result<bool, DbError> {
    let row = syncs::table
        .find((tenant_id, channel))
        .filter(syncs::prices_enabled.eq(true));
    let update = diesel::update(row).set(syncs::prices_enabled.eq(false));
    Ok(on_db!(db, |conn| update.execute(conn))? == 1)
}

/// Disables the sync of stock levels. A running round stops before its next write. Returns `false`
/// if it was not enabled.
pub(crate) fn disable(db: &mut Db, tenant_id: &TenantId, channel: &str) -> Result<bool, DbError> {
    let row = syncs::table
        .find((tenant_id, channel))
        .filter(syncs::enabled.eq(true));
    Ok(on_db!(db, |conn| diesel::update(row)
        .set(syncs::enabled.eq(false))
        .execute(conn))?
        == 1)
}

/// Selects the syncs that are enabled and not paused.
#[diesel::dsl::auto_type(no_type_alias)]
fn is_active() -> _ {
    syncs::enabled
        .eq(true)
        .or(syncs::prices_enabled.eq(true))
        .and(syncs::paused_at.is_null())
}

/// The syncs whose next round is due.
pub fn due(db: &mut Db, longest_wait: Duration) -> Result<Vec<StockSync>, DbError> {
    let waiting = Waiting::from_now(db, longest_wait)?;
    let due = syncs::table
        .filter(is_active())
        .filter(is_due!(syncs::next_round_at, waiting));
    load_of_all_tenants!(db, syncs::tenant_id, due.select(StockSync::as_select()))
}

/// Claims a due round for the time `hold`. Returns `None` if another process was first.
pub fn claim(
    db: &mut Db,
    sync: &StockSync,
    hold: Duration,
    longest_wait: Duration,
) -> Result<Option<Lease>, DbError> {
    let waiting = Waiting::from_now(db, longest_wait)?;
    let token = uuid::Uuid::new_v4().simple().to_string();
    let row = syncs::table
        .find((&sync.tenant_id, &sync.channel))
        .filter(is_active());

    let claimed: Option<(StockSync, String)> = claim!(
        db, row, syncs::next_round_at, waiting,
        for hold,
        set syncs::lease_token.eq(&token),
        returning (StockSync::as_select(), syncs::unverified)
    )?;
    Ok(claimed.map(|(sync, unverified)| Lease {
        sync,
        unverified,
        token,
    }))
}

/// Extends a lease to `hold` from now. Returns `false` if it is lost, if the sync is paused, or if
/// a part with which the round began has been disabled.
pub fn renew(
    db: &mut Db,
    Lease { sync, token, .. }: &Lease,
    hold: Duration,
) -> Result<bool, DbError> {
    let until = db.now()? + hold;
    let row = syncs::table.find((&sync.tenant_id, &sync.channel));
    let keeps_stock = syncs::enabled.eq_any([true, sync.stock_enabled]);
    let keeps_prices = syncs::prices_enabled.eq_any([true, sync.prices_enabled]);
    let leased = row
        .filter(syncs::lease_token.eq(token))
        .filter(syncs::paused_at.is_null())
        .filter(keeps_stock.and(keeps_prices));
    Ok(on_db!(db, |conn| diesel::update(leased)
        .set(syncs::next_round_at.eq(until))
        .execute(conn))?
        == 1)
}

/// Records the end of a round and schedules the next, unless the lease is lost.
pub fn release(
    db: &mut Db,
    Lease { sync, token, .. }: &Lease,
    ending: &Ending,
) -> Result<(), DbError> {
    let now = db.now()?;
    let held = syncs::table
        .find((&sync.tenant_id, &sync.channel))
        .filter(syncs::lease_token.eq(token));
    on_db!(db, |conn| diesel::update(held)
        .set((
            syncs::lease_token.eq(None::<String>),
            syncs::next_round_at.eq(now + ending.pause),
            syncs::synced_at.eq(if ending.is_complete {
                Some(now)
            } else {
                sync.synced_at
            }),
            syncs::error.eq(ending.error.as_deref().map(connector::outcome::storable)),
            syncs::failures.eq(ending.failures),
            syncs::lost_responses.eq(sync.lost_responses + ending.lost_responses),
            syncs::unverified.eq(&ending.unverified),
        ))
        .execute(conn))?;
    Ok(())
}
