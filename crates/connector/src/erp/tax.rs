//! Matches an order's tax rates to the ERP's taxes. If several match, an operator chooses, in
//! general or per country: six countries use 21 %, and each needs its own tax.

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use model::body::is_country;
use model::money::exact;
use model::order::Order;
use rust_decimal::Decimal;

use super::Failure;
use super::options::Named;

/// Bounds the work, since each rate of an order is compared with all taxes.
const MAX_TAXES: usize = 5_000;

/// A sales tax in the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tax {
    /// Its id in the ERP.
    pub id: i64,
    /// Its name in the ERP.
    pub name: String,
    /// In percent.
    pub rate: Decimal,
    /// Whether prices include it.
    pub included: bool,
    /// The country in its name, as in Odoo's One Stop Shop taxes (`21.0% ES VAT`). It can raise an
    /// issue, but never selects a tax.
    country: Option<String>,
}

impl Tax {
    /// Normalises the rate, and takes the country from the name.
    #[must_use]
    pub fn new(id: i64, name: String, rate: Decimal, included: bool) -> Tax {
        let country = name.split_whitespace().find(|word| is_country(word)).map(str::to_owned);
        Tax { id, name, rate: rate.normalize(), included, country }
    }
}

/// Splits the name of a choice, `21` or `ES:21`, into country and rate.
#[must_use]
pub fn key(name: &str) -> (Option<&str>, &str) {
    name.split_once(':').map_or((None, name), |(country, rate)| (Some(country), rate))
}

/// Checks that each choice is valid and unique, however its rate is spelt.
pub fn check(choices: &[Named]) -> Result<(), String> {
    let mut known = BTreeMap::new();
    for Named(name, _) in choices {
        let (country, rate) = key(name);
        let rate = exact(rate).ok_or_else(|| format!("'{rate}' is not a rate in percent, such as 19 or 5.5"))?;
        if let Some(country) = country.filter(|country| !is_country(country)) {
            return Err(format!("'{country}' is not a country code; expected a value such as ES:21=57"));
        }
        if let Some(before) = known.insert((country, rate), name) {
            return Err(format!("the rate {before} is given twice, also as {name}; choose one tax for it"));
        }
    }
    Ok(())
}

/// The tax configured for a rate, in one country or in general.
fn chosen(choices: &[Named], country: Option<&str>, rate: Decimal) -> Option<i64> {
    let fits = |name: &str| key(name) == (country, key(name).1) && exact(key(name).1) == Some(rate);
    choices.iter().find(|Named(name, _)| fits(name)).map(|Named(_, id)| i64::from(*id))
}

/// The country that determines the taxes: the shipping address's, or else the billing address's.
fn country(order: &Order) -> Option<&str> {
    let addresses = [&order.shipping_address, &order.billing_address];
    addresses.into_iter().flatten().find_map(|address| address.country.as_deref())
}

/// Resolves the tax rates of one order. Memoised, because an order may name a rate 50,000 times.
pub struct TaxResolver<'a> {
    taxes: &'a [Tax],
    included: bool,
    country: Option<&'a str>,
    choices: &'a [Named],
    found: RefCell<BTreeMap<Decimal, Option<&'a Tax>>>,
}

impl<'a> TaxResolver<'a> {
    /// `included` says whether the prices sent to the ERP may include tax.
    #[must_use]
    pub fn new(order: &'a Order, included: bool, taxes: &'a [Tax], choices: &'a [Named]) -> TaxResolver<'a> {
        TaxResolver { taxes, included, country: country(order), choices, found: RefCell::default() }
    }

    /// The tax for a rate, or `None` if the ERP has none.
    pub fn of_rate(&self, rate: Decimal) -> Result<Option<&'a Tax>, Failure> {
        Ok(match self.found.borrow_mut().entry(rate) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(of_rate(self.taxes, (rate, self.included), self.country, self.choices)?),
        })
    }
}

fn of_rate<'a>(
    taxes: &'a [Tax],
    (rate, included): (Decimal, bool),
    country: Option<&str>,
    choices: &[Named],
) -> Result<Option<&'a Tax>, Failure> {
    if taxes.len() > MAX_TAXES {
        return Err(Failure::Misconfigured(format!(
            "the ERP has more than {MAX_TAXES} sales taxes; archive the unused ones"
        )));
    }
    // A gross price can be converted to net, but not the reverse. A zero rate fits both.
    let of_rate: Vec<&Tax> =
        taxes.iter().filter(|tax| tax.rate == rate && (included || !tax.included || rate.is_zero())).collect();
    if let Some(id) = country.and_then(|country| chosen(choices, Some(country), rate)) {
        let none =
            || Failure::Conflict(format!("the ERP's tax {id} is not a matching tax of {rate} %; choose another"));
        return of_rate.into_iter().find(|tax| tax.id == id).map(Some).ok_or_else(none);
    }
    let alike: Vec<&Tax> = of_rate.iter().copied().filter(|tax| tax.included == included).collect();
    let of_country = |taxes: &[&Tax]| country.is_some() && taxes.iter().any(|tax| tax.country.as_deref() == country);
    let is_alike = !alike.is_empty() && !rate.is_zero() && (of_country(&alike) || !of_country(&of_rate));
    let fitting = if is_alike { alike } else { of_rate };
    let general = chosen(choices, None, rate);
    let is_foreign = |tax: &Tax| tax.country.as_deref().zip(country).is_some_and(|(named, ours)| named != ours);
    match (fitting.iter().find(|tax| Some(tax.id) == general), fitting.as_slice()) {
        // Odoo's One Stop Shop may have 13 % for Greece only, although Austria also uses it.
        (None, [tax]) if is_foreign(tax) && !rate.is_zero() => Err(Failure::Conflict(format!(
            "the only matching tax is named after another country; create one for {}, or choose it explicitly: {}",
            country.unwrap_or_default(),
            as_option(tax, country)
        ))),
        (Some(tax), _) | (None, [tax]) => Ok(Some(tax)),
        (None, []) => Ok(None),
        // No tax is equivalent to a zero rate, unless one is configured.
        (None, _) if rate.is_zero() => Ok(None),
        (None, several) => {
            let each = several.iter().map(|tax| as_option(tax, None)).collect::<Vec<_>>().join(", ");
            let alone = country.map(|country| format!("; for {country} only, use --tax {country}:{rate}=ID"));
            let alone = alone.unwrap_or_default();
            Err(Failure::Conflict(format!("the ERP has several matching taxes; choose one: {each}{alone}")))
        }
    }
}

/// The option that selects this tax.
fn as_option(Tax { id, name, rate, .. }: &Tax, country: Option<&str>) -> String {
    let country = country.map(|country| format!("{country}:")).unwrap_or_default();
    format!("--tax {country}{rate}={id} ('{name}')")
}

/// The choices still to be made: one message per rate that several taxes share.
#[must_use]
pub fn choices(taxes: &[Tax], choices: &[Named]) -> Vec<String> {
    let rates: BTreeSet<(Decimal, bool)> =
        taxes.iter().filter(|tax| !tax.rate.is_zero()).map(|tax| (tax.rate, tax.included)).collect();
    let of = |(rate, included): (Decimal, bool)| {
        let fitting: Vec<&Tax> = taxes.iter().filter(|tax| (tax.rate, tax.included) == (rate, included)).collect();
        let is_named = |tax: &&&Tax| choices.iter().any(|Named(_, id)| i64::from(*id) == tax.id);
        let general = chosen(choices, None, rate).is_some_and(|id| fitting.iter().any(|tax| tax.id == id));
        let open = fitting.iter().filter(|tax| !is_named(tax) && (!general || tax.country.is_some()));
        let open = open.map(|tax| as_option(tax, tax.country.as_deref())).collect::<Vec<_>>().join(" ");
        let question = if general {
            format!("a country may need its own tax of {rate} %")
        } else {
            format!("the ERP has several taxes of {rate} %; choose one, or one for each country")
        };
        (fitting.len() > 1 && !open.is_empty()).then(|| format!("{question}: {open}"))
    };
    rates.into_iter().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;

    use super::{Tax, check, choices, of_rate};
    use crate::erp::options::Named;

    fn taxes() -> Vec<Tax> {
        let tax = |id, name: &str, rate: i64, included| Tax::new(id, name.to_owned(), rate.into(), included);
        vec![
            tax(14, "21%", 21, false),
            tax(57, "21.0% ES VAT", 21, false),
            tax(58, "21.0% NL VAT", 21, false),
            tax(16, "21% incl", 21, true),
            tax(10, "0% export", 0, false),
            tax(11, "0% EU", 0, false),
            tax(17, "12%", 12, false),
        ]
    }

    fn named(all: &[&str]) -> Vec<Named> {
        all.iter().map(|text| text.parse().expect("it can be read")).collect()
    }

    #[test]
    fn country_choice_overrides_the_general_one() {
        let both = ["21=14", "ES:21.0=57"];
        for (rate, included, country, choices, found) in [
            (21, false, Some("ES"), &both[..], Ok(Some(57))),
            (21, true, Some("ES"), &both, Ok(Some(57))),
            (21, false, Some("NL"), &both, Ok(Some(14))),
            (21, false, None, &both, Ok(Some(14))),
            (21, false, Some("ES"), &[], Err(())),
            // The only included tax is used, except for a country that has its own.
            (21, true, Some("CZ"), &[], Ok(Some(16))),
            (21, true, Some("ES"), &[], Err(())),
            (21, false, Some("ES"), &["ES:21=17"], Err(())),
            (12, true, Some("ES"), &[], Ok(Some(17))),
            (0, true, Some("ES"), &["0=10"], Ok(Some(10))),
            (0, true, Some("ES"), &[], Ok(None)),
            (19, false, None, &[], Ok(None)),
        ] {
            let taxes = taxes();
            let tax = of_rate(&taxes, (Decimal::from(rate), included), country, &named(choices));
            let tax = tax.map(|tax| tax.map(|tax| tax.id)).map_err(drop);
            assert_eq!(tax, found, "{rate} {included} {country:?} {choices:?}");
        }
    }

    #[test]
    fn tax_of_another_country_needs_an_explicit_choice() {
        let rate = Decimal::from(13);
        let taxes = [Tax::new(73, "13.0% GR VAT".to_owned(), rate, false)];
        let found = |country: Option<&str>, choices: &[&str]| {
            of_rate(&taxes, (rate, true), country, &named(choices)).map(|tax| tax.map(|tax| tax.id)).map_err(drop)
        };
        assert_eq!(found(Some("AT"), &[]), Err(()));
        assert_eq!(found(Some("AT"), &["GR:13=73"]), Err(()));
        assert_eq!(found(Some("AT"), &["AT:13=73"]), Ok(Some(73)));
        assert_eq!(found(Some("AT"), &["13=73"]), Ok(Some(73)));
        assert_eq!(found(Some("GR"), &[]), Ok(Some(73)));
        assert_eq!(found(None, &[]), Ok(Some(73)));
    }

    #[test]
    fn open_choices_are_shown_as_options() {
        let all = "--tax 21=14 ('21%') --tax ES:21=57 ('21.0% ES VAT') --tax NL:21=58 ('21.0% NL VAT')";
        let open = format!("the ERP has several taxes of 21 %; choose one, or one for each country: {all}");
        assert_eq!(choices(&taxes(), &[]), [open]);
        let rest = "a country may need its own tax of 21 %: --tax NL:21=58 ('21.0% NL VAT')";
        assert_eq!(choices(&taxes(), &named(&["21=14", "ES:21=57"])), [rest]);
        assert_eq!(choices(&taxes(), &named(&["21=14", "ES:21=57", "NL:21=58"])), [""; 0]);
    }

    #[test]
    fn invalid_and_duplicate_choices_are_rejected() {
        assert_eq!(check(&named(&["21=1", "ES:21=2", "5.5=3"])), Ok(()));
        for wrong in [&["nineteen=1"][..], &["es:21=1"], &["XX:21=1"], &["21=1", "21.0=2"], &["ES:21=1", "ES:21.00=2"]]
        {
            assert!(check(&named(wrong)).is_err(), "{wrong:?}");
        }
    }
}
