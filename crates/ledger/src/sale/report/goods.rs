//! Translates the lines and the shipments of a report, and finds where they contradict each other.

use std::collections::HashSet;

use model::body::{Violation, Violations, code};
use model::shipment::is_web_address;
use rust_decimal::Decimal;

use super::{ReportedItem, ReportedLine, ReportedShipment, ReportedStatus, SaleReport};
use crate::sale::{Dispatch, ErpId, Sale, SaleLine, SaleShipment, ShippedPart, Unreported};

/// Fills in all that `sale` says about goods.
pub(super) fn translate(report: &SaleReport, sale: &mut Sale) -> Result<(), Vec<Violation>> {
    let shipments = report.shipments.as_deref().unwrap_or_default();

    let mut violations = Violations::default();
    check_shipments(shipments, &mut violations);

    if let Some(reported) = &report.lines {
        check_lines(reported, &mut violations);

        let mut lines: Vec<SaleLine> = reported.iter().enumerate().map(sold_line).collect();
        assign_items(shipments, reported, &mut lines, &mut violations);
        assign_rest(shipments, reported, &mut lines);

        // An ERP need not plan the goods of a quotation. But if it has planned some, a line with
        // nothing open is missing from that plan.
        let is_quotation = report.status == ReportedStatus::Quotation;
        if is_quotation && lines.iter().all(|line| line.open <= Some(Decimal::ZERO)) {
            for line in &mut lines {
                line.open = None;
            }
        }

        lines.retain(|line| line.line_id.is_some() || line.sku.is_some());
        sale.returns = Some(return_numbers(&lines));
        sale.lines = Some(lines);
        sale.unreported.push(Unreported::ReturnNumbers);
    } else {
        sale.lines = lines_in(shipments);
        sale.unreported.push(Unreported::Lines);
    }

    if !violations.is_empty() {
        return Err(violations.into_vec());
    }

    if report.shipments.is_some() {
        sale.shipments = Some(shipments.iter().map(sale_shipment).collect());
    }
    sale.unreported.push(Unreported::RemovedTracking);

    match report.finished {
        Some(is_finished) => sale.is_finished = is_finished,
        None => sale.unreported.push(Unreported::Finish),
    }
    sale.dispatch = dispatch(report);

    Ok(())
}

fn check_shipments(shipments: &[ReportedShipment], violations: &mut Violations) {
    let mut ids = HashSet::new();

    for (place, shipment) in shipments.iter().enumerate() {
        if !ids.insert(&shipment.external_shipment_id) {
            violations.add(
                format!("/shipments/{place}/externalShipmentId"),
                code::NOT_UNIQUE,
                "An earlier shipment has the same ID.",
            );
        }

        let url = shipment.tracking_url.as_deref();
        if url.is_some_and(|url| !is_web_address(url)) {
            violations.add(
                format!("/shipments/{place}/trackingUrl"),
                code::NOT_A_URL,
                "This must be a URL that starts with https:// or http://.",
            );
        }
    }
}

fn check_lines(lines: &[ReportedLine], violations: &mut Violations) {
    let mut ids = HashSet::new();

    for (place, line) in lines.iter().enumerate() {
        if let Some(line_id) = &line.line_id
            && !ids.insert(line_id)
        {
            violations.add(
                format!("/lines/{place}/lineId"),
                code::NOT_UNIQUE,
                "An earlier line has the same ID.",
            );
        }

        if line.returned > line.shipped {
            violations.add(
                format!("/lines/{place}/returned"),
                code::NOT_AVAILABLE,
                "This must not exceed `shipped`, which includes returned units.",
            );
        }
    }
}

/// A line that is in no shipment yet.
fn sold_line((place, reported): (usize, &ReportedLine)) -> SaleLine {
    SaleLine {
        id: ErpId(place.to_string()),
        line_id: reported.line_id.clone(),
        sku: reported.sku.clone(),
        qty: reported.shipped + reported.open.unwrap_or_default(),
        is_in_ordered_unit: true,
        returned: reported.returned,
        open: reported.open,
        ..SaleLine::default()
    }
}

/// Whether an item names this line: by its id, or by its code if the item has no id.
fn names_line(item: &ReportedItem, line: &SaleLine) -> bool {
    match &item.line_id {
        Some(line_id) => line.line_id.as_ref() == Some(line_id),
        None if item.sku.is_some() => line.sku == item.sku,
        None => line.line_id.is_none() && line.sku.is_none(),
    }
}

/// Adds the items of each shipment to their lines. If several lines have the code of an item, it
/// fills one after the other.
fn assign_items(
    shipments: &[ReportedShipment],
    reported: &[ReportedLine],
    lines: &mut [SaleLine],
    violations: &mut Violations,
) {
    for (shipment_place, shipment) in shipments.iter().enumerate() {
        for (item_place, item) in shipment.items.iter().enumerate() {
            let pointer = format!("/shipments/{shipment_place}/items/{item_place}");

            if !lines.iter().any(|line| names_line(item, line)) {
                let message = "No entry in `lines` matches this item's `lineId` (or its `sku`, if \
                    it has no `lineId`).";
                violations.add(pointer, code::UNKNOWN_LINE, message);
                continue;
            }

            let mut rest = item.qty;
            for (line, reported) in lines.iter_mut().zip(reported) {
                if names_line(item, line) {
                    let qty = rest.min(reported.shipped - line.shipped_in_erp_unit());
                    add_part(line, id_of(shipment), qty);
                    rest -= qty;
                }
            }

            if rest > Decimal::ZERO {
                let message = "The shipments contain more of this line than its `shipped` \
                    quantity.";
                violations.add(format!("{pointer}/qty"), code::NOT_AVAILABLE, message);
            }
        }
    }
}

/// Adds what each line has shipped beyond the items. Those goods are in the newest shipment without
/// items, or else in one that the report does not list.
fn assign_rest(shipments: &[ReportedShipment], reported: &[ReportedLine], lines: &mut [SaleLine]) {
    let without_items = shipments.iter().rfind(|one| one.items.is_empty());
    let shipment = without_items.map_or(ShippedPart::UNLISTED, id_of);

    for (line, reported) in lines.iter_mut().zip(reported) {
        let rest = reported.shipped - line.shipped_in_erp_unit();
        add_part(line, shipment.clone(), rest);
    }
}

fn add_part(line: &mut SaleLine, shipment: ErpId, qty: Decimal) {
    if qty > Decimal::ZERO {
        line.shipped.push(ShippedPart { shipment, qty });
    }
}

/// The lines that the items of the shipments name. `None` if no shipment has items.
fn lines_in(shipments: &[ReportedShipment]) -> Option<Vec<SaleLine>> {
    let mut lines: Vec<SaleLine> = Vec::new();

    for shipment in shipments {
        for item in &shipment.items {
            let known = lines.iter().position(|line| names_line(item, line));
            let place = known.unwrap_or(lines.len());
            if known.is_none() {
                lines.push(SaleLine {
                    id: ErpId(place.to_string()),
                    line_id: item.line_id.clone(),
                    sku: item.sku.clone(),
                    is_in_ordered_unit: true,
                    ..SaleLine::default()
                });
            }

            add_part(&mut lines[place], id_of(shipment), item.qty);
        }
    }

    if lines.is_empty() {
        return None;
    }
    Some(lines)
}

/// A report does not number its returns. Their total takes the place of a number, because it too
/// changes with each return. An issue calls it "the return of 2 units in all".
fn return_numbers(lines: &[SaleLine]) -> Vec<String> {
    let returned: Decimal = lines.iter().map(|line| line.returned).sum();
    if returned.is_zero() {
        return Vec::new();
    }

    if returned == Decimal::ONE {
        return vec!["of 1 unit".to_owned()];
    }
    vec![format!("of {} units in all", returned.normalize())]
}

fn id_of(shipment: &ReportedShipment) -> ErpId {
    ErpId(shipment.external_shipment_id.clone())
}

fn sale_shipment(reported: &ReportedShipment) -> SaleShipment {
    SaleShipment {
        id: id_of(reported),
        number: reported.external_shipment_id.clone(),
        carrier: reported.carrier.clone(),
        tracking_numbers: Vec::from_iter(reported.tracking_number.clone()),
        tracking_url: reported.tracking_url.clone(),
        shipped_at: reported.shipped_at,
    }
}

/// Whether the warehouse would ship the sale. `None` if the report does not say.
fn dispatch(report: &SaleReport) -> Option<Dispatch> {
    if report.held? {
        return Some(Dispatch::Held);
    }

    let has_nothing_open = report.lines.as_ref().is_some_and(|lines| {
        let mut open = lines.iter().map(|line| line.open);
        open.all(|open| open == Some(Decimal::ZERO))
    });
    let is_confirmed = report.status == ReportedStatus::Confirmed;
    if has_nothing_open || !is_confirmed || report.finished == Some(true) {
        return Some(Dispatch::Idle);
    }

    Some(Dispatch::Open)
}
