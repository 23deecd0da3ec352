//! The paths of the REST API, and the parsing of its responses.

use std::hash::{BuildHasher, RandomState};

use chrono::{TimeDelta, TimeZone, Timelike};
use chrono_tz::{TZ_VARIANTS, Tz};
use connector::http::{Response, html_title};
use connector::shop::WebhookStatus;
use model::json::{self, Json};
use model::time::Timestamp;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::read::{id, instant, list, text};

const ORDERS: &str = "/wp-json/wc/v3/orders";

/// The path of the shop's time zone.
pub const ZONE: &str = "/wp-json/?_fields=timezone_string";

/// Parses the response to [`ZONE`]. A shop with a fixed offset names no zone, and counts as UTC.
#[must_use]
pub fn zone(body: &str) -> Option<Tz> {
    let body = read(body)?;
    body.text("timezone_string").and_then(|name| {
        if name.is_empty() {
            Some(Tz::UTC)
        } else {
            name.parse().ok()
        }
    })
}

/// The name of the shop's [`zone`], which is empty for a fixed offset.
pub fn zone_name(body: &str) -> Option<String> {
    Some(read(body)?.text("timezone_string")?.to_owned())
}

/// The latest time, not after `moment`, outside the hours in which `zone` (or any zone) changes its
/// clocks.
///
/// WordPress reads even a UTC bound as local time, and moves it forward if that hour is skipped.
/// Its older order store also sorts by local time, which mixes the hour that occurs twice.
#[must_use]
pub fn safe_cursor(mut moment: Timestamp, zone: Option<&Tz>) -> Timestamp {
    let zones = zone.map_or(&TZ_VARIANTS[..], std::slice::from_ref);
    let is_skipped = |zone: &Tz, moment| zone.from_local_datetime(&moment).earliest().is_none();
    let is_twice = |zone: &Tz, moment| {
        zone.from_local_datetime(&zone.from_utc_datetime(&moment).naive_local())
            .single()
            .is_none()
    };
    while zones
        .iter()
        .any(|zone| is_skipped(zone, moment) || is_twice(zone, moment))
    {
        moment -= TimeDelta::seconds(i64::from(moment.num_seconds_from_midnight() % 3600 + 1));
    }
    moment
}

/// The list of the orders modified after `since`, oldest change first.
#[must_use]
pub fn changes(since: Timestamp) -> String {
    by_date("asc", since)
}

fn by_date(order: &str, since: Timestamp) -> String {
    let since = since.format("%Y-%m-%dT%H:%M:%S");
    format!("{ORDERS}?orderby=modified&order={order}&modified_after={since}&dates_are_gmt=true")
}

/// The parameter that limits a list to the least that [`statuses`] reads.
pub const STATUS_FIELDS: &str = "_fields=id,status,date_modified_gmt";

/// The list of the statuses and refunds of these orders. Orders in the trash are not listed.
#[must_use]
pub fn statuses_of(ids: &[String]) -> String {
    format!("{ORDERS}?include={}&{STATUS_FIELDS},refunds", ids.join(","))
}

/// The path of a list without any order, which shows that the shop works and accepts the key.
#[must_use]
pub fn no_orders() -> String {
    statuses_of(&["0".to_owned()])
}

/// The list of the orders that were moved to the trash after `since`, newest first.
#[must_use]
pub fn trashed(since: Timestamp) -> String {
    format!("{}&status=trash&{STATUS_FIELDS}", by_date("desc", since))
}

/// The path of an order's refunds, with their lines.
#[must_use]
pub fn refunds(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}/refunds?per_page=100&dp=6")
}

/// The path of one order.
#[must_use]
pub fn one(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}")
}

/// The list of the orders created after `start`, oldest first.
#[must_use]
pub fn created_after(start: Timestamp) -> String {
    let start = start.format("%Y-%m-%dT%H:%M:%S");
    let fields = "id,number,status,currency,total,date_created_gmt";
    format!("{ORDERS}?orderby=date&order=asc&after={start}&dates_are_gmt=true&_fields={fields}")
}

/// The path of an order's notes.
#[must_use]
pub fn notes(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}/notes")
}

/// The path of any one order. It is empty while the shop's database is failing.
pub const ANY: &str = "/wp-json/wc/v3/orders?per_page=1&_fields=id,status";

/// The end of the error code for an order that does not exist.
pub const NO_ORDER: &str = "order_invalid_id";

/// The path of the shop's webhooks.
pub const WEBHOOKS: &str = "/wp-json/wc/v3/webhooks";

/// A random value for the parameter `_`, which defeats most caches.
pub(super) fn nonce() -> u64 {
    RandomState::new().hash_one(())
}

/// The most orders in a response: twice the largest page that is requested.
const MAX_ORDERS: usize = 200;

/// Parses the JSON in a response, ignoring stray output around it.
#[must_use]
pub fn read(body: &str) -> Option<Json> {
    json::parse_response(json_in(body)?).ok()
}

/// The JSON in a response. Plugins print byte order marks, PHP warnings and cache comments before
/// and after it, and these may contain brackets or small JSON values of their own.
///
/// `None` for a web page and for truncated JSON, since a part of either could pass for a response.
fn json_in(body: &str) -> Option<&str> {
    let length = |text: &str| {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values.next()?.ok().map(|_| values.byte_offset())
    };
    let body =
        body.trim_matches(|character: char| character.is_whitespace() || character == '\u{feff}');
    if length(body) == Some(body.len()) {
        return Some(body);
    }
    let page = ["<html", "<HTML", "<!DOCTYPE", "<!doctype"]
        .iter()
        .filter_map(|tag| body.find(tag))
        .min();
    let mut longest = "";
    let mut end = 0;
    for (start, _) in body[..page.unwrap_or(body.len())].match_indices(['[', '{']) {
        if start >= end && may_begin_json(&body[..start], &body[start..]) {
            end = start + length(&body[start..])?;
            if end - start >= longest.len() {
                longest = &body[start..end];
            }
        }
    }
    (!longest.is_empty()).then_some(longest)
}

/// Whether `rest`, which begins with a bracket, looks like a record or a list of records.
fn may_begin_json(before: &str, rest: &str) -> bool {
    match (
        rest.as_bytes()[0],
        rest[1..].trim_start().as_bytes().first(),
    ) {
        (b'{', Some(b'"')) | (b'[', Some(b'{')) => true,
        // In the middle of a line, `[]` belongs to a warning.
        (b'[', Some(b']')) => {
            before.is_empty()
                || before
                    .trim_end_matches([' ', '\u{feff}'])
                    .ends_with(['\n', '>'])
        }
        _ => false,
    }
}

/// Splits a list into its orders without parsing them, so that an unreadable one hides no other.
/// `None` if it is not a list, or longer than any page.
#[must_use]
pub fn orders(body: &str) -> Option<Vec<String>> {
    let list = json_in(body)?;
    if serde_json::from_str::<Vec<IgnoredAny>>(list).ok()?.len() > MAX_ORDERS {
        return None;
    }
    let orders: Vec<&RawValue> = serde_json::from_str(list).ok()?;
    Some(orders.into_iter().map(to_payload).collect())
}

/// Like [`orders`], for the response to [`one`].
#[must_use]
pub fn order(body: &str) -> Option<String> {
    serde_json::from_str(json_in(body)?).ok().map(to_payload)
}

/// The most bytes of an order that are stored: the default limit of a webhook.
const MAX_ORDER: usize = 1024 * 1024;

/// The field that marks the stub of a larger order.
pub(super) const TOO_LARGE: &str = "_too_large";

/// The order as its webhook would send it. Of a larger one only id and date are kept, for an issue.
fn to_payload(order: &RawValue) -> String {
    #[derive(Default, serde::Deserialize)]
    struct Head {
        id: Option<u64>,
        date_modified_gmt: Option<Timestamp>,
    }
    if order.get().len() <= MAX_ORDER {
        return order.get().to_owned();
    }
    let head: Head = serde_json::from_str(order.get()).unwrap_or_default();
    serde_json::json!({ "id": head.id, "date_modified_gmt": head.date_modified_gmt, TOO_LARGE: true }).to_string()
}

/// An entry of a list with [`STATUS_FIELDS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderStatus {
    pub id: String,
    pub status: String,
    pub modified_at: Option<Timestamp>,
    /// `None` if the entry does not have the field `refunds`.
    pub refund_ids: Option<Vec<String>>,
}

/// The status of each listed order. `None` if it is not a list.
#[must_use]
pub fn statuses(body: &str) -> Option<Vec<OrderStatus>> {
    let body = read(body)?;
    let orders = body
        .as_array()
        .filter(|orders| orders.len() <= MAX_ORDERS)?;

    Some(orders.iter().filter_map(status_of).collect())
}

fn status_of(order: &Json) -> Option<OrderStatus> {
    Some(OrderStatus {
        id: id(order)?,
        status: order.text("status")?.to_owned(),
        modified_at: instant(order, "date_modified_gmt"),
        refund_ids: refund_ids(order),
    })
}

fn refund_ids(order: &Json) -> Option<Vec<String>> {
    order.get("refunds")?;
    list(order, "refunds").into_iter().map(id).collect()
}

/// When the earliest of these notes was written.
#[must_use]
pub fn first_note(notes: &[Json]) -> Option<Timestamp> {
    notes
        .iter()
        .filter_map(|note| instant(note, "date_created_gmt"))
        .min()
}

/// The `message` of an error, or the title of an error page.
#[must_use]
pub fn error_message(body: &str) -> String {
    let message = read(body).and_then(|body| text(&body, "message").map(String::from));
    let title = || html_title(body).map(str::to_owned);
    message.or_else(title).unwrap_or_default()
}

/// The shop's own error message in parentheses, after a blank, or nothing.
#[must_use]
pub fn quoted_error(response: &Response) -> String {
    let message: String = response
        .quote(&error_message(&response.body))
        .chars()
        .filter(|c| !c.is_control())
        .take(200)
        .collect();
    if message.is_empty() {
        message
    } else {
        format!(" ('{message}')")
    }
}

/// The `code` of an error of WordPress.
#[must_use]
pub fn error_code(body: &str) -> Option<String> {
    read(body)?.text("code").map(str::to_owned)
}

/// The listed webhooks. `None` if it is not a list.
#[must_use]
pub fn webhooks(body: &str) -> Option<Vec<WebhookStatus>> {
    let webhook = |hook: &Json| {
        let field = |name| hook.text(name).unwrap_or_default().to_owned();
        let status = field("status");
        WebhookStatus {
            id: id(hook).unwrap_or_default(),
            url: field("delivery_url"),
            topic: field("topic"),
            active: status == "active",
            disabled: status == "disabled",
            status,
        }
    };
    Some(read(body)?.as_array()?.iter().map(webhook).collect())
}

/// The number of each listed order. `None` if it is not a list.
#[must_use]
pub fn numbers(body: &str) -> Option<Vec<String>> {
    Some(
        read(body)?
            .as_array()?
            .iter()
            .filter_map(|order| text(order, "number").map(String::from))
            .collect(),
    )
}

/// The path that lists the shop's payment methods.
pub(super) fn gateways() -> String {
    format!(
        "/wp-json/wc/v3/payment_gateways?_fields=id,enabled&_={}",
        nonce()
    )
}

/// Parses that list, and returns the methods that are turned on.
pub(super) fn payment_methods(body: &str) -> Option<Vec<String>> {
    let gateways = read(body)?;
    let enabled = gateways.as_array()?.iter();
    let enabled = enabled.filter(|gateway| gateway.get("enabled") == Some(&Json::Bool(true)));
    Some(
        enabled
            .filter_map(|gateway| gateway.text("id"))
            .map(str::to_owned)
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_of_a_response_is_bounded() {
        let list = |count: usize| format!("[{}0]", "0,".repeat(count - 1));
        assert!(orders(&list(MAX_ORDERS)).is_some());
        assert!(orders(&list(MAX_ORDERS + 1)).is_none());
        assert!(read(&list(200_000)).is_none());
        let large = format!(
            r#"[{{"id":7,"date_modified_gmt":"2026-03-02T12:00:00","note":"{}"}}]"#,
            "x".repeat(MAX_ORDER)
        );
        assert_eq!(
            orders(&large).unwrap(),
            [r#"{"id":7,"date_modified_gmt":"2026-03-02T12:00:00","_too_large":true}"#]
        );
        // This would take hours if each bracket scanned all the blanks.
        assert!(read(&format!("{}x{}", " ".repeat(500_000), "[".repeat(500_000))).is_none());
    }

    #[test]
    fn no_cursor_lies_in_a_clock_change() {
        for (moment, expected) in [
            ("2026-03-20T02:05:00", "2026-03-20T02:05:00"),
            // From Helsinki back to Nuuk, one zone after the other skips an hour.
            ("2026-03-29T03:05:00", "2026-03-28T22:59:59"),
            // From Europe back to Beirut, one zone after the other repeats an hour.
            ("2026-10-25T01:15:00", "2026-10-24T19:59:59"),
            ("2026-10-25T03:00:00", "2026-10-25T03:00:00"),
        ] {
            assert_eq!(
                Ok(safe_cursor(moment.parse().unwrap(), None)),
                expected.parse()
            );
        }
        for (name, expected) in [
            ("Europe/Bratislava", "2026-10-24T23:59:59"),
            ("", "2026-10-25T01:15:00"),
        ] {
            let zone = zone(&serde_json::json!({ "timezone_string": name }).to_string());
            assert_eq!(
                Ok(safe_cursor(
                    "2026-10-25T01:15:00".parse().unwrap(),
                    zone.as_ref()
                )),
                expected.parse()
            );
        }
    }

    #[test]
    fn an_unreadable_order_hides_no_other() {
        let all = [
            r#"{"id":1,"note":"\u0000"}"#,
            r#"{"id":2,"note":"\ud800"}"#,
            r#"{"id":3}"#,
        ];
        assert_eq!(orders(&format!("[{}]", all.join(","))).unwrap(), all);
    }

    #[test]
    fn a_list_of_statuses_says_which_refunds_an_order_has() {
        assert!(statuses_of(&["7".to_owned()]).ends_with("date_modified_gmt,refunds"));

        for (field, expected) in [
            (r#","refunds":[{"id":9},{"id":8}]"#, Some("9 8")),
            (r#","refunds":[]"#, Some("")),
            (r#","refunds":[{"total":"-5"}]"#, None),
            ("", None),
        ] {
            let body = format!(r#"[{{"id":7,"status":"completed"{field}}}]"#);
            let order = statuses(&body).unwrap().remove(0);
            let ids = order.refund_ids.map(|ids| ids.join(" "));
            assert_eq!(ids.as_deref(), expected, "{field}");
        }
    }

    #[test]
    fn json_is_found_behind_php_warnings() {
        let order = r#"[{"id":7,"status":"processing"}]"#;
        let warning = "<br />\n<b>Warning</b>: Undefined array key [x] in <b>/a.php</b> on line <b>12</b><br />\n";
        for before in ["", "\u{feff}", warning, "\u{feff}\r\n"] {
            let expected = OrderStatus {
                id: "7".to_owned(),
                status: "processing".to_owned(),
                modified_at: None,
                refund_ids: None,
            };
            let found = statuses(&format!("{before}{order}"));
            assert_eq!(found, Some(vec![expected]), "{before}");
        }
        assert_eq!(orders("<html><title>Maintenance</title></html>"), None);
        assert_eq!(
            error_message("<html><title>Maintenance</title></html>"),
            "Maintenance"
        );
        assert_eq!(
            error_message(r#"{"code":"x","message":"Sorry, you cannot list resources."}"#),
            "Sorry, you cannot list resources."
        );
    }

    #[test]
    fn stray_output_around_json_is_ignored() {
        let list = r#"[{"id":7,"note":"<html> []"}]"#;
        let dump = "Array\n(\n    [0] => x\n)\n";
        for before in ["", "Notice: $list[] is deprecated", dump, r#"{"debug":1}"#] {
            for after in [
                "",
                "\n<!-- cached in 0.1 s -->",
                dump,
                "0",
                "<!DOCTYPE html><title>Fatal error</title>",
            ] {
                assert_eq!(
                    json_in(&format!("{before}{list}{after}")),
                    Some(list),
                    "{before} {after}"
                );
            }
        }
        assert_eq!(json_in("[]<!-- cached -->"), Some("[]"));
    }

    #[test]
    fn no_part_of_a_page_or_of_truncated_json_is_a_response() {
        let page = "<!DOCTYPE html><script>\n[]\n</script>";
        for body in [
            page,
            "[{\"id\":1},\n{\"id\":2}",
            "[]\n[{\"id\":1,\"refunds\":[]",
            "Error in $list[]",
            "",
        ] {
            assert_eq!(json_in(body), None, "{body}");
        }
    }
}
