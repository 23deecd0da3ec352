//! Every field that the connector uses, so that `erp check` finds one that a version or an add-on
//! has removed. Not listed are those that all models have, and those that the code first asks for.

use connector::Failure;
use serde_json::json;

use crate::record::{KIT_LINE, PRODUCT, SALE, STOCK_MOVE};
use crate::session::Session;

/// Models, each with the names that its fields have in Odoo 19.
type Fields = &'static [(&'static str, &'static str)];

const REQUIRED: Fields = &[
    ("account.account", "account_type code tax_ids"),
    (
        "account.fiscal.position",
        "auto_apply country_group_id country_id name sequence state_ids tax_ids vat_required \
         zip_from zip_to",
    ),
    (
        "account.fiscal.position.account",
        "account_dest_id account_src_id position_id",
    ),
    (
        "account.journal",
        "code name outbound_payment_method_line_ids type",
    ),
    (
        "account.move",
        "amount_residual amount_total amount_total_signed amount_untaxed commercial_partner_id \
         company_currency_id country_code currency_id date \
         fiscal_position_id invoice_cash_rounding_id invoice_date invoice_line_ids invoice_origin \
         invoice_payment_term_id journal_id line_ids move_type name narration partner_id \
         partner_shipping_id payment_state posted_before ref reversed_entry_id sale_order_count sequence_number state \
         tax_cash_basis_origin_move_id",
    ),
    (
        "account.move.line",
        "account_id account_type amount_currency amount_residual amount_residual_currency balance \
         credit currency_id date debit discount display_type journal_id matched_credit_ids \
         matched_debit_ids move_id name parent_state partner_id payment_id price_subtotal price_total \
         price_unit product_id quantity reconciled ref sale_line_ids statement_line_id tax_ids \
         tax_line_id",
    ),
    (
        "account.partial.reconcile",
        "credit_amount_currency credit_move_id debit_amount_currency debit_move_id",
    ),
    (
        "account.payment",
        "amount amount_company_currency_signed currency_id date destination_account_id invoice_ids \
         is_matched journal_id memo move_id name partner_id partner_type payment_type state",
    ),
    ("account.payment.term", "active early_discount"),
    (
        "account.tax",
        "active amount amount_type children_tax_ids name price_include tax_scope type_tax_use",
    ),
    ("mail.message", "body message_type model res_id subtype_id"),
    ("product.pricelist", "currency_id name"),
    (
        "product.product",
        "categ_id currency_id default_code invoice_policy is_storable lst_price name outgoing_qty \
         product_tmpl_id property_account_income_id qty_available sale_ok taxes_id type uom_id",
    ),
    (
        "res.company",
        "account_sale_tax_id country_code currency_id name stock_move_email_validation \
         tax_calculation_rounding_method",
    ),
    ("res.country", "code"),
    ("res.country.group", "country_ids"),
    ("res.country.state", "code country_id name"),
    ("res.currency", "decimal_places rate rate_ids"),
    ("res.lang", "code"),
    (
        "res.partner",
        "city comment commercial_partner_id country_code country_id email email_normalized is_company lang \
         name parent_id phone property_account_receivable_id property_payment_term_id ref state_id street street2 type vat zip",
    ),
    (
        "sale.advance.payment.inv",
        "advance_payment_method sale_order_ids",
    ),
    (
        "sale.order",
        "amount_total amount_untaxed client_order_ref company_id currency_id currency_rate date_order delivery_status \
         fiscal_position_id invoice_ids invoice_status locked message_ids name order_line origin partner_id \
         partner_invoice_id partner_shipping_id payment_term_id picking_ids pricelist_id state",
    ),
    (
        "sale.order.line",
        "discount display_type is_downpayment move_ids name order_id price_total price_unit product_id \
         product_type product_uom_id product_uom_qty qty_delivered qty_invoiced qty_to_invoice state tax_ids \
         technical_price_unit",
    ),
    ("stock.location", "usage"),
    (
        "stock.move",
        "is_inventory location_dest_usage location_id location_usage move_dest_ids move_orig_ids \
         origin_returned_move_id picking_id product_id product_uom_qty quantity sale_line_id state",
    ),
    (
        "stock.picking",
        "date_done location_dest_id location_id name note partner_id picking_type_code printed sale_id state",
    ),
    ("stock.move", "has_tracking picked"),
    ("uom.uom", "factor parent_path"),
];

const OF_CARRIERS: Fields = &[
    ("delivery.carrier", "delivery_type integration_level name"),
    (
        "stock.picking",
        "carrier_id carrier_tracking_ref carrier_tracking_url",
    ),
];

const OF_KITS: Fields = &[
    (
        "mrp.bom",
        "bom_line_ids product_id product_qty product_tmpl_id sequence type",
    ),
    (
        "mrp.bom.line",
        "bom_product_template_attribute_value_ids child_bom_id product_id product_qty",
    ),
    ("product.template", "product_variant_ids"),
    (
        "product.template.attribute.value",
        "attribute_id ptav_product_variant_ids",
    ),
];

const OF_SENDING: Fields = &[
    (
        "account.move",
        "invoice_user_id is_being_sent is_move_sent message_ids",
    ),
    ("mail.message", "notification_ids"),
    ("mail.notification", "notification_status res_partner_id"),
    ("res.company", "email"),
];

/// Fails with the fields that Odoo lacks, or hides from the API user.
pub(super) async fn check(session: &Session<'_>) -> Result<(), Failure> {
    let api = &session.api;

    let mut used = REQUIRED.to_vec();
    used.push((STOCK_MOVE, api.final_location_field().await?));
    if session.options.bookkeeping.send_invoices {
        used.extend(OF_SENDING);
    }
    if api.field(SALE, "carrier_id").await?.is_some() {
        used.extend(OF_CARRIERS);
    }
    if api.field(PRODUCT, "is_kits").await?.is_some() {
        used.extend(OF_KITS);
        used.push((KIT_LINE, api.kit_unit_field().await?));
    }

    let mut missing = Vec::new();
    for (model, fields) in used {
        let names = api.own_names(model, fields.split(' ').collect()).await?;
        let query = json!({"allfields": names, "attributes": ["type"]});
        let reply = api.call_read_only(model, "fields_get", &query).await?;
        let present = reply.done(model)?;

        let absent = names.iter().filter(|name| present.get(name).is_none());
        missing.extend(absent.map(|name| format!("{model}.{name}")));
    }
    if missing.is_empty() {
        return Ok(());
    }

    Err(Failure::Misconfigured(format!(
        "{} lacks fields that the service uses, or hides them from the API user: {}",
        api.version().await?,
        missing.join(", ")
    )))
}
