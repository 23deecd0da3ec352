//! A client's connection, as actix sees it. actix reads and parses all that a client sends ahead, which takes megabytes, and waits for
//! ever for the head of a second request. So a [`Socket`] gives it bytes only on demand, and [`Sockets`] closes those that wait too long.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::task::AtomicWaker;
use socket2::SockRef;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::outgoing;
use super::turns::{Turn, Turns};
use crate::share::Share;

/// The most bytes of one read. A usual order fits, with its head.
const SLICE: usize = 4 * 1024;

/// The bytes that the head of a request may have. It is refused within two slices after that.
pub(super) const MAX_HEAD: usize = 16 * 1024;

/// How long a stop waits for a client that is slow to send or to read.
const GRACE: Duration = Duration::from_secs(3);

/// A client that has ended its half of the connection may still listen (RFC 9112, section 9.6). This long after its last byte it counts as
/// gone. That the end came with that byte proves nothing: both may have waited for a busy server.
pub(super) const STILL_LISTENS: Duration = Duration::from_secs(1);

/// What the server wants to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// The head of the next request.
    Head,
    /// More of the body, which a handler waits for. So many bytes surely belong to it, and go without a pause.
    Body(usize),
    /// The same for a body in chunks. At most so many bytes go without a pause, up to where it may end.
    Chunks(usize),
    /// Nothing: a request is handled, or its answer is written.
    Nothing,
}

/// What a socket shares with the handlers of its requests.
pub(super) struct Control {
    demand: Cell<Demand>,
    /// When the connection was made, or last got on with a request.
    since: Cell<Instant>,
    /// The bytes that were read for [`Demand::Head`] since then.
    head_bytes: Cell<usize>,
    /// When the connection was made or spared, or a tenant's request on it began or ended. The requests of a stranger make it no
    /// younger, nor do the bytes of a body: a tenant could drip them on thousands of connections.
    used_at: Cell<Instant>,
    /// Whether it is new, or has ended a tenant's request, and was neither read nor spared since.
    may_be_spared: Cell<bool>,
    /// Whether an answer waits for the client to read.
    is_blocked: Cell<bool>,
    /// Whether bytes have come that actix may not read yet.
    holds_back: Cell<bool>,
    /// The tenant's share of the connections, while a request of it is handled. Without one the socket may have to make room.
    pub(super) share: RefCell<Option<Share>>,
    /// When a read last gave bytes, less `waited`: the client may have sent them that much earlier.
    sent_at: Cell<Instant>,
    /// How long the request has waited before its body was read.
    waited: Cell<Duration>,
    /// Tells that the client has ended its half.
    has_ended: Notify,
    is_closed: Cell<bool>,
    task: AtomicWaker,
    pub(super) turns: Turns,
}

impl Control {
    /// Says what is to be read from now on.
    pub(super) fn demand(&self, demand: Demand) {
        self.demand.set(demand);
        if demand == Demand::Head {
            self.waited.take();
        }
        if demand == Demand::Head && self.share.borrow().is_some() {
            self.used_at.set(Instant::now());
            self.may_be_spared.set(true);
        }
        if matches!(demand, Demand::Head | Demand::Nothing) {
            self.since.set(Instant::now());
            self.head_bytes.set(0);
        }
        self.resume();
    }

    /// Counts the request as a tenant's, if that has a `share` of the connections left.
    pub(super) fn protect(&self, share: Option<Share>) {
        if share.is_some() {
            self.used_at.set(Instant::now());
        }
        self.share.replace(share);
    }

    /// Notes that the body of the request is read from now on. Returns how long it has waited for that.
    pub(super) fn begin_body(&self) -> Duration {
        self.waited.set(self.since.get().elapsed());
        self.waited.get()
    }

    fn may_read(&self) -> bool {
        self.demand.get() != Demand::Nothing && !self.is_blocked.get()
    }

    fn resume(&self) {
        if self.may_read() && self.holds_back.take() {
            self.task.wake();
        }
    }

    fn waits_for_client(&self) -> bool {
        self.demand.get() != Demand::Nothing || self.is_blocked.get()
    }

    pub(super) fn close(&self) {
        self.is_closed.set(true);
        self.task.wake();
    }

    /// Takes [`Control::close`] back where the first bytes of a request have come: in a flood a socket gets old before the worker comes
    /// to it, and its client was not slow. The system is asked, because tokio may not know of the bytes yet.
    ///
    /// Only once: behind an urgent byte (RFC 9293, section 3.8.5) the system has bytes that tokio never reads.
    fn spare_if_asked(&self, stream: &TcpStream) {
        let has_bytes = || matches!(SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]), Ok(1));
        if self.is_closed.get() && self.may_be_spared.take() && !self.is_blocked.get() && has_bytes() {
            self.is_closed.set(false);
            self.used_at.set(Instant::now());
        }
    }

    /// Ready once the socket is closed. actix does not notice that by itself after the client has ended its half.
    pub(super) async fn closed(&self) -> io::Error {
        std::future::poll_fn(|cx| self.require_open(cx).err().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Ready once the client has given up: see [`STILL_LISTENS`].
    pub(super) async fn given_up(&self) {
        self.has_ended.notified().await;
        if let Some(rest) = STILL_LISTENS.checked_sub(self.sent_at.get().elapsed()) {
            sleep(rest).await;
        }
    }

    /// Fails once the socket is closed, and then actix drops it.
    fn require_open(&self, cx: &Context<'_>) -> io::Result<()> {
        self.task.register(cx.waker());
        if self.is_closed.get() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}

/// How long, and for how many clients, one worker of the server waits.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// How long a client may take for the head of a request, or read nothing of an answer.
    pub timeout: Duration,
    /// The most connections that wait for their client, or work for no tenant. Beyond that the oldest ones are closed, so that a new
    /// client gets in.
    pub connections: usize,
}

/// The sockets of one worker.
pub(super) struct Sockets {
    patience: Patience,
    open: RefCell<Vec<Weak<Control>>>,
    /// How many have come since room was last made.
    newcomers: Cell<usize>,
    turns: Turns,
}

impl Sockets {
    pub(super) fn new(patience: Patience) -> Sockets {
        Sockets { patience, open: RefCell::default(), newcomers: Cell::new(0), turns: Turns::start() }
    }

    pub(super) fn accept(&self, stream: TcpStream) -> Socket {
        outgoing::limit_connection(&stream, self.patience.timeout);
        let control = Rc::new(Control {
            demand: Cell::new(Demand::Head),
            since: Cell::new(Instant::now()),
            head_bytes: Cell::new(0),
            used_at: Cell::new(Instant::now()),
            may_be_spared: Cell::new(true),
            is_blocked: Cell::new(false),
            holds_back: Cell::new(false),
            share: RefCell::default(),
            sent_at: Cell::new(Instant::now()),
            waited: Cell::default(),
            has_ended: Notify::new(),
            is_closed: Cell::new(false),
            task: AtomicWaker::new(),
            turns: self.turns.clone(),
        });
        self.open.borrow_mut().push(Rc::downgrade(&control));
        self.newcomers.update(|count| count + 1);
        // Room is made for a fiftieth at once. To sort all sockets for each new one would keep the worker from its requests.
        if self.open.borrow().len() > self.patience.connections && self.newcomers.get() > self.patience.connections / 50
        {
            self.make_room();
        }
        Socket { stream: BufReader::with_capacity(SLICE, stream), control, has_given: false, turn: None }
    }

    /// Keeps the limits, for ever. Soon after `stop` no client is waited for any more.
    pub(super) async fn watch(self: Rc<Sockets>, stop: impl Future<Output = ()>) {
        const TICK: Duration = Duration::from_millis(500);
        let mut stop = pin!(stop);
        while timeout(TICK, &mut stop).await.is_err() {
            self.make_room();
            // Nothing else wakes a socket whose client leaves behind unread bytes.
            self.all().iter().filter(|control| control.holds_back.get()).for_each(|control| control.task.wake());
        }
        sleep(GRACE).await;
        loop {
            self.all().iter().filter(|control| control.waits_for_client()).for_each(|control| control.close());
            sleep(TICK).await;
        }
    }

    fn all(&self) -> Vec<Rc<Control>> {
        let mut open = self.open.borrow_mut();
        open.retain(|control| control.strong_count() > 0);
        open.iter().filter_map(Weak::upgrade).filter(|control| !control.is_closed.get()).collect()
    }

    /// Closes the sockets that are beyond its [`Patience`].
    fn make_room(&self) {
        self.newcomers.set(0);
        let mut idle = self.all();
        idle.retain(|control| control.waits_for_client() || control.share.borrow().is_none());
        idle.sort_by_key(|control| Reverse(control.used_at.get()));
        let beyond = idle.split_off(idle.len().min(self.patience.connections));
        let now = Instant::now();
        idle.retain(|control| {
            control.demand.get() == Demand::Head && now - control.since.get() > self.patience.timeout
        });
        // A tenth more places are for slow clients in the middle of a tenant's request: a crowd of quick ones is always newer. The
        // tenants take turns, so that one of them cannot have all these places.
        let mut counts: HashMap<usize, usize> = HashMap::new();
        let mut turns = Vec::new();
        for control in beyond {
            let owner = control.share.borrow().as_ref().map(Share::owner);
            match owner {
                Some(owner) => turns.push((*counts.entry(owner).and_modify(|count| *count += 1).or_default(), control)),
                None => control.close(),
            }
        }
        turns.sort_by_key(|(turn, _)| *turn);
        let without_place = turns.iter().skip(self.patience.connections.div_ceil(10)).map(|(_, control)| control);
        idle.iter().chain(without_place).for_each(|control| control.close());
    }
}

/// A client's connection. What the server does not want yet stays with the system, and TCP makes the client wait.
pub(super) struct Socket {
    stream: BufReader<TcpStream>,
    pub(super) control: Rc<Control>,
    /// Whether the last read gave bytes of a head. actix parses them only when a read gives none.
    has_given: bool,
    turn: Option<Turn>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        // With a reset. Else the system would keep the rest of the answer for as long as the client sips from it, and no limit counts that.
        if self.control.is_blocked.get() {
            let _ = SockRef::from(self.stream.get_ref()).set_linger(Some(Duration::ZERO));
        }
    }
}

/// The beginning of `bytes` that has at most one request line, which names the version of HTTP. A text that is full of
/// that name goes in 256 bytes at a time: each slice costs actix a round.
fn one_request(bytes: &[u8]) -> &[u8] {
    const VERSION: &[u8] = b"HTTP/1.";
    let second = bytes.windows(VERSION.len()).enumerate().filter(|(_, window)| *window == VERSION).nth(1);
    second.map_or(bytes, |(at, _)| &bytes[..at.max(256).min(bytes.len())])
}

/// Whether a body in chunks may end in these bytes: with an empty line (RFC 9112, section 7.1), which may have begun before them.
fn may_end_chunks(bytes: &[u8]) -> bool {
    matches!(bytes, [b'\r' | b'\n', ..]) || bytes.windows(3).any(|window| window == b"\n\r\n")
}

/// Whether the client has ended its half, although bytes before that end may be unread.
fn has_ended(stream: &TcpStream) -> bool {
    matches!(stream.ready(Interest::READABLE).now_or_never(), Some(Ok(ready)) if ready.is_read_closed())
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, control, has_given, turn } = self.get_mut();
        control.spare_if_asked(stream.get_ref());
        control.require_open(cx)?;
        let is_unparsed = std::mem::take(has_given);
        let bytes = ready!(Pin::new(&mut *stream).poll_fill_buf(cx))?;
        control.may_be_spared.set(false);
        if bytes.is_empty() {
            control.has_ended.notify_one();
            return Poll::Ready(Ok(()));
        }
        if is_unparsed || !control.may_read() {
            if has_ended(stream.get_ref()) {
                control.has_ended.notify_one();
            }
            control.holds_back.set(true);
            control.resume();
            return Poll::Pending;
        }
        // After an early answer actix reads the rest of a body without a pause. And a head that goes in many slices would have one in
        // each round.
        let is_sliced = control.head_bytes.get() > 0 && one_request(bytes).len() < bytes.len();
        if control.head_bytes.get() >= MAX_HEAD || is_sliced {
            let _ = ready!(Pin::new(turn.get_or_insert_with(|| control.turns.take())).poll(cx));
            *turn = None;
        }
        let count = match control.demand.get() {
            Demand::Body(owed @ 1..) => bytes.len().min(owed),
            _ => one_request(bytes).len(),
        }
        .min(buffer.remaining());
        // No head has a NUL, so actix answers 400. After an early answer these bytes are the rest of a body, which it drops anyway.
        buffer.put_slice(if control.head_bytes.get() < MAX_HEAD { &bytes[..count] } else { b"\0" });
        match control.demand.get() {
            Demand::Head => control.head_bytes.update(|before| before + count),
            Demand::Body(owed) if owed > count => control.demand.set(Demand::Body(owed - count)),
            Demand::Chunks(most) if most > count && !may_end_chunks(&bytes[..count]) => {
                control.demand.set(Demand::Chunks(most - count));
            }
            Demand::Body(_) | Demand::Chunks(_) | Demand::Nothing => control.demand.set(Demand::Nothing),
        }
        Pin::new(stream).consume(count);
        control.sent_at.update(|before| Instant::now().checked_sub(control.waited.get()).unwrap_or(before));
        *has_given = control.demand.get() == Demand::Head;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.control.require_open(cx)?;
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.control.is_blocked.set(written.is_pending());
        self.control.resume();
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
