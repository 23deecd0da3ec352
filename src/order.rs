//! The states of an order. Its content is declared in [`model::order`].

pub use model::order::*;

use crate::text_enum;

pub mod excerpt;
pub mod names;
pub mod rows;

text_enum! {
    /// How far an order is.
    pub enum Status {
        /// It is written down, and on its way to the ERP.
        Accepted = "accepted",
        /// The ERP has it.
        Confirmed = "confirmed",
        /// The ERP refused it, or a person gave it up.
        Rejected = "rejected",
        /// The ERP was asked to cancel it.
        Cancelling = "cancelling",
        /// It is cancelled.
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
        /// All that was ordered.
        Shipped = "shipped",
    }
}
