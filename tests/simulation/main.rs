//! Simulates orders from their purchase to the books, without a database.
//!
//! A seed gives a sequence of events in a shop, in an ERP and at the desk. Between the two systems
//! run the service's own planners and decisions. At the end an oracle, which reads only the shop
//! and the ERP, checks three properties: no silence, no false alarm, and advice that works.
//!
//! `SEQUENCES` sets how many are played, and `SEED` the first seed.

mod clerk;
mod erp;
mod generator;
mod in_memory;
mod oracle;
mod shop;
mod snapshot;
mod world;

use std::num::NonZero;
use std::ops::Range;
use std::thread;

use generator::{Event, Sequence, Setup, Step, Webhook};
use in_memory::Bug;
use oracle::Difference::TooFewGoods;
use oracle::Violation;
use world::World;

fn play(sequence: &Sequence, bug: Option<Bug>) -> (World, Result<(), Violation>) {
    let mut world = World::new(sequence.setup, bug);
    for step in &sequence.steps {
        world.play(*step);
    }
    let mut verdict = judge(&mut world, sequence.setup);
    // An ERP without readable books shows that a delivery lacks goods only when it has left.
    if !sequence.setup.erp_amends
        && let Err(Violation::Silence(TooFewGoods) | Violation::AdviceFails(TooFewGoods)) = verdict
    {
        world.play(Step {
            event: Event::ShipAll,
            webhook: Webhook::Once,
            erp_lags: false,
        });
        verdict = judge(&mut world, sequence.setup);
    }
    (world, verdict)
}

fn judge(world: &mut World, setup: Setup) -> Result<(), Violation> {
    world.catch_up();
    oracle::check_issues(world)?;
    if setup.has_clerk {
        clerk::follow_advice(world, setup.prefers_shop);
        oracle::check_agreement(world)?;
    }
    Ok(())
}

/// Simplifies a failing sequence for as long as it keeps failing.
fn shrink(mut sequence: Sequence, bug: Option<Bug>) -> Sequence {
    while let Some(simpler) = sequence
        .simplifications()
        .into_iter()
        .find(|other| play(other, bug).1.is_err())
    {
        sequence = simpler;
    }
    sequence
}

/// The first few seeds that fail, each with its shortest sequence.
fn failures(seeds: Range<u64>, bug: Option<Bug>) -> Vec<(u64, Sequence)> {
    let sequences = seeds.map(|seed| (seed, Sequence::generate(seed)));
    let failing = sequences.filter(|(_, sequence)| play(sequence, bug).1.is_err());
    failing
        .take(5)
        .map(|(seed, sequence)| (seed, shrink(sequence, bug)))
        .collect()
}

#[expect(clippy::disallowed_methods, reason = "the options of `make simulate`")]
fn option(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"))
}

#[test]
fn shop_and_erp_agree_or_an_issue_says_what_to_do() {
    let first = option("SEED", 0);
    let end = first + option("SEQUENCES", 1_000);
    let threads = thread::available_parallelism().map_or(1, NonZero::get) as u64;
    let share = (end - first).div_ceil(threads);
    let found: Vec<_> = thread::scope(|scope| {
        let starts = (0..threads).map(|number| first + number * share);
        let running: Vec<_> = starts
            .map(|start| scope.spawn(move || failures(start..end.min(start + share), None)))
            .collect();
        running
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });
    for (seed, sequence) in &found {
        let (world, verdict) = play(sequence, None);
        println!(
            "SEED={seed} SEQUENCES=1: {:?}\n{sequence}{world}",
            verdict.unwrap_err()
        );
    }
    assert!(found.is_empty(), "see the sequences above");
    println!(
        "{} sequences from seed {first} keep all three properties",
        end - first
    );
}

#[test]
fn an_edit_during_a_full_refund_arrives_when_that_refund_is_deleted() {
    use Event::{ChangeAddress, DeleteRefund, Edit, RefundRest, ShipAll};
    let any = Sequence::generate(0).setup;
    let setup = Setup {
        method: generator::Method::Card,
        ordered: [3, 2],
        erp_amends: true,
        has_clerk: true,
        ..any
    };
    let events = [
        ShipAll,
        Edit(0, 2),
        RefundRest,
        Edit(1, -2),
        ChangeAddress,
        DeleteRefund,
    ];
    let steps = events
        .map(|event| Step {
            event,
            webhook: Webhook::Once,
            erp_lags: false,
        })
        .into();
    assert_eq!(play(&Sequence { setup, steps }, None).1, Ok(()));
}

#[test]
fn planted_bugs_are_found_and_shrunk() {
    for bug in [
        Bug::CreditsRepayments,
        Bug::CancelsWhenMarkedRefunded,
        Bug::KeepsMoneyOfCancelledOrder,
    ] {
        let found = failures(0..20_000, Some(bug));
        let (seed, shortest) = found
            .iter()
            .min_by_key(|(_, sequence)| sequence.steps.len())
            .expect("it is found");
        println!("{bug:?} is found with seed {seed}:\n{shortest}");
        assert!(shortest.steps.len() <= 3, "{bug:?}");
        assert_eq!(play(shortest, None).1, Ok(()), "without {bug:?}");
    }
}
