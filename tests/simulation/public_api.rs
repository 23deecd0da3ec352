//! Plays the generator's sequences through the real binary, as any shop and any ERP would use it.
//!
//! The shop calls only the public API. The ERP and the shop's receiver are the samples of
//! `docs/clients`. Responses are lost on both sides of the service, and the service is killed once.
//! The [`oracle`] then judges the API's issues by the receivers' own databases, and the [`clerk`]
//! follows their advice.
//!
//! Depending on its seed, a sequence also takes some [detours](Detour).
//!
//! `SEQUENCES` sets how many are played, and `SEED` the first seed.

mod facts;
mod play;
mod system;
mod tasks;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use order_service::issues::{Issue, IssueCode};

use crate::generator::{ErpEdit, Event, Method, Sequence, Setup, Step};
use crate::oracle::{self, Difference, Violation};
use crate::{clerk, option};
use play::{Detour, Play};
use system::System;

/// How many sequences are played at a time. Each one mostly waits for the service's workers.
const PLAYERS: usize = 24;

/// Plays a sequence to its end. Returns the verdict that the service has given the order and the
/// detours taken, or a description of what went wrong.
fn play_and_judge(
    system: &System,
    seed: u64,
    sequence: &Sequence,
    steps_played: &AtomicUsize,
) -> Result<(String, Vec<Detour>), String> {
    let mut play = Play::purchase(system, seed, sequence.setup);
    for step in &sequence.steps {
        play.step(*step);
        steps_played.fetch_add(1, Ordering::Relaxed);
    }
    play.refund_excess();
    play.until_at_rest();

    play.learn_of_cancellation();
    let verdict = play.verdict();

    match judge_and_follow_advice(&mut play, sequence.setup) {
        Ok(()) => Ok((verdict, play.detours)),
        Err(violation) => Err(format!(
            "{violation:?}\n  {:?}\n  {:?}\n  clerk: {:?}\n  {:?}",
            play.known,
            play.receivers(),
            play.clerks_work,
            system.order_page(&play.order_id).open_issues(),
        )),
    }
}

fn judge_and_follow_advice(play: &mut Play<'_>, setup: Setup) -> Result<(), Violation> {
    judge(play, &play.listed_issues())?;
    if !setup.has_clerk {
        return Ok(());
    }

    for _ in 0..clerk::MAX_ISSUES {
        if !play.work_on_issue(setup.prefers_shop) {
            break;
        }
    }

    let receivers = play.receivers();
    receivers.check_shipments(&play.order())?;
    oracle::check_agreement(&receivers.facts(&play.known), &play.listed_issues())
}

#[test]
fn shop_and_sample_erp_agree_or_an_issue_says_so() {
    let first = option("SEED", 0);
    let seeds = first..first + option("SEQUENCES", 20);
    let sequences: Vec<(u64, Sequence)> = seeds
        .map(|seed| (seed, Sequence::generate_with(seed, play::can_play)))
        .collect();
    let all_steps: usize = sequences.iter().map(|(_, one)| one.steps.len()).sum();

    let system = System::start();
    system.lose_responses(first);

    let queue = Mutex::new(sequences.iter());
    let steps_played = AtomicUsize::new(0);
    let verdicts = Mutex::new(BTreeMap::<String, usize>::new());
    let detours = Mutex::new(BTreeMap::<Detour, usize>::new());
    let failures = Mutex::new(Vec::new());

    let player = || {
        // The closure ends the lock of the queue before the sequence is played.
        let next = || queue.lock().unwrap().next();
        while let Some((seed, sequence)) = next() {
            let play = || play_and_judge(&system, *seed, sequence, &steps_played);
            let result = catch_unwind(AssertUnwindSafe(play))
                .unwrap_or_else(|_| Err("a panic, which is printed above".to_owned()));

            match result {
                Ok((verdict, taken)) => {
                    *verdicts.lock().unwrap().entry(verdict).or_default() += 1;
                    for detour in taken {
                        *detours.lock().unwrap().entry(detour).or_default() += 1;
                    }
                }
                Err(what) => {
                    println!("SEED={seed} SEQUENCES=1: {what}\n{sequence}");
                    failures.lock().unwrap().push(*seed);
                }
            }
        }
    };
    thread::scope(|scope| {
        let players: Vec<_> = (0..PLAYERS).map(|_| scope.spawn(player)).collect();

        // Each wait of a player has its own limit, so this one needs none.
        while steps_played.load(Ordering::Relaxed) < all_steps / 2
            && !players.iter().all(thread::ScopedJoinHandle::is_finished)
        {
            system::pause(Duration::ZERO);
        }
        system.kill_and_restart();
    });

    let (to_clients, to_service) = system.lost_responses();
    println!(
        "{} sequences from seed {first}, with {all_steps} steps. Verdicts: {:?}. Detours: {:?}. \
         Lost responses: {to_clients} of the service, {to_service} of the receivers",
        sequences.len(),
        verdicts.lock().unwrap(),
        detours.lock().unwrap(),
    );

    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "see above for the seeds {failures:?}");

    // A single sequence may be too short to meet a fault.
    let has_met_faults = to_clients > 0 && to_service > 0;
    assert!(has_met_faults || sequences.len() < 20);
}

/// Judges these issues by what the receivers have now.
fn judge(play: &Play<'_>, issues: &[Issue]) -> Result<(), Violation> {
    let receivers = play.receivers();
    receivers.check_shipments(&play.order())?;
    oracle::check_issues(&receivers.facts(&play.known), issues)
}

/// Three mugs, which are paid by card.
fn three_mugs() -> Setup {
    Setup {
        method: Method::Card,
        ordered: [3, 0],
        ..Sequence::generate(0).setup
    }
}

#[test]
fn the_oracle_finds_a_broken_receiver_and_planted_faults() {
    let system = System::start();
    let erp = system.erp.database();

    let mut play = Play::purchase(&system, 0, three_mugs());
    play.step(Step::plain(Event::ShipPiece(0)));
    play.until_at_rest();
    let agrees = play.listed_issues();
    assert_eq!(play.verdict(), "agrees");
    assert_eq!(judge(&play, &agrees), Ok(()));

    // The ERP changes, and the service is judged by what it has said before.
    for (change, undo, expected) in [
        (
            "UPDATE sales SET net_sale = '39'",
            "UPDATE sales SET net_sale = '40'",
            Violation::Silence(Difference::NetSale),
        ),
        (
            "UPDATE money SET amount = '39'",
            "UPDATE money SET amount = '40'",
            Violation::Silence(Difference::NetPaid),
        ),
        (
            "UPDATE lines SET qty = '2'",
            "UPDATE lines SET qty = '3'",
            Violation::Silence(Difference::TooFewGoods),
        ),
        (
            "INSERT INTO money SELECT sale, kind, 'again', amount, date FROM money",
            "DELETE FROM money WHERE reference = 'again'",
            Violation::BookedTwice,
        ),
    ] {
        erp.execute(change);
        assert_eq!(judge(&play, &agrees), Err(expected), "{change}");
        erp.execute(undo);
    }

    // An alarm that was right becomes false when the ERP is corrected.
    play.change_sale("UPDATE money SET amount = '39'");
    play.until_at_rest();
    let differs = play.listed_issues();
    assert_eq!(judge(&play, &differs), Ok(()));
    play.change_sale("UPDATE money SET amount = '40'");
    let false_alarm = Violation::FalseAlarm(IssueCode::PaymentDiffers);
    assert_eq!(judge(&play, &differs), Err(false_alarm));

    // This receiver responds 200 to an amendment, and does not store the order.
    erp.execute(
        "CREATE TRIGGER broken BEFORE UPDATE OF content ON sales BEGIN SELECT RAISE(IGNORE); END",
    );
    play.step(Step::plain(Event::ChangeAddress));
    play.until_at_rest();
    let issues = play.listed_issues();
    assert_eq!(
        judge(&play, &issues),
        Err(Violation::Silence(Difference::Content))
    );
}

#[test]
fn the_sample_erp_asks_for_a_check_after_its_staff_have_worked() {
    let system = System::start();
    let play = Play::purchase(&system, 0, three_mugs());
    play.until_at_rest();

    // The sample prints a warning unless the service has accepted its request.
    let output = system.staff(&["ship", "web/0"]);
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    assert_eq!(system.requests_for_checks(), 1);
}

/// The ERP may have credited the return by itself, so its total is compared only afterwards.
#[test]
fn a_discount_in_the_erp_is_reported_once_an_outstanding_return_is_settled() {
    let system = System::start();
    let mut play = Play::purchase(&system, 3, three_mugs());
    let codes = |play: &Play<'_>| -> Vec<IssueCode> {
        play.until_at_rest();
        let issues = play.listed_issues();
        assert_eq!(judge(play, &issues), Ok(()));
        issues.iter().map(|issue| issue.code).collect()
    };

    for event in [
        Event::ShipAll,
        Event::Return(0),
        Event::EditInErp(ErpEdit::Discount),
    ] {
        play.step(Step::plain(event));
        play.until_at_rest();
    }
    assert_eq!(codes(&play), [IssueCode::GoodsReturned]);

    assert!(play.work_on_issue(false));
    assert_eq!(codes(&play), [IssueCode::NetSaleDiffers]);
}
