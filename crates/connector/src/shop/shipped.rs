//! Whether a shop's status says that an order's goods have left.
//!
//! Staff who print their labels in the shop complete an order when it ships. But some plugins
//! complete every order when it's paid, so only the shop's settings can say what that status means.

use serde::Deserialize;
use serde_json::{Value, json};

/// The setting that lists the statuses.
const SETTING: &str = "shipped";

/// The status that a shop is asked about.
const COMPLETED: &str = "completed";

/// The status of an order that is waiting to be shipped.
const PROCESSING: &str = "processing";

/// The statuses that mean "shipped" in one shop. The default is that of a shop that hasn't said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShippedStatuses(Option<Vec<String>>);

impl ShippedStatuses {
    /// Reads them from a shop's settings. Invalid settings are reported when they're saved.
    #[must_use]
    pub fn read(settings: &str) -> ShippedStatuses {
        let settings: Value = serde_json::from_str(settings).unwrap_or_default();
        ShippedStatuses(Vec::deserialize(&settings[SETTING]).ok())
    }

    /// A shop's settings with its answer to whether its staff ship from there.
    #[must_use]
    pub fn answer(settings: &str, ships: bool) -> String {
        let known = ShippedStatuses::read(settings);
        let statuses = if ships {
            known.candidates()
        } else {
            Vec::new()
        };

        let mut settings: Value = serde_json::from_str(settings).unwrap_or_default();
        settings[SETTING] = json!(statuses);
        settings.to_string()
    }

    /// Whether the shop has said which statuses mean "shipped", if any.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the shop has said that this status means "shipped".
    #[must_use]
    pub fn includes(&self, status: &str) -> bool {
        self.0.iter().flatten().any(|listed| listed == status)
    }

    /// Whether this status says that the goods have yet to leave. Any other unlisted status may be a
    /// later one, such as "delivered".
    #[must_use]
    pub fn rules_out(&self, status: &str) -> bool {
        status == PROCESSING && !self.includes(status)
    }

    /// Whether completing an order means that its goods have left. `None` until the shop has said.
    #[must_use]
    pub fn includes_completed(&self) -> Option<bool> {
        self.is_known().then(|| self.includes(COMPLETED))
    }

    /// The statuses that mean "shipped", or that may do so until the shop has said.
    #[must_use]
    pub fn candidates(&self) -> Vec<&str> {
        match &self.0 {
            Some(statuses) => statuses.iter().map(String::as_str).collect(),
            None => vec![COMPLETED],
        }
    }
}
