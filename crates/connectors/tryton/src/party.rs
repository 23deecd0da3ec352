//! Maps customers to parties: one per shop customer or guest order. Party codes are unique in
//! Tryton, so concurrent orders of one customer create one party.
//!
//! An existing party only ever gains addresses. A different VAT number becomes a new party, because
//! Tryton prints it from the party.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::text::{customer_name, non_blank, person, returning_customer, vat_number};
use connector::http::nothing_changed;
use model::json::Json;
use model::order::{Address, Business, Customer, Order};

use super::rest::{Reply, Rest};
use super::sale::Buyer;
use super::value;

const MODEL: &str = "party.party";

/// The fields by which addresses are compared.
const ADDRESS: [&str; 6] = [
    "party_name",
    "attn",
    "street_unstructured",
    "postal_code",
    "city",
    "country",
];

/// The fields to fetch of a party.
const FIELDS: &[&str] = &[
    "code",
    "addresses.party_name",
    "addresses.attn",
    "addresses.street_unstructured",
    "addresses.postal_code",
    "addresses.city",
    "addresses.country",
];

/// Finds or creates the party and addresses of an order. On failure the sale was not sent.
pub(super) async fn buyer(
    rest: &Rest,
    order: &Order,
    code: &str,
    countries: &HashMap<String, i64>,
) -> Result<Buyer, Failure> {
    let address = |address: &Option<Address>| {
        address
            .as_ref()
            .map(|address| wanted(address, countries))
            .transpose()
    };
    let billing = address(&order.billing_address)?;
    let shipping = address(&order.shipping_address)?;
    let invoice = billing.clone().or_else(|| shipping.clone());
    let shipment = shipping.or(billing);
    let addresses: Vec<Json> = [invoice.clone(), shipment.clone()]
        .into_iter()
        .flatten()
        .collect();
    let party = match find(rest, code).await? {
        Some(party) => with_addresses(rest, party, &addresses).await?,
        None => create(rest, order, code, &addresses).await?,
    };
    // If Tryton normalised the address so that it no longer matches, it is the newest one.
    let newest = || {
        all(&party)
            .iter()
            .filter_map(|address| value::id(address, &["id"]))
            .max()
    };
    let place = |address: &Option<Json>| match address {
        Some(address) => has(&party, address).or_else(newest),
        // An order without an address uses the party's first.
        None => all(&party)
            .first()
            .and_then(|address| value::id(address, &["id"])),
    };
    let no_address =
        || Failure::Misconfigured("the API user may not read addresses of parties".to_owned());
    Ok(Buyer {
        party: value::id(&party, &["id"]).ok_or_else(no_address)?,
        invoice_address: place(&invoice).ok_or_else(no_address)?,
        shipment_address: place(&shipment).ok_or_else(no_address)?,
    })
}

/// The party's code. It includes the channel, because customer ids are unique only within one.
pub(super) fn code(order: &Order, web_shop: u32, reference: &str) -> String {
    let code = match returning_customer(order) {
        Some(customer) => {
            let customer = customer.replace('%', "%25").replace('/', "%2F");
            match order.channel_or_empty() {
                "" => format!("{web_shop}-C-{customer}"),
                channel => format!("{web_shop}-C-{channel}/{customer}"),
            }
        }
        None => format!("{web_shop}-G-{reference}"),
    };
    match vat_number(order) {
        Some(number) => format!("{code}-VAT-{number}"),
        None => code,
    }
}

async fn find(rest: &Rest, code: &str) -> Result<Option<Json>, Failure> {
    let domain = value::list([value::condition("code", "=", Json::from(code))]);
    Ok(rest.search(MODEL, domain, FIELDS).await?.into_iter().next())
}

async fn create(
    rest: &Rest,
    order: &Order,
    code: &str,
    addresses: &[Json],
) -> Result<Json, Failure> {
    let once = async |checked| {
        rest.create(MODEL, &record(order, code, addresses, checked), FIELDS)
            .await
            .map_err(nothing_changed)
    };
    let mut reply = once(true).await?;
    // An invalid VAT number must not fail the order, so retry with an untyped identifier.
    if matches!(reply, Reply::Rejected(_))
        && vat_number(order).is_some()
        && find(rest, code).await?.is_none()
    {
        reply = once(false).await?;
    }
    match reply {
        Reply::Done(party) => Ok(party),
        // A concurrent order of this customer may have created the party.
        Reply::Rejected(text) => match find(rest, code).await? {
            Some(party) => with_addresses(rest, party, addresses).await,
            None => Err(Failure::Rejected(format!(
                "the ERP rejected the customer: {text}"
            ))),
        },
        Reply::Missing => Err(Failure::Unreachable(
            "the ERP has no parties endpoint at this URL".to_owned(),
        )),
    }
}

/// Adds the addresses that the party lacks.
async fn with_addresses(rest: &Rest, party: Json, addresses: &[Json]) -> Result<Json, Failure> {
    let lacking: Vec<Json> = addresses
        .iter()
        .filter(|address| has(&party, address).is_none())
        .cloned()
        .collect();
    let lacking = if addresses.is_empty() && all(&party).is_empty() {
        vec![Json::Object(Vec::new())]
    } else {
        distinct(lacking)
    };
    if lacking.is_empty() {
        return Ok(party);
    }

    let Some(id) = value::id(&party, &["id"]) else {
        return Ok(party);
    };
    let change = Json::object([("addresses", value::create(lacking))]);
    match rest
        .update(MODEL, id, &change, FIELDS)
        .await
        .map_err(nothing_changed)?
    {
        Reply::Done(party) => Ok(party),
        Reply::Rejected(text) => Err(Failure::Rejected(format!(
            "the ERP rejected the address: {text}"
        ))),
        Reply::Missing => Err(Failure::NotDelivered(
            "the ERP's party has just been deleted".to_owned(),
        )),
    }
}

/// The record of a new party. With `checked`, Tryton validates the VAT number and prints it on
/// invoices. Destructured exhaustively, so that a new field forces a decision here.
fn record(order: &Order, code: &str, addresses: &[Json], checked: bool) -> Json {
    let (email, phone, business) = match &order.customer {
        // Names are mapped by `text::customer_name`. `guest` and `locale` are not sent.
        Some(Customer {
            guest: _,
            name: _,
            first_name: _,
            last_name: _,
            locale: _,
            email,
            phone,
            business,
        }) => (
            email.as_deref().and_then(non_blank),
            phone.as_deref().and_then(non_blank),
            business.as_ref(),
        ),
        None => (None, None, None),
    };
    let email = email.map(|email| {
        contact(
            if is_plain_email(email) {
                "email"
            } else {
                "other"
            },
            email,
        )
    });
    // Tryton may validate the type "phone", and an order must not fail for that.
    let phone = phone.map(|phone| contact("other", phone));
    let numbers = business.into_iter().flat_map(|firm| {
        let Business {
            name: _,
            registration_number,
            tax_number,
            vat_number,
        } = firm;
        // Untyped identifiers are not validated, and the API promises no checksum.
        [
            (vat_number, checked.then_some("eu_vat")),
            (tax_number, None),
            (registration_number, None),
        ]
    });
    let numbers = numbers.filter_map(|(number, kind)| {
        let number = non_blank(number.as_deref()?)?;
        Some(Json::object([
            ("type", value::optional(kind)),
            ("code", Json::from(number)),
        ]))
    });
    let addresses = if addresses.is_empty() {
        vec![Json::Object(Vec::new())]
    } else {
        distinct(addresses.to_vec())
    };
    Json::object([
        ("name", Json::from(customer_name(order))),
        ("code", Json::from(code)),
        ("addresses", value::create(addresses)),
        (
            "contact_mechanisms",
            value::create(email.into_iter().chain(phone)),
        ),
        ("identifiers", value::create(numbers)),
    ])
}

/// The billing and shipping address may be equal.
fn distinct(addresses: Vec<Json>) -> Vec<Json> {
    let mut different: Vec<Json> = Vec::new();
    for address in addresses {
        if !different.contains(&address) {
            different.push(address);
        }
    }
    different
}

fn contact(kind: &str, text: &str) -> Json {
    Json::object([("type", Json::from(kind)), ("value", Json::from(text))])
}

/// Whether the address passes any validation that Tryton may apply.
fn is_plain_email(text: &str) -> bool {
    let plain = |part: &str| {
        !part.starts_with('.')
            && !part.ends_with('.')
            && !part.contains("..")
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-_+".contains(&byte))
    };
    text.split_once('@').is_some_and(|(local, host)| {
        !local.is_empty() && host.contains('.') && plain(local) && plain(host)
    })
}

/// An address as Tryton stores it, trimmed. The region becomes a street line, because Tryton
/// accepts only its own subdivisions.
fn wanted(address: &Address, countries: &HashMap<String, i64>) -> Result<Json, Failure> {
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
        // Mapped by `sale::comment_of`.
        phone: _,
    } = address;
    let person = person([first_name, last_name]);
    let (party_name, attention) = match company.as_deref().and_then(non_blank) {
        Some(company) => (Some(company.to_owned()), person),
        None => (person, None),
    };
    let lines = lines
        .iter()
        .chain(region)
        .filter_map(|line| non_blank(line))
        .collect::<Vec<_>>();
    let street = (!lines.is_empty()).then(|| lines.join("\n"));
    let country = match country.as_deref() {
        None => Json::Null,
        Some(code) => value::integer(*countries.get(code).ok_or_else(|| {
            Failure::Rejected(format!(
                "the ERP does not know the country {code}; import its countries"
            ))
        })?),
    };
    Ok(Json::object([
        ("party_name", value::optional(party_name.as_deref())),
        ("attn", value::optional(attention.as_deref())),
        ("street_unstructured", value::optional(street.as_deref())),
        (
            "postal_code",
            value::optional(postal_code.as_deref().and_then(non_blank)),
        ),
        ("city", value::optional(city.as_deref().and_then(non_blank))),
        ("country", country),
    ]))
}

fn all(party: &Json) -> &[Json] {
    party
        .get("addresses")
        .and_then(Json::as_array)
        .unwrap_or_default()
}

/// The id of the party's address that equals `address`.
fn has(party: &Json, address: &Json) -> Option<i64> {
    let blank = |value: Option<&Json>| {
        value
            .cloned()
            .filter(|value| value.as_text() != Some(""))
            .unwrap_or(Json::Null)
    };
    let same = |theirs: &&Json| {
        ADDRESS
            .iter()
            .all(|field| blank(theirs.get(field)) == blank(address.get(field)))
    };
    all(party)
        .iter()
        .find(same)
        .and_then(|found| value::id(found, &["id"]))
}
