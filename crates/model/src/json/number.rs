//! Exact decimal numbers: every spelling of one number has one canonical text.
//!
//! The canonical text has no exponent, no trailing zeros after the point, no needless leading zeros
//! and no `-0`. It is part of the fingerprint, version 1, and therefore frozen. No digit is ever
//! lost: nothing here is a binary float.

/// An exact decimal, held as its canonical text: `2`, `-0.05`, `1200`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Number(String);

impl Number {
    /// The maximum digits of a number written without an exponent, so that `1e999999999` cannot
    /// allocate a gigabyte.
    pub const MAX_DIGITS: i64 = 1_000;

    /// Reads a literal of the grammar of JSON (RFC 8259 section 6). `None` when it has more than
    /// [`Number::MAX_DIGITS`].
    pub(super) fn from_literal(literal: &str) -> Option<Number> {
        let (mantissa, exponent) = literal.split_once(['e', 'E']).unwrap_or((literal, "0"));
        // An exponent that overflows `i32` is saturated: the number is zero, or too long anyway.
        let largest = if exponent.starts_with('-') {
            i32::MIN
        } else {
            i32::MAX
        };
        expand(
            mantissa,
            exponent.parse().unwrap_or(largest).into(),
            Self::MAX_DIGITS,
        )
    }

    /// Reads a decimal written as text, `-?[0-9]+(\.[0-9]+)?`: here leading zeros are allowed and
    /// an exponent is not. Its length is not limited, as it is already written out. `None` for any
    /// other text.
    #[must_use]
    pub fn from_decimal(text: &str) -> Option<Number> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
        let all_digits =
            |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        if all_digits(whole) && all_digits(fraction) {
            expand(text, 0, i64::MAX)
        } else {
            None
        }
    }

    /// The canonical text, which is itself a JSON number.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<u32> for Number {
    fn from(value: u32) -> Number {
        Number(value.to_string())
    }
}

/// The canonical text of `mantissa` with its point moved by `exponent` digits; `None` when it has
/// more than `limit` digits.
fn expand(mantissa: &str, exponent: i64, limit: i64) -> Option<Number> {
    let (sign, unsigned) = mantissa
        .strip_prefix('-')
        .map_or(("", mantissa), |unsigned| ("-", unsigned));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_start_matches('0');
    // How many of the digits stand before the point; below zero, zeros follow the point first.
    let point = length(whole) - (length(&all) - length(digits)) + exponent;
    let digits = digits.trim_end_matches('0');
    if digits.is_empty() {
        return Some(Number("0".to_owned()));
    }
    let missing = point - length(digits);
    if point.max(1) + (-missing).max(0) > limit {
        return None;
    }
    let zeros = |count: i64| "0".repeat(usize::try_from(count).unwrap_or(0));
    Some(Number(match usize::try_from(point) {
        Ok(point) if point > 0 && missing < 0 => {
            [sign, &digits[..point], ".", &digits[point..]].concat()
        }
        Ok(point) if point > 0 => [sign, digits, &zeros(missing)].concat(),
        _ => [sign, "0.", &zeros(-point), digits].concat(),
    }))
}

fn length(text: &str) -> i64 {
    i64::try_from(text.len()).unwrap_or(i64::MAX)
}
