//! The accounts on which Odoo books revenue.
//!
//! Odoo derives a row's account from its product, and not from its tax. A German shop charges 7 % on
//! the shipping of a book, and Odoo books that on "8400 Revenue 19 % VAT", because the product
//! SHIPPING has 19 % by default. Such revenue is *misplaced*. [`AccountRules`] says which taxes an
//! account is for.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::value::{self, records};
use connector::outcome::shortened;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::options::Options;
use crate::record::{PRODUCT, figure, id_list, ids, linked_id};
use crate::session::Session;

mod remedy;
mod rules;

pub(crate) use remedy::Remedy;
pub(crate) use rules::AccountRules;

/// What decides where the revenue of a document's row is booked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revenue {
    pub(crate) product: Option<RevenueProduct>,
    /// The rates of the row's taxes, lowest first. `None` if one of its taxes is no percentage.
    pub(crate) rates: Option<Vec<Decimal>>,
    pub(crate) account: Option<Account>,
    /// The names of the row's taxes.
    pub(crate) tax_names: Vec<String>,
    /// Whether one of them is only for services.
    pub(crate) has_tax_for_services: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RevenueProduct {
    /// The id of the product's template, which has the accounts and the default taxes.
    pub(crate) template: i64,
    pub(crate) code: Option<String>,
    pub(crate) name: String,
    /// The ids of the taxes that Odoo would give it.
    pub(crate) default_taxes: Vec<i64>,
    pub(crate) is_service: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Account {
    pub(crate) id: i64,
    /// Odoo adds the account's number only for a user with full accounting rights.
    pub(crate) name: String,
    pub(crate) number: Option<String>,
    /// The rates to which the chart ties the account. Empty if it has no default tax.
    pub(crate) rates: Vec<Decimal>,
    /// The ids of the default taxes that have those rates.
    pub(crate) taxes: Vec<i64>,
}

impl Revenue {
    /// Reads a row that has the fields `product_id`, `tax_ids` and `account_id`.
    pub(crate) fn of(row: &Json) -> Revenue {
        let taxes = records(row, "tax_ids");
        let names = taxes.iter().filter_map(|tax| tax.text("name"));

        Revenue {
            tax_names: names.map(shortened).collect(),
            has_tax_for_services: taxes
                .iter()
                .any(|tax| tax.text("tax_scope") == Some("service")),
            product: row.get("product_id").and_then(RevenueProduct::read),
            rates: rates_of(taxes),
            account: row.get("account_id").and_then(Account::read),
        }
    }

    pub(crate) fn account_id(&self) -> Option<i64> {
        self.account.as_ref().map(|account| account.id)
    }

    /// The rates that are above zero.
    pub(crate) fn charged_rates(&self) -> Option<Vec<Decimal>> {
        let mut rates = self.rates.clone()?;
        rates.retain(|rate| !rate.is_zero());
        Some(rates)
    }
}

impl RevenueProduct {
    pub(crate) const FIELDS: &[&str] = &[
        "default_code",
        "name",
        "product_tmpl_id",
        "taxes_id",
        "type",
    ];

    /// [`RevenueProduct::FIELDS`] for a nested search.
    pub(crate) fn nested_fields() -> Value {
        let fields = RevenueProduct::FIELDS.iter();
        fields.map(|field| (*field, json!({}))).collect()
    }

    pub(crate) fn read(record: &Json) -> Option<RevenueProduct> {
        Some(RevenueProduct {
            template: linked_id(record, "product_tmpl_id")?,
            code: record.text("default_code").map(str::to_owned),
            name: shortened(record.text("name").unwrap_or_default()),
            default_taxes: id_list(record, "taxes_id"),
            is_service: record.text("type") == Some("service"),
        })
    }

    /// What operators know the product by.
    pub(crate) fn label(&self) -> &str {
        self.code.as_ref().unwrap_or(&self.name)
    }
}

impl Account {
    pub(crate) fn nested_fields() -> Value {
        let mut tax = tax_fields();
        tax["type_tax_use"] = json!({});
        json!({"display_name": {}, "code": {}, "tax_ids": {"fields": tax}})
    }

    fn read(record: &Json) -> Option<Account> {
        let mut sales_taxes = records(record, "tax_ids").to_vec();
        sales_taxes.retain(|tax| tax.text("type_tax_use") == Some("sale"));

        Some(Account {
            id: value::id(record, &["id"])?,
            name: shortened(record.text("display_name").unwrap_or_default()),
            number: record.text("code").map(shortened),
            rates: rates_of(&sales_taxes).unwrap_or_default(),
            taxes: ids(&sales_taxes),
        })
    }

    /// Its number and its name, whatever rights the user has.
    pub(crate) fn numbered_name(&self) -> String {
        match &self.number {
            Some(number) if self.name.split(' ').next() != Some(number) => {
                format!("{number} {}", self.name)
            }
            _ => self.name.clone(),
        }
    }

    /// Whether the chart states the account's taxes.
    pub(crate) fn has_default_taxes(&self) -> bool {
        !self.rates.is_empty()
    }

    /// The first of these rates to which the account does not belong, unless an operator has
    /// accepted that.
    pub(crate) fn other_rate(&self, rates: &[Decimal], options: &Options) -> Option<Decimal> {
        if !self.has_default_taxes() || options.accepts_any_tax_on(self.id) {
            return None;
        }

        rates
            .iter()
            .copied()
            .find(|rate| !self.rates.contains(rate) && !options.accepts_any_account_for(*rate))
    }
}

/// The fields to read of a tax in a nested search, for [`rates_of`].
pub(crate) fn tax_fields() -> Value {
    let part = json!({"amount": {}, "amount_type": {}});
    json!({
        "name": {}, "tax_scope": {}, "amount": {}, "amount_type": {},
        "children_tax_ids": {"fields": part},
    })
}

/// The rates of these taxes, lowest first. A group counts with its parts. `None` if a tax is no
/// percentage.
pub(crate) fn rates_of(taxes: &[Json]) -> Option<Vec<Decimal>> {
    let mut rates = Vec::new();
    for tax in taxes {
        match tax.text("amount_type")? {
            "percent" => rates.push(figure(tax, "amount")),
            "group" => rates.extend(rates_of(records(tax, "children_tax_ids"))?),
            _ => return None,
        }
    }

    rates.sort_unstable();
    Some(rates)
}

/// The accounts that Odoo would choose today. With a [fresh](Session::fresh) session, an operator's
/// correction counts at once.
pub(crate) struct Chart<'a> {
    session: &'a Session<'a>,
    pub(crate) rules: AccountRules<'a>,
    /// The accounts that have default taxes, and those that Odoo has been asked for.
    accounts: Vec<Account>,
    /// The accounts of the product templates that Odoo has been asked for.
    of_templates: HashMap<i64, Option<i64>>,
    /// The products that Odoo has been asked for, by their code.
    products: HashMap<String, Option<RevenueProduct>>,
}

impl<'a> Chart<'a> {
    pub(crate) async fn fetch(session: &'a Session<'a>) -> Result<Chart<'a>, Failure> {
        let api = &session.api;

        let has_sales_tax = json!([["tax_ids.type_tax_use", "=", "sale"]]);
        let accounts = api
            .search_nested("account.account", has_sales_tax, Account::nested_fields())
            .await?;

        Ok(Chart {
            session,
            rules: AccountRules::fetch(session).await?,
            accounts: accounts.iter().filter_map(Account::read).collect(),
            of_templates: HashMap::new(),
            products: HashMap::new(),
        })
    }

    /// The accounts that have default taxes.
    pub(crate) fn tied_accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().filter(|one| one.has_default_taxes())
    }

    /// The account with this id.
    pub(crate) async fn account(&mut self, id: i64) -> Result<Option<Account>, Failure> {
        if !self.accounts.iter().any(|account| account.id == id) {
            let domain = json!([["id", "=", id]]);
            let api = &self.session.api;
            let found = api.search_nested("account.account", domain, Account::nested_fields());
            self.accounts
                .extend(found.await?.iter().filter_map(Account::read));
        }

        let mut accounts = self.accounts.iter();
        Ok(accounts.find(|account| account.id == id).cloned())
    }

    /// The account with this id, if revenue with these rates and taxes is misplaced on it.
    pub(crate) async fn misplacing(
        &mut self,
        account_id: i64,
        rates: &[Decimal],
        taxes: &BTreeSet<i64>,
    ) -> Result<Option<Account>, Failure> {
        let Some(account) = self.account(account_id).await? else {
            return Ok(None);
        };

        let rate = self.rules.misplaced_rate(&account, rates, taxes).await?;
        Ok(rate.map(|_| account))
    }

    /// The product with this code, if Odoo has exactly one.
    pub(crate) async fn product(&mut self, code: &str) -> Result<Option<RevenueProduct>, Failure> {
        if let Some(known) = self.products.get(code) {
            return Ok(known.clone());
        }

        let domain = json!([["default_code", "in", [code]]]);
        let api = &self.session.api;
        let found = api.search(PRODUCT, domain, RevenueProduct::FIELDS).await?;
        let product = match found.as_slice() {
            [only] => RevenueProduct::read(only),
            _ => None,
        };

        self.products.insert(code.to_owned(), product.clone());
        Ok(product)
    }

    /// The account that a new row would get for a line which was sold as `sold`. Shipping, a fee or
    /// a discount may have got a product for its rate since then.
    pub(crate) async fn account_for_line(
        &mut self,
        sold: &RevenueProduct,
        rates: &[Decimal],
        position: Option<i64>,
    ) -> Result<Option<i64>, Failure> {
        let options = self.session.options;
        let skus = &options.sales.skus;
        let sold_code = sold.code.as_deref().unwrap_or_default();
        let newer_code = skus
            .kinds_with(sold_code)
            .filter_map(|kind| skus.code_for(kind, rates))
            .find(|code| *code != sold_code);

        let mut newer = None;
        if let Some(code) = newer_code {
            newer = self.product(code).await?;
        }
        self.account_of(newer.as_ref().unwrap_or(sold), position)
            .await
    }

    /// The account of a product under a fiscal position.
    pub(crate) async fn account_of(
        &mut self,
        product: &RevenueProduct,
        position: Option<i64>,
    ) -> Result<Option<i64>, Failure> {
        let account = self.own_account(product.template).await?;
        Ok(account.map(|account| self.rules.replaced(account, position)))
    }

    /// Only Odoo can tell a product's account, because a country's add-on has its own rule for it.
    async fn own_account(&mut self, template: i64) -> Result<Option<i64>, Failure> {
        if let Some(known) = self.of_templates.get(&template) {
            return Ok(*known);
        }

        let query = json!({"ids": [template]});
        let api = &self.session.api;
        let accounts = api
            .call_read_only("product.template", "get_product_accounts", &query)
            .await?
            .done("a product's accounts")?;

        let account = accounts.text("income").and_then(id_in_record_text);
        self.of_templates.insert(template, account);
        Ok(account)
    }
}

/// Odoo returns a record inside a result as text, such as `account.account(12,)`.
fn id_in_record_text(text: &str) -> Option<i64> {
    let (_, ids) = text.split_once('(')?;
    ids.trim_end_matches([',', ')']).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{Account, id_in_record_text};

    #[test]
    fn an_account_has_its_number_once() {
        for (record, expected) in [
            (r#""display_name": "Sales", "code": "8400""#, "8400 Sales"),
            (
                r#""display_name": "8400 Sales", "code": "8400""#,
                "8400 Sales",
            ),
            (
                r#""display_name": "19% Sales", "code": "19""#,
                "19 19% Sales",
            ),
            (r#""display_name": "Sales", "code": false"#, "Sales"),
        ] {
            let record = model::json::parse(format!(r#"{{"id": 1, {record}}}"#).as_bytes());
            let account = Account::read(&record.unwrap()).unwrap();
            assert_eq!(account.numbered_name(), expected);
        }
    }

    #[test]
    fn a_record_in_a_result_is_read_from_its_text() {
        assert_eq!(id_in_record_text("account.account(12,)"), Some(12));
        assert_eq!(id_in_record_text("account.account()"), None);
    }
}
