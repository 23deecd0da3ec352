//! An SMTP session, command by command, so that the stage of a failure is known. Only a failure
//! while or after the content is sent has an unknown outcome (RFC 5321, section 4.2.5).

use std::error::Error as _;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use connector::deadline::await_response;
use connector::outcome::{Failure, shortened};
use connector::socket::{Endpoint, Socket};
use connector::{Redactor, Secrets, Settings, address, tls};
use lettre::message::Mailbox;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailParameter};
use lettre::transport::smtp::{Error, response::Response};
use lettre::{Address, Message};
use model::email;
use model::json::{self, Json};
use url::Url;

use super::bounded::Bounded;
use super::{Email, redact};

/// Covers DNS and TCP. A resolver falls back to its second server only after five seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for the reply to QUIT.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The RFC 3463 codes for a mailbox that is missing, full or disabled. Their texts may mention a
/// quota, but it is not ours.
const MAILBOX_CODES: [&str; 8] = [
    "5.1.1", "5.1.10", "5.1.2", "5.1.3", "5.2.1", "5.2.2", "5.2.3", "5.3.4",
];

/// What to do about a server that takes only OAuth tokens.
const NO_PASSWORDS: &str = "this server doesn't accept passwords for this account, and the service \
    can't sign in with OAuth; see 'order-service docs guides/mail.md#microsoft-365'";

/// The options of `mail set` that identify the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender<'a> {
    /// The From address, with an optional display name.
    pub from: &'a str,
    /// The login name, if the server requires one.
    pub user: Option<&'a str>,
}

impl Sender<'_> {
    /// The JSON object that the connection stores.
    #[must_use]
    pub fn options(&self) -> String {
        match self.user {
            Some(user) => Json::object([("from", self.from.into()), ("user", user.into())]),
            None => Json::object([("from", self.from.into())]),
        }
        .to_string()
    }
}

/// The settings of one tenant's mail server.
#[allow(missing_debug_implementations, reason = "it holds a secret")]
pub struct Smtp {
    host: String,
    port: u16,
    encryption: Encryption,
    allow_private: bool,
    login: Option<Credentials>,
    /// What to remove from the replies of the server.
    secrets: Secrets,
    from: Mailbox,
}

/// When TLS starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encryption {
    /// From the first byte (`smtps`, RFC 8314).
    Implicit,
    /// By STARTTLS, before the login (`smtp`, RFC 3207).
    StartTls,
}

/// The stage of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Greeting, TLS, login and MAIL FROM, which are the same for every mail.
    Setup,
    /// RCPT TO.
    Recipient,
    /// DATA: the recipient is accepted, and the content not yet sent.
    Data,
    /// The content up to the final dot, and the reply to it.
    Content,
}

impl Smtp {
    pub(super) fn open(
        settings: Settings<'_>,
        secrets: &Secrets,
        allow_private: bool,
    ) -> Result<Smtp, Failure> {
        let misconfigured = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = settings.url.and_then(|url| Url::parse(url).ok());
        let url = url.ok_or_else(|| {
            misconfigured("the mail server's URL must look like smtp://mail.shop.example:587")
        })?;
        let (encryption, port) = match url.scheme() {
            "smtps" => (Encryption::Implicit, 465),
            "smtp" => (Encryption::StartTls, 587),
            _ => {
                return Err(misconfigured(
                    "the mail server's URL must start with smtps:// or smtp://",
                ));
            }
        };
        let host = address::host(&url, allow_private)?;
        if url.query().is_some() || !matches!(url.path(), "" | "/") {
            return Err(misconfigured(
                "the mail server's URL may contain only a host and a port",
            ));
        }
        let options = json::parse(settings.options.as_bytes()).ok();
        let option = |name: &str| options.as_ref().and_then(|options| options.text(name));
        let from = option("from")
            .and_then(|from| from.parse().ok())
            .and_then(|from: Mailbox| {
                Some(Mailbox {
                    email: email::in_ascii(from.email.as_ref()).parse().ok()?,
                    ..from
                })
            });
        Ok(Smtp {
            host,
            port: url.port().unwrap_or(port),
            encryption,
            allow_private,
            login: login(option("user"), settings.secret_name, secrets)?,
            secrets: secrets.clone(),
            from: from.ok_or_else(|| {
                misconfigured(
                    "--from must be an email address, such as 'Shop <orders@shop.example>'",
                )
            })?,
        })
    }

    pub(super) async fn send(
        &self,
        email: &Email,
        until: Instant,
        before_content: impl FnOnce(),
    ) -> Result<(), Failure> {
        let mail = email.compose(&self.from)?;
        let mut connection = before_deadline(until, self.begin_mail(email, &mail, until)).await?;
        before_content();
        let accepted = await_response(until, connection.message(&mail.formatted())).await;
        let accepted = match accepted {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.failure(&error, Stage::Content, Some(email.recipient()))),
            Err(_) => Err(Failure::Unknown(
                "the mail server did not respond in time after the email was sent".to_owned(),
            )),
        };
        quit(connection).await;
        accepted
    }

    pub(super) async fn ping(&self, timeout: Duration) -> Result<String, Failure> {
        let opened =
            tokio::time::timeout(timeout, self.open_session(Instant::now() + timeout)).await;
        let connection = opened.map_err(|_| {
            Failure::NotDelivered("the mail server did not respond in time".to_owned())
        })??;
        let is_encrypted = self.encryption == Encryption::Implicit || connection.is_encrypted();
        let encrypted = if is_encrypted {
            "encrypted"
        } else {
            "not encrypted"
        };
        quit(connection).await;
        Ok(format!(
            "the mail server is reachable; the connection is {encrypted}"
        ))
    }

    /// Everything before the content. On failure the mail was not sent.
    async fn begin_mail(
        &self,
        email: &Email,
        mail: &Message,
        until: Instant,
    ) -> Result<AsyncSmtpConnection, Failure> {
        let mut connection = self.open_session(until).await?;
        let begun = self.send_envelope(&mut connection, email, mail).await;
        match begun {
            Ok(()) => Ok(connection),
            Err(failure) => {
                quit(connection).await;
                Err(failure)
            }
        }
    }

    async fn send_envelope(
        &self,
        server: &mut AsyncSmtpConnection,
        email: &Email,
        mail: &Message,
    ) -> Result<(), Failure> {
        let recipient = email.recipient();
        let envelope = mail.envelope();
        let ascii = envelope
            .from()
            .into_iter()
            .chain(envelope.to())
            .all(|address| address.to_string().is_ascii());
        let mut parameters = Vec::new();
        if !ascii {
            if !server
                .server_info()
                .supports_feature(Extension::SmtpUtfEight)
            {
                let detail = "the mail server does not support non-ASCII addresses (SMTPUTF8)";
                return Err(Failure::Rejected(detail.to_owned()));
            }
            parameters.push(MailParameter::SmtpUtfEight);
        }
        let check = |stage, reply: Result<Response, Error>| match reply {
            Ok(_) => Ok(()),
            Err(error) => Err(self.failure(&error, stage, Some(recipient))),
        };
        check(
            Stage::Setup,
            server
                .command(Mail::new(envelope.from().cloned(), parameters))
                .await,
        )?;
        for address in envelope.to() {
            check(
                Stage::Recipient,
                server.command(Rcpt::new(address.clone(), Vec::new())).await,
            )?;
        }
        let reply = server.command(Data).await;
        // After any reply but 354 the server would read the content as commands (RFC 5321, section
        // 4.1.1.4).
        if let Ok(reply) = &reply
            && !reply.has_code(354)
        {
            let detail = format!(
                "the mail server replied {} to DATA instead of 354",
                reply.code()
            );
            return Err(Failure::NotDelivered(detail));
        }
        check(Stage::Data, reply)
    }

    /// Connects, starts TLS as required, and logs in.
    async fn open_session(&self, until: Instant) -> Result<AsyncSmtpConnection, Failure> {
        let fail = |error: Error| self.failure(&error, Stage::Setup, None);
        let hello = ClientId::Domain(self.from.email.domain().to_owned());
        let stream = Box::new(self.connect(until).await?);
        let mut connection = AsyncSmtpConnection::connect_with_transport(stream, &hello)
            .await
            .map_err(fail)?;
        if self.encryption == Encryption::Implicit {
            // Already encrypted.
        } else if connection.can_starttls() {
            let tls = TlsParameters::new_rustls(self.host.clone()).map_err(fail)?;
            connection
                .starttls(tls, &hello)
                .await
                .map_err(|error| match fail(error) {
                    // No password was sent yet, so an early retry cannot lock the account.
                    Failure::Unauthorized(detail) => Failure::Unreachable(detail),
                    failure => failure,
                })?;
        } else if !self.allow_private {
            let detail = "the mail server offers no encryption (STARTTLS); sending without it \
                          requires --allow-private";
            return Err(Failure::Misconfigured(detail.to_owned()));
        }
        if let Some(login) = &self.login {
            let mechanisms = [Mechanism::Plain, Mechanism::Login];
            connection.auth(&mechanisms, login).await.map_err(|error| {
                // A client error means that the server offers none of these mechanisms.
                let none_fits = error.is_client();
                if none_fits {
                    return Failure::Misconfigured(format!(
                        "the mail server supports neither PLAIN nor LOGIN authentication: \
                         {NO_PASSWORDS}"
                    ));
                }
                fail(error)
            })?;
        }
        Ok(connection)
    }

    /// Opens a size-limited connection, with implicit TLS if configured.
    async fn connect(&self, until: Instant) -> Result<Bounded, Failure> {
        let server = self.endpoint();
        let connect = Socket::connect(server, self.allow_private, until);
        let socket = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
        let socket = socket.map_err(|_| server.not_connected(io::ErrorKind::TimedOut))??;
        let peer = socket.peer_addr().map_err(|_| self.connection_failed())?;
        if self.encryption == Encryption::StartTls {
            return Ok(Bounded::new(socket, peer));
        }

        let config =
            tls::client_config().map_err(|error| Failure::Unreachable(error.to_string()))?;
        let stream = tls::handshake(&Arc::new(config).into(), server, socket).await?;
        Ok(Bounded::new(stream, peer))
    }

    fn endpoint(&self) -> Endpoint<'_> {
        Endpoint {
            role: "the mail server",
            host: &self.host,
            port: self.port,
        }
    }

    fn connection_failed(&self) -> Failure {
        Failure::NotDelivered(format!(
            "the connection to {} failed before the email was sent",
            self.endpoint()
        ))
    }

    /// Classifies an error by its reply code and the stage of the session.
    fn failure(&self, error: &Error, stage: Stage, recipient: Option<&Address>) -> Failure {
        let Some(code) = error.status() else {
            return self.transport_failure(error, stage);
        };
        let text = error.source().map_or_default(ToString::to_string);
        let text = Redactor::new(&self.secrets).redact(&text);
        let text = recipient.map_or_else(
            || text.clone(),
            |recipient| redact::without(&text, recipient),
        );
        let detail = format!("the mail server replied {code}: {}", shortened(&text));
        // Authentication required, or failed (RFC 4954, section 6).
        let wants_login = ["530", "535"].contains(&code.to_string().as_str());
        match stage {
            _ if error.is_transient() => Failure::Unavailable {
                detail,
                retry_after: None,
            },
            // Microsoft 365's code for an account whose sign-in by password is turned off.
            Stage::Setup if mentions(&text, &["5.7.139"], &[]) => {
                Failure::Unauthorized(format!("{detail}; probably {NO_PASSWORDS}"))
            }
            // Some servers refuse the sender only after the content. It's the same for every mail.
            _ if may_not_send_as(&text) => Failure::Unreachable(detail),
            // "No SMTP service here" instead of a greeting (RFC 5321, section 3.1).
            Stage::Setup if code.to_string() == "554" => Failure::Unreachable(detail),
            // Transient, and a retry cannot lock the account.
            Stage::Setup if !wants_login && is_about_sender(&text) => Failure::Unreachable(detail),
            Stage::Setup => Failure::Unauthorized(detail),
            _ if wants_login => Failure::Unauthorized(detail),
            Stage::Recipient if mentions(&text, &MAILBOX_CODES, &[]) || !is_about_sender(&text) => {
                Failure::Rejected(detail)
            }
            // All mails use the same templates, so blame this mail only if the server does.
            Stage::Data | Stage::Content if is_about_the_mail(&text) && !is_about_sender(&text) => {
                Failure::Rejected(detail)
            }
            Stage::Recipient | Stage::Data | Stage::Content => Failure::Unavailable {
                detail,
                retry_after: None,
            },
        }
    }

    /// Classifies an error that has no reply code.
    fn transport_failure(&self, error: &Error, stage: Stage) -> Failure {
        if stage == Stage::Content {
            return Failure::Unknown(
                "the connection closed after the email was sent and before the mail server replied"
                    .to_owned(),
            );
        }
        tls::explain(self.endpoint(), error)
            .map_or_else(|| self.connection_failed(), Failure::Unreachable)
    }
}

/// Whether the account lacks the right to send as the From address, in the words of Exchange.
fn may_not_send_as(text: &str) -> bool {
    mentions(text, &["5.2.252", "5.7.60"], &["sendasdenied"])
}

/// Whether a rejection concerns the sender or the server, so that the mail must not be dropped. RFC
/// 3463 codes do not distinguish a blocked sender from a blocked recipient, hence the phrases of
/// common servers.
fn is_about_sender(text: &str) -> bool {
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
    mentions(
        text,
        &["5.1.7", "5.1.8", "5.3.1", "5.3.2", "5.3.5", "5.4.5"],
        &known,
    )
}

/// Whether a rejection concerns the recipient or the content (RFC 3463, section 3).
fn is_about_the_mail(text: &str) -> bool {
    mentions(
        text,
        &["5.1.", "5.2.", "5.3.4", "5.6."],
        &[
            "recipient",
            "address",
            "mailbox",
            "spam",
            "virus",
            "content",
            "policy",
        ],
    )
}

/// Whether a reply begins with one of the `codes` or contains a `known` phrase. A code that ends with
/// a dot stands for its whole class. Any other must match in full: 5.2.252 isn't 5.2.2.
fn mentions(text: &str, codes: &[&str], known: &[&str]) -> bool {
    let text = text.to_lowercase();
    let has_code = |code: &&str| {
        text.strip_prefix(*code).is_some_and(|rest| {
            code.ends_with('.') || !rest.starts_with(|next: char| next.is_ascii_digit())
        })
    };

    codes.iter().any(has_code) || known.iter().any(|known| text.contains(known))
}

fn login(
    user: Option<&str>,
    secret_name: Option<&str>,
    secrets: &Secrets,
) -> Result<Option<Credentials>, Failure> {
    let misconfigured = |text: String| Failure::Misconfigured(text);
    match (user, secret_name) {
        (None, None) => Ok(None),
        (Some(user), Some(_)) if user.is_empty() || user.contains(char::is_control) => {
            Err(misconfigured(
                "--user must be a non-empty login name without control characters".to_owned(),
            ))
        }
        (Some(user), Some(name)) => match secrets.get(name) {
            None => Err(misconfigured(format!("the variable {name} is not set"))),
            Some("") => Err(misconfigured(format!("the variable {name} is empty"))),
            Some(secret) => Ok(Some(Credentials::new(user.to_owned(), secret.to_owned()))),
        },
        _ => Err(misconfigured(
            "a login needs both --user and --secret-env".to_owned(),
        )),
    }
}

/// Applies the deadline to the steps before the content.
async fn before_deadline<T>(
    until: Instant,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match tokio::time::timeout_at(until.into(), work).await {
        // After a freeze, ready work wins against an expired timer, so check the clock too.
        Ok(result) if until.elapsed().is_zero() => result,
        _ => Err(Failure::NotDelivered(
            "the mail server did not respond in time, before the email was sent".to_owned(),
        )),
    }
}

/// Sends QUIT (RFC 5321, section 4.1.1.10) and closes the connection, ignoring errors.
async fn quit(mut connection: AsyncSmtpConnection) {
    let _ = tokio::time::timeout(QUIT_TIMEOUT, connection.abort()).await;
}
