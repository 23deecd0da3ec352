//! Simulates orders from their purchase to the books, without a database.
//!
//! A seed gives a sequence of events in a shop, in an ERP and at the desk. Between the two systems
//! run the service's own planners and decisions, including those about invoices and payouts. At the
//! end an oracle, which knows only the shop, the bank and the ERP, checks three properties: no
//! silence, no false alarm, and advice that works. It also checks that the service has booked
//! nothing twice, and has posted nothing wrong.
//!
//! [`public_api`] plays such sequences through the real binary instead.
//!
//! `SEQUENCES` sets how many are played, and `SEED` the first seed.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod clerk;
mod erp;
mod generator;
mod in_memory;
mod oracle;
mod public_api;
mod regressions;
mod shipped_from_shop;
mod shop;
mod snapshot;
mod tax;
mod world;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::num::NonZero;
use std::ops::Range;
use std::panic::catch_unwind;
use std::thread;

use generator::{Event, Sequence, Step};
use in_memory::Bug;
use oracle::Difference::{SurplusAfterChargeback, TooFewGoods};
use oracle::Violation;
use world::World;

/// A quarter of the time goes into allocations, and the service's own allocator is the faster one.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The most sequences of a test that has a generator of its own, and one thread.
const MAX_OF_ONE_FLOW: u64 = 100_000;

fn play(sequence: &Sequence, bug: Option<Bug>) -> (World, Result<(), Violation>) {
    let mut world = World::new(sequence.setup, bug);
    for step in &sequence.steps {
        world.play(*step);
    }
    let mut verdict = judge(&mut world);

    // An ERP without readable books shows that a delivery lacks goods only when it has left.
    if !sequence.setup.erp.shows_books()
        && let Err(Violation::Silence(TooFewGoods) | Violation::AdviceFails(TooFewGoods)) = verdict
    {
        world.play(Step::plain(Event::ShipAll));
        verdict = judge(&mut world);
    }

    (world, verdict)
}

fn judge(world: &mut World) -> Result<(), Violation> {
    world.catch_up();
    oracle::check_issues(&world.facts(), &world.service.open_issues())?;
    if !world.setup.has_clerk {
        return Ok(());
    }

    for _ in 0..clerk::MAX_ISSUES {
        if !world.work_on_issue() {
            break;
        }
        oracle::check_harm(&world.facts(), &world.service.open_issues())?;
    }
    oracle::check_agreement(&world.facts(), &world.service.open_issues())
}

/// How a sequence fails, if it does.
fn violation_of(sequence: &Sequence, bug: Option<Bug>) -> Option<Violation> {
    catch_unwind(|| play(sequence, bug).1.err()).unwrap_or(Some(Violation::Panic))
}

/// Simplifies a sequence for as long as it keeps failing in the same way.
fn shrink(mut sequence: Sequence, violation: Violation, bug: Option<Bug>) -> Sequence {
    while let Some(simpler) = sequence
        .simplifications()
        .into_iter()
        .find(|other| violation_of(other, bug) == Some(violation))
    {
        sequence = simpler;
    }
    sequence
}

/// A seed whose sequence fails, and how.
type Failure = (u64, Violation);

fn failures(seeds: Range<u64>, bug: Option<Bug>) -> impl Iterator<Item = Failure> {
    seeds.filter_map(move |seed| Some((seed, violation_of(&Sequence::generate(seed), bug)?)))
}

/// Prints one shrunk sequence for each kind of failure. Two failures are of one kind if they have
/// the same violation, and their shrunk sequences have the same kinds of events.
fn print_examples(failures: &[Failure]) {
    /// Shrinking takes a hundred plays, so further failures with the same violation are only listed.
    const MAX_SHRUNK: usize = 12;
    const MAX_LISTED: usize = 100;

    let mut by_violation = BTreeMap::<String, Vec<Failure>>::new();
    for failure in failures {
        let name = format!("{:?}", failure.1);
        by_violation.entry(name).or_default().push(*failure);
    }

    for (name, alike) in by_violation {
        let seeds: Vec<u64> = alike.iter().take(MAX_LISTED).map(|one| one.0).collect();
        println!("==== {name}: {} sequences, such as {seeds:?}", alike.len());

        let mut printed = Vec::new();
        for (seed, violation) in alike.into_iter().take(MAX_SHRUNK) {
            let sequence = shrink(Sequence::generate(seed), violation, None);
            let steps = sequence.steps.iter();
            let kinds: Vec<_> = steps.map(|step| discriminant(&step.event)).collect();
            if printed.contains(&kinds) {
                continue;
            }

            printed.push(kinds);
            print!("SEED={seed} SEQUENCES=1: {name}\n{sequence}");
            if violation != Violation::Panic {
                println!("{}", play(&sequence, None).0);
            }
        }
    }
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

    let found: Vec<Failure> = thread::scope(|scope| {
        let starts = (0..threads).map(|number| first + number * share);
        let running: Vec<_> = starts
            .map(|start| start..end.min(start + share))
            .map(|seeds| scope.spawn(|| failures(seeds, None).collect::<Vec<_>>()))
            .collect();
        running
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });

    print_examples(&found);
    assert!(found.is_empty(), "see the sequences above");
    println!(
        "{} sequences from seed {first} keep all three properties",
        end - first
    );
}

/// Plants a bug. The oracle must find a violation that `is_expected`, and shrink it to three events.
fn assert_found(bug: Bug, is_expected: impl Fn(Violation) -> bool) {
    let found = failures(0..20_000, Some(bug)).filter(|(_, violation)| is_expected(*violation));
    let (seed, violation, shortest) = found
        .map(|(seed, violation)| {
            let shortest = shrink(Sequence::generate(seed), violation, Some(bug));
            (seed, violation, shortest)
        })
        .find(|(_, _, shortest)| shortest.steps.len() <= 3)
        .expect("it is found");
    println!("{bug:?} is found with seed {seed}, as {violation:?}:\n{shortest}");

    assert_eq!(violation_of(&shortest, None), None, "without {bug:?}");
}

#[test]
fn planted_bugs_are_found_and_shrunk() {
    for bug in [
        Bug::CreditsRepayments,
        Bug::CancelsWhenMarkedRefunded,
        Bug::KeepsMoneyOfCancelledOrder,
    ] {
        assert_found(bug, |violation| violation != Violation::Panic);
    }
}

#[test]
fn planted_wrong_bookings_are_found_although_an_issue_may_report_them() {
    for (bug, expected) in [
        (Bug::PaysOutTwice, Violation::PaidOutTwice),
        (Bug::MissesPayout, Violation::MoneyNotBooked),
        (Bug::PostsWrongTax, Violation::PostedWrongDocument),
        (Bug::PaysOutManualRefund, Violation::PaidOutUnmovedMoney),
    ] {
        assert_found(bug, |violation| violation == expected);
    }
}

#[test]
fn planted_errors_in_the_formula_for_chargebacks_are_found() {
    assert_found(Bug::SetsOffNoChargeback, |violation| {
        violation == Violation::ReturnsChargedBackMoney
    });
    assert_found(Bug::SetsOffEveryChargeback, |violation| {
        matches!(
            violation,
            Violation::Silence(SurplusAfterChargeback)
                | Violation::AdviceFails(SurplusAfterChargeback)
        )
    });
}
