//! Status badges. The text always says what the colour means.

use std::fmt;

use askama::filters::HtmlSafe;
use rust_decimal::Decimal;

use crate::issues::health::State;
use crate::store::order::{Fulfilment, Status};

/// A short status that displays as a `<span>`. It contains no user input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Badge(pub Tone, pub &'static str);

/// The colour of a badge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Neutral,
    Info,
    Good,
    Warning,
    Bad,
}

impl fmt::Display for Badge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = match self.0 {
            Tone::Neutral => "neutral",
            Tone::Info => "info",
            Tone::Good => "good",
            Tone::Warning => "warning",
            Tone::Bad => "bad",
        };
        write!(f, r#"<span class="badge {class}">{}</span>"#, self.1)
    }
}

impl HtmlSafe for Badge {}

/// Where an order is on its way to the ERP.
pub fn of_status(status: Status) -> Badge {
    match status {
        Status::Accepted => Badge(Tone::Info, "Pending"),
        Status::Confirmed => Badge(Tone::Good, "In the ERP"),
        Status::Rejected => Badge(Tone::Bad, "Rejected"),
        Status::Cancelling => Badge(Tone::Info, "Cancelling"),
        Status::Cancelled => Badge(Tone::Neutral, "Cancelled"),
    }
}

/// How much of `total` is paid and refunded. A refund before the payment reduces what is due.
pub fn of_payment(total: Option<Decimal>, paid: Decimal, refunded: Decimal) -> Badge {
    let covers = |amount: Decimal| total.is_none_or(|total| amount >= total);
    match (paid.is_zero(), refunded.is_zero()) {
        (_, false) if refunded >= total.unwrap_or(paid) => Badge(Tone::Neutral, "Refunded"),
        (false, false) if covers(paid + refunded) => Badge(Tone::Neutral, "Partly refunded"),
        (false, true) if covers(paid) => Badge(Tone::Good, "Paid"),
        (false, _) => Badge(Tone::Warning, "Partly paid"),
        (true, _) if total == Some(Decimal::ZERO) => Badge(Tone::Neutral, "Nothing to pay"),
        (true, _) => Badge(Tone::Neutral, "Unpaid"),
    }
}

/// How much of an order has shipped.
pub fn of_fulfilment(fulfilment: Fulfilment) -> Badge {
    match fulfilment {
        Fulfilment::Open => Badge(Tone::Neutral, "Not shipped"),
        Fulfilment::Partly => Badge(Tone::Info, "Shipped in part"),
        Fulfilment::Shipped => Badge(Tone::Good, "Shipped"),
    }
}

/// The state of a connection.
pub fn of_connection(state: State) -> Badge {
    match state {
        State::Healthy => Badge(Tone::Good, "Healthy"),
        State::Paused => Badge(Tone::Warning, "Paused"),
        State::Waiting => Badge(Tone::Warning, "Waiting"),
        State::Unavailable => Badge(Tone::Bad, "Unavailable"),
        State::Failing => Badge(Tone::Bad, "Failing"),
        State::Missing => Badge(Tone::Bad, "Not configured"),
        State::NotUsed => Badge(Tone::Neutral, "Not used"),
    }
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;

    #[test]
    fn the_payment_status_follows_from_the_sums() {
        for (total, paid, refunded, text) in [
            (Some(100), 0, 0, "Unpaid"),
            (Some(100), 40, 0, "Partly paid"),
            (Some(100), 100, 0, "Paid"),
            (Some(100), 100, 20, "Partly refunded"),
            (Some(100), 80, 20, "Partly refunded"),
            (Some(100), 0, 20, "Unpaid"),
            (Some(100), 100, 100, "Refunded"),
            (Some(0), 0, 0, "Nothing to pay"),
            (None, 0, 0, "Unpaid"),
            (None, 5, 0, "Paid"),
            (None, 5, 5, "Refunded"),
        ] {
            assert_eq!(super::of_payment(total.map(Decimal::from), paid.into(), refunded.into()).1, text);
        }
    }
}
