//! Notifies operators when orders need attention or a connection is down, and again when the
//! problem clears. Notifications go out by email or through a Slack-compatible webhook.
//!
//! A notification describes the tenant's current state rather than an event, so it doesn't go
//! through the outbox. If sending fails, it's composed again from scratch. A crash just after
//! sending causes a duplicate. [`plan`] decides what to send.

use std::time::{Duration, Instant};

use connector::Failure;
use connector::http::{Client, Peer, Request};
use connector::outcome::FailureKind;
use order_service::background;
use order_service::config::{Config, Secrets};
use order_service::connections::connection::{self, Connection, Destination};
use order_service::db::{Db, DbError, Pools, Timestamp};
use order_service::id::{OrderId, TenantId};
use order_service::issues::{self, OpenIssue, health};
use order_service::orders::rows::order::excerpt;
use order_service::orders::verdicts;
use smtp::{Email, Mailers, SMTP};

pub mod plan;
pub mod recipients;

use plan::{Announced, Notification, TenantFacts};
use recipients::{Channel, Recipient};

/// How often to look for recipients that are due.
const TICK: Duration = Duration::from_secs(5);

/// How often a tenant's state is compared with what a recipient knows.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The newest issues that a notification describes.
const MAX_ISSUES: i64 = 500;

/// The newest issues whose orders are read, so that a notification can name them.
const MAX_ORDERS: usize = 50;

/// Sends the notifications of all tenants.
pub struct Notifier {
    pools: Pools,
    client: Client,
    mailers: Mailers,
    secrets: Secrets,
    timeout: Duration,
    /// How long a problem must last before it is announced.
    delay: Duration,
    /// The least time between two notifications to one recipient.
    interval: Duration,
}

impl Notifier {
    /// A notifier on this database.
    #[must_use]
    pub fn new(config: &Config, pools: &Pools) -> Notifier {
        Notifier {
            pools: pools.for_background(),
            client: config.http_client(),
            mailers: Mailers::new(config.secrets.clone(), config.erp_allow_private),
            secrets: config.secrets.clone(),
            timeout: config.erp_timeout,
            delay: config.notify_delay,
            interval: config.notify_interval,
        }
    }

    /// Runs until the future is dropped. A slow recipient holds up no other.
    pub async fn run(self) {
        let due = async || self.due().await;
        let check = async |recipient: Recipient| self.check(recipient).await;
        background::keyed("notifications", TICK, due, Recipient::name, check).await;
    }

    /// Checks each recipient that is due, once.
    pub async fn run_once(&self) -> Result<(), DbError> {
        for recipient in self.due().await? {
            Box::pin(self.check(recipient)).await?;
        }
        Ok(())
    }

    /// A claim outlasts the attempt, so that no other process sends the same notification.
    fn hold(&self) -> Duration {
        self.timeout + CHECK_INTERVAL
    }

    fn longest_wait(&self) -> Duration {
        self.hold().max(self.interval)
    }

    async fn due(&self) -> Result<Vec<Recipient>, DbError> {
        let longest_wait = self.longest_wait();
        let due = move |db: &mut Db| recipients::due(db, longest_wait);
        self.pools.reads.run(due).await
    }

    async fn check(&self, recipient: Recipient) -> Result<(), DbError> {
        let (hold, longest_wait) = (self.hold(), self.longest_wait());
        let claimed = self
            .pools
            .writes
            .run(move |db| recipients::claim(db, &recipient, hold, longest_wait))
            .await?;
        let Some(mut recipient) = claimed else {
            return Ok(());
        };
        let tenant_id = recipient.tenant_id.clone();
        let delay = self.delay;
        let (facts, mail) = self
            .pools
            .reads
            .run(move |db| read(db, &tenant_id, delay))
            .await?;

        // A value that this version cannot read at worst repeats a notification.
        let known: Announced = serde_json::from_str(&recipient.announced).unwrap_or_default();
        let mut pause = CHECK_INTERVAL.min(self.interval);
        if let Some((notification, announced)) = plan::plan(&known, &facts) {
            let sent =
                Box::pin(self.send(&recipient, mail.as_ref(), &notification, facts.now)).await;
            // Retry soon only if nothing was sent: it could arrive twice, or lock the account.
            if !sent
                .as_ref()
                .is_err_and(|failure| failure.kind() == FailureKind::NotSent)
            {
                pause = self.interval;
            }
            recipient.error = sent.err().map(|failure| failure.to_string());
            if let Some(reason) = &recipient.error {
                log::warn!(tenant = recipient.tenant_id.as_str(), reason = reason.as_str(); "notification failed");
            } else {
                recipient.announced =
                    serde_json::to_string(&announced).expect("it always serialises to JSON");
                recipient.sent_at = Some(facts.now);
            }
        }
        self.pools
            .writes
            .run(move |db| recipients::release(db, &recipient, pause))
            .await
    }

    /// Sends one notification. `mail` is the tenant's mail connection, which is used even while it
    /// is paused.
    pub async fn send(
        &self,
        recipient: &Recipient,
        mail: Option<&Connection>,
        notification: &Notification,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let subject = format!("[{}] {}", recipient.tenant_id, notification.subject);
        let paragraphs = notification.paragraphs.iter().chain(&recipient.desk_url);
        let text = paragraphs
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join("\n\n");
        match recipient.channel {
            Channel::Email => {
                let no_server = || {
                    Failure::Misconfigured(
                        "the tenant has no SMTP server; see 'mail set --kind smtp'".to_owned(),
                    )
                };
                let mailer = self.mailers.open(
                    mail.filter(|mail| mail.kind == SMTP)
                        .ok_or_else(no_server)?,
                )?;
                let id = format!("ntf_{}", uuid::Uuid::now_v7().simple());
                let email = Email::new(&id, &recipient.address, &subject, &text, now)?;
                mailer
                    .send(&email, Instant::now() + self.timeout, || ())
                    .await
                    .map(drop)
            }
            Channel::Webhook => self.post(recipient, &format!("{subject}\n\n{text}")).await,
        }
    }

    /// Posts to the incoming webhook whose URL is in the variable that the recipient names.
    async fn post(&self, recipient: &Recipient, text: &str) -> Result<(), Failure> {
        let client = self.client.allowing_private(recipient.allow_private);
        let name = &recipient.address;
        let url = self
            .secrets
            .get(name)
            .ok_or_else(|| Failure::Misconfigured(format!("{name} is not set")))?;
        // Slack reads these three as markup, and an order number must not ping a channel.
        let text = text
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        let url = client.check(url.trim())?;
        let client = client.redacting_url(&url);
        let request = Request::new("POST", url)
            .header("content-type", "application/json")
            .body(serde_json::json!({ "text": text }).to_string());
        let response = client
            .with_peer(Peer::Chat)
            .send(request)
            .await
            .map_err(|failure| {
                let detail = failure.to_string();
                if failure.kind() == FailureKind::NotSent {
                    Failure::NotDelivered(detail)
                } else {
                    Failure::Unknown(detail)
                }
            })?;
        if (200..300).contains(&response.status) {
            return Ok(());
        }
        // An error page may quote the URL, which is a secret.
        let reason = if response.body.contains('/') {
            String::new()
        } else {
            response.quote(&response.body)
        };
        Err(Failure::Rejected(
            format!("the webhook returned {} {reason}", response.status)
                .trim_end()
                .to_owned(),
        ))
    }
}

/// The tenant's state, and its mail connection.
fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    delay: Duration,
) -> Result<(TenantFacts, Option<Connection>), DbError> {
    db.snapshot(|db| {
        let now = db.now()?;

        let newest = issues::list(db, tenant_id, None, MAX_ISSUES)?;
        let order_ids = newest.iter().filter_map(OpenIssue::order_id);
        let order_ids: Vec<&OrderId> = order_ids.take(MAX_ORDERS).collect();
        let order_numbers = excerpt::numbers(db, tenant_id, &order_ids)?;

        let circuit_outcomes = connection::all(db, tenant_id)?
            .into_iter()
            .filter_map(|known| Some((known.destination, known.pause_outcome?)))
            .collect();

        let facts = TenantFacts {
            circuit_outcomes,
            now,
            delay,
            connections: health::of_tenant(db, tenant_id)?,
            issue_count: issues::tally(db, tenant_id, i64::MAX)?.count,
            issues: issues::list(db, tenant_id, Some((now - delay, "")), MAX_ISSUES)?,
            newest,
            order_numbers,
            differing: verdicts::count_differing(db, tenant_id)?,
            is_in_first_pass: verdicts::is_in_first_pass(db, tenant_id)?,
        };
        Ok((facts, connection::find(db, tenant_id, Destination::Mail)?))
    })
}
