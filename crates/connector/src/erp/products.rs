//! The products that an operator has an ERP create: those of a shop, and the services for lines
//! such as shipping.

use std::collections::BTreeSet;

use model::money::Currency;
use model::order::LineKind;
use rust_decimal::{Decimal, RoundingStrategy};

use super::tax::Tax;
use crate::price_sync::{PriceBasis, PriceSettings};

/// The digits of a computed net price beyond those of its currency. 9.99 gross at 19 % is 8.395
/// net. Rounded to 8.39, the customer would pay 9.98.
pub const EXTRA_NET_DIGITS: u32 = 2;

/// Why the ERP still lacks a code after [`create_products`](super::Gateway::create_products).
pub const RENAMED: &str =
    "it was created before, and has another code in the ERP now; restore that code, or map the SKU";

/// How the ERP handles a product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProductKind {
    /// Nothing ships.
    Service,
    /// It ships, and nobody counts it.
    Goods,
    /// It ships, and its stock is tracked.
    StockedGoods,
}

impl ProductKind {
    /// What operators call it.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            ProductKind::Service => "service",
            ProductKind::Goods => "goods",
            ProductKind::StockedGoods => "tracked goods",
        }
    }
}

/// The tax that a shop charges on a product where the shop is based.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HomeTax {
    /// The product isn't taxable.
    NotTaxable,
    /// In percent.
    Rate(Decimal),
    /// The shop has no single rate for it, as with regional taxes.
    Unknown,
}

/// A shop's product that needs one in the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShopProduct {
    /// Its SKU.
    pub code: String,
    /// What the shop calls it.
    pub name: String,
    /// Whether it ships, and whether the shop counts it.
    pub kind: ProductKind,
    /// Its price outside a sale.
    pub price: Option<Decimal>,
    /// What that price means.
    pub settings: PriceSettings,
    /// Its tax.
    pub tax: HomeTax,
}

impl ShopProduct {
    /// Its price in an ERP that has this currency and gives it this tax, such that the price sync
    /// arrives at the shop's price again. Zero if the shop has no price in that currency.
    #[must_use]
    pub fn price_with(&self, tax: Option<&Tax>, currency: Currency) -> Decimal {
        if self.settings.currency != currency {
            return Decimal::ZERO;
        }

        let price = self.price.unwrap_or_default();
        let Some(tax) = tax else { return price };
        let factor = Decimal::ONE + tax.rate / Decimal::ONE_HUNDRED;

        match (self.settings.basis, tax.included) {
            (PriceBasis::Net, true) => price.checked_mul(factor).unwrap_or_default(),
            (PriceBasis::Gross, false) => {
                let net = price.checked_div(factor).unwrap_or_default();
                let digits = currency.minor_digits() + EXTRA_NET_DIGITS;
                net.round_dp_with_strategy(digits, RoundingStrategy::MidpointAwayFromZero)
            }
            _ => price,
        }
    }
}

/// What an operator wants the ERP to have.
#[derive(Clone, Copy, Debug)]
pub struct ProductRequest<'a> {
    /// The shop's products, each code once.
    pub products: &'a [ShopProduct],
    /// Whether it also needs the services for shipping, fees, discounts and rounding.
    pub includes_other_lines: bool,
}

/// A product that the ERP lacks, as it would be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewProduct {
    /// The code by which orders find it.
    pub code: String,
    /// Its name.
    pub name: String,
    /// Whether it ships, and whether its stock is tracked.
    pub kind: ProductKind,
    /// Its sales price, which includes `tax` if the ERP's prices do.
    pub price: Decimal,
    /// The ERP's currency.
    pub currency: Currency,
    /// Its sales tax.
    pub tax: Option<Tax>,
    /// The id and the name of its income account. `None` leaves the choice to the ERP.
    pub account: Option<(i64, String)>,
}

impl NewProduct {
    /// Its price, its tax and its account, such as `12.00 EUR including tax '19%'`.
    #[must_use]
    pub fn terms(&self) -> String {
        let price = self.currency.format_amount(self.price);
        let tax = match &self.tax {
            Some(tax) if tax.included => format!("including tax '{}'", tax.name),
            Some(tax) => format!("plus tax '{}'", tax.name),
            None => "without a tax".to_owned(),
        };
        let account = self.account.as_ref();
        let account = account.map_or_default(|(_, name)| format!(", booked to '{name}'"));
        format!("{price} {tax}{account}")
    }
}

/// The value that an option such as `--shipping-sku` lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineOption {
    /// The lines that the option is for.
    pub kind: LineKind,
    /// The tax rate of those lines, unless it's for all of them.
    pub rate: Option<Decimal>,
    /// The code of their product.
    pub code: String,
}

/// What it takes to meet a [`ProductRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProductPlan {
    /// The products to create.
    pub new: Vec<NewProduct>,
    /// The options to set once those exist.
    pub options: Vec<LineOption>,
    /// How many of the requested products the ERP has.
    pub existing: usize,
    /// The codes of those that an earlier request has created. Its response may have been lost.
    pub created_before: BTreeSet<String>,
    /// The kinds of line other than goods, each with the code of its general product.
    pub line_codes: Vec<(LineKind, String)>,
    /// The codes that can't be created, each with the reason and the remedy.
    pub skipped: Vec<(String, String)>,
}

impl ProductPlan {
    /// Whether the service creates the product with this code, or has done so. Only such a product
    /// is a reason to resend an order: whoever has created another may have entered the order too.
    #[must_use]
    pub fn provides(&self, code: &str) -> bool {
        self.created_before.contains(code) || self.new.iter().any(|new| new.code == code)
    }
}
