//! Reads an amount as a person types it. A browser's number field can't be used for that: it
//! silently drops whichever separator its own language doesn't expect.

use order_service::problem::{Code, Problem};
use rust_decimal::Decimal;

/// What can stand between thousands, besides a point or a comma.
const GROUP_SEPARATORS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// The signs that people write for a currency, besides its code.
const SIGNS: &[(&str, &[&str])] = &[
    ("€", &["EUR"]),
    ("£", &["GBP"]),
    ("$", &["USD", "CAD", "AUD", "NZD", "SGD", "HKD", "MXN"]),
    ("¥", &["JPY", "CNY"]),
    ("₹", &["INR"]),
    ("fr.", &["CHF"]),
    ("ft", &["HUF"]),
    ("kč", &["CZK"]),
    ("kr.", &["DKK", "ISK", "NOK", "SEK"]),
    ("kr", &["DKK", "ISK", "NOK", "SEK"]),
    ("zł", &["PLN"]),
];

/// `text` without the code or sign of `currency` at its start or end. That of another currency stays.
fn without_currency(text: &str, currency: &str) -> String {
    let (text, code) = (text.to_lowercase(), currency.to_lowercase());
    let signs = SIGNS.iter().filter(|(_, codes)| codes.contains(&currency));

    let number = signs
        .map(|(sign, _)| *sign)
        .chain([code.as_str()])
        .find_map(|sign| text.strip_prefix(sign).or_else(|| text.strip_suffix(sign)));
    number.unwrap_or(&text).trim().to_owned()
}

/// The one amount that `text` can mean in the currency with this code.
pub fn read(text: &str, currency: &str) -> Result<Decimal, Problem> {
    let detail = match readings(&without_currency(text, currency))[..] {
        [amount] => return Ok(amount),
        [small, large] => {
            let small = unambiguous(small);
            format!("'{text}' can mean two amounts. Enter either {large} or {small}.")
        }
        _ => format!(
            "'{text}' isn't an amount in the order's currency. Enter one such as 12.50 or 12,50."
        ),
    };
    Err(Problem::new(Code::InvalidRequest, detail))
}

/// An amount as a text that [`read`] doesn't ask about.
pub fn unambiguous(amount: Decimal) -> String {
    let zero = if amount.scale() == 3 { "0" } else { "" };
    format!("{amount}{zero}")
}

/// Every amount that `text` can mean, the smaller first. `1.200` has two.
fn readings(text: &str) -> Vec<Decimal> {
    let mut amounts: Vec<Decimal> = [('.', ','), (',', '.')]
        .into_iter()
        .filter_map(|(point, thousands)| reading(text, point, thousands))
        .collect();
    amounts.sort_unstable();
    amounts.dedup();
    amounts
}

fn reading(text: &str, point: char, thousands: char) -> Option<Decimal> {
    let (whole, fraction) = text.split_once(point).unwrap_or((text, ""));
    let groups: Vec<&str> = whole
        .split(|c| c == thousands || GROUP_SEPARATORS.contains(&c))
        .collect();
    if let [first, middle @ .., last] = &groups[..] {
        // India groups by two above a thousand: 1,20,000.
        let is_grouped = (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && middle.iter().all(|group| (2..=3).contains(&group.len()))
            && last.len() == 3;
        if !is_grouped {
            return None;
        }
    }

    let whole = groups.concat();
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    model::money::exact(&format!("0{whole}.{fraction}0")).map(|amount| amount.normalize())
}
