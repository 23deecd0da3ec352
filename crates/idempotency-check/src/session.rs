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
    /// Whether a replay gets a 2xx.
    pub replays_succeed: bool,
    /// Whether a replay has the result of the first response, and a new effect has another.
    pub replays_are_recognisable: bool,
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

    pub fn begin_rule(&mut self) -> Result<(), Error> {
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
        let is_limited = |result: &io::Result<Response>| result.as_ref().is_ok_and(|response| response.status == 429);
        let response = self.send_while(step, request, deadline, is_limited)?;
        if response.status == 429 { Err(rejected(&response)) } else { Ok(response) }
    }

    /// Sends a request that the API has no reason to reject.
    pub fn create(&mut self, request: &Request) -> Result<Response, Error> {
        let response = self.send("first request", request)?;
        if response.is_success() { Ok(response) } else { Err(rejected(&response)) }
    }

    /// Waits until the API accepts a new key again. That makes one effect.
    pub fn await_recovery(&mut self) -> Result<(), Error> {
        let deadline = Instant::now() + self.options.timeout;
        let response = self.send_while("new key", &self.client.new_request(), deadline, is_unsettled)?;
        if response.is_success() { Ok(()) } else { Err(rejected(&response)) }
    }

    /// Retries each request as a client would. Fails unless all get a 2xx within `--lock-timeout`.
    pub fn retry_until_success(&mut self, requests: &[Request]) -> Result<(), Interrupt> {
        if !self.profile.replays_succeed {
            return not_tested("replays get no 2xx, so a completed key looks like a locked one");
        }
        let deadline = Instant::now() + self.options.lock_timeout;
        let mut unsuccessful = Vec::new();
        for request in requests {
            let response = self.send_while("retry", request, deadline, is_unsettled)?;
            if !response.is_success() {
                unsuccessful.push(response);
            }
        }
        let stuck = unsuccessful.len();
        let total = requests.len();
        let limit = self.options.lock_timeout;
        match unsuccessful.first() {
            None => Ok(()),
            Some(response) if response.is_temporary() => {
                failed(format!("{stuck} of {total} keys stayed locked: still {} after {limit:?}", response.status))
            }
            Some(response) => failed(format!("{stuck} of {total} retries were rejected with {}", response.status)),
        }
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
        self.client.start(request, held_back).map_err(|cause| self.unreachable(request, &cause))
    }

    /// Makes the requests arrive together: it sends all but the last byte of each, and then the
    /// last bytes. Returns the responses that arrive.
    pub fn burst(&mut self, requests: &[Request]) -> Result<Vec<Response>, Error> {
        let mut pending = Vec::new();
        for request in requests {
            let last_byte = self.client.encode(request).pop().expect("a request is not empty");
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
        if let Some(result) = response.filter(|response| response.is_success()).map(|response| self.result(response))
            && !self.results.contains(&result)
        {
            self.results.push(result);
        }
        let exchange = Exchange {
            step,
            request: format!("{} {}", self.options.method, self.client.endpoint(request).url.path()),
            key: request.key.clone(),
            credential: request.credential,
            payload: http::excerpt(&request.body),
            status: response.map(|response| response.status),
            response: response.map(Response::excerpt),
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
            None => self.results.len().try_into().expect("a rule sends few requests"),
        })
    }

    /// Fails unless the rule has made exactly `expected` effects so far.
    pub fn expect_effects(&self, expected: usize) -> Result<(), Interrupt> {
        let effects = self.effects()?;
        if usize::try_from(effects) == Ok(expected) {
            Ok(())
        } else if self.hooks.count.is_some() {
            failed(format!("effects: {effects}, expected {expected}"))
        } else {
            failed(format!("distinct 2xx responses: {effects}, expected {expected}"))
        }
    }

    fn count(&self) -> Result<Option<i64>, Error> {
        let Some(hook) = &self.hooks.count else { return Ok(None) };
        let output = run_hook("--count", hook)?;
        let cause = || format!("expected one integer, got '{}'", http::excerpt(&output));
        output.trim().parse().map(Some).map_err(|_| Error::Hook { option: "--count", cause: cause() })
    }

    fn unreachable(&self, request: &Request, cause: &io::Error) -> Error {
        http::unreachable(&self.client.endpoint(request).url, cause)
    }
}

pub fn run_hook(option: &'static str, hook: &Hook<'_>) -> Result<String, Error> {
    hook().map_err(|cause| Error::Hook { option, cause: cause.to_string() })
}

pub fn rejected(response: &Response) -> Error {
    Error::Rejected { status: response.status, body: response.excerpt() }
}

fn is_unsettled(result: &io::Result<Response>) -> bool {
    result.as_ref().map_or(true, Response::is_temporary)
}
