//! What the desk says in words for people: moments, spans of time, and what a message tells.

use std::fmt;

use askama::filters::HtmlSafe;
use chrono::TimeDelta;

use crate::connection::outcome::Outcome;
use crate::db;
use crate::erp::Notice;
use crate::outbox::Kind;

/// A moment as a page shows it: in UTC, until the script has made it the local time of the reader. It holds only digits.
#[derive(Clone, Copy, Debug)]
pub struct Moment(pub db::Timestamp);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.format("%-d %b %H:%M UTC");
        write!(f, r#"<time datetime="{}">{text}</time>"#, db::rfc3339(self.0))
    }
}

impl HtmlSafe for Moment {}

/// The desk counts what waits for people up to here: it does so for each page.
pub const MOST_COUNTED: i64 = 1_000;

/// Such a count: `17`, `1000+`.
#[must_use]
pub fn counted(count: i64) -> String {
    format!("{count}{}", if count < MOST_COUNTED { "" } else { "+" })
}

/// How long something took or has lasted, in its largest unit or two: `40 s`, `5 min`, `3 h 20 min`, `12 days`.
#[must_use]
pub fn span(span: TimeDelta) -> String {
    let (minutes, hours) = (span.num_minutes(), span.num_hours());
    match span.num_seconds() {
        ..1 => "less than 1 s".to_owned(),
        seconds @ 1..90 => format!("{seconds} s"),
        _ if minutes < 60 => format!("{minutes} min"),
        _ if hours < 10 && minutes % 60 > 0 => format!("{hours} h {} min", minutes % 60),
        _ if hours < 48 => format!("{hours} h"),
        _ => format!("{} days", span.num_days()),
    }
}

/// What a message tells, and whom.
#[must_use]
pub fn subject(kind: Kind) -> &'static str {
    match kind {
        Kind::Erp(Notice::OrderCreated) => "the order",
        Kind::Erp(Notice::OrderReplaced) => "the corrected order",
        Kind::Erp(Notice::OrderCancelled) => "the cancel",
        Kind::Erp(Notice::PaymentReceived) => "the payment",
        Kind::Erp(Notice::RefundCreated) => "the refund",
        Kind::Mail => "the mail",
        Kind::Shipped => "the shipment",
        Kind::CancelledAtErp => "the ERP's cancel",
    }
}

/// How an attempt ended, behind what it was about.
#[must_use]
pub fn outcome(outcome: Option<Outcome>) -> &'static str {
    match outcome {
        None => "is under way",
        Some(Outcome::Delivered) => "arrived",
        Some(Outcome::AlreadyThere) => "was there already",
        Some(Outcome::Refused) => "was refused",
        Some(Outcome::Conflict) => "met a conflict",
        Some(Outcome::NotDelivered) => "did not arrive",
        Some(Outcome::Unavailable) => "has to come again later",
        Some(Outcome::Misconfigured) => "could not be sent",
        Some(Outcome::Unknown) => "may have arrived",
    }
}

/// A command as people call it; the name itself where they have no other.
#[must_use]
pub fn command(name: &str) -> &str {
    match name {
        "orders.create" => "Order sent",
        "orders.put" => "Order sent or corrected",
        "orders.cancel" => "Cancel asked for",
        "orders.cancelled" => "Cancelled in the ERP",
        "payments.create" => "Payment told",
        "refunds.create" => "Refund told",
        "shipments.create" => "Shipment told",
        "shipments.put" => "Tracking of a shipment told",
        "messages.send" => "Mail asked for",
        "reservations.create" => "Stock reserved",
        "reservations.release" => "Stock released",
        "operations.retry" => "Retry",
        "operations.resolve" | "deliveries.resolve" => "Resolved by hand",
        other => other,
    }
}

/// A decision as the journal tells it.
#[must_use]
pub fn decision(name: &str) -> &str {
    match name {
        "retry" => "tried again",
        "delivered" => "it has arrived",
        "abandoned" => "given up",
        "done" => "dealt with by hand",
        "hand over" => "handed over again by reconcile",
        "erase" => "personal data erased",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::span;

    #[test]
    fn a_span_is_told_in_its_largest_units() {
        for (seconds, words) in [
            (0, "less than 1 s"),
            (-5, "less than 1 s"),
            (40, "40 s"),
            (300, "5 min"),
            (12_000, "3 h 20 min"),
            (7_200, "2 h"),
            (100_000, "27 h"),
            (1_036_800, "12 days"),
        ] {
            assert_eq!(span(TimeDelta::seconds(seconds)), words);
        }
    }

    #[test]
    fn a_count_that_has_reached_its_end_says_so() {
        assert_eq!([999, 1_000].map(super::counted), ["999", "1000+"]);
    }
}
