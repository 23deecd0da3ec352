//! The options shared by all ERPs that have sales.

use std::collections::BTreeSet;

use chrono::NaiveDate;
use chrono_tz::Tz;
use clap::{Args, ValueEnum};
use model::order::{LineKind, OrderLine};
use model::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::mapping::{Mappings, Source};
use super::options::Named;
use super::{Verification, tax};
use crate::Failure;

/// How orders become sales. Each driver adds its own options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SaleOptions {
    /// The state to which a sale is advanced.
    #[arg(long, value_enum, default_value_t)]
    pub target: Target,
    /// What to do with payments that have no journal.
    #[arg(long, value_enum, default_value_t)]
    pub payments: Payments,
    /// The journal for a payment method, such as card=7, or for a method and currency, such as
    /// USD:card=8; may be repeated.
    #[arg(long = "journal", value_name = "[CURRENCY:]METHOD=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub journals: Vec<Named>,
    /// The shop's time zone, such as Europe/Berlin. It decides the date of each booking. Default: UTC.
    #[arg(long, value_name = "ZONE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The ERP's unit for a UN/ECE code, such as KGM=2; may be repeated. Default: the product's
    /// unit for pieces; common units are matched automatically.
    #[arg(long = "unit", value_name = "CODE=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub units: Vec<Named>,
    /// The ERP's tax for a rate in percent, such as 21=14, or for a rate in one country, such as
    /// ES:21=57; may be repeated. EU:0 is for tax-free orders of businesses in the EU, and EXPORT:0
    /// for those to other countries. Default: the only sales tax with this rate, unless that is 0.
    #[arg(long = "tax", value_name = "[COUNTRY:]RATE=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub taxes: Vec<Named>,
    /// A warehouse whose stock is offered to shops; may be repeated. Default: all of the company in
    /// Odoo, and those of the web shop in Tryton.
    #[arg(long = "warehouse", value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warehouses: Vec<u32>,
    /// The products for lines that are not goods.
    #[command(flatten)]
    #[serde(skip_serializing_if = "Skus::is_empty")]
    pub skus: Skus,
}

impl SaleOptions {
    /// Validation beyond the types.
    pub fn check(&self) -> Result<(), String> {
        check_names("--journal", &self.journals)?;
        check_names("--unit", &self.units)?;
        check_names("--tax", &self.taxes)?;
        tax::check(&self.taxes)?;
        if let Some(name) = self
            .time_zone
            .as_ref()
            .filter(|name| name.parse::<Tz>().is_err())
        {
            return Err(format!(
                "unknown time zone '{name}'; use a name such as Europe/Berlin"
            ));
        }
        self.skus.check()
    }

    /// The shop's time zone.
    #[must_use]
    pub fn zone(&self) -> Tz {
        self.time_zone
            .as_ref()
            .and_then(|name| name.parse().ok())
            .unwrap_or(Tz::UTC)
    }

    /// The shop's date at a moment.
    #[must_use]
    pub fn day(&self, moment: Timestamp) -> NaiveDate {
        moment.and_utc().with_timezone(&self.zone()).date_naive()
    }

    /// Overrides these options with a connection's stored [`Mappings`].
    pub fn apply(&mut self, mappings: &str) -> Result<(), Failure> {
        for (source, target) in Mappings::read(mappings)?.all() {
            match source {
                Source::Sku(_) | Source::Variant(_) => {
                    self.skus.goods.set(&source, Some(target.to_owned()));
                }
                Source::Line(kind) => self.skus.set(kind, target),
                Source::Tax(name) => {
                    let invalid = |_| {
                        Failure::Misconfigured(format!(
                            "the mapping of the tax {name} is not an id"
                        ))
                    };
                    let id = target.parse().map_err(invalid)?;
                    tax::choose(&mut self.taxes, Named(name, id));
                }
            }
        }
        Ok(())
    }

    /// Checks that the chosen warehouses are among the ERP's, because an unknown one looks empty.
    pub fn check_warehouses(&self, known: &[i64]) -> Result<(), Failure> {
        match self
            .warehouses
            .iter()
            .find(|id| !known.contains(&i64::from(**id)))
        {
            Some(id) => Err(Failure::Misconfigured(format!(
                "--warehouse {id} names no warehouse; the ERP has {known:?}"
            ))),
            None => Ok(()),
        }
    }

    /// The state to which a sale is advanced. One that is held for its payment is not confirmed.
    #[must_use]
    pub fn target_of(&self, is_held: bool) -> Target {
        if is_held && self.target == Target::Confirmed {
            Target::Quotation
        } else {
            self.target
        }
    }

    /// How an unknown outcome of a payment is resolved. Notes, and payments in Tryton, are not
    /// unique, so "not found" counts only after the settle window.
    #[must_use]
    pub fn payment_verification(&self) -> Verification {
        if self.payments == Payments::Ignore && self.journals.is_empty() {
            Verification::Resend
        } else {
            Verification::LookupAndWait
        }
    }
}

/// The state to which a sale is advanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// A draft, for staff to review.
    Draft,
    /// A quotation with a number.
    Quotation,
    /// Confirmed, so that the ERP processes it.
    #[default]
    Confirmed,
}

/// What to do with payments whose method has no journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Payments {
    /// Add a note to the sale.
    #[default]
    Note,
    /// Do not send them.
    Ignore,
}

/// The ERP's product codes, by kind of line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Skus {
    /// The code of the product for shipping lines. Default, as for the other kinds: a line without
    /// a product, if the ERP allows that.
    #[arg(long = "shipping-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    shipping: Option<String>,
    /// The code of the product for fees.
    #[arg(long = "fee-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    fee: Option<String>,
    /// The code of the product for discounts.
    #[arg(long = "discount-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    discount: Option<String>,
    /// The code of the product for redeemed gift cards.
    #[arg(long = "gift-card-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    gift_card: Option<String>,
    /// The code of the product for deposits.
    #[arg(long = "deposit-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    deposit: Option<String>,
    /// The code of the product for rounding.
    #[arg(long = "rounding-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    rounding: Option<String>,
    /// The mappings of SKUs and variants.
    #[arg(skip)]
    #[serde(skip)]
    goods: Mappings,
}

impl Skus {
    /// The product code of a line: the SKU or its mapping for goods, otherwise the configured one.
    #[must_use]
    pub fn code_of<'a>(&'a self, line: &'a OrderLine) -> Option<&'a str> {
        if line.kind == LineKind::Product {
            return self.goods.code_of_line(line);
        }
        self.all()
            .find(|(known, _)| *known == line.kind.as_str())
            .map(|(_, sku)| sku)
    }

    /// [`Skus::code_of`] a line that is being entered in the ERP.
    ///
    /// # Errors
    /// [`Failure::Unmapped`] for a variant of which only the SKU is mapped.
    pub fn code_to_enter<'a>(&'a self, line: &'a OrderLine) -> Result<Option<&'a str>, Failure> {
        match (self.code_of(line), &line.sku) {
            (None, Some(sku)) if line.kind == LineKind::Product => {
                let detail = format!(
                    "the mapping of the SKU {sku} does not cover its variants; map this one"
                );
                Err(Failure::no_product(line, detail))
            }
            (code, _) => Ok(code),
        }
    }

    fn set(&mut self, kind: LineKind, code: &str) {
        let field = match kind {
            LineKind::Product => return,
            LineKind::Shipping => &mut self.shipping,
            LineKind::Fee => &mut self.fee,
            LineKind::Discount => &mut self.discount,
            LineKind::GiftCard => &mut self.gift_card,
            LineKind::Deposit => &mut self.deposit,
            LineKind::Rounding => &mut self.rounding,
        };
        *field = Some(code.to_owned());
    }

    fn check(&self) -> Result<(), String> {
        match self.all().find(|(_, sku)| sku.trim().is_empty()) {
            Some((kind, _)) => Err(format!("the product code for '{kind}' must not be empty")),
            None => Ok(()),
        }
    }

    fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// The configured codes, each with its kind of line.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("shipping", &self.shipping),
            ("fee", &self.fee),
            ("discount", &self.discount),
            ("gift_card", &self.gift_card),
            ("deposit", &self.deposit),
            ("rounding", &self.rounding),
        ];
        all.into_iter()
            .filter_map(|(kind, sku)| Some((kind, sku.as_deref()?)))
    }
}

/// Checks that every name is unique and no id is 0.
pub fn check_names(option: &str, all: &[Named]) -> Result<(), String> {
    let mut known = BTreeSet::new();
    if let Some(Named(name, _)) = all.iter().find(|Named(name, _)| !known.insert(name)) {
        return Err(format!("{option} names '{name}' twice; remove one"));
    }
    match all.iter().find(|Named(_, id)| *id == 0) {
        Some(Named(name, _)) => Err(format!("'{name}' must be an ERP id of at least 1")),
        None => Ok(()),
    }
}
