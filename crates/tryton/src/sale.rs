//! An order as a sale of Tryton's, and the comparison of the two. Pure: what Tryton knows was asked before. What cannot be
//! said in Tryton is refused by the number of its line, and nothing is dropped or rounded in silence.

use connector::Failure;
use connector::erp::comparison::{self, Sale};
use connector::erp::price::{leaves_taxes_to_the_erp, tax_rates, unit_price};
use connector::erp::tax;
use connector::erp::units::counts_pieces;
use connector::erp::words::{attributes, comment, each_line};
use model::json::Json;
use model::money::Currency;
use model::order::{LineKind, Order, OrderLine};
use model::time::from_rfc3339;
use rust_decimal::Decimal;

use super::catalogue::{Catalogue, Product, Unit};
use super::options::Options;
use super::{Shop, value};

/// What is asked of a sale.
pub(super) const FIELDS: &[&str] =
    &["web_id", "number", "state", "shipment_state", "currency.code", "untaxed_amount", "total_amount", "lines"];

/// Who buys, as Tryton's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Buyer {
    pub(super) party: i64,
    pub(super) invoice_address: i64,
    pub(super) shipment_address: i64,
}

/// What makes an order a sale.
#[derive(Clone, Copy)]
pub(super) struct Mapping<'a> {
    pub(super) order: &'a Order,
    pub(super) catalogue: &'a Catalogue,
    pub(super) options: &'a Options,
    pub(super) shop: &'a Shop,
}

impl Mapping<'_> {
    /// The sale that is to be made. `reference` is our permanent name, which Tryton keeps unique in the web shop; `placed` is
    /// when the order was written down, for one that does not say when it was placed.
    ///
    /// Each member of an order stands here, so that a new one does not compile before somebody has decided what Tryton gets of it.
    pub(super) fn sale(&self, reference: &str, placed: Option<&str>, buyer: &Buyer) -> Result<Json, Failure> {
        let Order {
            external_order_id,
            external_order_number,
            placed_at,
            // Who buys: the module `party`.
            customer_id: _,
            customer: _,
            channel: _,
            billing_address: _,
            shipping_address: _,
            // The currency, the lines, and what the sale is compared with.
            currency: _,
            items: _,
            prices_include_tax: _,
            totals: _,
            // What people read: `words::comment`.
            note: _,
            payment: _,
            // Not sent: lines are after discounts, and extensions are for who knows them.
            discounts: _,
            extensions: _,
        } = self.order;
        let currency = self.currency()?;
        let seen = external_order_number.as_deref().or(external_order_id.as_deref());
        let lines = self.lines()?;
        // The day in UTC: the shop's own day is not known any more.
        let day = placed_at.or_else(|| from_rfc3339(placed?)).map(|moment| moment.date());
        Ok(Json::object([
            ("company", value::integer(self.shop.company)),
            ("party", value::integer(buyer.party)),
            ("invoice_address", value::integer(buyer.invoice_address)),
            ("shipment_address", value::integer(buyer.shipment_address)),
            ("currency", value::integer(currency)),
            ("sale_date", day.map_or(Json::Null, value::date)),
            ("reference", Json::from(seen.unwrap_or(reference))),
            ("web_shop", value::integer(i64::from(self.options.web_shop))),
            ("web_id", Json::from(reference)),
            ("comment", value::optional(comment(self.order).as_deref())),
            ("lines", value::made(lines)),
        ]))
    }

    /// The currency of the sale.
    pub(super) fn currency(&self) -> Result<i64, Failure> {
        let unknown = || Failure::Refused(format!("the ERP does not know the currency {}", self.order.currency));
        self.catalogue.currency.ok_or_else(unknown)
    }

    /// The lines of the sale, one for each of the order's and in their order.
    pub(super) fn lines(&self) -> Result<Vec<Json>, Failure> {
        let (includes_tax, own_taxes) = (self.order.prices_include_tax, leaves_taxes_to_the_erp(self.order)?);
        let taxes = &tax::OfOrder::new(self.order, false, &self.catalogue.taxes, &self.options.sales.taxes);
        each_line(self.order, |line| One { mapping: self, line, includes_tax, own_taxes, taxes }.record())
    }
}

/// One line on its way.
struct One<'a, 'b> {
    mapping: &'a Mapping<'a>,
    line: &'a OrderLine,
    includes_tax: bool,
    own_taxes: bool,
    taxes: &'a tax::OfOrder<'b>,
}

impl One<'_, '_> {
    /// The line. Each member of a line stands here, for the same reason as those of an order.
    fn record(&self) -> Result<Json, Failure> {
        let OrderLine {
            kind,
            sku,
            name,
            qty,
            // The unit, the taxes, and the price of one unit.
            unit: _,
            taxes: _,
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            // The note of the line.
            attributes: _,
            // Not sent: Tryton has the lines in their order.
            line_id: _,
        } = self.line;
        let qty = qty.normalize();
        let product = self.product()?;
        let unit = self.unit(product)?;
        if let Some(unit) = unit.filter(|unit| qty.scale() > unit.digits) {
            return Err(refused(format!("{qty} has more decimals than the ERP's unit takes ({})", unit.digits)));
        }
        let price = self.price(product, unit)?;
        let named = name.as_deref().or(sku.as_deref()).unwrap_or(kind.as_str());
        Ok(Json::object([
            ("product", product.map_or(Json::Null, |product| value::integer(product.id))),
            // Goods have their own name in Tryton, in every language.
            (
                "description",
                if product.is_some() && *kind == LineKind::Product { Json::Null } else { Json::from(named) },
            ),
            ("quantity", value::number(qty)),
            ("unit", unit.map_or(Json::Null, |unit| value::integer(unit.id))),
            ("unit_price", value::amount(price)),
            ("taxes", value::linked(&self.taxes(product)?)),
            ("note", value::optional(attributes(self.line).as_deref())),
        ]))
    }

    fn product(&self) -> Result<Option<&Product>, Failure> {
        let Some(code) = self.mapping.options.sales.skus.code_of(self.line) else { return Ok(None) };
        match self.mapping.catalogue.products.get(code).map(Vec::as_slice) {
            Some([product]) => Ok(Some(product)),
            None | Some([]) => Err(refused(format!("unknown SKU {code}: the ERP has no product of this code"))),
            Some(several) => Err(refused(format!("the ERP has {} products of the code {code}", several.len()))),
        }
    }

    fn unit(&self, product: Option<&Product>) -> Result<Option<Unit>, Failure> {
        let code = self.line.unit.as_str();
        match self.mapping.catalogue.units.get(code).map(Vec::as_slice) {
            Some([unit]) => Ok(Some(*unit)),
            None | Some([]) if counts_pieces(code) => Ok(product.map(|product| product.unit)),
            None | Some([]) => {
                Err(refused(format!("the unit {code} has no unit in the ERP; name one with --unit {code}=ID")))
            }
            Some(_) => Err(refused(format!("the ERP has several units for {code}; name one with --unit {code}=ID"))),
        }
    }

    fn price(&self, product: Option<&Product>, unit: Option<Unit>) -> Result<Decimal, Failure> {
        let currency = Currency::from_code(&self.mapping.order.currency);
        let currency = currency.ok_or_else(|| refused("nobody knows the digits of its currency".to_owned()))?;
        let price = unit_price(self.line, self.line.qty, self.includes_tax, currency.minor_digits());
        match (price.map_err(|wrong| refused(wrong.to_string()))?, product) {
            (Some(price), _) => Ok(price),
            (None, Some(product)) => self.own_price(product, unit),
            (None, None) => Err(refused("it has neither a price nor a product that has one".to_owned())),
        }
    }

    /// The price that Tryton has for a product, for an order that tells none.
    fn own_price(&self, product: &Product, unit: Option<Unit>) -> Result<Decimal, Failure> {
        let (ours, theirs) = (&self.mapping.order.currency, &self.mapping.shop.currency);
        if ours != theirs {
            return Err(refused(format!("it has no price, and the ERP's price is in {theirs}")));
        }
        if self.includes_tax {
            return Err(refused("it has no price, and the ERP's price is without tax".to_owned()));
        }
        if unit.is_some_and(|unit| unit != product.unit) {
            return Err(refused("it has no price, and the ERP's price is for another unit".to_owned()));
        }
        product.price.ok_or_else(|| refused("it has no price, and the product has none in the ERP".to_owned()))
    }

    fn taxes(&self, product: Option<&Product>) -> Result<Vec<i64>, Failure> {
        if let Some(product) = product.filter(|_| self.own_taxes) {
            // Each line gets a copy of them.
            if product.taxes.as_ref().is_some_and(|taxes| taxes.len() > 50) {
                return Err(refused("its product has more than 50 taxes in the ERP".to_owned()));
            }
            let hidden = "the user of the key may not read the taxes of products; add the group Account to it";
            return product.taxes.clone().ok_or_else(|| Failure::Misconfigured(hidden.to_owned()));
        }
        let mut ids = Vec::new();
        for rate in tax_rates(self.line)? {
            match self.taxes.of_rate(rate)? {
                Some(tax) => ids.push(tax.id),
                None if rate.is_zero() => {}
                None => return Err(refused(format!("the ERP has no tax of {rate} % on sales"))),
            }
        }
        Ok(ids)
    }
}

fn refused(text: String) -> Failure {
    Failure::Refused(text)
}

/// Tryton's own name of a sale: its number, which it gets with the quotation; before that its id.
pub(super) fn name(sale: &Json) -> Option<String> {
    let number = sale.text("number").filter(|number| !number.is_empty()).map(str::to_owned);
    number.or_else(|| value::id(sale, &["id"]).map(|id| format!("id {id}")))
}

/// What a sale lacks of being the order, for a line for the rounding; an error says in what the two differ.
pub(super) fn rounding(sale: &Json, order: &Order) -> Result<Option<Decimal>, Failure> {
    let theirs = Sale {
        currency: value::at(sale, &["currency", "code"]).and_then(Json::as_text),
        lines: value::at(sale, &["lines"]).and_then(Json::as_array).map_or(0, <[Json]>::len),
        untaxed: value::decimal(sale, &["untaxed_amount"]),
        total: value::decimal(sale, &["total_amount"]),
        is_draft: super::state(sale) == "draft",
    };
    let told =
        |difference| Failure::Conflict(format!("the ERP's sale ({}) has {difference}", name(sale).unwrap_or_default()));
    comparison::rounding(&theirs, order).map_err(told)
}
