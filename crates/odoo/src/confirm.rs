//! Confirming a quotation: after the export, and whenever its order may ship again.

use connector::Failure;
use connector::erp::{Outgoing, Target};
use model::json::Json;
use model::order::Order;
use serde_json::json;

use super::delivery::instructions;
use super::{SALE, Session, cancelled, is_draft, rejection_reason, sale, state};

/// Attempts in which a rejected confirmation may mean that an earlier attempt confirmed the order
/// and a read replica still shows the draft.
const MAY_BE_CONFIRMED: std::ops::Range<i32> = 2..8;

impl Session<'_> {
    /// Confirms a sale that was read with [`sale::FIELDS`], if that is configured and the order is not
    /// held. Returns its name.
    pub(super) async fn confirm(
        &self,
        id: i64,
        mut sale: Json,
        delivery: &Outgoing,
        order: &Order,
        is_held: bool,
    ) -> Result<Option<String>, Failure> {
        if self.options.sales.target_of(is_held) == Target::Confirmed && is_draft(&sale) {
            // Odoo rejects this if someone else has just confirmed it, so read the state back.
            let reply = self
                .api
                .call(SALE, "action_confirm", &json!({"ids": [id]}))
                .await?;
            sale = self.read_with_deliveries(id).await?;
            if is_draft(&sale) {
                let reason = rejection_reason(reply)?;
                let name = sale::name(&sale).unwrap_or_default();
                return Err(if MAY_BE_CONFIRMED.contains(&delivery.number) {
                    Failure::Unknown(format!(
                        "the ERP still shows a draft after the confirmation: {reason}"
                    ))
                } else {
                    Failure::Conflict(format!(
                        "the ERP has the sale ({name}) and does not confirm it: {reason}"
                    ))
                });
            }
        } else if state(&sale) == "sale" && instructions(order).is_some() {
            sale = self.read_with_deliveries(id).await?;
        }
        match state(&sale) {
            "cancel" => return Err(cancelled(&sale)),
            "sale" => self.note_deliveries(&sale, order).await?,
            _ => {}
        }
        Ok(sale::name(&sale))
    }
}
