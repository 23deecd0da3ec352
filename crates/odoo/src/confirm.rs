//! Confirming a quotation: after the export, when a held order is paid, and when a cancelled one is
//! reopened.

use connector::erp::sale_options::Target;
use connector::erp::{Outgoing, value};
use connector::{Failure, Receipt};
use model::json::Json;
use serde_json::json;

use super::sale::{self, FIELDS};
use super::{SALE, Session, accepted, cancelled, gone, is_draft, not_visible, rejection_reason, state};

/// Attempts in which a rejected confirmation may mean that an earlier attempt confirmed the order
/// and a read replica still shows the draft.
const MAY_BE_CONFIRMED: std::ops::Range<i32> = 2..8;

impl Session<'_> {
    /// Confirms a sale that was read with [`FIELDS`], if that is configured and the order is not
    /// held. Returns its name.
    pub(super) async fn confirm(
        &self,
        id: i64,
        mut sale: Json,
        delivery: &Outgoing,
        is_held: bool,
    ) -> Result<Option<String>, Failure> {
        if self.options.sales.target_of(is_held) == Target::Confirmed && is_draft(&sale) {
            // Odoo rejects this if someone else has just confirmed it, so read the state back.
            let reply = self.api.call(SALE, "action_confirm", &json!({"ids": [id]})).await?;
            sale = self.api.read(SALE, id, FIELDS).await?.ok_or_else(not_visible)?;
            if is_draft(&sale) {
                let reason = rejection_reason(reply)?;
                let name = sale::name(&sale).unwrap_or_default();
                return Err(if MAY_BE_CONFIRMED.contains(&delivery.number) {
                    Failure::Unknown(format!("the ERP still shows a draft after the confirmation: {reason}"))
                } else {
                    Failure::Conflict(format!("the ERP has the sale ({name}) and does not confirm it: {reason}"))
                });
            }
        }
        match state(&sale) {
            "cancel" => return Err(cancelled(&sale)),
            "sale" => self.note_deliveries(id, &delivery.order()?).await?,
            _ => {}
        }
        Ok(sale::name(&sale))
    }

    /// Confirms the quotation of a held order, if this message ends the hold. A cancelled sale
    /// stays cancelled.
    pub(super) async fn release_hold(&self, delivery: &Outgoing) -> Result<(), Failure> {
        if !delivery.content.releases_hold {
            return Ok(());
        }
        let sale = self.find(&delivery.reference, FIELDS).await?.ok_or_else(gone)?;
        if state(&sale) != "cancel" {
            self.confirm(value::id(&sale, &["id"]).ok_or_else(not_visible)?, sale, delivery, false).await?;
        }
        Ok(())
    }

    /// Resets a cancelled sale to a quotation and confirms it, which creates a new delivery.
    pub(super) async fn reopen(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let id = self.id_of(&delivery.reference).await?.ok_or_else(gone)?;
        let read = async || self.api.read(SALE, id, FIELDS).await?.ok_or_else(gone);
        let mut sale = read().await?;
        if state(&sale) == "cancel" {
            accepted(self.api.call(SALE, "action_draft", &json!({"ids": [id]})).await?, "reopen the sale")?;
            sale = read().await?;
            if state(&sale) == "cancel" {
                return Err(not_visible());
            }
        }
        Ok(Receipt::created(self.confirm(id, sale, delivery, delivery.content.held).await?))
    }
}
