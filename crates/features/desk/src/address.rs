//! `/desk/orders/{orderId}/address`: corrects an order's shipping or billing address, and sends it
//! to the ERP.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use askama::Template;
use model::order::Address;
use model::order::id::ORDER_ID;
use order_service::commands::correct_address::{AddressKind, CorrectAddress};
use order_service::commands::{Command, CommandRequest};
use order_service::id::OrderId;
use order_service::orders::rows::order::{self, Status};
use order_service::problem::{Code, Problem};
use serde_json::Value;

use super::command;
use super::display::address_lines;
use super::layout::{Layout, with_done};
use super::links::order_path;
use super::queries::{self, Entry};
use super::request::{DeskContext, html, redirect};

/// A text field of the form: its name in the API, its label, and its stored value.
type TextField = (&'static str, &'static str, fn(&Address) -> Option<&String>);

/// The fields above the street.
const RECIPIENT: &[TextField] = &[
    ("firstName", "First name", |address| {
        address.first_name.as_ref()
    }),
    ("lastName", "Last name", |address| {
        address.last_name.as_ref()
    }),
    ("company", "Company", |address| address.company.as_ref()),
];

/// The fields below the street.
const PLACE: &[TextField] = &[
    ("postalCode", "Postal code", |address| {
        address.postal_code.as_ref()
    }),
    ("city", "City", |address| address.city.as_ref()),
    ("region", "State or region", |address| {
        address.region.as_ref()
    }),
    ("country", "Country code", |address| {
        address.country.as_ref()
    }),
    ("pickupPointId", "Pickup point", |address| {
        address.pickup_point_id.as_ref()
    }),
    ("phone", "Phone", |address| address.phone.as_ref()),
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
    country_change: Option<CountryChange>,
}

/// A correction to another country, whose tax may differ.
struct CountryChange {
    from: String,
    to: String,
}

impl CountryChange {
    /// The change that the submitted form makes. The command rejects a country that is no code.
    async fn of(context: &DeskContext) -> Result<Option<CountryChange>, Problem> {
        let order_id = OrderId::from(context.parameter());
        let found = context
            .read(move |db, tenant_id| queries::order(db, tenant_id, &order_id))
            .await?;
        let (_, mut order) = found.ok_or_else(order::not_found)?;
        // An order without this address was taxed by its other one.
        let addresses = [
            kind(context).of(&mut order).take(),
            order.shipping_address,
            order.billing_address,
        ];
        let from = addresses.into_iter().find_map(|address| address?.country);
        let to = context.field("country").to_ascii_uppercase();
        Ok(from
            .filter(|from| to.len() == 2 && *from != to)
            .map(|from| CountryChange { from, to }))
    }
}

fn kind(context: &DeskContext) -> AddressKind {
    AddressKind::from_text(context.field("kind")).unwrap_or(AddressKind::Shipping)
}

impl Page {
    fn is_in_erp(&self) -> bool {
        self.entry.status == Status::Confirmed
    }
}

/// `GET /desk/orders/{orderId}/address?kind=shipping`.
pub async fn edit(context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(CorrectAddress::SPEC.scope)?;
    page(&context, None, None).await
}

/// `POST /desk/orders/{orderId}/address`. A rejected form is shown again with its input, and so is
/// one whose new country is not confirmed.
pub async fn save(context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(CorrectAddress::SPEC.scope)?;
    if let Some(error) = missing_part(&context) {
        let mut response = page(&context, Some(error.to_owned()), None).await?;
        *response.status_mut() = StatusCode::BAD_REQUEST;
        return Ok(response);
    }

    let country_change = CountryChange::of(&context).await?;
    if country_change
        .as_ref()
        .is_some_and(|change| change.to != context.field("confirmedCountry"))
    {
        return page(&context, None, country_change).await;
    }
    let fields: Vec<_> = RECIPIENT
        .iter()
        .chain(PLACE)
        .map(|(name, ..)| (*name, context.field(name)))
        .collect();
    let mut address = command::object(&fields);
    let lines: Vec<&str> = context
        .field("lines")
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    address.insert("lines".to_owned(), lines.into());
    if let Some(Value::String(country)) = address.get_mut("country") {
        country.make_ascii_uppercase();
    }
    let mut body = command::object(&[
        ("kind", context.field("kind")),
        ("reason", context.field("reason")),
    ]);
    body.insert("address".to_owned(), address.into());
    let request = CommandRequest {
        if_match: Some(format!("\"{}\"", context.field("version"))),
        ..command::request(Some((ORDER_ID, context.parameter())), body)
    };

    let (status, error) = match command::submit::<CorrectAddress>(
        &context,
        context.field("key"),
        request,
    )
    .await
    {
        Ok(()) => {
            return Ok(redirect(&with_done(
                &order_path(&context.parameter().into()),
                "address",
            )));
        }
        Err(problem) if problem.code == Code::InvalidRequest => {
            (StatusCode::BAD_REQUEST, problem.detail)
        }
        Err(problem) if problem.code == Code::PreconditionFailed => {
            let error = "The order changed while you were editing it. Check the current address, \
                         then save again.";
            (StatusCode::PRECONDITION_FAILED, error.to_owned())
        }
        Err(problem) => return Err(problem),
    };
    let mut response = page(&context, Some(error), country_change).await?;
    *response.status_mut() = status;
    Ok(response)
}

/// What the submitted address lacks to be of any use.
fn missing_part(context: &DeskContext) -> Option<&'static str> {
    let is_empty = |name| context.field(name).is_empty();
    let has_no_destination = is_empty("lines") && is_empty("pickupPointId");

    if kind(context) == AddressKind::Shipping && has_no_destination {
        Some("Not saved. Enter the street or a pickup point.")
    } else if is_empty("country") {
        Some("Not saved. Enter the country code, such as DE.")
    } else {
        None
    }
}

/// The form, with the stored address or, once submitted, with the operator's input.
async fn page(
    context: &DeskContext,
    error: Option<String>,
    country_change: Option<CountryChange>,
) -> Result<HttpResponse, Problem> {
    let kind = kind(context);
    let order_id = OrderId::from(context.parameter());
    let read = context.read_with_layout(move |db, tenant_id| {
        let entry = queries::entries(db, tenant_id, &[&order_id])?.remove(&order_id);
        Ok(entry.zip(queries::order(db, tenant_id, &order_id)?))
    });
    let (layout, found) = read.await?;
    let (entry, (row, mut document)) = found.ok_or_else(order::not_found)?;
    let current = kind.of(&mut document).take();

    let is_submitted = error.is_some() || country_change.is_some();
    // The warning must not hide a change that was made since the form was opened.
    let version = if error.is_some() && missing_part(context).is_none() {
        row.version
    } else {
        context.field("version").parse().unwrap_or(row.version)
    };
    let value = |name: &str, stored: Option<&String>| {
        if is_submitted {
            context.field(name).to_owned()
        } else {
            stored.cloned().unwrap_or_default()
        }
    };
    let input = |(name, label, of): &TextField| Input {
        name,
        label,
        value: value(name, current.as_ref().and_then(of)),
    };
    Ok(html(&Page {
        layout,
        entry,
        kind,
        version,
        current: current.as_ref().map_or_default(address_lines),
        recipient: RECIPIENT.iter().map(input).collect(),
        street: value(
            "lines",
            current
                .as_ref()
                .map(|address| address.lines.join("\n"))
                .as_ref(),
        ),
        place: PLACE.iter().map(input).collect(),
        reason: value("reason", None),
        error,
        country_change,
    }))
}
