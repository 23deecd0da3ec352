//! `/desk/orders/{orderId}`: does the ERP have it? Then what can be decided, what happened, and what was ordered.

use actix_web::HttpResponse;
use askama::Template;
use rust_decimal::Decimal;

use super::cases::{Case, Found};
use super::door::{Visit, ok, written};
use super::frame::Frame;
use super::queries::{self, Entry};
use super::timeline::{self, Line};
use super::words::Moment;
use crate::connection::{Connection, Destination};
use crate::db::{Db, DbError};
use crate::erp::Gateways;
use crate::history::{self, Event};
use crate::money::Currency;
use crate::order::rows::OrderRow;
use crate::order::{Address, Fulfilment, Order, OrderLine, Status};
use crate::outbox::stuck;
use crate::problem::{Code, Problem};
use crate::shipment::{self, Shipment};

#[derive(Template)]
#[template(path = "order.html")]
struct Page {
    frame: Frame,
    entry: Entry,
    headline: Headline,
    hindrance: Option<Hindrance>,
    cases: Vec<Case>,
    may_cancel: bool,
    lines: Vec<Line>,
    row: OrderRow,
    order: Order,
    shipments: Vec<Shipment>,
    currency: Option<Currency>,
}

/// Where the order is, in one sentence.
struct Headline {
    words: String,
    since: Option<Moment>,
    is_well: bool,
}

/// Why an order that is on its way does not arrive now.
struct Hindrance {
    words: String,
    until: Option<Moment>,
}

impl Hindrance {
    fn of(erp: Option<Connection>) -> Option<Hindrance> {
        let Some(erp) = erp else {
            return Some(Hindrance { words: "No ERP is connected: it waits for one".to_owned(), until: None });
        };
        let reason = erp.pause_reason.unwrap_or_default();
        erp.paused_until
            .map(|until| Hindrance { words: format!("The ERP rests ({reason}) until"), until: Some(Moment(until)) })
    }
}

/// `GET /desk/orders/{orderId}`.
pub async fn show(visit: Visit) -> Result<HttpResponse, Problem> {
    let (order_id, gateways) = (visit.parameter().to_owned(), visit.gateways());
    let page = visit.make(move |db, tenant_id, frame| {
        Ok(read(db, (tenant_id, &order_id), frame, &gateways)?.as_ref().map(written))
    });
    page.await?.map(ok).ok_or_else(|| Problem::new(Code::OrderNotFound, "There is no order with this id."))
}

fn read(
    db: &mut Db,
    (tenant_id, order_id): (&str, &str),
    frame: Frame,
    gateways: &Gateways,
) -> Result<Option<Page>, DbError> {
    let Some(events) = history::of_order(db, tenant_id, order_id)? else { return Ok(None) };
    let Some((row, order)) = queries::order(db, tenant_id, order_id)? else { return Ok(None) };
    let Some(entry) = queries::entries(db, tenant_id, &[order_id])?.remove(order_id) else { return Ok(None) };
    let mut stuck = stuck::of_order(db, tenant_id, order_id)?;
    // The hand-over and the newest fifty. Each has three forms; the others move up when these are decided.
    let rest = stuck.split_off(stuck.len().min(50));
    stuck.extend(rest.into_iter().filter(|one| one.operation_id == row.operation_id));
    let cases = Found::read(db, tenant_id, stuck)?;
    let erp = cases.connection(Destination::Erp).cloned();
    let cases = cases.judge(gateways);
    Ok(Some(Page {
        headline: headline(&entry, &cases, &events),
        hindrance: (entry.status == Status::Accepted && cases.is_empty()).then(|| Hindrance::of(erp)).flatten(),
        may_cancel: frame.may_cancel && matches!(entry.status, Status::Accepted | Status::Confirmed),
        lines: timeline::lines(events),
        currency: Currency::from_code(&order.currency),
        shipments: shipment::read(&shipment::of_orders(db, tenant_id, &[order_id])?)?,
        frame,
        entry,
        cases,
        row,
        order,
    }))
}

fn headline(entry: &Entry, cases: &[Case], events: &[Event]) -> Headline {
    let since = timeline::arrival(events).map(Moment);
    let named = entry.erp_reference.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
    let open = cases.iter().find(|case| case.is_for_erp());
    let (words, since, is_well) = match entry.status {
        Status::Confirmed => (format!("The ERP has it{named}"), since, true),
        Status::Accepted => match open {
            Some(case) => (case.matter(), Some(case.since()), false),
            None => ("It is on its way to the ERP".to_owned(), Some(Moment(entry.created_at)), true),
        },
        Status::Rejected => match open {
            Some(case) => (case.matter(), Some(case.since()), false),
            None => ("The ERP does not have it: it was given up".to_owned(), None, true),
        },
        Status::Cancelling => (format!("The ERP is asked to cancel it{named}"), None, open.is_none()),
        Status::Cancelled => ("It is cancelled".to_owned(), None, true),
    };
    Headline { words, since, is_well }
}

impl Page {
    /// An amount with the currency of the order.
    fn money(&self, amount: &Decimal) -> String {
        self.currency.map_or_else(|| amount.to_string(), |currency| currency.written(*amount))
    }

    /// A stored sum, such as what was paid, where it is anything.
    fn sum(&self, amount: &str) -> Option<String> {
        let amount: Decimal = amount.parse().ok()?;
        (!amount.is_zero()).then(|| self.money(&amount))
    }

    /// What of a line is still to be shipped, where a part of the order has left already.
    fn open(&self, line: &OrderLine) -> Option<Decimal> {
        let open = shipment::open_of(line, &self.shipments, self.row.fulfilment);
        (self.row.fulfilment == Fulfilment::Partly && !open.is_zero()).then(|| open.normalize())
    }

    /// A shipment in a few words: its number, and how it can be followed.
    fn parcel(shipment: &Shipment) -> String {
        let followed = [&shipment.carrier, &shipment.tracking_number].into_iter().flatten();
        [&shipment.external_shipment_id].into_iter().chain(followed).map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// The lines of an address, as they stand on a parcel.
    fn address(address: &Address) -> Vec<String> {
        let joined = |parts: &[&Option<String>]| {
            let parts: Vec<&str> = parts.iter().filter_map(|part| part.as_deref()).collect();
            parts.join(" ")
        };
        let mut lines =
            vec![address.company.clone().unwrap_or_default(), joined(&[&address.first_name, &address.last_name])];
        lines.extend(address.lines.iter().cloned());
        lines.push(joined(&[&address.postal_code, &address.city]));
        lines.push(joined(&[&address.region, &address.country]));
        lines.extend(address.pickup_point_id.as_ref().map(|id| format!("Pick-up point {id}")));
        lines.retain(|line| !line.is_empty());
        lines
    }

    /// What a line is called.
    fn line_name(line: &OrderLine) -> &str {
        line.name.as_deref().or(line.sku.as_deref()).unwrap_or_default()
    }
}
