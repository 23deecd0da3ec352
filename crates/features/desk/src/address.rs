//! `/desk/orders/{orderId}/address`: corrects an order's shipping or billing address, and sends it
//! to the ERP.

use actix_web::HttpResponse;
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
use super::typed::{SentForm, Typed};

mod completeness;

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
    /// What the order has now. The form sends it back, which shows what the operator has changed.
    stored: String,
    /// Says so if someone else has changed this field since the form was opened.
    note: Option<String>,
}

impl Input {
    /// Merges what was typed with what is stored now. A field that the operator hasn't touched takes
    /// the stored value, so that saving again doesn't revert a colleague's correction.
    fn new(name: &'static str, label: &'static str, stored: String, typed: &Typed<'_>) -> Input {
        // A browser sends line breaks as CR LF.
        let sent = |name: &str| typed.or(name, &stored).replace('\r', "");
        let (entered, seen) = (sent(name), sent(&format!("was.{name}")));

        let quoted = |text: &str| match text {
            "" => "empty".to_owned(),
            text => format!("“{}”", text.replace('\n', ", ")),
        };
        let (value, note) = if stored == seen || stored == entered {
            (entered, None)
        } else if entered == seen {
            let note = format!("Someone else has changed this. It was {}.", quoted(&seen));
            (stored.clone(), Some(note))
        } else {
            let note = format!(
                "Someone else has changed this, and it's now {}. Saving replaces that.",
                quoted(&stored)
            );
            (entered, Some(note))
        };

        Input {
            name,
            label,
            value,
            stored,
            note,
        }
    }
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
    street: Input,
    place: Vec<Input>,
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
    page(&context, None).await
}

/// `POST /desk/orders/{orderId}/address`. A form whose new country is not confirmed is shown again.
pub async fn save(mut context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(CorrectAddress::SPEC.scope)?;
    completeness::check(&context, kind(&context))?;

    let country_change = CountryChange::of(&context).await?;
    if country_change
        .as_ref()
        .is_some_and(|change| change.to != context.field("confirmedCountry"))
    {
        let order = order_path(&context.parameter().into());
        context.here = format!("{order}/address?kind={}", kind(&context).as_str());
        context.sent = SentForm(context.fields.clone());
        return page(&context, country_change).await;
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

    match command::submit::<CorrectAddress>(&context, context.field("key"), request).await {
        Ok(()) => {
            let order = order_path(&context.parameter().into());
            Ok(redirect(&with_done(&order, "address")))
        }
        Err(problem) if problem.code == Code::PreconditionFailed => Err(Problem::new(
            problem.code,
            "The order changed while you were editing it. Any changes to this address are marked \
             below. Check them, then save again.",
        )),
        Err(problem) => Err(problem),
    }
}

/// The form, with the stored address and any input of the operator.
async fn page(
    context: &DeskContext,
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

    let typed = context.sent.typed("address", kind.as_str());
    let input = |&(name, label, of): &TextField| {
        let stored = current.as_ref().and_then(of).cloned().unwrap_or_default();
        Input::new(name, label, stored, &typed)
    };
    let street = current
        .as_ref()
        .map_or_default(|address| address.lines.join("\n"));

    Ok(html(&Page {
        layout,
        entry,
        kind,
        version: row.version,
        current: current.as_ref().map_or_default(address_lines),
        recipient: RECIPIENT.iter().map(input).collect(),
        street: Input::new("lines", "Street and number", street, &typed),
        place: PLACE.iter().map(input).collect(),
        country_change,
    }))
}
