//! The options that every ERP with sales has, declared once, so that a person says them in one way.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use model::order::{LineKind, OrderLine};
use serde::{Deserialize, Serialize};

use super::options::Named;
use super::{Verification, tax};

/// How a tenant's orders become sales. The driver of an ERP adds its own options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SaleOptions {
    /// How far a sale is driven.
    #[arg(long, value_enum, default_value_t)]
    pub target: Target,
    /// What becomes of payments without a journal: a note at the sale, or nothing.
    #[arg(long, value_enum, default_value_t)]
    pub payments: Payments,
    /// A journal of the ERP in which the payments of a method are booked, such as card=7, or those in one currency, such as
    /// USD:card=8; may be repeated.
    #[arg(long = "journal", value_name = "[CURRENCY:]METHOD=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub journals: Vec<Named>,
    /// A unit of the ERP for a UN/ECE code, such as KGM=2; may be repeated. Default: pieces in the unit of the product, common
    /// units by themselves.
    #[arg(long = "unit", value_name = "CODE=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub units: Vec<Named>,
    /// A tax of the ERP for a rate in percent, such as 21=14, or for a rate in one country, such as ES:21=57; may be repeated.
    /// Default: the only tax on sales with this rate.
    #[arg(long = "tax", value_name = "[COUNTRY:]RATE=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub taxes: Vec<Named>,
    /// The products for lines that are no goods.
    #[command(flatten)]
    #[serde(skip_serializing_if = "Skus::is_empty")]
    pub skus: Skus,
}

impl SaleOptions {
    /// Says what is wrong where the types cannot tell.
    pub fn check(&self) -> Result<(), String> {
        check_names("--journal", &self.journals)?;
        check_names("--unit", &self.units)?;
        check_names("--tax", &self.taxes)?;
        tax::check(&self.taxes)?;
        self.skus.check()
    }

    /// What follows when nobody knows whether the ERP has heard of a payment. Nothing keeps a second note away, nor a second payment in
    /// Tryton, so that "not found" has to wait.
    pub fn payment_verification(&self) -> Verification {
        if self.payments == Payments::Ignore && self.journals.is_empty() {
            Verification::SendAgain
        } else {
            Verification::LookAndWait
        }
    }
}

/// How far a sale is driven.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// It stays a draft, for a person.
    Draft,
    /// It is a quotation, with a number.
    Quotation,
    /// It is confirmed; the ERP processes it.
    #[default]
    Confirmed,
}

/// What becomes of payments whose method has no journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Payments {
    /// A note at the sale tells people of each.
    #[default]
    Note,
    /// The ERP is told nothing of them.
    Ignore,
}

/// Products by the kind of line: the codes of the ERP's products.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Skus {
    /// The code of the product for shipping lines. Default, as for the other kinds of lines: a line without a product, where
    /// the ERP takes one.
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
    /// The code of the product for gift cards that pay.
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
}

impl Skus {
    /// The code of the ERP's product for a line: of goods their SKU, of anything else the one that was named.
    pub fn code_of<'a>(&'a self, line: &'a OrderLine) -> Option<&'a str> {
        if line.kind == LineKind::Product {
            return line.sku.as_deref();
        }
        self.all().find(|(known, _)| *known == line.kind.as_str()).map(|(_, sku)| sku)
    }

    /// Whether there is a product for a line for the rounding.
    pub fn has_rounding(&self) -> bool {
        self.rounding.is_some()
    }

    fn check(&self) -> Result<(), String> {
        match self.all().find(|(_, sku)| sku.trim().is_empty()) {
            Some((kind, _)) => Err(format!("the product for '{kind}' is a code of the ERP's, and not empty")),
            None => Ok(()),
        }
    }

    fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("shipping", &self.shipping),
            ("fee", &self.fee),
            ("discount", &self.discount),
            ("gift_card", &self.gift_card),
            ("deposit", &self.deposit),
            ("rounding", &self.rounding),
        ];
        all.into_iter().filter_map(|(kind, sku)| Some((kind, sku.as_deref()?)))
    }
}

/// Makes sure that every name is there once, with an id that can be one.
pub fn check_names(option: &str, all: &[Named]) -> Result<(), String> {
    let mut known = BTreeSet::new();
    if let Some(Named(name, _)) = all.iter().find(|Named(name, _)| !known.insert(name)) {
        return Err(format!("{option} names '{name}' twice; leave one of them out"));
    }
    match all.iter().find(|Named(_, id)| *id == 0) {
        Some(Named(name, _)) => Err(format!("'{name}' is an id in the ERP, 1 or more, and not 0")),
        None => Ok(()),
    }
}
