//! Suggests the `--tax` options, from the taxes that Odoo's products and fiscal positions have.

use connector::Failure;
use connector::erp::tax::{self, SingleRate, Tax, tax_free_choice_for};
use connector::erp::value;
use connector::outcome::shortened;
use ledger::tax::is_in_eu;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use crate::api::records;
use crate::master_data::catalogue::Catalogue;
use crate::master_data::fiscal_position::{FISCAL_POSITION, Positions};
use crate::master_data::{company, line_taxes};
use crate::record::{PRODUCT, id_list, linked_id};
use crate::session::Session;

const TAX: &str = "account.tax";

/// The most products that one line of advice names.
const MAX_PRODUCTS: usize = 3;

/// What an operator has to choose before all products with a tax of this rate can be sold in the
/// company's country. `catalogue` is that [at home](Catalogue::at_home).
pub(super) async fn open_choice(
    session: &Session<'_>,
    catalogue: &Catalogue,
    rate: Decimal,
) -> Result<Option<String>, Failure> {
    let (taxes, chosen) = (&catalogue.taxes, &session.options.sales.taxes);
    let Some(choice) = tax::open_choice(taxes, chosen, rate, catalogue.home.as_deref()) else {
        return Ok(None);
    };
    if tax::problems(taxes, chosen, None, None).contains(&choice) {
        return Ok(Some(choice));
    }

    let mut undecided = Vec::new();
    for tax in taxes.iter().filter(|tax| tax.rate == rate) {
        if !keeps_own(catalogue, tax, None) && !products_with(session, tax).await?.is_empty() {
            undecided.push(tax);
        }
    }

    let scope = catalogue
        .home
        .as_ref()
        .map_or_default(|home| format!("{home}:"));
    Ok(match undecided[..] {
        [] => None,
        [only] => Some(format!(
            "the ERP has several taxes of {rate} %, and your products have '{}'; to use it, run \
             'erp change' with {}",
            only.name,
            only.as_option(&format!("{scope}{rate}"))
        )),
        _ => Some(choice),
    })
}

/// Lists the products that get their own tax, although another is chosen for its rate.
pub(super) async fn exceptions_to_choices(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let catalogue = Catalogue::at_home(session).await?;

    let mut advice = Vec::new();
    for (key, chosen) in tax::chosen_by_rate(&catalogue.taxes, &session.options.sales.taxes) {
        for own in &catalogue.taxes {
            if own == chosen || own.rate != chosen.rate || !keeps_own(&catalogue, own, Some(chosen))
            {
                continue;
            }

            let products = products_with(session, own).await?;
            if !products.is_empty() {
                advice.push(format!(
                    "products with the tax '{}', such as {}, keep it instead of '{}' from --tax {key}",
                    own.name,
                    products.join(", "),
                    chosen.name
                ));
            }
        }
    }
    Ok(advice)
}

/// Whether a product with this tax gets it for a line at its rate.
fn keeps_own(catalogue: &Catalogue, own: &Tax, chosen: Option<&Tax>) -> bool {
    let wanted = SingleRate {
        rate: own.rate,
        chosen,
        is_intra_eu: false,
    };
    let has_price_mode = chosen.is_none_or(|chosen| chosen.included == own.included);
    has_price_mode && line_taxes::mapped(catalogue, own.id, wanted, true) == [own]
}

/// The first products that have a tax, by their code or else their name.
async fn products_with(session: &Session<'_>, tax: &Tax) -> Result<Vec<String>, Failure> {
    let domain = json!([["taxes_id", "in", [tax.id]]]);
    let query =
        json!({"domain": domain, "fields": ["default_code", "name"], "limit": MAX_PRODUCTS});
    let reply = session.api.call_read_only(PRODUCT, "search_read", &query);

    let label = |product: &Json| {
        let label = product.text("default_code").or(product.text("name"));
        shortened(label.unwrap_or_default())
    };
    Ok(records(reply.await?, PRODUCT)?.iter().map(label).collect())
}

/// Suggests the taxes of 0 % that replace the standard tax for businesses in the EU and for exports,
/// and says if the chosen one for the EU would print no reason. Older versions than Odoo 19 don't
/// link a tax to those that it replaces.
pub(super) async fn for_tax_free_orders(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let api = &session.api;
    let options = session.options;
    if options.seller_charges_no_tax || api.field(TAX, "original_tax_ids").await?.is_none() {
        return Ok(Vec::new());
    }

    let company = company::read(session).await?;
    let standard_tax = linked_id(&company, "account_sale_tax_id").unwrap_or_default();
    let is_seller_in_eu = company.text("country_code").is_some_and(is_in_eu);
    let positions = Positions::fetch(session).await?;
    let catalogue = Catalogue::fetch(api).await?;

    let domain = json!([["type_tax_use", "=", "sale"], ["amount", "=", 0]]);
    let fields = ["name", "original_tax_ids", "invoice_legal_notes"];
    let mut replacements = api.search(TAX, domain, &fields).await?;
    replacements.retain(|tax| id_list(tax, "original_tax_ids").contains(&standard_tax));

    let mut advice = Vec::new();
    for (scope, orders, needs_vat_number) in [
        ("EU", "businesses in the EU", true),
        ("EXPORT", "exports", false),
    ] {
        if needs_vat_number && !is_seller_in_eu {
            continue;
        }

        let fitting: Vec<(&Json, i64, i64)> = replacements
            .iter()
            .filter_map(|tax| {
                let id = value::id(tax, &["id"])?;
                let position = positions.of_taxes(&[id].into())?;
                let fits = !position.is_domestic
                    && position.country.is_none()
                    && position.needs_vat_number == needs_vat_number;
                fits.then_some((tax, id, position.id))
            })
            .collect();
        let [(tax, id, position)] = fitting[..] else {
            continue;
        };
        let name = tax.text("name").unwrap_or_default();

        let chosen = tax_free_choice_for(&options.sales.taxes, scope);
        if chosen.is_none()
            && let Some(suggested) = catalogue.tax(id)
        {
            advice.push(format!(
                "for {orders}, Odoo replaces the standard tax with '{name}'; to use it for such \
                 tax-free orders, run 'erp change' with {}",
                suggested.as_option(&format!("{scope}:0"))
            ));
        } else if needs_vat_number
            && chosen == Some(id)
            && !has_note(session, tax, position).await?
        {
            advice.push(format!(
                "invoices for {orders} wouldn't say why they're tax-free; enter Legal Notes on the \
                 tax '{name}'"
            ));
        }
    }
    Ok(advice)
}

/// Whether an invoice prints a legal note for a tax or for its fiscal position.
async fn has_note(session: &Session<'_>, tax: &Json, position: i64) -> Result<bool, Failure> {
    let position = session
        .api
        .read(FISCAL_POSITION, position, &["note"])
        .await?;
    let of_position = position.is_some_and(|position| position.text("note").is_some());

    Ok(of_position || tax.text("invoice_legal_notes").is_some())
}
