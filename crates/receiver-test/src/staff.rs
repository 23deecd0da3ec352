//! The work that only the ERP's staff can do. No message makes an ERP ship or invoice, so the rules
//! that need a parcel or an invoice ask for one.

use std::sync::Arc;

/// Does a task for the sale with this reference, and returns whether it is done. It may block for as
/// long as a person needs.
pub type Staff = Arc<dyn Fn(StaffTask, &str) -> bool + Send + Sync>;

/// What staff are asked to do with a sale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaffTask {
    /// Ship some or all of its goods.
    Ship,
    /// Invoice all of it.
    Invoice,
}

impl StaffTask {
    /// The task as a request to a person.
    #[must_use]
    pub fn request(self, reference: &str) -> String {
        match self {
            StaffTask::Ship => format!("Ship at least one unit of {reference} in the ERP."),
            StaffTask::Invoice => {
                format!("Invoice all of {reference} in the ERP, after shipping it if you must.")
            }
        }
    }
}
