//! A fake HTTP API that follows its [`Behaviour`], except for the requests that a test has
//! scripted.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use super::erp::{Request, answer, read};

/// How one request is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Say {
    /// Normally.
    Truth,
    /// Executes it and disconnects.
    TruthThenCut,
    /// Disconnects without executing it.
    Cut,
    /// Rejects it as the real system would.
    Refusal,
    /// Rejects it with this message.
    Words(&'static str),
    /// Responds with this status and a JSON error of this name.
    Error(u16, &'static str),
    /// Executes it, but responds with 500 and a JSON error of this name.
    TruthThenError(&'static str),
    /// Responds with this status and an HTML page.
    Page(u16),
    /// Responds with 200 and an HTML page.
    Rubbish,
    /// Responds with a `Retry-After` of this many seconds.
    TooOften(u32),
    /// Finds nothing, as if an earlier write were not committed yet.
    Nothing,
}

/// The state and the normal responses of a fake system.
pub trait Behaviour: Default + Send + 'static {
    /// The name of a request in a script.
    fn name(request: &Request) -> String;
    /// Executes a request.
    fn truth(&mut self, request: &Request) -> String;
    /// The rejection of a request with this name.
    fn refusal(name: &str) -> String;
    /// Like [`Behaviour::refusal`], with this message if the system has messages.
    fn refusal_in(name: &str, words: &str) -> String {
        let _ = words;
        Self::refusal(name)
    }
    /// The response to a lookup that finds nothing.
    fn nothing() -> String;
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
    scripts: BTreeMap<String, VecDeque<Say>>,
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
        Self { address, state, listening: Some(listening) }
    }

    /// Its listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Scripts the next requests with this name.
    pub fn script(&self, request: &str, steps: &[Say]) {
        self.state.lock().scripts.entry(request.to_owned()).or_default().extend(steps);
    }

    /// The number of requests with this name.
    pub fn requests(&self, request: &str) -> usize {
        self.state.lock().requests.iter().filter(|seen| *seen == request).count()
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
        assert!(matches!(ended, Some(Ok(()))) || thread::panicking(), "the thread that listens does not panic");
    }
}

fn serve<B: Behaviour>(state: &State<B>, mut stream: TcpStream) {
    let Some(request) = read(&mut stream) else { return };
    let name = B::name(&request);
    let mut inner = state.lock();
    inner.requests.push(name.clone());
    let step = inner.scripts.get_mut(&name).and_then(VecDeque::pop_front).unwrap_or(Say::Truth);
    let error = |status, name| answer(status, "", &format!(r#"{{"name":"{name}","message":"Nein."}}"#));
    let said = match step {
        Say::Truth => Some(inner.erp.truth(&request)),
        Say::TruthThenCut => {
            inner.erp.truth(&request);
            None
        }
        Say::Cut => None,
        Say::Refusal => Some(B::refusal(&name)),
        Say::Words(words) => Some(B::refusal_in(&name, words)),
        Say::Error(status, name) => Some(error(status, name)),
        Say::TruthThenError(name) => {
            inner.erp.truth(&request);
            Some(error(500, name))
        }
        Say::Page(status) => Some(answer(status, "", "<title>Something else speaks</title>")),
        Say::TooOften(seconds) => Some(answer(429, &format!("retry-after: {seconds}\r\n"), "")),
        Say::Nothing => Some(B::nothing()),
        Say::Rubbish => Some(answer(200, "", "<title>not JSON</title>")),
    };
    drop(inner);
    if let Some(said) = said {
        let _ = stream.write_all(said.as_bytes());
    }
}
