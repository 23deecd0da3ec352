//! With the setting *Lock Confirmed Sales*, Odoo rejects every change of a confirmed sale until it
//! is unlocked.

use connector::Failure;
use model::json::Json;

use super::{SALE, Session, state};

/// The group that every user has while the setting is on.
const LOCKS_SALES: &str = "sale.group_auto_done_setting";

impl Session<'_> {
    /// Makes a change while the sale is unlocked, and locks it again unless it is cancelled.
    pub(super) async fn while_unlocked<T>(
        &self,
        id: i64,
        change: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let read = async || {
            Ok::<_, Failure>(
                self.api
                    .read(SALE, id, &["state", "locked"])
                    .await?
                    .unwrap_or(Json::Null),
            )
        };
        let was_locked = read().await?.get("locked").and_then(Json::as_bool) == Some(true);
        if was_locked {
            self.press(SALE, "action_unlock", &[id], "unlock the sale")
                .await?;
        }
        let result = change.await;
        let lock = async {
            // An earlier attempt may have unlocked it, which only the setting reveals.
            if state(&read().await?) == "sale"
                && (was_locked || self.has_group(LOCKS_SALES).await? == Some(true))
            {
                self.press(SALE, "action_lock", &[id], "lock the sale again")
                    .await?;
            }
            Ok::<(), Failure>(())
        };
        // The change is made, so the next attempt must finish the job even after a rejection.
        let locked = lock
            .await
            .map_err(|failure| Failure::Unknown(failure.to_string()));
        result.and_then(|result| locked.map(|()| result))
    }
}
