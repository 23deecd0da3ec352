//! A TCP proxy in front of PostgreSQL that can fail, including in the middle of a COMMIT.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// How the proxy behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Forwards everything.
    Forward,
    /// Closes all connections, including new ones.
    Cut,
    /// Existing connections stay open but get no more responses. New ones work.
    Hang,
    /// Closes a connection that sends more than this many bytes at once.
    BreakAbove(usize),
    /// Closes the connection of the next COMMIT before the server receives it.
    BreakBeforeCommit,
    /// Closes the connection of the next COMMIT before the client receives the response.
    BreakAfterCommit,
}

/// The proxy. Dropping it closes all connections.
pub struct Proxy(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
}

struct State {
    server: SocketAddr,
    mode: Mode,
    /// Both sockets of every connection.
    ends: Vec<TcpStream>,
    /// How many of the first sockets hang.
    hanging: usize,
}

impl Proxy {
    /// Starts a proxy to the server of this URL. Also returns the URL that goes through the proxy.
    pub fn to(database_url: &str) -> (Self, String) {
        let place = database_url
            .rsplit('@')
            .next()
            .expect("a URL of the harness")
            .split('/')
            .next()
            .expect("it has a host");
        let server = place.parse().expect("the host is an address and a port");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = listener
            .local_addr()
            .expect("a bound listener has an address");
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                server,
                mode: Mode::Forward,
                ends: Vec::new(),
                hanging: 0,
            }),
        });
        let accepting = Arc::clone(&shared);
        // This thread runs until the process ends.
        thread::spawn(move || accepting.accept(&listener));
        (
            Self(shared),
            database_url.replace(place, &address.to_string()),
        )
    }

    /// Sends new connections to another server.
    pub fn redirect_to(&self, server: &str) {
        self.0
            .state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .server = server.parse().expect("it is an address");
    }

    /// Changes the mode.
    pub fn set(&self, mode: Mode) {
        self.0.set(mode);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.0.set(Mode::Cut);
    }
}

impl Shared {
    fn set(&self, mode: Mode) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.mode = mode;
        state.hanging = if mode == Mode::Hang {
            state.ends.len()
        } else {
            0
        };
        if mode == Mode::Cut {
            state.ends.drain(..).for_each(|end| shut(&end));
        }
    }

    fn accept(self: Arc<Self>, listener: &TcpListener) {
        for client in listener.incoming().flatten() {
            let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
            if state.mode == Mode::Cut {
                continue;
            }
            let server = TcpStream::connect(state.server).expect("the server of the tests runs");
            let place = state.ends.len();
            state.ends.extend([copy_of(&client), copy_of(&server)]);
            drop(state);
            let breaks = Arc::new(Mutex::new(false));
            let (shared, other) = (Arc::clone(&self), Arc::clone(&breaks));
            let (from, to) = (copy_of(&client), copy_of(&server));
            thread::spawn(move || shared.forward_requests(from, to, &other));
            let shared = Arc::clone(&self);
            let hangs = move || {
                place
                    < shared
                        .state
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .hanging
            };
            thread::spawn(move || forward_responses(server, client, &breaks, hangs));
        }
    }

    /// Forwards the client's bytes, watching for COMMIT.
    fn forward_requests(&self, mut client: TcpStream, mut server: TcpStream, breaks: &Mutex<bool>) {
        forward(
            &mut client,
            &mut server,
            || false,
            |bytes| {
                let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
                if let Mode::BreakAbove(most) = state.mode {
                    return bytes.len() <= most;
                }
                // With the terminator, because BEGIN mentions READ COMMITTED.
                if !has(bytes, "COMMIT\0")
                    || !matches!(state.mode, Mode::BreakBeforeCommit | Mode::BreakAfterCommit)
                {
                    return true;
                }
                let mode = std::mem::replace(&mut state.mode, Mode::Forward);
                *breaks.lock().unwrap_or_else(PoisonError::into_inner) =
                    mode == Mode::BreakAfterCommit;
                mode != Mode::BreakBeforeCommit
            },
        );
    }
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes
        .windows(text.len())
        .any(|some| some == text.as_bytes())
}

fn forward_responses(
    mut server: TcpStream,
    mut client: TcpStream,
    breaks: &Mutex<bool>,
    hangs: impl Fn() -> bool,
) {
    forward(&mut server, &mut client, hangs, |_| {
        !*breaks.lock().unwrap_or_else(PoisonError::into_inner)
    });
}

/// Copies bytes until one side closes or `has_message` returns `false`, then closes both. While
/// `hangs` is true, bytes and the close are dropped.
fn forward(
    from: &mut TcpStream,
    to: &mut TcpStream,
    hangs: impl Fn() -> bool,
    mut has_message: impl FnMut(&[u8]) -> bool,
) {
    let mut block = [0; 16 * 1024];
    while let Ok(count) = from.read(&mut block) {
        if count == 0
            || !has_message(&block[..count])
            || !hangs() && to.write_all(&block[..count]).is_err()
        {
            break;
        }
    }
    if !hangs() {
        shut(from);
        shut(to);
    }
}

fn shut(end: &TcpStream) {
    // Fails only if the peer has already closed.
    let _ = end.shutdown(Shutdown::Both);
}

fn copy_of(end: &TcpStream) -> TcpStream {
    end.try_clone().expect("a socket can be doubled")
}
