//! The states of an order.

use connector::shop;

use crate::text_enum;

text_enum! {
    /// The state of an order.
    pub enum Status {
        /// Stored, and on its way to the ERP.
        Accepted = "accepted",
        /// The ERP has it.
        Confirmed = "confirmed",
        /// Rejected by the ERP, or abandoned by an operator.
        Rejected = "rejected",
        /// A cancellation is on its way to the ERP.
        Cancelling = "cancelling",
        /// Not to be delivered, unless it is reopened.
        Cancelled = "cancelled",
    }
}

text_enum! {
    /// How much of an order has left the warehouse.
    pub enum Fulfilment {
        /// Nothing has shipped.
        Open = "open",
        /// Some goods have shipped, and more will.
        Partly = "partly",
        /// Nothing is left to ship.
        Shipped = "shipped",
    }
}

impl From<Fulfilment> for shop::Fulfilment {
    fn from(stored: Fulfilment) -> shop::Fulfilment {
        match stored {
            Fulfilment::Open => shop::Fulfilment::Open,
            Fulfilment::Partly => shop::Fulfilment::Partly,
            Fulfilment::Shipped => shop::Fulfilment::Shipped,
        }
    }
}

text_enum! {
    /// Where a cancellation came from.
    pub enum CancelledBy {
        /// The client that sent the order, so the shop knows of it.
        Shop = "shop",
        /// Any other client, such as an operator at the desk.
        Operator = "operator",
        /// The ERP's staff.
        Erp = "erp",
    }
}
