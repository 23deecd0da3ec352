//! An idempotent API in memory, with a switch for each defect that the checker must find.

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use idempotency_check::{Hook, Hooks};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

/// How long a command takes, so that requests overlap.
const WORK: Duration = Duration::from_millis(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    UsesPayloadAsKey,
    IgnoresKey,
    RejectsEveryRetry,
    FailsEveryRetry,
    ReplaysEmptyBody,
    ReplaysLatestResult,
    ReplaysWrongId,
    ChecksThenActs,
    ReplaysEmptyBodyInProgress,
    RejectsRetryInProgress,
    /// Sees another instance's key only once that has committed.
    LocksPerProcess,
    SaltsFingerprintPerProcess,
    IgnoresPayload,
    IgnoresPayloadAfterWaiting,
    StaysLockedAfterDisconnect,
    ForgetsKeyAfterDisconnect,
    ClaimsBeforeReadingBody,
    SharesKeysBetweenClients,
    ReplaysBeforeAuthentication,
    StoresUnauthorized,
    IgnoresPath,
    /// Like `IgnoresPath`, but the other endpoints reject an order before they look at its key.
    IgnoresPathBehindValidation,
    /// Like `IgnoresPath`, but the other endpoints leave the body out of the fingerprint.
    IgnoresPathAndOtherBodies,
    TruncatesKey,
    StoresServerError,
    KeepsKeysInMemory,
    LosesCommitsInCrash,
    StaysLockedAfterCrash,
    CommitsEffectBeforeKey,
    /// Safe, but meets no rule of the draft and no convention.
    Unconventional,
    /// Safe: answers a retry with 409, as it does while the key is in progress.
    SaysAlreadyDone,
    /// Answers a retry with 409, even if a crash has rolled its effect back.
    SaysAlreadyDoneAfterCrash,
    /// Safe: a rate limit lets only one request of a burst in.
    LimitsConcurrency,
}

struct Request {
    path: String,
    headers: HashMap<String, String>,
    /// `None` if the client disconnected inside it.
    body: Option<Vec<u8>>,
}

type Response = (u16, Value);

struct Claim {
    payload: Value,
    /// `None` while the command runs.
    response: Option<Response>,
}

#[derive(Default)]
struct State {
    claims: HashMap<String, Claim>,
    /// The keys that each instance has locked, for `LocksPerProcess`.
    local_locks: HashSet<(SocketAddr, String)>,
    effects: usize,
    last_id: usize,
    crashes: usize,
    is_failing: bool,
}

pub struct Server {
    pub address: SocketAddr,
    /// A second instance, with the same state.
    pub second_address: SocketAddr,
    defect: Option<Defect>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Server {
    /// Serves until the test process ends.
    pub fn start(defect: Option<Defect>, tls: Option<Arc<ServerConfig>>) -> Arc<Self> {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let [address, second_address] = listeners
            .each_ref()
            .map(|listener| listener.local_addr().expect("it is bound"));
        let server = Arc::new(Self {
            address,
            second_address,
            defect,
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let [first, second] = listeners;
        server.accept(first, tls.clone());
        server.accept(second, tls);
        server
    }

    fn accept(self: &Arc<Self>, listener: TcpListener, tls: Option<Arc<ServerConfig>>) {
        let shared = Arc::clone(self);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let server = Arc::clone(&shared);
                let tls = tls.clone();
                thread::spawn(move || match tls {
                    None => server.serve(&socket, &socket),
                    Some(config) => {
                        let tls = ServerConnection::new(config).map_err(io::Error::other)?;
                        server.serve(StreamOwned::new(tls, socket.try_clone()?), &socket)
                    }
                });
            }
        });
    }

    pub fn effects(&self) -> usize {
        self.state().effects
    }

    pub fn hooks(&self) -> Hooks<'_> {
        let hook = |action: fn(&Self)| -> Option<Hook<'_>> {
            Some(Box::new(move || {
                action(self);
                Ok(String::new())
            }))
        };
        Hooks {
            count: Some(Box::new(|| Ok(self.effects().to_string()))),
            restart: hook(Self::crash),
            fail: hook(|server| server.state().is_failing = true),
            recover: hook(|server| server.state().is_failing = false),
        }
    }

    /// Aborts the running commands, and keeps what a database would keep.
    fn crash(&self) {
        // On a busy machine, all requests may be between two commands. Wait briefly for one.
        let is_idle =
            |state: &mut State| state.claims.values().all(|claim| claim.response.is_some());
        let waited =
            self.changed
                .wait_timeout_while(self.state(), Duration::from_millis(500), is_idle);
        let (mut state, _) = waited.expect("no thread panics");
        state.crashes += 1;
        match self.defect {
            Some(Defect::KeepsKeysInMemory) => state.claims.clear(),
            Some(Defect::LosesCommitsInCrash) => {
                state.claims.clear();
                state.effects -= 1;
            }
            Some(Defect::StaysLockedAfterCrash | Defect::SaysAlreadyDoneAfterCrash) => {}
            _ => state.claims.retain(|_, claim| claim.response.is_some()),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics")
    }

    fn has(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }

    fn serve(&self, mut stream: impl Read + Write, socket: &TcpStream) -> io::Result<()> {
        let request = read_request(&mut stream)?;
        let Some(((status, body), replayed)) = self.handle(&request, socket) else {
            return Ok(());
        };
        let mut head = format!("HTTP/1.1 {status} Status\r\nTransfer-Encoding: chunked\r\n");
        let mut text = body.to_string();
        if self.has(Defect::Unconventional) && replayed {
            text.push('\n');
        } else if status == 201 {
            head = format!(
                "{head}Location: /orders/{}\r\nIdempotent-Replayed: {replayed}\r\n",
                body["id"]
            );
        } else if !self.has(Defect::Unconventional) {
            head.push_str("Content-Type: application/problem+json\r\n");
        }
        let (start, end) = text.split_at(1);
        write!(
            stream,
            "{head}\r\n1\r\n{start}\r\n{:x}\r\n{end}\r\n0\r\n\r\n",
            end.len()
        )?;
        stream.flush()
    }

    /// The response and whether it is a replay, or `None` to close the connection.
    fn handle(&self, request: &Request, socket: &TcpStream) -> Option<(Response, bool)> {
        let unconventional = self.has(Defect::Unconventional);
        let reject = |status: u16| Some(((status, json!({"status": status})), false));
        if request.path == "/missing" {
            return reject(404);
        }
        let key = request
            .headers
            .get("idempotency-key")
            .or(request.headers.get("x-request-id"));
        let Some(key) = key.filter(|key| !(unconventional && key.starts_with('"'))) else {
            return reject(if unconventional { 428 } else { 400 });
        };
        let client = request
            .headers
            .get("authorization")
            .or(request.headers.get("x-api-key"));
        let client = client.filter(|token| token.starts_with("secret-"));
        let id = self.claim_id(request, client.map_or("", String::as_str), key);
        let Some(body) = &request.body else {
            if self.has(Defect::ClaimsBeforeReadingBody) {
                self.state().claims.insert(
                    id,
                    Claim {
                        payload: Value::Null,
                        response: None,
                    },
                );
            }
            return None;
        };
        let Ok(mut payload) = serde_json::from_slice::<Value>(body) else {
            return reject(400);
        };
        if self.has(Defect::IgnoresPathBehindValidation)
            && request.path != "/orders"
            && payload["sku"].is_string()
        {
            return reject(400);
        }
        if unconventional {
            payload = String::from_utf8_lossy(body).into();
        } else if self.has(Defect::SaltsFingerprintPerProcess) {
            payload = json!([payload, socket.local_addr().ok()?.port()]);
        } else if self.has(Defect::IgnoresPathAndOtherBodies) && request.path != "/orders" {
            payload = Value::Null;
        }

        let mut state = self.state();
        if client.is_none()
            && !(self.has(Defect::ReplaysBeforeAuthentication) && state.claims.contains_key(&id))
        {
            if self.has(Defect::StoresUnauthorized) {
                state.claims.insert(
                    id,
                    Claim {
                        payload,
                        response: Some((401, json!({}))),
                    },
                );
            }
            return reject(401);
        }
        let is_running = |state: &mut State| {
            state
                .claims
                .get(&id)
                .is_some_and(|claim| claim.response.is_none())
        };
        let waits = self.has(Defect::IgnoresPayloadAfterWaiting) && is_running(&mut state);
        if waits {
            state = self
                .changed
                .wait_while(state, is_running)
                .expect("no thread panics");
        }
        match state.claims.get(&id) {
            // The first two keys are the control's, whose retry must get through.
            Some(_) if self.has(Defect::LimitsConcurrency) && state.claims.len() > 2 => {
                return reject(429);
            }
            Some(Claim { response: None, .. }) => return reject(self.in_progress_status()),
            Some(claim)
                if claim.payload != payload && !waits && !self.has(Defect::IgnoresPayload) =>
            {
                return reject(if unconventional { 409 } else { 422 });
            }
            Some(Claim {
                response: Some(response),
                ..
            }) => return Some((self.replay(&state, response), true)),
            None => {}
        }
        if self.has(Defect::LocksPerProcess)
            && !state
                .local_locks
                .insert((socket.local_addr().ok()?, id.clone()))
        {
            return reject(409);
        }
        self.execute(state, id, payload, socket)
            .map(|response| (response, false))
    }

    fn in_progress_status(&self) -> u16 {
        match self.defect {
            Some(Defect::ReplaysEmptyBodyInProgress) => 200,
            Some(Defect::RejectsRetryInProgress) => 422,
            Some(Defect::Unconventional) => 423,
            _ => 409,
        }
    }

    fn replay(&self, state: &State, stored: &Response) -> Response {
        match self.defect {
            Some(Defect::RejectsEveryRetry) => (422, json!({})),
            Some(Defect::FailsEveryRetry) => (500, json!({})),
            Some(Defect::ReplaysEmptyBody) => (201, json!({})),
            Some(Defect::ReplaysLatestResult) => (201, json!({"id": state.last_id})),
            Some(Defect::ReplaysWrongId) => (201, json!({"id": uuid::Uuid::new_v4().to_string()})),
            Some(Defect::SaysAlreadyDone | Defect::SaysAlreadyDoneAfterCrash) => (409, json!({})),
            _ => stored.clone(),
        }
    }

    fn claim_id(&self, request: &Request, client: &str, key: &str) -> String {
        let path = &request.path;
        match self.defect {
            Some(Defect::UsesPayloadAsKey) => format!("{client} {path} {:?}", request.body),
            Some(Defect::IgnoresKey) => uuid::Uuid::new_v4().to_string(),
            Some(
                Defect::IgnoresPath
                | Defect::IgnoresPathBehindValidation
                | Defect::IgnoresPathAndOtherBodies,
            ) => {
                format!("{client} {key}")
            }
            Some(Defect::Unconventional) => {
                let without_query = path.split('?').next().unwrap_or_default();
                format!("{client} {without_query} {key}")
            }
            Some(Defect::TruncatesKey) => format!("{client} {path} {key:.64}"),
            Some(
                Defect::SharesKeysBetweenClients
                | Defect::ReplaysBeforeAuthentication
                | Defect::StoresUnauthorized,
            ) => {
                format!("{path} {key}")
            }
            _ => format!("{client} {path} {key}"),
        }
    }

    fn execute(
        &self,
        mut state: MutexGuard<'_, State>,
        id: String,
        payload: Value,
        socket: &TcpStream,
    ) -> Option<Response> {
        if state.is_failing {
            let response = (500, json!({}));
            if self.has(Defect::StoresServerError) {
                state.claims.insert(
                    id,
                    Claim {
                        payload,
                        response: Some(response.clone()),
                    },
                );
            }
            return Some(response);
        }
        if !self.has(Defect::ChecksThenActs) && !self.has(Defect::LocksPerProcess) {
            state.claims.insert(
                id.clone(),
                Claim {
                    payload: payload.clone(),
                    response: None,
                },
            );
        }
        let commits_early = self.has(Defect::CommitsEffectBeforeKey);
        state.effects += usize::from(commits_early);
        let crashes = state.crashes;
        drop(state);
        self.changed.notify_all();

        #[expect(
            clippy::disallowed_methods,
            reason = "it stands for the work of a command"
        )]
        thread::sleep(WORK);

        let mut state = self.state();
        if state.crashes != crashes {
            return None;
        }
        state.effects += usize::from(!commits_early);
        state.last_id += 1;
        let response = (201, json!({"id": state.last_id}));
        match self.defect {
            Some(Defect::StaysLockedAfterDisconnect) if is_closed(socket) => {}
            Some(Defect::ForgetsKeyAfterDisconnect) if is_closed(socket) => {
                drop(state.claims.remove(&id));
            }
            _ => drop(state.claims.insert(
                id,
                Claim {
                    payload,
                    response: Some(response.clone()),
                },
            )),
        }
        self.changed.notify_all();
        Some(response)
    }
}

fn is_closed(socket: &TcpStream) -> bool {
    socket.set_nonblocking(true).expect("the socket is open");
    let is_closed = matches!(socket.peek(&mut [0]), Ok(0));
    socket.set_nonblocking(false).expect("the socket is open");
    is_closed
}

fn read_request(stream: impl Read) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines();
    let request_line = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let path = request_line
        .split(' ')
        .nth(1)
        .ok_or(io::ErrorKind::InvalidData)?
        .to_owned();
    let mut headers = HashMap::new();
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(": ") else {
            break;
        };
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let length = headers
        .get("content-length")
        .and_then(|length| length.parse().ok());
    let mut body = vec![0; length.ok_or(io::ErrorKind::InvalidData)?];
    let body = reader.read_exact(&mut body).is_ok().then_some(body);
    Ok(Request {
        path,
        headers,
        body,
    })
}
