//! Maps the lines of an order to the rows of an import. No I/O.
//!
//! A line that Odoo cannot represent is rejected with its number, never dropped or rounded.

use connector::Failure;
use connector::erp::price::{self, leaves_taxes_to_the_erp};
use connector::erp::tax::Tax;
use connector::erp::text::{attributes, each_line};
use model::money::Currency;
use model::order::{LineKind, Order, OrderLine};
use rust_decimal::Decimal;

use crate::api::Row;
use crate::master_data::MasterData;
use crate::master_data::bundle::{self, Role};
use crate::master_data::products::Product;
use crate::options::Options;

mod unit_price;

use unit_price::unit_price;

/// The import column of the price that Odoo believes it has computed itself.
const COMPUTED_PRICE: &str = "order_line/technical_price_unit";

/// An order with the master data needed to map it.
#[derive(Clone, Copy)]
pub(crate) struct Mapping<'a> {
    order: &'a Order,
    master_data: &'a MasterData,
    options: &'a Options,
}

impl<'a> Mapping<'a> {
    pub(crate) fn new(order: &'a Order, master_data: &'a MasterData, options: &'a Options) -> Self {
        Mapping {
            order,
            master_data,
            options,
        }
    }

    /// One row for each of the order's lines. Fails if any line cannot be mapped.
    pub(crate) fn lines(&self) -> Result<Vec<Row>, Failure> {
        each_line(self.order, self.line_mapper()?)
    }

    /// Maps one line with these taxes, in place of those that the settings choose.
    pub(crate) fn line_with_taxes(
        &self,
        line: &OrderLine,
        taxes: Vec<&Tax>,
    ) -> Result<Row, Failure> {
        let needs_price = self.order.items.iter().any(has_price);
        self.line(line, Some(Ok(taxes)), needs_price)
    }

    /// The function that maps one of the order's lines.
    pub(crate) fn line_mapper(
        &self,
    ) -> Result<impl Fn(&OrderLine) -> Result<Row, Failure>, Failure> {
        let resolver = if leaves_taxes_to_the_erp(self.order)? {
            None
        } else {
            Some(self.master_data.taxes(self.order, self.options))
        };

        // An empty cell means a price of 0, so either all lines have a price or none has.
        let needs_price = self.order.items.iter().any(has_price);

        Ok(move |line: &OrderLine| {
            let taxes = resolver.as_ref().map(|resolver| resolver.of_line(line));
            self.line(line, taxes, needs_price)
        })
    }

    /// Maps one line. Without `taxes`, the line gets Odoo's default taxes. A failure to find the
    /// taxes counts only for a line that has a product.
    ///
    /// The line is destructured exhaustively, so that a new field forces a decision here.
    fn line(
        &self,
        line: &OrderLine,
        taxes: Option<Result<Vec<&Tax>, Failure>>,
        needs_price: bool,
    ) -> Result<Row, Failure> {
        let OrderLine {
            qty,
            unit,
            // Also part of the line's external id, which the caller adds.
            line_id,
            // Select the product, and make the description.
            kind: _,
            sku: _,
            variant_id: _,
            name: _,
            attributes: _,
            // Used for the unit price and the taxes.
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            taxes: _,
        } = line;

        let name = name_of(line);
        let mut text = match attributes(line) {
            Some(attributes) => format!("{name}\n{attributes}"),
            None => name.to_owned(),
        };

        let role = match line_id {
            Some(id) => self.master_data.roles.get(id),
            None if self.order.repeats_parent(line) => Some(&Role::Covered),
            None => None,
        };
        let product = match role {
            Some(Role::Covered) if bundle::is_free(line) => {
                return Ok(vec![
                    ("order_line/display_type", "line_note".to_owned()),
                    ("order_line/name", bundle::note(self.order, line, text)),
                ]);
            }
            Some(Role::Covered) => self.bundle_service(line)?,
            Some(Role::Unfit(why)) => return Err(Failure::no_product(line, why.clone())),
            None => self.product(line)?,
        };

        // On an invoice, Odoo puts its own name of the product above a text that lacks it.
        if has_name(&product.name, name) {
            text = text.replacen(name, &product.name, 1);
        }
        let qty = self
            .master_data
            .units
            .quantity(*qty, unit, product)
            .map_err(Failure::Rejected)?;
        let sets_taxes = taxes.is_some();
        let taxes = taxes.transpose()?.unwrap_or_default();

        let mut row = vec![
            ("order_line/product_id/.id", product.id.to_string()),
            ("order_line/name", text),
            ("order_line/product_uom_qty", qty.to_string()),
        ];
        if let Some(price) = self.price(line, qty, &taxes, needs_price)? {
            row.push(("order_line/price_unit", price.to_string()));
            // Odoo resets a price that equals this field to the list price when the quantity changes.
            row.push((COMPUTED_PRICE, (price - Decimal::ONE).to_string()));
            // Otherwise a price list would discount the shop's price again.
            row.push(("order_line/discount", "0".to_owned()));
        }
        if sets_taxes {
            let ids: Vec<String> = taxes.iter().map(|tax| tax.id.to_string()).collect();
            row.push(("order_line/tax_ids/.id", ids.join(",")));
        }
        Ok(row)
    }

    /// The product for a line that has a price, and whose goods other lines ship.
    fn bundle_service(&self, line: &OrderLine) -> Result<&Product, Failure> {
        if let Some(code) = &self.options.bundle_sku
            && let [service] = self.products_with(code)
        {
            return Ok(service);
        }

        let text = "other lines of its bundle ship its goods, so its price needs a service; set one \
                    with --bundle-sku";
        // The desk may map a set. A part is also sold on its own, and must stay goods.
        let is_part = line.parent_line_id.is_some();
        if is_part {
            return Err(rejected(text));
        }
        Err(Failure::no_product(line, text.to_owned()))
    }

    fn product(&self, line: &OrderLine) -> Result<&Product, Failure> {
        let Some(code) = self.options.sales.skus.code_to_enter(line)? else {
            let advice = if line.kind == LineKind::Product {
                format!(
                    "give '{}' a SKU, or for a WooCommerce shop, map the ID in its product list \
                     with 'shop change --setting skus.#ID=CODE'",
                    name_of(line)
                )
            } else {
                let kind = line.kind.as_str().replace('_', "-");
                format!("map such lines at the desk, or set --{kind}-sku")
            };
            let detail = format!("the ERP requires a product on every line; {advice}");
            return Err(Failure::no_product(line, detail));
        };

        let detail = match self.products_with(code) {
            [product] => return Ok(product),
            [] => format!("unknown SKU {code}: the ERP has no product with this code"),
            several => format!(
                "the ERP has {} products with the code {code}",
                several.len()
            ),
        };
        Err(Failure::no_product(line, detail))
    }

    fn products_with(&self, code: &str) -> &[Product] {
        let products = self.master_data.products.get(code);
        products.map_or_default(Vec::as_slice)
    }

    /// The unit price, including tax if Odoo's taxes are included in prices. `None` leaves the price
    /// to Odoo.
    fn price(
        &self,
        line: &OrderLine,
        qty: Decimal,
        taxes: &[&Tax],
        needs_price: bool,
    ) -> Result<Option<Decimal>, Failure> {
        let Some(currency) = Currency::from_code(&self.order.currency) else {
            return Err(rejected("its currency's minor unit is unknown"));
        };

        let (included, on_top): (Vec<&Tax>, Vec<&Tax>) = taxes.iter().partition(|tax| tax.included);
        let rate_included: Decimal = included.iter().map(|tax| tax.rate).sum();
        let rate_on_top: Decimal = on_top.iter().map(|tax| tax.rate).sum();
        if !rate_included.is_zero() && !rate_on_top.is_zero() {
            return Err(Failure::Conflict(
                "the ERP's prices include one of its taxes and not another".to_owned(),
            ));
        }

        // Half a minor unit for the whole order.
        let error = currency.minor_unit() / Decimal::from(2 * self.order.items.len());
        let shop_includes_tax = self.order.prices_include_tax;
        let odoo_includes_tax = !rate_included.is_zero();
        let net_and_tax = price::amount(line).zip(price::tax(line, false));

        let price = if shop_includes_tax {
            unit_price(line, qty, rate_on_top, error)
        } else if odoo_includes_tax && let Some((net, tax)) = net_and_tax {
            let gross = OrderLine {
                unit_price: None,
                total: net.checked_add(tax),
                ..line.clone()
            };
            unit_price(&gross, qty, Decimal::ZERO, error)
        } else {
            unit_price(line, qty, Decimal::ZERO, error)
        };

        match price.map_err(|wrong| Failure::Rejected(wrong.to_string()))? {
            None if needs_price => Err(rejected("it has no price, and other lines have one")),
            None if shop_includes_tax => Err(rejected(
                "it has no price, and the ERP's may be without tax",
            )),
            price => Ok(price),
        }
    }
}

/// Whether a line gets a price from the order. A part of a bundle that states none costs 0.
fn has_price(line: &OrderLine) -> bool {
    line.unit_price.is_some() || line.total.is_some() || line.parent_line_id.is_some()
}

fn rejected(text: &str) -> Failure {
    Failure::Rejected(text.to_owned())
}

/// What a line is called in Odoo, and in messages for staff.
pub(crate) fn name_of(line: &OrderLine) -> &str {
    let name = line.name.as_deref().or(line.sku.as_deref());
    name.unwrap_or(line.kind.as_str())
}

/// Whether a text has all of a name. A shop and Odoo punctuate the name of a variation differently.
pub(crate) fn has_name(text: &str, name: &str) -> bool {
    text.contains(name) || words(name).all(|word| words(text).any(|other| other == word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
        .map(|word| word.trim_matches(['(', ')', ',']))
        .filter(|word| !["", "-", "–", "/"].contains(word))
}

/// Strips the parent's field from the columns of a line, to import the line on its own:
/// `order_line/name` becomes `name`.
pub(crate) fn as_own_row(line: Row) -> Row {
    line.into_iter()
        .map(|(column, text)| (column.split_once('/').map_or(column, |(_, own)| own), text))
        .collect()
}

/// Renames the columns of a sale's line to those of a line of an invoice or a credit note.
pub(crate) fn as_document_row(line: Row) -> Row {
    line.into_iter()
        .filter(|(column, _)| *column != COMPUTED_PRICE)
        .map(|(column, text)| (document_column(column), text))
        .collect()
}

fn document_column(sale_column: &'static str) -> &'static str {
    match sale_column {
        "order_line/product_id/.id" => "invoice_line_ids/product_id/.id",
        "order_line/name" => "invoice_line_ids/name",
        "order_line/product_uom_qty" => "invoice_line_ids/quantity",
        "order_line/price_unit" => "invoice_line_ids/price_unit",
        "order_line/discount" => "invoice_line_ids/discount",
        "order_line/tax_ids/.id" => "invoice_line_ids/tax_ids/.id",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::has_name;

    #[test]
    fn a_variation_has_its_name_in_any_punctuation() {
        assert!(has_name("[MUG-B] Mug (Blue)", "Mug - Blue"));
        assert!(has_name("[TEE] Shirt (L, Blue)", "Shirt - Blue, L"));
        assert!(!has_name("[TEE] Shirt (XL)", "Shirt - L"));
        assert!(!has_name("[MUG] Mug", "Mug - Blue"));
    }
}
