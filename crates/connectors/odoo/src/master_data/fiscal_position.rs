//! The fiscal position of a sale, which selects its revenue accounts and the legal note on its
//! invoice.
//!
//! Odoo chooses a position by the customer, and not by what the shop has charged. A company in
//! Austria pays 19 % in a German shop, and Odoo would book that as a tax-free supply. Nor does Odoo
//! apply the position for exports by itself. So the sale gets the position that its taxes belong to.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::erp::value;
use connector::outcome::shortened;
use ledger::tax::country;
use model::order::Order;
use serde_json::json;

use super::area::{Area, Place};
use super::catalogue::Catalogue;
use super::line_taxes::LineTaxes;
use super::{company, products};
use crate::record::{decimal, is_set, linked_id};
use crate::session::Session;

pub(crate) const FISCAL_POSITION: &str = "account.fiscal.position";

/// A fiscal position.
#[derive(Clone, Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one thing"
)]
pub(crate) struct Position {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) taxes: Vec<i64>,
    /// The ids of its taxes, each with one that it replaces. Since Odoo 19 the taxes say that.
    pub(super) replacements: Vec<(i64, i64)>,
    /// The id of its country, if it's for a single one.
    pub(crate) country: Option<i64>,
    area: Area,
    /// Whether its country is the company's own.
    is_of_home: bool,
    /// Whether it's the one that Odoo takes for the company's own, as it does since version 19. It
    /// can be for a group of countries, as in the Netherlands, or one of several for the country.
    is_of_company: bool,
    /// Whether ordinary sales in the company's own country can get it.
    pub(crate) is_domestic: bool,
    /// Whether Odoo applies it to customers by itself.
    pub(crate) is_automatic: bool,
    pub(crate) needs_vat_number: bool,
}

impl Position {
    /// Whether it's only for a part of a country.
    pub(crate) fn is_local(&self) -> bool {
        !self.area.states.is_empty() || self.area.postcodes.is_some()
    }

    fn has_criteria(&self) -> bool {
        self.country.is_some()
            || self.area.group.is_some()
            || self.is_local()
            || self.needs_vat_number
    }
}

/// Fiscal positions of the company, in the order in which Odoo tries them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions(Vec<Position>);

impl Positions {
    pub(crate) async fn fetch(session: &Session<'_>) -> Result<Positions, Failure> {
        let api = &session.api;
        let company = company::read(session).await?;
        let standard_tax = linked_id(&company, "account_sale_tax_id");

        let home = company.text("country_code");

        let mut fields = Area::fields(api).await?;
        for field in ["name", "sequence", "auto_apply", "vat_required"] {
            fields[field] = json!({});
        }
        let mut found = api.positions_with_taxes(fields).await?;
        found.sort_by_key(|(record, _)| decimal(record, "sequence"));

        let positions = found.into_iter().filter_map(|(record, pairs)| {
            let id = value::id(&record, &["id"])?;
            let taxes: Vec<i64> = pairs.iter().map(|(tax, _)| *tax).collect();
            let area = Area::read(&record);
            let is_of_home = home.is_some() && area.country.as_deref() == home;
            let is_automatic = is_set(&record, "auto_apply");
            let has_standard_tax = standard_tax.is_some_and(|tax| taxes.contains(&tax));

            Some(Position {
                id,
                name: shortened(record.text("name").unwrap_or_default()),
                taxes,
                replacements: pairs
                    .into_iter()
                    .filter_map(|(tax, replaced)| Some((tax, replaced?)))
                    .collect(),
                country: linked_id(&record, "country_id"),
                area,
                is_of_home,
                is_of_company: is_set(&record, "is_domestic"),
                is_domestic: has_standard_tax || (is_of_home && is_automatic),
                is_automatic,
                needs_vat_number: is_set(&record, "vat_required"),
            })
        });
        Ok(Positions(positions.collect()))
    }

    /// Those whose criteria a place meets, apart from the VAT number.
    pub(crate) fn at(&self, place: &Place) -> Positions {
        let covering = self.iter().filter(|position| position.area.covers(place));
        Positions(covering.cloned().collect())
    }

    /// Of the positions [at](Positions::at) a place, the one that Odoo applies by itself.
    pub(crate) fn automatic(&self, has_vat_number: bool) -> Option<&Position> {
        self.iter().find(|position| {
            position.is_automatic && (has_vat_number || !position.needs_vat_number)
        })
    }

    /// Of the positions [at](Positions::at) a place, those that can be meant for it. One without
    /// criteria, such as that for exports, is meant only for what no other is applied to.
    pub(crate) fn meant(&self, has_vat_number: bool) -> impl Iterator<Item = &Position> {
        let is_taken = self
            .automatic(has_vat_number)
            .is_some_and(Position::has_criteria);
        self.iter()
            .filter(move |position| position.has_criteria() || !is_taken)
    }

    /// Whether a tax belongs to no position, as the domestic ones do before Odoo 19.
    pub(crate) fn lack(&self, tax: i64) -> bool {
        !self.iter().any(|position| position.taxes.contains(&tax))
    }

    /// Whether ordinary sales in the company's own country can have a tax.
    pub(crate) fn is_domestic(&self, tax: i64) -> bool {
        let mut domestic = self.iter().filter(|position| position.is_domestic);
        self.lack(tax) || domestic.any(|position| position.taxes.contains(&tax))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Position> {
        self.0.iter()
    }

    /// The positions that have all of these taxes.
    pub(crate) fn with_taxes(&self, taxes: &BTreeSet<i64>) -> Vec<&Position> {
        let has_all = |position: &&Position| taxes.iter().all(|id| position.taxes.contains(id));
        if taxes.is_empty() {
            return Vec::new();
        }
        self.iter().filter(has_all).collect()
    }

    /// The position that has all of these taxes. Of several, the one for the company's own country.
    pub(crate) fn of_taxes(&self, taxes: &BTreeSet<i64>) -> Option<&Position> {
        let mut found = self.with_taxes(taxes);
        if let Some(own) = found.iter().find(|position| position.is_of_company) {
            return Some(own);
        }
        if found.iter().any(|position| !position.is_local()) {
            found.retain(|position| !position.is_local());
        }
        if found.len() > 1 {
            found.retain(|position| position.is_of_home);
        }
        only(&found)
    }

    /// The id of the other country for which the company charges these taxes, as under the One Stop
    /// Shop. Only their position shows that, because Odoo gives such a tax the company's country.
    pub(crate) fn foreign_country(&self, taxes: &BTreeSet<i64>) -> Option<i64> {
        let position = self.of_taxes(taxes)?;
        if position.is_domestic || position.is_of_home {
            return None;
        }
        position.country
    }

    /// The only position that Odoo applies to customers in the company's own country.
    fn for_home(&self) -> Option<&Position> {
        let at_home = self.iter().filter(|one| one.is_of_home && one.is_automatic);
        only(&at_home.collect::<Vec<_>>())
    }
}

fn only<'a>(positions: &[&'a Position]) -> Option<&'a Position> {
    match positions {
        [only] => Some(only),
        _ => None,
    }
}

/// Like [`of_lines`], and reads the master data.
pub(crate) async fn of_order(session: &Session<'_>, order: &Order) -> Result<Option<i64>, Failure> {
    let catalogue = Catalogue::for_order(session, order).await?;
    let products = products::of_order(session, order).await?;

    let taxes = LineTaxes::new(order, &catalogue, session.options).with_products(&products);
    Ok(of_lines(order, &catalogue, &taxes))
}

/// The position that fits the taxes of an order. `None` leaves the choice to Odoo. If Odoo then has
/// several to choose from, the invoice stays a draft.
pub(crate) fn of_lines(order: &Order, catalogue: &Catalogue, taxes: &LineTaxes<'_>) -> Option<i64> {
    let positions = &catalogue.positions;

    // A line whose tax cannot be found is reported when that line is mapped.
    let of_lines = order.items.iter().map(|line| taxes.of_line(line));
    let mut taxes: Vec<&Tax> = of_lines.flat_map(Result::unwrap_or_default).collect();

    // A product that is exempt everywhere keeps its domestic tax in any position.
    let is_exempt = |tax: &&Tax| tax.rate.is_zero() && positions.is_domestic(tax.id);
    if !taxes.iter().all(is_exempt) {
        taxes.retain(|tax| !is_exempt(tax));
    }

    let tax_ids: BTreeSet<i64> = taxes.iter().map(|tax| tax.id).collect();
    let charges_tax = taxes.iter().any(|tax| !tax.rate.is_zero());
    if !charges_tax {
        let mut at_destination = catalogue.at_destination.with_taxes(&tax_ids).into_iter();
        let local = at_destination.find(|position| position.is_local());
        return Some(local.or_else(|| positions.of_taxes(&tax_ids))?.id);
    }
    if !positions.with_taxes(&tax_ids).is_empty() {
        return positions.of_taxes(&tax_ids).map(|position| position.id);
    }

    // Before Odoo 19, the domestic taxes belong to no position. At home Odoo finds the domestic
    // position by itself.
    if country(order).is_none() || country(order) == catalogue.home.as_deref() {
        return None;
    }
    positions.for_home().map(|position| position.id)
}

/// Names the chosen taxes of tax-free orders that lead to no fiscal position.
pub(crate) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let chosen_taxes = &session.options.sales.taxes;
    let exempt_taxes: BTreeSet<i64> = chosen_taxes
        .iter()
        .filter(|Named(name, _)| matches!(tax::key(name), (Some(_), "0")))
        .map(|Named(_, id)| i64::from(*id))
        .collect();

    let positions = Positions::fetch(session).await?;
    let mut advice = Vec::new();
    for id in exempt_taxes {
        if positions.of_taxes(&BTreeSet::from([id])).is_none() {
            advice.push(format!(
                "assign the tax with ID {id} to exactly one fiscal position; otherwise its \
                 tax-free orders may be booked as domestic revenue"
            ));
        }
    }
    Ok(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_several_positions_with_a_tax_only_the_companys_own_is_chosen() {
        // For each of two positions: whether it's for the home country, and the company's own.
        for (flags, expected) in [
            ([(false, false), (true, false)], Some(1)),
            ([(false, false), (false, true)], Some(1)),
            ([(true, true), (true, false)], Some(0)),
            ([(true, false), (true, false)], None),
            ([(false, false), (false, false)], None),
        ] {
            let position = |(id, (is_of_home, is_of_company))| Position {
                id,
                taxes: vec![20],
                is_of_home,
                is_of_company,
                ..Position::default()
            };
            let positions = Positions((0..).zip(flags).map(position).collect());

            let chosen = positions.of_taxes(&[20].into());
            assert_eq!(chosen.map(|position| position.id), expected, "{flags:?}");
        }
    }
}
