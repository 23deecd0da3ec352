//! Shows the accounts on which each tax would be booked, and warns of the rates whose revenue would
//! be [misplaced](crate::revenue).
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

use crate::master_data::catalogue::Catalogue;
use crate::receivable::ACCOUNT_OF_CUSTOMER;
use crate::record::{CONTACT, PRODUCT};
use crate::revenue::{Account, Chart, Remedy, RevenueProduct};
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

/// A longer list is cut off.
const MAX_NAMES: usize = 3;

/// What one warning is about.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The chart states the taxes of the accounts, and this step would fix them.
    Remedy(Remedy),
    /// The chart doesn't state the taxes of this account, so it may be meant for all.
    Account {
        /// Its code, or else its id.
        code: String,
        name: String,
    },
}

/// The revenue that one warning lists.
#[derive(Default)]
struct Misplaced {
    rates: BTreeSet<Decimal>,
    /// Such as `SHIPPING on '8400 Revenue'`.
    products: BTreeSet<String>,
    remedies: BTreeSet<Remedy>,
}

/// How orders would be booked.
#[derive(Default)]
struct Overview {
    /// The names of the taxes that fit, by the names of their revenue and receivable accounts.
    booked: BTreeMap<(String, String), BTreeSet<String>>,
    misplaced: BTreeMap<Subject, Misplaced>,
    /// The fiscal positions of other countries whose revenue would be misplaced. The shop may never
    /// sell there.
    unprepared: BTreeSet<String>,
}

/// One line for each pair of accounts, and one warning for each thing to fix.
pub(super) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let mut chart = Chart::fetch(session).await?;
    let mut taxes = Catalogue::fetch(&session.api).await?.taxes;
    taxes.retain(|tax| !tax.is_group());
    let samples = samples(session, &chart, &taxes).await?;
    let default_receivable = session.api.default_id(CONTACT, ACCOUNT_OF_CUSTOMER).await?;

    let mut overview = Overview::default();
    for tax in &taxes {
        let tax_ids = BTreeSet::from([tax.id]);
        let positions = &chart.rules.positions;
        let of_taxes = positions.of_taxes(&tax_ids);
        let position = of_taxes.map(|position| position.id);
        let position_name = of_taxes.map(|position| position.name.clone());

        let is_used = is_used(session, tax, &samples);
        let is_for_other_country = positions.foreign_country(&tax_ids).is_some()
            && of_taxes.is_some_and(|position| position.is_automatic)
            && !session.options.seller_charges_no_tax;
        if !is_used && !is_for_other_country {
            continue;
        }

        let mut receivable = None;
        if let Some(own) = default_receivable {
            receivable = chart.account(chart.rules.replaced(own, position)).await?;
        }
        let receivable = receivable.map_or_default(|account| account.name);

        for product in products_with(session, &mut chart, tax.rate, &samples).await? {
            let Some(id) = chart.account_of(&product, position).await? else {
                continue;
            };

            match chart.misplacing(id, &[tax.rate], &tax_ids).await? {
                Some(account) if is_used => {
                    let remedy = chart.remedy(&product, tax.rate, &tax_ids, position);
                    overview.add_misplaced(tax.rate, &product, account, remedy);
                }
                Some(_) => overview.unprepared.extend(position_name.clone()),
                None => {
                    let revenue = chart.account(id).await?.unwrap_or_default().name;
                    let pair = overview.booked.entry((revenue, receivable.clone()));
                    pair.or_default().insert(tax.name.clone());
                }
            }
        }
    }
    Ok(overview.lines())
}

impl Overview {
    fn add_misplaced(
        &mut self,
        rate: Decimal,
        product: &RevenueProduct,
        account: Account,
        remedy: Remedy,
    ) {
        let text = format!("{} on '{}'", product.label(), account.name);
        let subject = if account.has_default_taxes() {
            Subject::Remedy(remedy.clone())
        } else {
            Subject::Account {
                code: account.number.unwrap_or_else(|| account.id.to_string()),
                name: account.name,
            }
        };

        let misplaced = self.misplaced.entry(subject).or_default();
        misplaced.rates.insert(rate);
        misplaced.products.insert(text);
        misplaced.remedies.insert(remedy);
    }

    fn lines(self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((revenue, receivable), taxes) in &self.booked {
            lines.push(format!(
                "booked to '{revenue}' and '{receivable}': {}",
                some_of(taxes)
            ));
        }

        for (subject, misplaced) in self.misplaced {
            lines.push(warning(&subject, misplaced));
        }

        if !self.unprepared.is_empty() {
            lines.push(format!(
                "invoices would stay drafts under the fiscal positions {}; before you sell to one \
                 of these countries, open its position, and under Account Mapping replace each \
                 revenue account of your products with one for that country's sales",
                some_of(&self.unprepared)
            ));
        }
        lines
    }
}

/// Such as `'A', 'B', 'C' and 22 more`.
fn some_of(names: &BTreeSet<String>) -> String {
    let first = names.iter().take(MAX_NAMES).map(|name| format!("'{name}'"));
    let first = first.collect::<Vec<_>>().join(", ");

    match names.len().saturating_sub(MAX_NAMES) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// For each rate above zero: the first goods that have it, the first of them whose own account
/// belongs to another rate, and the first with and without an account of their own.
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
            .filter(|account| !account.rates.contains(&rate))
            .map(|account| account.id)
            .collect();

        let mut goods = vec![first];
        for of_account in [
            json!(["property_account_income_id", "in", other_accounts]),
            json!(["property_account_income_id", "=", false]),
            json!(["property_account_income_id", "!=", false]),
        ] {
            goods.extend(first_goods(session, &[has_rate.clone(), of_account]).await?);
        }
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

    let found = session
        .api
        .first(PRODUCT, domain.into(), RevenueProduct::FIELDS);
    Ok(found.await?.as_ref().and_then(RevenueProduct::read))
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

fn warning(subject: &Subject, misplaced: Misplaced) -> String {
    let rates: Vec<String> = misplaced.rates.iter().map(ToString::to_string).collect();
    let rates = rates.join(" and ");
    let products = Vec::from_iter(misplaced.products).join(", ");

    // The other remedies follow in later checks, if the answer is no.
    let remedy = misplaced
        .remedies
        .first()
        .map_or_default(ToString::to_string);
    match subject {
        Subject::Remedy(_) => format!(
            "warning: revenue at {rates} % would be booked to the account for a different tax: \
             {products}; {remedy}"
        ),
        Subject::Account { code, name } => format!(
            "warning: is '{name}' meant for revenue at {rates} %? If it takes every tax, run 'erp \
             change' with --accept-revenue-account account:{code}; otherwise {remedy}"
        ),
    }
}
