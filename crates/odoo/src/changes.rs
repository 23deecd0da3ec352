//! Polling for sales orders whose state or deliveries have changed.

use connector::Failure;
use connector::erp::changes::{PAGE, Parcel, SoldLine};
use connector::erp::value::{id, quantity, records, text};
use connector::erp::{ChangedSale, Changes, text};
use model::json::Json;
use model::time::Timestamp;
use serde_json::{Value, json};

use super::api::Reply;
use super::catalogue::Units;
use super::converge::Warning;
use super::external_id::ExternalId;
use super::lookup::{ids, is_named};
use super::{SALE, SALE_LINE, Session, is_draft, state};

/// Odoo's datetime format, in UTC.
const TIME: &str = "%Y-%m-%d %H:%M:%S";

impl Session<'_> {
    pub(super) async fn changes(&self, since: Timestamp, after: i64) -> Result<Changes, Failure> {
        // Without this right the list is silently incomplete, and the cursor would skip the rest.
        self.check_sees_all_sales().await?;
        let changed = json!(["write_date", ">=", since.format(TIME).to_string()]);
        let domain =
            json!([["id", ">", after], ["origin", "!=", false], "|", changed, ["picking_ids", "any", [changed]]]);
        let line = json!({"product_uom_qty": {}, "qty_delivered": {}, "product_uom_id": {},
            "product_id": {"fields": {"default_code": {}, "type": {}}},
            "move_ids": {"fields": {"picking_id": {}, "product_id": {}, "quantity": {}, "state": {}}}});
        let sale = json!({"origin": {}, "delivery_status": {}, "state": {}, "order_line": {"fields": line}, "picking_ids": {"fields": self.parcel_fields().await?}});
        let query = json!({"domain": domain, "specification": sale, "order": "id", "limit": PAGE, "count_limit": PAGE});
        let (response, erp_time) = self.read_dated(SALE, "web_search_read", &query).await?;
        let rows = response.get("records").and_then(Json::as_array).filter(|rows| rows.len() <= PAGE);
        let rows = rows.ok_or_else(|| Failure::NotDelivered("the ERP's response is not a list of sales".to_owned()))?;
        let names = self.names_of(SALE, &ids(rows)).await?;
        // A copy of the sale, or another tenant's sale, can have the same origin.
        let is_ours = |row: &&Json| {
            let name = self.external_id(row.text("origin").unwrap_or_default());
            id(row, &["id"]).is_some_and(|id| is_named(&names, id, &name))
        };
        let ours: Vec<&Json> = rows.iter().filter(is_ours).collect();
        let line_ids: Vec<i64> = ours.iter().flat_map(|row| ids(records(row, "order_line"))).collect();
        let line_names = self.names_of(SALE_LINE, &line_ids).await?;
        let units = if ours.is_empty() { Units::default() } else { Units::all(self).await? };
        let sales = ours.into_iter().map(|row| changed_sale(row, self.tenant, &line_names, &units)).collect();
        Ok(Changes::page(rows, sales, erp_time))
    }

    /// The fields to fetch of a delivery. The carrier exists only if delivery methods are enabled.
    async fn parcel_fields(&self) -> Result<Value, Failure> {
        let place = json!({"fields": {"usage": {}}});
        let mut fields = json!({"name": {}, "state": {}, "note": {}, "date_done": {}, "location_id": place, "location_dest_id": place});
        let query = json!({"allfields": ["carrier_id"], "attributes": ["type"]});
        if self.read_dated("stock.picking", "fields_get", &query).await?.0.get("carrier_id").is_some() {
            fields["carrier_id"] = json!({"fields": {"name": {}}});
            (fields["carrier_tracking_ref"], fields["carrier_tracking_url"]) = (json!({}), json!({}));
        }
        Ok(fields)
    }

    async fn read_dated(&self, model: &str, method: &str, query: &Value) -> Result<(Json, Option<Timestamp>), Failure> {
        match self.api.call_dated(model, method, query).await? {
            (Reply::Done(response), erp_time) => Ok((response, erp_time)),
            (Reply::Rejected(message), _) => {
                Err(Failure::Misconfigured(format!("could not read deliveries from the ERP: {message}")))
            }
        }
    }
}

/// `line_names` has the external ids of the sale's lines.
fn changed_sale(sale: &Json, tenant: &str, line_names: &Json, units: &Units) -> ChangedSale {
    let reference = sale.text("origin").unwrap_or_default();
    let pickings = records(sale, "picking_ids");
    let parcels: Vec<Parcel> = pickings.iter().filter_map(parcel).collect();
    let with_line_id = |sold: SoldLine| {
        let name = line_names.text(&sold.id.to_string());
        SoldLine { line_id: name.and_then(|name| ExternalId::part_after(name, &[tenant, "line", reference])), ..sold }
    };
    let is_return =
        |picking: &&Json| state(picking) == "done" && text(picking, &["location_id", "usage"]) == Some("customer");
    let mut returns: Vec<Json> = pickings.iter().filter(is_return).cloned().collect();
    returns.sort_by_key(|picking| (picking.text("date_done").map(str::to_owned), id(picking, &["id"])));
    ChangedSale {
        reference: reference.to_owned(),
        cancelled: state(sale) == "cancel",
        is_finished: is_finished(sale) && !is_stopped(pickings, &parcels),
        lines: records(sale, "order_line")
            .iter()
            .filter_map(|line| sold_line(line, &parcels, &ids(&returns), units))
            .map(with_line_id)
            .collect(),
        returns: returns.iter().filter_map(|picking| picking.text("name")).map(str::to_owned).collect(),
        parcels,
        ..ChangedSale::default()
    }
}

/// Odoo has no delivery status for a sale whose deliveries are all cancelled, or that has none.
fn is_finished(sale: &Json) -> bool {
    let has_no_open_delivery = sale.text("delivery_status") == Some("full")
        || records(sale, "picking_ids").iter().all(|picking| state(picking) == "cancel");
    // Drop-shipped goods get their delivery only when the purchase is confirmed.
    let awaits_delivery = |line: &Json| {
        !is_service(line)
            && records(line, "move_ids").is_empty()
            && quantity(line, "product_uom_qty").is_some_and(|qty| !qty.is_zero())
    };
    !is_draft(sale) && has_no_open_delivery && !records(sale, "order_line").iter().any(awaits_delivery)
}

/// Whether we have cancelled a delivery to hold its goods, and staff have not shipped since.
fn is_stopped(pickings: &[Json], parcels: &[Parcel]) -> bool {
    let stopped = pickings.iter().filter(|picking| Warning::Stopped.is_on(picking));
    stopped.filter_map(|picking| id(picking, &["id"])).max() > parcels.iter().map(|parcel| parcel.id).max()
}

fn is_service(line: &Json) -> bool {
    text(line, &["product_id", "type"]) != Some("consu")
}

fn sold_line(line: &Json, parcels: &[Parcel], returns: &[i64], units: &Units) -> Option<SoldLine> {
    let product = id(line, &["product_id", "id"]);
    let moves = records(line, "move_ids");
    // The moves of a kit are those of its components.
    let is_kit = moves.iter().any(|one| id(one, &["product_id"]) != product);
    let done = moves.iter().filter(|one| state(one) == "done");
    let done = done.filter_map(|one| id(one, &["picking_id"]).zip(quantity(one, "quantity")));
    Some(SoldLine {
        id: id(line, &["id"])?,
        line_id: None,
        sku: text(line, &["product_id", "default_code"]).map(str::to_owned),
        qty: quantity(line, "product_uom_qty")?,
        unit_sizes: id(line, &["product_uom_id"]).map(|unit| units.sizes(unit)).unwrap_or_default(),
        is_service: is_service(line),
        returned: done.clone().filter(|(picking, _)| !is_kit && returns.contains(picking)).map(|(_, qty)| qty).sum(),
        moves: done.filter(|(picking, _)| parcels.iter().any(|parcel| parcel.id == *picking)).collect(),
        kits_delivered: is_kit.then(|| quantity(line, "qty_delivered").unwrap_or_default()),
        ..SoldLine::default()
    })
}

/// Keeps only completed transfers to the customer; Odoo also lists returns and internal moves.
fn parcel(picking: &Json) -> Option<Parcel> {
    if state(picking) != "done" || text(picking, &["location_dest_id", "usage"]) != Some("customer") {
        return None;
    }
    let numbers = picking.text("carrier_tracking_ref").unwrap_or_default();
    Some(Parcel {
        id: id(picking, &["id"])?,
        number: picking.text("name").unwrap_or_default().to_owned(),
        carrier: text(picking, &["carrier_id", "name"]).map(str::to_owned),
        tracking_numbers: numbers.split(',').filter_map(text::non_blank).map(str::to_owned).collect(),
        tracking_url: picking.text("carrier_tracking_url").map(str::to_owned),
        shipped_at: picking.text("date_done").and_then(|time| Timestamp::parse_from_str(time, TIME).ok()),
    })
}
