//! Decides which notification a recipient is due, and builds its text. Pure functions.
//!
//! A notification has issue codes, order numbers and the kinds of failure. It never quotes a remote
//! system or anything else of an order, because a chat service is no place for personal data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use connector::text::is_display_control;
use order_service::connections::connection::Destination;
use order_service::connections::connection::outcome::Outcome;
use order_service::db::Timestamp;
use order_service::id::OrderId;
use order_service::issues::OpenIssue;
use order_service::issues::dead_letters::DeadLetterCode;
use order_service::issues::health::{ConnectionId, Health, HealthState};
use serde::{Deserialize, Serialize};

/// The most causes that one notification lists.
const MAX_CAUSES: usize = 10;

/// The most orders that a notification names for one cause.
const MAX_NAMES: usize = 5;

/// The most characters of an order's number, which any client can choose.
const MAX_NAME_CHARACTERS: usize = 40;

/// What a recipient knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Announced {
    /// The ids of the connections that were announced as down, and not yet as recovered.
    down: BTreeSet<String>,
    /// The time of the newest announced issue. `None` if no issue is known to be open.
    issues_until: Option<Timestamp>,
    /// When findings were last announced. That counted the most recent ones too, so the end of a
    /// pass is no news of its own.
    findings_until: Option<Timestamp>,
}

/// A tenant's state.
#[derive(Clone, Debug, Default)]
pub struct TenantFacts {
    /// The database time.
    pub now: Timestamp,
    /// How long a problem must last before it is announced.
    pub delay: Duration,
    /// The health of each of the tenant's connections.
    pub connections: Vec<Health>,
    /// The outcome that has opened the circuit of each destination whose circuit is open.
    pub circuit_outcomes: Vec<(Destination, Outcome)>,
    /// The number of its issues.
    pub issue_count: i64,
    /// Those that are older than `delay`, newest first.
    pub issues: Vec<OpenIssue>,
    /// The newest issues of any age. A notification lists these, so that it matches the desk.
    pub newest: Vec<OpenIssue>,
    /// What staff call the orders of the first of those issues.
    pub order_numbers: HashMap<OrderId, String>,
    /// How many orders differ from the ERP.
    pub differing: i64,
    /// Whether older orders are getting their first check. Its findings are announced when it ends.
    pub is_in_first_pass: bool,
}

/// A message for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// One line.
    pub subject: String,
    /// Plain text, sent with a blank line between paragraphs.
    pub paragraphs: Vec<String>,
}

/// The notification that is due, and what the recipient knows after it. `None` if there is no news.
#[must_use]
pub fn plan(known: &Announced, facts: &TenantFacts) -> Option<(Notification, Announced)> {
    let mut announced = known.clone();
    let mut news = Vec::new();
    // A removed connection gets no recovery notification.
    announced.down.retain(|id| {
        facts
            .connections
            .iter()
            .any(|connection| connection.id.to_string() == *id)
    });
    for connection in &facts.connections {
        let has_lasted = connection
            .since
            .is_none_or(|since| since + facts.delay <= facts.now);
        let id = connection.id.to_string();
        let needs_notification = connection.state.is_down()
            && has_lasted
            && !is_consequence(&connection.id, known, facts);
        if needs_notification && announced.down.insert(id.clone()) {
            news.push(outage(connection, facts));
        } else if matches!(connection.state, HealthState::Healthy | HealthState::Behind)
            && announced.down.remove(&id)
        {
            news.push(recovery(connection));
        }
    }
    let is_news = |issue: &&OpenIssue| {
        let since = Some(issue.position().0);
        let is_withheld =
            is_finding(issue) && (facts.is_in_first_pass || since <= known.findings_until);
        since > known.issues_until && !is_withheld
    };
    let new: Vec<&OpenIssue> = facts.issues.iter().filter(is_news).collect();
    if let Some(newest) = new.first() {
        announced.issues_until = Some(newest.position().0);
        if new.iter().copied().any(is_finding) {
            announced.findings_until = Some(facts.now);
        }
        news.push(attention(facts));
    } else if facts.issue_count == 0 && announced.issues_until.take().is_some() {
        news.push((
            "All issues are resolved".to_owned(),
            "No orders need attention now.".to_owned(),
        ));
    }
    let (subjects, paragraphs): (Vec<String>, Vec<String>) = news.into_iter().unzip();
    (!subjects.is_empty()).then(|| {
        (
            Notification {
                subject: subjects.join("; "),
                paragraphs,
            },
            announced,
        )
    })
}

/// Whether a check against the ERP can have raised the issue.
fn is_finding(issue: &OpenIssue) -> bool {
    let OpenIssue::Stored(stored) = issue else {
        return false;
    };
    stored.issue.code.is_found_by_erp_check()
}

/// Whether a stock sync fails because of an outage of its ERP or its shop. That includes an outage
/// which has only just ended, because the sync recovers with its next round.
fn is_consequence(id: &ConnectionId, known: &Announced, facts: &TenantFacts) -> bool {
    let ConnectionId::Stock(channel) = id else {
        return false;
    };
    let ends = [
        ConnectionId::Outgoing(Destination::Erp),
        ConnectionId::Import(channel.clone()),
    ];
    let mut ends = facts
        .connections
        .iter()
        .filter(|connection| ends.contains(&connection.id));
    ends.any(|end| end.state.is_down() || known.down.contains(&end.id.to_string()))
}

/// A part of the subject, and a paragraph.
type News = (String, String);

fn outage(connection: &Health, facts: &TenantFacts) -> News {
    let state = match connection.state {
        HealthState::Unavailable => "unavailable",
        HealthState::Missing => "not configured",
        _ => "failing",
    };
    let subject = format!("{}: {state}", connection.id.label());
    let since = connection
        .since
        .map_or_default(|since| since.format(" since %-d %b %H:%M UTC").to_string());
    let mut lines = vec![format!("{subject}{since}.")];
    if connection.error.is_some() {
        let kind = kind_of_failure(connection, facts);
        lines.push(format!("{kind} The desk's Connections page has the error."));
    }
    if matches!(connection.id, ConnectionId::Outgoing(_))
        && connection.state != HealthState::Failing
    {
        let backlog = connection.backlog.unwrap_or_default();
        lines.push(format!(
            "Nothing is lost: messages are queued and will be sent. Currently queued: {backlog}."
        ));
    }
    (subject, lines.join("\n"))
}

fn kind_of_failure(connection: &Health, facts: &TenantFacts) -> &'static str {
    let destination = match connection.id {
        ConnectionId::Import(_) => return "Its webhooks or polls are failing.",
        ConnectionId::Stock(_) => return "Its runs are failing.",
        ConnectionId::Outgoing(destination) => destination,
    };

    let mut circuits = facts.circuit_outcomes.iter();
    match circuits.find(|(open, _)| *open == destination) {
        Some((_, Outcome::Misconfigured)) => "Its address, credentials or settings don't work.",
        Some((_, Outcome::Unavailable)) => "It responds, but isn't accepting requests.",
        Some((_, Outcome::NotDelivered)) => "It can't be reached, or fails to process requests.",
        Some((_, Outcome::Unknown)) => "Requests end without a clear response.",
        _ => "Requests to it are failing.",
    }
}

fn recovery(connection: &Health) -> News {
    let subject = format!("{}: healthy again", connection.id.label());
    let waiting = connection.backlog.filter(|backlog| *backlog > 0);
    let waiting = waiting.map_or_default(|backlog| format!(" Still being processed: {backlog}."));
    let text = format!("{subject}.{waiting}");
    (subject, text)
}

fn attention(facts: &TenantFacts) -> News {
    let subject = match facts.issue_count {
        1 => "1 issue needs attention".to_owned(),
        count => format!("{count} issues need attention"),
    };

    let mut by_cause = BTreeMap::<String, Vec<&OpenIssue>>::new();
    for issue in &facts.newest {
        by_cause.entry(cause_of(issue)).or_default().push(issue);
    }
    let mut causes = Vec::from_iter(by_cause);
    causes.sort_by_key(|(_, issues)| Reverse(issues.len()));
    causes.truncate(MAX_CAUSES);

    let mut lines = Vec::new();
    let mut unlisted = usize::try_from(facts.issue_count).unwrap_or_default();
    for (cause, issues) in &causes {
        lines.push(line_of_cause(cause, issues, facts));
        unlisted = unlisted.saturating_sub(issues.len());
    }
    if unlisted > 0 {
        lines.push(format!("- and {unlisted} more"));
    }

    if facts.differing > 0 {
        let differing = facts.differing;
        lines.push(format!("Orders that differ from the ERP: {differing}."));
    }

    let text = format!("{subject}:\n{}", lines.join("\n"));
    (subject, text)
}

fn cause_of(issue: &OpenIssue) -> String {
    match issue {
        OpenIssue::DeadLetter(dead_letter) => match &dead_letter.unmapped {
            Some(source) => format!("no mapping for {}", quoted(&source.label())),
            None if dead_letter.code() == DeadLetterCode::OrderNotExported => {
                "payment or refund waiting for its order".to_owned()
            }
            None => dead_letter.code().as_str().replace('_', " "),
        },
        OpenIssue::Stored(stored) => stored.issue.code.as_str().replace('_', " "),
    }
}

/// A line such as `- 2 × order rejected: 1043, 1042`, with each number [`quoted`].
fn line_of_cause(cause: &str, issues: &[&OpenIssue], facts: &TenantFacts) -> String {
    let count = issues.len();
    let names = issues.iter().filter_map(|issue| name_of(issue, facts));
    let mut names: Vec<String> = names.take(MAX_NAMES).map(quoted).collect();

    if names.is_empty() {
        return format!("- {count} × {cause}");
    }
    if names.len() < count {
        names.push("…".to_owned());
    }
    format!("- {count} × {cause}: {}", names.join(", "))
}

/// The number of an issue's order, or the channel if the issue is about a whole shop.
fn name_of<'a>(issue: &'a OpenIssue, facts: &'a TenantFacts) -> Option<&'a str> {
    if let Some(order_id) = issue.order_id() {
        return facts.order_numbers.get(order_id).map(String::as_str);
    }
    let OpenIssue::Stored(stored) = issue else {
        return None;
    };

    // The service has not imported this order, or the issue has none.
    let number = stored.summary.number.as_ref();
    let name = number.or(stored.external_order_id.as_ref());
    let name = name.unwrap_or(&stored.channel);
    (!name.is_empty()).then_some(name.as_str())
}

/// Other people's text as inline code, in which a chat sees no markup and no mention.
fn quoted(name: &str) -> String {
    let mut characters = name
        .chars()
        .filter(|character| !is_display_control(*character) && *character != '`')
        .take(MAX_NAME_CHARACTERS)
        .peekable();

    let mut text = String::new();
    while let Some(character) = characters.next() {
        text.push(character);

        // Mail programs and some chats link an address even there, unless a word joiner splits it.
        let continues_address = |next: &char| next.is_alphabetic() || *next == '/';
        if ".:@".contains(character) && characters.peek().is_some_and(continues_address) {
            text.push('\u{2060}');
        }
    }
    format!("`{text}`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use connector::erp::MessageType;
    use insta::assert_snapshot;
    use order_service::issues::dead_letters::{DeadLetter, Reason};
    use order_service::issues::{Issue, IssueCode, StoredIssue};
    use order_service::outbox::Kind;

    fn at(minute: u64) -> Timestamp {
        Timestamp::default() + Duration::from_mins(minute)
    }

    fn rejected(minute: u64) -> OpenIssue {
        OpenIssue::DeadLetter(DeadLetter {
            since: at(minute),
            reason: Reason::Rejected,
            order_id: "ord_1".into(),
            operation_id: order_service::id::OperationId::default(),
            kind: Kind::Erp(MessageType::OrderCreated),
            last_outcome: Some(Outcome::Rejected),
            detail: "Jana Novak has no street".to_owned(),
            unknown_since: None,
            destination_changed: false,
            is_acknowledged: false,
            unmapped: None,
        })
    }

    /// Each step has the minute, the ERP's state and since when, the issues, and whether it's news.
    type TimelineRow<'a> = (u64, (HealthState, u64), &'a [u64], bool);

    /// Returns the subject of each notification, after its minute.
    fn play(steps: &[TimelineRow<'_>]) -> String {
        let mut subjects = Vec::new();
        let mut known = Announced::default();
        for &(minute, (state, since), issues, is_news) in steps {
            let erp = Health::new(ConnectionId::Outgoing(Destination::Erp), state, Some(0));
            let facts = TenantFacts {
                now: at(minute),
                delay: Duration::from_mins(5),
                connections: vec![Health {
                    since: Some(at(since)),
                    ..erp
                }],
                issue_count: issues.len().try_into().unwrap(),
                issues: issues
                    .iter()
                    .rev()
                    .filter(|since| *since + 5 <= minute)
                    .map(|since| rejected(*since))
                    .collect(),
                newest: issues.iter().map(|since| rejected(*since)).collect(),
                ..TenantFacts::default()
            };
            let planned = plan(&known, &facts);
            assert_eq!(planned.is_some(), is_news, "minute {minute}");
            assert!(!format!("{planned:?}").contains("Novak"));

            if let Some((news, announced)) = planned {
                subjects.push(format!("{minute}: {}", news.subject));
                known = announced;
            }
        }
        subjects.join("\n")
    }

    #[test]
    fn an_outage_is_announced_once_and_so_is_its_end() {
        let subjects = play(&[
            (1, (HealthState::Unavailable, 0), &[], false),
            (2, (HealthState::Healthy, 2), &[], false),
            (15, (HealthState::Unavailable, 10), &[], true),
            (60, (HealthState::Unavailable, 10), &[], false),
            (61, (HealthState::Failing, 10), &[], false),
            (62, (HealthState::Paused, 62), &[], false),
            (70, (HealthState::Healthy, 70), &[], true),
            (80, (HealthState::Paused, 71), &[], false),
            (90, (HealthState::NotUsed, 81), &[], false),
        ]);
        assert_snapshot!(subjects, @"
        15: ERP: unavailable
        70: ERP: healthy again
        ");
    }

    #[test]
    fn a_stock_sync_is_announced_only_if_it_fails_by_itself() {
        let mut known = Announced::default();
        let mut subjects = Vec::new();
        for erp in [
            HealthState::Unavailable,
            HealthState::Healthy,
            HealthState::Healthy,
        ] {
            let connections = vec![
                Health::new(ConnectionId::Outgoing(Destination::Erp), erp, Some(0)),
                Health::new(
                    ConnectionId::Stock("web".to_owned()),
                    HealthState::Failing,
                    None,
                ),
            ];
            let facts = TenantFacts {
                connections,
                ..TenantFacts::default()
            };
            let (notification, announced) = plan(&known, &facts).unwrap();
            subjects.push(notification.subject);
            known = announced;
        }
        assert_snapshot!(subjects.join("\n"), @"
        ERP: unavailable
        ERP: healthy again
        Stock sync to web: failing
        ");
    }

    fn difference(minute: u64) -> OpenIssue {
        OpenIssue::Stored(StoredIssue {
            since: at(minute),
            issue_id: String::new(),
            channel: String::new(),
            external_order_id: None,
            order_id: None,
            issue: Issue::new(IssueCode::NetSaleDiffers),
            waits_for_refund: false,
            summary: connector::shop::Summary::default(),
        })
    }

    /// The minutes in which a notification is sent, if the first pass ends in minute 180.
    fn notified(issues: &[OpenIssue]) -> Vec<u64> {
        let mut known = Announced::default();
        let mut minutes = Vec::new();
        for minute in 5..300 {
            let until = |minute| {
                issues
                    .iter()
                    .rev()
                    .filter(move |issue| issue.position().0 <= at(minute))
            };
            let facts = TenantFacts {
                now: at(minute),
                issue_count: until(minute).count().try_into().unwrap(),
                issues: until(minute - 5).cloned().collect(),
                is_in_first_pass: minute < 180,
                ..TenantFacts::default()
            };
            if let Some((_, announced)) = plan(&known, &facts) {
                known = announced;
                minutes.push(minute);
            }
        }
        minutes
    }

    #[test]
    fn the_first_pass_is_announced_once_and_delays_no_rejection() {
        assert_eq!(
            notified(&(0..=180).map(difference).collect::<Vec<_>>()),
            [180]
        );
        assert_eq!(
            notified(&[difference(1), rejected(60), difference(61), difference(200)]),
            [65, 180, 205]
        );
    }

    #[test]
    fn a_notification_names_the_orders_even_of_issues_that_are_no_news_yet() {
        let facts = TenantFacts {
            issue_count: 4,
            issues: vec![rejected(1)],
            newest: vec![difference(9), rejected(8), rejected(1)],
            order_numbers: HashMap::from([("ord_1".into(), "10\n42".to_owned())]),
            ..TenantFacts::default()
        };

        let (notification, _) = plan(&Announced::default(), &facts).unwrap();
        assert_snapshot!(notification.paragraphs.join("\n\n"), @"
        4 issues need attention:
        - 2 × order rejected: `1042`, `1042`
        - 1 × net sale differs
        - and 1 more
        ");
    }

    #[test]
    fn an_order_number_cannot_become_a_link_or_a_mention() {
        assert_eq!(quoted("2027.1/A"), "`2027.1/A`");
        assert_eq!(
            quoted("`@all\u{202e} [a](https://x.example)"),
            "`@\u{2060}all [a](https:\u{2060}//x.\u{2060}example)`"
        );
    }

    #[test]
    fn an_outage_gives_the_kind_of_failure_and_not_the_error() {
        let erp = ConnectionId::Outgoing(Destination::Erp);
        let facts = TenantFacts {
            connections: vec![Health {
                error: Some(("timeout while saving Jana Novak".to_owned(), None)),
                ..Health::new(erp, HealthState::Unavailable, Some(2))
            }],
            circuit_outcomes: vec![(Destination::Erp, Outcome::Unavailable)],
            ..TenantFacts::default()
        };

        let (notification, _) = plan(&Announced::default(), &facts).unwrap();
        assert_snapshot!(notification.paragraphs.join("\n\n"), @"
        ERP: unavailable.
        It responds, but isn't accepting requests. The desk's Connections page has the error.
        Nothing is lost: messages are queued and will be sent. Currently queued: 2.
        ");
    }

    #[test]
    fn only_new_issues_are_news() {
        let healthy = (HealthState::Healthy, 0);
        let subjects = play(&[
            (4, healthy, &[1, 2], false),
            (7, healthy, &[1, 2], true),
            (30, healthy, &[2], false),
            (40, (HealthState::Unavailable, 31), &[2, 31], true),
            (50, healthy, &[49], true),
            (51, healthy, &[], true),
            (52, healthy, &[], false),
        ]);
        assert_snapshot!(subjects, @"
        7: 2 issues need attention
        40: ERP: unavailable; 2 issues need attention
        50: ERP: healthy again
        51: All issues are resolved
        ");
    }
}
