//! Rejects a payment, refund, reversal or shipment whose own ID the order already has.
//!
//! A true copy needs no action, and a correction under the same ID does. So the error lists the
//! fields that differ, and says which command changes them.

use model::body::{Body, Violation};
use model::json::Json;

use crate::id::OrderId;
use crate::problem::{Code, Problem};

/// What the order already has under the ID of a request.
pub(super) struct Duplicate<'a, T> {
    pub(super) code: Code,
    /// Such as "A shipment with this externalShipmentId".
    pub(super) subject: &'static str,
    /// The name and the path of the link to it.
    pub(super) link: (&'static str, String),
    pub(super) stored: &'a T,
    /// How to change the field with this name.
    pub(super) remedy: fn(&str) -> &'static str,
}

impl<T: Body> Duplicate<'_, T> {
    /// The error for the request `sent`. A field that it omits doesn't differ.
    pub(super) fn problem(self, order_id: &OrderId, sent: &T) -> Problem {
        let (sent, stored) = (sent.to_json(), self.stored.to_json());

        let mut details = Vec::new();
        for (name, value) in sent.as_object().unwrap_or_default() {
            let value = comparable(value);
            if !value.is_empty() && stored.get(name).map(comparable) != Some(value) {
                let message = format!(
                    "This differs from what is recorded. {}",
                    (self.remedy)(name)
                );
                details.push(Violation::new(format!("/{name}"), "Differs", message));
            }
        }

        let subject = self.subject;
        let detail = if details.is_empty() {
            format!("{subject} was already recorded with a different idempotency key.")
        } else {
            format!(
                "{subject} was already recorded with different content. This one wasn't stored."
            )
        };

        let problem = Problem::about_order(self.code, detail, order_id);
        let (name, path) = self.link;
        Problem {
            details,
            links: problem.links.with(name, path),
            ..problem
        }
    }
}

/// A value, or the lines of a list in a fixed order. Empty if the field is omitted.
fn comparable(value: &Json) -> Vec<String> {
    let mut parts: Vec<String> = match value {
        Json::Null => Vec::new(),
        Json::Array(lines) => lines.iter().map(Json::canonical).collect(),
        single => vec![single.canonical()],
    };
    parts.sort_unstable();
    parts
}
