//! Matches an order's tax rates to the ERP's taxes. Seven countries use 21 %, and each needs its own
//! tax. If several match, the ERP may know which of them is for the order's country. Otherwise an
//! operator chooses, in general or per country.
//!
//! A configured tax is used or reported, never replaced by another.
//!
//! A line in India has a central tax of 9 % and a state tax of 9 %. It needs two taxes of the ERP,
//! or one *group* of two taxes, which an operator chooses as `IN:9+9`. A tax that carries the
//! shop's id of its rate is matched by that id instead.

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use model::body::is_country;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use super::Failure;
use super::mapping::{Candidate, Source};
use super::options::Named;
use super::price::tax_rates;
use crate::outcome::FailureKind;
pub use crate::source::split_tax as key;
use crate::source::{EU_SCOPE, EXPORT_SCOPE, parse_tax, rate_id_in, rates_in};
use ledger::tax::{EXPORT, INTRA_EU, charged_country};

mod regional;

pub use regional::FirstRegions;

/// Bounds the work, since each rate of an order is compared with all taxes.
const MAX_TAXES: usize = 5_000;

/// A sales tax in the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tax {
    /// Its id in the ERP.
    pub id: i64,
    /// Its name in the ERP.
    pub name: String,
    /// In percent. For a group, the sum of its rates.
    pub rate: Decimal,
    /// Whether prices include it.
    pub included: bool,
    /// Whether the ERP itself applies it to consumers in the order's country. That decides only
    /// where no choice and no single tax does.
    pub is_for_destination: bool,
    /// Whether an option can give its name instead of its id.
    pub is_known_by_name: bool,
    /// The country in its name, as in Odoo's One Stop Shop taxes (`21.0% ES VAT`). It can raise an
    /// issue, but never selects a tax.
    country: Option<String>,
    /// The rate of each tax in a group, lowest first. A single tax has one.
    rates: Vec<Decimal>,
}

impl Tax {
    /// Normalises the rate, and takes the country from the name.
    #[must_use]
    pub fn new(id: i64, name: String, rate: Decimal, included: bool) -> Tax {
        let country = name
            .split_whitespace()
            .find(|word| is_country(word))
            .map(str::to_owned);
        Tax {
            id,
            name,
            rate: rate.normalize(),
            included,
            is_for_destination: false,
            is_known_by_name: false,
            country,
            rates: vec![rate.normalize()],
        }
    }

    /// A group of taxes that each apply to the whole line. Returns `None` for fewer than two taxes,
    /// and if prices include only some of them.
    #[must_use]
    pub fn group(id: i64, name: String, parts: &[Tax]) -> Option<Tax> {
        let included = parts.first()?.included;
        if parts.len() < 2 || parts.iter().any(|part| part.included != included) {
            return None;
        }

        let mut rates: Vec<Decimal> = parts.iter().map(|part| part.rate).collect();
        rates.sort_unstable();
        let as_one = Tax::new(id, name, rates.iter().sum(), included);
        Some(Tax { rates, ..as_one })
    }

    /// Whether it stands for several taxes.
    #[must_use]
    pub fn is_group(&self) -> bool {
        self.rates.len() > 1
    }

    /// Its rate, or those of a group's taxes, lowest first.
    #[must_use]
    pub fn rates(&self) -> &[Decimal] {
        &self.rates
    }

    /// The option that chooses it for a key such as `DE:19`.
    #[must_use]
    pub fn as_option(&self, key: &str) -> String {
        if self.is_known_by_name {
            format!("--tax '{key}={}'", self.name)
        } else {
            format!("--tax {key}={} ('{}')", self.id, self.name)
        }
    }

    /// Whether it has this rate, or is a group with a tax that has.
    #[must_use]
    pub fn has_rate(&self, rate: Decimal) -> bool {
        self.rates.contains(&rate)
    }

    /// Whether it is named after another country than this one.
    fn is_foreign(&self, country: Option<&str>) -> bool {
        let countries = self.country.as_deref().zip(country);
        countries.is_some_and(|(named, ours)| named != ours)
    }
}

/// Checks that each choice is valid and unique, however its rate is spelt.
pub fn check(choices: &[Named]) -> Result<(), String> {
    let mut known = BTreeMap::new();
    for Named(name, _) in choices {
        if let Some(before) = known.insert((parse_tax(name)?, rate_id_in(name)), name) {
            return Err(format!(
                "the rate {before} is given twice, also as {name}; choose one tax for it"
            ));
        }
    }
    Ok(())
}

/// The choice for a rate or for several, in one scope or in general.
fn chosen<'a>(choices: &'a [Named], scope: Option<&str>, rates: &[Decimal]) -> Option<&'a Named> {
    choices
        .iter()
        .find(|Named(name, _)| is_named(name, scope, rates, None))
}

/// Whether a choice has this name, however its rate is spelt.
fn is_named(name: &str, scope: Option<&str>, rates: &[Decimal], rate_id: Option<&str>) -> bool {
    key(name).0 == scope && rate_id_in(name) == rate_id && rates_in(name).as_deref() == Some(rates)
}

/// The most specific choice for a rate.
fn applicable<'a>(
    choices: &'a [Named],
    (rate, exemption): Wanted,
    country: Option<&str>,
) -> Option<&'a Named> {
    let scopes = [country, exemption].into_iter().flatten().map(Some);
    scopes
        .chain([None])
        .find_map(|scope| chosen(choices, scope, &[rate]))
}

/// The scopes for which a tax of 0 % is chosen. An empty text stands for all orders.
#[must_use]
pub fn tax_free_scopes(choices: &[Named]) -> Vec<String> {
    choices
        .iter()
        .filter(|Named(name, _)| rates_in(name).is_some_and(|rates| rates == [Decimal::ZERO]))
        .map(|Named(name, _)| key(name).0.unwrap_or_default().to_owned())
        .collect()
}

/// The id of the tax of 0 % that is chosen for one of the [`tax_free_scopes`].
#[must_use]
pub fn tax_free_choice_for(choices: &[Named], scope: &str) -> Option<i64> {
    let scope = (!scope.is_empty()).then_some(scope);
    chosen(choices, scope, &[Decimal::ZERO]).map(|Named(_, id)| i64::from(*id))
}

/// The taxes that have exactly these rates.
fn with_rates<'a>(taxes: &'a [Tax], rates: &[Decimal]) -> Vec<&'a Tax> {
    taxes.iter().filter(|tax| tax.rates == rates).collect()
}

/// Rates as an option names them: `19`, or `9+9`.
fn rates_text(rates: &[Decimal]) -> String {
    let texts: Vec<String> = rates.iter().map(ToString::to_string).collect();
    texts.join("+")
}

/// The tax that a choice names. Fails if the ERP has no such tax with the choice's rate.
fn configured<'a>(taxes: &'a [Tax], Named(name, id): &Named) -> Result<&'a Tax, String> {
    match taxes.iter().find(|tax| tax.id == i64::from(*id)) {
        Some(tax) if Some(&tax.rates) == rates_in(name).as_ref() => Ok(tax),
        Some(tax) => Err(format!(
            "--tax {name}={id} refers to '{}', whose rate is {} %; choose another",
            tax.name,
            rates_text(&tax.rates)
        )),
        None => Err(format!(
            "--tax {name}={id} doesn't match an active sales tax in the ERP; choose another"
        )),
    }
}

/// A rate, and the scope of its exemption if it has one.
type Wanted = (Decimal, Option<&'static str>);

/// The only rate of a line, for an ERP whose products can have different taxes at one rate.
#[derive(Clone, Copy, Debug)]
pub struct SingleRate<'a> {
    /// In percent.
    pub rate: Decimal,
    /// The tax that an operator has chosen for it.
    pub chosen: Option<&'a Tax>,
    /// Whether the line is tax-free as a supply to a business in the EU.
    pub is_intra_eu: bool,
}

/// Resolves the tax rates of one order. Memoised, because an order may name a rate 50,000 times.
pub struct TaxResolver<'a> {
    taxes: &'a [Tax],
    country: Option<&'a str>,
    choices: &'a [Named],
    first_regions: Option<&'a FirstRegions>,
    /// Whether a tax-free sale to a business in the EU must have a tax.
    requires_reason: bool,
    found: RefCell<BTreeMap<Wanted, Option<&'a Tax>>>,
}

impl<'a> TaxResolver<'a> {
    /// `choices` are the connection's `--tax` options.
    #[must_use]
    pub fn new(order: &'a Order, taxes: &'a [Tax], choices: &'a [Named]) -> TaxResolver<'a> {
        TaxResolver {
            taxes,
            country: charged_country(order, None),
            choices,
            first_regions: None,
            requires_reason: true,
            found: RefCell::default(),
        }
    }

    /// Lets a rate stand only for the regions that have had it first.
    #[must_use]
    pub fn after(self, first_regions: &'a FirstRegions) -> TaxResolver<'a> {
        TaxResolver {
            first_regions: Some(first_regions),
            ..self
        }
    }

    /// For an ERP that knows the seller's country, and so which country's tax the shop has charged.
    #[must_use]
    pub fn charged_in(self, country: Option<&'a str>) -> TaxResolver<'a> {
        TaxResolver { country, ..self }
    }

    /// For a seller who charges no tax. A tax-free order then has a tax only if one is chosen.
    #[must_use]
    pub fn without_required_reason(self) -> TaxResolver<'a> {
        TaxResolver {
            requires_reason: false,
            ..self
        }
    }

    /// The ERP's taxes for a line.
    ///
    /// # Errors
    /// [`Failure::Rejected`] if the ERP has no tax of a rate, and [`Failure::Unmapped`] if an
    /// operator has to choose one.
    pub fn of_line(&self, line: &OrderLine) -> Result<Vec<&'a Tax>, Failure> {
        if self.taxes.len() > MAX_TAXES {
            let text =
                format!("the ERP has more than {MAX_TAXES} sales taxes; archive the unused ones");
            return Err(Failure::Misconfigured(text));
        }

        let rates = tax_rates(line)?;
        if let Some(taxes) = self.of_regional(line)? {
            return Ok(taxes);
        }

        let mut charged = rates.clone();
        charged.retain(|rate| !rate.is_zero());
        charged.sort_unstable();
        if charged.len() > 1 {
            return self.of_several_rates(&charged);
        }

        let exemption = self.exemption(line);
        let mut taxes = Vec::new();
        for rate in rates {
            // Only a rate of zero can be an exemption.
            let wanted = if rate.is_zero() {
                (rate, exemption)
            } else {
                (rate, None)
            };
            taxes.extend(self.of_one_rate(wanted)?);
        }
        Ok(taxes)
    }

    /// The rate of a line. `None` if it has several, a regional one, or a choice that is wrong.
    #[must_use]
    pub fn single_rate(&self, line: &OrderLine) -> Option<SingleRate<'a>> {
        let [rate] = tax_rates(line).ok()?[..] else {
            return None;
        };
        if self.is_regional(line) {
            return None;
        }

        let exemption = self.exemption(line).filter(|_| rate.is_zero());
        let choice = applicable(self.choices, (rate, exemption), self.country);
        let chosen = choice.map(|choice| configured(self.taxes, choice));
        Some(SingleRate {
            rate,
            chosen: chosen.transpose().ok()?,
            is_intra_eu: exemption == Some(EU_SCOPE),
        })
    }

    /// The scope of the choice that gives a tax-free line its reason.
    fn exemption(&self, line: &OrderLine) -> Option<&'static str> {
        let scope = line
            .taxes
            .iter()
            .find_map(|tax| match tax.category.as_deref()? {
                INTRA_EU => Some(EU_SCOPE),
                EXPORT => Some(EXPORT_SCOPE),
                _ => None,
            });

        let is_chosen = chosen(self.choices, scope, &[Decimal::ZERO]).is_some();
        if self.requires_reason || is_chosen {
            scope
        } else {
            None
        }
    }

    /// The tax of a rate. Only the rate zero can have none.
    fn of_one_rate(&self, wanted: Wanted) -> Result<Option<&'a Tax>, Failure> {
        let (rate, exemption) = wanted;
        let tax = match self.found.borrow_mut().entry(wanted) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                let tax = of_rate(self.taxes, wanted, self.country, self.choices);
                *new.insert(tax.map_err(|detail| self.unmapped(&[rate], exemption, detail))?)
            }
        };

        if tax.is_none() && !rate.is_zero() {
            return Err(Failure::Rejected(format!(
                "the ERP has no sales tax of {rate} %; create it there"
            )));
        }
        Ok(tax)
    }

    /// The taxes for several rates above zero, which are sorted: the chosen group, else one tax for
    /// each rate, else the only group with these rates.
    fn of_several_rates(&self, rates: &[Decimal]) -> Result<Vec<&'a Tax>, Failure> {
        let mut scopes = [self.country, None].into_iter();
        if let Some(choice) = scopes.find_map(|scope| chosen(self.choices, scope, rates)) {
            let group = configured(self.taxes, choice);
            return Ok(vec![
                group.map_err(|detail| self.unmapped(rates, None, detail))?,
            ]);
        }

        let why_not_singly = match self.one_for_each_rate(rates) {
            Ok(taxes) => return Ok(taxes),
            Err(failure) => failure,
        };

        let groups = with_rates(self.taxes, rates);
        match groups.len() {
            0 => Err(why_not_singly),
            1 => Ok(groups),
            _ => {
                let detail = format!(
                    "the ERP has several matching groups of taxes; choose one: {}",
                    as_options(&groups, self.country)
                );
                Err(self.unmapped(rates, None, detail))
            }
        }
    }

    /// An ERP applies a tax to a line only once, so two equal rates need two different taxes.
    fn one_for_each_rate(&self, rates: &[Decimal]) -> Result<Vec<&'a Tax>, Failure> {
        let mut taxes = Vec::new();

        for equal in rates.chunk_by(Decimal::eq) {
            let rate = equal[0];
            if equal.len() == 1 {
                taxes.extend(self.of_one_rate((rate, None))?);
                continue;
            }

            let mut matching = with_rates(self.taxes, &[rate]);
            matching.retain(|tax| !tax.is_foreign(self.country));
            if matching.len() != equal.len() {
                let detail = format!(
                    "it has {} taxes of {rate} %, and the ERP has {}; create a group of taxes with \
                     the rates {} there",
                    equal.len(),
                    matching.len(),
                    rates_text(rates)
                );
                return Err(self.unmapped(rates, None, detail));
            }
            taxes.extend(matching);
        }
        Ok(taxes)
    }

    /// Asks for a choice in the narrowest scope, so that it does not decide for other countries.
    fn unmapped(&self, rates: &[Decimal], exemption: Option<&str>, detail: String) -> Failure {
        let overriding = self
            .country
            .filter(|country| chosen(self.choices, Some(country), rates).is_some());
        let scope = overriding
            .or(exemption)
            .or(self.country)
            .map_or_default(|scope| format!("{scope}:"));
        let missing = Source::Tax(format!("{scope}{}", rates_text(rates)));
        Failure::Unmapped {
            missing,
            kind: FailureKind::Conflict,
            detail,
        }
    }
}

/// Adds a choice, in place of any other for the same scope and rate.
pub(super) fn choose(choices: &mut Vec<Named>, choice: Named) {
    let Named(new, _) = &choice;
    let rates = rates_in(new).unwrap_or_default();
    choices.retain(|Named(name, _)| !is_named(name, key(new).0, &rates, rate_id_in(new)));
    choices.push(choice);
}

/// The taxes that can be chosen for `name`, such as `DE:19`. Those that are named after another
/// country are offered only if there is no other.
#[must_use]
pub fn candidates(taxes: &[Tax], name: &str) -> Vec<Candidate> {
    let country = key(name).0.filter(|scope| is_country(scope));

    let mut matching = with_rates(taxes, &rates_in(name).unwrap_or_default());
    if !matching.iter().all(|tax| tax.is_foreign(country)) {
        matching.retain(|tax| !tax.is_foreign(country));
    }

    matching
        .into_iter()
        .map(|tax| Candidate {
            target: tax.id.to_string(),
            name: tax.name.clone(),
        })
        .collect()
}

/// The most specific choice, or else the only tax of the rate, or else the only one of them that is
/// for the order's country. The error says what to choose.
fn of_rate<'a>(
    taxes: &'a [Tax],
    (rate, exemption): Wanted,
    country: Option<&str>,
    choices: &[Named],
) -> Result<Option<&'a Tax>, String> {
    if let Some(choice) = applicable(choices, (rate, exemption), country) {
        return configured(taxes, choice).map(Some);
    }

    let matching = with_rates(taxes, &[rate]);
    if matching.is_empty() {
        return Ok(None);
    }
    if exemption == Some(EU_SCOPE) {
        return Err(format!(
            "a tax-free sale to a business in the EU belongs in the VAT return; choose its tax: {}",
            as_options(&matching, exemption)
        ));
    }

    // A zero tax states a legal reason, which is never guessed.
    if rate.is_zero() {
        return Ok(None);
    }

    // Odoo's One Stop Shop may have 13 % for Greece only, although Austria also uses it.
    if let [only] = matching.as_slice()
        && !only.is_foreign(country)
    {
        return Ok(Some(*only));
    }

    let mut for_destination = matching.clone();
    for_destination.retain(|tax| tax.is_for_destination);
    if let [only] = for_destination.as_slice() {
        return Ok(Some(*only));
    }

    Err(ask_for_choice(matching, rate, country))
}

/// Offers a choice only for the order's country, because a general one would also decide for every
/// other country that has this rate.
fn ask_for_choice(mut matching: Vec<&Tax>, rate: Decimal, country: Option<&str>) -> String {
    matching.retain(|tax| !tax.is_foreign(country));

    if matching.is_empty() {
        let country = country.unwrap_or_default();
        return format!(
            "each tax of {rate} % in the ERP is named after another country; create one for \
             {country}, and choose it with --tax {country}:{rate}=ID"
        );
    }

    format!(
        "the ERP has several matching taxes; choose one: {}",
        as_options(&matching, country)
    )
}

fn as_options(taxes: &[&Tax], scope: Option<&str>) -> String {
    let options: Vec<String> = taxes.iter().map(|tax| as_option(tax, scope)).collect();
    options.join(", ")
}

/// The option that selects this tax.
fn as_option(tax: &Tax, scope: Option<&str>) -> String {
    let scope = scope.map_or_default(|scope| format!("{scope}:"));
    tax.as_option(&format!("{scope}{}", rates_text(&tax.rates)))
}

/// Each choice of one tax for a whole rate, with its name. Wrong choices are left out.
#[must_use]
pub fn chosen_by_rate<'a>(taxes: &'a [Tax], choices: &'a [Named]) -> Vec<(&'a str, &'a Tax)> {
    let by_rate = choices
        .iter()
        .filter(|Named(name, _)| rate_id_in(name).is_none());
    by_rate
        .filter_map(|choice| Some((choice.0.as_str(), configured(taxes, choice).ok()?)))
        .filter(|(_, tax)| !tax.is_group())
        .collect()
}

/// What would make orders fail: choices that name no matching tax, and a standard rate that cannot
/// be resolved in the seller's own country.
#[must_use]
pub fn problems(
    taxes: &[Tax],
    choices: &[Named],
    standard_rate: Option<Decimal>,
    home: Option<&str>,
) -> Vec<String> {
    let mut problems: Vec<String> = choices
        .iter()
        .filter_map(|choice| configured(taxes, choice).err())
        .collect();
    let at_home = standard_rate.and_then(|rate| open_choice(taxes, choices, rate, home));
    problems.extend(at_home.filter(|problem| !problems.contains(problem)));
    problems
}

/// What an operator has to choose before an order to this country can have this rate.
#[must_use]
pub fn open_choice(
    taxes: &[Tax],
    choices: &[Named],
    rate: Decimal,
    country: Option<&str>,
) -> Option<String> {
    of_rate(taxes, (rate, None), country, choices).err()
}

/// The choices still to be made in an ERP that does not know the countries of its taxes: one message
/// per rate that several taxes share, and one for tax-free orders.
#[must_use]
pub fn choices(taxes: &[Tax], choices: &[Named]) -> Vec<String> {
    let rates: BTreeSet<Decimal> = taxes
        .iter()
        .map(|tax| tax.rate)
        .filter(|rate| !rate.is_zero())
        .collect();
    let of = |rate: Decimal| {
        let matching = with_rates(taxes, &[rate]);
        let is_chosen = |tax: &&&Tax| choices.iter().any(|Named(_, id)| i64::from(*id) == tax.id);
        let general =
            chosen(choices, None, &[rate]).is_some_and(|choice| configured(taxes, choice).is_ok());
        let open = matching
            .iter()
            .filter(|tax| !is_chosen(tax) && (!general || tax.country.is_some()));
        let open = open
            .map(|tax| as_option(tax, tax.country.as_deref()))
            .collect::<Vec<_>>()
            .join(" ");
        let question = if general {
            format!("a country may need its own tax of {rate} %")
        } else {
            format!("the ERP has several taxes of {rate} %; choose one, or one for each country")
        };
        (matching.len() > 1 && !open.is_empty()).then(|| format!("{question}: {open}"))
    };
    rates
        .into_iter()
        .filter_map(of)
        .chain(tax_free_choice(taxes, choices))
        .collect()
}

fn tax_free_choice(taxes: &[Tax], choices: &[Named]) -> Option<String> {
    let zero = taxes.iter().filter(|tax| tax.rate.is_zero());
    let zero: Vec<String> = zero
        .map(|tax| format!("{} ('{}')", tax.id, tax.name))
        .collect();
    let is_chosen = !tax_free_scopes(choices).is_empty();
    (!zero.is_empty() && !is_chosen).then(|| {
        format!(
            "for tax-free orders, choose --tax EU:0=ID (businesses in the EU) and --tax EXPORT:0=ID (outside the EU) \
             from: {}",
            zero.join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use model::body::Body;
    use model::order::Order;
    use rust_decimal::Decimal;
    use serde_json::{Value, json};

    use super::{FirstRegions, Tax, TaxResolver, candidates, check, choices, of_rate, problems};
    use crate::Failure;
    use crate::erp::options::Named;

    fn taxes() -> Vec<Tax> {
        let tax = |id, name: &str, rate: i64, included| {
            Tax::new(id, name.to_owned(), rate.into(), included)
        };
        vec![
            tax(14, "21%", 21, false),
            tax(57, "21.0% ES VAT", 21, false),
            tax(58, "21.0% NL VAT", 21, false),
            tax(10, "0% export", 0, false),
            tax(11, "0% EU", 0, false),
            tax(17, "12%", 12, false),
            tax(18, "19%", 19, true),
            tax(19, "19.0% CY VAT", 19, false),
            tax(73, "13.0% GR VAT", 13, false),
        ]
    }

    fn named(all: &[&str]) -> Vec<Named> {
        all.iter()
            .map(|text| text.parse().expect("it can be read"))
            .collect()
    }

    #[test]
    fn the_most_specific_choice_is_used_or_reported() {
        let both = ["21=14", "ES:21.0=57"];
        let zero = ["EU:0=11", "EXPORT:0=10"];
        for (rate, exemption, country, choices, found) in [
            (21, None, Some("ES"), &both[..], Ok(Some(57))),
            (21, None, Some("NL"), &both, Ok(Some(14))),
            (21, None, None, &both, Ok(Some(14))),
            (21, None, Some("ES"), &[], Err(())),
            (21, None, Some("ES"), &["ES:21=17"], Err(())),
            (12, None, Some("ES"), &[], Ok(Some(17))),
            (12, None, Some("ES"), &["12=99"], Err(())),
            (23, None, None, &[], Ok(None)),
            // Whether prices include a tax never selects it.
            (19, None, Some("DE"), &["19=18"], Ok(Some(18))),
            (19, None, Some("DE"), &[], Err(())),
            // The only tax of a rate is that of another country.
            (13, None, Some("AT"), &["GR:13=73"], Err(())),
            (13, None, Some("AT"), &["AT:13=73"], Ok(Some(73))),
            (13, None, Some("GR"), &[], Ok(Some(73))),
            (0, Some("EU"), Some("AT"), &zero, Ok(Some(11))),
            (0, Some("EXPORT"), Some("CH"), &zero, Ok(Some(10))),
            (0, None, Some("AT"), &zero, Ok(None)),
            (
                0,
                Some("EU"),
                Some("AT"),
                &["EU:0=11", "AT:0=10"],
                Ok(Some(10)),
            ),
            (0, Some("EU"), Some("AT"), &["0=10"], Ok(Some(10))),
            (0, Some("EU"), Some("AT"), &[], Err(())),
            (0, Some("EXPORT"), Some("US"), &[], Ok(None)),
        ] {
            let taxes = taxes();
            let tax = of_rate(
                &taxes,
                (Decimal::from(rate), exemption),
                country,
                &named(choices),
            );
            let tax = tax.map(|tax| tax.map(|tax| tax.id)).map_err(drop);
            assert_eq!(tax, found, "{rate} {exemption:?} {country:?} {choices:?}");
        }
    }

    #[test]
    fn the_tax_for_the_destination_decides_only_where_nothing_else_does() {
        for (rate, country, for_destination, choices, found) in [
            (21, "NL", &[58][..], &[][..], Ok(Some(58))),
            (19, "DE", &[18, 17], &[], Ok(Some(18))),
            (13, "AT", &[73], &[], Ok(Some(73))),
            // A choice and the only tax of a rate come first.
            (21, "NL", &[58], &["21=14"], Ok(Some(14))),
            (21, "NL", &[58], &["NL:21=99"], Err(())),
            (12, "NL", &[58], &[], Ok(Some(17))),
            // Nothing is guessed.
            (21, "NL", &[14, 58], &[], Err(())),
            (21, "NL", &[17], &[], Err(())),
            (0, "NL", &[10], &[], Ok(None)),
        ] {
            let mut taxes = taxes();
            for tax in &mut taxes {
                tax.is_for_destination = for_destination.contains(&tax.id);
            }

            let wanted = (Decimal::from(rate), None);
            let tax = of_rate(&taxes, wanted, Some(country), &named(choices));
            let tax = tax.map(|tax| tax.map(|tax| tax.id)).map_err(drop);
            assert_eq!(tax, found, "{rate} {country} {choices:?}");
        }
    }

    #[test]
    fn the_taxes_of_other_countries_are_not_offered() {
        let taxes = taxes();

        let question = of_rate(&taxes, (21.into(), None), Some("NL"), &[]).unwrap_err();
        assert_snapshot!(question, @"the ERP has several matching taxes; choose one: --tax NL:21=14 ('21%'), --tax NL:21=58 ('21.0% NL VAT')");

        for (name, expected) in [("NL:21", "14 58"), ("21", "14 57 58"), ("AT:13", "73")] {
            let offered = candidates(&taxes, name);
            let ids: Vec<String> = offered.into_iter().map(|tax| tax.target).collect();
            assert_eq!(ids.join(" "), expected, "{name}");
        }
    }

    /// An order to a country, with one line that has these taxes.
    fn order(country: &str, taxes: &Value) -> Order {
        let order = json!({
            "customerId": "c", "currency": "EUR", "shippingAddress": {"country": country},
            "items": [{"sku": "A", "qty": 1, "total": "10", "taxes": taxes}],
        });
        let order = model::json::parse(order.to_string().as_bytes()).expect("it is JSON");
        Order::read(&order).expect("it is an order")
    }

    /// The ids of the line's taxes, or what an operator has to map.
    fn outcome(resolver: &TaxResolver<'_>, order: &Order) -> String {
        match resolver.of_line(&order.items[0]) {
            Ok(taxes) => format!("{:?}", taxes.iter().map(|tax| tax.id).collect::<Vec<_>>()),
            Err(Failure::Unmapped { missing, .. }) => missing.to_string(),
            Err(failure) => failure.to_string(),
        }
    }

    #[test]
    fn several_taxes_on_a_line_stay_several() {
        let single = |id, name: &str, rate: i64| Tax::new(id, name.to_owned(), rate.into(), false);
        let parts = [single(1, "Central", 9), single(2, "State", 9)];
        let group = |id| Tax::group(id, "GST".to_owned(), &parts).expect("it has two taxes");
        let all = [
            parts[0].clone(),
            parts[1].clone(),
            single(3, "Third", 9),
            single(4, "9.0% NL VAT", 9),
            single(5, "City", 8),
            single(6, "Between states", 18),
            group(7),
            group(8),
        ];

        for (rates, in_erp, choices, expected) in [
            (&[9, 9][..], &[1, 2][..], &[][..], "[1, 2]"),
            (&[9, 9], &[1, 2, 4], &["IN:9=1"], "[1, 2]"),
            (&[9, 8, 9], &[1, 2, 5], &[], "[5, 1, 2]"),
            (&[9, 8], &[1, 2, 5], &["9=2"], "[5, 2]"),
            (&[9, 9], &[1], &[], "tax:IN:9+9"),
            (&[9, 9], &[1, 2, 3], &["IN:9=1"], "tax:IN:9+9"),
            (&[9, 9], &[6, 7], &[], "[7]"),
            (&[9, 9], &[7, 8], &[], "tax:IN:9+9"),
            (&[9, 9], &[1, 2, 7, 8], &["IN:9+9=8"], "[8]"),
            // One tax of the same sum is another tax, and so is a group.
            (&[9, 9], &[6], &["IN:9+9=6"], "tax:IN:9+9"),
            (&[18], &[6, 7], &[], "[6]"),
        ] {
            let mut taxes = all.to_vec();
            taxes.retain(|tax| in_erp.contains(&tax.id));
            let of_line: Value = rates.iter().map(|rate| json!({"rate": rate})).collect();
            let order = order("IN", &of_line);
            let choices = named(choices);

            let resolver = TaxResolver::new(&order, &taxes, &choices);
            let found = outcome(&resolver, &order);
            assert_eq!(found, expected, "{rates:?} {in_erp:?} {choices:?}");
        }
    }

    #[test]
    fn a_regional_tax_is_found_by_its_id_or_its_label_and_is_never_guessed() {
        let tax = |id, name: &str| Tax::new(id, name.to_owned(), 4.into(), false);
        let all = [
            tax(1, "NY State 4%"),
            tax(2, "Albany County 4%"),
            tax(3, "4%"),
            Tax::group(4, "Albany".to_owned(), &[tax(1, ""), tax(2, "")]).unwrap(),
        ];
        let part = |id: &str, label: &str| json!({"rate": 4, "rateId": id, "label": label});
        let [state, albany] = [part("s", "NY state"), part("a", "Albany County")];
        let (syracuse, twin) = (part("o", "County"), part("t", "NY State"));

        for (parts, in_erp, choices, expected) in [
            (json!([albany]), &[1, 2][..], &["US:4=1"][..], "[2]"),
            (json!([state, albany]), &[1, 2, 3], &[], "[1, 2]"),
            (json!([albany]), &[1, 2], &["4.0@a=1"], "[1]"),
            (json!([state, syracuse]), &[1, 2, 3], &["4@o=3"], "[1, 3]"),
            // Neither a group nor a choice by rate decides for another county.
            (
                json!([state, syracuse]),
                &[1, 2, 4],
                &["US:4+4=4"],
                "tax:4@o",
            ),
            (json!([syracuse]), &[1, 2], &["US:4=1"], "tax:4@o"),
            (json!([syracuse]), &[1, 2], &["4@o=9"], "tax:4@o"),
            // Nor does a tax that another id has, or one whose name has another number.
            (json!([twin]), &[1], &["4@s=1"], "tax:4@t"),
            (json!([part("d", "NY State 2")]), &[1, 2], &[], "tax:4@d"),
            // Two parts never get one tax.
            (json!([state, syracuse]), &[1], &[], "tax:4@o"),
            (json!([state, twin]), &[1, 2], &[], "tax:4@t"),
            // The rate is enough while the ERP has no tax for another region.
            (json!([syracuse]), &[1], &[], "[1]"),
            (json!([syracuse]), &[1, 3], &["US:4=1"], "[1]"),
            (json!([state, syracuse]), &[4], &[], "[4]"),
            (json!([{"rate": 4}]), &[1, 2], &["US:4=1", "4@a=2"], "[1]"),
        ] {
            let mut taxes = all.to_vec();
            taxes.retain(|tax| in_erp.contains(&tax.id));
            let (order, choices) = (order("US", &parts), named(choices));

            let found = outcome(&TaxResolver::new(&order, &taxes, &choices), &order);
            assert_eq!(found, expected, "{parts} {in_erp:?} {choices:?}");
        }

        // A shop in the EU may list its national rate once for each province.
        let (order, choices) = (order("ES", &json!([albany])), named(&["4=1"]));
        let found = outcome(&TaxResolver::new(&order, &all, &choices), &order);
        assert_eq!(found, "[1]");
    }

    #[test]
    fn a_tax_that_is_named_after_one_region_is_not_given_to_the_next() {
        let tax = |id, name: &str| Tax::new(id, name.to_owned(), 4.into(), false);
        let all = [
            tax(1, "Georgia 4%"),
            tax(2, "4%"),
            Tax::group(3, "Albany".to_owned(), &[tax(1, ""), tax(2, "")]).unwrap(),
            tax(4, "Albany County 4%"),
        ];
        let sale = |parts: &[(&str, &str)]| {
            let part =
                |(id, label): &(&str, &str)| json!({"rate": 4, "rateId": id, "label": label});
            order("US", &parts.iter().map(part).collect())
        };
        let (georgia, hawaii, state) = (("g", "GA"), ("h", "HI"), ("s", "NY"));
        let (albany, syracuse) = ([state, ("a", "Albany")], [state, ("o", "Onondaga")]);
        let (county, other_county) = (("a", "County tax"), ("o", "County tax"));

        for (first, next, in_erp, choices, expected) in [
            (&[georgia][..], &[georgia][..], &[1][..], &[][..], "[1]"),
            (&[georgia], &[hawaii], &[1], &[], "tax:4@h"),
            (&[georgia], &[hawaii], &[1, 2], &["US:4=1"], "tax:4@h"),
            (&albany, &albany, &[3], &["US:4+4=3"], "[3]"),
            (&albany, &syracuse, &[3], &["US:4+4=3"], "tax:4@s"),
            // Two counties can have one label.
            (&[county], &[county], &[4], &[], "[4]"),
            (&[county], &[other_county], &[4], &[], "tax:4@o"),
            (&[county], &[other_county], &[2, 4], &["US:4=4"], "tax:4@o"),
            (
                &[state, county],
                &[state, other_county],
                &[3],
                &["US:4+4=3"],
                "tax:4@s",
            ),
            // An ERP may have one tax for all regions.
            (&[county], &[other_county], &[2], &[], "[2]"),
            (&[georgia], &[hawaii], &[2], &[], "[2]"),
            (&[georgia], &[hawaii], &[1, 2], &["4@h=2"], "[2]"),
        ] {
            let mut taxes = all.to_vec();
            taxes.retain(|tax| in_erp.contains(&tax.id));
            let (first, next, choices) = (sale(first), sale(next), named(choices));

            let mut regions = FirstRegions::default();
            assert!(regions.note(&first) && !regions.note(&first));
            regions.note(&next);
            let resolver = TaxResolver::new(&next, &taxes, &choices).after(&regions);
            assert_eq!(
                outcome(&resolver, &next),
                expected,
                "{in_erp:?} {choices:?}"
            );
        }
    }

    /// An order to Texas with one regional tax of 4 %, which is owed in a state such as `US-NY`.
    fn sale_in(place: &str, id: &str, label: &str) -> Order {
        let (country, state) = place.split_once('-').unwrap();
        let tax = json!({"rate": 4, "rateId": id, "label": label, "region": state});
        let mut sale = order(country, &json!([tax]));
        sale.shipping_address.as_mut().unwrap().region = Some("TX".to_owned());
        sale
    }

    #[test]
    fn a_tax_that_is_named_like_a_label_serves_one_state_unless_it_is_federal() {
        let county = "Washington County";
        for (label, first, next, id, choices, expected) in [
            (county, "US-NY", "US-OH", "b", &[][..], "tax:4@b"),
            (county, "US-NY", "US-OH", "b", &["US:4=1"], "tax:4@b"),
            (county, "US-NY", "US-OH", "b", &["4@b=2"], "[2]"),
            (county, "US-", "US-", "b", &[], "tax:4@b"),
            ("PST", "CA-BC", "CA-MB", "b", &[], "tax:4@b"),
            // A rate for another postcode, and the same rate of a shop that names no state.
            (county, "US-NY", "US-ny", "b", &[], "[1]"),
            (county, "US-", "US-", "a", &[], "[1]"),
            ("GST", "CA-BC", "CA-MB", "b", &[], "[1]"),
            ("HST", "CA-NB", "CA-PE", "b", &[], "[1]"),
            ("IGST", "IN-KA", "IN-MH", "b", &[], "[1]"),
        ] {
            let taxes = [(1, format!("{label} 4%")), (2, "Other 4%".to_owned())]
                .map(|(id, name)| Tax::new(id, name, 4.into(), false));
            let sales = [sale_in(first, "a", label), sale_in(next, id, label)];
            let choices = named(choices);

            let mut regions = FirstRegions::default();
            for sale in &sales {
                regions.note(sale);
            }
            let found = sales.each_ref().map(|sale| {
                let resolver = TaxResolver::new(sale, &taxes, &choices);
                outcome(&resolver.after(&regions), sale)
            });
            assert_eq!(found, ["[1]", expected], "{label}: {first}, {next}");
        }
    }

    #[test]
    fn an_order_that_a_foreign_visitor_collects_takes_a_name_for_the_shops_state() {
        let county = "Washington County";
        let taxes = [(1, county), (2, "Other 4%")]
            .map(|(id, name)| Tax::new(id, name.to_owned(), 4.into(), false));
        let collected = json!({
            "customerId": "c", "currency": "USD", "billingAddress": {"country": "GB"},
            "extensions": {"shop": {"collected": true, "taxCountry": "US"}},
            "items": [{
                "name": "Mug", "qty": 1,
                "taxes": [{"rate": 4, "rateId": "a", "label": county, "region": "NY"}],
            }],
        });
        let collected = model::json::parse(collected.to_string().as_bytes()).unwrap();

        let mut regions = FirstRegions::default();
        regions.note(&Order::read(&collected).unwrap());
        let without_address = Order {
            shipping_address: None,
            ..sale_in("US-VT", "d", county)
        };
        for (sale, expected) in [
            (sale_in("US-OH", "b", county), "tax:4@b"),
            (sale_in("US-NY", "c", county), "[1]"),
            (without_address, "tax:4@d"),
        ] {
            regions.note(&sale);
            let resolver = TaxResolver::new(&sale, &taxes, &[]).after(&regions);
            assert_eq!(outcome(&resolver, &sale), expected);
        }
    }

    #[test]
    fn a_region_that_there_is_no_room_to_note_is_asked_about() {
        let mut regions = FirstRegions::default();
        let noted = (0..5_000)
            .map(|id| sale_in("US-NY", &id.to_string(), &format!("District D{id}")))
            .take_while(|sale| regions.note(sale))
            .count();
        assert_eq!(noted, 1_999);

        let taxes = [(1, "District D7"), (2, "Erie County")]
            .map(|(id, name)| Tax::new(id, name.to_owned(), 4.into(), false));
        for (id, label, expected) in [("7", "District D7", "[1]"), ("e", "Erie County", "tax:4@e")]
        {
            let sale = sale_in("US-NY", id, label);
            let resolver = TaxResolver::new(&sale, &taxes, &[]).after(&regions);
            assert_eq!(outcome(&resolver, &sale), expected);
        }
    }

    #[test]
    fn a_seller_without_tax_need_not_choose_one_for_a_business_in_the_eu() {
        let order = order("AT", &json!([{"rate": 0, "category": "K"}]));
        let taxes = taxes();

        for (choices, as_a_rule, without_tax) in
            [(&[][..], "tax:EU:0", "[]"), (&["EU:0=11"], "[11]", "[11]")]
        {
            let choices = named(choices);
            let resolver = || TaxResolver::new(&order, &taxes, &choices);

            assert_eq!(outcome(&resolver(), &order), as_a_rule);
            let resolver = resolver().without_required_reason();
            assert_eq!(outcome(&resolver, &order), without_tax);
        }
    }

    #[test]
    fn open_choices_are_shown_as_options() {
        let with =
            |more: &[&str]| choices(&taxes(), &named(&[&["19=18", "CY:19=19"], more].concat()));
        assert_snapshot!(with(&["EU:0=11"]).join("\n"), @"the ERP has several taxes of 21 %; choose one, or one for each country: --tax 21=14 ('21%') --tax ES:21=57 ('21.0% ES VAT') --tax NL:21=58 ('21.0% NL VAT')");
        assert_snapshot!(with(&["EU:0=11", "21=14", "ES:21=57"]).join("\n"), @"a country may need its own tax of 21 %: --tax NL:21=58 ('21.0% NL VAT')");
        let zero = with(&["21=14", "ES:21=57", "NL:21=58"]);
        assert_snapshot!(zero.join("\n"), @"for tax-free orders, choose --tax EU:0=ID (businesses in the EU) and --tax EXPORT:0=ID (outside the EU) from: 10 ('0% export') 11 ('0% EU')");
    }

    #[test]
    fn wrong_choices_and_an_ambiguous_standard_rate_are_problems() {
        let with =
            |choices: &[&str]| problems(&taxes(), &named(choices), Some(19.into()), Some("DE"));
        assert_eq!(with(&["19=18"]), [""; 0]);
        assert_snapshot!(with(&["19=17"]).join("\n"), @"--tax 19=17 refers to '12%', whose rate is 12 %; choose another");
        assert_snapshot!(with(&["19=18", "7=99"]).join("\n"), @"--tax 7=99 doesn't match an active sales tax in the ERP; choose another");
        assert_snapshot!(with(&[])[0], @"the ERP has several matching taxes; choose one: --tax DE:19=18 ('19%')");
    }

    #[test]
    fn invalid_and_duplicate_choices_are_rejected() {
        assert_eq!(
            check(&named(&[
                "21=1",
                "ES:21=2",
                "5.5=3",
                "EU:0=4",
                "EXPORT:0=5"
            ])),
            Ok(())
        );
        let twice = [&["21=1", "21.0=2"][..], &["ES:21=1", "ES:21.00=2"]];
        for wrong in [
            &["nineteen=1"][..],
            &["es:21=1"],
            &["XX:21=1"],
            &["EU:21=1"],
        ]
        .into_iter()
        .chain(twice)
        {
            assert!(check(&named(wrong)).is_err(), "{wrong:?}");
        }
    }
}
