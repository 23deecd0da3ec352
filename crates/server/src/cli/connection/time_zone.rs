//! Keeps a tenant's time zone in line with that of its shops.

use actix_web::rt::System;
use connector::erp::time_zone::{Tz, of_options};
use inbox::ShopApis;
use order_service::config::Config;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::shop::{self, Shop};
use order_service::db::Db;
use order_service::id::TenantId;
use order_service::outbox::relay;
use serde_json::{Map, Value};

use super::record_in_audit_log;
use crate::cli::{CliError, hint, printable, report};

/// The time zone of a tenant that is connecting a shop.
#[derive(Clone, Copy)]
pub(in crate::cli) enum TenantZone {
    /// The tenant keeps this one.
    Kept(Tz),
    /// The tenant has none, and takes this one from its first shop.
    Adopted(Tz),
}

impl TenantZone {
    /// Finds the zone that the tenant has once `shop` is saved. It writes nothing.
    pub(in crate::cli) fn find(
        config: &Config,
        db: &mut Db,
        shop: &Shop,
    ) -> Result<TenantZone, CliError> {
        let tenant = &shop.tenant_id;
        let erp = connection::find(db, tenant, Destination::Erp)?;
        if let Some(zone) = erp.as_ref().and_then(|erp| of_options(&erp.options)) {
            return Ok(TenantZone::Kept(zone));
        }

        // The first shop has had its turn, unless there was no ERP connection to store its zone.
        let first = first_shop(db, tenant)?;
        if first.is_some() && erp.is_some() {
            return Ok(TenantZone::Kept(Tz::UTC));
        }

        let zone = adoptable(config, first.as_ref().unwrap_or(shop));
        Ok(zone.map_or(TenantZone::Kept(Tz::UTC), TenantZone::Adopted))
    }

    pub(in crate::cli) fn zone(self) -> Tz {
        match self {
            TenantZone::Kept(zone) | TenantZone::Adopted(zone) => zone,
        }
    }

    /// Stores an adopted zone. Without an ERP connection, [`inherited`] does that later.
    pub(in crate::cli) fn save(self, db: &mut Db, tenant: &TenantId) -> Result<(), CliError> {
        let erp = connection::find(db, tenant, Destination::Erp)?;
        let (TenantZone::Adopted(zone), Some(erp)) = (self, erp) else {
            return Ok(());
        };

        let mut options: Map<String, Value> = serde_json::from_str(&erp.options)?;
        options.insert("timeZone".to_owned(), zone.name().into());
        let wanted = Connection {
            options: Value::from(options).to_string(),
            ..erp.clone()
        };
        relay::connect(db, &wanted)?;
        record_in_audit_log(db, Some(&erp), &wanted)?;

        hint(format!("The tenant's time zone is now the shop's, {zone}."));
        Ok(())
    }
}

/// The zone that a tenant has after an `erp set` that names none.
pub(in crate::cli) fn inherited(
    config: &Config,
    db: &mut Db,
    tenant: &TenantId,
) -> Result<Option<Tz>, CliError> {
    if let Some(erp) = connection::find(db, tenant, Destination::Erp)? {
        return Ok(of_options(&erp.options));
    }

    Ok(first_shop(db, tenant)?.and_then(|first| adoptable(config, &first)))
}

/// Prints each shop whose time zone isn't the tenant's.
pub(super) fn print_differences(
    config: &Config,
    db: &mut Db,
    erp: &Connection,
) -> Result<(), CliError> {
    let own = of_options(&erp.options).unwrap_or(Tz::UTC);

    // `shop check` says why a shop can't be asked.
    for shop in shop::of_tenant(db, &erp.tenant_id)? {
        if let Ok(zone) = of_shop(config, &shop)
            && zone != own
        {
            report(format!(
                "shop '{}' is in the time zone {zone}, but entries and months are dated in {own}; \
                 to follow the shop, run 'erp change' with --time-zone {zone}",
                shop.channel
            ));
        }
    }
    Ok(())
}

/// The tenant's oldest shop that can be asked for its zone.
fn first_shop(db: &mut Db, tenant: &TenantId) -> Result<Option<Shop>, CliError> {
    let shops = shop::of_tenant_including_removed(db, tenant)?.into_iter();
    Ok(shops
        .filter(Shop::has_api)
        .min_by_key(|shop| shop.created_at))
}

/// The zone of a tenant's first shop. If it can't be read, this prints why.
fn adoptable(config: &Config, first: &Shop) -> Option<Tz> {
    let explain = |why: &String| {
        hint(format!(
            "The shop's time zone can't be read, because {}. Days begin in UTC until you run 'erp \
             change' with --time-zone. To move the import start too, then repeat --from.",
            printable(why)
        ));
    };
    of_shop(config, first).inspect_err(explain).ok()
}

fn of_shop(config: &Config, shop: &Shop) -> Result<Tz, String> {
    if !shop.has_api() {
        return Err("the shop has no API key".to_owned());
    }

    let read = async { ShopApis::new(config).open(shop)?.time_zone().await };
    let zone = System::new()
        .block_on(read)
        .map_err(|error| error.message)?;
    zone.ok_or_else(|| "the shop is set to a UTC offset instead of a city".to_owned())
}
