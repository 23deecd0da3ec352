//! Reads sales with their lines and shipments.

use std::time::Duration;

use connector::Failure;
use ledger::sale::{Dispatch, ErpId, Sale, SaleLine, SaleShipment, SaleStatus, ShippedPart};
use model::json::Json;
use model::time::Timestamp;

use super::cancel::is_abandoned;
use super::returns::{self, RETURN};
use super::value::{self, condition, id, list, quantity, records, text};
use super::{SALE, Session, state};

pub(super) const SHIPMENT: &str = "stock.shipment.out";

/// The states of a shipment that has left the warehouse.
pub(super) const SHIPPED_STATES: [&str; 2] = ["shipped", "done"];

/// Tryton processes a confirmed sale within seconds, or after a delay that its settings name.
const LONGEST_PROCESSING: Duration = Duration::from_hours(12);

const FIELDS: &[&str] = &[
    "write_date",
    "web_id",
    "number",
    "state",
    "shipment_state",
    "lines.quantity",
    "lines.product.code",
    "lines.product.type",
    "lines.unit.factor",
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

/// What this Tryton knows about shipments.
pub(super) struct Shipping {
    /// Whether the module `stock_package_shipping` is activated.
    pub(super) has_tracking: bool,
}

impl Session<'_> {
    /// The web shop's sales with these references.
    pub(super) async fn sales(&self, references: &[String]) -> Result<Vec<Sale>, Failure> {
        let mut fields = FIELDS.to_vec();
        if self.check_sees_shipments().await?.has_tracking {
            fields.extend(TRACKING);
        }

        let references = references.iter().map(|text| Json::from(text.as_str()));
        let domain = list([
            self.is_of_web_shop(),
            condition("web_id", "in", list(references)),
        ]);
        let (rows, now) = self.rest.page(SALE, domain, &fields, None).await?;

        let follow_ups = self.follow_ups(&rows).await?;

        let with_returns = |row: &Json| {
            let mut sale = sale(row, now)?;
            returns::add_to(&mut sale, row, &follow_ups);
            Some(sale)
        };
        Ok(rows.iter().filter_map(with_returns).collect())
    }

    /// Fails if the API user may not read shipments, because Tryton would omit them in silence.
    pub(super) async fn check_sees_shipments(&self) -> Result<Shipping, Failure> {
        self.require(&[SHIPMENT, RETURN, "stock.move"], &["read"], "Sales")
            .await?;

        let has_tracking = self.rest.has_field(SHIPMENT, "shipping_reference").await?;
        if has_tracking {
            self.require(&["stock.package"], &["read"], "Stock").await?;
        }

        Ok(Shipping { has_tracking })
    }

    /// The condition that selects the sales of the connection's web shop.
    pub(super) fn is_of_web_shop(&self) -> Json {
        let web_shop = value::integer(i64::from(self.options.web_shop));
        condition("web_shop", "=", web_shop)
    }
}

fn sale(row: &Json, now: Option<Timestamp>) -> Option<Sale> {
    let shipments: Vec<SaleShipment> = oldest_first(row, "shipments")
        .filter(|shipment| SHIPPED_STATES.contains(&state(shipment)))
        .filter_map(shipment)
        .collect();
    let lines: Vec<SaleLine> = oldest_first(row, "lines")
        .filter_map(|row| line(row, &shipments))
        .collect();

    let is_processed = ["processing", "done"].contains(&state(row));
    let has_only_services = is_processed && lines.iter().all(|line| line.is_service);

    Some(Sale {
        reference: row.text("web_id")?.to_owned(),
        number: text(row, &["number"]).map(str::to_owned),
        status: status(row),
        is_finished: row.text("shipment_state") == Some("sent") || has_only_services,
        lines: Some(lines),
        shipments: Some(shipments),
        returns: None,
        dispatch: is_stuck(row, now).then_some(Dispatch::Held),
        books: None,
        money: None,
        unreported: Vec::new(),
    })
}

/// Whether the sale's processing has failed, which leaves it without a shipment and gives no error.
fn is_stuck(sale: &Json, now: Option<Timestamp>) -> bool {
    let times = value::timestamp(sale, "write_date").zip(now);
    let is_old = times.is_some_and(|(changed_at, now)| changed_at + LONGEST_PROCESSING < now);

    state(sale) == "confirmed" && is_old
}

fn status(sale: &Json) -> SaleStatus {
    match state(sale) {
        "cancelled" => SaleStatus::Cancelled,
        _ if is_abandoned(sale) => SaleStatus::Cancelled,
        "draft" | "quotation" => SaleStatus::Quotation,
        _ => SaleStatus::Confirmed,
    }
}

/// The records in a field, in the order in which they were created.
pub(super) fn oldest_first<'a>(row: &'a Json, field: &str) -> std::vec::IntoIter<&'a Json> {
    let mut linked: Vec<&Json> = records(row, field).iter().collect();
    linked.sort_by_key(|record| id(record, &["id"]));
    linked.into_iter()
}

/// Only the moves in `shipments` count as shipped. Those of a backorder have a shipment too.
fn line(row: &Json, shipments: &[SaleShipment]) -> Option<SaleLine> {
    let shipped = records(row, "moves")
        .iter()
        .filter(|stock_move| state(stock_move) != "cancelled")
        .filter_map(shipped_part)
        .filter(|part| shipments.iter().any(|one| one.id == part.shipment))
        .collect();

    Some(SaleLine {
        id: erp_id(row)?,
        sku: Some(text(row, &["product", "code"])?.to_owned()),
        qty: quantity(row, "quantity")?,
        is_service: text(row, &["product", "type"]) == Some("service"),
        shipped,
        ..SaleLine::default()
    })
}

/// A stock move names its shipment by model and id, as in `stock.shipment.out,17`.
fn shipped_part(stock_move: &Json) -> Option<ShippedPart> {
    let (model, shipment_id) = stock_move.text("shipment")?.split_once(',')?;
    if model != SHIPMENT {
        return None;
    }

    Some(ShippedPart {
        shipment: ErpId(shipment_id.to_owned()),
        qty: quantity(stock_move, "quantity")?,
    })
}

fn shipment(row: &Json) -> Option<SaleShipment> {
    let packages = records(row, "packages");

    // The shipment's own tracking number counts only if its packages have none.
    let mut numbers: Vec<&str> = packages
        .iter()
        .filter_map(|package| text(package, &["shipping_reference"]))
        .collect();
    if numbers.is_empty() {
        numbers.extend(text(row, &["shipping_reference"]));
    }

    let url = packages
        .iter()
        .find_map(|package| text(package, &["shipping_tracking_url"]));

    Some(SaleShipment {
        id: erp_id(row)?,
        number: row.text("number")?.to_owned(),
        carrier: text(row, &["carrier", "party", "name"]).map(str::to_owned),
        tracking_numbers: numbers.into_iter().map(str::to_owned).collect(),
        tracking_url: url.map(str::to_owned),
        // Tryton stores no time of shipping.
        shipped_at: None,
    })
}

pub(super) fn erp_id(record: &Json) -> Option<ErpId> {
    id(record, &["id"]).map(|id| ErpId(id.to_string()))
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;

    use super::*;

    #[test]
    fn a_sale_that_stays_confirmed_for_half_a_day_is_held() {
        for (state, now, expected) in [
            ("confirmed", "2027-01-06T08:00:00", Some(Dispatch::Held)),
            ("confirmed", "2027-01-05T09:00:00", None),
            ("processing", "2027-01-06T08:00:00", None),
        ] {
            let row = format!(
                r#"{{"web_id":"web/1","state":"{state}",
                "write_date":{{"year":2027,"month":1,"day":5,"hour":8,"minute":0,"second":0}}}}"#
            );
            let row = model::json::parse(row.as_bytes()).unwrap();

            assert_eq!(sale(&row, now.parse().ok()).unwrap().dispatch, expected);
        }
    }

    #[test]
    fn a_backorder_counts_as_shipped_once_it_has_left() {
        for (state, expected) in [("waiting", 3), ("packed", 3), ("shipped", 5), ("done", 5)] {
            let row = format!(
                r#"{{"web_id":"web/1","state":"processing",
                "lines":[{{"id":1,"quantity":5,"product":{{"code":"MUG"}},"moves":[
                    {{"quantity":3,"shipment":"{SHIPMENT},1"}},
                    {{"quantity":2,"shipment":"{SHIPMENT},2"}}]}}],
                "shipments":[{{"id":1,"number":"1","state":"done"}},
                    {{"id":2,"number":"2","state":"{state}"}}]}}"#
            );
            let row = model::json::parse(row.as_bytes()).unwrap();

            let lines = sale(&row, None).unwrap().lines.unwrap();
            let shipped: Decimal = lines[0].shipped.iter().map(|part| part.qty).sum();
            assert_eq!(shipped, Decimal::from(expected), "{state}");
        }
    }
}
