//! Creates the products that Odoo lacks, when an operator asks for that.
//!
//! Codes aren't unique in Odoo, so each product is imported under an external id that is derived
//! from its code. A repeated or concurrent import then finds the first one's product, and leaves it
//! as it is.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::products::{
    HomeTax, NewProduct, ProductKind, ProductPlan, ProductRequest, ShopProduct,
};
use connector::erp::tax::Tax;
use model::json::Json;
use model::money::Currency;
use serde_json::json;

use crate::api::Row;
use crate::external_id::ExternalId;
use crate::failure::accepted;
use crate::lookup::{name_in, names_of};
use crate::master_data::company;
use crate::record::{PRODUCT, id_cell, ids, is_set, linked_name};
use crate::rights;
use crate::session::Session;

mod accounts;
mod other_lines;
mod taxes;

use taxes::DomesticTaxes;

/// The products in one import, which has to end well within the timeout.
const IMPORTED_AT_ONCE: usize = 25;

/// The codes in one search.
const SEARCHED_AT_ONCE: usize = 500;

/// The part of a product's external id that follows the tenant.
const ID_PART: &str = "product";

/// Finds out what Odoo lacks.
pub(crate) async fn plan(
    session: &Session<'_>,
    request: ProductRequest<'_>,
) -> Result<ProductPlan, Failure> {
    if let Some(advice) = rights::on_creating_products(session).await? {
        return Err(Failure::Misconfigured(advice));
    }

    let company = company::read(session).await?;
    let currency = linked_name(&company, "currency_id").and_then(Currency::from_code);
    let mut planner = Planner {
        session,
        taxes: DomesticTaxes::fetch(session).await?,
        currency: currency.ok_or_else(|| {
            Failure::Misconfigured("the currency of the ERP's company is unknown".to_owned())
        })?,
        accounts: accounts::Accounts::default(),
        plan: ProductPlan::default(),
    };

    for products in request.products.chunks(SEARCHED_AT_ONCE) {
        planner.add_from_shop(products).await?;
    }
    if request.includes_other_lines {
        planner.add_other_lines(request.products).await?;
    }
    Ok(planner.plan)
}

/// Builds a plan.
struct Planner<'a> {
    session: &'a Session<'a>,
    taxes: DomesticTaxes,
    currency: Currency,
    accounts: accounts::Accounts,
    plan: ProductPlan,
}

impl Planner<'_> {
    async fn add_from_shop(&mut self, products: &[ShopProduct]) -> Result<(), Failure> {
        let codes: Vec<&str> = products.iter().map(|one| one.code.as_str()).collect();
        let existing = self.existing(&codes).await?;

        let names: Vec<&str> = products.iter().map(|one| one.name.as_str()).collect();
        let without_code = json!([["default_code", "=", false], ["name", "in", names]]);
        let namesakes = self.session.api.search(PRODUCT, without_code, &["name"]);
        let namesakes = namesakes.await?;

        for product in products {
            let code = &product.code;
            let has_name = |other: &Json| other.text("name") == Some(&product.name);

            if let Some(found) = existing.get(code) {
                self.keep(code, found);
            } else if namesakes.iter().any(has_name) {
                let reason = "a product in the ERP has its name but no code; give that one the \
                              code, or another name";
                self.skip(code, reason);
            } else {
                self.add_new(product).await?;
            }
        }
        Ok(())
    }

    async fn add_new(&mut self, product: &ShopProduct) -> Result<(), Failure> {
        let is_service = product.kind == ProductKind::Service;
        let tax = match product.tax {
            _ if self.session.options.seller_charges_no_tax => None,
            HomeTax::NotTaxable => None,
            HomeTax::Unknown => self.taxes.standard().cloned(),
            HomeTax::Rate(rate) => match self.taxes.of_rate(rate, is_service) {
                Ok(tax) => Some(tax.clone()),
                Err(reason) => {
                    self.skip(&product.code, &reason);
                    return Ok(());
                }
            },
        };

        let account = self.account(tax.as_ref(), is_service).await?;
        self.plan.new.push(NewProduct {
            code: product.code.clone(),
            name: product.name.clone(),
            kind: product.kind,
            price: product.price_with(tax.as_ref(), self.currency),
            currency: self.currency,
            tax,
            account,
        });
        Ok(())
    }

    async fn account(
        &mut self,
        tax: Option<&Tax>,
        is_service: bool,
    ) -> Result<Option<(i64, String)>, Failure> {
        match tax {
            Some(tax) => self.accounts.usual(self.session, tax.id, is_service).await,
            None => Ok(None),
        }
    }

    /// Counts a code that Odoo has, and returns whether orders can use it.
    fn keep(&mut self, code: &str, found: &[Existing]) -> bool {
        let mut active = found.iter().filter(|one| one.is_active);
        match (active.next(), active.next()) {
            (None, _) => self.skip(code, "it's archived in the ERP; restore it to sell it"),
            (Some(_), Some(_)) => self.skip(code, "several products in the ERP have this code"),
            (Some(only), None) => {
                self.plan.existing += 1;
                if only.is_created_by_service {
                    self.plan.created_before.insert(code.to_owned());
                }
                return true;
            }
        }
        false
    }

    fn skip(&mut self, code: &str, reason: &str) {
        self.plan.skipped.push((code.to_owned(), reason.to_owned()));
    }

    /// The products with these codes, by code.
    async fn existing(&self, codes: &[&str]) -> Result<HashMap<String, Vec<Existing>>, Failure> {
        let rows = with_codes(self.session, codes).await?;
        let own = created_by_service(self.session, &ids(&rows)).await?;

        let mut existing = HashMap::<String, Vec<Existing>>::new();
        for (row, id) in rows.iter().zip(ids(&rows)) {
            let code = row.text("default_code").unwrap_or_default().to_owned();
            existing.entry(code).or_default().push(Existing {
                is_active: is_set(row, "active"),
                is_service: row.text("type") == Some("service"),
                is_created_by_service: own.contains(&id),
            });
        }
        Ok(existing)
    }
}

/// A product in Odoo.
struct Existing {
    is_active: bool,
    is_service: bool,
    is_created_by_service: bool,
}

/// The products with these codes, including archived ones.
async fn with_codes(session: &Session<'_>, codes: &[&str]) -> Result<Vec<Json>, Failure> {
    let domain = json!([
        ["default_code", "in", codes],
        ["active", "in", [true, false]]
    ]);
    let fields = ["default_code", "active", "type"];
    session.api.search(PRODUCT, domain, &fields).await
}

/// Those of these products that [`create`] has made, for whichever tenant.
pub(crate) async fn created_by_service(
    session: &Session<'_>,
    products: &[i64],
) -> Result<BTreeSet<i64>, Failure> {
    let names = names_of(session, PRODUCT, products).await?;
    let is_own = |id: &i64| ExternalId::part_after(name_in(&names, *id), &[]).is_some();
    Ok(products.iter().copied().filter(is_own).collect())
}

/// Creates products. Returns the codes that Odoo still lacks, because staff have changed the code
/// of the product that has the external id.
pub(crate) async fn create(
    session: &Session<'_>,
    products: &[NewProduct],
) -> Result<Vec<String>, Failure> {
    let api = &session.api;
    let company = api.company_id().await?;
    let has_storable_flag = api.field(PRODUCT, "is_storable").await?.is_some();

    let mut lacking = Vec::new();
    for batch in products.chunks(IMPORTED_AT_ONCE) {
        let row = |product: &NewProduct| {
            let mut row = columns(session.tenant, company, product);
            row.extend(type_columns(product.kind, has_storable_flag));
            row
        };
        let rows: Vec<Row> = batch.iter().map(row).collect();
        accepted(api.load(PRODUCT, &rows).await?, "create the products")?;

        let mut codes: Vec<&str> = batch.iter().map(|one| one.code.as_str()).collect();
        let found = with_codes(session, &codes).await?;
        codes.retain(|code| {
            !found
                .iter()
                .any(|row| row.text("default_code") == Some(code))
        });
        lacking.extend(codes.into_iter().map(str::to_owned));
    }
    Ok(lacking)
}

fn columns(tenant: &str, company: i64, product: &NewProduct) -> Row {
    let id = ExternalId::of(&[tenant, ID_PART, &product.code]);
    let tax = product.tax.as_ref().map(|tax| tax.id);
    let account = product.account.as_ref().map(|(id, _)| *id);

    vec![
        ("id", id.to_string()),
        ("default_code", product.code.clone()),
        ("name", product.name.clone()),
        // Odoo would offer it in every other company too, with that company's standard tax.
        ("company_id/.id", company.to_string()),
        ("list_price", product.price.normalize().to_string()),
        ("taxes_id/.id", id_cell(tax)),
        ("property_account_income_id/.id", id_cell(account)),
        ("invoice_policy", "order".to_owned()),
    ]
}

/// Odoo 17 has a type for goods whose stock is tracked, where later versions have a flag.
fn type_columns(kind: ProductKind, has_storable_flag: bool) -> Row {
    let (of_type, is_storable, detailed_type) = match kind {
        ProductKind::Service => ("service", "0", "service"),
        ProductKind::Goods => ("consu", "0", "consu"),
        ProductKind::StockedGoods => ("consu", "1", "product"),
    };

    if has_storable_flag {
        vec![
            ("type", of_type.into()),
            ("is_storable", is_storable.into()),
        ]
    } else {
        vec![("detailed_type", detailed_type.into())]
    }
}
