//! The orders that an ERP holds, for reconciliation.

use rust_decimal::Decimal;

/// One page of our orders in the ERP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listing {
    /// This kind of ERP cannot list orders. Single lookups may still work.
    CannotList,
    /// A page, in a stable order.
    Page {
        /// The orders of the page.
        orders: Vec<Listed>,
        /// The cursor of the next page, or `None` after the last.
        next: Option<String>,
    },
}

/// An order in the ERP. Fields that the ERP does not report are `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The order's reference.
    pub reference: String,
    /// The ERP's order number.
    pub erp_reference: Option<String>,
    /// ISO 4217, upper case.
    pub currency: Option<String>,
    /// The total, including tax.
    pub total: Option<Decimal>,
    /// Whether it is cancelled in the ERP.
    pub cancelled: bool,
}
