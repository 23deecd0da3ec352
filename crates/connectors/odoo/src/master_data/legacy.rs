//! Finds the contacts that versions 0.1 and 0.2 created in Odoo.

use model::order::Address;

use super::contact::Family;

/// The contact that has this address with its region as a street line instead of a state.
pub(super) fn contact_without_state(family: &Family<'_>, address: &Address) -> Option<i64> {
    family.find(&family.columns(address))
}
