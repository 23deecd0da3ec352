//! Figures that only the database knows. They are read from time to time and shown as they were read last. Moments are shown as
//! Unix times, so that an age stays right between two readings.

use std::collections::BTreeMap;

use prometheus::{IntGaugeVec, Opts, Registry};

use super::VALID;

/// A figure, as it is shown.
#[derive(Debug)]
pub struct Figure {
    /// Its name.
    pub name: &'static str,
    /// What it means.
    help: &'static str,
    /// The names of its labels.
    labels: &'static [&'static str],
    /// What becomes of two values with the same labels.
    together: fn(i64, i64) -> i64,
}

/// A value of a figure.
#[derive(Clone, Debug)]
pub struct Reading {
    /// Which figure it is.
    pub figure: &'static Figure,
    /// The values of its labels.
    pub labels: Vec<String>,
    /// A number, or a moment in seconds since 1970.
    pub value: i64,
}

macro_rules! figures {
    ($($(#[$doc:meta])* $ident:ident = $name:literal, $help:literal, $labels:expr, $together:expr;)*) => {
        $($(#[$doc])* pub static $ident: Figure =
            Figure { name: $name, help: $help, labels: &$labels, together: $together };)*

        /// Every figure.
        pub static FIGURES: &[&Figure] = &[$(&$ident),*];
    };
}

figures! {
    /// How much is on its way.
    WAITING = "orders_messages_waiting",
        "Messages that are not delivered yet, by where they go.",
        ["tenant", "destination"], i64::saturating_add;
    /// Since when.
    OLDEST = "orders_messages_oldest_timestamp_seconds",
        "When the oldest message was written that is not delivered yet.",
        ["tenant", "destination"], i64::min;
    /// What no machine goes on with.
    STUCK = "orders_stuck",
        "What waits for a person to decide: GET /v1/stuck lists it.",
        ["tenant"], i64::saturating_add;
    /// Since when.
    STUCK_SINCE = "orders_stuck_since_timestamp_seconds",
        "Since when the first of it waits for a person.",
        ["tenant"], i64::min;
    /// What no customer waits for.
    STUCK_REFUNDS = "orders_stuck_refunds",
        "How much of what waits for a person is refunds.",
        ["tenant"], i64::saturating_add;
    /// What gets nothing through.
    RESTING = "orders_connection_resting_since_timestamp_seconds",
        "Since when a connection rests; no value where it works. why is the outcome of its last attempt.",
        ["tenant", "destination", "why"], i64::min;
    /// What keeps orders of a shop away.
    SHOP_FAULT = "orders_shop_fault_since_timestamp_seconds",
        "Since when something is wrong with the way on which a shop's orders come; no value where all is well.",
        ["tenant", "channel", "way"], i64::min;
    /// Whether shipments come back.
    ERP_POLLED = "orders_erp_polled_timestamp_seconds",
        "Until when the shipments and cancelled sales of an ERP are known; no value for an ERP that is not polled.",
        ["tenant"], i64::min;
    /// Whether a shop still sells.
    LAST_ORDER = "orders_channel_last_order_timestamp_seconds",
        "When the last order of a channel came in.",
        ["tenant", "channel"], i64::max;
    /// How far the cleaner is behind.
    OLDEST_DUE = "orders_cleaner_oldest_due_timestamp_seconds",
        "When the first of all recorded answers and keys has to go. If that is past, the cleaner is behind by as much.",
        [], i64::min;
    /// How old all of these are.
    READ = "orders_figures_read_timestamp_seconds",
        "When these figures were read from the database.",
        [], i64::max;
}

/// The gauges of these readings.
pub(super) fn registry(readings: &[Reading]) -> Registry {
    let registry = Registry::new();
    for figure in FIGURES {
        let help = format!("{} It is about the whole database: over processes take max, not sum.", figure.help);
        let gauge = IntGaugeVec::new(Opts::new(figure.name, help), figure.labels).expect(VALID);
        let mut values: BTreeMap<&[String], i64> = BTreeMap::new();
        for reading in readings.iter().filter(|reading| reading.figure.name == figure.name) {
            let together = |known: &mut i64| *known = (figure.together)(*known, reading.value);
            values.entry(&reading.labels).and_modify(together).or_insert(reading.value);
        }
        for (labels, value) in values {
            gauge.with_label_values(labels).set(value);
        }
        registry.register(Box::new(gauge)).expect(VALID);
    }
    registry
}
