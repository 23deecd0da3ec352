//! The source of a mapping to the ERP: a SKU, a variant, a kind of line or a tax rate.

use std::fmt;

use model::body::is_country;
use model::money::exact;
use model::order::{LineKind, OrderLine};
use rust_decimal::Decimal;

/// The scope of a choice for intra-EU supplies, as in `--tax EU:0=10`.
pub(crate) const EU_SCOPE: &str = "EU";

/// The scope of a choice for exports, as in `--tax EXPORT:0=11`.
pub(crate) const EXPORT_SCOPE: &str = "EXPORT";

/// What a mapping maps. Its stored form is `sku:MUG-01`, `variant:SHIRT (web#231)`, `line:fee`
/// or `tax:DE:19`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A shop's SKU, to a product code.
    Sku(String),
    /// One variant, named by its SKU and its id, to a product code.
    Variant(String),
    /// All lines of a kind other than goods, to a product code.
    Line(LineKind),
    /// A tax rate, named as in `--tax`, to the id of a tax.
    Tax(String),
}

impl Source {
    /// What selects the product of a line. `None` for goods without a SKU or a variant.
    #[must_use]
    pub fn of_line(line: &OrderLine) -> Option<Source> {
        match line.kind {
            LineKind::Product => Source::of_goods(line.sku.as_deref(), line.variant_id.as_deref()),
            kind => Some(Source::Line(kind)),
        }
    }

    /// What selects the product of goods. The mapping of a SKU never covers a variant, because a
    /// shop reports the parent's SKU for every variant that has none.
    #[must_use]
    pub fn of_goods(sku: Option<&str>, variant_id: Option<&str>) -> Option<Source> {
        match (sku, variant_id) {
            (Some(sku), Some(id)) => Some(Source::Variant(format!("{sku} ({id})"))),
            (None, Some(id)) => Some(Source::Variant(id.to_owned())),
            (Some(sku), None) => Some(Source::Sku(sku.to_owned())),
            (None, None) => None,
        }
    }

    /// The SKU and the id of a variant, as [`Source::of_goods`] has joined them.
    #[must_use]
    pub fn as_variant(&self) -> Option<(Option<&str>, &str)> {
        let Source::Variant(name) = self else {
            return None;
        };
        let parts = name
            .strip_suffix(')')
            .and_then(|name| name.rsplit_once(" ("));
        Some(parts.map_or((None, name.as_str()), |(sku, id)| (Some(sku), id)))
    }

    /// The SKU of goods, if they have one.
    #[must_use]
    pub fn sku(&self) -> Option<&str> {
        match self {
            Source::Sku(sku) => Some(sku),
            _ => self.as_variant()?.0,
        }
    }

    /// Parses the stored form.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Source> {
        let (kind, name) = text.split_once(':').filter(|(_, name)| !name.is_empty())?;
        match kind {
            "sku" => Some(Source::Sku(name.to_owned())),
            "variant" => Some(Source::Variant(name.to_owned())),
            "line" => LineKind::from_text(name)
                .filter(|kind| *kind != LineKind::Product)
                .map(Source::Line),
            "tax" => parse_tax(name).ok().map(|_| Source::Tax(name.to_owned())),
            _ => None,
        }
    }

    /// Whether `target` has the form of a product code or of a tax id, whichever this needs.
    #[must_use]
    pub fn accepts(&self, target: &str) -> bool {
        match self {
            Source::Sku(_) | Source::Variant(_) | Source::Line(_) => !target.trim().is_empty(),
            Source::Tax(_) => target.parse::<u32>().is_ok_and(|id| id > 0),
        }
    }

    /// A noun phrase for operators: `SKU MUG-01`, `variant 22 of SHIRT`, `fee lines`,
    /// `19 % tax (DE)`.
    #[must_use]
    pub fn label(&self) -> String {
        match self {
            Source::Sku(sku) => format!("SKU {sku}"),
            Source::Variant(name) => match self.as_variant() {
                Some((Some(sku), id)) => format!("variant {} of {sku}", id_in_shop(id)),
                _ => format!("variant {}", id_in_shop(name)),
            },
            Source::Line(kind) => format!("{} lines", kind.as_str().replace('_', " ")),
            Source::Tax(name) => match (split_tax(name), rate_id_in(name)) {
                ((_, rate), Some(id)) => format!("{rate} % tax (rate {})", id_in_shop(id)),
                ((Some(scope), rate), None) => format!("{rate} % tax ({scope})"),
                ((None, rate), None) => format!("{rate} % tax"),
            },
        }
    }
}

/// The number that a shop shows for a variant or a rate: `22` for the id `web#22~2cbf9fb4a4a0`.
fn id_in_shop(variant_id: &str) -> &str {
    crate::shop::variation_of(variant_id)
        .rsplit_once('#')
        .map_or(variant_id, |(_channel, id)| id)
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Sku(sku) => write!(f, "sku:{sku}"),
            Source::Variant(name) => write!(f, "variant:{name}"),
            Source::Line(kind) => write!(f, "line:{kind}"),
            Source::Tax(name) => write!(f, "tax:{name}"),
        }
    }
}

/// Splits the name of a tax rate, such as `21`, `ES:21`, `EU:0` or `4@web#7`, into scope and rate.
#[must_use]
pub fn split_tax(name: &str) -> (Option<&str>, &str) {
    let name = name.split_once('@').map_or(name, |(rate, _)| rate);
    name.split_once(':')
        .map_or((None, name), |(scope, rate)| (Some(scope), rate))
}

/// The shop's id in the name of a regional tax: `web#7` in `4@web#7`.
pub(crate) fn rate_id_in(name: &str) -> Option<&str> {
    name.split_once('@').map(|(_, id)| id)
}

/// The rates in the name of a tax, lowest first. `IN:9+9` names two taxes on one line.
pub(crate) fn rates_in(name: &str) -> Option<Vec<Decimal>> {
    let (_, text) = split_tax(name);
    let mut rates: Vec<Decimal> = text.split('+').map(exact).collect::<Option<_>>()?;
    rates.sort_unstable();
    Some(rates)
}

/// Like `split_tax`, and validates both parts.
pub(crate) fn parse_tax(name: &str) -> Result<(Option<&str>, Vec<Decimal>), String> {
    let (scope, text) = split_tax(name);
    let rates = rates_in(name)
        .ok_or_else(|| format!("'{text}' is not a rate in percent, such as 19 or 5.5"))?;
    let is_zero = rates == [Decimal::ZERO];
    if rate_id_in(name)
        .is_some_and(|id| id.is_empty() || scope.is_some() || is_zero || rates.len() > 1)
    {
        return Err(format!(
            "'{name}' is not a regional tax; expected one rate and the shop's ID for it, such as 4@web#7"
        ));
    }
    let is_valid =
        |scope: &str| is_country(scope) || (is_zero && [EU_SCOPE, EXPORT_SCOPE].contains(&scope));
    if let Some(scope) = scope.filter(|scope| !is_valid(scope)) {
        return Err(format!(
            "'{scope}' is not a country code; expected a value such as ES:21=57 or EU:0=10"
        ));
    }
    Ok((scope, rates))
}

#[cfg(test)]
mod tests {
    use super::Source;

    #[test]
    fn sources_round_trip() {
        for text in [
            "sku:MUG-01",
            "sku:a:b c",
            "variant:A (web#1)",
            "line:gift_card",
            "tax:19",
            "tax:DE:5.5",
            "tax:EU:0",
            "tax:IN:9+9",
            "tax:4@web:us#7",
        ] {
            assert_eq!(
                Source::from_text(text)
                    .map(|source| source.to_string())
                    .as_deref(),
                Some(text)
            );
        }
        for text in [
            "",
            "sku:",
            "MUG-01",
            "line:product",
            "line:freight",
            "tax:high",
            "tax:XX:19",
            "tax:4@",
            "tax:US:4@7",
            "tax:4+4@7",
            "unit:KGM",
        ] {
            assert_eq!(Source::from_text(text), None, "{text}");
        }
    }
}
