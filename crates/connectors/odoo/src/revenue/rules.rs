//! Which taxes a revenue account is for, in any chart of accounts.
//!
//! 1. An account is for its default taxes.
//! 2. If it has none, it's for every tax of each fiscal position that maps to it.
//! 3. Otherwise it's for one domestic rate: that of the default sales tax for the company's default
//!    income account, and that of its products for any other.
//!
//! Taxes are compared by rate and country. Cyprus charges 19 % like Germany, and doesn't fit the
//! German account, whereas a copy of the German tax does. All taxes of 0 % count as one. Nothing is
//! learnt from posted entries, which may be wrong.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::tax::Tax;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use super::Account;
use crate::master_data::fiscal_position::{Position, Positions};
use crate::master_data::{catalogue, company};
use crate::record::{PRODUCT, linked_id};
use crate::session::Session;

/// The master data that the rules need.
pub(crate) struct AccountRules<'a> {
    session: &'a Session<'a>,
    pub(crate) positions: Positions,
    taxes: Vec<Tax>,
    /// The pairs of an account and its replacement, each with its fiscal position.
    replacements: Vec<Json>,
    /// The results of [`AccountRules::is_for_domestic_rate`].
    of_products: HashMap<(i64, Decimal), bool>,
}

impl<'a> AccountRules<'a> {
    pub(crate) async fn fetch(session: &'a Session<'a>) -> Result<AccountRules<'a>, Failure> {
        let api = &session.api;
        let fields = ["position_id", "account_src_id", "account_dest_id"];

        Ok(AccountRules {
            session,
            positions: Positions::fetch(session).await?,
            taxes: catalogue::taxes_with_archived(api).await?,
            replacements: api
                .search("account.fiscal.position.account", json!([]), &fields)
                .await?,
            of_products: HashMap::new(),
        })
    }

    /// The account that takes the place of this one under a fiscal position.
    pub(crate) fn replaced(&self, account: i64, position: Option<i64>) -> i64 {
        let pair = self.replacements.iter().find(|pair| {
            linked_id(pair, "position_id") == position
                && linked_id(pair, "account_src_id") == Some(account)
        });
        let replacement = pair.and_then(|pair| linked_id(pair, "account_dest_id"));
        replacement.unwrap_or(account)
    }

    /// Whether a fiscal position has a tax of 0 %.
    pub(crate) fn has_exemption(&self, position: &Position) -> bool {
        let exemptions = self.taxes_at(Decimal::ZERO);
        position.taxes.iter().any(|tax| exemptions.contains(tax))
    }

    /// The rate that is misplaced on an account, of revenue with these rates and taxes.
    pub(crate) async fn misplaced_rate(
        &mut self,
        account: &Account,
        rates: &[Decimal],
        taxes: &BTreeSet<i64>,
    ) -> Result<Option<Decimal>, Failure> {
        let options = self.session.options;
        if options.accepts_any_tax_on(account.id) {
            return Ok(None);
        }

        let country = self.positions.foreign_country(taxes);
        for rate in rates {
            let is_accepted = options.accepts_any_account_for(*rate);
            if !is_accepted && !self.is_for(account, *rate, country).await? {
                return Ok(Some(*rate));
            }
        }
        Ok(None)
    }

    /// Whether an account is for a rate of a foreign country, or else for that domestic rate.
    async fn is_for(
        &mut self,
        account: &Account,
        rate: Decimal,
        country: Option<i64>,
    ) -> Result<bool, Failure> {
        let has_country = |tax: i64| {
            rate.is_zero() || self.positions.foreign_country(&BTreeSet::from([tax])) == country
        };

        if account.has_default_taxes() {
            let mut taxes = account.taxes.iter().copied();
            return Ok(account.rates.contains(&rate) && taxes.any(has_country));
        }

        let mapped_by: Vec<i64> = self
            .replacements
            .iter()
            .filter(|pair| linked_id(pair, "account_dest_id") == Some(account.id))
            .filter_map(|pair| linked_id(pair, "position_id"))
            .collect();
        if !mapped_by.is_empty() {
            let of_rate = self.taxes_at(rate);
            let positions = self.positions.iter();
            return Ok(positions
                .filter(|position| mapped_by.contains(&position.id))
                .flat_map(|position| &position.taxes)
                .any(|tax| of_rate.contains(tax) && has_country(*tax)));
        }

        if country.is_some() && !rate.is_zero() {
            return Ok(false);
        }
        if let Some(known) = self.of_products.get(&(account.id, rate)) {
            return Ok(*known);
        }

        let is_for_rate = self.is_for_domestic_rate(account.id, rate).await?;
        self.of_products.insert((account.id, rate), is_for_rate);
        Ok(is_for_rate)
    }

    /// The third rule. An account whose products have several rates is for none of them.
    async fn is_for_domestic_rate(&self, account: i64, rate: Decimal) -> Result<bool, Failure> {
        let api = &self.session.api;
        let of_rate = self.taxes_at(rate);

        if api.default_income_account().await? == Some(account) {
            let company = company::read(self.session).await?;
            let standard_tax = linked_id(&company, "account_sale_tax_id");
            return Ok(standard_tax.is_some_and(|tax| of_rate.contains(&tax)));
        }

        let mut other_taxes: Vec<i64> = self.taxes.iter().map(|tax| tax.id).collect();
        other_taxes.retain(|tax| !of_rate.contains(tax));

        let products_with = |taxes: &[i64]| {
            json!([
                ["sale_ok", "=", true],
                ["taxes_id", "in", taxes],
                "|",
                ["property_account_income_id", "=", account],
                "&",
                ["property_account_income_id", "=", false],
                ["categ_id.property_account_income_categ_id", "=", account]
            ])
        };
        let with_rate = api.first(PRODUCT, products_with(&of_rate), &["id"]).await?;
        let with_other = api.first(PRODUCT, products_with(&other_taxes), &["id"]);
        Ok(with_rate.is_some() && with_other.await?.is_none())
    }

    /// The ids of the taxes that have this rate, alone or in a group.
    fn taxes_at(&self, rate: Decimal) -> Vec<i64> {
        let of_rate = self.taxes.iter().filter(|tax| tax.has_rate(rate));
        of_rate.map(|tax| tax.id).collect()
    }
}
