//! Finds or creates the contacts of an order: one customer per VAT number, or else per e-mail
//! address and name, with a child contact for each further address.
//!
//! Odoo prints the customer's name on every invoice and parcel. So Anna and Bernd are two customers,
//! even if they order with one e-mail address or from one account.
//!
//! Existing contacts are reused, and only a [correction](super::correction) changes one. A new
//! contact gets an external id that is derived from what identifies it, so concurrent first orders
//! of one customer create one contact.

use connector::Failure;
use connector::erp::text::{customer_name, non_blank, returning_customer, vat_number};
use connector::erp::{Outgoing, value};
use connector::http::nothing_changed;
use ledger::name::{is_same_name, name_key};
use model::json::Json;
use model::order::{Address, Order};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::contact::{
    ADDRESS_FIELDS, Family, STATE, address_columns, company_name, customer_columns, normalized,
};
use super::{legacy, locale, region};
use crate::api::{Api, Reply, Row, is_transient};
use crate::external_id::ExternalId;
use crate::failure::rejected_if_final;
use crate::lookup::{is_named, name_in, names_of};
use crate::options::EmailMatch;
use crate::record::{CONTACT, ids, linked_id};
use crate::session::Session;

/// After this many counted attempts (a few minutes by default), a crash is blamed on the VAT
/// number.
const CRASH_ATTEMPTS: i32 = 10;

/// Fewer digits are a placeholder such as "n/a" or "0", which unrelated buyers share.
const MIN_VAT_DIGITS: usize = 5;

/// The field with the payment terms that Odoo gives a customer's sales.
const PAYMENT_TERMS: &str = "property_payment_term_id";

/// The ids of an order's contacts. For an order without an address, Odoo uses the customer's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Buyer {
    pub(crate) customer: i64,
    pub(crate) invoice_address: Option<i64>,
    pub(crate) shipping_address: Option<i64>,
    /// Whether the customer's payment terms grant a discount for paying early. The shop has granted
    /// none, so the sale must not get these terms. In some countries they even lower the tax.
    pub(crate) has_early_payment_discount: bool,
}

/// The contact that is an order's customer.
pub(crate) struct MainContact {
    pub(super) id: i64,
    /// Whether the service has created it, for this tenant.
    pub(super) is_ours: bool,
}

impl MainContact {
    /// Its record among `contacts`. An archived customer has none.
    pub(super) fn record<'a>(&self, contacts: &'a [Json]) -> Option<&'a Json> {
        contacts
            .iter()
            .find(|contact| value::id(contact, &["id"]) == Some(self.id))
    }
}

/// Finds or creates the customer and the addresses of an order. After a failure, the order itself has
/// not been sent.
pub(crate) async fn find_or_create(
    session: &Session<'_>,
    order: &Order,
    message: &Outgoing,
) -> Result<Buyer, Failure> {
    let api = &session.api;
    let billing = addresses(order).map(|(billing, _)| billing);

    let own_id = external_id(session.tenant, order, &message.reference);
    let mut customer = match find_customer(session, order, &own_id).await? {
        Some(customer) => customer,
        None => create_customer(session, order, &own_id, billing, message).await?,
    };

    let mut contacts = Vec::new();
    if billing.is_some() || buyer_name(order).is_some() {
        contacts = contacts_of(api, &customer).await?;
    }

    // The external id of an account or an e-mail address leads to whoever has ordered with it first.
    if let Some(name) = buyer_name(order)
        && vat_key(order).is_none()
        && let Some(stored) = customer.record(&contacts)
        && is_another_buyer(stored, order, &name)
    {
        let key = digest([own_id.name(), name_key(&name).as_str()]);
        let id = ExternalId::of(&[session.tenant, "buyer", &key]);
        customer = create_customer(session, order, &id, billing, message).await?;
        contacts = contacts_of(api, &customer).await?;

        // A correction may have turned that customer into the buyer's company, too. In Odoo 20, only
        // its name shows that.
        while company_name(order).is_none()
            && let Some(stored) = customer.record(&contacts)
            && is_another_buyer(stored, order, &name)
            && (is_stored_company(stored) || !api.keeps_company_flag().await?)
        {
            let id = ExternalId::of(&[session.tenant, "buyer", &key, &customer.id.to_string()]);
            customer = create_customer(session, order, &id, billing, message).await?;
            contacts = contacts_of(api, &customer).await?;
        }
    }

    buyer_with_addresses(session, order, message, &customer, &contacts).await
}

/// Finds or creates the addresses of an order whose customer is known.
pub(crate) async fn with_customer(
    session: &Session<'_>,
    order: &Order,
    message: &Outgoing,
    customer: &MainContact,
) -> Result<Buyer, Failure> {
    let contacts = contacts_of(&session.api, customer).await?;
    buyer_with_addresses(session, order, message, customer, &contacts).await
}

/// The billing and the shipping address. An order with only one address uses it for both purposes.
fn addresses(order: &Order) -> Option<(&Address, &Address)> {
    let billing = order.billing_address.as_ref();
    let shipping = order.shipping_address.as_ref();
    billing.or(shipping).zip(shipping.or(billing))
}

/// Completes a customer with the order's addresses. `contacts` are those that it has so far.
async fn buyer_with_addresses(
    session: &Session<'_>,
    order: &Order,
    message: &Outgoing,
    customer: &MainContact,
    contacts: &[Json],
) -> Result<Buyer, Failure> {
    let terms = customer
        .record(contacts)
        .and_then(|own| linked_id(own, PAYMENT_TERMS));
    let has_early_payment_discount = grants_discount(&session.api, terms).await?;

    let Some((billing, shipping)) = addresses(order) else {
        return Ok(Buyer {
            customer: customer.id,
            invoice_address: None,
            shipping_address: None,
            has_early_payment_discount,
        });
    };

    let family = Family {
        customer: customer.id,
        contacts,
        order,
    };

    // An invoice or delivery contact would become the default for the staff's own sales.
    let (invoice_type, shipping_type) = if customer.is_ours {
        ("invoice", "delivery")
    } else {
        ("other", "other")
    };
    let invoice_address = address(session, &family, billing, invoice_type, message).await?;
    let shipping_address = if family.columns(shipping) == family.columns(billing) {
        invoice_address
    } else {
        address(session, &family, shipping, shipping_type, message).await?
    };

    Ok(Buyer {
        customer: customer.id,
        invoice_address: Some(invoice_address),
        shipping_address: Some(shipping_address),
        has_early_payment_discount,
    })
}

/// Whether a stored customer is somebody else than the order's buyer, who is called `name`.
pub(super) fn is_another_buyer(customer: &Json, order: &Order, name: &str) -> bool {
    let Some(stored) = customer.text("name") else {
        return false;
    };

    // "Anna Maria Erste" may be Anna Erste, but the company "Anna Erste GmbH" is not.
    let is_either_a_company = is_stored_company(customer) || company_name(order).is_some();
    if is_either_a_company && name_key(stored) != name_key(name) {
        return true;
    }

    !is_same_name(stored, name)
}

fn is_stored_company(customer: &Json) -> bool {
    customer.get("is_company").and_then(Json::as_bool) == Some(true)
}

/// The customer's own contact, and its child contacts.
pub(super) async fn contacts_of(api: &Api, customer: &MainContact) -> Result<Vec<Json>, Failure> {
    let domain = json!([["id", "child_of", customer.id]]);
    let fields = [ADDRESS_FIELDS, &["is_company", "state_id", PAYMENT_TERMS]].concat();
    api.search(CONTACT, domain, &fields).await
}

/// Whether the payment terms with this id have a discount for paying early.
async fn grants_discount(api: &Api, terms: Option<i64>) -> Result<bool, Failure> {
    let Some(id) = terms else {
        return Ok(false);
    };

    let domain = json!([
        ["early_discount", "=", true],
        ["active", "in", [true, false]]
    ]);
    let with_discount = api.search("account.payment.term", domain, &["id"]).await?;
    Ok(ids(&with_discount).contains(&id))
}

/// The external id for a new customer. The format must never change.
fn external_id(tenant: &str, order: &Order, reference: &str) -> ExternalId {
    if let Some(account) = returning_customer(order) {
        // Customer ids are unique only within a channel.
        let mut parts = vec![tenant, "customer", order.channel_or_empty(), account];
        if let Some(number) = vat_number(order) {
            parts.extend(["vat", number]);
        }
        return ExternalId::of(&parts);
    }

    if let Some(number) = vat_key(order) {
        return ExternalId::of(&[tenant, "vat", &number]);
    }
    if let Some(email) = email(order) {
        let company = company_name(order).unwrap_or_default();
        return ExternalId::of(&[tenant, "email", &digest([email.as_str(), company.as_str()])]);
    }
    ExternalId::of(&[tenant, "guest", reference])
}

/// The customer that Odoo has already. Of several, this takes the one with `own_id`, or else the
/// oldest.
async fn find_customer(
    session: &Session<'_>,
    order: &Order,
    own_id: &ExternalId,
) -> Result<Option<MainContact>, Failure> {
    let (candidates, accepts_any) = if let Some(number) = vat_key(order) {
        (with_vat_number(&session.api, &number).await?, true)
    } else if let Some(email) = email(order) {
        let accepts_any = session.options.match_email == EmailMatch::All;
        (with_email(&session.api, order, &email).await?, accepts_any)
    } else {
        return Ok(None);
    };

    let names = names_of(session, CONTACT, &candidates).await?;
    let customer = candidates
        .into_iter()
        .map(|id| MainContact {
            id,
            is_ours: ExternalId::is_of_tenant(name_in(&names, id), session.tenant),
        })
        .filter(|contact| accepts_any || contact.is_ours)
        .min_by_key(|contact| (!is_named(&names, contact.id, own_id), contact.id));
    Ok(customer)
}

/// The ids of the customers with this VAT number.
async fn with_vat_number(api: &Api, number: &str) -> Result<Vec<i64>, Failure> {
    // Odoo stores some numbers with punctuation.
    let pattern: String = number
        .chars()
        .flat_map(|character| [character, '%'])
        .collect();
    let domain = json!([
        ["vat", "=ilike", pattern],
        "|",
        ["parent_id", "=", false],
        ["is_company", "=", true]
    ]);

    let mut rows = api.search(CONTACT, domain, &["vat"]).await?;
    rows.retain(|row| row.text("vat").is_some_and(|vat| compact(vat) == number));
    Ok(ids(&rows))
}

/// The ids of the customers with this e-mail address who can be the order's buyer.
async fn with_email(api: &Api, order: &Order, email: &str) -> Result<Vec<i64>, Failure> {
    let domain = json!([["email_normalized", "=", email], ["parent_id", "=", false]]);
    let mut rows = api.search(CONTACT, domain, &["name", "is_company"]).await?;

    // A private order must not be invoiced to the buyer's company, nor the reverse.
    let is_company = company_name(order).is_some();
    let has_company_flag = !rows.is_empty() && api.keeps_company_flag().await?;
    if has_company_flag {
        rows.retain(|row| row.get("is_company").and_then(Json::as_bool) == Some(is_company));
    }

    // One word more makes another company, whereas a person may leave out their middle name.
    let name = customer_name(order);
    if is_company {
        rows.retain(|row| row.text("name").map(normalized) == Some(normalized(&name)));
    } else if buyer_name(order).is_some() || !has_company_flag {
        rows.retain(|row| row.text("name").is_some_and(|own| is_same_name(own, &name)));
    }
    Ok(ids(&rows))
}

async fn create_customer(
    session: &Session<'_>,
    order: &Order,
    id: &ExternalId,
    address: Option<&Address>,
    message: &Outgoing,
) -> Result<MainContact, Failure> {
    let api = &session.api;

    let mut row = customer_columns(order, id, address);
    if let Some(address) = address {
        row = with_state(api, row, address).await?;
    }
    if let Some(code) = locale::language(session, order).await? {
        row.push(("lang", code));
    }

    let id = import_contact(api, row, message).await?;
    Ok(MainContact { id, is_ours: true })
}

/// The id of the contact that has this address. It is created if the customer has none.
async fn address(
    session: &Session<'_>,
    family: &Family<'_>,
    address: &Address,
    contact_type: &str,
    message: &Outgoing,
) -> Result<i64, Failure> {
    let api = &session.api;

    // Every external id is derived from this form, which has the region as a street line.
    let without_state = family.columns(address);
    let mut columns = with_state(api, without_state.clone(), address).await?;
    if let Some(id) = family
        .find(&columns)
        .or_else(|| legacy::contact_without_state(family, address))
    {
        return Ok(id);
    }

    if let Some(code) = locale::language(session, family.order).await? {
        columns.push(("lang", code));
    }
    let parent = family.customer.to_string();
    let row_with_id = |parts: &[&str]| {
        let mut row = vec![
            ("id", ExternalId::of(parts).to_string()),
            ("parent_id/.id", parent.clone()),
            ("type", contact_type.to_owned()),
        ];
        row.extend(columns.iter().cloned());
        row
    };

    let content = digest(without_state.iter().flat_map(|(name, text)| [*name, text]));
    let row = row_with_id(&[session.tenant, "address", &parent, &content]);
    let id = import_contact(api, row, message).await?;
    let is_new = !ids(family.contacts).contains(&id);
    if is_new {
        return Ok(id);
    }

    // Staff have edited the contact with that external id, so it no longer is the order's address.
    let reference = &message.reference;
    let row = row_with_id(&[session.tenant, "address", &parent, &content, reference]);
    import_contact(api, row, message).await
}

/// Moves the region from a contact's street lines to its state, if Odoo has that state. A code that
/// only the shop understands is left out in any case.
async fn with_state(api: &Api, mut row: Row, address: &Address) -> Result<Row, Failure> {
    let state = locale::state_of(api, address).await?;
    let place = address.country.as_deref().zip(address.region.as_deref());
    let is_code = place.is_some_and(|(country, text)| region::is_internal_code(country, text));
    if state.is_none() && !is_code {
        return Ok(row);
    }

    let with_region = address_columns(address);
    let without_region = address_columns(&Address {
        region: None,
        ..address.clone()
    });
    row.retain(|cell| !with_region.contains(cell));
    row.extend(without_region);
    row.extend(state.map(|state| (STATE, state.to_string())));
    Ok(row)
}

/// Creates a contact unless its external id exists, and returns its id.
async fn import_contact(api: &Api, mut row: Row, message: &Outgoing) -> Result<i64, Failure> {
    let mut reply = import_once(api, &row).await;

    // An invalid VAT number must not fail the order, so retry without the number, which is also in
    // the contact's notes. A transient error says nothing about the number.
    let may_be_invalid = match &reply {
        Ok(Reply::Rejected(text)) => !is_transient(text),
        Err(Failure::Crashed(_)) => message.counted_attempts >= CRASH_ATTEMPTS,
        _ => false,
    };
    let has_vat_number = row.iter().any(|(column, _)| *column == "vat");
    if may_be_invalid && has_vat_number {
        row.retain(|(column, _)| *column != "vat");
        reply = import_once(api, &row).await;
    }

    match reply? {
        done @ Reply::Done(_) => done.imported_id().ok_or_else(|| {
            Failure::NotDelivered("the ERP did not return the customer's ID".to_owned())
        }),
        Reply::Rejected(text) => Err(rejected_if_final(
            message,
            format!("the ERP rejected the customer: {text}"),
        )),
    }
}

/// Whatever has become of the contact, the order has not been sent, so no outcome is unknown.
async fn import_once(api: &Api, row: &Row) -> Result<Reply, Failure> {
    api.load(CONTACT, std::slice::from_ref(row))
        .await
        .map_err(nothing_changed)
}

fn compact(vat_number: &str) -> String {
    vat_number
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|character| character.to_ascii_uppercase())
        .collect()
}

/// The buyer's VAT number without punctuation, if it can identify a company.
pub(super) fn vat_key(order: &Order) -> Option<String> {
    vat_number(order)
        .map(compact)
        .filter(|number| number.chars().filter(char::is_ascii_digit).count() >= MIN_VAT_DIGITS)
}

/// The buyer's name, if the order states one. The recipient of its goods may be somebody else.
fn buyer_name(order: &Order) -> Option<String> {
    let mut names = Vec::new();
    if let Some(customer) = &order.customer {
        names.extend([&customer.name, &customer.first_name, &customer.last_name]);
        names.extend(customer.business.as_ref().map(|business| &business.name));
    }
    if let Some(address) = &order.billing_address {
        names.extend([&address.company, &address.first_name, &address.last_name]);
    }

    let mut stated = names.into_iter().flatten();
    let has_name = stated.any(|name| non_blank(name).is_some());
    has_name.then(|| customer_name(order))
}

pub(super) fn email(order: &Order) -> Option<String> {
    non_blank(order.customer.as_ref()?.email.as_deref()?).map(normalized)
}

/// Keeps personal data out of external ids, which outlive an anonymised contact.
fn digest<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let text: String = parts.into_iter().flat_map(|part| [part, "\n"]).collect();
    hex::encode(&Sha256::digest(text)[..16])
}
