//! The mistakes in a setup that would make orders fail, or leave an invoice incomplete.

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax;
use model::json::Json;
use serde_json::json;

use super::{bookkeeping, taxes};
use crate::master_data::catalogue::Catalogue;
use crate::master_data::company;
use crate::options::Options;
use crate::record::{PRODUCT, ids, linked_name};
use crate::session::Session;

/// Fails with a numbered list of all problems.
pub(super) async fn check(session: &Session<'_>) -> Result<(), Failure> {
    let company = company::read(session).await?;
    let catalogue = Catalogue::at_home(session).await?;

    let mut problems = of_taxes(session, &catalogue).await?;
    problems.extend(of_pricelists(session.options, &catalogue, &company));
    problems.extend(of_products(session).await?);
    problems.extend(of_journals(session).await?);
    problems.extend(bookkeeping::problems(session).await?);
    if problems.is_empty() {
        return Ok(());
    }

    let numbered: Vec<String> = (1..)
        .zip(problems)
        .map(|(number, text)| format!("({number}) {text}"))
        .collect();
    let name = company.text("name").unwrap_or_default();
    Err(Failure::Misconfigured(format!(
        "Odoo is reachable, but orders for the company '{name}' would fail: {}",
        numbered.join(" ")
    )))
}

async fn of_taxes(session: &Session<'_>, catalogue: &Catalogue) -> Result<Vec<String>, Failure> {
    let options = session.options;
    let mut problems = tax::problems(&catalogue.taxes, &options.sales.taxes, None, None);

    if let Some(tax) = catalogue.standard_tax.and_then(|id| catalogue.tax(id))
        && !tax.is_group()
        && !options.seller_charges_no_tax
        && let Some(choice) = taxes::open_choice(session, catalogue, tax.rate).await?
        && !problems.contains(&choice)
    {
        problems.push(choice);
    }
    Ok(problems)
}

fn of_pricelists(options: &Options, catalogue: &Catalogue, company: &Json) -> Vec<String> {
    let mut problems = Vec::new();
    for Named(currency, id) in &options.pricelists {
        let exists = catalogue
            .pricelists
            .iter()
            .any(|list| list.id == i64::from(*id) && list.currency == *currency);
        if !exists {
            problems.push(format!(
                "--pricelist {currency}={id} doesn't match an active price list in {currency}"
            ));
        }
    }

    // If no price list is chosen, the shop is taken to sell in the company's currency.
    if options.pricelists.is_empty() && !catalogue.pricelists.is_empty() {
        let currency = linked_name(company, "currency_id").unwrap_or_default();
        match catalogue.pricelist(currency, options) {
            Ok(Some(_)) => {}
            Ok(None) => problems.push(format!(
                "no price list is in the company's currency, {currency}; create one, or choose the \
                 shop's with --pricelist"
            )),
            Err(ambiguous) => problems.push(ambiguous),
        }
    }
    problems
}

/// Checks the products that options name for lines other than goods, such as `--shipping-sku`.
async fn of_products(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let mut skus: Vec<(&str, &str)> = session.options.sales.skus.all().collect();
    if let Some(code) = &session.options.bundle_sku {
        skus.push(("bundle", code));
    }

    let codes: Vec<&str> = skus.iter().map(|(_, code)| *code).collect();
    let domain = json!([["default_code", "in", codes]]);
    let fields = ["default_code", "type", "invoice_policy"];
    let products = session.api.search(PRODUCT, domain, &fields).await?;

    let mut problems = Vec::new();
    for (kind, code) in skus {
        if let Some(what) = unfit_service(&products, code) {
            let kind = kind.replace('_', "-");
            problems.push(format!("--{kind}-sku {code} names {what}"));
        }
    }
    Ok(problems)
}

/// What a code names, unless that is exactly one service which is invoiced as ordered.
fn unfit_service(products: &[Json], code: &str) -> Option<&'static str> {
    let matching: Vec<&Json> = products
        .iter()
        .filter(|product| product.text("default_code") == Some(code))
        .collect();

    match matching.as_slice() {
        [] => Some("no active product"),
        [product] if product.text("type") == Some("consu") => {
            Some("goods, which Odoo would wait to ship; make it a service")
        }
        [product] if product.text("invoice_policy") == Some("delivery") => Some(
            "a product that invoices would omit; set its invoicing policy to 'Ordered quantities'",
        ),
        [_] => None,
        _ => Some("several products"),
    }
}

async fn of_journals(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let chosen = &session.options.sales.journals;
    if chosen.is_empty() {
        return Ok(Vec::new());
    }

    let for_payments = json!([["type", "in", ["bank", "cash", "credit"]]]);
    let journals = session.api.search("account.journal", for_payments, &["id"]);
    let known = ids(&journals.await?);

    Ok(chosen
        .iter()
        .filter(|Named(_, id)| !known.contains(&i64::from(*id)))
        .map(|Named(method, id)| {
            format!("--journal {method}={id} doesn't match a bank or cash journal")
        })
        .collect())
}
