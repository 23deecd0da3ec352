//! Maps an order to import rows, and compares it with the resulting sales order. No I/O.
//!
//! A line that Odoo cannot represent is rejected with its number, never dropped or rounded.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::Outgoing;
use connector::erp::comparison::{self, Sale};
use connector::erp::price::{self, leaves_taxes_to_the_erp};
use connector::erp::tax::{self, Tax};
use connector::erp::text::{attributes, each_line};
use model::json::Json;
use model::money::Currency;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;

use super::api::Row;
use super::bundle::{Role, Roles, is_free, note};
use super::catalogue::{Catalogue, Product, Units};
use super::customer::Buyer;
use super::delivery::instructions;
use super::external_id::ExternalId;
use super::options::Options;
use super::price::unit_price;
use super::{SALE, decimal, html, is_draft, linked_name};

/// The fields to fetch of a sales order.
pub(super) const FIELDS: &[&str] = &[
    "name",
    "state",
    "amount_untaxed",
    "amount_total",
    "currency_id",
    "order_line",
];

/// The import column of the price that Odoo believes it has computed itself.
pub(super) const COMPUTED_PRICE: &str = "order_line/technical_price_unit";

/// An order with the master data needed to map it.
#[derive(Clone, Copy)]
pub(super) struct Mapping<'a> {
    pub(super) order: &'a Order,
    pub(super) products: &'a HashMap<String, Vec<Product>>,
    pub(super) roles: &'a Roles,
    pub(super) units: &'a Units,
    pub(super) catalogue: &'a Catalogue,
    pub(super) options: &'a Options,
}

impl Mapping<'_> {
    /// The header columns. `pricelist` determines the currency; the default is the company's.
    ///
    /// The order is destructured exhaustively, so that a new field forces a decision here.
    pub(super) fn head(
        &self,
        id: &ExternalId,
        delivery: &Outgoing,
        buyer: &Buyer,
        pricelist: Option<i64>,
    ) -> Row {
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
            // Mapped by `delivery::instructions`.
            note: _,
            payment: _,
            // Not sent: line totals are already discounted, and extensions are opaque.
            discounts: _,
            extensions: _,
        } = self.order;
        let seen = external_order_number
            .as_ref()
            .or(external_order_id.as_ref());
        let placed = placed_at.or(delivery.content.occurred_at);
        // Confirming overwrites the order date, so repeat it in the log note.
        let ordered =
            placed.map(|placed| format!("Ordered at: {} UTC", placed.format("%Y-%m-%d %H:%M")));
        let text = [instructions(self.order), ordered]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("\n");
        let columns = [
            ("id", Some(id.to_string())),
            ("partner_id/.id", Some(buyer.customer.to_string())),
            (
                "partner_invoice_id/.id",
                buyer.invoice.map(|id| id.to_string()),
            ),
            (
                "partner_shipping_id/.id",
                buyer.delivery.map(|id| id.to_string()),
            ),
            (
                "client_order_ref",
                Some(seen.unwrap_or(&delivery.reference).clone()),
            ),
            ("origin", Some(delivery.reference.clone())),
            (
                "date_order",
                placed.map(|placed| placed.format("%Y-%m-%d %H:%M:%S").to_string()),
            ),
            ("pricelist_id/.id", pricelist.map(|id| id.to_string())),
        ];
        let mut row: Row = columns
            .into_iter()
            .filter_map(|(column, text)| Some((column, text?)))
            .collect();
        // The field `note` holds the company's terms, and is printed on the invoice. A log note is
        // internal, and as part of the import it is written exactly once.
        if !text.is_empty() {
            row.extend([
                ("message_ids/model", SALE.to_owned()),
                ("message_ids/message_type", "comment".to_owned()),
                ("message_ids/subtype_id/id", "mail.mt_note".to_owned()),
                ("message_ids/body", html(&text)),
            ]);
        }
        row
    }

    /// One row per order line, in order.
    pub(super) fn lines(&self) -> Result<Vec<Row>, Failure> {
        each_line(self.order, self.line_mapper()?)
    }

    /// The function that maps one of the order's lines.
    pub(super) fn line_mapper(
        &self,
    ) -> Result<impl Fn(&OrderLine) -> Result<Row, Failure>, Failure> {
        let own_taxes = leaves_taxes_to_the_erp(self.order)?;
        // An empty cell means a price of 0, so either all lines have a price or none has.
        let has_price =
            |line: &OrderLine| [line.unit_price, line.total].iter().any(Option::is_some);
        let priced = self
            .order
            .items
            .iter()
            .any(|line| has_price(line) || line.parent_line_id.is_some());
        let taxes =
            tax::TaxResolver::new(self.order, &self.catalogue.taxes, &self.options.sales.taxes);
        Ok(move |line: &OrderLine| self.line(line, (!own_taxes).then_some(&taxes), priced))
    }

    /// Maps one line, destructured exhaustively. Without `resolver` it gets Odoo's default taxes.
    fn line(
        &self,
        line: &OrderLine,
        resolver: Option<&tax::TaxResolver<'_>>,
        priced: bool,
    ) -> Result<Row, Failure> {
        let OrderLine {
            kind,
            sku,
            name,
            qty,
            unit,
            // Selects the product.
            variant_id: _,
            // Appended to the description.
            attributes: _,
            // Used for the unit price and the taxes.
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            taxes: _,
            // Also part of the line's external id, which the caller adds.
            line_id,
        } = line;
        let named = name.as_deref().or(sku.as_deref()).unwrap_or(kind.as_str());
        let text = [Some(named.to_owned()), attributes(line)]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("\n");
        let product = match line_id.as_ref().and_then(|id| self.roles.get(id)) {
            Some(Role::Covered) if is_free(line) => {
                let note = note(self.order, line, text);
                return Ok(vec![
                    ("order_line/display_type", "line_note".to_owned()),
                    ("order_line/name", note),
                ]);
            }
            Some(Role::Covered) => self.bundle_service(line)?,
            Some(Role::Unfit(why)) => return Err(Failure::no_product(line, why.clone())),
            None => self.product(line)?,
        };
        // On an invoice, Odoo puts its own name of the product above a text that lacks it.
        let text = if has_name(&product.name, named) {
            text.replacen(named, &product.name, 1)
        } else {
            text
        };
        let qty = self
            .units
            .quantity(*qty, unit, product)
            .map_err(Failure::Rejected)?;
        let taxes = resolver.map_or(Ok(Vec::new()), |resolver| resolver.of_line(line))?;
        let mut row = vec![
            ("order_line/product_id/.id", product.id.to_string()),
            ("order_line/name", text),
            ("order_line/product_uom_qty", qty.to_string()),
        ];
        if let Some(price) = self.price(line, qty, &taxes, priced)? {
            row.push(("order_line/price_unit", price.to_string()));
            // Odoo resets a price that equals this field to the list price when the quantity changes.
            row.push((COMPUTED_PRICE, (price - Decimal::ONE).to_string()));
            // Otherwise a price list would discount the shop's price again.
            row.push(("order_line/discount", "0".to_owned()));
        }
        if resolver.is_some() {
            let ids: Vec<String> = taxes.iter().map(|tax| tax.id.to_string()).collect();
            row.push(("order_line/tax_ids/.id", ids.join(",")));
        }
        Ok(row)
    }

    /// The product for a line that has a price, and whose goods other lines ship.
    fn bundle_service(&self, line: &OrderLine) -> Result<&Product, Failure> {
        let found = self
            .options
            .bundle_sku
            .as_ref()
            .and_then(|code| self.products.get(code));
        if let Some([service]) = found.map(Vec::as_slice) {
            return Ok(service);
        }
        let text = "other lines of its bundle ship its goods, so its price needs a service; set one with --bundle-sku";
        // The desk may map a set. A part is also sold on its own, and must stay goods.
        Err(if line.parent_line_id.is_some() {
            rejected(text.to_owned())
        } else {
            Failure::no_product(line, text.to_owned())
        })
    }

    fn product(&self, line: &OrderLine) -> Result<&Product, Failure> {
        let Some(code) = self.options.sales.skus.code_to_enter(line)? else {
            let kind = line.kind.as_str();
            let option = format!(
                "map such lines at the desk, or set --{}-sku",
                kind.replace('_', "-")
            );
            let advice = if kind == "product" {
                "give it a SKU"
            } else {
                &option
            };
            return Err(Failure::no_product(
                line,
                format!("the ERP requires a product on every line; {advice}"),
            ));
        };
        let detail = match self.products.get(code).map(Vec::as_slice) {
            Some([product]) => return Ok(product),
            None | Some([]) => format!("unknown SKU {code}: the ERP has no product with this code"),
            Some(several) => format!(
                "the ERP has {} products with the code {code}",
                several.len()
            ),
        };
        Err(Failure::no_product(line, detail))
    }

    /// The unit price, including tax if Odoo's taxes are included in prices. `None` leaves the price
    /// to Odoo.
    fn price(
        &self,
        line: &OrderLine,
        qty: Decimal,
        taxes: &[&Tax],
        priced: bool,
    ) -> Result<Option<Decimal>, Failure> {
        let currency = Currency::from_code(&self.order.currency);
        let currency =
            currency.ok_or_else(|| rejected("its currency's minor unit is unknown".to_owned()))?;
        let rate = |included: bool| -> Decimal {
            taxes
                .iter()
                .filter(|tax| tax.included == included)
                .map(|tax| tax.rate)
                .sum()
        };
        let (included, on_top) = (rate(true), rate(false));
        if !included.is_zero() && !on_top.is_zero() {
            return Err(Failure::Conflict(
                "the ERP's prices include one of its taxes and not another".to_owned(),
            ));
        }
        let includes_tax = self.order.prices_include_tax;
        // Half a minor unit for the whole order.
        let error = currency.minor_unit() / Decimal::from(2 * self.order.items.len());
        let price = match price::amount(line).zip(price::tax(line, false)) {
            Some((net, tax)) if !includes_tax && !included.is_zero() => {
                let gross = OrderLine {
                    unit_price: None,
                    total: net.checked_add(tax),
                    ..line.clone()
                };
                unit_price(&gross, qty, Decimal::ZERO, error)
            }
            _ => unit_price(
                line,
                qty,
                if includes_tax { on_top } else { Decimal::ZERO },
                error,
            ),
        };
        match price.map_err(|wrong| rejected(wrong.to_string()))? {
            None if priced => Err(rejected(
                "it has no price, and other lines have one".to_owned(),
            )),
            None if includes_tax => Err(rejected(
                "it has no price, and the ERP's may be without tax".to_owned(),
            )),
            price => Ok(price),
        }
    }
}

/// Whether a text has all of a name. A shop and Odoo punctuate the name of a variation differently.
pub(super) fn has_name(text: &str, name: &str) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> {
        let words = text
            .split_whitespace()
            .map(|word| word.trim_matches(['(', ')', ',']));
        words.filter(|word| !["", "-", "–", "/"].contains(word))
    }
    text.contains(name) || words(name).all(|word| words(text).any(|other| other == word))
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
    let conflict = |difference| {
        Failure::Conflict(format!(
            "the ERP's sale ({}) has {difference}",
            name(sale).unwrap_or_default()
        ))
    };
    comparison::rounding(&theirs, order).map_err(conflict)
}

/// The figures to compare of a sales order or credit note. `lines` names its lines field.
pub(super) fn totals<'a>(sale: &'a Json, lines: &str, order: &Order) -> Sale<'a> {
    // Odoo's amounts are floats, so remove the representation error.
    let digits = Currency::from_code(&order.currency).map_or(2, Currency::minor_digits);
    let amount = |field| decimal(sale, field).map(|amount| amount.round_dp(digits).normalize());
    Sale {
        currency: linked_name(sale, "currency_id"),
        lines: sale
            .get(lines)
            .and_then(Json::as_array)
            .map_or(0, <[Json]>::len),
        untaxed: amount("amount_untaxed"),
        total: amount("amount_total"),
        is_draft: is_draft(sale),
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
