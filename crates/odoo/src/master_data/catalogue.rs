//! The company's sales taxes and price lists.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::erp::value;
use connector::outcome::shortened;
use model::json::Json;
use serde_json::json;

use crate::api::Api;
use crate::options::Options;
use crate::record::{decimal, is_set, linked_name};

/// A price list, which determines the currency of a sale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pricelist {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) currency: String,
}

/// The sales taxes and price lists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogue {
    pub(crate) taxes: Vec<Tax>,
    pub(crate) pricelists: Vec<Pricelist>,
}

impl Catalogue {
    pub(crate) async fn fetch(api: &Api) -> Result<Catalogue, Failure> {
        let on_sales = json!([
            ["type_tax_use", "=", "sale"],
            ["amount_type", "=", "percent"]
        ]);
        let tax_fields = ["name", "amount", "price_include"];
        let taxes = api.search("account.tax", on_sales, &tax_fields).await?;

        let pricelists = api
            .search("product.pricelist", json!([]), &["name", "currency_id"])
            .await?;

        Ok(Catalogue {
            taxes: taxes.iter().filter_map(read_tax).collect(),
            pricelists: pricelists.iter().filter_map(read_pricelist).collect(),
        })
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

    /// The ambiguities that an operator still has to resolve.
    pub(crate) fn choices(&self, options: &Options) -> Vec<String> {
        let currencies: BTreeSet<&str> = self
            .pricelists
            .iter()
            .map(|list| list.currency.as_str())
            .collect();

        currencies
            .into_iter()
            .filter_map(|currency| self.pricelist(currency, options).err())
            .chain(tax::choices(&self.taxes, &options.sales.taxes))
            .collect()
    }
}

fn read_tax(row: &Json) -> Option<Tax> {
    Some(Tax::new(
        value::id(row, &["id"])?,
        shortened(row.text("name")?),
        decimal(row, "amount")?,
        is_set(row, "price_include"),
    ))
}

fn read_pricelist(row: &Json) -> Option<Pricelist> {
    Some(Pricelist {
        id: value::id(row, &["id"])?,
        name: row.text("name")?.to_owned(),
        currency: linked_name(row, "currency_id")?.to_owned(),
    })
}
