//! What `erp check` says about invoicing and payouts.

use connector::Failure;
use connector::erp::bookkeeping::InvoiceWhen;
use connector::erp::tax::tax_free_scopes;
use serde_json::json;

use crate::api::{Api, records};
use crate::master_data::{company, fiscal_position, locale};
use crate::record::{PRODUCT, ids};
use crate::rights;
use crate::session::Session;

const JOURNAL: &str = "account.journal";

/// What would stop every invoice or payout.
pub(super) async fn problems(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let api = &session.api;
    let bookkeeping = session.options.bookkeeping;
    if bookkeeping.is_off() {
        return Ok(Vec::new());
    }

    if rights::has_group(session, "account.group_account_invoice").await? == Some(false) {
        let text = "the API user may not post; add the group account.group_account_invoice to it";
        return Ok(vec![text.to_owned()]);
    }

    let mut problems = Vec::new();
    if bookkeeping.invoice.is_some() {
        let for_sales = json!([["type", "=", "sale"]]);
        if api.search(JOURNAL, for_sales, &["id"]).await?.is_empty() {
            let text =
                "invoices need an active sales journal; create one, or install a chart of accounts";
            problems.push(text.to_owned());
        }
    }

    if bookkeeping.send_invoices && !company::has_email_address(session).await? {
        let text = "--send-invoices needs a sender; give the company an e-mail address";
        problems.push(text.to_owned());
    }

    if bookkeeping.pay_out_refunds {
        let chosen = &session.options.sales.journals;
        let chosen: Vec<u32> = chosen.iter().map(|journal| journal.1).collect();
        let only_inbound = json!([
            ["id", "in", chosen],
            ["outbound_payment_method_line_ids", "=", false]
        ]);
        for id in ids(&api.search(JOURNAL, only_inbound, &["id"]).await?) {
            problems.push(format!(
                "the journal {id} cannot pay refunds out; give it a method for outgoing payments"
            ));
        }
    }
    Ok(problems)
}

/// What would delay or stop some invoices, or misdate bookings.
pub(super) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let sales = &session.options.sales;
    let invoice = session.options.bookkeeping.invoice;
    let mut advice = fiscal_position::advice(session).await?;

    let makes_bookings = invoice.is_some() || !sales.journals.is_empty();
    if makes_bookings && sales.time_zone.is_none() {
        let text = "set the shop's --time-zone; without it, bookings get the date in UTC";
        advice.push(text.to_owned());
    }

    if invoice.is_some() {
        advice.extend(on_tax_free_orders(session).await?);
    }

    advice.extend(on_language(session).await?);

    if invoice == Some(InvoiceWhen::Paid)
        && let Some(codes) = invoiced_on_delivery(&session.api, "consu").await?
    {
        advice.push(format!(
            "invoicing on payment needs the invoicing policy 'Ordered quantities'; orders with \
             other products, such as {codes}, are invoiced when they have shipped"
        ));
    }

    if invoice.is_some()
        && let Some(codes) = invoiced_on_delivery(&session.api, "service").await?
    {
        advice.push(format!(
            "services such as {codes} hold an invoice back until staff enter their delivered \
             quantity; set their invoicing policy to 'Ordered quantities'"
        ));
    }
    Ok(advice)
}

/// Says if invoices and mails may be in a language that nobody has chosen.
async fn on_language(session: &Session<'_>) -> Result<Option<String>, Failure> {
    let Some(language) = &session.options.default_language else {
        let text = "set --default-language; without it, Odoo chooses the language of an invoice \
                    and its mail if the order names none";
        let sends_invoices = session.options.bookkeeping.send_invoices;
        return Ok(sends_invoices.then(|| text.to_owned()));
    };

    let active = locale::active_language(&session.api, language).await?;
    if active.is_some() {
        return Ok(None);
    }

    Ok(Some(format!(
        "warning: --default-language {language} has no effect; activate that language in Odoo"
    )))
}

/// Names the kinds of tax-free order whose invoice would have no known reason.
async fn on_tax_free_orders(session: &Session<'_>) -> Result<Option<String>, Failure> {
    let chosen = tax_free_scopes(&session.options.sales.taxes);
    let is_chosen_for_all = chosen.iter().any(String::is_empty);
    if is_chosen_for_all || session.options.seller_charges_no_tax {
        return Ok(None);
    }

    let company = company::read(session).await?;
    let missing: Vec<String> = ["EU", "EXPORT"]
        .into_iter()
        .chain(company.text("country_code"))
        .filter(|scope| !chosen.iter().any(|known| known == scope))
        .map(|scope| format!("--tax {scope}:0=ID"))
        .collect();
    if missing.is_empty() {
        return Ok(None);
    }

    Ok(Some(format!(
        "the invoice of a tax-free order stays a draft until its reason is known; if you have such \
         orders, set {}; if you never charge tax, set --seller-charges-no-tax",
        missing.join(", ")
    )))
}

/// The codes of a few products of this type that have the policy *Delivered quantities*, if there are
/// any.
async fn invoiced_on_delivery(api: &Api, product_type: &str) -> Result<Option<String>, Failure> {
    let domain = json!([
        ["type", "=", product_type],
        ["invoice_policy", "=", "delivery"],
        ["sale_ok", "=", true],
        ["default_code", "!=", false]
    ]);
    let query = json!({"domain": domain, "fields": ["default_code"], "limit": 3});
    let reply = api.call_read_only(PRODUCT, "search_read", &query).await?;

    let products = records(reply, PRODUCT)?;
    let codes: Vec<&str> = products
        .iter()
        .filter_map(|product| product.text("default_code"))
        .collect();
    Ok((!codes.is_empty()).then(|| codes.join(", ")))
}
