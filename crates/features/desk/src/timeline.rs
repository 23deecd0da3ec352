//! An order's history, told as a story.
//!
//! The API lists every attempt. The desk shows one entry for each message, because a clerk wants to
//! know whether the ERP has the payment, and not that it took three attempts.

use connector::erp::MessageType;
use model::money::Currency;
use model::order::diff;
use order_service::access::audit_log::Decision;
use order_service::connections::connection::outcome::Outcome;
use order_service::db;
use order_service::id::{ClientId, MessageId};
use order_service::orders::history::{EventData, HistoryEvent};
use order_service::orders::lifecycle::REPEAT;
use order_service::outbox::{Kind, State};
use order_service::problem::Code;

use super::display::{DisplayTime, capitalized, command, decision, receiver, sentence, subject};
use super::manual_money;
use super::queries::MessageSummary;

pub mod effects;

use effects::{Effect, Effects};

/// An entry of the timeline.
pub struct Line {
    /// When it happened.
    pub at: DisplayTime,
    /// A short description.
    pub title: String,
    /// The client, or `None` for the service itself.
    pub by: Option<ClientId>,
    /// The result or the reason.
    pub detail: String,
    pub mark: Mark,
    /// The outbox message that the entry is about.
    pub message_id: Option<MessageId>,
}

/// How an entry stands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Plain,
    /// An operator's decision.
    Decided,
    /// An attempt has failed, and the service is trying again.
    Retrying,
    /// A failure that nothing has made up for.
    Failed,
}

impl Line {
    /// Its CSS class.
    pub fn class(&self) -> &'static str {
        match self.mark {
            Mark::Plain => "plain",
            Mark::Decided => "decided",
            Mark::Retrying => "retrying",
            Mark::Failed => "failed",
        }
    }
}

/// The commands with which the service only queues a message. That message has its own entry.
const QUEUEING_COMMANDS: [&str; 5] = [
    "orders.settle",
    "orders.validate_delivery",
    "orders.announce_rejection",
    order_service::orders::paid_in_erp::ANNOUNCE_PAYMENT,
    order_service::orders::progress::ANNOUNCE_RESULT,
];

/// The clients that are parts of the service, and mean nothing to a clerk.
const OWN_CLIENTS: [&ClientId; 2] = [books::checks::CLIENT, books::reconcile::CLIENT_ID];

/// Errors that an operation gets after its command was accepted. The attempt, cancellation or
/// decision that caused them has its own entry.
const LATER: &[Code] = &[
    Code::RejectedByErp,
    Code::RejectedByMailServer,
    Code::Abandoned,
    Code::OrderWithdrawn,
];

/// When the order reached the ERP, if that is still in the history.
pub fn arrival(events: &[HistoryEvent]) -> Option<db::Timestamp> {
    events.iter().rev().find_map(|event| match &event.data {
        EventData::Attempt {
            kind,
            outcome: Some(Outcome::Delivered | Outcome::AlreadyThere),
            ended_at,
            ..
        } if kind.is_export() => *ended_at,
        EventData::Decision(decision) if decision.erp_reference.is_some() => Some(event.at),
        _ => None,
    })
}

/// Formats the events, oldest first. `messages` are those of the events' operations, and `decisions`
/// are the audit log's entries about the order itself.
pub fn lines(
    events: &[HistoryEvent],
    messages: &[MessageSummary],
    effects: &Effects,
    decisions: &[(String, Decision)],
) -> Vec<Line> {
    let mut lines = Vec::new();

    for (index, event) in events.iter().enumerate() {
        if matches!(event.data, EventData::Attempt { .. }) {
            lines.extend(line_of_message(event, &events[index + 1..], messages));
        } else {
            lines.extend(line(event.clone(), effects.get(&event.operation_id)));
        }
    }

    for message in messages {
        if message.state == State::Waiting && !has_attempt(message, events) {
            lines.push(line_of_unsent_message(message));
        }
    }

    // The sort is stable, so a command stays ahead of the message that it has queued.
    lines.sort_by_key(|line| line.at.0);

    for (_, decision) in decisions {
        add_reason(&mut lines, decision);
    }
    for line in &mut lines {
        line.by.take_if(|by| OWN_CLIENTS.contains(&&*by));
    }
    lines
}

/// Adds an operator's reason to the entry of the command that has recorded it. Everything that a
/// command writes has the same time.
fn add_reason(lines: &mut [Line], decision: &Decision) {
    let is_its_command = |line: &&mut Line| {
        line.at.0 == decision.at && line.by.as_ref() == Some(&decision.client_id)
    };

    if let Some(reason) = &decision.reason
        && let Some(line) = lines.iter_mut().find(is_its_command)
    {
        let separator = if line.detail.is_empty() { "" } else { " · " };
        line.detail = format!("{}{separator}Reason: {reason}", line.detail);
    }
}

fn has_attempt(message: &MessageSummary, events: &[HistoryEvent]) -> bool {
    events.iter().any(|event| {
        event.operation_id == message.operation_id
            && matches!(event.data, EventData::Attempt { kind, .. } if kind == message.kind)
    })
}

/// The entry of a message that waits for its first attempt, as it does while its connection is
/// paused, or while an earlier message of the order needs an operator.
fn line_of_unsent_message(message: &MessageSummary) -> Line {
    let who = receiver(message.kind);
    let what = subject(message.kind);

    Line {
        at: DisplayTime(message.created_at),
        title: format!("Waiting to send {what} to {who}"),
        by: None,
        detail: String::new(),
        mark: Mark::Plain,
        message_id: Some(message.message_id.clone()),
    }
}

/// The entry of a message, which takes the place of its last attempt. `None` for an earlier attempt.
fn line_of_message(
    attempt: &HistoryEvent,
    later_events: &[HistoryEvent],
    messages: &[MessageSummary],
) -> Option<Line> {
    let EventData::Attempt {
        kind,
        number,
        outcome,
        detail,
        ..
    } = &attempt.data
    else {
        return None;
    };
    let kind = *kind;

    let mut is_healed_by_later_message = false;
    for later in later_events {
        let EventData::Attempt {
            kind: later_kind,
            outcome: later_outcome,
            ..
        } = &later.data
        else {
            continue;
        };
        if later.operation_id == attempt.operation_id && *later_kind == kind {
            return None;
        }

        // A rejected order is resent as a new message.
        if kind.is_export() && later_kind.is_export() && is_success(*later_outcome) {
            is_healed_by_later_message = true;
        }
    }

    let message = messages
        .iter()
        .find(|message| message.operation_id == attempt.operation_id && message.kind == kind)?;
    let has_arrived = is_success(*outcome);

    // The invoices, credit notes and payouts that such a message has caused have their own entries.
    if has_arrived && kind == Kind::Erp(MessageType::BookkeepingDue) {
        return None;
    }

    let mark = match message.state {
        _ if has_arrived || is_healed_by_later_message => Mark::Plain,
        State::Leased if *number == 1 => Mark::Plain,
        State::Waiting | State::Leased => Mark::Retrying,
        State::DeadLetter | State::Rejected | State::Abandoned => Mark::Failed,
        State::Delivered | State::Withdrawn => Mark::Plain,
    };

    // The error of a final failure is left to its issue, and to the page of the message.
    let detail = match detail {
        Some(error) if mark == Mark::Retrying => sentence(error),
        _ if has_arrived && *number > 1 => format!("After {number} attempts."),
        _ => String::new(),
    };

    Some(Line {
        at: DisplayTime(attempt.at),
        title: title_of_message(kind, message.state, *outcome),
        by: None,
        detail,
        mark,
        message_id: Some(message.message_id.clone()),
    })
}

fn is_success(outcome: Option<Outcome>) -> bool {
    matches!(outcome, Some(Outcome::Delivered | Outcome::AlreadyThere))
}

/// What has become of a message, such as "The ERP received the payment".
fn title_of_message(kind: Kind, state: State, last_outcome: Option<Outcome>) -> String {
    let who = receiver(kind);
    let what = subject(kind);

    let title = match last_outcome {
        _ if is_success(last_outcome) && kind.is_for_shop() => {
            format!("{who} was notified of {what}")
        }
        _ if is_success(last_outcome) => format!("{who} received {what}"),
        _ if matches!(state, State::Waiting | State::Leased) => format!("sending {what} to {who}"),
        Some(Outcome::Rejected | Outcome::Conflict) => format!("{who} rejected {what}"),
        Some(Outcome::Unknown) | None => format!("{who} did not confirm {what}"),
        Some(_) => format!("{what} did not reach {who}"),
    };
    capitalized(&title)
}

/// The title and the detail of a command's entry.
fn describe_command<'a>(name: &'a str, effect: Option<&Effect>) -> (&'a str, String) {
    match effect {
        Some(Effect::Created) => (command("orders.create"), String::new()),
        Some(Effect::Resumed) => (command("orders.release"), String::new()),
        Some(Effect::Changed(changes)) => (command(name), sentence(&diff::describe(changes))),
        None => (command(name), String::new()),
    }
}

/// The entry of any event but an attempt. `None` if the event is no part of the story.
fn line(event: HistoryEvent, effect: Option<&Effect>) -> Option<Line> {
    let plain = Line {
        at: DisplayTime(event.at),
        title: String::new(),
        by: None,
        detail: String::new(),
        mark: Mark::Plain,
        message_id: None,
    };
    let line = match event.data {
        EventData::Attempt { .. } => return None,
        EventData::Command { name, .. } if QUEUEING_COMMANDS.contains(&name.as_str()) => {
            return None;
        }
        EventData::Command {
            name,
            client_id,
            error,
            ..
        } => {
            let rejection = error
                .as_deref()
                .and_then(Code::named)
                .filter(|code| !LATER.contains(code));
            let (title, detail) = describe_command(&name, effect);

            Line {
                title: title.to_owned(),
                // The service repeats a message by itself, in the name of the order's client.
                by: (name != REPEAT).then_some(client_id),
                mark: if rejection.is_some() {
                    Mark::Failed
                } else {
                    Mark::Plain
                },
                detail: rejection.map_or(detail, |code| code.entry().title.to_owned()),
                ..plain
            }
        }
        EventData::Payment {
            client_id, payment, ..
        } => {
            let amount = Currency::from_code(&payment.currency)
                .map(|currency| currency.format_amount(payment.amount));
            let reference = payment
                .reference
                .map_or_default(|reference| format!(", {reference}"));
            let detail = format!("{}{reference}", payment.method);
            Line {
                title: format!("Paid: {}", amount.unwrap_or_default()),
                by: Some(client_id),
                detail,
                ..plain
            }
        }
        EventData::Reversal {
            client_id,
            entry,
            currency,
            is_withdrawal,
        } => {
            let amount = Currency::from_code(&currency)
                .map(|currency| currency.format_amount(entry.reversal.amount));
            let (title, detail) = if is_withdrawal {
                ("Payment withdrawn", "The money never came.".to_owned())
            } else {
                ("Payment reversed", entry.reversal.reference)
            };
            Line {
                title: format!("{title}: {}", amount.unwrap_or_default()),
                by: Some(client_id),
                detail,
                ..plain
            }
        }
        EventData::Refund {
            client_id, refund, ..
        } => {
            let amount = Currency::from_code(&refund.currency)
                .map(|currency| currency.format_amount(refund.amount));
            let title = format!("Refunded: {}", amount.unwrap_or_default());
            Line {
                title,
                by: Some(client_id),
                detail: refund.reason.unwrap_or_default(),
                ..plain
            }
        }
        EventData::ManualBooking { client_id, booking } => Line {
            title: format!(
                "{} booked by hand: {}",
                manual_money::kind(&booking),
                manual_money::amount(&booking)
            ),
            by: client_id,
            detail: if booking.is_withdrawn {
                "It has been deleted since.".to_owned()
            } else {
                String::new()
            },
            ..plain
        },
        EventData::RefundAnswer {
            client_id, answer, ..
        } => Line {
            title: "Refund clarified".to_owned(),
            by: Some(client_id),
            detail: manual_money::answer(answer).to_owned(),
            ..plain
        },
        EventData::Shipment {
            client_id,
            shipment,
            ..
        } => {
            let named = format!("Shipped: {}", shipment.external_shipment_id);
            let tracking = [shipment.carrier, shipment.tracking_number]
                .into_iter()
                .flatten();
            Line {
                title: named,
                by: Some(client_id),
                detail: tracking.collect::<Vec<_>>().join(" "),
                ..plain
            }
        }
        EventData::Mail {
            client_id,
            template,
            ..
        } => Line {
            title: "Email to the customer".to_owned(),
            by: Some(client_id),
            detail: capitalized(&template.replace('-', " ")),
            ..plain
        },
        EventData::Decision(made) => {
            let named = made
                .erp_reference
                .map_or_default(|name| format!(": {name}"));
            Line {
                title: format!("{}{named}", capitalized(decision(&made.decision))),
                by: Some(made.client_id),
                detail: made.reason.unwrap_or_default(),
                mark: Mark::Decided,
                ..plain
            }
        }
    };
    Some(line)
}
