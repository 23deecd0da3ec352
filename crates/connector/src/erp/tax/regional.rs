//! Taxes that their rate doesn't identify. New York State charges 4 %, and so do Albany County and
//! Onondaga County. Each is told by the shop's id of its rate, and gets a tax of its own: the one
//! that is chosen for that id, or else the one that is named like the shop's label.

use std::collections::{BTreeMap, BTreeSet};

use ledger::tax::{charged_country, is_in_eu};
use model::money::exact;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::{Tax, TaxResolver, applicable, configured, is_named, with_rates};
use crate::Failure;
use crate::erp::mapping::Source;
use crate::erp::options::Named;
use crate::outcome::FailureKind;
use crate::source::rate_id_in;

/// One of the taxes that a line is charged.
struct Part<'a> {
    rate: Decimal,
    /// `None` unless the tax is regional.
    id: Option<&'a str>,
    label: &'a str,
    state: Option<&'a str>,
}

impl<'a> Part<'a> {
    fn all(line: &'a OrderLine) -> impl Iterator<Item = Part<'a>> {
        line.taxes.iter().filter_map(|tax| {
            Some(Part {
                rate: tax.rate.filter(|rate| !rate.is_zero())?.normalize(),
                id: tax.rate_id.as_deref(),
                label: tax.label.as_deref().unwrap_or_default(),
                state: tax.region.as_deref().filter(|name| !name.is_empty()),
            })
        })
    }

    /// The rate with its label, if two states can have that for different taxes: many have a
    /// Washington County. Canada's GST and HST are federal, and so are the taxes of other countries.
    fn local_name(&self, country: Option<&str>) -> Option<String> {
        let label = words(self.label, self.rate);
        let is_federal = label.iter().any(|word| word == "gst" || word == "hst");

        (matches!(country, None | Some("US" | "CA")) && !is_federal && !label.is_empty())
            .then(|| format!("{} {}", self.rate, label.join(" ")))
    }

    /// Where the tax is owed, which needn't be where the order goes: a collected order is taxed at
    /// the shop. Without a state, no other id is known to share the place.
    fn place(&self) -> Option<String> {
        let state = self.state.map(str::to_uppercase);
        state.or_else(|| self.id.map(str::to_owned))
    }
}

/// What a rate stands for, and what a rate with a label does: whatever had it first.
///
/// A rate has the ids of its first order. The ERP's "Georgia 4%" is right for as long as 4 % means
/// only one thing in the shop. A label doesn't show that, because a shop may call the tax of every
/// county "County tax".
///
/// A rate with a label has the state of that tax instead, because a shop may list one tax for each
/// postcode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstRegions(BTreeMap<String, BTreeSet<String>>);

impl FirstRegions {
    /// Every connection's settings hold them, and a shop can send any number of rates.
    const MAX: usize = 2_000;

    /// Adds the rates and names that this order is the first to have. Returns whether there are any.
    pub fn note(&mut self, order: &Order) -> bool {
        let mut new = BTreeMap::<String, BTreeSet<String>>::new();
        let mut room = self.room();
        let mut add = |key: &str, region: &str| {
            if room > 0 && !self.0.contains_key(key) {
                let regions = new.entry(key.to_owned()).or_default();
                room -= usize::from(regions.insert(region.to_owned()));
            }
        };

        let country = charged_country(order, None);
        for part in order.items.iter().flat_map(Part::all) {
            let Some(id) = part.id else { continue };
            add(&part.rate.to_string(), id);
            if let Some((name, place)) = part.local_name(country).zip(part.place()) {
                add(&name, &place);
            }
        }

        let has_new = !new.is_empty();
        self.0.append(&mut new);
        has_new
    }

    fn room(&self) -> usize {
        FirstRegions::MAX.saturating_sub(self.0.values().map(BTreeSet::len).sum())
    }

    /// Whether a rate or a name stands only for other regions. Without room, nobody can tell.
    fn is_of_other(&self, key: &str, region: &str) -> bool {
        match self.0.get(key) {
            Some(first) => !first.contains(region),
            None => self.room() == 0,
        }
    }
}

impl<'a> TaxResolver<'a> {
    /// Whether a line has the tax of a region.
    pub(super) fn is_regional(&self, line: &OrderLine) -> bool {
        self.parts(line).iter().any(|part| part.id.is_some())
    }

    /// One tax for each part of a line. `None` if the rates alone leave no doubt.
    pub(super) fn of_regional(&self, line: &OrderLine) -> Result<Option<Vec<&'a Tax>>, Failure> {
        let mut parts = self.parts(line);
        if !parts.iter().any(|part| self.needs_id(part, &parts)) {
            return Ok(None);
        }

        // If two parts would get one tax, the question is about the one that has an id.
        parts.sort_by_key(|part| part.id.is_some());
        let mut taxes: Vec<&Tax> = Vec::new();
        for part in &parts {
            let found = if self.needs_id(part, &parts) {
                Some(self.of_id(part)?)
            } else {
                self.of_one_rate((part.rate, None))?
            };

            if found.is_some_and(|tax| taxes.contains(&tax)) {
                return Err(self.ask(part, &taxes));
            }
            taxes.extend(found);
        }
        Ok(Some(taxes))
    }

    /// The VAT of the EU is national, although a shop may list it once for each province. An id
    /// counts there only if it has a choice.
    fn parts<'l>(&self, line: &'l OrderLine) -> Vec<Part<'l>> {
        let is_national = self.country.is_some_and(is_in_eu);

        let parts = Part::all(line).map(|mut part| {
            if is_national && self.choice_for(&part).is_none() {
                part.id = None;
            }
            part
        });
        parts.collect()
    }

    fn choices_by_id(&self, rate: Decimal) -> impl Iterator<Item = &'a Named> {
        self.choices.iter().filter(move |Named(name, _)| {
            rate_id_in(name).is_some_and(|id| is_named(name, None, &[rate], Some(id)))
        })
    }

    fn choice_for(&self, part: &Part<'_>) -> Option<&'a Named> {
        let mut choices = self.choices_by_id(part.rate);
        choices.find(|Named(name, _)| rate_id_in(name) == part.id)
    }

    /// Whether the rate of a part could lead to the tax of another region.
    fn needs_id(&self, part: &Part<'_>, all: &[Part<'_>]) -> bool {
        if part.id.is_none() {
            return false;
        }
        // Once one id has a choice, the rate no longer stands for any.
        if self.choices_by_id(part.rate).next().is_some() {
            return true;
        }

        let is_later = |part: &Part<'_>| {
            self.first_regions
                .zip(part.id)
                .is_some_and(|(first, id)| first.is_of_other(&part.rate.to_string(), id))
        };

        // Without any single tax of the rate, only a group can fit, and it's for the first regions.
        let matching = with_rates(self.taxes, &[part.rate]);
        if matching.is_empty() {
            return all.iter().any(is_later);
        }
        if all.iter().filter(|other| other.rate == part.rate).count() > 1 {
            return true;
        }

        let by_rate = applicable(self.choices, (part.rate, None), self.country);
        let chosen = by_rate.and_then(|choice| configured(self.taxes, choice).ok());
        let ((Some(found), _) | (None, &[found])) = (chosen, &matching[..]) else {
            return true;
        };

        // A chart's own tax is named only by its rate, and stands for no region.
        matching.iter().any(|tax| {
            (is_later(part) || tax.id != found.id)
                && tax.included == found.included
                && !words(&tax.name, part.rate).is_empty()
        })
    }

    fn of_id(&self, part: &Part<'_>) -> Result<&'a Tax, Failure> {
        if let Some(choice) = self.choice_for(part) {
            return configured(self.taxes, choice).map_err(|detail| unmapped(part, detail));
        }

        // Two rates can have one label, so a tax that is chosen for one isn't offered to the other.
        let is_taken = |tax: &Tax| {
            let mut choices = self.choices_by_id(part.rate);
            choices.any(|Named(_, id)| i64::from(*id) == tax.id)
        };
        let label = words(part.label, part.rate);
        let mut named_alike = with_rates(self.taxes, &[part.rate]);
        named_alike.retain(|tax| {
            !label.is_empty() && words(&tax.name, part.rate) == label && !is_taken(tax)
        });
        match named_alike[..] {
            [only] if !self.is_name_of_other_state(part) => Ok(only),
            _ => Err(self.ask(part, &[])),
        }
    }

    fn is_name_of_other_state(&self, part: &Part<'_>) -> bool {
        self.first_regions
            .zip(part.local_name(self.country).zip(part.place()))
            .is_some_and(|(first, (name, place))| first.is_of_other(&name, &place))
    }

    /// Offers the taxes of a part's rate, except those that its line has `taken`.
    fn ask(&self, part: &Part<'_>, taken: &[&Tax]) -> Failure {
        let mut matching = with_rates(self.taxes, &[part.rate]);
        matching.retain(|tax| !taken.contains(tax));
        let options: Vec<String> = matching
            .iter()
            .map(|tax| tax.as_option(&key_of(part)))
            .collect();

        let (rate, key) = (part.rate, key_of(part));
        let tax = match part.label {
            "" => "regional tax".to_owned(),
            label => format!("'{label}'"),
        };
        let mut detail = format!(
            "which tax is the shop's {tax} of {rate} %? Create one in the ERP, and choose it with \
             --tax '{key}=TAX'"
        );
        if !options.is_empty() {
            detail = format!("{detail}, or choose one of these: {}", options.join(", "));
        }

        // A shop may list one tax once for each postcode, and nobody should choose it that often.
        let label = words(part.label, rate);
        let is_named_alike = |tax: &&Tax| words(&tax.name, rate) == label;
        if self.is_name_of_other_state(part) {
            detail = format!(
                "{detail}. That name may stand for another state's tax. If this state has many such \
                 rates, rename them in the shop after their tax in the ERP instead"
            );
        } else if !label.is_empty() && !with_rates(self.taxes, &[rate]).iter().any(is_named_alike) {
            detail = format!(
                "{detail}. If all rates named {tax} are one tax, give it that name in the ERP instead"
            );
        }
        unmapped(part, detail)
    }
}

/// The name of a part's choice, such as `4@web#7`.
fn key_of(part: &Part<'_>) -> String {
    match part.id {
        Some(id) => format!("{}@{id}", part.rate),
        None => part.rate.to_string(),
    }
}

fn unmapped(part: &Part<'_>, detail: String) -> Failure {
    Failure::Unmapped {
        missing: Source::Tax(key_of(part)),
        kind: FailureKind::Conflict,
        detail,
    }
}

/// A name without its case, its punctuation and its rate. Other numbers stay, as in "District 2".
fn words(name: &str, rate: Decimal) -> Vec<String> {
    name.split(|character: char| !character.is_alphanumeric() && character != '.')
        .map(|word| word.trim_matches('.'))
        .filter(|word| !word.is_empty() && exact(word) != Some(rate))
        .map(str::to_lowercase)
        .collect()
}
