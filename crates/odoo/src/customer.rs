//! Maps customers to contacts: one per shop customer or guest order, with a child contact for each
//! address.
//!
//! Existing contacts are never changed. A different address becomes a new contact, and so does a
//! different VAT number, because Odoo prints it from the contact.

use connector::Failure;
use connector::erp::Outgoing;
use connector::erp::text::{customer_name, non_blank, person, returning_customer, vat_number};
use model::order::{Address, Business, Customer, Order};
use sha2::{Digest, Sha256};

use super::api::{Api, Reply, Row};
use super::external_id::ExternalId;
use super::{html, is_transient, rejected_if_final};

const MODEL: &str = "res.partner";

/// After this many counted attempts (a few minutes by default), a crash is blamed on the VAT
/// number.
const CRASH_ATTEMPTS: i32 = 10;

/// The external ids of an order's contacts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Buyer {
    pub(super) customer: ExternalId,
    /// Defaults to the customer.
    pub(super) invoice: Option<ExternalId>,
    /// Defaults to the customer.
    pub(super) delivery: Option<ExternalId>,
}

/// Finds or creates the customer and addresses of an order. On failure the order was not sent.
pub(super) async fn buyer(api: &Api, order: &Order, tenant: &str, delivery: &Outgoing) -> Result<Buyer, Failure> {
    // Customer ids are unique only within a channel.
    let mut customer = match returning_customer(order) {
        Some(customer) => vec![tenant, "customer", order.channel_or_empty(), customer],
        None => vec![tenant, "guest", &delivery.reference],
    };
    customer.extend(vat_number(order).into_iter().flat_map(|number| ["vat", number]));
    let (billing, shipping) = (order.billing_address.as_ref(), order.shipping_address.as_ref());
    let id = ExternalId::of(&customer);
    let mut rows = vec![contact(order, &id, billing.or(shipping))];
    let mut below = |kind: &'static str, address: Option<&Address>| {
        let mut place = cells(address?);
        if kind == "delivery" {
            // The carrier needs them.
            place.extend(contact_details(order));
        }
        let digest: String = place.iter().flat_map(|(column, text)| [column, text.as_str(), "\n"]).collect();
        let digest = hex::encode(&Sha256::digest(digest)[..8]);
        let own = ExternalId::of(&[customer.as_slice(), &[kind, &digest]].concat());
        let mut row = vec![("id", own.to_string()), ("parent_id/id", id.to_string()), ("type", kind.to_owned())];
        row.extend(place);
        rows.push(row);
        Some(own)
    };
    let (invoice, delivery_address) = (below("invoice", billing.or(shipping)), below("delivery", shipping.or(billing)));
    load(api, rows, delivery).await?;
    Ok(Buyer { customer: id, invoice, delivery: delivery_address })
}

async fn load(api: &Api, mut rows: Vec<Row>, delivery: &Outgoing) -> Result<(), Failure> {
    let once = async |rows: &[Row]| api.load(MODEL, rows).await.map_err(connector::http::nothing_changed);
    let mut reply = once(&rows).await;
    // An invalid VAT number must not fail the order, so retry without it; it is also in the notes.
    // A transient error says nothing about the number.
    let is_checked = match &reply {
        Ok(Reply::Rejected(text)) => !is_transient(text),
        Err(Failure::Crashed(_)) => delivery.spent >= CRASH_ATTEMPTS,
        _ => false,
    };
    if is_checked && rows[0].iter().any(|(column, _)| *column == "vat") {
        rows[0].retain(|(column, _)| *column != "vat");
        reply = once(&rows).await;
    }
    match reply? {
        Reply::Done(_) => Ok(()),
        Reply::Rejected(text) => Err(rejected_if_final(delivery, format!("the ERP rejected the customer: {text}"))),
    }
}

/// The customer's row. Destructured exhaustively, so that a new field forces a decision here.
fn contact(order: &Order, id: &ExternalId, address: Option<&Address>) -> Row {
    // Names are mapped by `text::customer_name`. `guest` and `locale` are not sent.
    let business = order.customer.as_ref().and_then(|customer| {
        let Customer { guest: _, name: _, first_name: _, last_name: _, email: _, phone: _, locale: _, business } =
            customer;
        business.as_ref()
    });
    let columns = [
        ("id", Some(id.to_string())),
        ("type", Some("contact".to_owned())),
        ("is_company", business.map(|_| "1".to_owned())),
        ("name", Some(customer_name(order))),
        ("ref", order.customer_id.as_deref().and_then(non_blank).map(str::to_owned)),
        ("vat", vat_number(order).map(str::to_owned)),
        ("comment", business.and_then(numbers)),
    ];
    let place = address.map(cells).unwrap_or_default().into_iter().filter(|(column, _)| *column != "name");
    columns
        .into_iter()
        .filter_map(|(column, text)| Some((column, text?)))
        .chain(contact_details(order))
        .chain(place)
        .collect()
}

/// The customer's email and phone columns.
fn contact_details(order: &Order) -> Row {
    let Some(customer) = &order.customer else { return Row::new() };
    let columns = [("email", &customer.email), ("phone", &customer.phone)];
    columns.into_iter().filter_map(|(column, text)| Some((column, non_blank(text.as_deref()?)?.to_owned()))).collect()
}

/// The company's registration and tax numbers, for the contact's notes.
fn numbers(business: &Business) -> Option<String> {
    let Business { name: _, registration_number, tax_number, vat_number } = business;
    let numbers = [("VAT number", vat_number), ("Tax number", tax_number), ("Company number", registration_number)];
    let lines = numbers.iter().filter_map(|(name, number)| Some(format!("{name}: {}", non_blank(number.as_deref()?)?)));
    let lines = lines.collect::<Vec<_>>().join("\n");
    (!lines.is_empty()).then(|| html(&lines))
}

/// The address columns. The region becomes a street line, because Odoo accepts only its own states.
fn cells(address: &Address) -> Row {
    let Address {
        first_name,
        last_name,
        company,
        lines,
        city,
        postal_code,
        region,
        country,
        // Mapped by `text::comment`.
        pickup_point_id: _,
    } = address;
    let name = [company.clone(), person([first_name, last_name])];
    let name = name.iter().flatten().filter_map(|name| non_blank(name)).collect::<Vec<_>>().join(", ");
    let mut lines = lines.iter().chain(region).filter_map(|line| non_blank(line));
    let street = lines.next().unwrap_or_default().to_owned();
    let text = |text: &Option<String>| text.as_deref().and_then(non_blank).unwrap_or_default().to_owned();
    let columns = [
        ("name", name),
        ("street", street),
        ("street2", lines.collect::<Vec<_>>().join(", ")),
        ("zip", text(postal_code)),
        ("city", text(city)),
        ("country_id", text(country)),
    ];
    columns.into_iter().filter(|(_, text)| !text.is_empty()).collect()
}
