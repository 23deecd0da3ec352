//! The writes that the shop's listing has not shown yet.
//!
//! A product that is listed as it was before its last write is *suspect*: a cache may hide the
//! write, or a plugin may have reverted it. Its listed quantity is not used. Instead the round
//! *probes* the product: it writes a delta of zero, which returns the true quantity past any cache.

use std::collections::{BTreeMap, HashSet};

use connector::stock::{Product, ProductId, ShopStock};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::plan::StockChange;

/// The rounds in which a product may be suspect without an issue. A sale can undo a write, too.
const TOLERATED_ROUNDS: u32 = 1;

/// The unverified writes, by the shop's id of the product. They are stored from one round to the
/// next.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Unverified(BTreeMap<i64, UnverifiedWrite>);

#[derive(Debug, Serialize, Deserialize)]
struct UnverifiedWrite {
    /// The quantity that was listed before the write.
    listed: String,
    /// The rounds that have listed the same since.
    rounds: u32,
    /// Whether the response to the latest write was lost, so that the shop may never have run it.
    #[serde(default)]
    is_unconfirmed: bool,
}

impl UnverifiedWrite {
    /// Whether the product still has the quantity that was listed before this write.
    fn is_missing_from(&self, product: &Product) -> bool {
        let Ok(listed_before) = self.listed.parse() else {
            return false;
        };
        product.stock == ShopStock::Quantity(listed_before)
    }
}

impl Unverified {
    /// Records a write that the shop has executed, or may have. `listed` is the quantity before it.
    /// If the product already has an unverified write, that one stays, with its count of rounds.
    pub(super) fn add(&mut self, id: ProductId, listed: Decimal, is_unconfirmed: bool) {
        let write = self.0.entry(id.id).or_insert_with(|| UnverifiedWrite {
            listed: listed.to_string(),
            rounds: 0,
            is_unconfirmed,
        });
        write.is_unconfirmed = is_unconfirmed;
    }

    /// Whether this product has an unverified write.
    pub(super) fn contains(&self, id: ProductId) -> bool {
        self.0.contains_key(&id.id)
    }

    /// Checks the writes against a new listing of the shop, and keeps only those of suspect
    /// products. A write is forgotten if its product is listed with another quantity now, or not at
    /// all.
    pub(super) fn keep_suspects(&mut self, listed: &[Product]) {
        let mut earlier = std::mem::take(&mut self.0);

        for product in listed {
            let Some(write) = earlier.remove(&product.id.id) else {
                continue;
            };

            if write.is_missing_from(product) {
                self.0.insert(product.id.id, write);
            }
        }
    }

    /// Clears the suspects that have proved harmless, and counts one more round for the others.
    /// `probed` has the true quantities of the suspects, except for those whose probe was `rejected`.
    /// `changes` is this round's plan.
    ///
    /// We raised a product from 5 to 6, and a sale took it back to 5. The listing of 5 looks
    /// suspect, but the probe confirms it and the plan wants no change, so the product is cleared.
    pub(super) fn count_round(
        &mut self,
        probed: &[Product],
        rejected: &BTreeMap<ProductId, String>,
        changes: &[StockChange],
    ) {
        let to_be_changed: HashSet<ProductId> = changes.iter().map(|change| change.id).collect();
        let mut suspects = std::mem::take(&mut self.0);

        for product in probed {
            let Some(mut write) = suspects.remove(&product.id.id) else {
                continue;
            };

            // If the probe finds the old quantity too, the listing was true, and hid nothing.
            let listing_was_true =
                write.is_missing_from(product) && !rejected.contains_key(&product.id);

            // A write whose response was lost has then simply not arrived, and no plugin is to blame.
            let is_explained = write.is_unconfirmed || !to_be_changed.contains(&product.id);
            if listing_was_true && is_explained {
                continue;
            }

            write.rounds += 1;
            self.0.insert(product.id.id, write);
        }
    }

    /// Tells an operator why the shop's listing does not show our writes of a probed product.
    /// `None` if the product is not suspect, or not for long enough.
    pub(super) fn why_not_converging(&self, probed: &Product) -> Option<&'static str> {
        let write = self.0.get(&probed.id.id)?;
        if write.rounds <= TOLERATED_ROUNDS {
            return None;
        }

        // Even the probe finds the old quantity, so something in the shop reverts the write.
        if write.is_missing_from(probed) {
            return Some("the old quantity comes back; does a plugin set it?");
        }

        Some("a cache shows an old quantity; exclude the API from it")
    }
}
