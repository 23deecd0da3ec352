//! Asks a shop by its own API, and says in words for people why it does not answer.

use std::time::Duration;

use chrono::NaiveDate;
use url::Url;

use crate::config::{Config, Secrets};
use crate::connection::outcome::shortened;
use crate::db::{self, DbError};
use crate::erp::http::{Client, Response};
use crate::erp::{Failure, retry_after};
use crate::json::Json;
use crate::shop::woocommerce::api;
use crate::shop::{self, Shop};

/// The most bytes of an answer: a hundred large orders.
const MAX_ANSWER: usize = 16 * 1024 * 1024;

/// The most bytes of an order's notes or refunds, and of the list of webhooks.
const MAX_DETAILS: usize = 1024 * 1024;

/// The most pages of orders that are counted for people.
const MAX_PAGES: u32 = 100;

/// The longest `Retry-After` that counts. A shop can name one that no date can hold.
const MAX_WISH: Duration = Duration::from_hours(24);

/// Asks shops.
pub(super) struct Asker {
    client: Client,
    secrets: Secrets,
}

/// Why a shop did not tell what it was asked for.
#[derive(Debug, thiserror::Error)]
pub enum NoAnswer {
    /// It cannot be reached.
    #[error("{}", _0.to_string().replace("the ERP", "the shop"))]
    Failure(#[from] Failure),
    /// The variable does not hold a key.
    #[error("the service has no key of the shop's API: set the variable {0} to ck_…:cs_…, and start the service again")]
    NoKey(String),
    /// The shop is elsewhere.
    #[error("the shop sends us on to {0}: give 'shop set' the --url that it has now")]
    Redirect(String),
    /// WordPress takes the key only by HTTPS, and sees none.
    #[error(
        "WordPress does not know that it is reached by HTTPS, and takes no key: let its proxy send X-Forwarded-Proto, and wp-config.php read it"
    )]
    UnseenTls,
    /// WooCommerce itself has no such order. A proxy, or WordPress during an update, says 404 too.
    #[error("the shop has no such order")]
    NoOrder,
    /// Something before the shop says 403, and has not looked at the key: WordPress answers in JSON.
    #[error(
        "a firewall or a maintenance page before the shop does not let us in{}; it is asked again by itself",
        quoted(_0)
    )]
    Blocked(String),
    /// It is asked too often, and may say for how long to wait (RFC 6585, section 4).
    #[error("the shop answers with the status 429: it has too many requests; it is asked again by itself")]
    TooOften(Option<Duration>),
    /// It does not let us in, or has a fault.
    #[error("the shop answers with the status {status}{}; {}", quoted(words), advice(*status))]
    Status {
        /// The status.
        status: u16,
        /// What it says.
        words: String,
    },
    /// The answer is not what WooCommerce says.
    #[error(
        "the shop answers with no orders but something else{}: is it in maintenance, or no WooCommerce?",
        quoted(_0)
    )]
    Unreadable(String),
    /// The database failed.
    #[error("{0}")]
    Db(#[from] DbError),
}

fn quoted(words: &str) -> String {
    // PostgreSQL stores no U+0000, and the fault would not be shown.
    let words: String = words.chars().filter(|letter| !letter.is_control()).take(200).collect();
    if words.is_empty() { words } else { format!(" ('{words}')") }
}

fn advice(status: u16) -> &'static str {
    match status {
        401 | 403 => "the key may not read: make one in WooCommerce > Settings > Advanced > REST API",
        404 => "there is no WooCommerce at this --url, or its permalinks are 'plain'",
        500.. => "it is asked again by itself",
        _ => "look at the shop",
    }
}

impl NoAnswer {
    /// How long to wait before the next look at a shop that has been failing for this long. `None`: the whole interval.
    pub(super) fn pause(&self, failing_for: Duration) -> Option<Duration> {
        match self {
            NoAnswer::NoKey(_) => None,
            // The outage is ours, and the webhooks of its time are lost.
            NoAnswer::Db(_) => Some(Duration::ZERO),
            // These pass, too, such as with the end of a deploy. But many tries may lock us out, so the pause doubles.
            NoAnswer::Status { status: 401 | 403, .. } | NoAnswer::TooOften(None) => Some(failing_for),
            NoAnswer::TooOften(Some(wish)) => Some((failing_for / 8).max(MAX_WISH.min(*wish))),
            // So a short outage costs seconds, and a shop that is gone is asked as seldom as a good one.
            _ => Some(failing_for / 8),
        }
    }

    /// Whether fewer orders at once may help.
    pub(super) fn is_of_a_slow_shop(&self) -> bool {
        match self {
            NoAnswer::Failure(failure) => matches!(failure, Failure::Unknown(_)),
            NoAnswer::Status { status, .. } => *status >= 500,
            // The answer may have been cut off, by our limit or by that of PHP.
            NoAnswer::Unreadable(words) => words.is_empty(),
            _ => false,
        }
    }
}

impl Asker {
    pub(super) fn new(config: &Config) -> Asker {
        let client = Client::new(config.erp_timeout, config.erp_allow_private);
        Asker { client, secrets: config.secrets.clone() }
    }

    /// What the shop answers to a question.
    pub(super) async fn ask(&self, shop: &Shop, question: &str) -> Result<String, NoAnswer> {
        self.ask_up_to(shop, question, MAX_ANSWER).await
    }

    async fn ask_up_to(&self, shop: &Shop, question: &str, bytes: usize) -> Result<String, NoAnswer> {
        Ok(self.ask_dated(shop, question, bytes).await?.0)
    }

    /// See [`api::askable`]. The shop is asked for its time zone only while some zone sets its clock.
    pub(super) async fn askable(&self, shop: &Shop, moment: db::Timestamp) -> db::Timestamp {
        if api::askable(moment, None) == moment {
            return moment;
        }
        let zone = self.ask(shop, api::ZONE).await.ok().and_then(|answer| api::zone(&answer));
        api::askable(moment, zone.as_ref())
    }

    /// The time by the shop's clock, where its answers tell it.
    pub(super) async fn time(&self, shop: &Shop) -> Result<Option<db::Timestamp>, NoAnswer> {
        Ok(self.ask_dated(shop, &api::these(&["0".to_owned()]), MAX_DETAILS).await?.1)
    }

    async fn ask_dated(
        &self,
        shop: &Shop,
        question: &str,
        bytes: usize,
    ) -> Result<(String, Option<db::Timestamp>), NoAnswer> {
        let (url, user, password) = self.way(shop, question)?;
        let answer = self.client.send_with_consumer_key(("GET", url.clone(), None), (user, password), bytes).await?;
        let date = answer.date();
        Ok((read(&url, answer)?, date))
    }

    /// When the first note of an order was written; `None` where it has none.
    pub(super) async fn first_note(&self, shop: &Shop, order_id: &str) -> Result<Option<db::Timestamp>, NoAnswer> {
        let answer = self.ask_up_to(shop, &api::notes(order_id), MAX_DETAILS).await?;
        // A list that was cut off, or a maintenance page, is not a list without notes.
        if answer.len() >= MAX_DETAILS || !matches!(api::read(&answer), Some(Json::Array(_))) {
            return Err(unreadable(&answer));
        }
        Ok(api::first_note(&answer))
    }

    /// The refunds of an order, with their lines.
    pub(super) async fn refunds(&self, shop: &Shop, order_id: &str) -> Result<Json, NoAnswer> {
        let answer = self.ask_up_to(shop, &api::refunds(order_id), MAX_DETAILS).await?;
        api::read(&answer).ok_or_else(|| unreadable(&answer))
    }

    /// The address of a question, and the two halves of the key.
    fn way(&self, shop: &Shop, question: &str) -> Result<(Url, &str, &str), NoAnswer> {
        let base = shop.url.as_deref().unwrap_or_default().trim_end_matches('/');
        let url = self.client.check(&format!("{base}{question}"))?;
        let name = shop.api_key_name.as_deref().unwrap_or_default();
        let key = self.secrets.get(name).and_then(|key| key.trim().split_once(':'));
        let (user, password) = key.ok_or_else(|| NoAnswer::NoKey(name.to_owned()))?;
        Ok((url, user, password))
    }
}

fn read(asked: &Url, answer: Response) -> Result<String, NoAnswer> {
    let header = |name: &str| answer.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_unseen = asked.scheme() == "https" && header("link").starts_with("<http://");
    match answer.status {
        200 => Ok(answer.body),
        300..=399 => Err(NoAnswer::Redirect(shortened(header("location").split('?').next().unwrap_or_default()))),
        404 if answer.body.contains(api::NO_ORDER) => Err(NoAnswer::NoOrder),
        401 if is_unseen => Err(NoAnswer::UnseenTls),
        403 if api::read(&answer.body).is_none() => Err(NoAnswer::Blocked(api::words(&answer.body))),
        429 => Err(NoAnswer::TooOften(retry_after(&answer.headers, answer.date().unwrap_or_default()))),
        status => Err(NoAnswer::Status { status, words: api::words(&answer.body) }),
    }
}

/// What stands for a list that cannot be read.
pub(super) fn unreadable(answer: &str) -> NoAnswer {
    NoAnswer::Unreadable(api::words(answer))
}

/// Checks by what a shop is to be asked, without asking it.
pub fn check(config: &Config, shop: &Shop) -> Result<(), NoAnswer> {
    Asker::new(config).way(shop, "").map(drop)
}

/// Asks a shop how its webhooks do, and returns a line for each.
pub async fn webhooks(config: &Config, shop: &Shop) -> Result<Vec<String>, NoAnswer> {
    let found = hooks(&Asker::new(config), shop).await?;
    let lines = found.into_iter().map(|(topic, status)| format!("the webhook for {topic} is {status}"));
    let lines: Vec<String> = lines.collect();
    Ok(if lines.is_empty() { vec!["it answers, and has no webhook with our address".to_owned()] } else { lines })
}

/// The topic and the status of each webhook that leads here.
pub(super) async fn hooks(asker: &Asker, shop: &Shop) -> Result<Vec<(String, String)>, NoAnswer> {
    let answer = asker.ask_up_to(shop, api::WEBHOOKS, MAX_DETAILS).await?;
    api::webhooks(&answer, &format!("{}{}", shop::ADDRESS, shop.path)).ok_or_else(|| unreadable(&answer))
}

/// The numbers of the orders that a shop has from a day on, the oldest first.
pub async fn from_day(config: &Config, shop: &Shop, day: NaiveDate) -> Result<Vec<String>, NoAnswer> {
    let (asker, mut numbers) = (Asker::new(config), Vec::new());
    for page in 1..=MAX_PAGES {
        let answer = asker.ask(shop, &api::from_day(day, page)).await?;
        let found = api::numbers(&answer).ok_or_else(|| unreadable(&answer))?;
        // Fewer than asked for, or what was there before: this was the last page.
        let is_last = found.len() < 100 || found.last() == numbers.last();
        numbers.extend(found);
        if is_last {
            break;
        }
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_told_in_words_that_say_what_to_do() {
        let refused = r#"{"code":"woocommerce_rest_cannot_view","message":"Sorry, you cannot list resources."}"#;
        for (status, header, body, words) in [
            (
                301,
                ("location", "https://new.example/wp-json/wc/v3/orders?per_page=5"),
                "",
                "on to https://new.example/wp-json/wc/v3/orders: give",
            ),
            (
                401,
                ("link", "<http://shop.example/wp-json/>; rel=\"https://api.w.org/\""),
                refused,
                "does not know that it is reached by HTTPS",
            ),
            (
                401,
                ("link", "<https://shop.example/wp-json/>"),
                refused,
                "401 ('Sorry, you cannot list resources.'); the key may not read",
            ),
            (403, ("server", "nginx"), refused, "403 ('Sorry, you cannot list resources.'); the key may not read"),
            (
                503,
                ("retry-after", "60"),
                "<html><title>Maintenance</title></html>",
                "503 ('Maintenance'); it is asked again by itself",
            ),
        ] {
            let (name, value) = (header.0.parse().expect("it is a name"), header.1.parse().expect("it is a value"));
            let answer = Response {
                status,
                headers: [(name, value)].into_iter().collect(),
                body: body.to_owned(),
                ..Response::default()
            };
            let url = Url::parse("https://shop.example/wp-json/wc/v3/orders").expect("it is an address");
            let said = read(&url, answer).expect_err("it is no list").to_string();
            assert!(said.contains(words), "{said}");
        }
    }

    #[test]
    fn pauses_grow_from_seconds_and_faster_where_tries_may_lock_us_out() {
        let wish = ("retry-after", "30");
        for (status, header, pauses) in [
            (502, wish, [0, 10]),
            (401, wish, [0, 80]),
            (429, ("server", "nginx"), [0, 80]),
            (429, wish, [30, 30]),
            (429, ("retry-after", "18446744073709551615"), [86_400; 2]),
        ] {
            let headers = [(header.0.parse().unwrap(), header.1.parse().unwrap())].into_iter().collect();
            let answer = Response { status, headers, ..Response::default() };
            let error = read(&"https://shop.example".parse().unwrap(), answer).unwrap_err();
            let after = |seconds| error.pause(Duration::from_secs(seconds)).unwrap().as_secs();
            assert_eq!([after(0), after(80)], pauses, "{status}");
        }
    }

    #[test]
    fn a_long_redirect_is_a_short_reason() {
        let headers = [("location".parse().unwrap(), "x".repeat(100_000).parse().unwrap())].into_iter().collect();
        let answer = Response { status: 302, headers, ..Response::default() };
        assert!(read(&"https://shop.example".parse().unwrap(), answer).unwrap_err().to_string().len() < 500);
    }
}
