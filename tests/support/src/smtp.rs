//! A fake mail server that speaks real SMTP, with scripted failures.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use mailparse::{MailHeaderMap, ParsedMail, parse_mail};
use order_service::connections::connection::{Connection, Destination};

use super::relay::{remote, set};
use super::wait::until;
use super::world::World;

/// How long a test waits for a mail; far longer than any backoff in the tests.
const TIMEOUT: Duration = Duration::from_mins(3);

/// The sender of the tests' mails.
pub const FROM: &str = "Müller & Söhne <orders@shop.example>";

/// How the server handles one SMTP session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Accepts the mail.
    Accept,
    /// Replies with this line at that phase, and continues without accepting the mail.
    Reply(Phase, &'static str),
    /// Disconnects at that phase.
    Cut(Phase),
    /// Hangs at that phase until [`FakeSmtp::release`], then disconnects.
    Hang(Phase),
    /// Sends an endless line at that phase, until the client disconnects.
    Flood(Phase),
    /// Accepts the mail and disconnects without a reply.
    AcceptThenCut,
    /// Accepts the mail, hangs until [`FakeSmtp::release`], then disconnects.
    AcceptThenHang,
    /// Accepts the mail, and replies after [`FakeSmtp::release`].
    AcceptThenReplyLate,
}

/// A phase of an SMTP session: what the server replies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The connection.
    Greeting,
    /// `STARTTLS`, which the server advertises but then rejects.
    Encryption,
    /// `AUTH`
    Login,
    /// `MAIL FROM`
    Sender,
    /// `RCPT TO`
    Recipient,
    /// `DATA`
    Data,
    /// The dot that ends the message.
    Content,
}

/// An accepted mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// The address of `MAIL FROM`.
    pub sender: String,
    /// The address of each `RCPT TO`.
    pub recipients: Vec<String>,
    /// The message as received, with dot-stuffing removed.
    pub raw: String,
}

impl Mail {
    /// The values of a header, decoded.
    pub fn headers(&self, name: &str) -> Vec<String> {
        self.parsed().headers.get_all_values(name)
    }

    /// The decoded value of a header. Panics unless it occurs exactly once.
    pub fn header(&self, name: &str) -> String {
        let mut values = self.headers(name);
        assert_eq!(values.len(), 1, "{name}: {}", self.raw);
        values.remove(0)
    }

    /// The text, decoded.
    pub fn text(&self) -> String {
        self.parsed()
            .get_body()
            .expect("a body that can be decoded")
            .replace("\r\n", "\n")
    }

    /// The HTML part of a mail with several parts, decoded.
    pub fn html(&self) -> String {
        let mail = self.parsed();
        let html = mail.parts().find(|part| part.ctype.mimetype == "text/html");
        html.expect("the mail has an HTML part")
            .get_body()
            .expect("a body that can be decoded")
    }

    fn parsed(&self) -> ParsedMail<'_> {
        parse_mail(self.raw.as_bytes()).expect("a mail of RFC 5322")
    }
}

/// The server. It stops when dropped.
pub struct FakeSmtp {
    address: SocketAddr,
    state: Arc<State>,
    listening: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    closed: AtomicBool,
    inner: Mutex<Inner>,
    changed: Condvar,
}

#[derive(Default)]
struct Inner {
    script: VecDeque<Step>,
    conversations: usize,
    mails: Vec<Mail>,
    logins: Vec<String>,
    flooded: usize,
    released: u64,
}

impl State {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_for_release(&self) {
        let inner = self.lock();
        let before = inner.released;
        let waited = self
            .changed
            .wait_while(inner, |inner| inner.released == before);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

impl FakeSmtp {
    /// Starts on a free port, and accepts everything.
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
                // Some tests make the client disconnect early.
                thread::spawn(move || {
                    let _ = serve(&state, stream);
                });
            }
        });
        Self {
            address,
            state,
            listening: Some(listening),
        }
    }

    /// The server's URL.
    pub fn url(&self) -> String {
        format!("smtp://{}", self.address)
    }

    /// Scripts the next sessions. Later ones are accepted.
    pub fn script(&self, steps: &[Step]) {
        self.state.lock().script.extend(steps);
    }

    /// Resumes the sessions that hang.
    pub fn release(&self) {
        self.state.lock().released += 1;
        self.state.changed.notify_all();
    }

    /// The accepted mails.
    pub fn mails(&self) -> Vec<Mail> {
        self.state.lock().mails.clone()
    }

    /// The number of sessions so far.
    pub fn conversations(&self) -> usize {
        self.state.lock().conversations
    }

    /// The `AUTH PLAIN` credentials received: user and password, each preceded by NUL.
    pub fn logins(&self) -> Vec<String> {
        self.state.lock().logins.clone()
    }

    /// The number of bytes sent by [`Step::Flood`].
    pub fn flooded(&self) -> usize {
        self.state.lock().flooded
    }

    /// Waits until `count` mails have been accepted.
    pub fn wait_for_mails(&self, count: usize) {
        until(TIMEOUT, "the mail server has the mail", || {
            self.mails().len() >= count
        });
    }
}

impl Drop for FakeSmtp {
    fn drop(&mut self) {
        self.state.closed.store(true, Ordering::SeqCst);
        self.release();
        // Wakes the accepting thread, which closes the port.
        let _ = TcpStream::connect(self.address);
        let ended = self.listening.take().map(JoinHandle::join);
        assert!(
            matches!(ended, Some(Ok(()))) || thread::panicking(),
            "the thread that listens does not panic"
        );
    }
}

/// Connects an existing tenant to a mail server.
pub fn connect_mail(world: &World, tenant: &str, server: &FakeSmtp) {
    let options = serde_json::json!({"from": FROM, "user": "shop"}).to_string();
    set(
        world,
        &Connection {
            options,
            ..remote(tenant, Destination::Mail, "smtp", &server.url())
        },
    );
}

/// Serves one session (RFC 5321). `None` if either side disconnected.
fn serve(state: &State, stream: TcpStream) -> Option<()> {
    let step = {
        let mut inner = state.lock();
        inner.conversations += 1;
        inner.script.pop_front().unwrap_or(Step::Accept)
    };
    let mut session = Session {
        state,
        step,
        reader: BufReader::new(stream.try_clone().ok()?),
        stream,
    };
    session.reply(Phase::Greeting, "220 mail.test ESMTP")?;
    let (mut sender, mut recipients) = (String::new(), Vec::new());
    loop {
        let line = session.line()?;
        let verb: String = line
            .chars()
            .take(4)
            .collect::<String>()
            .to_ascii_uppercase();
        match verb.as_str() {
            "EHLO" if matches!(session.step, Step::Reply(Phase::Encryption, _)) => {
                session.write_line("250-mail.test\r\n250 STARTTLS")?;
            }
            "STAR" => {
                session.reply(Phase::Encryption, "502 not here")?;
            }
            "EHLO" => {
                session.write_line("250-mail.test\r\n250-8BITMIME\r\n250 AUTH PLAIN LOGIN")?;
            }
            "AUTH" => {
                let decoded = STANDARD.decode(line.rsplit(' ').next()?).ok()?;
                state.lock().logins.push(String::from_utf8(decoded).ok()?);
                session.reply(Phase::Login, "235 welcome")?;
            }
            "MAIL" => {
                sender = within_brackets(&line)?;
                recipients.clear();
                session.reply(Phase::Sender, "250 ok")?;
            }
            "RCPT" => {
                recipients.push(within_brackets(&line)?);
                session.reply(Phase::Recipient, "250 ok")?;
            }
            "DATA" => {
                if session.reply(Phase::Data, "354 end with a dot")? {
                    let raw = session.content()?;
                    session.take(Mail {
                        sender: sender.clone(),
                        recipients: recipients.clone(),
                        raw,
                    })?;
                }
            }
            "QUIT" => return session.write_line("221 bye"),
            _ => session.write_line("502 not here")?,
        }
    }
}

fn within_brackets(line: &str) -> Option<String> {
    Some(line.split_once('<')?.1.split_once('>')?.0.to_owned())
}

/// The server's side of a session.
struct Session<'a> {
    state: &'a State,
    step: Step,
    reader: BufReader<TcpStream>,
    stream: TcpStream,
}

impl Session<'_> {
    fn line(&mut self) -> Option<String> {
        // Read bytes, because a client may start a TLS handshake on this plain connection.
        let mut line = Vec::new();
        if self.reader.read_until(b'\n', &mut line).ok()? == 0 {
            return None;
        }
        Some(
            String::from_utf8_lossy(&line)
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
        )
    }

    /// Reads the message up to the final dot.
    fn content(&mut self) -> Option<String> {
        let mut raw = String::new();
        loop {
            let line = self.line()?;
            if line == "." {
                return Some(raw);
            }
            raw.push_str(line.strip_prefix('.').unwrap_or(&line));
            raw.push_str("\r\n");
        }
    }

    fn write_line(&mut self, text: &str) -> Option<()> {
        self.stream.write_all(format!("{text}\r\n").as_bytes()).ok()
    }

    fn cut(&self) -> Option<()> {
        let _ = self.stream.shutdown(Shutdown::Both);
        None
    }

    /// Sends the usual reply, unless the script overrides this phase. Returns whether it was the
    /// usual one.
    fn reply(&mut self, phase: Phase, usual: &str) -> Option<bool> {
        match self.step {
            Step::Reply(at, text) if at == phase => self.write_line(text).map(|()| false),
            Step::Cut(at) if at == phase => self.cut().map(|()| false),
            Step::Hang(at) if at == phase => {
                self.state.wait_for_release();
                self.cut().map(|()| false)
            }
            Step::Flood(at) if at == phase => loop {
                self.stream.write_all(&[b'2'; 4096]).ok()?;
                self.state.lock().flooded += 4096;
            },
            _ => self.write_line(usual).map(|()| true),
        }
    }

    /// Handles a completely received message.
    fn take(&mut self, mail: Mail) -> Option<()> {
        let taken = matches!(
            self.step,
            Step::Accept | Step::AcceptThenCut | Step::AcceptThenHang | Step::AcceptThenReplyLate
        );
        if taken {
            self.state.lock().mails.push(mail);
        }
        match self.step {
            Step::AcceptThenCut => self.cut(),
            Step::AcceptThenHang => {
                self.state.wait_for_release();
                self.cut()
            }
            Step::AcceptThenReplyLate => {
                self.state.wait_for_release();
                self.write_line("250 taken")
            }
            _ => self.reply(Phase::Content, "250 taken").map(|_| ()),
        }
    }
}
