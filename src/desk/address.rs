//! `/desk/orders/{orderId}/address`: corrects an order's shipping or billing address, and sends it
//! to the ERP.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use askama::Template;
use model::order::Address;
use model::order::id::ORDER_ID;
use serde_json::Value;

use super::command;
use super::display::address_lines;
use super::layout::{Layout, with_done};
use super::links::order_path;
use super::queries::{self, Entry};
use super::request::{DeskContext, html, redirect};
use crate::commands::correct_address::{AddressKind, CorrectAddress};
use crate::commands::{Command, CommandRequest};
use crate::id::OrderId;
use crate::problem::{Code, Problem};
use crate::store::order::{self, Status};

/// A text field of the form: its name in the API, its label, and its stored value.
type TextField = (&'static str, &'static str, fn(&Address) -> Option<&String>);

/// The fields above the street.
const RECIPIENT: &[TextField] = &[
    ("firstName", "First name", |address| address.first_name.as_ref()),
    ("lastName", "Last name", |address| address.last_name.as_ref()),
    ("company", "Company", |address| address.company.as_ref()),
];

/// The fields below the street.
const PLACE: &[TextField] = &[
    ("postalCode", "Postal code", |address| address.postal_code.as_ref()),
    ("city", "City", |address| address.city.as_ref()),
    ("region", "State or region", |address| address.region.as_ref()),
    ("country", "Country code", |address| address.country.as_ref()),
    ("pickupPointId", "Pickup point", |address| address.pickup_point_id.as_ref()),
];

struct Input {
    name: &'static str,
    label: &'static str,
    value: String,
}

#[derive(Template)]
#[template(path = "address.html")]
struct Page {
    layout: Layout,
    entry: Entry,
    kind: AddressKind,
    version: i64,
    current: Vec<String>,
    recipient: Vec<Input>,
    street: String,
    place: Vec<Input>,
    reason: String,
    /// Why the submitted form was rejected.
    error: Option<String>,
}

impl Page {
    fn is_in_erp(&self) -> bool {
        self.entry.status == Status::Confirmed
    }
}

/// `GET /desk/orders/{orderId}/address?kind=shipping`.
pub async fn edit(context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(CorrectAddress::SPEC.scope)?;
    page(&context, None).await
}

/// `POST /desk/orders/{orderId}/address`. A rejected form is shown again with its input.
pub async fn save(context: DeskContext) -> Result<HttpResponse, Problem> {
    let fields: Vec<_> = RECIPIENT.iter().chain(PLACE).map(|(name, ..)| (*name, context.field(name))).collect();
    let mut address = command::object(&fields);
    let lines: Vec<&str> = context.field("lines").lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    address.insert("lines".to_owned(), lines.into());
    if let Some(Value::String(country)) = address.get_mut("country") {
        country.make_ascii_uppercase();
    }
    let mut body = command::object(&[("kind", context.field("kind")), ("reason", context.field("reason"))]);
    body.insert("address".to_owned(), address.into());
    let request = CommandRequest {
        if_match: Some(format!("\"{}\"", context.field("version"))),
        ..command::request(Some((ORDER_ID, context.parameter())), body)
    };

    let (status, error) = match command::submit::<CorrectAddress>(&context, context.field("key"), request).await {
        Ok(()) => return Ok(redirect(&with_done(&order_path(&context.parameter().into()), "address"))),
        Err(problem) if problem.code == Code::InvalidRequest => (StatusCode::BAD_REQUEST, problem.detail),
        Err(problem) if problem.code == Code::PreconditionFailed => {
            let error = "The order has changed meanwhile. Compare its current address, and save again.";
            (StatusCode::PRECONDITION_FAILED, error.to_owned())
        }
        Err(problem) => return Err(problem),
    };
    let mut response = page(&context, Some(error)).await?;
    *response.status_mut() = status;
    Ok(response)
}

/// The form, with the stored address or, after an `error`, with the operator's input.
async fn page(context: &DeskContext, error: Option<String>) -> Result<HttpResponse, Problem> {
    let kind = AddressKind::from_text(context.field("kind")).unwrap_or(AddressKind::Shipping);
    let order_id = OrderId::from(context.parameter());
    let read = context.read_with_layout(move |db, tenant_id| {
        let entry = queries::entries(db, tenant_id, &[&order_id])?.remove(&order_id);
        Ok(entry.zip(queries::order(db, tenant_id, &order_id)?))
    });
    let (layout, found) = read.await?;
    let (entry, (row, mut document)) = found.ok_or_else(order::not_found)?;
    let current = kind.of(&mut document).take();

    let value = |name: &str, stored: Option<&String>| match error {
        Some(_) => context.field(name).to_owned(),
        None => stored.cloned().unwrap_or_default(),
    };
    let input =
        |(name, label, of): &TextField| Input { name, label, value: value(name, current.as_ref().and_then(of)) };
    Ok(html(&Page {
        layout,
        entry,
        kind,
        version: row.version,
        current: current.as_ref().map(address_lines).unwrap_or_default(),
        recipient: RECIPIENT.iter().map(input).collect(),
        street: value("lines", current.as_ref().map(|address| address.lines.join("\n")).as_ref()),
        place: PLACE.iter().map(input).collect(),
        reason: value("reason", None),
        error: error.clone(),
    }))
}
