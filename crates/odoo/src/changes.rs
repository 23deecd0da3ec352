//! Polling for sales orders that were shipped or cancelled.

use connector::Failure;
use connector::erp::changes::{self, PAGE, Parcel, SoldLine};
use connector::erp::value::{id, quantity, records, text};
use connector::erp::{ChangedSale, Changes, text};
use model::json::Json;
use model::time::Timestamp;
use serde_json::{Value, json};

use super::api::Reply;
use super::lookup::{ids, is_named};
use super::{SALE, Session, state};

/// Odoo's datetime format, in UTC.
const TIME: &str = "%Y-%m-%d %H:%M:%S";

impl Session<'_> {
    pub(super) async fn changes(&self, since: Timestamp, after: i64) -> Result<Changes, Failure> {
        // Without this right the list is silently incomplete, and the cursor would skip the rest.
        self.check_sees_all_sales().await?;
        let changed = json!(["write_date", ">=", since.format(TIME).to_string()]);
        let shipped = json!(["picking_ids", "any", [["state", "=", "done"], changed]]);
        let domain =
            json!([["id", ">", after], ["origin", "!=", false], "|", shipped, "&", ["state", "=", "cancel"], changed]);
        let line = json!({"product_uom_qty": {}, "product_id": {"fields": {"default_code": {}, "type": {}}},
            "move_ids": {"fields": {"picking_id": {}, "quantity": {}, "state": {}}}});
        let sale = json!({"origin": {}, "delivery_status": {}, "state": {}, "order_line": {"fields": line}, "picking_ids": {"fields": self.parcel_fields().await?}});
        let query = json!({"domain": domain, "specification": sale, "order": "id", "limit": PAGE, "count_limit": PAGE});
        let (response, erp_time) = self.read_dated((SALE, "web_search_read"), &query).await?;
        let rows = response.get("records").and_then(Json::as_array).filter(|rows| rows.len() <= PAGE);
        let rows = rows.ok_or_else(|| Failure::NotDelivered("the ERP's response is not a list of sales".to_owned()))?;
        let names = self.names_of(SALE, &ids(rows)).await?;
        let mut sales = Vec::new();
        for row in rows {
            let reference = row.text("origin").unwrap_or_default();
            // A copy of the sale, or another tenant's sale, can have the same origin.
            if id(row, &["id"]).is_some_and(|id| is_named(&names, id, &self.external_id(reference))) {
                sales.push(ChangedSale {
                    reference: reference.to_owned(),
                    cancelled: state(row) == "cancel",
                    is_shipped: row.text("delivery_status") == Some("full"),
                    lines: records(row, "order_line").iter().filter_map(sold_line).collect(),
                    parcels: records(row, "picking_ids").iter().filter_map(parcel).collect(),
                });
            }
        }
        Ok(Changes::page(rows, sales, erp_time))
    }

    /// The fields to fetch of a delivery. The carrier exists only if delivery methods are enabled.
    async fn parcel_fields(&self) -> Result<Value, Failure> {
        let mut fields =
            json!({"name": {}, "state": {}, "date_done": {}, "location_dest_id": {"fields": {"usage": {}}}});
        let query = json!({"allfields": ["carrier_id"], "attributes": ["type"]});
        if self.read_dated(("stock.picking", "fields_get"), &query).await?.0.get("carrier_id").is_some() {
            fields["carrier_id"] = json!({"fields": {"name": {}}});
            (fields["carrier_tracking_ref"], fields["carrier_tracking_url"]) = (json!({}), json!({}));
        }
        Ok(fields)
    }

    async fn read_dated(&self, method: (&str, &str), query: &Value) -> Result<(Json, Option<Timestamp>), Failure> {
        match self.api.call_dated(method, query).await? {
            (Reply::Done(response), erp_time) => Ok((response, erp_time)),
            (Reply::Rejected(message), _) => {
                Err(Failure::Misconfigured(format!("could not read deliveries from the ERP: {message}")))
            }
        }
    }
}

fn sold_line(line: &Json) -> Option<SoldLine> {
    let done = records(line, "move_ids").iter().filter(|one| state(one) == "done");
    Some(SoldLine {
        id: id(line, &["id"])?,
        sku: text(line, &["product_id", "default_code"])?.to_owned(),
        qty: quantity(line, "product_uom_qty")?,
        is_service: text(line, &["product_id", "type"]) == Some("service"),
        moves: done.filter_map(|one| id(one, &["picking_id"]).zip(quantity(one, "quantity"))).collect(),
    })
}

/// Keeps only completed transfers to the customer; Odoo also lists returns and internal moves.
fn parcel(picking: &Json) -> Option<Parcel> {
    if state(picking) != "done" || text(picking, &["location_dest_id", "usage"]) != Some("customer") {
        return None;
    }
    let numbers = picking.text("carrier_tracking_ref").unwrap_or_default();
    let numbers: Vec<&str> = numbers.split(',').filter_map(text::non_blank).collect();
    let left = picking.text("date_done").and_then(|time| Timestamp::parse_from_str(time, TIME).ok());
    let (carrier, url) = (text(picking, &["carrier_id", "name"]), picking.text("carrier_tracking_url"));
    let tracking = changes::tracking(carrier, &numbers, url, left);
    Some(Parcel { id: id(picking, &["id"])?, number: picking.text("name").unwrap_or_default().to_owned(), tracking })
}
