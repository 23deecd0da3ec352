//! What rules are written with: send requests, count effects, and keep the evidence.

use std::io;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::client::{Client, Request};
use crate::http::{self, Connection, Response};
use crate::pause::pause;
use crate::{Error, Exchange, Hook, Hooks, Options};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Why a rule is not tested if the session [may overcount](Session::may_overcount).
pub const NEEDS_COUNT: &str =
    "a retry gets another result; needs --count to tell a duplicate from a wrong replay";

/// Why a rule ends without passing.
pub enum Interrupt {
    Failed(String),
    NotTested(String),
    Error(Error),
}

impl From<Error> for Interrupt {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

pub fn failed<T>(detail: impl Into<String>) -> Result<T, Interrupt> {
    Err(Interrupt::Failed(detail.into()))
}

pub fn not_tested<T>(reason: impl Into<String>) -> Result<T, Interrupt> {
    Err(Interrupt::NotTested(reason.into()))
}

/// What the control has learned about the API.
#[derive(Default)]
pub struct Profile {
    /// How long a successful request takes.
    pub latency: Duration,
    /// The status that a retry of a completed request gets.
    pub replay_status: u16,
    /// Whether such a retry gets a 2xx, or the status of `--already-done`.
    pub replays_succeed: bool,
    /// Whether a replay has the result of the first response, and a new effect has another.
    pub replays_are_recognisable: bool,
    /// Whether a retry gets a result other than the first one. The API has then either made a second
    /// effect or replayed something wrong, and only a count shows which.
    pub retries_look_new: bool,
}

/// One run of the checker.
pub struct Session<'a> {
    pub options: &'a Options,
    pub hooks: &'a Hooks<'a>,
    pub client: Client<'a>,
    pub profile: Profile,
    /// The count when the current rule began.
    baseline: Option<i64>,
    /// The distinct results of the current rule's 2xx responses.
    results: Vec<Option<Value>>,
    evidence: Vec<Exchange>,
}

impl<'a> Session<'a> {
    pub fn new(options: &'a Options, hooks: &'a Hooks<'a>) -> Result<Self, Error> {
        Ok(Self {
            options,
            hooks,
            client: Client::new(options)?,
            profile: Profile::default(),
            baseline: None,
            results: Vec::new(),
            evidence: Vec::new(),
        })
    }

    /// Counts effects from zero again, as at the start of each rule.
    pub fn reset_effects(&mut self) -> Result<(), Error> {
        self.results.clear();
        self.baseline = self.count()?;
        Ok(())
    }

    pub fn take_evidence(&mut self) -> Vec<Exchange> {
        std::mem::take(&mut self.evidence)
    }

    /// Sends a request, and waits out a rate limit so that it cannot decide a rule.
    pub fn send(&mut self, step: &'static str, request: &Request) -> Result<Response, Error> {
        let deadline = Instant::now() + self.options.timeout;
        let is_limited = |result: &io::Result<Response>| {
            result.as_ref().is_ok_and(|response| response.status == 429)
        };
        let response = self.send_while(step, request, deadline, is_limited)?;
        if response.status == 429 {
            Err(self.rejected(&response))
        } else {
            Ok(response)
        }
    }

    /// Sends a request that the API has no reason to reject.
    pub fn create(&mut self, request: &Request) -> Result<Response, Error> {
        let response = self.send("first request", request)?;
        if response.is_success() {
            Ok(response)
        } else {
            Err(self.rejected(&response))
        }
    }

    /// Waits until the API accepts a new key again. That makes one effect.
    pub fn await_recovery(&mut self) -> Result<(), Error> {
        let deadline = Instant::now() + self.options.timeout;
        let response =
            self.send_while("new key", &self.client.new_request(), deadline, needs_retry)?;
        if response.is_success() {
            Ok(())
        } else {
            Err(self.rejected(&response))
        }
    }

    /// Retries a request as a client would, until its response is final or `deadline` has passed.
    pub fn retry(&mut self, request: &Request, deadline: Instant) -> Result<Response, Error> {
        let already_done = self.options.already_done;
        self.send_while("retry", request, deadline, |result| {
            needs_retry(result)
                && !result
                    .as_ref()
                    .is_ok_and(|response| Some(response.status) == already_done)
        })
    }

    /// Fails unless retries complete all requests within `--lock-timeout`. `effects` is how many
    /// the rule should have made by then.
    pub fn retry_until_done(
        &mut self,
        requests: &[Request],
        effects: usize,
    ) -> Result<(), Interrupt> {
        if !self.profile.replays_succeed {
            return not_tested("replays get no 2xx, so a completed key looks like a locked one");
        }
        let deadline = Instant::now() + self.options.lock_timeout;
        loop {
            let responses = self.retry_each(requests, deadline)?;
            if !responses
                .iter()
                .any(|response| self.is_already_done(response))
            {
                return Ok(());
            }
            // A locked key may get the same status as a completed one. Only the count tells.
            if self.hooks.count.is_none() {
                return not_tested("needs --count to verify an 'already done'");
            }
            let all_arrived =
                usize::try_from(self.effects()?).is_ok_and(|counted| counted >= effects);
            if all_arrived || Instant::now() >= deadline {
                return self.expect_effects(effects);
            }
            pause(MAX_RETRY_DELAY);
        }
    }

    fn retry_each(
        &mut self,
        requests: &[Request],
        deadline: Instant,
    ) -> Result<Vec<Response>, Interrupt> {
        let responses = requests.iter().map(|request| self.retry(request, deadline));
        let responses = responses.collect::<Result<Vec<_>, _>>()?;
        let unsuccessful: Vec<_> = responses
            .iter()
            .filter(|response| !self.is_done(response))
            .collect();
        let share = format!("{} of {}", unsuccessful.len(), requests.len());
        let limit = self.options.lock_timeout;
        match unsuccessful.first() {
            None => Ok(responses),
            Some(response) if response.is_temporary() => failed(format!(
                "{share} keys stayed locked: still {} after {limit:?}",
                response.status
            )),
            Some(response) => failed(format!(
                "{share} retries were rejected with {}",
                response.status
            )),
        }
    }

    pub fn is_already_done(&self, response: &Response) -> bool {
        self.options.already_done == Some(response.status)
    }

    /// Whether the response tells a client that its request has taken effect.
    pub fn is_done(&self, response: &Response) -> bool {
        response.is_success() || self.is_already_done(response)
    }

    /// Whether the response is a 2xx with a result, new or replayed.
    pub fn has_result(&self, response: &Response) -> bool {
        response.is_success() && !self.is_already_done(response)
    }

    fn send_while(
        &mut self,
        step: &'static str,
        request: &Request,
        deadline: Instant,
        should_retry: impl Fn(&io::Result<Response>) -> bool,
    ) -> Result<Response, Error> {
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            let result = self.client.send(request);
            self.record(step, request, result.as_ref().ok());
            if !should_retry(&result) || Instant::now() >= deadline {
                return result.map_err(|cause| self.unreachable(request, &cause));
            }
            pause(delay);
            delay = (delay * 2).min(MAX_RETRY_DELAY);
        }
    }

    /// Connects and sends all but the last `held_back` bytes of the request.
    pub fn start(&self, request: &Request, held_back: usize) -> Result<Connection, Error> {
        self.client
            .start(request, held_back)
            .map_err(|cause| self.unreachable(request, &cause))
    }

    /// Makes the requests arrive together: it sends all but the last byte of each, and then the
    /// last bytes. Returns the responses that arrive.
    pub fn burst(&mut self, requests: &[Request]) -> Result<Vec<Response>, Error> {
        let mut pending = Vec::new();
        for request in requests {
            let last_byte = self
                .client
                .encode(request)
                .pop()
                .expect("a request is not empty");
            pending.push((self.start(request, 1)?, last_byte));
        }
        for (connection, last_byte) in &mut pending {
            // This fails if the server has already responded and closed. The response tells more.
            let _ = connection.send(&[*last_byte]);
        }
        let mut responses = Vec::new();
        for (request, (connection, _)) in requests.iter().zip(pending) {
            let response = connection.receive().ok();
            self.record("concurrent request", request, response.as_ref());
            responses.extend(response);
        }
        Ok(responses)
    }

    /// Adds a request to the evidence.
    pub fn record(&mut self, step: &'static str, request: &Request, response: Option<&Response>) {
        if let Some(result) = response
            .filter(|response| self.has_result(response))
            .map(|response| self.result(response))
            && !self.results.contains(&result)
        {
            self.results.push(result);
        }
        let url = http::without_query(&self.client.endpoint(request).url);
        let exchange = Exchange {
            step,
            request: format!("{} {url}", self.options.method),
            key: request.key.clone(),
            credential: request.credential,
            payload: self.excerpt(request.body.as_bytes()),
            status: response.map(|response| response.status),
            response: response.map(|response| self.excerpt(&response.body)),
            times: 1,
        };
        match self.evidence.last_mut() {
            Some(last) if exchange.repeats(last) => last.times += 1,
            _ => self.evidence.push(exchange),
        }
    }

    /// What identifies the effect behind a response: the field named by `--id`, or else the body,
    /// or else `Location`.
    pub fn result(&self, response: &Response) -> Option<Value> {
        let json = serde_json::from_slice::<Value>(&response.body).ok();
        match &self.options.id {
            Some(pointer) => json?.pointer(pointer).cloned(),
            None if response.body.is_empty() => response.header("Location").map(Value::from),
            None => json.or_else(|| Some(String::from_utf8_lossy(&response.body).into())),
        }
    }

    pub fn same_result(&self, one: &Response, other: &Response) -> bool {
        self.result(one) == self.result(other)
    }

    /// The effects since the rule began. Without `--count`, each distinct 2xx response is one.
    pub fn effects(&self) -> Result<i64, Error> {
        Ok(match self.count()?.zip(self.baseline) {
            Some((now, baseline)) => now - baseline,
            None => self
                .results
                .len()
                .try_into()
                .expect("a rule sends few requests"),
        })
    }

    /// Whether [`Session::effects`] may take a wrong replay for an effect.
    pub fn may_overcount(&self) -> bool {
        self.hooks.count.is_none() && self.profile.retries_look_new
    }

    /// Fails unless the rule has made exactly `expected` effects so far.
    pub fn expect_effects(&self, expected: usize) -> Result<(), Interrupt> {
        let effects = self.effects()?;
        let are_too_many = usize::try_from(effects).is_ok_and(|effects| effects > expected);

        if usize::try_from(effects) == Ok(expected) {
            Ok(())
        } else if are_too_many && self.may_overcount() {
            not_tested(NEEDS_COUNT)
        } else if self.hooks.count.is_some() {
            failed(format!("effects: {effects}, expected {expected}"))
        } else {
            failed(format!(
                "distinct 2xx responses: {effects}, expected {expected}"
            ))
        }
    }

    fn count(&self) -> Result<Option<i64>, Error> {
        let Some(hook) = &self.hooks.count else {
            return Ok(None);
        };
        let output = run_hook("--count", hook)?;
        let cause = || format!("expected one integer, got '{}'", http::excerpt(&output));
        output.trim().parse().map(Some).map_err(|_| Error::Hook {
            option: "--count",
            cause: cause(),
        })
    }

    /// A body as it may be printed. Every body in a report or an error passes through here.
    pub fn excerpt(&self, body: &[u8]) -> String {
        if self.options.redact {
            format!("[{} bytes]", body.len())
        } else {
            http::excerpt(&String::from_utf8_lossy(body))
        }
    }

    pub fn rejected(&self, response: &Response) -> Error {
        Error::Rejected {
            status: response.status,
            body: self.excerpt(&response.body),
        }
    }

    /// Sends a request with a new key, to show that the URL or credential in `option` works.
    pub fn probe(&mut self, option: &'static str, request: &Request) -> Result<Response, Error> {
        let response = self.send("new key", request)?;
        if response.is_success() {
            Ok(response)
        } else {
            Err(self.option_rejected(option, &response))
        }
    }

    pub fn option_rejected(&self, option: &str, response: &Response) -> Error {
        let body = self.excerpt(&response.body);
        Error::Options(format!(
            "{option} was rejected with {}: {body}",
            response.status
        ))
    }

    fn unreachable(&self, request: &Request, cause: &io::Error) -> Error {
        http::unreachable(&self.client.endpoint(request).url, cause)
    }
}

pub fn run_hook(option: &'static str, hook: &Hook<'_>) -> Result<String, Error> {
    hook().map_err(|cause| Error::Hook {
        option,
        cause: cause.to_string(),
    })
}

/// Whether the request has no final response yet: none has arrived, or it is a temporary one.
fn needs_retry(result: &io::Result<Response>) -> bool {
    result.as_ref().map_or(true, Response::is_temporary)
}
