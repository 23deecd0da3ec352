//! Safety rules for requests that are cut short by a disconnect, a server error or a crash.

use std::io::ErrorKind;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::RuleResult;
use crate::client::{Client, Request};
use crate::http::Response;
use crate::pause::pause;
use crate::session::{Interrupt, Session, failed, not_tested, run_hook};
use crate::{Error, Hook};

/// Disconnects are spread evenly over the time that a request takes.
const DISCONNECTS: u32 = 4;

/// A crash can miss the moment at which it does harm, so there are several.
const CRASHES: usize = 3;

/// The least time under load before the crash, so that every thread is sending by then.
const MIN_LOAD: Duration = Duration::from_millis(100);

const NO_CRASH: &str =
    "--restart interrupted no request; it must use SIGKILL, and a rate limit must be off";

pub fn disconnect(session: &mut Session<'_>) -> RuleResult {
    let latency = session.profile.latency;
    let mut requests = Vec::new();
    for step in 0..DISCONNECTS {
        let request = session.client.new_request();
        let connection = session.start(&request, 0)?;
        pause(latency * step / DISCONNECTS);
        drop(connection);
        session.record("request, then disconnect", &request, None);
        requests.push(request);
    }
    // Let the abandoned requests finish, so that their effects are counted in this rule.
    pause(latency * 2);
    session.retry_until_done(&requests, requests.len())?;
    require_count(session)?;
    session.expect_effects(requests.len())?;
    Ok(format!("{DISCONNECTS} disconnects, 1 effect each"))
}

pub fn partial_body(session: &mut Session<'_>) -> RuleResult {
    let request = session.client.new_request();
    if request.body.is_empty() {
        return not_tested("the body is empty");
    }
    session
        .start(&request, request.body.len().div_ceil(2))?
        .hang_up();
    session.record("half the body, then disconnect", &request, None);
    session.retry_until_done(&[request], 1)?;
    session.expect_effects(1)?;
    Ok("the retry succeeded".to_owned())
}

pub fn server_error(session: &mut Session<'_>) -> RuleResult {
    let (Some(fail), Some(recover)) = (&session.hooks.fail, &session.hooks.recover) else {
        return not_tested("needs --fail and --recover");
    };
    let request = session.client.new_request();
    run_hook("--fail", fail)?;
    let response = session.send("request during the failure", &request);
    // Repair the API even if the request got no response.
    run_hook("--recover", recover)?;
    let status = response?.status;
    if status < 500 {
        return Err(Error::Hook {
            option: "--fail",
            cause: format!("the API returned {status}, not 5xx"),
        }
        .into());
    }
    session.await_recovery()?;
    session.retry_until_done(&[request], 2)?;
    session.expect_effects(2)?;
    Ok(format!("got {status}, then a 2xx"))
}

pub fn crash_replay(session: &mut Session<'_>) -> RuleResult {
    let Some(restart) = &session.hooks.restart else {
        return not_tested("needs --restart");
    };
    let request = session.client.new_request();
    let first = session.create(&request)?;
    run_hook("--restart", restart)?;
    session.await_recovery()?;
    session.expect_effects(2)?;
    let replay = session.send("retry after the crash", &request)?;
    session.expect_effects(2)?;
    let profile = &session.profile;
    if (profile.replays_succeed && !session.is_done(&replay))
        || (profile.replays_are_recognisable && !session.same_result(&first, &replay))
    {
        return failed(format!(
            "the retry got {}, but not the first result",
            replay.status
        ));
    }
    if session.hooks.count.is_none() && !session.is_done(&replay) {
        return not_tested(format!(
            "needs --count to see an effect behind the retry's {}",
            replay.status
        ));
    }
    // A graceful restart, or none at all, would have come this far too.
    for _ in 0..CRASHES {
        let workers = crash_under_load(session, restart)?;
        session.await_recovery()?;
        if workers.iter().any(|worker| worker.was_interrupted) {
            return Ok("the retry made no second effect".to_owned());
        }
    }
    not_tested(NO_CRASH)
}

pub fn crash_in_flight(session: &mut Session<'_>) -> RuleResult {
    let Some(restart) = &session.hooks.restart else {
        return not_tested("needs --restart");
    };
    let mut keys = 0;
    let mut interrupted = 0;
    for _ in 0..CRASHES {
        let mut unfinished = Vec::new();
        for worker in crash_under_load(session, restart)? {
            keys += worker.acknowledged;
            interrupted += usize::from(worker.was_interrupted);
            let Some((request, response)) = worker.unfinished else {
                continue;
            };
            if let Some(response) = response
                .as_ref()
                .filter(|response| !response.is_temporary())
            {
                return Err(session.rejected(response).into());
            }
            session.record("request during the crash", &request, response.as_ref());
            unfinished.push(request);
        }
        session.await_recovery()?;
        keys += 1 + unfinished.len();
        session.retry_until_done(&unfinished, keys)?;
        if session.hooks.count.is_some() {
            session.expect_effects(keys)?;
        }
    }
    if interrupted == 0 {
        return not_tested(NO_CRASH);
    }
    require_count(session)?;
    Ok(format!(
        "{CRASHES} crashes interrupted {interrupted} of {keys} requests, 1 effect each"
    ))
}

/// What one thread saw of the crash.
#[derive(Default)]
struct Worker {
    acknowledged: usize,
    /// Its first request without a 2xx, which ended it.
    unfinished: Option<(Request, Option<Response>)>,
    /// Whether that request may have been running when the API died.
    was_interrupted: bool,
}

impl Worker {
    fn send_next(&mut self, client: &Client<'_>) {
        let request = client.new_request();
        let result = client.send(&request);
        self.was_interrupted = match &result {
            Ok(response) if response.is_success() => {
                self.acknowledged += 1;
                return;
            }
            // A reverse proxy reports a dead upstream as 502.
            Ok(response) => response.status == 502,
            Err(error) => error.kind() != ErrorKind::ConnectionRefused,
        };
        self.unfinished = Some((request, result.ok()));
    }
}

/// Runs `restart` under continuous load, because it is unknown when the command will strike.
fn crash_under_load(session: &Session<'_>, restart: &Hook<'_>) -> Result<Vec<Worker>, Error> {
    let client = &session.client;
    let latency = session.profile.latency;
    let concurrency = session.options.concurrency;
    let started = &Barrier::new(concurrency as usize + 1);
    let restarted = &AtomicBool::new(false);
    let work = move |index: u32| {
        let mut worker = Worker::default();
        started.wait();
        // Staggered, so that the crash finds requests both before and after their effect.
        pause(latency * index / concurrency);
        while worker.unfinished.is_none() && !restarted.load(Ordering::Relaxed) {
            worker.send_next(client);
        }
        worker
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..concurrency)
            .map(|index| scope.spawn(move || work(index)))
            .collect();
        started.wait();
        pause(latency * 2 + MIN_LOAD);
        let result = run_hook("--restart", restart);
        restarted.store(true, Ordering::Relaxed);
        let workers = threads
            .into_iter()
            .map(|thread| thread.join().expect("a worker does not panic"))
            .collect();
        result.map(|_| workers)
    })
}

fn require_count(session: &Session<'_>) -> Result<(), Interrupt> {
    match session.hooks.count {
        Some(_) => Ok(()),
        None => {
            not_tested("no key stayed locked, but a duplicate behind a lost response needs --count")
        }
    }
}
