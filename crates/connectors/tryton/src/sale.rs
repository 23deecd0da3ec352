//! Maps an order to a sale, and compares the two. No I/O.
//!
//! A line that Tryton cannot represent is rejected with its number, never dropped or rounded.

use connector::Failure;
use connector::erp::comparison::{self, Sale};
use connector::erp::price::{leaves_taxes_to_the_erp, unit_price};
use connector::erp::tax;
use connector::erp::text::{attributes, comment, each_line, non_blank};
use connector::erp::units::counts_pieces;
use model::json::Json;
use model::money::Currency;
use model::order::{Address, LineKind, Order, OrderLine};
use model::time::Timestamp;
use rust_decimal::Decimal;

use super::catalogue::{Catalogue, Product, Unit};
use super::options::Options;
use super::{Shop, value};

/// The fields to fetch of a sale.
pub(super) const FIELDS: &[&str] = &[
    "web_id",
    "number",
    "state",
    "shipment_state",
    "currency.code",
    "untaxed_amount",
    "total_amount",
    "lines",
];

/// The ids of an order's party and addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Buyer {
    pub(super) party: i64,
    pub(super) invoice_address: i64,
    pub(super) shipment_address: i64,
}

/// An order with the master data needed to map it.
#[derive(Clone, Copy)]
pub(super) struct Mapping<'a> {
    pub(super) order: &'a Order,
    pub(super) catalogue: &'a Catalogue,
    pub(super) options: &'a Options,
    pub(super) shop: &'a Shop,
}

impl Mapping<'_> {
    /// The record of the sale. `placed` is the fallback for an order without `placedAt`.
    ///
    /// The order is destructured exhaustively, so that a new field forces a decision here.
    pub(super) fn sale(
        &self,
        reference: &str,
        placed: Option<Timestamp>,
        buyer: &Buyer,
    ) -> Result<Json, Failure> {
        let Order {
            external_order_id,
            external_order_number,
            placed_at,
            // Mapped in `party`.
            customer_id: _,
            customer: _,
            channel: _,
            billing_address: _,
            shipping_address: _,
            // Used for the currency, the lines and the comparison.
            currency: _,
            items: _,
            prices_include_tax: _,
            totals: _,
            // Mapped by `text::comment`.
            note: _,
            payment: _,
            // Not sent: line totals are already discounted, and extensions are opaque.
            discounts: _,
            extensions: _,
        } = self.order;
        let currency = self.currency()?;
        let seen = external_order_number
            .as_deref()
            .or(external_order_id.as_deref());
        let lines = self.lines()?;
        let day = placed_at
            .or(placed)
            .map(|moment| self.options.sales.day(moment));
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
            (
                "comment",
                value::optional(comment_of(self.order).as_deref()),
            ),
            ("lines", value::create(lines)),
        ]))
    }

    /// The id of the sale's currency.
    pub(super) fn currency(&self) -> Result<i64, Failure> {
        let unknown = || {
            Failure::Rejected(format!(
                "the ERP does not know the currency {}",
                self.order.currency
            ))
        };
        self.catalogue.currency.ok_or_else(unknown)
    }

    /// One sale line per order line, in order.
    pub(super) fn lines(&self) -> Result<Vec<Json>, Failure> {
        let includes_tax = self.order.prices_include_tax;
        let own_taxes = leaves_taxes_to_the_erp(self.order)?;
        let sales = &self.options.sales;
        let taxes = &tax::TaxResolver::new(self.order, &self.catalogue.taxes, &sales.taxes)
            .after(&sales.first_regions);
        each_line(self.order, |line| {
            LineMapping {
                mapping: self,
                line,
                includes_tax,
                own_taxes,
                taxes,
            }
            .record()
        })
    }
}

/// The sale's comment, with the telephone numbers of its addresses. They belong to this order,
/// whereas a party's addresses are shared by all its orders, and never changed.
fn comment_of(order: &Order) -> Option<String> {
    let phone = |kind: &str, address: Option<&Address>| {
        let number = non_blank(address?.phone.as_deref()?)?;
        Some(format!("Phone at the {kind} address: {number}"))
    };

    let parts = [
        comment(order),
        phone("shipping", order.shipping_address.as_ref()),
        phone("billing", order.billing_address.as_ref()),
    ];
    parts
        .into_iter()
        .flatten()
        .reduce(|text, more| format!("{text}\n{more}"))
}

/// The mapping of one line.
struct LineMapping<'a, 'b> {
    mapping: &'a Mapping<'a>,
    line: &'a OrderLine,
    includes_tax: bool,
    own_taxes: bool,
    taxes: &'a tax::TaxResolver<'b>,
}

impl LineMapping<'_, '_> {
    /// The record of the line, destructured exhaustively.
    fn record(&self) -> Result<Json, Failure> {
        let OrderLine {
            kind,
            sku,
            name,
            // Used for the quantity, the unit, the taxes and the unit price.
            qty: _,
            unit: _,
            taxes: _,
            price_base_qty: _,
            unit_price: _,
            total: _,
            parent_line_id: _,
            // Selects the product.
            variant_id: _,
            // Becomes the line's note.
            attributes: _,
            // Not sent: Tryton keeps the order of the lines.
            line_id: _,
        } = self.line;
        let qty = self.mapping.order.ordered_qty(self.line).normalize();
        let product = self.product()?;
        let unit = self.unit(product)?;
        if let Some(unit) = unit.filter(|unit| qty.scale() > unit.digits) {
            return Err(rejected(format!(
                "{qty} has more decimals than the ERP's unit allows ({})",
                unit.digits
            )));
        }
        let price = self.price(product, unit)?;
        let named = name.as_deref().or(sku.as_deref()).unwrap_or(kind.as_str());
        Ok(Json::object([
            (
                "product",
                product.map_or(Json::Null, |product| value::integer(product.id)),
            ),
            // Products have their own translated name in Tryton.
            (
                "description",
                if product.is_some() && *kind == LineKind::Product {
                    Json::Null
                } else {
                    Json::from(named)
                },
            ),
            ("quantity", value::number(qty)),
            (
                "unit",
                unit.map_or(Json::Null, |unit| value::integer(unit.id)),
            ),
            ("unit_price", value::amount(price)),
            ("taxes", value::linked(&self.taxes(product)?)),
            ("note", value::optional(attributes(self.line).as_deref())),
        ]))
    }

    fn product(&self) -> Result<Option<&Product>, Failure> {
        let Some(code) = self.mapping.options.sales.skus.code_to_enter(self.line)? else {
            return Ok(None);
        };
        let detail = match self.mapping.catalogue.products.get(code).map(Vec::as_slice) {
            Some([product]) => return Ok(Some(product)),
            None | Some([]) => format!("unknown SKU {code}: the ERP has no product with this code"),
            Some(several) => format!(
                "the ERP has {} products with the code {code}",
                several.len()
            ),
        };
        Err(Failure::no_product(self.line, detail))
    }

    fn unit(&self, product: Option<&Product>) -> Result<Option<Unit>, Failure> {
        let code = self.line.unit.as_str();
        match self.mapping.catalogue.units.get(code).map(Vec::as_slice) {
            Some([unit]) => Ok(Some(*unit)),
            None | Some([]) if counts_pieces(code) => Ok(product.map(|product| product.unit)),
            None | Some([]) => Err(rejected(format!(
                "the unit {code} has no unit in the ERP; choose one with --unit {code}=ID"
            ))),
            Some(_) => Err(rejected(format!(
                "the ERP has several units for {code}; choose one with --unit {code}=ID"
            ))),
        }
    }

    fn price(&self, product: Option<&Product>, unit: Option<Unit>) -> Result<Decimal, Failure> {
        let currency = Currency::from_code(&self.mapping.order.currency);
        let currency =
            currency.ok_or_else(|| rejected("its currency's minor unit is unknown".to_owned()))?;
        let price = unit_price(
            self.line,
            self.line.qty,
            self.includes_tax,
            currency.minor_digits(),
        );
        match (price.map_err(|wrong| rejected(wrong.to_string()))?, product) {
            (Some(price), _) => Ok(price),
            (None, Some(product)) => self.own_price(product, unit),
            (None, None) => Err(rejected(
                "it has neither a price nor a product that has one".to_owned(),
            )),
        }
    }

    /// Tryton's list price, for a line without a price.
    fn own_price(&self, product: &Product, unit: Option<Unit>) -> Result<Decimal, Failure> {
        let ours = &self.mapping.order.currency;
        let theirs = &self.mapping.shop.currency;
        if ours != theirs {
            return Err(rejected(format!(
                "it has no price, and the ERP's price is in {theirs}"
            )));
        }
        if self.includes_tax {
            return Err(rejected(
                "it has no price, and the ERP's price is without tax".to_owned(),
            ));
        }
        if unit.is_some_and(|unit| unit != product.unit) {
            return Err(rejected(
                "it has no price, and the ERP's price is for another unit".to_owned(),
            ));
        }
        product.price.ok_or_else(|| {
            rejected("it has no price, and the product has none in the ERP".to_owned())
        })
    }

    fn taxes(&self, product: Option<&Product>) -> Result<Vec<i64>, Failure> {
        if self.own_taxes
            && let Some(product) = product
        {
            // Bounds the request, since every line gets a copy.
            if product.taxes.as_ref().is_some_and(|taxes| taxes.len() > 50) {
                return Err(rejected(
                    "its product has more than 50 taxes in the ERP".to_owned(),
                ));
            }
            let hidden =
                "the API user may not read the taxes of products; add the group Account to it";
            return product
                .taxes
                .clone()
                .ok_or_else(|| Failure::Misconfigured(hidden.to_owned()));
        }
        Ok(self
            .taxes
            .of_line(self.line)?
            .iter()
            .map(|tax| tax.id)
            .collect())
    }
}

fn rejected(text: String) -> Failure {
    Failure::Rejected(text)
}

/// The sale's number, which it gets when quoted, or else its id.
pub(super) fn name(sale: &Json) -> Option<String> {
    let number = sale
        .text("number")
        .filter(|number| !number.is_empty())
        .map(str::to_owned);
    number.or_else(|| value::id(sale, &["id"]).map(|id| format!("id {id}")))
}

/// The rounding difference between the sale and the order. Fails on any other difference.
pub(super) fn rounding(sale: &Json, order: &Order) -> Result<Option<Decimal>, Failure> {
    let theirs = Sale {
        currency: value::at(sale, &["currency", "code"]).and_then(Json::as_text),
        lines: value::at(sale, &["lines"])
            .and_then(Json::as_array)
            .map_or(0, <[Json]>::len),
        untaxed: value::decimal(sale, &["untaxed_amount"]),
        total: value::decimal(sale, &["total_amount"]),
        is_draft: super::state(sale) == "draft",
    };
    let result = |difference| {
        Failure::Conflict(format!(
            "the ERP's sales order ({}) has {difference}",
            name(sale).unwrap_or_default()
        ))
    };
    comparison::rounding(&theirs, order).map_err(result)
}
