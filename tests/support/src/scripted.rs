//! A fake HTTP API that follows its [`Behaviour`], except for the requests that a test has
//! scripted.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use super::erp::{Request, http_response, read};

/// How one request is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Normally.
    Execute,
    /// Executes it and disconnects.
    ExecuteThenCut,
    /// Disconnects without executing it.
    Cut,
    /// Rejects it as the real system would.
    Reject,
    /// Rejects it, because someone else has just done the same.
    ExecuteThenReject,
    /// Rejects it with this message.
    RejectWith(&'static str),
    /// Responds with this status and a JSON error of this name.
    Error(u16, &'static str),
    /// Executes it, but responds with 500 and a JSON error of this name.
    ExecuteThenError(&'static str),
    /// Responds with this status and an HTML page.
    Page(u16),
    /// Responds with 200 and an HTML page.
    Garbage,
    /// Responds with a `Retry-After` of this many seconds.
    RateLimit(u32),
    /// Finds nothing, as if an earlier write were not committed yet.
    NotFound,
}

/// The state and the normal responses of a fake system.
pub trait Behaviour: Default + Send + 'static {
    /// The name of a request in a script.
    fn name(request: &Request) -> String;
    /// Executes a request.
    fn execute(&mut self, request: &Request) -> String;
    /// The rejection of a request with this name.
    fn rejection(name: &str) -> String;
    /// Like [`Behaviour::rejection`], with this message if the system has messages.
    fn rejection_with(name: &str, message: &str) -> String {
        let _ = message;
        Self::rejection(name)
    }
    /// The response to a lookup that finds nothing.
    fn not_found() -> String;
}

/// The server. It stops when dropped.
pub struct Scripted<B: Behaviour> {
    address: SocketAddr,
    state: Arc<State<B>>,
    listening: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State<B> {
    closed: AtomicBool,
    inner: Mutex<Inner<B>>,
}

#[derive(Default)]
struct Inner<B> {
    scripts: BTreeMap<String, VecDeque<Action>>,
    requests: Vec<String>,
    erp: B,
}

impl<B> State<B> {
    fn lock(&self) -> MutexGuard<'_, Inner<B>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<B: Behaviour> Scripted<B> {
    /// Starts on a free port.
    pub fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let state = Arc::new(State::default());
        let served = Arc::clone(&state);
        let listening = thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                if served.closed.load(Ordering::SeqCst) {
                    return;
                }
                let state = Arc::clone(&served);
                thread::spawn(move || serve(&state, stream));
            }
        });
        Self {
            address,
            state,
            listening: Some(listening),
        }
    }

    /// Its listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Scripts the next requests with this name.
    pub fn script(&self, request: &str, steps: &[Action]) {
        self.state
            .lock()
            .scripts
            .entry(request.to_owned())
            .or_default()
            .extend(steps);
    }

    /// The number of requests with this name.
    pub fn requests(&self, request: &str) -> usize {
        self.state
            .lock()
            .requests
            .iter()
            .filter(|seen| *seen == request)
            .count()
    }

    /// The names of all requests so far.
    pub fn all_requests(&self) -> Vec<String> {
        self.state.lock().requests.clone()
    }

    /// Reads or changes the fake's state.
    pub fn with<T>(&self, act: impl FnOnce(&mut B) -> T) -> T {
        act(&mut self.state.lock().erp)
    }
}

impl<B: Behaviour> Drop for Scripted<B> {
    fn drop(&mut self) {
        self.state.closed.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(self.address);
        let ended = self.listening.take().map(JoinHandle::join);
        assert!(
            matches!(ended, Some(Ok(()))) || thread::panicking(),
            "the thread that listens does not panic"
        );
    }
}

fn serve<B: Behaviour>(state: &State<B>, mut stream: TcpStream) {
    let Some(request) = read(&mut stream) else {
        return;
    };
    let name = B::name(&request);
    let mut inner = state.lock();
    inner.requests.push(name.clone());
    let step = inner
        .scripts
        .get_mut(&name)
        .and_then(VecDeque::pop_front)
        .unwrap_or(Action::Execute);
    let error = |status, name| {
        http_response(
            status,
            "",
            &format!(r#"{{"name":"{name}","message":"Nein."}}"#),
        )
    };
    let response = match step {
        Action::Execute => Some(inner.erp.execute(&request)),
        Action::ExecuteThenCut => {
            inner.erp.execute(&request);
            None
        }
        Action::Cut => None,
        Action::Reject => Some(B::rejection(&name)),
        Action::ExecuteThenReject => {
            inner.erp.execute(&request);
            Some(B::rejection(&name))
        }
        Action::RejectWith(message) => Some(B::rejection_with(&name, message)),
        Action::Error(status, name) => Some(error(status, name)),
        Action::ExecuteThenError(name) => {
            inner.erp.execute(&request);
            Some(error(500, name))
        }
        Action::Page(status) => Some(http_response(status, "", "<title>Proxy error</title>")),
        Action::RateLimit(seconds) => Some(http_response(
            429,
            &format!("retry-after: {seconds}\r\n"),
            "",
        )),
        Action::NotFound => Some(B::not_found()),
        Action::Garbage => Some(http_response(200, "", "<title>not JSON</title>")),
    };
    drop(inner);
    if let Some(response) = response {
        let _ = stream.write_all(response.as_bytes());
    }
}
