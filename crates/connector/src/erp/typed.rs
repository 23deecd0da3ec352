//! The stored form of an option's value, from the forms in which people type it.
//!
//! It applies only to what is typed now. A stored value loads as it is.

use chrono_tz::TZ_VARIANTS;
use model::money::{Currency, exact};

/// The stored form of one value of the option with this name, such as `DE:5.5=3` for `--tax
/// 'de:5,5 % = 3'`.
///
/// # Errors
/// The right form, if the value could never have the effect that was meant.
pub fn value(option: &str, typed: &str) -> Result<String, String> {
    let typed = typed.trim();
    let is_code_by_rate = matches!(option, "shipping-sku" | "fee-sku" | "discount-sku");
    let has_keys = is_code_by_rate || matches!(option, "tax" | "journal" | "pricelist" | "unit");

    let (name, target) = match typed.split_once('=') {
        Some((name, target)) if has_keys => (key(option, name), target.trim()),
        _ if is_code_by_rate => return Ok(typed.to_owned()),
        _ => return Ok(key(option, typed)),
    };

    if is_code_by_rate && exact(&name).is_none() {
        return Err(format!(
            "--{option} needs CODE or RATE=CODE, such as 5.5={target}, not '{typed}'"
        ));
    }
    if option == "pricelist" && Currency::from_code(&name).is_none() {
        return Err(format!(
            "--pricelist needs a currency code, such as EUR={target}, not '{typed}'"
        ));
    }
    Ok(format!("{name}={target}"))
}

/// The stored form of what precedes the `=` in an option's value, or of a value without one.
#[must_use]
pub fn key(option: &str, typed: &str) -> String {
    let typed = typed.trim();
    if let ("tax", Some((rate, rate_id))) = (option, typed.split_once('@')) {
        return format!("{}@{}", key(option, rate), rate_id.trim());
    }

    match (option, typed.split_once(':')) {
        ("tax", Some((scope, rates))) => {
            format!("{}:{}", scope.trim().to_uppercase(), sum_of_rates(rates))
        }
        ("tax", None) => sum_of_rates(typed),
        ("journal", Some((currency, method))) => {
            // A method's own name may contain a colon.
            let currency = currency.trim().to_uppercase();
            match Currency::from_code(&currency) {
                Some(_) => format!("{currency}:{}", method.trim()),
                None => typed.to_owned(),
            }
        }
        ("pricelist" | "unit", _) => typed.to_uppercase(),
        ("accept-revenue-account" | "shipping-sku" | "fee-sku" | "discount-sku", _) => rate(typed),
        ("time-zone", _) => {
            let mut zones = TZ_VARIANTS.iter().map(|zone| zone.name());
            let known = zones.find(|zone| zone.eq_ignore_ascii_case(typed));
            known.unwrap_or(typed).to_owned()
        }
        _ => typed.to_owned(),
    }
}

/// Refuses a comma-separated list of rates that is also one rate with a decimal comma.
pub fn check_list(option: &str, typed: &[String]) -> Result<(), String> {
    if let ("accept-revenue-account", [whole, tenths]) = (option, typed)
        && whole.parse::<u8>().is_ok()
        && let [tenths @ b'1'..=b'9'] = tenths.trim_end_matches(['%', ' ']).as_bytes()
    {
        let tenths = char::from(*tenths);
        return Err(format!(
            "--{option} {whole},{tenths} could be one rate or two; write {whole}.{tenths}, or \
             repeat the option for each rate"
        ));
    }
    Ok(())
}

fn sum_of_rates(typed: &str) -> String {
    typed.split('+').map(rate).collect::<Vec<_>>().join("+")
}

/// `5.5` for `5,5 %`. Anything but a rate stays as it is.
fn rate(typed: &str) -> String {
    let number = typed
        .trim()
        .trim_end_matches('%')
        .trim_end()
        .replace(',', ".");
    match exact(&number) {
        Some(_) => number,
        None => typed.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{check_list, value};

    #[test]
    fn a_value_is_stored_as_it_was_meant() {
        for (option, typed, stored) in [
            ("tax", " de:5,5 % = 3", "DE:5.5=3"),
            ("tax", "in:9% + 9%=4", "IN:9+9=4"),
            ("journal", "usd: stripe =8", "USD:stripe=8"),
            ("journal", "pay:Card=8", "pay:Card=8"),
            ("pricelist", "usd=3", "USD=3"),
            ("unit", "kgm=2", "KGM=2"),
            ("shipping-sku", "5,5%=Ship-55", "5.5=Ship-55"),
            ("shipping-sku", "10,5", "10,5"),
            ("time-zone", "europe/berlin", "Europe/Berlin"),
            (
                "url",
                "https://erp.example/?a= b",
                "https://erp.example/?a= b",
            ),
        ] {
            assert_eq!(value(option, typed).as_deref(), Ok(stored));
        }
    }

    #[test]
    fn what_could_never_work_or_is_ambiguous_is_refused() {
        assert!(value("fee-sku", "DE:7=FEE").is_err());
        assert!(value("pricelist", "euro=1").is_err());

        let list =
            |typed: [&str; 2]| check_list("accept-revenue-account", &typed.map(str::to_owned));
        assert!(list(["8", "1"]).is_err());
        assert!(list(["7", "20"]).is_ok() && list(["19", "0"]).is_ok());
    }
}
