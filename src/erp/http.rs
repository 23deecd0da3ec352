//! The HTTP client of the gateways, and of the questions to shops: one request is one request. It follows no redirect, uses no
//! proxy, keeps no connection, and tries nothing twice.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{CONTENT_TYPE, DATE, HeaderMap, RETRY_AFTER};
use tokio_rustls::TlsConnector;
use url::Url;

use super::Failure;
use crate::config::Secrets;
use crate::connection::deadline::answer_by;
use crate::connection::{Connection, address, dial};
use crate::db;

mod exchange;

pub(super) use exchange::Request;

/// The most time until a connection stands, name and TLS included. A resolver asks its second server only after five seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(7);

/// A 503 that takes so long may be the time-out of a proxy, behind which the receiver goes on.
const GIVES_UP_AFTER: Duration = Duration::from_secs(5);

/// The most bytes of an answer that are read. An ERP's answer is a name and perhaps a sentence.
const MAX_ANSWER: usize = 64 * 1024;

/// What it takes to reach an ERP by HTTP: the client, shared by all gateways that speak it, and the secrets.
#[allow(missing_debug_implementations, reason = "it holds secrets")]
pub struct Access {
    pub(crate) client: Client,
    pub(super) secrets: Secrets,
}

impl Access {
    /// The URL of a connection, checked, and its secret behind the name of the variable that holds it.
    pub(crate) fn of<'a>(&'a self, connection: &'a Connection) -> Result<(Url, (&'a str, &'a str)), Failure> {
        let wrong = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = connection.url.as_deref().ok_or_else(|| wrong("the connection has no URL"))?;
        let name = connection.secret_name.as_deref().ok_or_else(|| wrong("the connection has no secret"))?;
        let secret = self.secrets.get(name).ok_or_else(|| wrong(&format!("the variable {name} is not set")))?;
        Ok((self.client.check(url)?, (name, secret)))
    }
}

/// The client.
#[derive(Clone)]
pub(crate) struct Client {
    tls: TlsConnector,
    timeout: Duration,
    allow_private: bool,
    /// What the name has led to. `None`: each request asks.
    addresses: Option<Arc<OnceLock<Vec<SocketAddr>>>>,
}

/// An answer, read to its end.
#[derive(Default)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
    /// How long it took, once the connection stood.
    pub(crate) took: Duration,
}

impl Answer {
    /// When it was made, by the clock of the other side (RFC 9110, section 6.6.1).
    pub(crate) fn date(&self) -> Option<db::Timestamp> {
        read_date(self.headers.get(DATE)?.to_str().ok()?)
    }

    /// Whether a 503 may be that of a proxy that has passed the request on, and got no answer. Most proxies say 502 or 504 then.
    pub(crate) fn may_have_got_through(&self) -> bool {
        // Of Envoy, and so of Istio; of Apache; of Varnish; of Fastly, twice; of Heroku.
        const LOST: [&str; 6] = [
            "reset before headers",
            "maintenance downtime or capacity",
            "backend fetch failed",
            "backend read error",
            "first byte timeout",
            "application-error.html",
        ];
        // Of Envoy; the last one is of HAProxy. They are whole phrases: the style sheet of any page may have "overflow".
        const UNSENT: [&str; 6] = [
            "reset reason: connection failure",
            "reset reason: local connection failure",
            "reset reason: remote connection failure",
            "reset reason: connection timeout",
            "reset reason: overflow",
            "no server is available to handle this request",
        ];
        let body = self.body.to_lowercase();
        let says = |words: &[&str]| words.iter().any(|words| body.contains(words));
        // Envoy tells only of its last try. Another Envoy before it adds this header, and may have tried before.
        let may_be_repeated = says(&["retried"]) || self.headers.contains_key("x-envoy-upstream-service-time");
        let has_waited = self.took >= GIVES_UP_AFTER && self.headers.get(RETRY_AFTER).is_none_or(|wish| wish == "0");
        (has_waited || says(&LOST)) && (may_be_repeated || !says(&UNSENT))
    }

    /// Whether it is an HTML page. No ERP answers a program with one: it comes from a login, a maintenance notice or a firewall
    /// before the ERP. The type alone proves nothing, because PHP sends `text/html` with every text. To a program, Cloudflare sends its
    /// error pages as one line, such as `error code: 1001`.
    pub(super) fn is_page(&self) -> bool {
        let body = self.body.trim_start_matches(|char: char| char == '\u{feff}' || char.is_ascii_whitespace());
        let begins_with = |tag: &str| body.get(..tag.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(tag));
        let named = self.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let named = named.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let says_html = ["text/html", "application/xhtml+xml"].contains(&named.as_str());
        let is_of_cloudflare = (body.trim_end().strip_prefix("error code: 1"))
            .is_some_and(|rest| rest.len() == 3 && rest.bytes().all(|digit| digit.is_ascii_digit()));
        is_of_cloudflare || (says_html && begins_with("<")) || begins_with("<!doctype html") || begins_with("<html")
    }
}

/// Checks at the start that TLS can work. The error says what to do.
pub fn require_root_certificates() -> Result<(), &'static str> {
    dial::encryption()
        .map(drop)
        .map_err(|_| "the system has no root certificates; install ca-certificates, or set SSL_CERT_FILE")
}

impl Client {
    pub(crate) fn new(timeout: Duration, allow_private: bool) -> Client {
        let mut tls = dial::encryption().expect("the system has root certificates; if not, install ca-certificates");
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Client { tls: Arc::new(tls).into(), timeout, allow_private, addresses: None }
    }

    /// A client that resolves the name once, for the requests of one attempt to one host. While the first name server is silent, each
    /// question takes five seconds, and an attempt has a dozen requests.
    pub(crate) fn for_one_host(&self) -> Client {
        Client { addresses: Some(Arc::default()), ..self.clone() }
    }

    /// Checks the address of a connection.
    pub(crate) fn check(&self, url: &str) -> Result<Url, Failure> {
        let misconfigured = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = Url::parse(url).map_err(|_| misconfigured("the URL of the connection cannot be read"))?;
        let allowed = url.scheme() == "https" || (self.allow_private && url.scheme() == "http");
        if !allowed {
            return Err(misconfigured(
                "the URL has to begin with https://; http:// is for ORDERS_ERP_ALLOW_PRIVATE=on",
            ));
        }
        address::host(&url, self.allow_private)?;
        Ok(url)
    }

    /// Sends a request and reads the answer. A failure says whether the ERP may have got it.
    pub(super) async fn send(&self, request: Request) -> Result<Answer, Failure> {
        self.send_up_to(request, MAX_ANSWER).await
    }

    /// Sends a request with a key of WooCommerce, and perhaps with JSON. Some hosts take the `Authorization` header away: then the key goes
    /// into the address, which HTTPS hides. A request that was answered 401 has done nothing.
    pub(crate) async fn send_with_consumer_key(
        &self,
        (method, mut url, json): (&str, Url, Option<String>),
        (key, secret): (&str, &str),
        most: usize,
    ) -> Result<Answer, Failure> {
        let request = |url: Url| {
            let request = Request::new(method, url);
            match &json {
                Some(json) => request.header("content-type", "application/json").body(json.clone()),
                None => request,
            }
        };
        let basic = format!("Basic {}", STANDARD.encode(format!("{key}:{secret}")));
        let answer = self.send_up_to(request(url.clone()).header("authorization", basic), most).await?;
        if answer.status != 401 {
            return Ok(answer);
        }
        url.query_pairs_mut().append_pair("consumer_key", key).append_pair("consumer_secret", secret);
        let mut answer = self.send_up_to(request(url), most).await?;
        if !(200..300).contains(&answer.status) {
            // An error page may quote the address, and its words go into logs and operations.
            answer.body = answer.body.replace(secret, "…");
        }
        Ok(answer)
    }

    /// As [`Client::send`], for answers of up to `most` bytes.
    pub(super) async fn send_up_to(&self, request: Request, most: usize) -> Result<Answer, Failure> {
        let (timeout, url) = (request.timeout.unwrap_or(self.timeout), request.url.clone());
        let (until, takes_a_late_answer) = (Instant::now() + timeout, request.takes_a_late_answer);
        let request = request.build()?;
        let work = Box::pin(async {
            // A connection that does not come about must be known for that, before the whole time is over.
            let connect = exchange::connect(self, &url, until);
            let stream = tokio::time::timeout(CONNECT_TIMEOUT.min(self.timeout / 2), connect).await;
            let stream = stream.unwrap_or_else(|_| Err(exchange::no_connection()))?;
            // A timer fires only after what is ready. If this process was frozen, another one may have sent the message by now.
            if Instant::now() >= until {
                return Err(exchange::no_connection());
            }
            let sent = Instant::now();
            exchange::exchange(stream, request, most).await.map(|answer| Answer { took: sent.elapsed(), ..answer })
        });
        let answer = if takes_a_late_answer {
            answer_by(until, work).await
        } else {
            tokio::time::timeout_at(until.into(), work).await
        };
        answer.unwrap_or_else(|_| Err(no_answer()))
    }
}

/// The time is over, and the request may have arrived.
pub(crate) fn no_answer() -> Failure {
    Failure::Unknown("the ERP did not answer in time".to_owned())
}

/// A step before the sale is sent, or a question, has made no sale, whatever became of it.
pub(crate) fn nothing_changed(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown(detail) => Failure::NotDelivered(detail),
        known => known,
    }
}

/// The key of an ERP as a header carries it: a token (RFC 6750, section 2.1).
pub(super) fn bearer_key((name, key): (&str, &str), erp: &str) -> Result<String, Failure> {
    let key = key.trim();
    if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::Misconfigured(format!(
            "{name} holds no key of {erp}'s: it is one word of ASCII characters, and not empty"
        )));
    }
    Ok(key.to_owned())
}

/// What `Retry-After` asks for (RFC 9110, section 10.2.3): seconds, or a date. What is neither is as good as absent; a date
/// that is past means now.
pub fn retry_after(headers: &HeaderMap, now: db::Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        // More seconds than fit are very many.
        return Some(Duration::from_secs(text.parse().unwrap_or(u64::from(u32::MAX))));
    }
    Some((read_date(text)? - now).to_std().unwrap_or_default())
}

fn read_date(text: &str) -> Option<db::Timestamp> {
    Some(chrono::DateTime::parse_from_rfc2822(text).ok()?.naive_utc())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};

    use super::{Answer, Client, Request, retry_after};
    use crate::erp::Failure;

    fn read(value: &'static str) -> Option<u64> {
        let now = chrono::NaiveDate::from_ymd_opt(2026, 3, 2).and_then(|day| day.and_hms_opt(8, 0, 0)).expect("a date");
        let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(value))]);
        retry_after(&headers, now).map(|wait| wait.as_secs())
    }

    #[test]
    fn retry_after_is_read_in_all_its_forms_and_rubbish_is_not() {
        assert_eq!(read("0"), Some(0));
        assert_eq!(read(" 120 "), Some(120));
        assert_eq!(read("99999999999999999999999"), Some(u64::from(u32::MAX)));
        assert_eq!(read("Mon, 02 Mar 2026 08:01:30 GMT"), Some(90));
        assert_eq!(read("Mon, 02 Mar 2026 07:00:00 GMT"), Some(0));
        for rubbish in ["", "soon", "-5", "1.5", "Mon, 99 Mar 2026 08:01:30 GMT"] {
            assert_eq!(read(rubbish), None, "{rubbish}");
        }
    }

    #[test]
    fn a_503_proves_nothing_where_a_proxy_has_waited_or_lost_the_answer() {
        let envoy =
            |reason| format!("upstream connect error or disconnect/reset before headers. reset reason: {reason}");
        for (body, seconds, wish, is_unknown) in [
            (String::new(), 4, None, false),
            (String::new(), 30, None, true),
            (String::new(), 30, Some("9"), false),
            (String::new(), 30, Some("0"), true),
            ("No server is available to handle this request.".to_owned(), 20, None, false),
            ("unable to service your request due to maintenance downtime or capacity".to_owned(), 0, None, true),
            (
                envoy("remote connection failure").replace("reset reason", "retried and the latest reset reason"),
                0,
                None,
                true,
            ),
            ("no healthy upstream".to_owned(), 0, None, false),
            (envoy("connection termination"), 0, None, true),
            (envoy("remote connection failure"), 0, None, false),
            (envoy("connection timeout"), 10, None, false),
            (envoy("overflow"), 0, None, false),
            ("<style>html { overflow: hidden }</style><iframe src=application-error.html>".to_owned(), 0, None, true),
            ("connection timeout".to_owned(), 30, None, true),
            ("<title>503 Backend fetch failed</title>".to_owned(), 0, Some("5"), true),
        ] {
            let headers = wish.map(|wish| (RETRY_AFTER, wish.parse().unwrap())).into_iter().collect();
            let answer = Answer { status: 503, headers, body, took: Duration::from_secs(seconds) };
            assert_eq!(answer.may_have_got_through(), is_unknown, "{} after {seconds} s", answer.body);
        }
        let headers = [("x-envoy-upstream-service-time".parse().unwrap(), 3.into())].into_iter().collect();
        let of_two = Answer { status: 503, headers, body: envoy("connection failure"), took: Duration::ZERO };
        assert!(of_two.may_have_got_through());
    }

    #[test]
    fn a_page_is_known_by_how_it_begins_and_never_by_its_type_alone() {
        let is_page = |kind: Option<&'static str>, body: &str| {
            let headers = kind.map(|kind| (CONTENT_TYPE, HeaderValue::from_static(kind)));
            Answer { status: 200, headers: headers.into_iter().collect(), body: body.to_owned(), ..Answer::default() }
                .is_page()
        };
        let html = Some("Text/HTML; charset=utf-8");
        for (kind, body) in [
            (html, "<!-- a notice --><center>Back soon</center>"),
            (html, "\u{feff}\r\n <html><body>Log in</body></html>"),
            (Some("application/xhtml+xml"), "<?xml version=\"1.0\"?><html/>"),
            (None, "\n<!DOCTYPE HTML><title>Back soon</title>"),
            (Some("application/json"), "<HTML lang=sk>"),
            (Some("text/plain"), "error code: 1001"),
        ] {
            assert!(is_page(kind, body), "{kind:?} {body:?}");
        }
        for (kind, body) in [
            (html, ""),
            (html, "OK"),
            (html, r#"{"erpReference":"SO-1"}"#),
            (None, "OK"),
            (None, "<"),
            (None, "error code: 1062, duplicate entry"),
            (Some("application/xml"), "<order><number>SO-1</number></order>"),
            (Some("text/plain"), "Ľ<html>"),
        ] {
            assert!(!is_page(kind, body), "{kind:?} {body:?}");
        }
    }

    #[tokio::test]
    async fn a_process_that_was_frozen_while_it_connected_sends_nothing() {
        let (erp, timeout) = (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), Duration::from_secs(2));
        let url = format!("http://{}/", erp.local_addr().unwrap()).parse().unwrap();
        let freeze = async {
            let _connection = erp.accept().await.unwrap();
            #[expect(clippy::disallowed_methods, reason = "it is the freeze")]
            std::thread::sleep(timeout);
            std::future::pending().await
        };
        let client = Client::new(timeout, true);
        let sent = tokio::select! {
            biased;
            never = freeze => never,
            sent = client.send(Request::new("POST", url)) => sent,
        };
        assert!(matches!(sent, Err(Failure::NotDelivered(_))));
    }

    #[actix_web::test]
    async fn a_private_target_is_refused_by_address_and_by_name() {
        let client = Client::new(Duration::from_secs(5), false);
        for url in
            ["https://127.0.0.1/x", "https://[::1]/x", "https://169.254.169.254/", "http://example.com/", "ftp://a.b/"]
        {
            assert!(matches!(client.check(url), Err(Failure::Misconfigured(_))), "{url}");
        }
        // The name passes the first check and is refused when it is resolved, before a connection is made.
        let url = client.check("https://localhost/x").expect("a name is checked later");
        let Err(Failure::Unreachable(text)) = client.send(Request::new("GET", url)).await else {
            panic!("it was connected to")
        };
        assert!(text.contains("'localhost' is in a private network"), "{text}");
        let url = client.check("https://no-such-host.invalid/").expect("a name is checked later");
        let Err(Failure::Unreachable(text)) = client.send(Request::new("GET", url)).await else {
            panic!("it was connected to")
        };
        assert!(text.contains("cannot be resolved"), "{text}");
    }
}
