//! Taxes that their rate doesn't identify. New York State charges 4 %, and so do Albany County and
//! Onondaga County. Each is told by the shop's id of its rate, and gets a tax of its own: the one
//! that is chosen for that id, or else the one that is named like the shop's label.

use std::collections::{BTreeMap, BTreeSet};

use ledger::tax::is_in_eu;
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
}

impl<'a> Part<'a> {
    fn all(line: &'a OrderLine) -> impl Iterator<Item = Part<'a>> {
        line.taxes.iter().filter_map(|tax| {
            Some(Part {
                rate: tax.rate.filter(|rate| !rate.is_zero())?.normalize(),
                id: tax.rate_id.as_deref(),
                label: tax.label.as_deref().unwrap_or_default(),
            })
        })
    }
}

/// For each rate, the ids of the first order that had a regional tax of that rate. The ERP's
/// "Georgia 4%" is right for as long as 4 % means only one thing in the shop. A label doesn't show
/// that, because a shop may call the tax of every county "County tax".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstRegions(BTreeMap<String, BTreeSet<String>>);

impl FirstRegions {
    /// Every connection's settings hold them, and a shop can send any number of rates.
    const MAX: usize = 1_000;

    /// Adds the rates that this order is the first to have. Returns whether there are any.
    pub(crate) fn note(&mut self, order: &Order) -> bool {
        let mut new = BTreeMap::<String, BTreeSet<String>>::new();
        let known: usize = self.0.values().map(BTreeSet::len).sum();
        let mut room = FirstRegions::MAX.saturating_sub(known);

        for part in order.items.iter().flat_map(Part::all) {
            let rate = part.rate.to_string();
            if let Some(id) = part.id
                && room > 0
                && !self.0.contains_key(&rate)
            {
                room -= usize::from(new.entry(rate).or_default().insert(id.to_owned()));
            }
        }

        let has_new = !new.is_empty();
        self.0.append(&mut new);
        has_new
    }

    fn has_other_than(&self, part: &Part<'_>) -> bool {
        let first = self.0.get(&part.rate.to_string());
        first
            .zip(part.id)
            .is_some_and(|(first, id)| !first.contains(id))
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
                .is_some_and(|first| first.has_other_than(part))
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
            [only] => Ok(only),
            _ => Err(self.ask(part, &[])),
        }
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
        if !label.is_empty() && !with_rates(self.taxes, &[rate]).iter().any(is_named_alike) {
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
