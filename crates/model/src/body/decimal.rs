//! Decimals in a body: a JSON number or text, exact, with limits of digits and sign.

use crate::json::{Json, Number};

/// The limits of a decimal field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecimalRule {
    /// The maximum digits before the point, without leading zeros.
    pub whole_digits: usize,
    /// The maximum digits after the point, without trailing zeros.
    pub fraction_digits: usize,
    /// The allowed signs.
    pub sign: Sign,
}

/// Which signs a decimal may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// Greater than zero.
    Positive,
    /// Zero or greater.
    NotNegative,
    /// Negative, zero or positive.
    Any,
}

/// Why a decimal breaks its rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecimalError {
    TooManyDigits,
    TooSmall,
}

impl DecimalRule {
    /// The rule of a quantity, price or amount: at most 28 digits.
    #[must_use]
    pub const fn new(whole_digits: usize, fraction_digits: usize, sign: Sign) -> DecimalRule {
        assert!(
            whole_digits + fraction_digits <= 28,
            "a Decimal holds 28 digits exactly"
        );
        DecimalRule {
            whole_digits,
            fraction_digits,
            sign,
        }
    }

    pub(super) fn check(self, number: &Number) -> Result<(), DecimalError> {
        let negative = number.as_str().starts_with('-');
        let unsigned = number.as_str().trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if whole.len() > self.whole_digits || fraction.len() > self.fraction_digits {
            return Err(DecimalError::TooManyDigits);
        }
        let too_small = match self.sign {
            Sign::Positive => negative || unsigned == "0",
            Sign::NotNegative => negative,
            Sign::Any => false,
        };
        if too_small {
            Err(DecimalError::TooSmall)
        } else {
            Ok(())
        }
    }
}

/// The exact decimal in a number or in text; `None` when it is neither.
pub(super) fn read(value: &Json) -> Option<Number> {
    match value {
        Json::Number(number) => Some(number.clone()),
        Json::Text(text) => Number::from_decimal(text),
        _ => None,
    }
}
