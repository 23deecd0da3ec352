//! An order as a shop sends it. The sender's figures are never changed.
//!
//! [`Order::parse`](crate::body::Body::parse) validates a request, and
//! [`Order::read`](crate::body::Body::read) loads a stored order without validation. Limits are
//! generous: 255 characters for names, 64 for codes, 15 digits before the point for amounts.

use rust_decimal::Decimal;

use crate::body::{
    CountryCode, CurrencyCode, FreeForm, Instant, List, PositiveDecimal, SignedDecimal, Text,
    UnitCode, UnsignedDecimal,
};
use crate::money::{Currency, sum};
use crate::token_enum;

pub mod diff;
pub mod id;
mod rules;
mod totals;

/// The maximum number of lines in an order.
pub const MAX_LINES: usize = 2_000;

/// Whether a unit code means pieces, which an ERP counts in the product's own unit.
#[must_use]
pub fn counts_pieces(code: &str) -> bool {
    ["C62", "H87", "EA"].contains(&code)
}

type Id = Text<1, 64>;
type Code = Text<0, 64>;
type Name = Text<0, 255>;
/// Narrower limits depend on the line's kind and the currency, and are cross-field rules.
type Amount = SignedDecimal<15, 6>;
type Quantity = PositiveDecimal<9, 6>;
/// A tax rate in percent.
type Rate = UnsignedDecimal<3, 6>;

crate::body! {
    /// An order as a shop submits it.
    #[rules(rules::check)]
    pub struct Order {
        /// The customer's ID in the shop. Required unless `customer` is given.
        customer_id: Option<Id>,
        /// The customer. Required unless `customerId` is given.
        customer: Option<Customer>,
        /// The currency of all amounts (ISO 4217). Case-insensitive; returned in upper case.
        currency: CurrencyCode,
        /// The order lines. The service never reorders or merges them.
        items: List<OrderLine, 1, MAX_LINES>,
        /// Whether each line's `unitPrice` and `total` include tax.
        prices_include_tax: bool = false,
        /// The totals as calculated by the shop. The service never recalculates them. If every line
        /// has a price, it checks that the totals match the lines and their taxes. If the order has
        /// no tax data, `gross` may exceed the sum of the net prices.
        totals: Option<Totals>,
        /// The discounts, for information only. The line totals already include them.
        discounts: List<Discount, 0, 1_000>,
        /// The billing address.
        billing_address: Option<Address>,
        /// The shipping address.
        shipping_address: Option<Address>,
        /// How the customer pays.
        payment: Option<OrderPayment>,
        /// The shop or sales channel within the tenant, such as `woocommerce/sk-eshop`.
        channel: Option<Id>,
        /// The shop's internal order ID. Permanently unique per tenant and channel.
        external_order_id: Option<Id>,
        /// The customer-facing order number.
        external_order_number: Option<Id>,
        /// When the customer placed the order.
        placed_at: Option<Instant>,
        /// A note from the customer. Any markup is treated as plain text.
        note: Option<Text<0, 5_000>>,
        /// Custom data, stored as sent.
        extensions: Option<FreeForm<{ 16 * 1024 }>>,
    }

    /// The customer of an order.
    pub struct Customer {
        /// Whether the customer checked out as a guest.
        guest: Option<bool>,
        /// The full name, if the shop doesn't split it into first and last name.
        name: Option<Name>,
        /// The given name.
        first_name: Option<Name>,
        /// The family name.
        last_name: Option<Name>,
        /// The email address.
        email: Option<Text<0, 320>>,
        /// The phone number.
        phone: Option<Code>,
        /// The language for emails to the customer, such as `sk-SK`.
        locale: Option<Code>,
        /// The company, for a business order.
        business: Option<Business>,
    }

    /// A business customer.
    pub struct Business {
        /// The registered name.
        name: Option<Name>,
        /// The company registration number. Leading zeros are kept.
        registration_number: Option<Code>,
        /// The tax number. Its checksum isn't validated.
        tax_number: Option<Code>,
        /// The VAT number, including the country prefix. Its checksum isn't validated.
        vat_number: Option<Code>,
    }

    /// An order line. It is identified by its `lineId`, not by its SKU.
    pub struct OrderLine {
        /// The line's ID in the shop. Must be unique within the order.
        line_id: Option<Id>,
        /// The `lineId` of the parent line, such as a bundle. If a free line has the same `sku` as
        /// its parent, the service treats both lines as the same product and ships only the parent.
        parent_line_id: Option<Id>,
        /// The kind of line.
        kind: LineKind = "product",
        /// The stock keeping unit. Several lines can have the same SKU. A product line needs either
        /// `sku` or `name`.
        sku: Option<Text<1, 255>>,
        /// An ID that distinguishes product variants with the same SKU, such as different sizes. It
        /// must be unique across all of the tenant's shops, for example `woocommerce/sk#231`. If
        /// you map this line to an ERP product, the mapping applies only to this variant.
        variant_id: Option<Text<1, 200>>,
        /// The name shown to the customer.
        name: Option<Text<0, 500>>,
        /// The quantity, with up to 9 digits before the decimal point and 6 after it.
        qty: Quantity,
        /// The unit of `qty`: a UN/ECE code, such as C62 (piece) or KGM.
        unit: UnitCode = "C62",
        /// The quantity that `unitPrice` refers to.
        price_base_qty: Quantity = 1,
        /// The price of `priceBaseQty` units.
        unit_price: Option<Amount>,
        /// The line total after discounts.
        total: Option<Amount>,
        /// The taxes on the line.
        taxes: List<Tax, 0, 50>,
        /// Options that the customer chose for this line, such as an engraving.
        attributes: List<Attribute, 0, 50>,
    }

    /// A tax on a line.
    pub struct Tax {
        /// The tax rate, as a percentage: 23 means 23%.
        rate: Option<Rate>,
        /// The amount of tax on the line.
        amount: Option<Amount>,
        /// The tax category, such as a UN/ECE 5305 code.
        category: Option<Code>,
        /// The shop's ID for the tax of a state, county or city, which the percentage alone doesn't
        /// identify. It must be unique across all of the tenant's shops, for example `web#7`.
        rate_id: Option<Text<1, 200>>,
        /// The shop's name for the tax with this `rateId`, such as `Albany County`.
        label: Option<Name>,
        /// The state or province in which the tax with this `rateId` is owed, such as `NY`.
        region: Option<Name>,
    }

    /// An option that the customer chose for a line.
    pub struct Attribute {
        /// The attribute's name.
        name: Text<1, 255>,
        /// The attribute's value.
        value: Text<0, 5_000>,
    }

    /// The sender's totals.
    pub struct Totals {
        /// The total excluding tax.
        net: Option<Amount>,
        /// The total tax.
        tax: Option<Amount>,
        /// The total that the customer pays.
        gross: Option<Amount>,
        /// The rounding adjustment included in `gross`. Treated as 0 if omitted.
        rounding: Option<Amount>,
    }

    /// A discount, for information.
    pub struct Discount {
        /// The coupon code.
        code: Option<Name>,
        /// The shop's name for the kind of discount.
        kind: Option<Code>,
        /// The discount, including tax if `pricesIncludeTax` is set.
        amount: Option<Amount>,
        /// The tax on the discount.
        tax_amount: Option<Amount>,
        /// The `lineId` of each discounted line. An order's discounts can list at most 20,000 in
        /// total.
        applies_to: List<Id, 0, MAX_LINES>,
    }

    /// A postal address.
    pub struct Address {
        /// The given name.
        first_name: Option<Name>,
        /// The family name.
        last_name: Option<Name>,
        /// The company name.
        company: Option<Name>,
        /// The street address, in one to four lines.
        lines: List<Name, 0, 4>,
        /// The city.
        city: Option<Name>,
        /// The postal code. Leading zeros and spaces are kept.
        postal_code: Option<Code>,
        /// The state, province or county.
        region: Option<Name>,
        /// The two-letter country code (ISO 3166-1 alpha-2).
        country: Option<CountryCode>,
        /// The carrier's ID for the pickup point.
        pickup_point_id: Option<Code>,
        /// The phone number for the carrier to use at this address. Defaults to the customer's
        /// phone number.
        phone: Option<Code>,
    }

    /// How the customer pays.
    pub struct OrderPayment {
        /// The shop's name for the payment method, such as `cod`.
        method: Option<Name>,
        /// The shop's payment status, such as `pending`.
        status: Option<Code>,
        /// The payment provider's reference.
        reference: Option<Name>,
        /// The payment amount.
        amount: Option<Amount>,
        /// Whether to hold the goods until the order is paid. The ERP receives the order
        /// immediately as a quotation, which is confirmed once payments cover the total.
        hold_until_paid: Option<bool>,
    }
}

impl Order {
    /// Whether the goods wait for the payment. An order that costs nothing never gets one.
    #[must_use]
    pub fn waits_for_payment(&self) -> bool {
        self.payment
            .as_ref()
            .is_some_and(|payment| payment.hold_until_paid == Some(true))
            && self.gross() != Some(Decimal::ZERO)
    }

    /// The sales channel; `""` when the order names none, as in the permanent identity (tenant,
    /// channel, external id).
    #[must_use]
    pub fn channel_or_empty(&self) -> &str {
        self.channel.as_deref().unwrap_or_default()
    }

    /// The total to pay, if the shop sent it.
    #[must_use]
    pub fn gross(&self) -> Option<Decimal> {
        self.totals.as_ref()?.gross
    }

    /// The line with this `lineId`.
    #[must_use]
    pub fn line(&self, line_id: &str) -> Option<&OrderLine> {
        self.items
            .iter()
            .find(|line| line.line_id.as_deref() == Some(line_id))
    }

    /// Whether a line only repeats the product of its parent line, and so ships nothing.
    ///
    /// Some shops list two hoodies as a line with the price, and a free child line with the same SKU
    /// for the chosen size. The customer has bought two hoodies, and not four.
    #[must_use]
    pub fn repeats_parent(&self, line: &OrderLine) -> bool {
        let Some(parent_id) = &line.parent_line_id else {
            return false;
        };
        let is_free = line
            .total
            .or(line.unit_price)
            .is_none_or(|price| price.is_zero());
        if !is_free || line.sku.is_none() {
            return false;
        }
        let Some(parent) = self.line(parent_id) else {
            return false;
        };

        let are_products = line.kind == LineKind::Product && parent.kind == LineKind::Product;
        let is_other_variant = line.variant_id.is_some()
            && parent.variant_id.is_some()
            && line.variant_id != parent.variant_id;

        are_products && line.sku == parent.sku && !is_other_variant
    }

    /// The quantity that a line adds to the order's goods: its `qty`, or zero if the line only
    /// [repeats its parent](Order::repeats_parent).
    #[must_use]
    pub fn ordered_qty(&self, line: &OrderLine) -> Decimal {
        if self.repeats_parent(line) {
            return Decimal::ZERO;
        }
        line.qty
    }

    /// The digits after the point of its amounts.
    #[must_use]
    pub fn minor_digits(&self) -> u32 {
        Currency::from_code(&self.currency).map_or(2, Currency::minor_digits)
    }

    /// The smallest amount of its currency, such as 0.01 EUR.
    #[must_use]
    pub fn minor_unit(&self) -> Decimal {
        Decimal::new(1, self.minor_digits())
    }

    /// What the customer pays for a quantity of a line, including tax. `None` without a price.
    #[must_use]
    pub fn price_of(&self, line: &OrderLine, qty: Decimal) -> Option<Decimal> {
        let total = line.total.or_else(|| {
            line.unit_price?
                .checked_mul(line.qty)?
                .checked_div(line.price_base_qty)
        })?;
        let amount_of = |tax: &Tax| {
            tax.amount
                .or_else(|| total.checked_mul(tax.rate? / Decimal::ONE_HUNDRED))
        };
        let on_top = if self.prices_include_tax {
            Decimal::ZERO
        } else {
            sum(line.taxes.iter().map(amount_of))?
        };
        let price = total
            .checked_add(on_top)?
            .checked_mul(qty)?
            .checked_div(line.qty)?;
        // No payment has more than 15 digits, and a sum of higher prices could overflow.
        (price.abs() < Decimal::from(10_u64.pow(15))).then(|| price.round_dp(self.minor_digits()))
    }
}

token_enum! {
    /// The kind of an order line.
    pub enum LineKind {
        /// Goods or a service.
        Product = "product",
        /// Shipping costs.
        Shipping = "shipping",
        /// Any other fee, such as for cash on delivery.
        Fee = "fee",
        /// A reduction of the price.
        Discount = "discount",
        /// A redeemed gift card.
        GiftCard = "gift_card",
        /// A deposit, such as on bottles.
        Deposit = "deposit",
        /// Cash rounding of the total.
        Rounding = "rounding",
    }
}

impl LineKind {
    /// Whether the line's price, total and taxes may be negative.
    #[must_use]
    pub fn may_be_negative(self) -> bool {
        match self {
            LineKind::Discount | LineKind::GiftCard | LineKind::Rounding => true,
            LineKind::Product | LineKind::Shipping | LineKind::Fee | LineKind::Deposit => false,
        }
    }
}

#[cfg(test)]
mod tests;
