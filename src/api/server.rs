//! The HTTP server: actix, on the sockets with limits of `socket`. actix's own `HttpServer` takes no sockets of another type.

use std::cell::LazyCell;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::time::Duration;

use actix_http::HttpService;
use actix_http::error::DispatchError;
use actix_server::ServerBuilder;
use actix_service::{ServiceFactory, ServiceFactoryExt, fn_service, map_config};
use actix_web::body::MessageBody;
use actix_web::dev::{AppConfig, Server, ServiceRequest, ServiceResponse};
use actix_web::http::Method;
use actix_web::http::header::UPGRADE;
use actix_web::middleware::{Next, from_fn};
use actix_web::{App, Error, HttpRequest, HttpResponse};
use futures_util::future::poll_immediate;
use socket2::SockRef;
use tokio::task::JoinSet;

pub use super::socket::Patience;
use super::socket::{Control, Demand, Socket, Sockets};
use super::{outgoing, unread};
use crate::share::{CLIENT_REPEATS, Share};
use crate::shop;

/// The most bytes of a query, and of a path: a little more than RFC 9110, section 4.1, asks for a whole URI.
const MAX_QUERY: usize = 8 * 1024;

/// The most entries of all lists in a head together: cookies, entity tags, media types, parameters. Each costs the worker time.
const MAX_ENTRIES: usize = 500;

/// The connections that the system keeps until the server accepts them.
const BACKLOG: i32 = 1024;

/// Makes `server` serve `app` at an address. Returns it with the port that was really taken.
pub fn listen<T>(
    server: ServerBuilder,
    address: SocketAddr,
    patience: Patience,
    app: impl Fn() -> App<T> + Clone + Send + 'static,
) -> io::Result<(Server, SocketAddr)>
where
    T: ServiceFactory<ServiceRequest, Config = (), Response = ServiceResponse, Error = Error, InitError = ()> + 'static,
{
    let listener = TcpListener::bind(address)?;
    SockRef::from(&listener).listen(BACKLOG)?;
    let (address, stop) = (listener.local_addr()?, server.graceful_shutdown_signal());
    let server = server.listen(address.to_string(), listener, move || {
        let stop = stop.clone();
        let stopped = move || {
            let stop = stop.clone();
            async move { stop.notified().await }
        };
        let http = HttpService::build()
            .graceful_shutdown_signal(stopped.clone())
            // `Sockets` has the limit for heads. actix counts its own from a cached clock, which is late on a busy worker.
            .client_request_timeout(Duration::ZERO)
            // See `unread` for why it is no less.
            .client_disconnect_timeout(Duration::from_secs(1))
            .h1_write_buffer_size(outgoing::PIECE)
            .on_connect_ext(|socket: &Socket, data| drop(data.insert(Rc::clone(&socket.control))))
            .h1(map_config(app().wrap(from_fn(unread::middleware)).wrap(from_fn(answer)), |()| AppConfig::default()));
        // The runtime of the worker is there with its first connection.
        let sockets = Rc::new(LazyCell::new(move || {
            let sockets = Rc::new(Sockets::new(patience));
            actix_web::rt::spawn(Rc::clone(&sockets).watch(stopped()));
            sockets
        }));
        let accept = move |stream| std::future::ready(Ok::<_, DispatchError>((sockets.accept(stream), None)));
        fn_service(accept).and_then(http)
    })?;
    Ok((server.run(), address))
}

/// Lets the socket read the next request when this is dropped, with the end of an answer.
struct Answering(Rc<Control>);

impl Drop for Answering {
    fn drop(&mut self) {
        self.0.demand(Demand::Head);
        self.0.share.take();
    }
}

/// The socket of a request.
pub(super) fn control(request: &ServiceRequest) -> Rc<Control> {
    request.conn_data::<Rc<Control>>().cloned().expect("each socket shares its control")
}

/// Keeps the socket of a request from being closed for a new one, if its tenant has a `share` of the connections left.
pub(super) fn protect(request: &HttpRequest, share: Option<Share>) {
    if let Some(control) = request.conn_data::<Rc<Control>>() {
        control.protect(share);
    }
}

/// See [`Control::begin_body`].
pub(super) fn begin_body(request: &HttpRequest) -> Duration {
    request.conn_data::<Rc<Control>>().map_or(Duration::ZERO, |control| control.begin_body())
}

/// Ready when the client of a request has given up. Its work should then leave the lines. Else clients that time out and repeat fill them
/// with work that nobody waits for, long after an outage.
pub(super) async fn given_up(request: &HttpRequest) {
    match request.conn_data::<Rc<Control>>() {
        Some(control) => control.given_up().await,
        None => std::future::pending().await,
    }
}

/// The outermost middleware.
async fn answer(request: ServiceRequest, next: Next<impl MessageBody + 'static>) -> Result<ServiceResponse, Error> {
    let answering = Answering(control(&request));
    answering.0.demand(Demand::Nothing);
    if request.query_string().len().max(request.path().len()) > MAX_QUERY {
        let advice = format!("Send a path and a query of at most {MAX_QUERY} bytes each.");
        return Ok(request.into_response(HttpResponse::UriTooLong().force_close().body(advice)));
    }
    let lists =
        request.headers().iter().flat_map(|(_, value)| value.as_bytes()).chain(request.query_string().as_bytes());
    if lists.filter(|byte| b",;&".contains(byte)).count() > MAX_ENTRIES {
        let advice = format!("Send at most {MAX_ENTRIES} entries in the headers and the query together.");
        return Ok(request.into_response(HttpResponse::RequestHeaderFieldsTooLarge().force_close().body(advice)));
    }
    // With this header actix reads a body up to the end of the connection, whatever length the limits of a tenant have counted.
    if request.headers().get_all(UPGRADE).any(|to| to.as_bytes().trim_ascii().eq_ignore_ascii_case(b"websocket")) {
        let advice = "This service has no WebSocket. Leave the header 'Upgrade' out.";
        return Ok(request.into_response(HttpResponse::BadRequest().force_close().body(advice)));
    }
    // A command ends itself. What a person has asked for goes on, and so does a webhook: no shop repeats one.
    let only_reads = request.method() == Method::GET;
    let client_repeats = !request.path().starts_with(shop::ADDRESS);
    let in_turn = async {
        let response =
            on_its_own(CLIENT_REPEATS.scope(client_repeats, async move { next.call(request).await })).await??;
        let turns = answering.0.share.borrow().is_none().then(|| answering.0.turns.clone());
        if let Some(turns) = &turns {
            let _ = turns.take().await;
        }
        Ok::<_, Error>((response, turns))
    };
    let (response, turns) = tokio::select! {
        answered = in_turn => answered?,
        error = answering.0.closed() => return Err(error.into()),
        () = answering.0.given_up(), if only_reads => {
            answering.0.close();
            return Err(answering.0.closed().await.into());
        }
    };
    Ok(response.map_body(|_, body| outgoing::held(outgoing::in_pieces(body.boxed(), turns), answering)))
}

/// Runs a handler that has to wait as a task of its own, until this is dropped. A client can bring actix to where it never polls the
/// handler again. That one would keep what it holds, such as a lock or a share that all strangers need.
async fn on_its_own<T: 'static>(handler: impl Future<Output = T> + 'static) -> io::Result<T> {
    let mut handler = Box::pin(handler);
    if let Some(answer) = poll_immediate(&mut handler).await {
        return Ok(answer);
    }
    let mut task = JoinSet::new();
    task.spawn_local(handler);
    Ok(task.join_next().await.expect("it has one task")?)
}

#[cfg(test)]
mod tests;
