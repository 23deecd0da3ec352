//! Maps an order to import rows, and compares it with the resulting sales order. No I/O.
//!
//! A line that Odoo cannot represent is rejected with its number, never dropped or rounded.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::Outgoing;
use connector::erp::comparison::{self, Sale};
use connector::erp::price::{leaves_taxes_to_the_erp, tax_rates};
use connector::erp::tax::{self, Tax};
use connector::erp::text::{attributes, comment, each_line};
use model::json::Json;
use model::money::Currency;
use model::order::{Order, OrderLine};
use model::time::from_rfc3339;
use rust_decimal::Decimal;

use super::api::Row;
use super::catalogue::{Catalogue, Product, Units};
use super::customer::Buyer;
use super::external_id::ExternalId;
use super::options::Options;
use super::price::unit_price;
use super::{decimal, html, is_draft, linked_name};

/// The fields to fetch of a sales order.
pub(super) const FIELDS: &[&str] = &["name", "state", "amount_untaxed", "amount_total", "currency_id", "order_line"];

/// An order with the master data needed to map it.
#[derive(Clone, Copy)]
pub(super) struct Mapping<'a> {
    pub(super) order: &'a Order,
    pub(super) products: &'a HashMap<String, Vec<Product>>,
    pub(super) units: &'a Units,
    pub(super) catalogue: &'a Catalogue,
    pub(super) options: &'a Options,
}

impl Mapping<'_> {
    /// The header columns. `pricelist` determines the currency; the default is the company's.
    ///
    /// The order is destructured exhaustively, so that a new field forces a decision here.
    pub(super) fn head(&self, id: &ExternalId, delivery: &Outgoing, buyer: &Buyer, pricelist: Option<i64>) -> Row {
        let Order {
            external_order_id,
            external_order_number,
            placed_at,
            // Mapped in `customer`.
            customer_id: _,
            customer: _,
            channel: _,
            billing_address: _,
            shipping_address: _,
            // Used for the lines and the comparison.
            items: _,
            currency: _,
            prices_include_tax: _,
            totals: _,
            // Mapped by `text::comment`.
            note: _,
            payment: _,
            // Not sent: line totals are already discounted, and extensions are opaque.
            discounts: _,
            extensions: _,
        } = self.order;
        let seen = external_order_number.as_ref().or(external_order_id.as_ref());
        let placed = placed_at.or_else(|| from_rfc3339(delivery.document.text("occurredAt")?));
        // Confirming overwrites the order date, so repeat it in the note.
        let ordered = placed.map(|placed| format!("Ordered at: {} UTC", placed.format("%Y-%m-%d %H:%M")));
        let text = [comment(self.order), ordered].into_iter().flatten().collect::<Vec<_>>().join("\n");
        let address = |id: &Option<ExternalId>| id.as_ref().map(ToString::to_string);
        let columns = [
            ("id", Some(id.to_string())),
            ("partner_id/id", Some(buyer.customer.to_string())),
            ("partner_invoice_id/id", address(&buyer.invoice)),
            ("partner_shipping_id/id", address(&buyer.delivery)),
            ("client_order_ref", Some(seen.unwrap_or(&delivery.reference).clone())),
            ("origin", Some(delivery.reference.clone())),
            ("date_order", placed.map(|placed| placed.format("%Y-%m-%d %H:%M:%S").to_string())),
            ("pricelist_id/.id", pricelist.map(|id| id.to_string())),
            ("note", Some(html(&text))),
        ];
        columns.into_iter().filter_map(|(column, text)| Some((column, text?))).collect()
    }

    /// One row per order line, in order.
    pub(super) fn lines(&self) -> Result<Vec<Row>, Failure> {
        let own_taxes = leaves_taxes_to_the_erp(self.order)?;
        // An empty cell means a price of 0, so either all lines have a price or none has.
        let has_price = |line: &OrderLine| [line.unit_price, line.total].iter().any(Option::is_some);
        let priced = self.order.items.iter().any(|line| has_price(line) || line.parent_line_id.is_some());
        let taxes = tax::TaxResolver::new(
            self.order,
            self.order.prices_include_tax,
            &self.catalogue.taxes,
            &self.options.sales.taxes,
        );
        each_line(self.order, |line| self.line(line, (!own_taxes).then_some(&taxes), priced))
    }

    /// Maps one line, destructured exhaustively. Without `resolver` it gets Odoo's default taxes.
    fn line(&self, line: &OrderLine, resolver: Option<&tax::TaxResolver<'_>>, priced: bool) -> Result<Row, Failure> {
        let OrderLine {
            kind,
            sku,
            name,
            qty,
            unit,
            // Appended to the description.
            attributes: _,
            // Used for the unit price and the taxes.
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            taxes: _,
            // Not sent: Odoo keeps the order of the lines.
            line_id: _,
        } = line;
        let product = self.product(line)?;
        let named = name.as_deref().or(sku.as_deref()).unwrap_or(kind.as_str());
        let text = [Some(named.to_owned()), attributes(line)].into_iter().flatten().collect::<Vec<_>>().join("\n");
        let qty = self.units.quantity((*qty, unit), product).map_err(Failure::Rejected)?;
        let taxes = resolver.map_or(Ok(Vec::new()), |resolver| taxes(line, resolver))?;
        let mut row = vec![
            ("order_line/product_id/.id", product.id.to_string()),
            ("order_line/name", text),
            ("order_line/product_uom_qty", qty.to_string()),
        ];
        if let Some(price) = self.price(line, qty, &taxes, priced)? {
            row.push(("order_line/price_unit", price));
            // Otherwise a price list would discount the shop's price again.
            row.push(("order_line/discount", "0".to_owned()));
        }
        if resolver.is_some() {
            let ids: Vec<String> = taxes.iter().map(|tax| tax.id.to_string()).collect();
            row.push(("order_line/tax_ids/.id", ids.join(",")));
        }
        Ok(row)
    }

    fn product(&self, line: &OrderLine) -> Result<&Product, Failure> {
        let Some(code) = self.options.sales.skus.code_of(line) else {
            let kind = line.kind.as_str();
            let option = format!("set a product for such lines with --{}-sku", kind.replace('_', "-"));
            let advice = if kind == "product" { "give it a SKU" } else { &option };
            return Err(rejected(format!("the ERP requires a product on every line; {advice}")));
        };
        match self.products.get(code).map(Vec::as_slice) {
            Some([product]) => Ok(product),
            None | Some([]) => Err(rejected(format!("unknown SKU {code}: the ERP has no product with this code"))),
            Some(several) => Err(rejected(format!("the ERP has {} products with the code {code}", several.len()))),
        }
    }

    /// The unit price, including tax if both the shop's prices and the line's taxes do. `None`
    /// leaves the price to Odoo.
    fn price(&self, line: &OrderLine, qty: Decimal, taxes: &[&Tax], priced: bool) -> Result<Option<String>, Failure> {
        let currency = Currency::from_code(&self.order.currency);
        let currency = currency.ok_or_else(|| rejected("its currency's minor unit is unknown".to_owned()))?;
        let on_top = |tax: &&&Tax| !tax.included && !tax.rate.is_zero();
        let includes_tax = self.order.prices_include_tax;
        let takes_tax_out = includes_tax && taxes.iter().any(|tax| on_top(&tax));
        let rate = taxes.iter().filter(|_| takes_tax_out).map(|tax| tax.rate).sum();
        if takes_tax_out && !taxes.iter().all(|tax| on_top(&tax) || tax.rate.is_zero()) {
            return Err(Failure::Conflict("the ERP's prices include one of its taxes and not another".to_owned()));
        }
        // Half a minor unit for the whole order.
        let error = currency.minor_unit() / Decimal::from(2 * self.order.items.len());
        let price = unit_price(line, qty, rate, error);
        match price.map_err(|wrong| rejected(wrong.to_string()))? {
            Some(price) => Ok(Some(price.to_string())),
            None if priced => Err(rejected("it has no price, and other lines have one".to_owned())),
            None if includes_tax => Err(rejected("it has no price, and the ERP's may be without tax".to_owned())),
            None => Ok(None),
        }
    }
}

fn taxes<'a>(line: &OrderLine, resolver: &tax::TaxResolver<'a>) -> Result<Vec<&'a Tax>, Failure> {
    let mut taxes = Vec::new();
    for rate in tax_rates(line)? {
        match resolver.of_rate(rate)? {
            Some(tax) => taxes.push(tax),
            None if rate.is_zero() => {}
            None => return Err(rejected(format!("the ERP has no tax of {rate} % on sales that matches"))),
        }
    }
    Ok(taxes)
}

fn rejected(text: String) -> Failure {
    Failure::Rejected(text)
}

/// Odoo's name of a sales order, such as S00028.
pub(super) fn name(sale: &Json) -> Option<String> {
    sale.text("name").map(str::to_owned)
}

/// The rounding difference between the sales order and the order. Fails on any other difference.
pub(super) fn rounding(sale: &Json, order: &Order) -> Result<Option<Decimal>, Failure> {
    let theirs = totals(sale, "order_line", order);
    let conflict =
        |difference| Failure::Conflict(format!("the ERP's sale ({}) has {difference}", name(sale).unwrap_or_default()));
    comparison::rounding(&theirs, order).map_err(conflict)
}

/// The figures to compare of a sales order or credit note. `lines` names its lines field.
pub(super) fn totals<'a>(sale: &'a Json, lines: &str, order: &Order) -> Sale<'a> {
    // Odoo's amounts are floats, so remove the representation error.
    let digits = Currency::from_code(&order.currency).map_or(2, Currency::minor_digits);
    let amount = |field| decimal(sale, field).map(|amount| amount.round_dp(digits).normalize());
    Sale {
        currency: linked_name(sale, "currency_id"),
        lines: sale.get(lines).and_then(Json::as_array).map_or(0, <[Json]>::len),
        untaxed: amount("amount_untaxed"),
        total: amount("amount_total"),
        is_draft: is_draft(sale),
    }
}
