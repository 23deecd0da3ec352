//! A conversation with a mail server, step by step, so that it is known how far it got: only what is lost after the whole mail
//! was sent leaves a doubt (RFC 5321, section 4.2.5). It connects only to addresses that were checked.

use std::error::Error as _;
use std::future::Future;
use std::io;
use std::iter::successors;
use std::sync::Arc;
use std::time::{Duration, Instant};

use connector::address;
use connector::deadline::answer_by;
use connector::outcome::{Failure, shortened};
use connector::socket::{self, Socket};
use connector::{Secrets, Settings};
use lettre::message::Mailbox;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailParameter};
use lettre::transport::smtp::{Error, response::Response};
use lettre::{Address, Message};
use model::email;
use model::json::{self, Json};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use url::Url;

use super::bounded::Bounded;
use super::{Letter, redact};

/// Covers DNS and TCP. A resolver falls back to its second server only after five seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long we wait to be seen off. It changes nothing any more.
const FAREWELL: Duration = Duration::from_secs(1);

/// The codes of RFC 3463 for a mailbox that is not there, or does not take the mail. Its quota or limit is none of ours.
const OF_THE_MAILBOX: [&str; 7] = ["5.1.1", "5.1.2", "5.1.3", "5.2.1", "5.2.2", "5.2.3", "5.3.4"];

/// Who mails come from: what `mail set` asks for beside the address of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender<'a> {
    /// The address, with or without a name before it.
    pub from: &'a str,
    /// Under which name we log in; `None` where the server wants no login.
    pub user: Option<&'a str>,
}

impl Sender<'_> {
    /// The options of a connection with this sender: a JSON object.
    #[must_use]
    pub fn options(&self) -> String {
        match self.user {
            Some(user) => Json::object([("from", self.from.into()), ("user", user.into())]),
            None => Json::object([("from", self.from.into())]),
        }
        .to_string()
    }
}

/// The mail server of one tenant.
#[allow(missing_debug_implementations, reason = "it holds a secret")]
pub struct Smtp {
    host: String,
    port: u16,
    encryption: Encryption,
    allow_private: bool,
    login: Option<Credentials>,
    from: Mailbox,
}

/// When a connection becomes encrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encryption {
    /// From the first byte (`smtps`, RFC 8314).
    Always,
    /// By STARTTLS, before anything of ours is said (`smtp`, RFC 3207).
    Upgraded,
}

/// How far a conversation was.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The greeting, encryption, the login and the sender: nothing that a single mail can change.
    Entrance,
    /// The recipient.
    Recipient,
    /// The question whether the mail may come. The server has taken the recipient, and has not seen the mail.
    Data,
    /// The mail itself, to its last dot, and the answer to it.
    Content,
}

impl Smtp {
    pub(super) fn open(settings: Settings<'_>, secrets: &Secrets, allow_private: bool) -> Result<Smtp, Failure> {
        let wrong = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = settings.url.and_then(|url| Url::parse(url).ok());
        let url = url.ok_or_else(|| wrong("the mail server's URL has to be like smtp://mail.shop.example:587"))?;
        let (encryption, port) = match url.scheme() {
            "smtps" => (Encryption::Always, 465),
            "smtp" => (Encryption::Upgraded, 587),
            _ => return Err(wrong("the mail server's URL has to begin with smtps:// or smtp://")),
        };
        let host = address::host(&url, allow_private)?;
        if url.query().is_some() || !matches!(url.path(), "" | "/") {
            return Err(wrong("the mail server's URL holds a host and a port only"));
        }
        let options = json::parse(settings.options.as_bytes()).ok();
        let option = |name: &str| options.as_ref().and_then(|options| options.text(name));
        let from = option("from").and_then(|from| from.parse().ok()).and_then(|from: Mailbox| {
            Some(Mailbox { email: email::in_ascii(from.email.as_ref()).parse().ok()?, ..from })
        });
        Ok(Smtp {
            host,
            port: url.port().unwrap_or(port),
            encryption,
            allow_private,
            login: login(option("user"), settings.secret_name, secrets)?,
            from: from.ok_or_else(|| wrong("--from has to be an address, such as 'Shop <orders@shop.example>'"))?,
        })
    }

    pub(super) async fn send(
        &self,
        letter: &Letter,
        until: Instant,
        before_content: impl FnOnce(),
    ) -> Result<(), Failure> {
        let mail = letter.compose(&self.from)?;
        let mut connection = in_time(until, self.ask(letter, &mail, until)).await?;
        before_content();
        let taken = answer_by(until, connection.message(&mail.formatted())).await;
        let taken = match taken {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.failure(&error, Stage::Content, Some(letter.recipient()))),
            Err(_) => {
                Err(Failure::Unknown("the mail server did not answer in time after it was sent the mail".to_owned()))
            }
        };
        part(connection).await;
        taken
    }

    pub(super) async fn ping(&self, timeout: Duration) -> Result<String, Failure> {
        let entered = tokio::time::timeout(timeout, self.enter(Instant::now() + timeout)).await;
        let connection =
            entered.map_err(|_| Failure::NotDelivered("the mail server did not answer in time".to_owned()))??;
        let is_encrypted = self.encryption == Encryption::Always || connection.is_encrypted();
        let encrypted = if is_encrypted { "encrypted" } else { "not encrypted" };
        part(connection).await;
        Ok(format!("the mail server lets us in; the connection is {encrypted}"))
    }

    /// All that comes before the mail itself. Whatever goes wrong here, the mail was not sent.
    async fn ask(&self, letter: &Letter, mail: &Message, until: Instant) -> Result<AsyncSmtpConnection, Failure> {
        let mut connection = self.enter(until).await?;
        let asked = self.ask_on(&mut connection, letter, mail).await;
        match asked {
            Ok(()) => Ok(connection),
            Err(failure) => {
                part(connection).await;
                Err(failure)
            }
        }
    }

    async fn ask_on(&self, server: &mut AsyncSmtpConnection, letter: &Letter, mail: &Message) -> Result<(), Failure> {
        let recipient = letter.recipient();
        let envelope = mail.envelope();
        let ascii = envelope.from().into_iter().chain(envelope.to()).all(|address| address.to_string().is_ascii());
        let mut parameters = Vec::new();
        if !ascii {
            if !server.server_info().supports_feature(Extension::SmtpUtfEight) {
                let detail = "the mail server takes no address with other letters than ASCII (SMTPUTF8)";
                return Err(Failure::Refused(detail.to_owned()));
            }
            parameters.push(MailParameter::SmtpUtfEight);
        }
        let said = |stage, answer: Result<Response, Error>| match answer {
            Ok(_) => Ok(()),
            Err(error) => Err(self.failure(&error, stage, Some(recipient))),
        };
        said(Stage::Entrance, server.command(Mail::new(envelope.from().cloned(), parameters)).await)?;
        for address in envelope.to() {
            said(Stage::Recipient, server.command(Rcpt::new(address.clone(), Vec::new())).await)?;
        }
        let answer = server.command(Data).await;
        // Only 354 asks for the mail (RFC 5321, section 4.1.1.4). After any other the server would take its lines for commands.
        if let Ok(answer) = &answer
            && !answer.has_code(354)
        {
            let detail = format!("the mail server answered {} to DATA, where 354 asks for the mail", answer.code());
            return Err(Failure::NotDelivered(detail));
        }
        said(Stage::Data, answer)
    }

    /// A connection that is encrypted where it has to be, and logged in.
    async fn enter(&self, until: Instant) -> Result<AsyncSmtpConnection, Failure> {
        let fail = |error: Error| self.failure(&error, Stage::Entrance, None);
        let hello = ClientId::Domain(self.from.email.domain().to_owned());
        let stream = Box::new(self.connect(until).await?);
        let mut connection = AsyncSmtpConnection::connect_with_transport(stream, &hello).await.map_err(fail)?;
        if self.encryption == Encryption::Always {
            // Nothing is left to do.
        } else if connection.can_starttls() {
            let tls = TlsParameters::new_rustls(self.host.clone()).map_err(fail)?;
            connection.starttls(tls, &hello).await.map_err(|error| match fail(error) {
                // The server has seen no password yet, so to ask again soon locks no account.
                Failure::Unauthorized(detail) => Failure::Unreachable(detail),
                failure => failure,
            })?;
        } else if !self.allow_private {
            let detail = "the mail server offers no encryption (STARTTLS); \
                          without it mails are sent only with ORDERS_ERP_ALLOW_PRIVATE=on";
            return Err(Failure::Misconfigured(detail.to_owned()));
        }
        if let Some(login) = &self.login {
            let mechanisms = [Mechanism::Plain, Mechanism::Login];
            connection.auth(&mechanisms, login).await.map_err(|error| {
                // Nothing was answered where the server knows none of the mechanisms.
                let none_fits = error.is_client();
                if none_fits {
                    return Failure::Misconfigured("the mail server takes no login by name and password".to_owned());
                }
                fail(error)
            })?;
        }
        Ok(connection)
    }

    /// A connection on which the mail server can say only so much, encrypted where it has to be from its first byte.
    async fn connect(&self, until: Instant) -> Result<Bounded, Failure> {
        let connect = Socket::connect(&self.host, self.port, self.allow_private, until);
        let socket = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
        let socket = socket.map_err(|_| self.broken_off())??.ok_or_else(|| self.broken_off())?;
        let peer = socket.peer_addr().map_err(|_| self.broken_off())?;
        if self.encryption == Encryption::Upgraded {
            return Ok(Bounded::new(socket, peer));
        }
        let tls = socket::tls_config().map_err(|_| not_accepted())?;
        let name = ServerName::try_from(self.host.clone()).map_err(|_| not_accepted())?;
        match TlsConnector::from(Arc::new(tls)).connect(name, socket).await {
            Ok(stream) => Ok(Bounded::new(stream, peer)),
            Err(error) if is_invalid(&error) => Err(not_accepted()),
            Err(_) => Err(self.broken_off()),
        }
    }

    fn broken_off(&self) -> Failure {
        Failure::NotDelivered(format!("the connection to '{}' failed before the mail was sent", self.host))
    }

    /// What an error says about the mail: surely not taken, or perhaps taken.
    fn failure(&self, error: &Error, stage: Stage, recipient: Option<&Address>) -> Failure {
        let Some(code) = error.status() else {
            return self.silence(error, stage);
        };
        let words = error.source().map(ToString::to_string).unwrap_or_default();
        let words = recipient.map_or_else(|| words.clone(), |recipient| redact::without(&words, recipient));
        let detail = format!("the mail server answered {code}: {}", shortened(&words));
        // 530 and 535: the server wants a login, or another one (RFC 4954, section 6).
        let wants_login = ["530", "535"].contains(&code.to_string().as_str());
        match stage {
            _ if error.is_transient() => Failure::Unavailable { detail, retry_after: None },
            // "No service here", in place of a greeting (RFC 5321, section 3.1).
            Stage::Entrance if code.to_string() == "554" => Failure::Unreachable(detail),
            // It passes by itself, and to ask again locks no account.
            Stage::Entrance if !wants_login && is_about_us(&words) => Failure::Unreachable(detail),
            Stage::Entrance => Failure::Unauthorized(detail),
            _ if wants_login => Failure::Unauthorized(detail),
            Stage::Recipient if says(&words, &OF_THE_MAILBOX, &[]) || !is_about_us(&words) => Failure::Refused(detail),
            // All mails are made of the same templates. So behind the recipient, the fault is ours unless the server says otherwise.
            Stage::Data | Stage::Content if is_about_the_mail(&words) && !is_about_us(&words) => {
                Failure::Refused(detail)
            }
            Stage::Recipient | Stage::Data | Stage::Content => Failure::Unavailable { detail, retry_after: None },
        }
    }

    /// What an error means that is no answer.
    fn silence(&self, error: &Error, stage: Stage) -> Failure {
        if stage == Stage::Content {
            return Failure::Unknown("the connection ended before the mail server's answer to the mail".to_owned());
        }
        let mut causes = successors(error.source(), |cause: &&(dyn std::error::Error + 'static)| (*cause).source());
        if error.is_tls() || causes.any(|cause| cause.downcast_ref().is_some_and(is_invalid)) {
            return not_accepted();
        }
        self.broken_off()
    }
}

/// Whether a refusal is about the sender or the server. No mail is to blame, and none must be lost to it. The codes of RFC 3463 do not
/// tell a sender who is barred from a recipient who is, so these are the words of the common servers, too.
fn is_about_us(words: &str) -> bool {
    let known = [
        "sender",
        "sending",
        "quota",
        "limit",
        "throttl",
        "per hour",
        "try again later",
        "relay",
        "outgoing",
        "outbound",
        "helo",
        "client host",
        "ip address",
        "blocked using",
        "server error",
        "authentication required",
    ];
    says(words, &["5.1.7", "5.1.8", "5.3.1", "5.3.2", "5.3.5", "5.4.5"], &known)
}

/// Whether a refusal names the recipient or the content (RFC 3463, section 3: address, mailbox, size, content).
fn is_about_the_mail(words: &str) -> bool {
    says(
        words,
        &["5.1.", "5.2.", "5.3.4", "5.6."],
        &["recipient", "address", "mailbox", "spam", "virus", "content", "policy"],
    )
}

fn says(words: &str, codes: &[&str], known: &[&str]) -> bool {
    let words = words.to_lowercase();
    codes.iter().any(|code| words.starts_with(code)) || known.iter().any(|known| words.contains(known))
}

/// Whether the certificate or the TLS is at fault: rustls reports what it does not accept as invalid data.
fn is_invalid(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

fn not_accepted() -> Failure {
    Failure::Unreachable("the certificate or the TLS of the mail server is not accepted".to_owned())
}

fn login(user: Option<&str>, secret_name: Option<&str>, secrets: &Secrets) -> Result<Option<Credentials>, Failure> {
    let wrong = |text: String| Failure::Misconfigured(text);
    match (user, secret_name) {
        (None, None) => Ok(None),
        (Some(user), Some(_)) if user.is_empty() || user.contains(char::is_control) => {
            Err(wrong("--user is the name to log in with: one line, and not empty".to_owned()))
        }
        (Some(user), Some(name)) => match secrets.get(name) {
            None => Err(wrong(format!("the variable {name} is not set"))),
            Some("") => Err(wrong(format!("the variable {name} is empty"))),
            Some(secret) => Ok(Some(Credentials::new(user.to_owned(), secret.to_owned()))),
        },
        _ => Err(wrong("a login needs both --user and --secret-env".to_owned())),
    }
}

/// What comes before the mail, bounded by the time that there is for all of it.
async fn in_time<T>(until: Instant, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    match tokio::time::timeout_at(until.into(), work).await {
        // A timer fires only after what is ready. If this process was frozen, another one may have sent the mail by now.
        Ok(answered) if until.elapsed().is_zero() => answered,
        _ => Err(Failure::NotDelivered("the mail server did not answer in time, before the mail was sent".to_owned())),
    }
}

/// Sends QUIT (RFC 5321, section 4.1.1.10) and closes the connection, ignoring errors.
async fn part(mut connection: AsyncSmtpConnection) {
    let _ = tokio::time::timeout(FAREWELL, connection.abort()).await;
}
