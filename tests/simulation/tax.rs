//! Tax at the simulation's two rates. Prices are whole euros and include tax, which is in cents.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Neg, Sub};

use ledger::tax::TaxByRate;
use rust_decimal::Decimal;

use super::shop::RATES;

pub fn whole(number: Decimal) -> i64 {
    assert!(number.fract().is_zero(), "{number} is not whole");
    i64::try_from(number).unwrap()
}

pub fn cents_of(euros: Decimal) -> i64 {
    whole((euros * Decimal::ONE_HUNDRED).round())
}

/// Cents of tax at each of the [`RATES`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tax(pub [i64; 2]);

impl Tax {
    /// The tax in these euros at each rate.
    pub fn of(euros: [i64; 2]) -> Tax {
        Tax([0, 1].map(|place| {
            let rate = RATES[place];
            divide(100 * euros[place] * rate, 100 + rate)
        }))
    }

    /// The tax in euros at the first rate, which shipping and discounts have too.
    pub fn at_standard_rate(euros: i64) -> Tax {
        Tax::of([euros, 0])
    }

    /// The share of this tax that `part` has of `all`.
    pub fn share(self, part: i64, all: i64) -> Tax {
        Tax(self.0.map(|cents| divide(cents * part, all)))
    }

    /// Whether no rate differs by more than these cents.
    pub fn is_near(self, other: Tax, cents: i64) -> bool {
        (self - other).0.iter().all(|gap| gap.abs() <= cents)
    }

    pub fn euros(self) -> [Decimal; 2] {
        self.0.map(|cents| Decimal::new(cents, 2))
    }

    pub fn by_rate(self) -> TaxByRate {
        let rates = RATES.map(Decimal::from);
        rates.into_iter().zip(self.euros()).collect()
    }

    pub fn from_rates(tax: &TaxByRate) -> Tax {
        Tax(RATES.map(|rate| cents_of(tax.at(rate.into()))))
    }
}

/// Rounds half away from zero. The divisor is above zero.
fn divide(dividend: i64, divisor: i64) -> i64 {
    (2 * dividend + dividend.signum() * divisor) / (2 * divisor)
}

impl Add for Tax {
    type Output = Tax;

    fn add(self, other: Tax) -> Tax {
        Tax([self.0[0] + other.0[0], self.0[1] + other.0[1]])
    }
}

impl AddAssign for Tax {
    fn add_assign(&mut self, other: Tax) {
        *self = *self + other;
    }
}

impl Neg for Tax {
    type Output = Tax;

    fn neg(self) -> Tax {
        Tax([-self.0[0], -self.0[1]])
    }
}

impl Sub for Tax {
    type Output = Tax;

    fn sub(self, other: Tax) -> Tax {
        self + -other
    }
}

impl Sum for Tax {
    fn sum<I: Iterator<Item = Tax>>(taxes: I) -> Tax {
        taxes.fold(Tax::default(), Add::add)
    }
}
