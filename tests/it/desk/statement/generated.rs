//! Three months of generated orders go through the service, and each must be bridged exactly.
//!
//! Set `PROPTEST_CASES` for more orders, and other ones. A failure prints the order's story.

use ::books::statement::Kind;
use ::books::statement::figures::Line;
use proptest::strategy::{Strategy, ValueTree};
use support::db_test;
use support::relay::ManualRelay;
use support::world::World;

use super::bridges::{self, Bridges, Judgement, judge_sums, net, require, sum};
use super::play::play;
use super::story::{MONTHS, Story, any_story};
use super::{check_all, client, connect_reporter, post};
use crate::commands::model::runner;

const ORDERS: u32 = 120;

#[db_test(either)]
async fn generated_months_are_bridged_to_the_cent(world: World) {
    let stories = stories();
    let (shop, receiver) = (client(&world), connect_reporter(&world));
    let relay = ManualRelay::new(&world, &[]);

    let mut ids = Vec::new();
    for (number, story) in stories.iter().enumerate() {
        let id = post(&shop, "/v1/orders", &story.orders(number)[0]).await;
        relay.drain(&world).await;
        play(&world, &shop, (&id, number), story).await;
        relay.drain(&world).await;
        ids.push(id);
    }

    let reports = stories.iter().map(Story::report).enumerate();
    check_all(&world, &receiver, reports.collect()).await;

    let mut bridges = bridges::of_all_orders(&world).await;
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

fn judge(story: &Story, bridges: &Bridges) -> Judgement {
    judge_sums(story, bridges)?;

    let (in_erp, slip) = story.in_erp();
    for month in 0..MONTHS.len() {
        for &column in Kind::ALL {
            require(
                bridges.at(month, column, Line::Erp) == sum(&in_erp, Some(month), column),
                "the ERP's sum is right",
            )?;
        }
    }

    let unposted = net(|column| -sum(&in_erp, None, column));
    let Some(slip) = slip else {
        require(
            !bridges.has(Line::Difference),
            "a right order has no difference",
        )?;
        require(
            bridges.on(Line::NotPostedYet) == unposted,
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
        bridges.on(Line::Difference)[..known] == planted[..known],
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
