//! The company's sales taxes and price lists.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::Tax;
use connector::erp::value;
use connector::outcome::shortened;
use ledger::tax::charged_country;
use model::json::Json;
use model::order::{Address, Order};
use serde_json::{Value, json};

use super::area::Place;
use super::fiscal_position::{Position, Positions};
use super::{company, locale};
use crate::api::Api;
use crate::options::Options;
use crate::record::{decimal, id_list, is_set, linked_id, linked_name};
use crate::session::Session;

/// A price list, which determines the currency of a sale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pricelist {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) currency: String,
}

/// The sales taxes and price lists. All else is known once it has a destination.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogue {
    pub(crate) taxes: Vec<Tax>,
    /// The records of those taxes, by their id.
    records: HashMap<i64, Json>,
    pub(crate) pricelists: Vec<Pricelist>,
    /// The company's country.
    pub(crate) home: Option<String>,
    /// The id of the tax that Odoo gives a new product.
    pub(crate) standard_tax: Option<i64>,
    pub(crate) positions: Positions,
    /// The positions at the place whose tax the shop charges.
    pub(crate) at_destination: Positions,
    /// Whether that place is in the company's country.
    pub(crate) is_at_home: bool,
}

impl Catalogue {
    pub(crate) async fn fetch(api: &Api) -> Result<Catalogue, Failure> {
        let records = tax_records(api, json!(["active", "=", true])).await?;
        let pricelists = api
            .search("product.pricelist", json!([]), &["name", "currency_id"])
            .await?;

        Ok(Catalogue {
            taxes: read_taxes(&records),
            records: records
                .into_iter()
                .filter_map(|record| Some((value::id(&record, &["id"])?, record)))
                .collect(),
            pricelists: pricelists.iter().filter_map(read_pricelist).collect(),
            ..Catalogue::default()
        })
    }

    /// The catalogue for the lines of one order.
    pub(crate) async fn for_order(
        session: &Session<'_>,
        order: &Order,
    ) -> Result<Catalogue, Failure> {
        if order.items.iter().all(|line| line.taxes.is_empty()) {
            return Catalogue::fetch(&session.api).await;
        }

        let home = company::country(session).await?;
        let Some(country) = charged_country(order, home.as_deref()) else {
            return Catalogue::at(session, None).await;
        };

        let mut place = Place::in_country(country);
        let is_there = |address: &&Address| address.country.as_deref() == Some(country);
        let shipping = order.shipping_address.as_ref().filter(is_there);
        if let Some(address) = shipping.or(order.billing_address.as_ref().filter(is_there)) {
            place.state = locale::state_of(&session.api, address).await?;
            place.postcode.clone_from(&address.postal_code);
        }
        Catalogue::at(session, Some(&place)).await
    }

    /// The catalogue for orders in the company's own country.
    pub(crate) async fn at_home(session: &Session<'_>) -> Result<Catalogue, Failure> {
        let home = company::country(session).await?;
        Catalogue::at(session, home.as_deref().map(Place::in_country).as_ref()).await
    }

    /// The catalogue for orders to a place. Without one, only products suggest a domestic tax.
    async fn at(session: &Session<'_>, place: Option<&Place>) -> Result<Catalogue, Failure> {
        let company = company::read(session).await?;
        let home = company.text("country_code");
        let mut catalogue = Catalogue {
            home: home.map(str::to_owned),
            standard_tax: linked_id(&company, "account_sale_tax_id"),
            positions: Positions::fetch(session).await?,
            is_at_home: place.is_none_or(|place| Some(place.country.as_str()) == home),
            ..Catalogue::fetch(&session.api).await?
        };

        if let Some(place) = place.cloned().or(home.map(Place::in_country)) {
            catalogue.at_destination = catalogue.positions.at(&place);
        }

        let is_for_all_consumers = |position: &&Position| {
            let is_for_country = position.country.is_some() && !position.is_local();
            place.is_some() && is_for_country && position.is_automatic && !position.needs_vat_number
        };
        for tax in &mut catalogue.taxes {
            let mut positions = catalogue.at_destination.iter().filter(is_for_all_consumers);
            tax.is_for_destination = positions.any(|position| position.taxes.contains(&tax.id));
        }
        Ok(catalogue)
    }

    /// The active sales tax with this id.
    pub(crate) fn tax(&self, id: i64) -> Option<&Tax> {
        self.taxes.iter().find(|tax| tax.id == id)
    }

    /// The taxes that a fiscal position puts in the place of this one.
    pub(super) fn replacements(&self, own: &Tax, position: &Position) -> Vec<&Tax> {
        let replaces = |id: &&i64| {
            let record = self.records.get(*id);
            position.replacements.contains(&(**id, own.id))
                || record.is_some_and(|tax| id_list(tax, "original_tax_ids").contains(&own.id))
        };
        let ids = position.taxes.iter().filter(replaces);
        ids.filter_map(|id| self.tax(*id)).collect()
    }

    /// Whether one tax is only for goods, and the other only for services.
    pub(super) fn differ_in_scope(&self, one: &Tax, other: &Tax) -> bool {
        let scope = |tax: &Tax| self.records.get(&tax.id)?.text("tax_scope");
        let scopes = scope(one).zip(scope(other));
        scopes.is_some_and(|(one, other)| one != other)
    }

    /// The price list of a currency, if any. Fails if the choice is ambiguous.
    pub(crate) fn pricelist(
        &self,
        currency: &str,
        options: &Options,
    ) -> Result<Option<i64>, String> {
        let fitting: Vec<&Pricelist> = self
            .pricelists
            .iter()
            .filter(|list| list.currency == currency)
            .collect();

        let chosen = options
            .pricelists
            .iter()
            .find(|Named(known, _)| known == currency)
            .map(|Named(_, id)| i64::from(*id));
        if fitting.iter().any(|list| Some(list.id) == chosen) {
            return Ok(chosen);
        }

        match fitting.as_slice() {
            [] => Ok(None),
            [only] => Ok(Some(only.id)),
            several => {
                let choices: Vec<String> = several
                    .iter()
                    .map(|list| format!("--pricelist {currency}={} ('{}')", list.id, list.name))
                    .collect();
                Err(format!(
                    "the ERP has several matching price lists; choose one: {}",
                    choices.join(", ")
                ))
            }
        }
    }

    /// The price lists among which an operator still has to choose.
    pub(crate) fn pricelist_choices(&self, options: &Options) -> Vec<String> {
        let currencies: BTreeSet<&str> = self
            .pricelists
            .iter()
            .map(|list| list.currency.as_str())
            .collect();

        currencies
            .into_iter()
            .filter_map(|currency| self.pricelist(currency, options).err())
            .collect()
    }
}

/// The sales taxes, with those that staff have archived since an invoice has used them.
pub(crate) async fn taxes_with_archived(api: &Api) -> Result<Vec<Tax>, Failure> {
    let records = tax_records(api, json!(["active", "in", [true, false]])).await?;
    Ok(read_taxes(&records))
}

async fn tax_records(api: &Api, condition: Value) -> Result<Vec<Json>, Failure> {
    // A tax of the type `none` can be used only as a part of a group.
    let domain = json!([
        ["type_tax_use", "in", ["sale", "none"]],
        ["amount_type", "in", ["percent", "group"]],
        condition
    ]);
    let mut fields = vec![
        "name",
        "amount",
        "amount_type",
        "children_tax_ids",
        "price_include",
        "tax_scope",
        "type_tax_use",
    ];
    if api.links_taxes().await? {
        fields.push("original_tax_ids");
    }
    api.search("account.tax", domain, &fields).await
}

fn read_taxes(rows: &[Json]) -> Vec<Tax> {
    rows.iter()
        .filter(|row| row.text("type_tax_use") != Some("none"))
        .filter_map(|row| read_single_tax(row).or_else(|| read_group(row, rows)))
        .collect()
}

/// A group is left out if it has a part that is no percentage.
fn read_group(row: &Json, all: &[Json]) -> Option<Tax> {
    let mut parts = Vec::new();
    for id in id_list(row, "children_tax_ids") {
        let part = all
            .iter()
            .find(|other| value::id(other, &["id"]) == Some(id))?;
        parts.push(read_single_tax(part)?);
    }

    let name = shortened(row.text("name")?);
    Tax::group(value::id(row, &["id"])?, name, &parts)
}

fn read_single_tax(row: &Json) -> Option<Tax> {
    if row.text("amount_type") == Some("group") {
        return None;
    }

    let name = row.text("name")?;
    let mut tax = Tax::new(
        value::id(row, &["id"])?,
        shortened(name),
        decimal(row, "amount")?,
        is_set(row, "price_include"),
    );
    // Odoo keeps the names of sales taxes unique. An apostrophe would end a command's quotes.
    tax.is_known_by_name = tax.name == name && !name.contains('\'');
    Some(tax)
}

fn read_pricelist(row: &Json) -> Option<Pricelist> {
    Some(Pricelist {
        id: value::id(row, &["id"])?,
        name: row.text("name")?.to_owned(),
        currency: linked_name(row, "currency_id")?.to_owned(),
    })
}
