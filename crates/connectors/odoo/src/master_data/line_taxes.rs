//! The taxes of an order's lines. No I/O.
//!
//! A French chart has "20% G" for goods and "20% S" for services, and only the product tells them
//! apart. So a line gets its product's own tax, as the order's fiscal position maps it. That position
//! is the one of the `--tax` that applies, or else the one that Odoo applies by itself.
//!
//! The rate alone proves nothing about the result: Odoo passes a tax through a position that doesn't
//! map it, and France's 20 % is not Austria's. So the tax must also belong to the position. Otherwise
//! the line gets [the tax of its rate](TaxResolver).

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::tax::{SingleRate, Tax, TaxResolver};
use ledger::tax::{charged_country, is_tax_free};
use model::order::{LineKind, Order, OrderLine};

use super::catalogue::Catalogue;
use super::fiscal_position::Position;
use super::products::Products;
use crate::options::Options;

/// Finds the taxes for the lines of one order.
pub(crate) struct LineTaxes<'a> {
    order: &'a Order,
    catalogue: &'a Catalogue,
    options: &'a Options,
    by_rate: TaxResolver<'a>,
    is_tax_free: bool,
    products: Option<&'a Products>,
    /// The ids of the taxes that the order's goods have in Odoo.
    of_goods: BTreeSet<i64>,
}

impl<'a> LineTaxes<'a> {
    pub(crate) fn new(order: &'a Order, catalogue: &'a Catalogue, options: &'a Options) -> Self {
        let mut by_rate = TaxResolver::new(order, &catalogue.taxes, &options.sales.taxes)
            .after(&options.sales.first_regions)
            .charged_in(charged_country(order, catalogue.home.as_deref()));
        if options.seller_charges_no_tax {
            by_rate = by_rate.without_required_reason();
        }

        LineTaxes {
            order,
            catalogue,
            options,
            by_rate,
            is_tax_free: is_tax_free(order),
            products: None,
            of_goods: BTreeSet::new(),
        }
    }

    /// Lets [`LineTaxes::of_line`] know the products.
    pub(crate) fn with_products(mut self, products: &'a Products) -> Self {
        self.products = Some(products);

        let goods = self.order.items.iter();
        let goods = goods.filter(|line| line.kind == LineKind::Product);
        self.of_goods = goods.flat_map(|line| self.own(line)).copied().collect();
        self
    }

    pub(crate) fn of_line(&self, line: &OrderLine) -> Result<Vec<&'a Tax>, Failure> {
        self.of_product(line, self.own(line))
    }

    /// The taxes of a line whose product has the taxes `own` in Odoo.
    pub(crate) fn of_product(
        &self,
        line: &OrderLine,
        own: &[i64],
    ) -> Result<Vec<&'a Tax>, Failure> {
        let by_rate = self.by_rate.of_line(line);
        let Some(wanted) = self.by_rate.single_rate(line) else {
            return by_rate;
        };
        if self.options.seller_charges_no_tax && wanted.chosen.is_none() {
            return by_rate;
        }

        let otherwise = by_rate
            .as_ref()
            .ok()
            .and_then(|taxes| taxes.first().copied());

        // Odoo 20's French chart puts its position for all EU consumers before those of the One Stop
        // Shop, and so detects the seller's own tax for Austria.
        let is_of_destination = !self.catalogue.is_at_home
            && wanted.chosen.is_none()
            && otherwise.is_some_and(|tax| tax.is_for_destination);
        let fitting = |own: &mut dyn Iterator<Item = &i64>| {
            let mut taxes: Vec<&Tax> = own
                .flat_map(|id| mapped(self.catalogue, *id, wanted, self.is_tax_free))
                .filter(|tax| self.has_price_mode(tax, otherwise))
                .filter(|tax| tax.is_for_destination || !is_of_destination)
                .collect();
            taxes.sort_by_key(|tax| tax.id);
            taxes.dedup();
            (taxes.len() == 1).then_some(taxes)
        };

        // Shipping, fees and discounts follow the goods, if those have one tax of their rate.
        let follows_goods = matches!(
            line.kind,
            LineKind::Shipping | LineKind::Fee | LineKind::Discount
        ) && (self.is_tax_free || !wanted.rate.is_zero());
        fitting(&mut self.of_goods.iter().filter(|_| follows_goods))
            .or_else(|| fitting(&mut own.iter()))
            .map_or(by_rate, Ok)
    }

    /// The ids of the taxes that a line's product has in Odoo.
    fn own(&self, line: &OrderLine) -> &'a [i64] {
        let code = self.options.sales.skus.code_of(line);
        let products = code.and_then(|code| self.products?.get(code));
        match products.map(Vec::as_slice) {
            Some([product]) => &product.taxes,
            _ => &[],
        }
    }

    /// Whether prices include a tax as they would include the one that the line has `otherwise`.
    /// Net lines don't reveal the shop's mode, because WooCommerce reports no others.
    fn has_price_mode(&self, tax: &Tax, otherwise: Option<&Tax>) -> bool {
        if tax.rate.is_zero() {
            return true;
        }
        if let Some(otherwise) = otherwise {
            return tax.included == otherwise.included;
        }

        let mut all = self.catalogue.taxes.iter();
        let has_included_one = all.any(|other| other.included && other.rate == tax.rate);
        tax.included || !self.order.prices_include_tax || !has_included_one
    }
}

/// What a product's tax becomes on a line with the `wanted` rate, as far as that fits the line.
pub(crate) fn mapped<'a>(
    catalogue: &'a Catalogue,
    own: i64,
    wanted: SingleRate<'_>,
    is_order_tax_free: bool,
) -> Vec<&'a Tax> {
    let Some(own) = catalogue.tax(own) else {
        return Vec::new();
    };
    // Free shipping in a taxed order is no export.
    if wanted.rate.is_zero() && !own.rate.is_zero() && !is_order_tax_free {
        return Vec::new();
    }

    let position = position(catalogue, wanted);
    let mut taxes = position.map_or_default(|position| catalogue.replacements(own, position));
    if taxes.is_empty() && (own.rate.is_zero() || belongs(catalogue, own, position, wanted)) {
        taxes.push(own);
    }

    // A chart may replace a tax for goods with one for services. And every new product gets the
    // standard tax, so that outweighs a choice only if the choice is for the other kind.
    taxes.retain(|tax| {
        let yields_to = |chosen| {
            Some(own.id) == catalogue.standard_tax && !catalogue.differ_in_scope(tax, chosen)
        };
        tax.rates() == [wanted.rate]
            && !catalogue.differ_in_scope(tax, own)
            && !wanted.chosen.is_some_and(yields_to)
    });
    taxes
}

fn position<'a>(catalogue: &'a Catalogue, wanted: SingleRate<'_>) -> Option<&'a Position> {
    if let Some(chosen) = wanted.chosen {
        return catalogue.positions.of_taxes(&[chosen.id].into());
    }

    // A buyer who has paid tax counts as a consumer. And a position for everybody would turn a
    // supply within the EU into an export.
    let automatic = catalogue.at_destination.automatic(wanted.is_intra_eu);
    automatic.filter(|position| position.needs_vat_number == wanted.is_intra_eu)
}

/// Whether a tax is one of the position's. A tax that no position has is a domestic one.
fn belongs(
    catalogue: &Catalogue,
    tax: &Tax,
    position: Option<&Position>,
    wanted: SingleRate<'_>,
) -> bool {
    let has_no_position = |tax: &Tax| catalogue.positions.lack(tax.id);

    position.is_some_and(|position| position.taxes.contains(&tax.id))
        || (catalogue.is_at_home
            && has_no_position(tax)
            && wanted.chosen.is_none_or(has_no_position))
}
