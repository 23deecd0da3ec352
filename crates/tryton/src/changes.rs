//! Polling for sales that were shipped or cancelled.

use connector::Failure;
use connector::erp::changes::{PAGE, Parcel, SoldLine};
use connector::erp::{ChangedSale, Changes};
use model::json::Json;
use model::time::Timestamp;

use super::cancel::is_abandoned;
use super::value::{self, condition, id, list, quantity, records, text};
use super::{SALE, Session, state};

const SHIPMENT: &str = "stock.shipment.out";

/// The states of a shipment that has left the warehouse.
const SHIPPED_STATES: [&str; 2] = ["shipped", "done"];

const FIELDS: &[&str] = &[
    "web_id",
    "state",
    "shipment_state",
    "lines.quantity",
    "lines.product.code",
    "lines.product.type",
    "lines.moves_ignored",
    "lines.moves.quantity",
    "lines.moves.shipment",
    "lines.moves.state",
    "shipments.number",
    "shipments.state",
];

/// The fields added by the module `stock_package_shipping`.
const TRACKING: &[&str] = &[
    "shipments.carrier.party.name",
    "shipments.shipping_reference",
    "shipments.packages.shipping_reference",
    "shipments.packages.shipping_tracking_url",
];

impl Session<'_> {
    pub(super) async fn changes(&self, since: Timestamp, after: i64) -> Result<Changes, Failure> {
        // Tryton silently omits what the user may not read.
        self.require(&[SHIPMENT, "stock.move"], &["read"], "Sales")
            .await?;
        let changed = |field| condition(field, ">=", value::instant(since));
        let mut fields = FIELDS.to_vec();
        let mut touched = vec![Json::from("OR"), changed("shipments.write_date")];
        if self.rest.has_field(SHIPMENT, "shipping_reference").await? {
            self.require(&["stock.package"], &["read"], "Stock").await?;
            fields.extend(TRACKING);
            touched.push(changed("shipments.packages.write_date"));
        }
        let shipped = list([
            condition(
                "shipments.state",
                "in",
                list(SHIPPED_STATES.map(Json::from)),
            ),
            list(touched),
        ]);
        let nothing_to_ship = list([
            condition("shipment_state", "=", Json::from("none")),
            changed("write_date"),
        ]);
        let domain = list([
            condition(
                "web_shop",
                "=",
                value::integer(i64::from(self.options.web_shop)),
            ),
            condition("id", ">", value::integer(after)),
            list([Json::from("OR"), shipped, nothing_to_ship]),
        ]);
        let (rows, erp_time) = self.rest.page(SALE, domain, &fields, Some(PAGE)).await?;
        Ok(Changes::page(
            &rows,
            rows.iter().filter_map(changed_sale).collect(),
            erp_time,
        ))
    }
}

fn changed_sale(sale: &Json) -> Option<ChangedSale> {
    let lines: Vec<SoldLine> = records(sale, "lines")
        .iter()
        .filter_map(sold_line)
        .collect();
    let has_only_services =
        ["processing", "done"].contains(&state(sale)) && lines.iter().all(|line| line.is_service);
    Some(ChangedSale {
        reference: sale.text("web_id")?.to_owned(),
        cancelled: state(sale) == "cancelled" || is_abandoned(sale),
        is_finished: sale.text("shipment_state") == Some("sent") || has_only_services,
        lines,
        // A return is a sale of its own in Tryton, which does not have our reference.
        returns: Vec::new(),
        parcels: records(sale, "shipments")
            .iter()
            .filter(|one| SHIPPED_STATES.contains(&state(one)))
            .filter_map(parcel)
            .collect(),
        ..ChangedSale::default()
    })
}

fn sold_line(line: &Json) -> Option<SoldLine> {
    let shipment = |one: &Json| {
        one.text("shipment")?
            .strip_prefix(SHIPMENT)?
            .strip_prefix(',')?
            .parse::<i64>()
            .ok()
    };
    let moves = records(line, "moves")
        .iter()
        .filter(|one| state(one) != "cancelled");
    Some(SoldLine {
        id: id(line, &["id"])?,
        sku: Some(text(line, &["product", "code"])?.to_owned()),
        qty: quantity(line, "quantity")?,
        is_service: text(line, &["product", "type"]) == Some("service"),
        moves: moves
            .filter_map(|one| shipment(one).zip(quantity(one, "quantity")))
            .collect(),
        ..SoldLine::default()
    })
}

/// Prefers the packages' tracking numbers to the shipment's. Tryton stores no time of shipping.
fn parcel(shipment: &Json) -> Option<Parcel> {
    let packages = records(shipment, "packages");
    let mut numbers: Vec<&str> = packages
        .iter()
        .filter_map(|one| text(one, &["shipping_reference"]))
        .collect();
    if numbers.is_empty() {
        numbers.extend(text(shipment, &["shipping_reference"]));
    }
    let url = packages
        .iter()
        .find_map(|one| text(one, &["shipping_tracking_url"]));
    Some(Parcel {
        id: id(shipment, &["id"])?,
        number: shipment.text("number")?.to_owned(),
        carrier: text(shipment, &["carrier", "party", "name"]).map(str::to_owned),
        tracking_numbers: numbers.into_iter().map(str::to_owned).collect(),
        tracking_url: url.map(str::to_owned),
        shipped_at: None,
    })
}
