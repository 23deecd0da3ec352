//! What stands around every page: where one is, who is signed in, how much waits for people, and what was just done.

use crate::api_key::Principal;
use crate::db;

/// What stands around a page.
pub struct Frame {
    /// Changes with the style and the script.
    pub stamp: &'static str,
    /// The key's client, which for a person is the person.
    pub who: String,
    /// The tenant whose orders these are.
    pub tenant: String,
    /// Whether the key may retry and resolve.
    pub may_decide: bool,
    /// Whether the key may cancel orders.
    pub may_cancel: bool,
    /// How much waits for people.
    pub stuck: i64,
    /// The database's clock.
    pub now: db::Timestamp,
    /// What was searched for.
    pub q: String,
    /// The address of the page with its filters: actions lead back to it.
    pub here: String,
    /// What was just done.
    pub notice: Option<&'static str>,
}

/// What is said after an action, by the field `done` of the address.
const NOTICES: &[(&str, &str)] = &[
    ("retry", "It is tried again. This page shows how it goes."),
    ("resolve", "Resolved, and written into the journal."),
    ("cancel", "The order is cancelled, or the ERP is being asked."),
    ("bulk", "They are tried again. What is left here needs a look."),
];

impl Frame {
    /// The frame of the page at the address `here`, whose query has the fields `q` and `done`.
    pub fn new(who: &Principal, here: &str, [q, done]: [&str; 2], now: db::Timestamp, stuck: i64) -> Frame {
        Frame {
            stamp: super::assets::STAMP.as_str(),
            who: who.client_id.clone(),
            tenant: who.tenant_id.clone(),
            may_decide: who.has_scope("operations:manage"),
            may_cancel: who.has_scope("orders:write"),
            stuck,
            now,
            q: q.to_owned(),
            here: without_done(here),
            notice: NOTICES.iter().find(|(name, _)| *name == done).map(|(_, words)| *words),
        }
    }

    /// How much waits for people, as a page says it.
    pub fn stuck_text(&self) -> String {
        super::words::counted(self.stuck)
    }

    /// Whether the page belongs to this part of the desk.
    pub fn is_in(&self, part: &str) -> bool {
        let path = self.here.split('?').next().unwrap_or_default();
        path == part || (part != "/desk" && path.strip_prefix(part).is_some_and(|rest| rest.starts_with('/')))
    }

    /// Whether a list begins here behind its newest entries.
    pub fn is_later_page(&self) -> bool {
        self.here.contains("after=")
    }
}

/// A new idempotency key for a form: two clicks on one page are one decision.
pub fn new_key() -> String {
    format!("desk-{}", uuid::Uuid::new_v4())
}

/// An address without what was said about the last action.
fn without_done(path: &str) -> String {
    let Some((path, query)) = path.split_once('?') else { return path.to_owned() };
    let rest: Vec<&str> = query.split('&').filter(|field| !field.starts_with("done=")).collect();
    if rest.is_empty() { path.to_owned() } else { format!("{path}?{}", rest.join("&")) }
}

/// An address that says what was done.
pub fn with_done(path: &str, done: &str) -> String {
    let path = without_done(path);
    let sign = if path.contains('?') { '&' } else { '?' };
    format!("{path}{sign}done={done}")
}

#[cfg(test)]
mod tests {
    use super::with_done;

    #[test]
    fn filters_survive_an_action() {
        assert_eq!(with_done("/desk/stuck", "retry"), "/desk/stuck?done=retry");
        assert_eq!(with_done("/desk/stuck?cause=a&done=cancel", "retry"), "/desk/stuck?cause=a&done=retry");
    }
}
