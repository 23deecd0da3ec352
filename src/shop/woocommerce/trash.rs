//! What an order in the trash still tells of the time before. Its webhook has only the id, so this needs a shop that can be asked.

use rust_decimal::Decimal;

use super::read::list;
use super::totals::Totals;
use super::{Settings, Snapshot, Stage};

impl Snapshot {
    /// How far it was before it went into the trash. [`Stage::Deleted`]: the shop does not say.
    #[must_use]
    pub fn stage_before_trash(&self, settings: &Settings) -> Stage {
        if self.stage != Stage::Deleted {
            return self.stage;
        }
        let entries = list(&self.body, "meta_data").into_iter();
        let kept: Vec<_> = entries.filter(|it| it.text("key") == Some("_wp_trash_meta_status")).collect();
        // An entry stays when its order leaves the trash by a new status. Of several, nothing says which is the last.
        let [kept] = kept[..] else { return Stage::Deleted };
        settings.stage_of(kept.text("value").map(|status| status.trim_start_matches("wc-")))
    }

    /// The same order at another stage.
    #[must_use]
    pub fn at(&self, stage: Stage) -> Snapshot {
        Snapshot { stage, body: self.body.clone() }
    }

    /// Whether its refunds come to its total. A shop that keeps its orders among the posts of WordPress shows none in the trash.
    #[must_use]
    pub fn shows_whole_refund(&self) -> bool {
        let refunded: Decimal = self.refunds().into_iter().flatten().map(|refund| refund.amount).sum();
        Totals::read(&self.body).is_ok_and(|totals| refunded >= totals.gross)
    }
}
