//! Tries a shop's tax rates and payment methods against the setup, before any order has them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use connector::Failure;
use connector::erp::tax::tax_free_scopes;
use connector::shop::{ChargedTaxes, Checkout};
use ledger::tax::{country, is_in_eu, restated};
use model::body::Body;
use model::order::Order;
use serde_json::json;

use crate::master_data::catalogue::Catalogue;
use crate::master_data::company;
use crate::master_data::line_taxes::LineTaxes;
use crate::options::Options;
use crate::session::Session;

/// The most rates that get a line of their own.
const MAX_RATES: usize = 10;

/// What this shop's orders would wait for, or leave unbooked.
pub(crate) async fn advice_for_shop(
    session: &Session<'_>,
    checkout: &Checkout,
) -> Result<Vec<String>, Failure> {
    let home = company::country(session).await?;

    let mut advice = open_rates(session, &checkout.taxes, home.as_deref()).await?;
    if advice.len() > MAX_RATES {
        let more = advice.split_off(MAX_RATES).len();
        advice.push(format!(
            "more rates need a look ({more}); the next check lists them"
        ));
    }
    advice
        .extend(home.and_then(|home| on_untaxed_regions(&checkout.taxes, &home, session.options)));
    advice.extend(on_payment_methods(
        &checkout.payment_methods,
        session.options,
    ));
    Ok(advice)
}

/// One line for each rate for which Odoo has no tax or several, and for each tax that regions share.
async fn open_rates(
    session: &Session<'_>,
    all: &[ChargedTaxes],
    home: Option<&str>,
) -> Result<Vec<String>, Failure> {
    let mut catalogues = BTreeMap::new();
    let mut by_tax: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut advice = Vec::new();
    let mut options = session.options.clone();

    for charged in all {
        let country = charged.country.as_deref().or(home);
        let is_taxed = charged
            .taxes
            .iter()
            .any(|tax| tax.rate.is_some_and(|rate| !rate.is_zero()));
        let Some(order) = sample_order(charged, country).filter(|_| is_taxed) else {
            continue;
        };
        let catalogue = match catalogues.entry(country) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Catalogue::for_order(session, &order).await?),
        };

        // As if the rates were ordered in turn, because only the first one gets a tax by its percentage.
        options.sales.first_regions.note(&order);
        if let Some(why) = why_open(&order, catalogue, &options) {
            let place = country.map_or_default(|country| format!(" to {country}"));
            let line = format!("some orders{place} would wait: {why}");
            if !advice.contains(&line) {
                advice.push(line);
            }
        } else if let Some((key, tax)) = unchosen_regional(&order, catalogue, &options) {
            by_tax.entry(tax).or_default().push(key);
        }
    }

    for (tax, keys) in by_tax {
        if let [first, second, ..] = &keys[..] {
            advice.push(format!(
                "several regional rates, such as {first} and {second}, would be booked as '{tax}'; if \
                 they're owed to different authorities, run 'erp change' with an option such as \
                 --tax '{second}=TAX'"
            ));
        }
    }
    Ok(advice)
}

/// If the last tax of an order's line is regional and has no choice: the key of such a choice, and
/// the name of the tax that it gets instead.
fn unchosen_regional(
    order: &Order,
    catalogue: &Catalogue,
    options: &Options,
) -> Option<(String, String)> {
    let line = order.items.first()?;
    let charged = line.taxes.last()?;
    let key = format!(
        "{}@{}",
        charged.rate?.normalize(),
        charged.rate_id.as_ref()?
    );

    let is_chosen = options.sales.taxes.iter().any(|choice| choice.0 == key);
    if is_chosen || country(order).is_some_and(is_in_eu) {
        return None;
    }
    let taxes = LineTaxes::new(order, catalogue, options)
        .of_line(line)
        .ok()?;
    Some((key, taxes.last()?.name.clone()))
}

/// Why the line of an order would get no tax, whichever domestic tax its product has.
fn why_open(order: &Order, catalogue: &Catalogue, options: &Options) -> Option<Failure> {
    let taxes = LineTaxes::new(order, catalogue, options);
    let line = order.items.first()?;
    let failure = taxes.of_line(line).err()?;

    let ids = catalogue.taxes.iter().map(|tax| tax.id);
    let mut domestic = ids.filter(|id| catalogue.positions.is_domestic(*id));
    domestic
        .all(|own| taxes.of_product(line, &[own]).is_err())
        .then_some(failure)
}

/// An order with one line that has these taxes. `None` if the country's code isn't valid.
fn sample_order(charged: &ChargedTaxes, country: Option<&str>) -> Option<Order> {
    let order = json!({
        "customerId": "check", "currency": "EUR",
        "shippingAddress": {"country": country},
        "items": [{"name": "Goods", "qty": 1}],
    });
    let order = model::json::parse(order.to_string().as_bytes()).ok()?;

    let mut order = Order::read(&order)?;
    order.items.first_mut()?.taxes.clone_from(&charged.taxes);
    Some(restated(order))
}

/// A shop that charges tax only in some regions of its country has tax-free orders from all others.
fn on_untaxed_regions(all: &[ChargedTaxes], home: &str, options: &Options) -> Option<String> {
    let mut taxes = all.iter().flat_map(|charged| &charged.taxes).peekable();
    if taxes.peek().is_none() || taxes.any(|tax| tax.rate_id.is_none()) {
        return None;
    }

    let chosen = tax_free_scopes(&options.sales.taxes);
    let missing: Vec<String> = [(home, "other regions"), ("EXPORT", "other countries")]
        .into_iter()
        .filter(|(scope, _)| !chosen.iter().any(|one| one == scope || one.is_empty()))
        .map(|(scope, orders)| format!("--tax {scope}:0=TAX for {orders}"))
        .collect();
    (!missing.is_empty()).then(|| {
        format!(
            "orders are tax-free outside the regions of its rates, and their invoices need a tax of \
             0 %; run 'erp change' with {}",
            missing.join(" and ")
        )
    })
}

/// The methods whose payments aren't booked, although the connection keeps books.
fn on_payment_methods(methods: &[String], options: &Options) -> Option<String> {
    if options.sales.journals.is_empty() && options.bookkeeping.invoice.is_none() {
        return None;
    }

    let unbooked: Vec<&str> = methods
        .iter()
        .filter(|method| !options.sales.has_journal(method))
        .filter(|method| !options.bookkeeping.is_on_account(method))
        .map(String::as_str)
        .collect();
    let example = unbooked.first()?;
    Some(format!(
        "payments by {} aren't booked, which is right if they reach Odoo with a bank statement; \
         otherwise run 'erp change' with an option such as --journal {example}=JOURNAL",
        unbooked.join(", ")
    ))
}
