//! Cancelling a sale, and detecting that staff have cancelled one.

use connector::erp::value::records;
use connector::{Failure, Receipt};
use model::json::Json;

use super::rest::Reply;
use super::sale::{self, FIELDS};
use super::{SALE, Session, no_id, state, value};

/// A confirmed sale cannot be cancelled. Staff instead cancel its shipments and ignore the moves.
pub(super) fn is_abandoned(sale: &Json) -> bool {
    sale.text("shipment_state") == Some("none")
        && records(sale, "lines")
            .iter()
            .any(|line| !records(line, "moves_ignored").is_empty())
}

impl Session<'_> {
    /// Whether a sale, read with [`FIELDS`], is cancelled or [abandoned](is_abandoned).
    pub(super) async fn is_cancelled(&self, sale: &Json) -> Result<bool, Failure> {
        if !["processing", "done"].contains(&state(sale))
            || sale.text("shipment_state") != Some("none")
        {
            return Ok(state(sale) == "cancelled");
        }
        let id = value::id(sale, &["id"]).ok_or_else(no_id)?;
        let sale = self
            .rest
            .record(SALE, id, &["shipment_state", "lines.moves_ignored"])
            .await?;
        Ok(is_abandoned(&sale.ok_or_else(super::not_visible)?))
    }

    pub(super) async fn cancel(&self, reference: &str) -> Result<Receipt, Failure> {
        let Some(sale) = self.find(reference).await? else {
            return Ok(Receipt::NOTHING_TO_CANCEL);
        };
        let id = value::id(&sale, &["id"]).ok_or_else(no_id)?;
        let too_late = |sale: &Json, text: &str| {
            let name = sale::name(sale).unwrap_or_default();
            Err(Failure::Rejected(format!(
                "the sale {name} is {} in the ERP{text}",
                state(sale)
            )))
        };
        match state(&sale) {
            "draft" | "quotation" => {}
            _ if self.is_cancelled(&sale).await? => return Ok(Receipt::CANCELLED_BEFORE),
            _ => return too_late(&sale, ""),
        }
        match self.rest.press(SALE, id, "cancel", FIELDS).await? {
            Reply::Done(_) => Ok(Receipt::CANCELLED),
            Reply::Rejected(text) => match self.find(reference).await? {
                Some(sale) if state(&sale) == "cancelled" => Ok(Receipt::CANCELLED),
                Some(sale) => too_late(&sale, &format!(": {text}")),
                None => Ok(Receipt::NOTHING_TO_CANCEL),
            },
            // It was just deleted, or the 404 came from a proxy.
            Reply::Missing => match self.find(reference).await? {
                Some(_) => Err(Failure::NotDelivered(
                    "the ERP lists the sale, but cannot find it by id".to_owned(),
                )),
                None => Ok(Receipt::NOTHING_TO_CANCEL),
            },
        }
    }
}
