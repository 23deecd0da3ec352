//! The tax that a new product gets for the rate that the shop charges at home.

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::erp::value;
use rust_decimal::Decimal;
use serde_json::json;

use crate::master_data::catalogue::Catalogue;
use crate::master_data::company;
use crate::master_data::fiscal_position::Positions;
use crate::record::linked_id;
use crate::session::Session;

/// The sales taxes that apply in the company's own country.
pub(super) struct DomesticTaxes {
    taxes: Vec<Domestic>,
    /// The company's country as the scope of a `--tax`, such as `DE:`.
    home_scope: String,
}

struct Domestic {
    tax: Tax,
    /// Whether it's for services or for goods, if it's only for one of them.
    is_for_services: Option<bool>,
    /// Whether a `--tax` chooses it for orders at home.
    is_chosen: bool,
    /// Whether it's the company's default.
    is_standard: bool,
}

impl DomesticTaxes {
    pub(super) async fn fetch(session: &Session<'_>) -> Result<DomesticTaxes, Failure> {
        let company = company::read(session).await?;
        let home = company.text("country_code");
        let positions = Positions::fetch(session).await?;
        let with_scope = json!([["tax_scope", "!=", false]]);
        let scopes = session
            .api
            .search("account.tax", with_scope, &["tax_scope"]);
        let scopes = scopes.await?;

        let mut taxes = Vec::new();
        for tax in Catalogue::fetch(&session.api).await?.taxes {
            let is_chosen = session.options.sales.taxes.iter().any(|Named(name, id)| {
                let scope = tax::key(name).0;
                let is_regional = name.contains('@');
                i64::from(*id) == tax.id && !is_regional && (scope.is_none() || scope == home)
            });

            let mut rows = scopes.iter();
            let row = rows.find(|row| value::id(row, &["id"]) == Some(tax.id));
            let scope = row.and_then(|row| row.text("tax_scope"));

            // The choice for tax-free orders may be a tax for exports.
            if positions.is_domestic(tax.id) || (is_chosen && !tax.rate.is_zero()) {
                taxes.push(Domestic {
                    is_for_services: scope.map(|scope| scope == "service"),
                    is_chosen,
                    is_standard: linked_id(&company, "account_sale_tax_id") == Some(tax.id),
                    tax,
                });
            }
        }

        Ok(DomesticTaxes {
            taxes,
            home_scope: home.map_or_default(|home| format!("{home}:")),
        })
    }

    /// The company's default sales tax.
    pub(super) fn standard(&self) -> Option<&Tax> {
        let standard = self.taxes.iter().find(|one| one.is_standard);
        standard.map(|one| &one.tax)
    }

    /// The single taxes above 0 %. Those that are only for services come last.
    pub(super) fn charged(&self) -> Vec<&Tax> {
        let mut taxes: Vec<&Domestic> = self.taxes.iter().collect();
        taxes.retain(|one| one.tax.rate > Decimal::ZERO && !one.tax.is_group());
        taxes.sort_by_key(|one| (one.is_for_services == Some(true), !one.is_chosen));
        taxes.into_iter().map(|one| &one.tax).collect()
    }

    /// The tax of a rate for goods or for a service. Of several, it's the chosen one, or else the
    /// company's default, or else the one that's meant for such products.
    ///
    /// # Errors
    /// What an operator has to do first.
    pub(super) fn of_rate(&self, rate: Decimal, is_service: bool) -> Result<&Tax, String> {
        let rate = rate.normalize();
        let mut found: Vec<&Domestic> = self.taxes.iter().collect();
        found.retain(|one| one.tax.rate == rate && one.is_for_services != Some(!is_service));

        let preferences: [fn(&Domestic) -> bool; 3] = [
            |one| one.is_chosen,
            |one| one.is_standard,
            |one| one.is_for_services.is_some(),
        ];
        // A tax of 0 % states a legal reason, which is never guessed.
        let usable = if rate.is_zero() { 1 } else { preferences.len() };
        for is_preferred in &preferences[..usable] {
            if found.iter().any(|one| is_preferred(one)) {
                found.retain(|one| is_preferred(one));
            }
        }

        match found[..] {
            [only] => Ok(&only.tax),
            [] => Err(format!(
                "the ERP has no domestic sales tax of {rate} % for {}; activate or create one",
                if is_service { "services" } else { "goods" }
            )),
            _ => {
                let names = found.iter().map(|one| format!("'{}'", one.tax.name));
                Err(format!(
                    "the ERP has several taxes of {rate} % ({}); run 'erp change' with --tax \
                     '{}{rate}=NAME'",
                    Vec::from_iter(names).join(", "),
                    self.home_scope
                ))
            }
        }
    }
}
