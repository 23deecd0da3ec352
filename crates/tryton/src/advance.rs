//! A sale that Tryton has, driven to the state that is wanted of it: first it has to be the order, to the cent.

use connector::Failure;
use connector::erp::comparison;
use connector::erp::sale_options::Target;
use model::json::Json;
use model::order::Order;

use super::catalogue;
use super::rest::Said;
use super::sale::{self, FIELDS, Mapping};
use super::{SALE, Session, cancelled, gone, no_id, state, value};

/// From this attempt on a sale that stays unprocessed is work for a person. Before, the request that confirmed it may still be at work.
const PROCESSED_BY_ATTEMPT: i32 = 5;

impl Session<'_> {
    /// Adds the only line of `rounding` to a draft, and returns what the sale is then. Nothing keeps a second one away: should an earlier
    /// request have added it, too, the sale is not the order, and a line the other way makes it right at the next attempt or retry.
    async fn add_rounding(&self, sale: &Json, rounding: &Order) -> Result<Json, Failure> {
        let catalogue = catalogue::gather(&self.asking(), rounding).await?;
        let mapping = Mapping { order: rounding, catalogue: &catalogue, options: self.options, shop: &self.shop };
        let change = Json::object([("lines", value::made(mapping.lines()?))]);
        let id = value::id(sale, &["id"]).ok_or_else(no_id)?;
        match self.rest.update((SALE, id), &change, FIELDS).await? {
            Said::Done(sale) => Ok(sale),
            Said::Refused(text) => {
                let name = sale::name(sale).unwrap_or_default();
                Err(Failure::Conflict(format!("the ERP's sale ({name}) takes no line for the rounding: {text}")))
            }
            Said::Missing => Err(super::not_shown()),
        }
    }

    /// Gives a draft its line for the rounding where it needs one, and drives it on, one step after the other. Returns its name at the
    /// end.
    pub(super) async fn advance(
        &self,
        reference: &str,
        order: &Order,
        attempt: i32,
    ) -> Result<Option<String>, Failure> {
        let mut sale = self
            .find(reference)
            .await?
            .ok_or_else(|| Failure::Unknown("the ERP does not show the sale that it has taken".to_owned()))?;
        if let Some(lacks) = sale::rounding(&sale, order)? {
            sale = self.add_rounding(&sale, &comparison::rounding_line(order, lacks)).await?;
            if let Some(lacks) = sale::rounding(&sale, order)? {
                let name = sale::name(&sale).unwrap_or_default();
                return Err(Failure::Conflict(format!("the ERP's sale ({name}) still lacks {lacks} of its total")));
            }
        }
        while let Some(button) = next_step(&sale, self.options.sales.target)? {
            let id = value::id(&sale, &["id"]).ok_or_else(no_id)?;
            let said = self.rest.press((SALE, id), button, FIELDS).await?;
            let before = state(&sale).to_owned();
            // The answer to a button is of before the processing that it starts; the sale itself is asked.
            let now = self.find(reference).await?;
            sale = now.ok_or_else(gone)?;
            if state(&sale) == before {
                let name = sale::name(&sale).unwrap_or_default();
                let text = match said {
                    Said::Refused(text) => text,
                    Said::Done(_) => "it gave no reason".to_owned(),
                    Said::Missing => return Err(super::not_shown()),
                };
                let detail = format!("the ERP has the sale ({name}, {before}) and does not {button} it: {text}");
                return Err(match button {
                    "process" if attempt < PROCESSED_BY_ATTEMPT => Failure::Unknown(detail),
                    "process" => {
                        Failure::Conflict(format!("press Process there if it is still Confirmed, then retry; {detail}"))
                    }
                    _ => Failure::Conflict(detail),
                });
            }
            // A sale that is still confirmed now waits for Tryton's worker, or its processing has failed: the answer is the same.
            // A press would run beside the worker for most orders, and cut a delay short.
            if button == "confirm" {
                break;
            }
        }
        Ok(sale::name(&sale))
    }
}

/// The button that brings a sale nearer to what is wanted of it; `None` when it is there, or further.
pub(super) fn next_step(sale: &Json, target: Target) -> Result<Option<&'static str>, Failure> {
    match (state(sale), target) {
        ("cancelled", _) => Err(cancelled(sale)),
        ("draft", Target::Quotation | Target::Confirmed) => Ok(Some("quote")),
        ("quotation", Target::Confirmed) => Ok(Some("confirm")),
        // Tryton makes the shipment and the invoice in a second transaction. If it is stopped between the two, only a worker makes up for it.
        ("confirmed", Target::Confirmed) => Ok(Some("process")),
        _ => Ok(None),
    }
}
