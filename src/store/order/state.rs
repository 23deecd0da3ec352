//! The states of an order.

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
        /// Cancelled.
        Cancelled = "cancelled",
    }
}

text_enum! {
    /// How much of an order has left the warehouse.
    pub enum Fulfilment {
        /// Nothing.
        Open = "open",
        /// A part.
        Partly = "partly",
        /// Everything.
        Shipped = "shipped",
    }
}
