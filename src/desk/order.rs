//! `/desk/orders/{orderId}`: an order's status, issues, history and content.

use actix_web::HttpResponse;
use askama::Template;
use model::order::{Address, Order, OrderLine};
use rust_decimal::Decimal;

use super::cases::{Case, CaseData};
use super::display::DisplayTime;
use super::layout::Layout;
use super::queries::{self, Entry};
use super::request::{DeskContext, ok, render};
use super::timeline::{self, Line};
use crate::connection::{Connection, Destination};
use crate::connectors::Gateways;
use crate::db::{Db, DbError};
use crate::history::{self, Event};
use crate::money::Currency;
use crate::outbox::stuck;
use crate::problem::{Code, Problem};
use crate::store::order::{Fulfilment, OrderRow, Status};
use crate::store::shipment::{Ledger, Shipment};

#[derive(Template)]
#[template(path = "order.html")]
struct Page {
    layout: Layout,
    entry: Entry,
    headline: Headline,
    delay: Option<Delay>,
    cases: Vec<Case>,
    may_cancel: bool,
    lines: Vec<Line>,
    row: OrderRow,
    order: Order,
    ledger: Ledger,
    currency: Option<Currency>,
}

/// The order's status in one sentence.
struct Headline {
    text: String,
    since: Option<DisplayTime>,
    is_healthy: bool,
}

/// Why a pending order cannot be delivered now.
struct Delay {
    text: String,
    until: Option<DisplayTime>,
}

impl Delay {
    fn of(erp: Option<Connection>) -> Option<Delay> {
        let Some(erp) = erp else {
            return Some(Delay {
                text: "No ERP is connected. The order is stored and will be sent once one is".to_owned(),
                until: None,
            });
        };
        let reason = erp.pause_reason.unwrap_or_default();
        erp.paused_until.map(|until| Delay {
            text: format!("The ERP is unavailable ({reason}). Next attempt:"),
            until: Some(DisplayTime(until)),
        })
    }
}

/// `GET /desk/orders/{orderId}`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (order_id, gateways) = (context.parameter().to_owned(), context.gateways());
    let page = context.build_page(move |db, tenant_id, layout| {
        Ok(read(db, (tenant_id, &order_id), layout, &gateways)?.as_ref().map(render))
    });
    page.await?.map(ok).ok_or_else(|| Problem::new(Code::OrderNotFound, "There is no order with this id."))
}

fn read(
    db: &mut Db,
    (tenant_id, order_id): (&str, &str),
    layout: Layout,
    gateways: &Gateways,
) -> Result<Option<Page>, DbError> {
    let Some(events) = history::of_order(db, tenant_id, order_id)? else { return Ok(None) };
    let Some((row, order)) = queries::order(db, tenant_id, order_id)? else { return Ok(None) };
    let Some(entry) = queries::entries(db, tenant_id, &[order_id])?.remove(order_id) else { return Ok(None) };
    let mut stuck = stuck::of_order(db, tenant_id, order_id)?;
    // Show the newest 50 issues and that of the order's own delivery. Each has three forms; the
    // others appear as these are resolved.
    let rest = stuck.split_off(stuck.len().min(50));
    stuck.extend(rest.into_iter().filter(|one| one.operation_id == row.operation_id));
    let cases = CaseData::read(db, tenant_id, stuck)?;
    let erp = cases.connection(Destination::Erp).cloned();
    let cases = cases.into_cases(gateways);
    Ok(Some(Page {
        headline: headline(&entry, row.held, &cases, &events),
        delay: (entry.status == Status::Accepted && cases.is_empty()).then(|| Delay::of(erp)).flatten(),
        may_cancel: layout.may_cancel && matches!(entry.status, Status::Accepted | Status::Confirmed),
        lines: timeline::lines(events),
        currency: Currency::from_code(&order.currency),
        ledger: Ledger::load(db, tenant_id, order_id)?,
        layout,
        entry,
        cases,
        row,
        order,
    }))
}

fn headline(entry: &Entry, is_held: bool, cases: &[Case], events: &[Event]) -> Headline {
    let since = timeline::arrival(events).map(DisplayTime);
    let named = entry.erp_reference.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
    let open = cases.iter().find(|case| case.is_for_erp());
    let (text, since, is_healthy) = match entry.status {
        Status::Confirmed if is_held => (format!("The ERP has it{named}, and holds it until it is paid"), since, true),
        Status::Confirmed => (format!("The ERP has it{named}"), since, true),
        Status::Accepted => match open {
            Some(case) => (case.summary(), Some(case.since()), false),
            None => ("Being sent to the ERP".to_owned(), Some(DisplayTime(entry.created_at)), true),
        },
        Status::Rejected => match open {
            Some(case) => (case.summary(), Some(case.since()), false),
            None => ("Not in the ERP: delivery was abandoned".to_owned(), None, true),
        },
        Status::Cancelling => (format!("Being cancelled in the ERP{named}"), None, open.is_none()),
        Status::Cancelled => ("Cancelled".to_owned(), None, true),
    };
    Headline { text, since, is_healthy }
}

impl Page {
    /// Formats an amount in the order's currency.
    fn money(&self, amount: &Decimal) -> String {
        self.currency.map_or_else(|| amount.to_string(), |currency| currency.format_amount(*amount))
    }

    /// Formats a stored sum, such as the amount paid, unless it is zero.
    fn sum(&self, amount: &str) -> Option<String> {
        let amount: Decimal = amount.parse().ok()?;
        (!amount.is_zero()).then(|| self.money(&amount))
    }

    /// The open quantity of a line, if the order is partly shipped.
    fn open(&self, line: &OrderLine) -> Option<Decimal> {
        let open = self.ledger.open_of(line);
        (self.row.fulfilment == Fulfilment::Partly && !open.is_zero()).then(|| open.normalize())
    }

    /// A shipment's number, carrier and tracking number.
    fn parcel(shipment: &Shipment) -> String {
        let followed = [&shipment.carrier, &shipment.tracking_number].into_iter().flatten();
        [&shipment.external_shipment_id].into_iter().chain(followed).map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// The lines of a postal address.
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

    /// The display name of an order line.
    fn line_name(line: &OrderLine) -> &str {
        line.name.as_deref().or(line.sku.as_deref()).unwrap_or_default()
    }
}
