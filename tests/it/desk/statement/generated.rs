//! Three months of generated orders go through the service, and each must be bridged exactly.
//!
//! Set `PROPTEST_CASES` for more orders, and other ones. A failure prints the order's story.

use std::collections::BTreeMap;
use std::time::Duration;

use ::books::statement::figures::{Figure, Line};
use ::books::statement::{Kind, Month, MonthReader, refresh};
use order_service::connections::time_zone::Tz;
use order_service::db::Pools;
use proptest::strategy::{Strategy, ValueTree};
use reqwest::Method;
use rust_decimal::Decimal;
use serde_json::json;
use support::db_test;
use support::http::{Caller, send};
use support::relay::{ManualRelay, relay_config};
use support::world::{TENANT, World};

use super::story::{Change, Entry, MONTHS, Story, any_story};
use super::{check_all, client, connect_reporter, post};
use crate::commands::model::runner;
use crate::server::retention::connect;

const ORDERS: u32 = 120;

/// What one order adds to the bridges, by month.
#[derive(Debug, Default)]
struct Bridges(BTreeMap<(usize, Kind, Line), Decimal>);

impl Bridges {
    fn at(&self, month: usize, column: Kind, line: Line) -> Decimal {
        self.0
            .get(&(month, column, line))
            .copied()
            .unwrap_or_default()
    }

    fn total(&self, column: Kind, line: Line) -> Decimal {
        (0..MONTHS.len())
            .map(|month| self.at(month, column, line))
            .sum()
    }

    fn places_of(&self, line: Line) -> Vec<(usize, Kind)> {
        let places = self.0.keys().filter(|(.., own)| *own == line);
        places.map(|(month, column, _)| (*month, *column)).collect()
    }
}

/// The total after credits, the net amount paid, and the tax.
fn net(of_column: impl Fn(Kind) -> Decimal) -> [Decimal; 3] {
    let after_credits = of_column(Kind::Turnover) - of_column(Kind::Credits);
    [
        after_credits,
        of_column(Kind::Payments),
        of_column(Kind::Tax),
    ]
}

fn sum(entries: &[Entry], month: Option<usize>, column: Kind) -> Decimal {
    let entries = entries.iter().filter(|entry| entry.month == month);
    entries.map(|entry| entry.adds_to(column)).sum()
}

#[db_test(either)]
async fn generated_months_are_bridged_to_the_cent(world: World) {
    let stories = stories();
    let (shop, receiver) = (client(&world), connect_reporter(&world));
    let relay = ManualRelay::new(&world, &[]);

    let mut ids = Vec::new();
    for (number, story) in stories.iter().enumerate() {
        let id = post(&shop, "/v1/orders", &story.orders(number)[0]).await;
        relay.drain(&world).await;
        play(&shop, &id, number, story).await;
        relay.drain(&world).await;
        ids.push(id);
    }

    let reports = stories.iter().map(Story::report).enumerate();
    check_all(&world, &receiver, reports.collect()).await;

    let mut bridges = bridges(&world).await;
    let mut failures = Vec::new();
    for (story, id) in stories.iter().zip(ids) {
        let bridges = bridges.remove(&id).unwrap_or_default();
        if let Err(failure) = judge(story, &bridges) {
            failures.push(format!("{failure}\n{story:?}\n{bridges:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

fn stories() -> Vec<Story> {
    let mut runner = runner(ORDERS);
    let count = runner.config().cases;
    let next = |_| any_story().new_tree(&mut runner).unwrap().current();
    (0..count).map(next).collect()
}

/// Everything that the shop does with an order once the ERP has it.
async fn play(shop: &Caller, id: &str, number: usize, story: &Story) {
    let path = format!("/v1/orders/{id}");

    if let Some(payment) = story.payment(id) {
        post(shop, "/v1/payments", &payment).await;
    }
    if matches!(story.change, Change::AddMug | Change::RemoveMug) {
        let edit = shop.command(Method::PUT, &path, id, &story.orders(number)[1]);
        send(edit.header("If-Match", "*")).await.expect(200);
    }
    for refund in story.refunds(id) {
        post(shop, "/v1/refunds", &refund).await;
    }
    if story.change == Change::Cancel {
        let cancel = format!("{path}/cancel");
        shop.post(&cancel, id, &json!({})).await.expect(200);
    }
}

/// The bridges of each order, by its id.
async fn bridges(world: &World) -> BTreeMap<String, Bridges> {
    let config = relay_config(world.database(), &[]);
    let pools = Pools::single(&config.database, Duration::from_secs(10)).unwrap();
    while !refresh::catch_up(&pools, TENANT).await.unwrap() {}

    let db = &mut connect(world.database());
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

fn judge(story: &Story, bridges: &Bridges) -> Result<(), &'static str> {
    let require = |holds: bool, property| if holds { Ok(()) } else { Err(property) };
    let (in_shop, (in_erp, slip)) = (story.in_shop(), story.in_erp());
    let on_line = |line| net(|column| bridges.total(column, line));

    for month in 0..MONTHS.len() {
        for &column in Kind::ALL {
            let [shop, erp] = [&in_shop, &in_erp].map(|side| sum(side, Some(month), column));
            let at = |line: Line| bridges.at(month, column, line);
            let lines = Line::ALL.iter().copied().filter(|line| *line != Line::Erp);

            require(
                [at(Line::Shop), at(Line::Erp)] == [shop, erp],
                "both sums are right",
            )?;
            require(
                lines.map(at).sum::<Decimal>() == erp,
                "the lines lead to the ERP's sum",
            )?;
        }
    }

    let has_line = |line| !bridges.places_of(line).is_empty();
    require(!has_line(Line::NotChecked), "everything is checked")?;
    require(!has_line(Line::Rounding), "nothing is rounded")?;
    require(
        on_line(Line::PostedInOtherMonth) == on_line(Line::FromOtherMonth).map(|amount| -amount),
        "a cut-off item is in both of its months",
    )?;
    for line in [Line::SetOff, Line::Reclassified] {
        require(
            on_line(line) == [Decimal::ZERO; 3],
            "these lines cancel out",
        )?;
    }

    let unposted = net(|column| -sum(&in_erp, None, column));
    let Some(slip) = slip else {
        require(
            !has_line(Line::Difference),
            "a right order has no difference",
        )?;
        require(
            on_line(Line::NotPostedYet) == unposted,
            "what isn't posted is listed",
        )?;
        return require(
            -bridges.total(Kind::Credits, Line::SetOff) <= story.deductible(),
            "only what the ERP never posts is set off",
        );
    };

    // While the ERP has more to post, nobody knows how much tax that will have.
    let is_all_posted = in_erp.iter().all(|entry| entry.month.is_some());
    let known = if is_all_posted { 3 } else { 2 };
    let planted = net(|column| slip.adds_to(column));
    require(
        on_line(Line::Difference)[..known] == planted[..known],
        "a difference has its own amount",
    )?;

    let mut places = bridges.places_of(Line::Difference);
    if story.is_plain() {
        let is_in_its_month = places.iter().all(|(month, _)| Some(*month) == slip.month);
        require(is_in_its_month, "a difference is in its own month")?;
    }
    places.retain(|(_, column)| *column != Kind::Tax);
    require(places.len() <= 1, "a difference is in one piece")
}
