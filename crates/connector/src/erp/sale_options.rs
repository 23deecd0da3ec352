//! The options shared by all ERPs that have sales.

use std::collections::BTreeSet;

use chrono::NaiveDate;
use chrono_tz::Tz;
use clap::{Args, ValueEnum};
use model::money::exact;
use model::order::{LineKind, OrderLine};
use model::time::Timestamp;
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::mapping::{Mappings, Source};
use super::options::Named;
use super::{Verification, tax, time_zone};
use crate::Failure;

/// How orders become sales. Each driver adds its own options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SaleOptions {
    /// The state to advance each sales order to.
    #[arg(long, value_enum, default_value_t)]
    pub target: Target,
    /// What to do with payments that have no journal.
    #[arg(long, value_enum, default_value_t)]
    pub payments: Payments,
    /// The journal for a payment method, such as card=BNK1, or for a currency and method, such as
    /// USD:card=BNK2. Give its code, name or ID; Tryton needs the ID. Can be repeated.
    #[arg(long = "journal", value_name = "[CURRENCY:]METHOD=JOURNAL")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub journals: Vec<Named>,
    /// The name of the shop's time zone.
    #[arg(long, value_name = "ZONE", help = time_zone::HELP)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The ERP's unit for a UN/ECE code, such as KGM=2. Can be repeated. By default, counted items
    /// use the product's own unit, and common units are matched automatically.
    #[arg(long = "unit", value_name = "CODE=ID")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub units: Vec<Named>,
    /// The ERP's tax for a percentage rate, by its ID or its name in Odoo, such as 21=14, or for a rate
    /// in one country, such as 'FR:20=20% G'. Can be repeated. Use EU:0 for tax-free orders from businesses in the EU, EXPORT:0
    /// for tax-free orders to other countries, IN:9+9 for a group of two taxes on one line, and
    /// 4@web#7 for the shop's regional rate with that ID. Default: the product's own tax in Odoo,
    /// or the only sales tax with that rate.
    #[arg(long = "tax", value_name = "[COUNTRY:]RATE=TAX")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub taxes: Vec<Named>,
    /// From the connection's mappings.
    #[arg(skip)]
    #[serde(skip)]
    pub first_regions: tax::FirstRegions,
    /// A warehouse whose stock is offered to shops. Can be repeated. Default: all of the company's
    /// warehouses in Odoo, or the web shop's in Tryton.
    #[arg(long = "warehouse", value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warehouses: Vec<u32>,
    /// The products for lines that are not goods.
    #[command(flatten)]
    #[serde(skip_serializing_if = "Skus::is_empty")]
    pub skus: Skus,
}

impl SaleOptions {
    /// The id of the journal in which a payment is booked, if its method has one.
    #[must_use]
    pub fn journal_of(&self, method: &str, currency: &str) -> Option<u32> {
        let named = |key: &str| self.journals.iter().find(|Named(name, _)| name == key);
        let Named(_, id) = named(&format!("{currency}:{method}")).or_else(|| named(method))?;
        Some(*id)
    }

    /// Whether a payment method has a journal in any currency.
    #[must_use]
    pub fn has_journal(&self, method: &str) -> bool {
        self.journals.iter().any(|Named(name, _)| {
            let without_currency = name.split_once(':').map(|(_, method)| method);
            name == method || without_currency == Some(method)
        })
    }

    /// Validation beyond the types.
    pub fn check(&self) -> Result<(), String> {
        check_names("--journal", &self.journals)?;
        check_names("--unit", &self.units)?;
        check_names("--tax", &self.taxes)?;
        tax::check(&self.taxes)?;
        time_zone::check(self.time_zone.as_deref())?;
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
        time_zone::day(self.zone(), moment)
    }

    /// Overrides these options with a connection's stored [`Mappings`].
    pub fn apply(&mut self, mappings: &str) -> Result<(), Failure> {
        let mappings = Mappings::read(mappings)?;
        self.first_regions = mappings.first_regions();

        for (source, target) in mappings.all() {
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
                "--warehouse {id} doesn't match any warehouse; the ERP has {known:?}"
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

/// The state to advance each sales order to.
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
    /// Add a note to the sales order.
    #[default]
    Note,
    /// Don't send them.
    Ignore,
}

/// The ERP's product codes, by kind of line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Skus {
    /// The product code for shipping lines, or for shipping at one tax rate, such as 7=SHIPPING-7.
    /// Can be repeated. As with the other kinds of line, the default is a line without a product,
    /// if the ERP allows that.
    #[arg(long = "shipping-sku", value_name = "[RATE=]CODE")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "KindCode")]
    shipping: Vec<KindCode>,
    /// The product code for fees, or for fees at one tax rate. Can be repeated.
    #[arg(long = "fee-sku", value_name = "[RATE=]CODE")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "KindCode")]
    fee: Vec<KindCode>,
    /// The product code for discounts, or for discounts at one tax rate. Can be repeated.
    #[arg(long = "discount-sku", value_name = "[RATE=]CODE")]
    #[serde(skip_serializing_if = "Vec::is_empty", with = "KindCode")]
    discount: Vec<KindCode>,
    /// The product code for redeemed gift cards.
    #[arg(long = "gift-card-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    gift_card: Option<String>,
    /// The product code for deposits.
    #[arg(long = "deposit-sku", value_name = "CODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    deposit: Option<String>,
    /// The product code for rounding.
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

        let rates: Vec<Decimal> = line.taxes.iter().filter_map(|tax| tax.rate).collect();
        self.code_for(line.kind, &rates)
    }

    /// The configured code for a line other than goods that has these tax rates. Without any rate,
    /// that is the general code of its kind.
    #[must_use]
    pub fn code_for(&self, kind: LineKind, rates: &[Decimal]) -> Option<&str> {
        let codes = self.of_kind(kind);
        let for_rate = codes
            .iter()
            .find(|(rate, _)| rate.is_some_and(|rate| rates == [rate]));
        let general = codes.iter().find(|(rate, _)| rate.is_none());

        for_rate.or(general).map(|(_, code)| *code)
    }

    /// The kinds of line for which a code is configured, for whatever rate.
    pub fn kinds_with<'a>(&'a self, code: &'a str) -> impl Iterator<Item = LineKind> {
        self.all()
            .filter(move |(_, known)| *known == code)
            .filter_map(|(kind, _)| LineKind::from_text(kind))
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

    /// Replaces the general code of a kind. Its codes for single rates stay.
    fn set(&mut self, kind: LineKind, code: &str) {
        let code = code.to_owned();
        match kind {
            LineKind::Product => {}
            LineKind::Shipping => KindCode::set_general(&mut self.shipping, code),
            LineKind::Fee => KindCode::set_general(&mut self.fee, code),
            LineKind::Discount => KindCode::set_general(&mut self.discount, code),
            LineKind::GiftCard => self.gift_card = Some(code),
            LineKind::Deposit => self.deposit = Some(code),
            LineKind::Rounding => self.rounding = Some(code),
        }
    }

    fn check(&self) -> Result<(), String> {
        for kind in KINDS_WITH_CODE {
            let mut rates = BTreeSet::new();
            for (rate, code) in self.of_kind(kind) {
                if code.trim().is_empty() {
                    return Err(format!("the product code for '{kind}' must not be empty"));
                }
                if !rates.insert(rate) {
                    return Err(format!(
                        "'{kind}' has two product codes for the same lines; remove one, or give it \
                         a rate, as in 7={code}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// The configured codes, each with its kind of line.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        KINDS_WITH_CODE.into_iter().flat_map(|kind| {
            let codes = self.of_kind(kind).into_iter();
            codes.map(move |(_, code)| (kind.as_str(), code))
        })
    }

    /// The configured codes of a kind, each with its rate if it is only for that rate.
    #[must_use]
    pub fn of_kind(&self, kind: LineKind) -> Vec<(Option<Decimal>, &str)> {
        let (for_each_rate, general): (&[KindCode], _) = match kind {
            LineKind::Product => (&[], None),
            LineKind::Shipping => (&self.shipping, None),
            LineKind::Fee => (&self.fee, None),
            LineKind::Discount => (&self.discount, None),
            LineKind::GiftCard => (&[], self.gift_card.as_deref()),
            LineKind::Deposit => (&[], self.deposit.as_deref()),
            LineKind::Rounding => (&[], self.rounding.as_deref()),
        };

        for_each_rate
            .iter()
            .map(|one| (one.rate, one.code.as_str()))
            .chain(general.map(|code| (None, code)))
            .collect()
    }
}

/// The kinds of line whose product an option names.
const KINDS_WITH_CODE: [LineKind; 6] = [
    LineKind::Shipping,
    LineKind::Fee,
    LineKind::Discount,
    LineKind::GiftCard,
    LineKind::Deposit,
    LineKind::Rounding,
];

/// One value of an option such as `--shipping-sku`: `SHIPPING`, or `7=SHIPPING-7` for the lines with
/// a tax of 7 %. A product for each rate lets the ERP book each rate on its own revenue account.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KindCode {
    rate: Option<Decimal>,
    code: String,
}

/// The stored form of a kind's codes: a single text, or a list.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredCodes {
    One(String),
    Several(Vec<String>),
}

impl From<String> for KindCode {
    fn from(text: String) -> KindCode {
        let with_rate = text
            .split_once('=')
            .and_then(|(rate, code)| Some((exact(rate)?, code.to_owned())));

        match with_rate {
            Some((rate, code)) => KindCode {
                rate: Some(rate),
                code,
            },
            None => KindCode {
                rate: None,
                code: text,
            },
        }
    }
}

impl KindCode {
    fn set_general(all: &mut Vec<KindCode>, code: String) {
        all.retain(|one| one.rate.is_some());
        all.push(KindCode { rate: None, code });
    }

    fn text(&self) -> String {
        match self.rate {
            Some(rate) => format!("{rate}={}", self.code),
            None => self.code.clone(),
        }
    }

    fn serialize<S: Serializer>(all: &[KindCode], serializer: S) -> Result<S::Ok, S::Error> {
        let stored = match all {
            [one] => StoredCodes::One(one.text()),
            _ => StoredCodes::Several(all.iter().map(KindCode::text).collect()),
        };
        stored.serialize(serializer)
    }

    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<KindCode>, D::Error> {
        let texts = match StoredCodes::deserialize(deserializer)? {
            StoredCodes::One(text) => vec![text],
            StoredCodes::Several(texts) => texts,
        };
        Ok(texts.into_iter().map(KindCode::from).collect())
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

#[cfg(test)]
mod tests {
    use super::*;

    fn skus(stored: &str) -> Skus {
        serde_json::from_str(stored).expect("the codes can be read")
    }

    #[test]
    fn a_line_gets_the_product_of_its_rate_or_else_the_general_one() {
        let mut skus = skus(r#"{"shipping":["SHIP","7.0=SHIP-7"],"fee":"7=FEE-7"}"#);
        skus.set(LineKind::Shipping, "POST");

        for (kind, rates, expected) in [
            (LineKind::Shipping, &[7][..], Some("SHIP-7")),
            (LineKind::Shipping, &[19], Some("POST")),
            (LineKind::Shipping, &[7, 19], Some("POST")),
            (LineKind::Shipping, &[], Some("POST")),
            (LineKind::Fee, &[7], Some("FEE-7")),
            (LineKind::Fee, &[19], None),
        ] {
            let rates: Vec<Decimal> = rates.iter().copied().map(Decimal::from).collect();
            assert_eq!(skus.code_for(kind, &rates), expected, "{kind} {rates:?}");
        }
    }

    #[test]
    fn a_single_code_keeps_its_stored_form() {
        let stored = r#"{"shipping":"A=B","fee":["FEE","7=FEE-7"],"rounding":"ROUNDING"}"#;
        let again = serde_json::to_string(&skus(stored)).expect("the codes can be stored");
        assert_eq!(again, stored);
    }

    #[test]
    fn a_rate_has_one_product() {
        for (codes, is_valid) in [
            (r#"["A","7=B","19=C"]"#, true),
            (r#"["A","B"]"#, false),
            (r#"["7=A","7.0=B"]"#, false),
            (r#""7=""#, false),
        ] {
            let skus = skus(&format!(r#"{{"shipping":{codes}}}"#));
            assert_eq!(skus.check().is_ok(), is_valid, "{codes}");
        }
    }
}
