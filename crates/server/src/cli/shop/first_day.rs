//! A shop's import start date.

use actix_web::rt::System;
use chrono::{Days, NaiveDate};
use connector::shop::ShopConnector;
use inbox::ShopApis;
use order_service::config::Config;
use order_service::connections::connectors;
use order_service::connections::shop::{MAX_DAYS_AHEAD, Shop};
use order_service::connections::time_zone::{self, Tz};
use order_service::db::Timestamp;
use serde_json::Value;

use crate::cli::{CliError, hint, printable, report};

/// What decides about the date, besides the typed settings.
pub(super) struct Choice<'a> {
    /// The option `--from`.
    pub(super) from: Option<NaiveDate>,
    /// The shop before this command, unless it is new.
    pub(super) stored: Option<&'a Shop>,
    /// The tenant's time zone.
    pub(super) zone: Tz,
    pub(super) now: Timestamp,
}

impl Choice<'_> {
    /// Gives a shop its date: the requested one, else the stored one, else today.
    pub(super) fn apply(
        &self,
        connector: &dyn ShopConnector,
        mut shop: Shop,
    ) -> Result<Shop, CliError> {
        let today = time_zone::day(self.zone, self.now);
        let before = match self.stored {
            Some(stored) => connector.first_day(&stored.settings)?,
            None => Some(today),
        };
        let Some(day) = self
            .from
            .or(connector.first_day(&shop.settings)?)
            .or(before)
        else {
            return Ok(shop);
        };

        let mut settings: Value = serde_json::from_str(&shop.settings)?;
        settings["since"] = day.to_string().into();
        shop.settings = settings.to_string();

        // A stored date keeps its instant.
        let moves_poll = self.from.is_some() || self.stored.is_none();
        if !moves_poll && before == Some(day) {
            return Ok(shop);
        }

        if day > today + Days::new(MAX_DAYS_AHEAD) {
            return Err(format!(
                "nothing was changed, because every order until {day} would be skipped; the import \
                 start date can be at most {MAX_DAYS_AHEAD} days after today, {today}"
            )
            .into());
        }

        self.zone.name().clone_into(&mut shop.first_day_zone);
        if moves_poll {
            shop.seen_until = time_zone::start_of(self.zone, day);
        }
        Ok(shop)
    }
}

/// Prints which orders a shop has since its new start date.
pub(super) fn print_preview(config: &Config, shop: &Shop, from: NaiveDate) -> Result<(), CliError> {
    let api = ShopApis::new(config).open(shop)?;
    let start = time_zone::start_of(shop.zone_of_first_day(), from);
    let numbers = System::new().block_on(api.order_numbers(start));
    let numbers = numbers.map_err(|error| printable(&error.to_string()))?;
    match &numbers[..] {
        [] => hint(format!("The shop has no orders since {from}.")),
        [first, .., last] => hint(format!(
            "Since {from}, the shop has {} orders, {} to {}. Completed purchases are sent to the \
             ERP.",
            numbers.len(),
            printable(first),
            printable(last)
        )),
        [only] => hint(format!(
            "Since {from}, the shop has one order, {}. If the purchase was completed, it's sent \
             to the ERP.",
            printable(only)
        )),
    }
    Ok(())
}

/// Says so if a shop's orders are skipped, because its start date is still to come.
pub(super) fn print_if_ahead(shop: &Shop, now: Timestamp) -> Result<(), CliError> {
    let connector = connectors::shop(&shop.kind).ok_or("there is no connector of this kind")?;
    let zone = shop.zone_of_first_day();

    if let Some(day) = connector.first_day(&shop.settings)?
        && day > time_zone::day(zone, now)
    {
        report(format!(
            "orders are skipped until {day}, 00:00 {zone}; to change that, use --from"
        ));
    }
    Ok(())
}
