//! One run: sets up an environment, runs the workload with a scenario's faults, and audits.

use std::any::Any;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::audit::{self, Findings};
use crate::disruptions::{Disruption, disrupt};
use crate::environment::Environment;
use crate::erp::Promise;
use crate::progress::{Counts, Progress, pause, poll_until};
use crate::scenarios::{Scenario, Topology, With, Workload};
use crate::seeded;
use crate::shop::intent::Intent;
use crate::shop::journal::Journal;
use crate::shop::{End, Shop};

/// A run that makes no progress for this long has hung.
const LIMIT: Duration = Duration::from_mins(3);

/// How many orders are being edited at a time.
const EDITORS: usize = 3;

/// How large a run is.
#[derive(Clone, Copy)]
pub struct Scale {
    /// The families of intents that the shop makes.
    pub families: usize,
    /// The size of a contention scenario, in percent.
    pub contention: usize,
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The workload's counts.
    pub counts: Counts,
    /// The number of network faults on the shop's side and on the ERP's side.
    pub broken: [u64; 2],
    /// The number of network faults between the service and the ERP of the editing shop.
    pub broken_edits: u64,
    /// The number of disruptions.
    pub disruptions: u64,
    /// The longest time from the end of a disruption until every process executed a command.
    pub recovery: Duration,
    /// Other measurements, as text.
    pub figures: String,
    /// The shop's journal.
    pub journal: Vec<u8>,
    /// What the audit has found.
    pub findings: Findings,
    /// How long all of it took.
    pub took: Duration,
}

/// Runs a scenario once on one topology. A panic becomes a finding.
pub fn run(scenario: &Scenario, topology: &Topology, seed: u64, scale: Scale) -> Outcome {
    let begun = Instant::now();
    let result = catch_unwind(AssertUnwindSafe(|| {
        run_and_audit(scenario, topology, seed, scale)
    }));
    let mut outcome = result.unwrap_or_else(|panic| {
        let findings = Findings {
            wrong: vec![words(&*panic)],
            ..Findings::default()
        };
        Outcome {
            findings,
            ..Outcome::default()
        }
    });
    outcome.took = begun.elapsed();
    outcome
}

fn words(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a message").to_owned()
}

fn run_and_audit(scenario: &Scenario, topology: &Topology, seed: u64, scale: Scale) -> Outcome {
    let mut rng = seeded::of(seed, &["run", scenario.name]);
    // Each scenario derives different intents from the seed.
    let seed = rng.u64(..);
    let promise = if rng.bool() {
        Promise::Lookup
    } else {
        Promise::Resend
    };
    let promise = scenario.wrong_responses.unwrap_or(promise);
    let mut env = Environment::set(scenario, topology, seed, promise);
    let progress = Arc::new(Progress::default());
    let shop = Shop::new(
        Journal::begin(env.home()),
        Arc::clone(&progress),
        seed,
        &env.api_key,
    );
    let mut outcome = Outcome::default();
    let mut violations = match scenario.workload {
        Workload::Orders(workers) => trade(
            scenario,
            &mut env,
            &shop,
            scale.families,
            workers,
            &mut rng,
            &mut outcome,
        ),
        Workload::Contention(contention) => contention(&env, &shop, scale.contention),
        Workload::Greedy(overload) => {
            let (figures, violations) = overload(&env, &shop, scale.contention);
            outcome.figures = figures;
            violations
        }
    };
    outcome.counts = progress.counts();
    outcome.findings = audit::audit(&mut env, &shop);
    outcome.broken = [&env.front, &env.erp_proxy].map(|proxy| proxy.faults() as u64);
    outcome.broken_edits = env.editing_erp_proxy.faults() as u64;
    outcome.findings.wrong.append(&mut violations);
    if !scenario.erp_faults.is_empty() || topology.with == With::Dns {
        outcome.recovery = outcome.recovery.max(outcome.findings.caught_up);
    }
    outcome.journal = fs::read(shop.journal.path()).expect("the journal can be read");
    let missing_faults = faults_that_never_happened(scenario, &outcome);
    outcome.findings.wrong.extend(missing_faults);
    if !outcome.findings.wrong.is_empty() {
        let kept = keep(scenario, seed, &env, &shop, &outcome.findings);
        outcome.findings.wrong.push(format!(
            "the journal and the logs are in {}",
            kept.display()
        ));
    }
    outcome
}

/// Runs both shops, with the disruptions spread evenly over the run, each after a random delay.
/// Returns the edits that had no effect.
fn trade(
    scenario: &Scenario,
    env: &mut Environment,
    shop: &Shop,
    families: usize,
    workers: usize,
    rng: &mut Rng,
    outcome: &mut Outcome,
) -> Vec<String> {
    let front = env.front.address();
    // A lookup cannot show whether a payment or refund arrived, so it would become a dead letter.
    let pays = env.promise == Promise::Resend;
    let disruptions = if scenario.disruptions.is_empty() {
        0
    } else {
        scenario.max_disruptions
    };
    let editing_shop = Arc::clone(&env.editing_shop);
    let direct = env.addresses();
    let edit = || loop {
        editing_shop.sell_and_edit(front, &direct)?;
        if shop.progress.counts().over {
            return Ok::<(), String>(());
        }
    };
    let violations = thread::scope(|scope| {
        let editors: Vec<_> = (0..EDITORS).map(|_| scope.spawn(edit)).collect();
        scope.spawn(|| shop.trade(front, families, workers, pays));
        for number in 1..=disruptions {
            let due = (families * number / (disruptions + 1)) as u64;
            let gets_on = shop
                .progress
                .wait(LIMIT, |counts| counts.families >= due || counts.over);
            assert!(
                gets_on,
                "the shop has come to {:?} within {LIMIT:?}",
                shop.progress.counts()
            );
            pause(Duration::from_millis(rng.u64(0..60)));
            let gone = disrupt(
                scenario.disruptions[(number - 1) % scenario.disruptions.len()],
                env,
                &shop.progress,
                rng,
            );
            assert_recovered(env, shop, number);
            outcome.recovery = outcome.recovery.max(gone.elapsed());
            outcome.disruptions += 1;
        }
        editors
            .into_iter()
            .filter_map(|editor| editor.join().expect("an editor does not panic").err())
            .collect()
    });
    if disruptions == 0 {
        outcome.recovery = shop.progress.counts().longest;
    }
    violations
}

/// Every process becomes ready without a restart, and executes a new command.
fn assert_recovered(env: &Environment, shop: &Shop, number: usize) {
    for (index, address) in env.addresses().into_iter().enumerate() {
        let is_ready = || {
            shop.get(address, "/readyz")
                .is_some_and(|response| response.status() == 200)
        };
        assert!(poll_until(LIMIT, is_ready), "{address} is ready again");
        let probe = Intent::smallest(&format!("probe-{number}-{index}"));
        let end = shop.execute(&probe, address, "probe");
        assert!(
            matches!(end, End::Completed(_)),
            "{address} takes an order again: {end:?}"
        );
    }
}

/// Describes the faults of a scenario that its run did not meet. Such a run proves nothing.
pub fn faults_that_never_happened(scenario: &Scenario, outcome: &Outcome) -> Vec<String> {
    let mut missing = Vec::new();

    let [at_shop, at_erp] = outcome.broken;
    for (planned, injected, whose) in [
        (scenario.client_faults, at_shop, "shop"),
        (scenario.erp_faults, at_erp, "ERP"),
    ] {
        if !planned.is_empty() && injected == 0 {
            missing.push(format!(
                "no network fault was injected on the side of the {whose}"
            ));
        }
    }

    // Each edited order is amended once and reopened once, and both messages meet a fault.
    if !scenario.erp_faults.is_empty() && outcome.broken_edits < 2 * outcome.findings.edited {
        missing.push("an amendment or a reopening has met no network fault".to_owned());
    }

    // An API client whose COMMIT is lost gets a 5xx.
    let loses_commits = scenario.disruptions.contains(&Disruption::BreakCommit);
    if loses_commits && outcome.counts.unavailable == 0 {
        missing.push("no API client has lost a COMMIT".to_owned());
    }

    missing
}

/// Keeps what is needed to understand a failure.
fn keep(
    scenario: &Scenario,
    seed: u64,
    env: &Environment,
    shop: &Shop,
    findings: &Findings,
) -> PathBuf {
    let place =
        PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("bench-{}-{seed}", scenario.name));
    let kept = fs::create_dir_all(&place)
        .and_then(|()| fs::copy(shop.journal.path(), place.join("journal")).map(drop))
        .and_then(|()| fs::write(place.join("log"), env.logs()))
        .and_then(|()| fs::write(place.join("findings"), findings.wrong.join("\n")));
    // The failure is reported even if saving the files fails.
    drop(kept);
    place
}
