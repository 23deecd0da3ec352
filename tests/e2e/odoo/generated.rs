//! The simulation's sequences, played through the whole service against a real Odoo that loses
//! responses. An oracle reads the shop and Odoo's tables, before and after the books are closed.
//!
//! `SEQUENCES` sets how many are played, and `SEED` the first seed. They advance in lockstep, so that
//! one poll serves many of them.

mod clerk;
#[path = "../../simulation/generator.rs"]
#[expect(dead_code, reason = "a real Odoo is too slow for shrinking")]
mod generator;
mod oracle;
mod play;
mod sale;
#[path = "../../simulation/shop.rs"]
mod shop;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;

use super::shop::Shop as Site;
use play::Play;
use support::database::Dialect;
use support::lossy_proxy::NetworkFault;
use support::world::prove_within;

/// How many sequences advance together.
const BATCH: usize = 20;

/// The most issues that a clerk works on for one order.
const CLERK_STEPS: usize = 12;

#[expect(clippy::disallowed_methods, reason = "the options of `make test-odoo`")]
fn option(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"))
}

#[test]
fn shop_and_odoo_agree_or_an_issue_says_what_to_do() {
    let first = option("SEED", 0);
    let count = option("SEQUENCES", 20);
    let seeds: Vec<u64> = (first..first + count).collect();
    prove_within(
        Duration::from_mins(15 + count),
        Dialect::Postgres,
        async |world| {
            let site = Site::open(&world);
            sale::create_products(&site.tenant);
            lose_responses(&site, first);
            let mut failed = Vec::new();
            let mut issues = BTreeMap::<String, usize>::new();
            for batch in seeds.chunks(BATCH) {
                let mut plays: Vec<Play<'_>> =
                    batch.iter().map(|seed| Play::new(&site, *seed)).collect();
                play_all(&site, &mut plays).await;
                for code in plays.iter().flat_map(Play::open_issues) {
                    *issues.entry(code).or_default() += 1;
                }
                judge_all(&site, &mut plays).await;
                failed.extend(
                    plays
                        .iter()
                        .filter(|play| play.has_failed)
                        .map(|play| play.seed),
                );
                // Orders that differ would be read again and again during the next batches.
                world
                    .database()
                    .execute("UPDATE order_checks SET due_at = NULL");
            }
            let lost = site.tenant.proxy.faults();
            println!(
                "{count} sequences from seed {first} with {lost} lost responses have raised {issues:?}"
            );
            assert!(failed.is_empty(), "see above for the seeds {failed:?}");
        },
    );
}

/// Loses the response to every tenth write.
fn lose_responses(site: &Site<'_>, seed: u64) {
    const WRITES: [&str; 5] = ["load", "write", "action_", "button_", "message_post"];
    let mut rng = Rng::with_seed(seed);
    site.tenant.proxy.set_policy(move |request| {
        // Before version 19 the method is named in the body.
        let text = format!("{} {}", request.word(1), request.body())
            .replace("write_date", "")
            .replace('"', "/");
        let is_write = WRITES
            .iter()
            .any(|method| text.contains(&format!("/{method}")));
        (is_write && rng.u8(..10) == 0).then(|| (NetworkFault::ResponseLost, rng.fork()))
    });
}

async fn play_all(site: &Site<'_>, plays: &mut [Play<'_>]) {
    for play in &mut *plays {
        play.buy().await;
    }
    settle(site, plays).await;
    while plays.iter().any(Play::has_steps) {
        for play in &mut *plays {
            play.advance().await;
        }
        settle(site, plays).await;
    }
    for play in &mut *plays {
        play.finish().await;
    }
    settle(site, plays).await;
}

async fn judge_all(site: &Site<'_>, plays: &mut [Play<'_>]) {
    for play in &mut *plays {
        println!("seed {} ends with {:?}", play.seed, play.open_issues());
        play.judge("after its events", oracle::check_issues);
    }
    for _ in 0..CLERK_STEPS {
        let mut has_worked = false;
        for play in plays
            .iter_mut()
            .filter(|play| play.sequence.setup.has_clerk && !play.has_failed)
        {
            has_worked |= clerk::follow_advice(play).await;
        }
        if !has_worked {
            break;
        }
        settle(site, plays).await;
    }
    for play in &mut *plays {
        play.close_books();
    }
    settle(site, plays).await;
    for play in plays {
        let check = if play.sequence.setup.has_clerk {
            oracle::check_agreement
        } else {
            oracle::check_issues
        };
        play.judge("with closed books", check);
    }
}

async fn settle(site: &Site<'_>, plays: &mut [Play<'_>]) {
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        site.run_workers().await;
        for play in &mut *plays {
            has_changed |= play.follow_cancellation().await;
        }
    }
}
