//! What WooCommerce is asked by its REST API, and how its answers are read.

use chrono::{NaiveDate, TimeDelta, TimeZone, Timelike};
use chrono_tz::{TZ_VARIANTS, Tz};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::read::{id, instant, text};
use crate::db;
use crate::json::{self, Json};

/// The topic of what the shop was asked for.
pub const CHANGED: &str = "order.changed";

const ORDERS: &str = "/wp-json/wc/v3/orders";

/// The question for the time zone of the shop.
pub const ZONE: &str = "/wp-json/?_fields=timezone_string";

/// The time zone in its answer. A shop with a fixed offset names none, and sets its clock as seldom as UTC.
#[must_use]
pub fn zone(answer: &str) -> Option<Tz> {
    let answer = read(answer)?;
    answer.text("timezone_string").and_then(|name| if name.is_empty() { Some(Tz::UTC) } else { name.parse().ok() })
}

/// The last moment up to this one from which a shop can be asked for its changes: outside the hours in which its `zone` sets the clock, or
/// without one, any zone. WordPress reads even a time in UTC as a local one: where summer time skips that hour, it takes the next one.
/// And the older order store sorts by local time, which mixes the two hours at the end of summer time.
#[must_use]
pub fn askable(mut moment: db::Timestamp, zone: Option<&Tz>) -> db::Timestamp {
    let zones = zone.map_or(&TZ_VARIANTS[..], std::slice::from_ref);
    let is_skipped = |zone: &Tz, moment| zone.from_local_datetime(&moment).earliest().is_none();
    let is_twice =
        |zone: &Tz, moment| zone.from_local_datetime(&zone.from_utc_datetime(&moment).naive_local()).single().is_none();
    while zones.iter().any(|zone| is_skipped(zone, moment) || is_twice(zone, moment)) {
        moment -= TimeDelta::seconds(i64::from(moment.num_seconds_from_midnight() % 3600 + 1));
    }
    moment
}

/// The question for the orders that have changed since a moment, those first that changed first.
#[must_use]
pub fn changes(since: db::Timestamp, page_size: i32, page: u32) -> String {
    by_date("asc", since, page_size, page)
}

fn by_date(order: &str, since: db::Timestamp, page_size: i32, page: u32) -> String {
    let since = since.format("%Y-%m-%dT%H:%M:%S");
    format!(
        "{ORDERS}?orderby=modified&order={order}&modified_after={since}&dates_are_gmt=true&per_page={page_size}&page={page}"
    )
}

/// The question for these orders. Those in the trash are not among them.
#[must_use]
pub fn whole(ids: &[String]) -> String {
    format!("{ORDERS}?include={}&per_page={}", ids.join(","), ids.len())
}

/// The question for how far they are.
#[must_use]
pub fn these(ids: &[String]) -> String {
    format!("{}&_fields=id,status", whole(ids))
}

/// The question for the orders that were put into the trash since a moment: the last page of them.
#[must_use]
pub fn trashed(since: db::Timestamp) -> String {
    format!("{}&status=trash&_fields=id,status", by_date("desc", since, crate::shop::MAX_PAGE, 1))
}

/// The question for the refunds of an order, with their lines.
#[must_use]
pub fn refunds(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}/refunds?per_page=100&dp=6")
}

/// The question for one order.
#[must_use]
pub fn one(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}")
}

/// The question for the orders from a day on, the oldest first.
#[must_use]
pub fn from_day(day: NaiveDate, page: u32) -> String {
    let fields = "id,number,status,currency,total,date_created_gmt";
    format!(
        "{ORDERS}?orderby=date&order=asc&after={day}T00:00:00&dates_are_gmt=true&per_page=100&page={page}&_fields={fields}"
    )
}

/// The question for the notes of an order. The first one is from when it was bought.
#[must_use]
pub fn notes(order_id: &str) -> String {
    format!("{ORDERS}/{order_id}/notes")
}

/// The question for any one order. A shop whose database fails says of each order that there is none; then it has no answer to this, either.
pub const ANY: &str = "/wp-json/wc/v3/orders?per_page=1&_fields=id,status";

/// How the code of that error ends.
pub const NO_ORDER: &str = "order_invalid_id";

/// The question for the webhooks of the shop.
pub const WEBHOOKS: &str = "/wp-json/wc/v3/webhooks?per_page=100";

/// The most places where an answer is looked for behind what PHP wrote before it.
const MAX_TRIES: usize = 5;

/// The most orders of an answer: each costs a write. No question asks for more than half of it.
const MAX_ORDERS: usize = 200;

/// The JSON in an answer. Before it there may be a byte order mark, and the warnings of a PHP that shows them.
#[must_use]
pub fn read(answer: &str) -> Option<Json> {
    candidates(answer).find_map(|text| json::parse_answer(text).ok())
}

/// The ends of an answer that may be its JSON.
fn candidates(answer: &str) -> impl Iterator<Item = &str> {
    let answer = answer.trim_start_matches([' ', '\u{feff}']);
    // What begins within a line is a part of something that is not whole.
    let is_begin = move |place: &usize| answer[..*place].trim_end_matches([' ', '\u{feff}']).ends_with(['\n', '>']);
    let begins = answer.match_indices(['[', '{']).map(|(place, _)| place);
    let begins = begins.filter(move |place| *place == 0 || is_begin(place));
    begins.take(MAX_TRIES).map(move |place| &answer[place..])
}

/// The orders of the answer, each as its webhook would send it. `None`: it is no list, or longer than any page. The list is only
/// split here, so that an order that nobody can read hides no other.
#[must_use]
pub fn orders(answer: &str) -> Option<Vec<String>> {
    let is_page = |text: &&str| serde_json::from_str::<Vec<IgnoredAny>>(text).is_ok_and(|all| all.len() <= MAX_ORDERS);
    let orders: Vec<&RawValue> = serde_json::from_str(candidates(answer).find(is_page)?).ok()?;
    Some(orders.into_iter().map(to_keep).collect())
}

/// As [`orders`], of the answer to [`one`].
#[must_use]
pub fn order(answer: &str) -> Option<String> {
    candidates(answer).find_map(|text| serde_json::from_str(text).ok()).map(to_keep)
}

/// The most bytes of an order that are kept: as many as its webhook may have by default.
const MAX_ORDER: usize = 1024 * 1024;

/// The member that marks what is kept of a larger order.
pub(super) const TOO_LARGE: &str = "_too_large";

/// An order as its webhook would send it. Of a larger one only id and date are kept, for a line for people.
fn to_keep(order: &RawValue) -> String {
    #[derive(Default, serde::Deserialize)]
    struct Head {
        id: Option<u64>,
        date_modified_gmt: Option<db::Timestamp>,
    }
    if order.get().len() <= MAX_ORDER {
        return order.get().to_owned();
    }
    let head: Head = serde_json::from_str(order.get()).unwrap_or_default();
    serde_json::json!({ "id": head.id, "date_modified_gmt": head.date_modified_gmt, TOO_LARGE: true }).to_string()
}

/// The id and the status of each order of the answer. `None`: it is no list.
#[must_use]
pub fn statuses(answer: &str) -> Option<Vec<(String, String)>> {
    let answer = read(answer)?;
    let orders = answer.as_array().filter(|orders| orders.len() <= MAX_ORDERS)?.iter();
    Some(orders.filter_map(|order| Some((id(order)?, order.text("status")?.to_owned()))).collect())
}

/// When the first note of an order was written.
#[must_use]
pub fn first_note(answer: &str) -> Option<db::Timestamp> {
    read(answer)?.as_array()?.iter().filter_map(|note| instant(note, "date_created_gmt")).min()
}

/// What a shop says in the place of an answer: its own words, without the markup of a page.
#[must_use]
pub fn words(answer: &str) -> String {
    let said = read(answer).and_then(|answer| text(&answer, "message").map(String::from));
    let title = || Some(answer.split_once("<title>")?.1.split_once("</title>")?.0.trim().to_owned());
    said.or_else(title).unwrap_or_default()
}

/// The webhooks that lead to this path: the topic and the status of each. The shop switches one off by itself when several
/// deliveries in a row have failed. `None`: the answer is no list of webhooks.
#[must_use]
pub fn webhooks(answer: &str, path: &str) -> Option<Vec<(String, String)>> {
    let answer = read(answer)?;
    let ours =
        answer.as_array()?.iter().filter(|hook| hook.text("delivery_url").is_some_and(|url| url.ends_with(path)));
    Some(ours.filter_map(|hook| Some((hook.text("topic")?.to_owned(), hook.text("status")?.to_owned()))).collect())
}

/// The numbers of the orders of the answer, for people who want to know what would come. `None`: it is no list.
#[must_use]
pub fn numbers(answer: &str) -> Option<Vec<String>> {
    Some(read(answer)?.as_array()?.iter().filter_map(|order| text(order, "number").map(String::from)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_a_shop_cannot_cost_without_end() {
        let list = |count: usize| format!("[{}0]", "0,".repeat(count - 1));
        assert!(orders(&list(MAX_ORDERS)).is_some());
        assert!(orders(&list(MAX_ORDERS + 1)).is_none());
        assert!(read(&list(200_000)).is_none());
        let large =
            format!(r#"[{{"id":7,"date_modified_gmt":"2026-03-02T12:00:00","note":"{}"}}]"#, "x".repeat(MAX_ORDER));
        assert_eq!(
            orders(&large).unwrap(),
            [r#"{"id":7,"date_modified_gmt":"2026-03-02T12:00:00","_too_large":true}"#]
        );
        // It takes hours where each bracket looks at all blanks.
        assert!(read(&format!("{}x{}", " ".repeat(500_000), "[".repeat(500_000))).is_none());
    }

    #[test]
    fn no_question_begins_where_a_clock_is_set() {
        for (moment, asked) in [
            ("2026-03-20T02:05:00", "2026-03-20T02:05:00"),
            // From Helsinki back to Nuuk, one zone after the other skips an hour.
            ("2026-03-29T03:05:00", "2026-03-28T22:59:59"),
            // From Europe back to Beirut, one zone after the other has an hour twice.
            ("2026-10-25T01:15:00", "2026-10-24T19:59:59"),
            ("2026-10-25T03:00:00", "2026-10-25T03:00:00"),
        ] {
            assert_eq!(Ok(askable(moment.parse().unwrap(), None)), asked.parse());
        }
        for (name, asked) in [("Europe/Bratislava", "2026-10-24T23:59:59"), ("", "2026-10-25T01:15:00")] {
            let zone = zone(&serde_json::json!({ "timezone_string": name }).to_string());
            assert_eq!(Ok(askable("2026-10-25T01:15:00".parse().unwrap(), zone.as_ref())), asked.parse());
        }
    }

    #[test]
    fn an_order_that_nobody_can_read_hides_no_other() {
        let all = [r#"{"id":1,"note":"\u0000"}"#, r#"{"id":2,"note":"\ud800"}"#, r#"{"id":3}"#];
        assert_eq!(orders(&format!("[{}]", all.join(","))).unwrap(), all);
    }

    #[test]
    fn an_answer_is_read_behind_what_php_wrote_before_it() {
        let order = r#"[{"id":7,"status":"processing"}]"#;
        let warning = "<br />\n<b>Warning</b>: Undefined array key [x] in <b>/a.php</b> on line <b>12</b><br />\n";
        for before in ["", "\u{feff}", warning, "\u{feff}\r\n"] {
            let found = statuses(&format!("{before}{order}"));
            assert_eq!(found, Some(vec![("7".to_owned(), "processing".to_owned())]), "{before}");
        }
        assert_eq!(orders("<html><title>Maintenance</title></html>"), None);
        assert_eq!(words("<html><title>Maintenance</title></html>"), "Maintenance");
        assert_eq!(
            words(r#"{"code":"x","message":"Sorry, you cannot list resources."}"#),
            "Sorry, you cannot list resources."
        );
    }
}
