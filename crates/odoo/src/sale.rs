//! An order as rows of an import into Odoo, and the comparison of the two. Pure: what Odoo knows was asked before. What cannot be
//! said in Odoo is refused by the number of its line, and nothing is dropped or rounded in silence.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::Outgoing;
use connector::erp::comparison::{self, Sale};
use connector::erp::price::{leaves_taxes_to_the_erp, tax_rates};
use connector::erp::tax::{self, Tax};
use connector::erp::words::{attributes, comment, each_line};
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

/// What is asked of a sales order.
pub(super) const FIELDS: &[&str] = &["name", "state", "amount_untaxed", "amount_total", "currency_id", "order_line"];

/// What makes an order a sales order.
#[derive(Clone, Copy)]
pub(super) struct Mapping<'a> {
    pub(super) order: &'a Order,
    pub(super) products: &'a HashMap<String, Vec<Product>>,
    pub(super) units: &'a Units,
    pub(super) catalogue: &'a Catalogue,
    pub(super) options: &'a Options,
}

impl Mapping<'_> {
    /// The columns of the order itself. `pricelist` decides about its currency; without one it is that of the company.
    ///
    /// Each member of an order stands here, so that a new one does not compile before somebody has decided what Odoo gets of it.
    pub(super) fn head(&self, id: &ExternalId, delivery: &Outgoing, buyer: &Buyer, pricelist: Option<i64>) -> Row {
        let Order {
            external_order_id,
            external_order_number,
            placed_at,
            // Who buys: the module `customer`.
            customer_id: _,
            customer: _,
            channel: _,
            billing_address: _,
            shipping_address: _,
            // The lines, and what the sale is compared with.
            items: _,
            currency: _,
            prices_include_tax: _,
            totals: _,
            // What people read: `words::comment`.
            note: _,
            payment: _,
            // Not sent: lines are after discounts, and extensions are for who knows them.
            discounts: _,
            extensions: _,
        } = self.order;
        let seen = external_order_number.as_ref().or(external_order_id.as_ref());
        let placed = placed_at.or_else(|| from_rfc3339(delivery.document.text("occurredAt")?));
        // Odoo writes the time of the confirmation over that of the order, so that people find ours in the text.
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

    /// The columns of the lines, a row for each of the order's and in their order.
    pub(super) fn lines(&self) -> Result<Vec<Row>, Failure> {
        let own_taxes = leaves_taxes_to_the_erp(self.order)?;
        // An empty cell is a price of 0, so that either every line tells its price or Odoo knows all of them.
        let tells = |line: &OrderLine| [line.unit_price, line.total].iter().any(Option::is_some);
        let priced = self.order.items.iter().any(|line| tells(line) || line.parent_line_id.is_some());
        let taxes = tax::OfOrder::new(
            self.order,
            self.order.prices_include_tax,
            &self.catalogue.taxes,
            &self.options.sales.taxes,
        );
        each_line(self.order, |line| self.line(line, (!own_taxes).then_some(&taxes), priced))
    }

    /// One line. Each member of a line stands here, for the same reason as those of an order. Without `of_order` it gets Odoo's own taxes.
    fn line(&self, line: &OrderLine, of_order: Option<&tax::OfOrder<'_>>, priced: bool) -> Result<Row, Failure> {
        let OrderLine {
            kind,
            sku,
            name,
            qty,
            unit,
            // In the description, with the name.
            attributes: _,
            // The price of one unit.
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            taxes: _,
            // Not sent: Odoo has the lines in their order.
            line_id: _,
        } = line;
        let product = self.product(line)?;
        let named = name.as_deref().or(sku.as_deref()).unwrap_or(kind.as_str());
        let text = [Some(named.to_owned()), attributes(line)].into_iter().flatten().collect::<Vec<_>>().join("\n");
        let qty = self.units.quantity((*qty, unit), product).map_err(Failure::Refused)?;
        let taxes = of_order.map_or(Ok(Vec::new()), |of_order| taxes(line, of_order))?;
        let mut row = vec![
            ("order_line/product_id/.id", product.id.to_string()),
            ("order_line/name", text),
            ("order_line/product_uom_qty", qty.to_string()),
        ];
        if let Some(price) = self.price(line, qty, &taxes, priced)? {
            row.push(("order_line/price_unit", price));
            // Else a price list takes its discount off the shop's price once more.
            row.push(("order_line/discount", "0".to_owned()));
        }
        if of_order.is_some() {
            let ids: Vec<String> = taxes.iter().map(|tax| tax.id.to_string()).collect();
            row.push(("order_line/tax_ids/.id", ids.join(",")));
        }
        Ok(row)
    }

    fn product(&self, line: &OrderLine) -> Result<&Product, Failure> {
        let Some(code) = self.options.sales.skus.code_of(line) else {
            let kind = line.kind.as_str();
            let option = format!("name a product for such lines with --{}-sku", kind.replace('_', "-"));
            let advice = if kind == "product" { "give it a SKU" } else { &option };
            return Err(refused(format!("the ERP takes no line without a product; {advice}")));
        };
        match self.products.get(code).map(Vec::as_slice) {
            Some([product]) => Ok(product),
            None | Some([]) => Err(refused(format!("unknown SKU {code}: the ERP has no product of this code"))),
            Some(several) => Err(refused(format!("the ERP has {} products of the code {code}", several.len()))),
        }
    }

    /// The price of one unit: with tax, where both the shop's prices and the taxes of the line include it. `None`: Odoo's own.
    fn price(&self, line: &OrderLine, qty: Decimal, taxes: &[&Tax], priced: bool) -> Result<Option<String>, Failure> {
        let currency = Currency::from_code(&self.order.currency);
        let currency = currency.ok_or_else(|| refused("nobody knows the digits of its currency".to_owned()))?;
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
        match price.map_err(|wrong| refused(wrong.to_string()))? {
            Some(price) => Ok(Some(price.to_string())),
            None if priced => Err(refused("it has no price, and other lines have one".to_owned())),
            None if includes_tax => Err(refused("it has no price, and the ERP's may be without tax".to_owned())),
            None => Ok(None),
        }
    }
}

/// The taxes of a line.
fn taxes<'a>(line: &OrderLine, of_order: &tax::OfOrder<'a>) -> Result<Vec<&'a Tax>, Failure> {
    let mut taxes = Vec::new();
    for rate in tax_rates(line)? {
        match of_order.of_rate(rate)? {
            Some(tax) => taxes.push(tax),
            None if rate.is_zero() => {}
            None => return Err(refused(format!("the ERP has no tax of {rate} % on sales that fits"))),
        }
    }
    Ok(taxes)
}

fn refused(text: String) -> Failure {
    Failure::Refused(text)
}

/// Odoo's own name of a sales order, such as S00028.
pub(super) fn name(sale: &Json) -> Option<String> {
    sale.text("name").map(str::to_owned)
}

/// What a sales order lacks of being the order, for a line for the rounding; an error says in what the two differ.
pub(super) fn rounding(sale: &Json, order: &Order) -> Result<Option<Decimal>, Failure> {
    let theirs = totals(sale, "order_line", order);
    let told =
        |difference| Failure::Conflict(format!("the ERP's sale ({}) has {difference}", name(sale).unwrap_or_default()));
    comparison::rounding(&theirs, order).map_err(told)
}

/// What is compared of a sales order or a credit note. `lines` is the field that holds its lines.
pub(super) fn totals<'a>(sale: &'a Json, lines: &str, order: &Order) -> Sale<'a> {
    // Odoo's amounts are binary floats, which show digits that nobody meant.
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
