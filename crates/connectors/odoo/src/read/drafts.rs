//! Sets the draft invoices that the service is to post against Odoo's master data.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::tax::tax_free_choice_for;
use ledger::sale::ExemptSupply;
use ledger::tax::{EXPORT, INTRA_EU, is_in_eu};

use super::documents::{DocumentRow, Misplacement, OdooDocument, Repair, RevenuePlace};
use crate::exchange_rate;
use crate::master_data::fiscal_position::Positions;
use crate::options::Options;
use crate::revenue::{AccountRules, Chart, Remedy};
use crate::session::Session;

/// What the master data says about a draft.
#[derive(Clone, Debug, Default)]
pub(crate) struct DraftFindings {
    pub(super) exempt: Option<ExemptSupply>,
    pub(super) unfit_exemption: Option<String>,
    pub(super) has_unclear_position: bool,
    pub(super) lacks_exchange_rate: bool,
}

/// The findings by the id of their draft, and the misplaced revenue by the id of its row.
#[derive(Default)]
pub(super) struct CheckedDrafts {
    pub(super) findings: HashMap<i64, DraftFindings>,
    pub(super) misplacements: HashMap<i64, Misplacement>,
}

pub(super) async fn check(
    session: &Session<'_>,
    drafts: &[OdooDocument],
) -> Result<CheckedDrafts, Failure> {
    let mut checked = CheckedDrafts::default();
    if drafts.is_empty() {
        return Ok(checked);
    }

    let mut rules = AccountRules::fetch(session).await?;
    let mut suspects = Vec::new();
    for draft in drafts {
        let (mut exempt, mut unfit) = exemptions(session.options, &rules, draft);
        if unfit.is_some() {
            // Staff may just have changed a fiscal position.
            let fresh = session.fresh();
            let rules = AccountRules::fetch(&fresh).await?;
            (exempt, unfit) = exemptions(session.options, &rules, draft);
        }

        let findings = DraftFindings {
            exempt,
            unfit_exemption: unfit,
            has_unclear_position: has_unclear_position(draft, &rules.positions),
            lacks_exchange_rate: match draft.currency_at_par {
                Some(currency) => exchange_rate::is_missing(session, currency).await?,
                None => false,
            },
        };
        checked.findings.insert(draft.id, findings);

        for row in draft.rows.iter().filter(|row| row.is_revenue()) {
            if let (Some(account), Some(rates)) = (&row.revenue.account, &row.revenue.rates)
                && rules
                    .misplaced_rate(account, rates, &taxes_of(row))
                    .await?
                    .is_some()
            {
                suspects.push((draft, row));
            }
        }
    }
    if suspects.is_empty() {
        return Ok(checked);
    }

    // Cached master data must not decide against a draft.
    let fresh = session.fresh();
    let mut chart = Chart::fetch(&fresh).await?;
    for (draft, row) in suspects {
        if let Some(found) = misplacement(&mut chart, draft, row).await? {
            checked.misplacements.insert(row.id, found);
        }
    }
    Ok(checked)
}

fn taxes_of(row: &DocumentRow) -> BTreeSet<i64> {
    row.price.taxes.iter().copied().collect()
}

async fn misplacement(
    chart: &mut Chart<'_>,
    draft: &OdooDocument,
    row: &DocumentRow,
) -> Result<Option<Misplacement>, Failure> {
    let (Some(account), Some(rates)) = (&row.revenue.account, &row.revenue.rates) else {
        return Ok(None);
    };
    let taxes = taxes_of(row);
    let Some(rate) = chart.rules.misplaced_rate(account, rates, &taxes).await? else {
        return Ok(None);
    };
    let Some(product) = &row.revenue.product else {
        let repair = Repair::Advise(Remedy::CorrectDraft);
        return Ok(Some(Misplacement { rate, repair }));
    };

    let of_taxes = chart.rules.positions.of_taxes(&draft.tax_ids());
    let position = of_taxes.map(|one| one.id).or(draft.fiscal_position);

    let repair = match chart.account_for_line(product, rates, position).await? {
        Some(account) if chart.misplacing(account, rates, &taxes).await?.is_none() => {
            Repair::Move(RevenuePlace {
                account,
                fiscal_position: position,
            })
        }
        _ => Repair::Advise(chart.remedy(product, rate, &taxes, position)),
    };
    Ok(Some(Misplacement { rate, repair }))
}

/// Whether Odoo has chosen a taxed draft's position by its customer, among several with its taxes.
fn has_unclear_position(draft: &OdooDocument, positions: &Positions) -> bool {
    let taxes = draft.tax_ids();
    let mut rates = draft
        .rows
        .iter()
        .filter_map(|row| row.revenue.charged_rates());
    let is_taxed = rates.any(|rates| !rates.is_empty());

    is_taxed && positions.with_taxes(&taxes).len() > 1 && positions.of_taxes(&taxes).is_none()
}

/// A draft's [`exempt_supply`] and its [`unfit_exemption`].
fn exemptions(
    options: &Options,
    rules: &AccountRules<'_>,
    draft: &OdooDocument,
) -> (Option<ExemptSupply>, Option<String>) {
    let place = draft.destination.as_ref();
    let place = place.filter(|_| !options.seller_charges_no_tax);
    let at_destination = place.map(|place| rules.positions.at(place));
    let at_destination = at_destination.as_ref();

    (
        exempt_supply(draft, &rules.positions, at_destination, options),
        at_destination.and_then(|there| unfit_exemption(draft, rules, there)),
    )
}

/// The rows whose tax is one of 0 %.
fn exempt_rows(draft: &OdooDocument) -> impl Iterator<Item = &DocumentRow> {
    draft.rows.iter().filter(|row| {
        let has_tax = !row.price.taxes.is_empty();
        has_tax && row.is_revenue() && row.revenue.charged_rates() == Some(Vec::new())
    })
}

/// The name of a tax of 0 % whose fiscal positions are all for other places than the draft's.
///
/// A domestic one also fits if it's a product's own, or if Odoo has none for that place.
fn unfit_exemption(
    draft: &OdooDocument,
    rules: &AccountRules<'_>,
    at_destination: &Positions,
) -> Option<String> {
    let customer = draft.addressee.as_ref();
    let has_vat_number = customer.is_some_and(|customer| customer.vat_number.is_some());
    let automatic = at_destination.automatic(has_vat_number);
    let has_exemption_there = automatic.is_some_and(|position| rules.has_exemption(position));

    let is_own = |tax: i64| {
        let products = draft.rows.iter().map(|row| &row.revenue.product);
        products
            .flatten()
            .any(|one| one.default_taxes.contains(&tax))
    };
    let fits = |&tax: &i64| {
        let mut meant = at_destination.meant(has_vat_number);
        rules.positions.lack(tax)
            || meant.any(|position| position.taxes.contains(&tax))
            || (rules.positions.is_domestic(tax) && (is_own(tax) || !has_exemption_there))
    };

    let row = exempt_rows(draft).find(|row| !row.price.taxes.iter().all(fits))?;
    Some(row.revenue.tax_names.join(", "))
}

/// What a seller in the EU needs to know of a draft that claims an intra-EU supply or an export.
fn exempt_supply(
    draft: &OdooDocument,
    positions: &Positions,
    at_destination: Option<&Positions>,
    options: &Options,
) -> Option<ExemptSupply> {
    let home = draft.seller_country.as_deref()?;
    if options.seller_charges_no_tax || !is_in_eu(home) {
        return None;
    }

    // A territory outside its country's VAT area has a position of its own.
    let is_for_territory = |row: &DocumentRow| {
        let with_tax = at_destination.map_or_default(|there| there.with_taxes(&taxes_of(row)));
        with_tax.iter().any(|position| position.is_local())
    };
    let rows: Vec<&DocumentRow> = exempt_rows(draft)
        .filter(|row| !is_for_territory(row))
        .filter(|row| is_for_supply_abroad(&taxes_of(row), home, positions, options))
        .collect();
    if rows.is_empty() {
        return None;
    }

    Some(ExemptSupply {
        seller_country: home.to_owned(),
        claims: rows
            .iter()
            .filter_map(|row| claim_of(&taxes_of(row), positions, options))
            .collect(),
        service: rows.iter().find_map(|row| service_as_goods(row, options)),
    })
}

/// Whether one of these taxes is chosen for the tax-free orders of a scope.
fn is_chosen_for(scope: &str, taxes: &BTreeSet<i64>, options: &Options) -> bool {
    tax_free_choice_for(&options.sales.taxes, scope).is_some_and(|tax| taxes.contains(&tax))
}

/// The exemption that a tax for supplies abroad stands for, if it's known to be for only one.
fn claim_of(
    taxes: &BTreeSet<i64>,
    positions: &Positions,
    options: &Options,
) -> Option<&'static str> {
    match ["EU", "EXPORT"].map(|scope| is_chosen_for(scope, taxes, options)) {
        [true, true] => None,
        [true, false] => Some(INTRA_EU),
        [false, true] => Some(EXPORT),
        [false, false] => {
            let position = positions.of_taxes(taxes)?;
            position.needs_vat_number.then_some(INTRA_EU)
        }
    }
}

/// Whether a row's tax of 0 % is that of an intra-EU supply or an export, and not a domestic one.
fn is_for_supply_abroad(
    taxes: &BTreeSet<i64>,
    home: &str,
    positions: &Positions,
    options: &Options,
) -> bool {
    if is_chosen_for(home, taxes, options) {
        return false;
    }
    if is_chosen_for("EU", taxes, options) || is_chosen_for("EXPORT", taxes, options) {
        return true;
    }

    // The position of a single country has that country's own rates, which can include 0 %.
    let positions = positions.with_taxes(taxes);
    let are_abroad = positions
        .iter()
        .all(|one| !one.is_domestic && one.country.is_none());
    !positions.is_empty() && are_abroad
}

/// The row's product, if the customer has bought it as a service and its tax isn't for services.
/// Shipping, fees, discounts and the price of a bundle follow the goods.
fn service_as_goods(row: &DocumentRow, options: &Options) -> Option<String> {
    let product = row.revenue.product.as_ref()?;
    let code = product.code.as_deref().unwrap_or_default();
    let follows_goods = options.sales.skus.kinds_with(code).next().is_some()
        || options.bundle_sku.as_deref() == Some(code);

    let is_wrong = product.is_service && !follows_goods && !row.revenue.has_tax_for_services;
    is_wrong.then(|| product.label().to_owned())
}
