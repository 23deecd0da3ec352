//! Who buys: a contact of Odoo's for each customer of the shop, and for each order of a guest one of its own, with a contact below
//! it for each address. What is there is never changed: another address is another contact, and so is a VAT number, which Odoo prints
//! from the contact.

use connector::Failure;
use connector::erp::Outgoing;
use connector::erp::words::{customer_name, person, returning_customer, said, vat_number};
use model::order::{Address, Business, Customer, Order};
use sha2::{Digest, Sha256};

use super::api::{Api, Row, Said};
use super::external_id::ExternalId;
use super::{html, is_passing, refused_at_last};

const MODEL: &str = "res.partner";

/// After so many spent attempts a crash is taken to come from an odd VAT number. With the default pauses they take some minutes.
const CRASH_LASTS: i32 = 10;

/// Who buys, by external ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Buyer {
    pub(super) customer: ExternalId,
    /// Where the invoice goes; absent: to the customer.
    pub(super) invoice: Option<ExternalId>,
    /// Where the goods go; likewise.
    pub(super) delivery: Option<ExternalId>,
}

/// Finds or makes the customer of an order, with its addresses. Whatever fails here, the order was not sent.
pub(super) async fn buyer(api: &Api, order: &Order, tenant: &str, delivery: &Outgoing) -> Result<Buyer, Failure> {
    // A customer's id is the shop's own, so that those of two channels do not mix.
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
            // The carrier calls.
            place.extend(reached(order));
        }
        let seal: String = place.iter().flat_map(|(column, text)| [column, text.as_str(), "\n"]).collect();
        let seal = hex::encode(&Sha256::digest(seal)[..8]);
        let own = ExternalId::of(&[customer.as_slice(), &[kind, &seal]].concat());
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
    let mut said = once(&rows).await;
    // Odoo refuses a customer whose VAT number fails its check, and no order must fail for that. The number is in the notes, too.
    // What passes by itself says nothing against the number.
    let is_checked = match &said {
        Ok(Said::Refused(text)) => !is_passing(text),
        Err(Failure::Crashed(_)) => delivery.spent >= CRASH_LASTS,
        _ => false,
    };
    if is_checked && rows[0].iter().any(|(column, _)| *column == "vat") {
        rows[0].retain(|(column, _)| *column != "vat");
        said = once(&rows).await;
    }
    match said? {
        Said::Done(_) => Ok(()),
        Said::Refused(text) => Err(refused_at_last(delivery, format!("the ERP does not take the customer: {text}"))),
    }
}

/// The customer. Each member of a customer stands here, so that a new one does not compile before somebody has decided about it.
fn contact(order: &Order, id: &ExternalId, address: Option<&Address>) -> Row {
    // Names: `words::customer_name`. A guest is a contact as any other, and Odoo has its own languages.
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
        ("ref", order.customer_id.as_deref().and_then(said).map(str::to_owned)),
        ("vat", vat_number(order).map(str::to_owned)),
        ("comment", business.and_then(numbers)),
    ];
    let place = address.map(cells).unwrap_or_default().into_iter().filter(|(column, _)| *column != "name");
    columns.into_iter().filter_map(|(column, text)| Some((column, text?))).chain(reached(order)).chain(place).collect()
}

/// How the customer is reached.
fn reached(order: &Order) -> Row {
    let Some(customer) = &order.customer else { return Row::new() };
    let columns = [("email", &customer.email), ("phone", &customer.phone)];
    columns.into_iter().filter_map(|(column, text)| Some((column, said(text.as_deref()?)?.to_owned()))).collect()
}

/// The numbers of a firm, for people.
fn numbers(business: &Business) -> Option<String> {
    let Business { name: _, registration_number, tax_number, vat_number } = business;
    let numbers = [("VAT number", vat_number), ("Tax number", tax_number), ("Company number", registration_number)];
    let lines = numbers.iter().filter_map(|(name, number)| Some(format!("{name}: {}", said(number.as_deref()?)?)));
    let lines = lines.collect::<Vec<_>>().join("\n");
    (!lines.is_empty()).then(|| html(&lines))
}

/// An address, each member of it. The region, which Odoo knows only from lists of its own, stays a line.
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
        // What people read: `words::comment`.
        pickup_point_id: _,
    } = address;
    let name = [company.clone(), person([first_name, last_name])];
    let name = name.iter().flatten().filter_map(|name| said(name)).collect::<Vec<_>>().join(", ");
    let mut lines = lines.iter().chain(region).filter_map(|line| said(line));
    let street = lines.next().unwrap_or_default().to_owned();
    let text = |text: &Option<String>| text.as_deref().and_then(said).unwrap_or_default().to_owned();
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
