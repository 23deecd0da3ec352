//! A server that stands for an ERP with an API: it does what the ERP does, but where a test has scripted a request. What it is a
//! server of is its [`Behaviour`].

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use super::erp::{Request, answer, read};

/// What it does with one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Say {
    /// As the ERP does.
    Truth,
    /// Does it, and cuts the connection.
    TruthThenCut,
    /// Does nothing, and cuts the connection.
    Cut,
    /// Does nothing, and answers what a refusal of the ERP's looks like.
    Refusal,
    /// Does nothing, and refuses in these words.
    Words(&'static str),
    /// Does nothing, and answers this with an error of this name in JSON.
    Error(u16, &'static str),
    /// Does it, and answers 500 with an error of this name in JSON.
    TruthThenError(&'static str),
    /// Does nothing, and answers this with a page of markup.
    Page(u16),
    /// Does nothing, and answers 200 with a page of markup.
    Rubbish,
    /// Does nothing, and asks for a pause of so many seconds.
    TooOften(u32),
    /// Finds nothing: what was made is not committed yet.
    Nothing,
}

/// An ERP: what it has, and how it answers.
pub trait Behaviour: Default + Send + 'static {
    /// The name of a request in a script.
    fn name(request: &Request) -> String;
    /// Does what is asked.
    fn truth(&mut self, request: &Request) -> String;
    /// How a request of this name is refused.
    fn refusal(name: &str) -> String;
    /// As [`Behaviour::refusal`], in these words, where the ERP has words.
    fn refusal_in(name: &str, words: &str) -> String {
        let _ = words;
        Self::refusal(name)
    }
    /// How a question is answered that finds nothing.
    fn nothing() -> String;
}

/// The server. It ends with this value.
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
    /// An ERP on a free port.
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

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// What it does with the next requests of this name.
    pub fn script(&self, request: &str, steps: &[Say]) {
        self.state.lock().scripts.entry(request.to_owned()).or_default().extend(steps);
    }

    /// How many requests of this name there were.
    pub fn requests(&self, request: &str) -> usize {
        self.state.lock().requests.iter().filter(|seen| *seen == request).count()
    }

    /// Looks at the ERP, or changes it as a person may.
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
