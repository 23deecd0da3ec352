//! Warns of the rates whose revenue would be [misplaced](crate::revenue).
//!
//! Odoo does not know which rate a shop charges for which goods. So each rate is tried on the
//! products for shipping, fees and discounts, and on a few goods that stand for the others.

use std::collections::{BTreeMap, BTreeSet};

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::Tax;
use model::order::LineKind;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::api::records;
use crate::master_data::catalogue::Catalogue;
use crate::master_data::fiscal_position;
use crate::record::PRODUCT;
use crate::revenue::{Chart, Remedy, RevenueProduct};
use crate::session::Session;

/// The kinds of line that can have any rate, whatever the tax of their product is.
const KINDS_WITH_ANY_RATE: [LineKind; 4] = [
    LineKind::Shipping,
    LineKind::Fee,
    LineKind::Discount,
    LineKind::Deposit,
];

/// Goods that have a tax of one rate in Odoo.
type Samples = BTreeMap<Decimal, Vec<RevenueProduct>>;

/// The revenue that one remedy would mend.
#[derive(Default)]
struct Misplaced {
    rates: BTreeSet<Decimal>,
    /// Such as `SHIPPING on '8400 Revenue'`.
    products: BTreeSet<String>,
}

/// One warning for each remedy.
pub(super) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let mut chart = Chart::fetch(session).await?;
    if chart.tied_accounts().is_empty() {
        return Ok(Vec::new());
    }

    let mut taxes = Catalogue::fetch(&session.api).await?.taxes;
    taxes.retain(|tax| !tax.is_group());
    let samples = samples(session, &chart, &taxes).await?;
    taxes.retain(|tax| is_used(session, tax, &samples));

    let mut by_remedy: BTreeMap<Remedy, Misplaced> = BTreeMap::new();
    for tax in &taxes {
        let rates = [tax.rate];
        let tax_ids = BTreeSet::from([tax.id]);
        let position = fiscal_position::of_taxes(session, &tax_ids).await?;

        for product in products_with(session, &mut chart, tax.rate, &samples).await? {
            if let Some(id) = chart.account_of(&product, position).await?
                && let Some(account) = chart.misplacing(id, &rates, &tax_ids).await?
            {
                let text = format!("{} on '{}'", product.label(), account.name);
                let remedy = chart.remedy(&product, tax.rate, &tax_ids, position).await?;

                let misplaced = by_remedy.entry(remedy).or_default();
                misplaced.rates.insert(tax.rate);
                misplaced.products.insert(text);
            }
        }
    }

    let warnings = by_remedy.into_iter();
    Ok(warnings
        .map(|(remedy, misplaced)| warning(misplaced, &remedy))
        .collect())
}

/// For each rate above zero: the first goods that have it, and the first of them whose own account
/// belongs to another rate.
async fn samples(
    session: &Session<'_>,
    chart: &Chart<'_>,
    taxes: &[Tax],
) -> Result<Samples, Failure> {
    let mut rates: BTreeSet<Decimal> = taxes.iter().map(|tax| tax.rate).collect();
    rates.remove(&Decimal::ZERO);

    let mut samples = Samples::new();
    for rate in rates {
        let of_rate = taxes.iter().filter(|tax| tax.rate == rate);
        let tax_ids: Vec<i64> = of_rate.map(|tax| tax.id).collect();
        let has_rate = json!(["taxes_id", "in", tax_ids]);
        let Some(first) = first_goods(session, std::slice::from_ref(&has_rate)).await? else {
            continue;
        };

        let other_accounts: Vec<i64> = chart
            .tied_accounts()
            .iter()
            .filter(|account| !account.rates.contains(&rate))
            .map(|account| account.id)
            .collect();
        let has_other_account = json!(["property_account_income_id", "in", other_accounts]);

        let mut goods = vec![first];
        goods.extend(first_goods(session, &[has_rate, has_other_account]).await?);
        samples.insert(rate, goods);
    }
    Ok(samples)
}

/// The first product that meets these conditions, and that a shop can sell by its SKU.
async fn first_goods(
    session: &Session<'_>,
    conditions: &[Value],
) -> Result<Option<RevenueProduct>, Failure> {
    let skus = session.options.sales.skus.all();
    let other_codes: Vec<&str> = skus.map(|(_, code)| code).collect();

    let mut domain = vec![
        json!(["sale_ok", "=", true]),
        json!(["default_code", "!=", false]),
        json!(["default_code", "not in", other_codes]),
    ];
    domain.extend_from_slice(conditions);

    let query = json!({"domain": domain, "fields": RevenueProduct::FIELDS, "limit": 1});
    let reply = session.api.call_read_only(PRODUCT, "search_read", &query);
    let found = records(reply.await?, PRODUCT)?;
    Ok(found.first().and_then(RevenueProduct::read))
}

/// Whether orders are going to get a tax: an option names it, or goods have it.
fn is_used(session: &Session<'_>, tax: &Tax, samples: &Samples) -> bool {
    let options = session.options;

    let mut chosen = options.sales.taxes.iter();
    if chosen.any(|Named(_, id)| i64::from(*id) == tax.id) {
        return true;
    }

    let mut goods = samples.values().flatten();
    !options.seller_charges_no_tax && goods.any(|goods| goods.default_taxes.contains(&tax.id))
}

/// The products that can be sold at a rate. If no goods have that rate in Odoo, as for an export,
/// any goods can.
async fn products_with(
    session: &Session<'_>,
    chart: &mut Chart<'_>,
    rate: Decimal,
    samples: &Samples,
) -> Result<Vec<RevenueProduct>, Failure> {
    let mut products = match samples.get(&rate) {
        Some(goods) => goods.clone(),
        None => samples.values().flatten().cloned().collect(),
    };

    for kind in KINDS_WITH_ANY_RATE {
        if let Some(code) = session.options.sales.skus.code_for(kind, &[rate]) {
            products.extend(chart.product(code).await?);
        }
    }
    Ok(products)
}

fn warning(misplaced: Misplaced, remedy: &Remedy) -> String {
    let rates: Vec<String> = misplaced.rates.iter().map(ToString::to_string).collect();

    format!(
        "warning: revenue at {} % would be booked to the account for a different tax: {}; \
         {remedy}",
        rates.join(" and "),
        Vec::from_iter(misplaced.products).join(", ")
    )
}
