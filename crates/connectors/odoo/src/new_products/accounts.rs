//! The income account of a new product: the one that most products with its tax have.

use std::collections::{BTreeMap, HashMap};

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::json;

use crate::record::{PRODUCT, linked_id, linked_name};
use crate::session::Session;
use crate::stock::read_page;

const OF_PRODUCT: &str = "property_account_income_id";
const OF_CATEGORY: &str = "property_account_income_categ_id";

/// An account's id and name. Without one, Odoo chooses the account.
type IncomeAccount = Option<(i64, String)>;

/// The accounts that have been looked up, by the tax and by whether they're for services.
#[derive(Default)]
pub(super) struct Accounts(HashMap<(i64, bool), IncomeAccount>);

impl Accounts {
    /// The most common account of the goods or the services with a tax. One page of them decides.
    pub(super) async fn usual(
        &mut self,
        session: &Session<'_>,
        tax: i64,
        is_service: bool,
    ) -> Result<IncomeAccount, Failure> {
        if let Some(known) = self.0.get(&(tax, is_service)) {
            return Ok(known.clone());
        }

        let other_lines: Vec<&str> = session
            .options
            .sales
            .skus
            .all()
            .map(|(_, code)| code)
            .collect();
        let domain = json!([
            ["taxes_id", "in", [tax]],
            ["type", "=", if is_service { "service" } else { "consu" }],
            ["sale_ok", "=", true],
            ["default_code", "!=", false],
            ["default_code", "not in", other_lines]
        ]);
        let products = read_page(session, PRODUCT, domain, &[OF_PRODUCT, "categ_id"]).await?;

        let api = &session.api;
        let categories = api
            .search("product.category", json!([]), &[OF_CATEGORY])
            .await?;
        let default = api.default_income_account().await?;

        let mut counts = BTreeMap::<IncomeAccount, usize>::new();
        for product in &products {
            let is_own =
                |category: &&Json| value::id(category, &["id"]) == linked_id(product, "categ_id");
            let of_category = || account_in(categories.iter().find(is_own)?, OF_CATEGORY);

            // A product without an account of its own follows a later change of its tax.
            let account = account_in(product, OF_PRODUCT)
                .or_else(|| of_category().filter(|(id, _)| Some(*id) != default));
            *counts.entry(account).or_default() += 1;
        }

        let most_common = counts.into_iter().max_by_key(|(_, count)| *count);
        let account = most_common.and_then(|(account, _)| account);
        self.0.insert((tax, is_service), account.clone());
        Ok(account)
    }
}

fn account_in(record: &Json, field: &str) -> IncomeAccount {
    let name = linked_name(record, field)?;
    Some((linked_id(record, field)?, name.to_owned()))
}
