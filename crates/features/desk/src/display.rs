//! Display text for times, durations, addresses, message kinds, commands and decisions.

use std::fmt;

use askama::filters::HtmlSafe;
use chrono::TimeDelta;
use connector::erp::MessageType;
use model::order::Address;
pub use model::text::{capitalized, sentence};
use order_service::commands::resolve_issue;
use order_service::connections::time_zone::Tz;
use order_service::db;
use order_service::outbox::Kind;

/// A timestamp that displays as a `<time>` element in UTC, which `desk.js` converts to local time.
/// It contains no user input.
#[derive(Clone, Copy, Debug)]
pub struct DisplayTime(pub db::Timestamp);

impl fmt::Display for DisplayTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.format("%-d %b %Y %H:%M UTC");
        write!(
            f,
            r#"<time datetime="{}">{text}</time>"#,
            db::rfc3339(self.0)
        )
    }
}

impl HtmlSafe for DisplayTime {}

/// A timestamp that displays as a `<time>` element in this zone and format, wherever the browser is.
#[derive(Clone, Copy, Debug)]
pub struct ZonedTime(pub db::Timestamp, pub Tz, pub &'static str);

impl fmt::Display for ZonedTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ZonedTime(at, zone, format) = *self;
        let text = at.and_utc().with_timezone(&zone).format(format);
        write!(
            f,
            r#"<time datetime="{}" title="{zone}">{text}</time>"#,
            db::rfc3339(at)
        )
    }
}

impl HtmlSafe for ZonedTime {}

/// The overview and the list of issues count them only up to this number.
pub const MAX_COUNT: i64 = 1_000;

/// Formats a capped count: `17`, `1000+`.
#[must_use]
pub fn capped_count(count: i64) -> String {
    format!("{count}{}", if count < MAX_COUNT { "" } else { "+" })
}

/// A number with its noun: `1 issue`, `2 issues`.
#[must_use]
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The lines of a postal address.
#[must_use]
pub fn address_lines(address: &Address) -> Vec<String> {
    let joined = |parts: [&Option<String>; 2]| {
        let parts: Vec<&str> = parts.iter().filter_map(|part| part.as_deref()).collect();
        parts.join(" ")
    };
    let mut lines = vec![
        address.company.clone().unwrap_or_default(),
        joined([&address.first_name, &address.last_name]),
    ];
    lines.extend(address.lines.iter().cloned());
    lines.push(joined([&address.postal_code, &address.city]));
    lines.push(joined([&address.region, &address.country]));
    lines.extend(
        address
            .pickup_point_id
            .as_ref()
            .map(|id| format!("Pickup point {id}")),
    );
    lines.extend(address.phone.clone());
    lines.retain(|line| !line.is_empty());
    lines
}

/// Formats a duration in its largest one or two units: `40 s`, `5 min`, `3 h 20 min`, `12 days`.
#[must_use]
pub fn span(span: TimeDelta) -> String {
    let minutes = span.num_minutes();
    let hours = span.num_hours();
    match span.num_seconds() {
        ..1 => "less than 1 s".to_owned(),
        seconds @ 1..90 => format!("{seconds} s"),
        _ if minutes < 60 => format!("{minutes} min"),
        _ if hours < 10 && minutes % 60 > 0 => format!("{hours} h {} min", minutes % 60),
        _ if hours < 48 => format!("{hours} h"),
        _ => format!("{} days", span.num_days()),
    }
}

/// What a message is about, as a noun phrase.
#[must_use]
pub fn subject(kind: Kind) -> &'static str {
    match kind {
        Kind::Erp(MessageType::OrderCreated) => "the order",
        Kind::Erp(MessageType::OrderReplaced) => "the resent order",
        Kind::Erp(MessageType::PaymentReceived) => "the payment",
        Kind::Erp(MessageType::RefundCreated) => "the refund",
        Kind::Erp(MessageType::OrderReopened) => "the reopening",
        Kind::Erp(MessageType::OrderAmended) => "the change",
        Kind::Erp(MessageType::OrderHeld) => "the hold",
        Kind::Erp(MessageType::OrderReleased) => "the release",
        Kind::Erp(MessageType::PaymentReversed) => "the payment reversal",
        Kind::Erp(MessageType::RefundWithdrawn) => "the refund withdrawal",
        Kind::Erp(MessageType::BookkeepingDue) => "the bookkeeping request",
        Kind::Erp(MessageType::ShippedFromShop) => "the shop's shipment",
        Kind::Fulfilled => "the completion",
        Kind::Mail => "the email",
        Kind::Shipped => "the shipment",
        Kind::PaidAtErp => "the payment confirmation",
        Kind::RejectedByErp => "the rejection",
        Kind::OperationUpdated => "the status update",
        Kind::Erp(MessageType::OrderCancelled) | Kind::CancelledAtErp => "the cancellation",
    }
}

/// Who gets a message, as a noun phrase.
#[must_use]
pub fn receiver(kind: Kind) -> &'static str {
    match kind {
        Kind::Erp(_) => "the ERP",
        Kind::Mail => "the mail server",
        Kind::Shipped
        | Kind::Fulfilled
        | Kind::PaidAtErp
        | Kind::CancelledAtErp
        | Kind::RejectedByErp
        | Kind::OperationUpdated => "the shop",
    }
}

/// A command's label, or its name if it has none.
#[must_use]
pub fn command(name: &str) -> &str {
    match name {
        "orders.create" => "Order received",
        "orders.cancel" | "cancellations.create" => "Cancellation requested",
        "orders.cancelled" => "Cancelled in the ERP",
        "orders.paid" => "Paid in the ERP",
        "orders.reopen" => "Reopened",
        "orders.put" | "orders.amend" => "Order changed",
        "orders.correct_address" => "Address corrected",
        "orders.hold" => "Put on hold in the shop",
        "orders.release" => "Resumed in the shop",
        "orders.repeat" => "Queued for the ERP again",
        "orders.record_money" => "Payment or refund entered at the desk",
        "orders.fulfil" => "Nothing left to ship",
        "refunds.withdraw" => "Refund withdrawn",
        "payments.create" => "Payment reported",
        "payments.reverse" | "reversals.create" => "Reversal reported",
        "refunds.return" | "refunds.record_return" => "Refund method recorded",
        "refunds.correct_answer" => "Answer corrected",
        "refunds.create" => "Refund reported",
        "shipments.create" => "Shipment reported",
        // `shipments.put` is no command any more, but its operations are still stored.
        "shipments.put" | "shipments.track" => "Shipment tracking updated",
        "messages.send" => "Email requested",
        "reservations.create" => "Stock reserved",
        "reservations.release" => "Stock released",
        "operations.retry" => "Retry",
        "operations.resolve" | resolve_issue::frozen::COMMAND => "Resolved manually",
        other => other,
    }
}

/// A decision's label in the audit log. The names on the left are stored values.
#[must_use]
pub fn decision(name: &str) -> &str {
    match name {
        "retry" => "retried",
        "delivered" => "marked as delivered",
        "done" => "handled manually",
        "accept" => "difference accepted",
        "take" => "imported",
        "cancel" => "cancelled",
        "correct address" => "address corrected",
        "record payment" => "further payment recorded",
        "record refund" => "returned outside the shop",
        "record reversal" => "payment reversed",
        "record return" => "refund method recorded",
        "answer" => "question answered",
        "map" => "mapped",
        "unmap" => "mapping removed",
        "pause" => "paused",
        "resume" => "resumed",
        "hand over" => "resent by reconciliation",
        "erase" => "personal data erased",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;
    use insta::assert_snapshot;

    use super::span;

    #[test]
    fn a_duration_is_shown_in_its_largest_units() {
        let lines = [0, -5, 40, 300, 12_000, 7_200, 100_000, 1_036_800]
            .map(|seconds| format!("{seconds} => {}", span(TimeDelta::seconds(seconds))));

        assert_snapshot!(lines.join("\n"), @"
        0 => less than 1 s
        -5 => less than 1 s
        40 => 40 s
        300 => 5 min
        12000 => 3 h 20 min
        7200 => 2 h
        100000 => 27 h
        1036800 => 12 days
        ");
    }

    #[test]
    fn a_capped_count_has_a_plus_sign() {
        assert_eq!([999, 1_000].map(super::capped_count), ["999", "1000+"]);
    }
}
