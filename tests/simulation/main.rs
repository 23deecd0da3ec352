//! Simulates orders from their purchase to the books, without a database.
//!
//! A seed gives a sequence of events in a shop, in an ERP and at the desk. Between the two systems
//! run the service's own planners and decisions, including those about invoices and payouts. At the
//! end an oracle, which reads only the shop and the ERP, checks three properties: no silence, no
//! false alarm, and advice that works. It also checks that the service has booked nothing twice.
//!
//! `SEQUENCES` sets how many are played, and `SEED` the first seed.

mod clerk;
mod erp;
mod generator;
mod in_memory;
mod oracle;
mod regressions;
mod shop;
mod snapshot;
mod world;

use std::num::NonZero;
use std::ops::Range;
use std::thread;

use generator::{Event, Sequence, Step};
use in_memory::Bug;
use oracle::Difference::TooFewGoods;
use oracle::Violation;
use world::World;

fn play(sequence: &Sequence, bug: Option<Bug>) -> (World, Result<(), Violation>) {
    let mut world = World::new(sequence.setup, bug);
    for step in &sequence.steps {
        world.play(*step);
    }
    let mut verdict = judge(&mut world);

    // An ERP without readable books shows that a delivery lacks goods only when it has left.
    if !sequence.setup.erp_amends
        && let Err(Violation::Silence(TooFewGoods) | Violation::AdviceFails(TooFewGoods)) = verdict
    {
        world.play(Step::plain(Event::ShipAll));
        verdict = judge(&mut world);
    }

    (world, verdict)
}

fn judge(world: &mut World) -> Result<(), Violation> {
    world.catch_up();
    oracle::check_issues(world)?;

    if world.setup.has_clerk {
        clerk::follow_advice(world);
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

/// Plants a bug, and returns how the shortest of the first sequences that find it fails.
fn violation_with(bug: Bug) -> Violation {
    let found = failures(0..20_000, Some(bug));
    let (seed, shortest) = found
        .iter()
        .min_by_key(|(_, sequence)| sequence.steps.len())
        .expect("it is found");
    let violation = play(shortest, Some(bug)).1.unwrap_err();
    println!("{bug:?} is found with seed {seed}, as {violation:?}:\n{shortest}");

    assert!(shortest.steps.len() <= 3, "{bug:?}");
    assert_eq!(play(shortest, None).1, Ok(()), "without {bug:?}");
    violation
}

#[test]
fn planted_bugs_are_found_and_shrunk() {
    violation_with(Bug::CreditsRepayments);
    violation_with(Bug::CancelsWhenMarkedRefunded);
    violation_with(Bug::KeepsMoneyOfCancelledOrder);
}

#[test]
fn a_planted_double_payout_is_found() {
    assert_eq!(violation_with(Bug::PaysOutTwice), Violation::PaidOutTwice);
}

#[test]
fn a_planted_missing_payout_is_found() {
    assert_eq!(violation_with(Bug::MissesPayout), Violation::MoneyNotBooked);
}
