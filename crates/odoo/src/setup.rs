//! Checks Odoo's master data and settings against the connection's options, so that `erp check`
//! finds a mistake before the first order does.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use super::api::records;
use super::catalogue::Catalogue;
use super::lookup::ids;
use super::{Session, linked_id, linked_name};

mod bookkeeping;

const COMPANY_FIELDS: &[&str] = &[
    "name",
    "currency_id",
    "country_code",
    "account_sale_tax_id",
    "tax_calculation_rounding_method",
];

impl Session<'_> {
    /// Fails with everything that would make orders fail, or leave an invoice incomplete.
    pub(super) async fn check_setup(&self) -> Result<(), Failure> {
        let catalogue = Catalogue::fetch(&self.api).await?;
        let company = self.company().await?;
        let standard = catalogue
            .taxes
            .iter()
            .find(|tax| Some(tax.id) == linked_id(&company, "account_sale_tax_id"));
        let rate = standard.map(|tax| tax.rate);
        let home = company.text("country_code");
        let mut problems = tax::problems(&catalogue.taxes, &self.options.sales.taxes, rate, home);
        problems.extend(self.pricelist_problems(
            &catalogue,
            linked_name(&company, "currency_id").unwrap_or_default(),
        ));
        problems.extend(self.product_problems().await?);
        problems.extend(self.journal_problems().await?);
        problems.extend(self.bookkeeping_problems().await?);
        if problems.is_empty() {
            return Ok(());
        }
        let numbered: Vec<String> = (1..)
            .zip(problems)
            .map(|(number, text)| format!("({number}) {text}"))
            .collect();
        let name = company.text("name").unwrap_or_default();
        let text = format!(
            "Odoo is reachable, but orders for the company '{name}' would fail: {}",
            numbered.join(" ")
        );
        Err(Failure::Misconfigured(text))
    }

    /// What only some orders need, or what is a matter of taste.
    pub(super) async fn advice(&self) -> Result<Vec<String>, Failure> {
        let mut advice = self.api.version_advice().await?;
        advice.extend(self.company_advice().await?);
        advice.extend(self.open_choices().await?);
        let has_product = |wanted: &str| {
            self.options
                .sales
                .skus
                .all()
                .any(|(kind, _)| kind == wanted)
        };
        if !has_product("rounding") {
            let text = "set a product for rounding lines with --rounding-sku; without one, an order needs attention \
                        whenever the ERP rounds it differently from the shop";
            advice.push(text.to_owned());
        }
        if !has_product("shipping") {
            let text = "set a product for shipping with --shipping-sku; without one, orders with shipping are rejected";
            advice.push(text.to_owned());
        }
        advice.extend(self.bookkeeping_advice().await?);
        if self
            .company()
            .await?
            .text("tax_calculation_rounding_method")
            == Some("round_globally")
        {
            let text = "Odoo rounds tax once per order; if the shop rounds it per line, the two can differ by a cent: \
                        in Invoicing > Configuration > Settings, set Rounding Method to 'Round per Line'";
            advice.push(text.to_owned());
        }
        Ok(advice)
    }

    /// A chart of accounts has many rates that a shop never charges, so taxes are listed only for
    /// rates that a product or an option has.
    async fn open_choices(&self) -> Result<Vec<String>, Failure> {
        let mut catalogue = Catalogue::fetch(&self.api).await?;
        let rates: BTreeSet<Decimal> = catalogue.taxes.iter().map(|tax| tax.rate).collect();
        let mut unused = Vec::new();
        for rate in rates.into_iter().filter(|rate| !rate.is_zero()) {
            let taxes: Vec<i64> = catalogue
                .taxes
                .iter()
                .filter(|tax| tax.rate == rate)
                .map(|tax| tax.id)
                .collect();
            if taxes.len() > 1 && !self.uses_any(&taxes).await? {
                catalogue.taxes.retain(|tax| tax.rate != rate);
                unused.push(rate.to_string());
            }
        }
        let mut choices = catalogue.choices(self.options);
        if !unused.is_empty() {
            let rates = unused.join(", ");
            choices
                .push(format!("no product has a tax of {rates} %; if an order does, the desk asks which one is meant"));
        }
        Ok(choices)
    }

    async fn uses_any(&self, taxes: &[i64]) -> Result<bool, Failure> {
        if self
            .options
            .sales
            .taxes
            .iter()
            .any(|Named(_, id)| taxes.contains(&i64::from(*id)))
        {
            return Ok(true);
        }
        let one = json!({"domain": [["taxes_id", "in", taxes]], "fields": ["id"], "limit": 1});
        let reply = self
            .api
            .call_read_only("product.product", "search_read", &one)
            .await?;
        Ok(!records(reply, "product.product")?.is_empty())
    }

    /// The company that gets the sales.
    pub(super) async fn company(&self) -> Result<Json, Failure> {
        let domain = json!([["id", "=", self.api.company_id().await?]]);
        Ok(self
            .api
            .search("res.company", domain, COMPANY_FIELDS)
            .await?
            .pop()
            .unwrap_or(Json::Null))
    }

    /// Names the company, if the API user has several.
    async fn company_advice(&self) -> Result<Option<String>, Failure> {
        let (reply, _) = self
            .api
            .call_in_any_company("res.company", "search_read", json!({"fields": ["id"]}))
            .await?;
        let count = records(reply, "res.company")?.len();
        let company = self.company().await?;
        let name = company.text("name").unwrap_or_default();
        Ok((count > 1).then(|| {
            format!(
                "the API user has {count} companies; orders, taxes and stock are those of its default company, '{name}'"
            )
        }))
    }

    fn pricelist_problems(&self, catalogue: &Catalogue, currency: &str) -> Vec<String> {
        let mut problems = Vec::new();
        for Named(currency, id) in &self.options.pricelists {
            if !catalogue
                .pricelists
                .iter()
                .any(|list| list.id == i64::from(*id) && list.currency == *currency)
            {
                problems.push(format!(
                    "--pricelist {currency}={id} names no active price list in {currency}"
                ));
            }
        }
        if self.options.pricelists.is_empty() && !catalogue.pricelists.is_empty() {
            match catalogue.pricelist(currency, self.options) {
                Ok(Some(_)) => {}
                Ok(None) => problems.push(format!(
                    "no price list is in the company's currency, {currency}; create one, or choose the shop's with \
                     --pricelist"
                )),
                Err(ambiguous) => problems.push(ambiguous),
            }
        }
        problems
    }

    async fn product_problems(&self) -> Result<Vec<String>, Failure> {
        let mut skus: Vec<(&str, &str)> = self.options.sales.skus.all().collect();
        skus.extend(
            self.options
                .bundle_sku
                .as_deref()
                .map(|code| ("bundle", code)),
        );
        let domain = json!([[
            "default_code",
            "in",
            skus.iter().map(|(_, code)| code).collect::<Vec<_>>()
        ]]);
        let rows = self
            .api
            .search(
                "product.product",
                domain,
                &["default_code", "type", "invoice_policy"],
            )
            .await?;
        let problem = |(kind, code): (&str, &str)| {
            let matching: Vec<&Json> = rows
                .iter()
                .filter(|row| row.text("default_code") == Some(code))
                .collect();
            let what = match matching.as_slice() {
                [] => "no active product",
                [row] if row.text("type") == Some("consu") => {
                    "goods, which Odoo would wait to ship; make it a service"
                }
                [row] if row.text("invoice_policy") == Some("delivery") => {
                    "a product that invoices would omit; set its invoicing policy to 'Ordered quantities'"
                }
                [_] => return None,
                _ => "several products",
            };
            Some(format!(
                "--{}-sku {code} names {what}",
                kind.replace('_', "-")
            ))
        };
        Ok(skus.into_iter().filter_map(problem).collect())
    }

    async fn journal_problems(&self) -> Result<Vec<String>, Failure> {
        let journals = &self.options.sales.journals;
        if journals.is_empty() {
            return Ok(Vec::new());
        }
        let for_payments = json!([["type", "in", ["bank", "cash", "credit"]]]);
        let known = ids(&self
            .api
            .search("account.journal", for_payments, &["id"])
            .await?);
        let unknown = journals
            .iter()
            .filter(|Named(_, id)| !known.contains(&i64::from(*id)));
        Ok(unknown
            .map(|Named(method, id)| {
                format!("--journal {method}={id} names no bank or cash journal")
            })
            .collect())
    }
}
