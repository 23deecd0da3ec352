//! The bridges of a generated order, and what must hold for them whatever the ERP has posted.

use std::collections::BTreeMap;
use std::time::Duration;

use ::books::statement::figures::{Figure, Line};
use ::books::statement::{Kind, Month, MonthReader, refresh};
use order_service::connections::time_zone::Tz;
use order_service::db::{Db, Pools};
use rust_decimal::Decimal;
use support::relay::relay_config;
use support::world::{TENANT, World};

use super::story::{Entry, MONTHS, Story};

/// The property that doesn't hold, if there is one.
pub type Judgement = Result<(), &'static str>;

pub fn require(holds: bool, property: &'static str) -> Judgement {
    if holds { Ok(()) } else { Err(property) }
}

/// What one order adds to the bridges, by month.
#[derive(Debug, Default)]
pub struct Bridges(BTreeMap<(usize, Kind, Line), Decimal>);

impl Bridges {
    pub fn at(&self, month: usize, column: Kind, line: Line) -> Decimal {
        self.0
            .get(&(month, column, line))
            .copied()
            .unwrap_or_default()
    }

    pub fn total(&self, column: Kind, line: Line) -> Decimal {
        (0..MONTHS.len())
            .map(|month| self.at(month, column, line))
            .sum()
    }

    /// The [`net`] amounts of a line over all months.
    pub fn on(&self, line: Line) -> [Decimal; 3] {
        net(|column| self.total(column, line))
    }

    pub fn has(&self, line: Line) -> bool {
        !self.places_of(line).is_empty()
    }

    pub fn places_of(&self, line: Line) -> Vec<(usize, Kind)> {
        let places = self.0.keys().filter(|(.., own)| *own == line);
        places.map(|(month, column, _)| (*month, *column)).collect()
    }
}

/// The total after credits, the net amount paid, and the tax.
pub fn net(of_column: impl Fn(Kind) -> Decimal) -> [Decimal; 3] {
    let after_credits = of_column(Kind::Turnover) - of_column(Kind::Credits);
    [
        after_credits,
        of_column(Kind::Payments),
        of_column(Kind::Tax),
    ]
}

pub fn sum(entries: &[Entry], month: Option<usize>, column: Kind) -> Decimal {
    let entries = entries.iter().filter(|entry| entry.month == month);
    entries.map(|entry| entry.adds_to(column)).sum()
}

/// The bridges of each order, by its id.
pub async fn of_all_orders(world: &World) -> BTreeMap<String, Bridges> {
    let config = relay_config(world.database(), &[]);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).unwrap();
    while !refresh::catch_up(&pools, TENANT).await.unwrap() {}

    let db = &mut Db::open(&config.database).unwrap();
    let mut bridges = BTreeMap::<String, Bridges>::new();
    for (place, name) in MONTHS.into_iter().enumerate() {
        let month = Month::parse(name, Tz::Europe__Berlin).unwrap();
        let mut reader = MonthReader::open(db, TENANT, month).unwrap();

        while !reader.is_done() {
            for one in reader.next_batch(db, TENANT).unwrap().contributions {
                let of_order = bridges.entry(one.order.order_id.to_string()).or_default();
                for (figure, sum) in one.figures {
                    if let Figure::Bridge(column, line) = figure {
                        of_order.0.insert((place, column, line), sum.amount);
                    }
                }
            }
        }
    }
    bridges
}

pub fn judge_sums(story: &Story, bridges: &Bridges) -> Judgement {
    let in_shop = story.in_shop();
    for month in 0..MONTHS.len() {
        for &column in Kind::ALL {
            let at = |line: Line| bridges.at(month, column, line);
            let lines = Line::ALL.iter().copied().filter(|line| *line != Line::Erp);

            require(
                at(Line::Shop) == sum(&in_shop, Some(month), column),
                "the shop's sum is right",
            )?;
            require(
                lines.map(at).sum::<Decimal>() == at(Line::Erp),
                "the lines lead to the ERP's sum",
            )?;
        }
    }

    require(!bridges.has(Line::NotChecked), "everything is checked")?;
    require(!bridges.has(Line::Rounding), "nothing is rounded")?;
    require(
        bridges.on(Line::PostedInOtherMonth)
            == bridges.on(Line::FromOtherMonth).map(|amount| -amount),
        "a cut-off item is in both of its months",
    )?;
    for line in [Line::SetOff, Line::Reclassified] {
        require(
            bridges.on(line) == [Decimal::ZERO; 3],
            "these lines cancel out",
        )?;
    }
    Ok(())
}
