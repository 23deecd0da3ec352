//! The layout shared by all pages: navigation, user, issue count and flash message.

use std::fmt::Display;

use chrono::NaiveDate;
use model::money::{Currency, exact};
use order_service::access::api_key::{Principal, Scope};
use order_service::connections::time_zone::{self, Tz};
use order_service::db::{self, Db, DbError};
use order_service::id::{ClientId, TenantId};
use order_service::issues;

use super::display::ZonedTime;
use super::refusal::{EXPIRED, SESSION_ENDED};
use super::system_names::SystemNames;
use super::typed::{SentForm, Typed};

/// The navigation counts issues only up to this number, because every page pays for it.
const MAX_IN_BADGE: i64 = 100;

/// The data of the page layout.
pub struct Layout {
    /// The hash of the assets, for cache busting.
    pub assets_version: &'static str,
    /// The API key's client id, which identifies the operator.
    pub who: ClientId,
    /// The tenant id.
    pub tenant: TenantId,
    /// Whether the key may retry, resolve, map, pause and record money.
    pub may_decide: bool,
    /// Whether the key may cancel orders and correct their addresses.
    pub may_write: bool,
    /// The number of issues, up to [`MAX_IN_BADGE`].
    pub issue_count: i64,
    /// What the ERP is called.
    pub names: SystemNames,
    /// The database time.
    pub now: db::Timestamp,
    /// The tenant's time zone.
    pub zone: Tz,
    /// The search term.
    pub q: String,
    /// The page's URL with its filters. Actions redirect back to it.
    pub here: String,
    /// The flash message of the last action.
    pub notice: Option<String>,
    /// Whether the page is the response to a form, which the browser mustn't send again.
    pub answers_form: bool,
    /// The form that has led back to this page.
    pub sent: SentForm,
    /// Why that form was refused.
    pub refusal: Option<String>,
}

/// Flash messages, by the value of the query parameter `done`.
const NOTICES: &[(&str, &str)] = &[
    ("retry", "Retry scheduled. This page updates automatically."),
    ("resolve", "Resolved and recorded in the audit log."),
    (
        "cancel",
        "Cancellation requested. If the order is already in the ERP, the request is being sent \
         there.",
    ),
    (
        "recheck",
        "The order is being checked again. This page updates automatically.",
    ),
    (
        "retries",
        "Retries scheduled. If a retry fails, its issue will reappear here.",
    ),
    ("closed", "Closed and recorded in the audit log."),
    (
        "partly",
        "Partly done. The remaining issues have changed, or must be handled individually.",
    ),
    ("nothing", "No open issues were selected."),
    (
        "map",
        "Mapping saved. Orders that were waiting for it are being resent.",
    ),
    ("saved", "Mapping saved."),
    ("unmap", "Mapping removed."),
    ("created", "Product created. No order was resent."),
    (
        "resent",
        "Product created. Orders that were waiting for it are being resent.",
    ),
    (
        "unconfirmed",
        "The ERP didn't confirm the new product, so no order was resent. It's safe to try again.",
    ),
    (
        "address",
        "Address saved. The history will show when it reaches the ERP.",
    ),
    ("money", "Recorded."),
    (
        "pause",
        "Paused. The connection stays paused until someone resumes it.",
    ),
    ("resume", "Resumed."),
];

/// The flash message for `done`. That of money can have an amount, as in `money_12.5_EUR`.
fn notice(done: &str) -> Option<String> {
    if let [action, amount, code] = done.split('_').collect::<Vec<_>>()[..] {
        let amount = Currency::from_code(code)?.format_amount(exact(amount)?);
        return match action {
            "money" => Some(format!("Recorded {amount}.")),
            "withdrawn" => Some(format!("The payment of {amount} is withdrawn.")),
            _ => None,
        };
    }
    let found = NOTICES.iter().find(|(name, _)| *name == done);
    found.map(|(_, text)| (*text).to_owned())
}

impl Layout {
    /// The layout of the page at the URL `here`, with the query parameters `q` and `done`.
    pub fn read(
        db: &mut Db,
        who: &Principal,
        here: &str,
        q: &str,
        done: &str,
    ) -> Result<Layout, DbError> {
        Ok(Layout {
            assets_version: super::assets::VERSION.as_str(),
            who: who.client_id.clone(),
            tenant: who.tenant_id.clone(),
            may_decide: who.has_scope(Scope::OperationsManage),
            may_write: who.has_scope(Scope::OrdersWrite),
            issue_count: issues::tally(db, &who.tenant_id, MAX_IN_BADGE)?.count,
            names: SystemNames::of_tenant(db, &who.tenant_id)?,
            now: db.now()?,
            zone: time_zone::of_tenant(db, &who.tenant_id)?,
            q: q.to_owned(),
            here: without_done(here),
            notice: notice(done),
            answers_form: false,
            sent: SentForm::default(),
            refusal: (done == EXPIRED).then(|| SESSION_ENDED.to_owned()),
        })
    }

    /// Today's date in the tenant's zone.
    pub fn today(&self) -> NaiveDate {
        time_zone::day(self.zone, self.now)
    }

    /// The input of one of the page's forms. See [`SentForm::typed`].
    pub fn typed(&self, name: &str, subject: impl Display) -> Typed<'_> {
        self.sent.typed(name, subject)
    }

    /// A business date, such as a payment's, in the tenant's zone.
    pub fn date(&self, at: db::Timestamp) -> ZonedTime {
        ZonedTime(at, self.zone, "%-d %b %Y")
    }

    /// A time that decides a business date, such as an order's, in the tenant's zone.
    pub fn date_and_time(&self, at: db::Timestamp) -> ZonedTime {
        ZonedTime(at, self.zone, "%-d %b %Y, %H:%M")
    }

    /// The number of issues, for display.
    pub fn issue_count_text(&self) -> String {
        let more = if self.issue_count < MAX_IN_BADGE {
            ""
        } else {
            "+"
        };
        format!("{}{more}", self.issue_count)
    }

    /// Whether the page belongs to this section of the navigation.
    pub fn is_in(&self, part: &str) -> bool {
        let path = self.here.split('?').next().unwrap_or_default();
        path == part
            || (part != "/desk"
                && path
                    .strip_prefix(part)
                    .is_some_and(|rest| rest.starts_with('/')))
    }

    /// Whether the browser keeps reloading the page. A statement reads a whole month, so it doesn't.
    pub fn is_refreshed(&self) -> bool {
        !self.is_in("/desk/statement")
    }

    /// Whether this is a list page other than the first.
    pub fn is_later_page(&self) -> bool {
        self.here.contains("after=")
    }
}

/// A new idempotency key for a form, so that a double click has one effect.
pub fn new_key() -> String {
    format!("desk-{}", uuid::Uuid::new_v4())
}

/// Removes the parameter `done` from a URL.
fn without_done(path: &str) -> String {
    let Some((path, query)) = path.split_once('?') else {
        return path.to_owned();
    };
    let rest: Vec<&str> = query
        .split('&')
        .filter(|field| !field.starts_with("done="))
        .collect();
    if rest.is_empty() {
        path.to_owned()
    } else {
        format!("{path}?{}", rest.join("&"))
    }
}

/// Sets the parameter `done` of a URL, which selects the flash message.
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
        assert_eq!(
            with_done("/desk/issues", "retry"),
            "/desk/issues?done=retry"
        );
        assert_eq!(
            with_done("/desk/issues?cause=a&done=cancel", "retry"),
            "/desk/issues?cause=a&done=retry"
        );
    }
}
