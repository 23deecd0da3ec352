//! The writes that the shop's listing has not shown yet.
//!
//! A product that is listed as it was before its last write is *suspect*: a cache may hide the
//! write, or a plugin may have reverted it. Its listed quantity is not used.

use std::collections::{BTreeMap, HashSet};

use connector::stock::{Product, ProductId, ShopStock};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::plan::Change;

/// The rounds in which a product may be suspect without an issue. A sale can undo a write, too.
const TOLERATED_ROUNDS: u32 = 1;

/// By the shop's id of the product. It is stored from one round to the next.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Unverified(BTreeMap<i64, Write>);

#[derive(Debug, Serialize, Deserialize)]
struct Write {
    /// The quantity that was listed before the write.
    listed: String,
    /// The rounds that have listed the same since.
    rounds: u32,
}

impl Write {
    fn is_missing_from(&self, product: &Product) -> bool {
        self.listed
            .parse()
            .is_ok_and(|listed| product.stock == ShopStock::Quantity(listed))
    }
}

impl Unverified {
    /// Records a write that the shop has executed, or may have.
    pub(super) fn add(&mut self, id: ProductId, listed: Decimal) {
        self.0.entry(id.id).or_insert_with(|| Write {
            listed: listed.to_string(),
            rounds: 0,
        });
    }

    pub(super) fn contains(&self, id: ProductId) -> bool {
        self.0.contains_key(&id.id)
    }

    /// Keeps only the products that a new listing makes suspect.
    pub(super) fn keep_suspects(&mut self, listed: &[Product]) {
        self.retain(listed, Write::is_missing_from);
    }

    /// Clears the suspects whose listed quantity has proved true and right, and counts a round for
    /// the others.
    pub(super) fn count_round(&mut self, probed: &[Product], changes: &[Change]) {
        let wrong: HashSet<ProductId> = changes.iter().map(|change| change.id).collect();
        self.retain(probed, |write, product| {
            !write.is_missing_from(product) || wrong.contains(&product.id)
        });
        self.0.values_mut().for_each(|write| write.rounds += 1);
    }

    /// Why a probed product does not converge, if it does not.
    pub(super) fn fault(&self, probed: &Product) -> Option<&'static str> {
        let write = self
            .0
            .get(&probed.id.id)
            .filter(|write| write.rounds > TOLERATED_ROUNDS)?;
        Some(if write.is_missing_from(probed) {
            "the old quantity comes back"
        } else {
            "a cache shows an old quantity"
        })
    }

    fn retain(&mut self, products: &[Product], is_kept: impl Fn(&Write, &Product) -> bool) {
        let mut all = std::mem::take(&mut self.0);
        let kept = |product: &Product| {
            all.remove_entry(&product.id.id)
                .filter(|(_, write)| is_kept(write, product))
        };
        self.0 = products.iter().filter_map(kept).collect();
    }
}
