//! Maps customers to contacts: one customer per VAT number, or else per e-mail address, with a
//! child contact for each further address.
//!
//! Existing contacts are reused and never changed. New ones get an external id derived from what
//! identifies them, so concurrent first orders of one customer create one contact.

use connector::Failure;
use connector::erp::text::{customer_name, non_blank, person, returning_customer, vat_number};
use connector::erp::{Outgoing, value};
use model::json::Json;
use model::order::{Address, Business, Customer, Order};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::api::{Reply, Row};
use super::external_id::ExternalId;
use super::lookup::{ids, is_named};
use super::options::EmailMatch;
use super::{Session, html, is_transient, linked_id, rejected_if_final};

const MODEL: &str = "res.partner";

/// The fields that decide whether a contact is an order's address.
const FIELDS: &[&str] = &[
    "name",
    "street",
    "street2",
    "zip",
    "city",
    "country_code",
    "email",
    "phone",
];

const STATE: &str = "state_id/.id";

/// After this many counted attempts (a few minutes by default), a crash is blamed on the VAT
/// number.
const CRASH_ATTEMPTS: i32 = 10;

/// Fewer digits are a placeholder such as "n/a" or "0", which unrelated buyers share.
const MIN_VAT_DIGITS: usize = 5;

/// The ids of an order's contacts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Buyer {
    pub(super) customer: i64,
    /// `None` if the order has no address; Odoo then uses the customer's.
    pub(super) invoice: Option<i64>,
    /// `None` like `invoice`.
    pub(super) delivery: Option<i64>,
}

impl Session<'_> {
    /// Finds or creates the customer and addresses of an order. On failure the order was not sent.
    pub(super) async fn buyer(&self, order: &Order, delivery: &Outgoing) -> Result<Buyer, Failure> {
        let billing = order.billing_address.as_ref();
        let shipping = order.shipping_address.as_ref();
        let own_id = self.customer_id(order, &delivery.reference);
        let (customer, is_ours) = if let Some(found) = self.find_customer(order, &own_id).await? {
            found
        } else {
            let mut row = contact(order, &own_id, billing.or(shipping));
            if let Some(address) = billing.or(shipping) {
                row = self.with_state(row, address).await?;
            }
            row.extend(self.language(order).await?.map(|code| ("lang", code)));
            (self.load_contact(row, delivery).await?, true)
        };
        let Some((billing, shipping)) = billing.or(shipping).zip(shipping.or(billing)) else {
            return Ok(Buyer {
                customer,
                invoice: None,
                delivery: None,
            });
        };
        let known = self
            .api
            .search(
                MODEL,
                json!([["id", "child_of", customer]]),
                &[FIELDS, &["state_id"]].concat(),
            )
            .await?;
        let family = Family {
            customer,
            known: &known,
            order,
        };
        // An invoice or delivery contact would become the default for the staff's own sales.
        let kind = |kind| if is_ours { kind } else { "other" };
        let invoice = self
            .address(&family, billing, kind("invoice"), delivery)
            .await?;
        let ship_to = if family.columns(shipping) == family.columns(billing) {
            invoice
        } else {
            self.address(&family, shipping, kind("delivery"), delivery)
                .await?
        };
        Ok(Buyer {
            customer,
            invoice: Some(invoice),
            delivery: Some(ship_to),
        })
    }

    /// The external id for a new customer. The format must never change.
    fn customer_id(&self, order: &Order, reference: &str) -> ExternalId {
        let tenant = self.tenant;
        if let Some(account) = returning_customer(order) {
            // Customer ids are unique only within a channel.
            let mut parts = vec![tenant, "customer", order.channel_or_empty(), account];
            parts.extend(
                vat_number(order)
                    .into_iter()
                    .flat_map(|number| ["vat", number]),
            );
            return ExternalId::of(&parts);
        }
        match (vat_key(order), email(order)) {
            (Some(number), _) => ExternalId::of(&[tenant, "vat", &number]),
            (None, Some(email)) => {
                let company = company(order).unwrap_or_default();
                ExternalId::of(&[tenant, "email", &digest([email.as_str(), company.as_str()])])
            }
            (None, None) => ExternalId::of(&[tenant, "guest", reference]),
        }
    }

    /// The existing customer, and whether this tenant has created it. Of several, that with `own_id`
    /// or else the oldest is taken.
    async fn find_customer(
        &self,
        order: &Order,
        own_id: &ExternalId,
    ) -> Result<Option<(i64, bool)>, Failure> {
        let (candidates, accepts_any) = if let Some(number) = vat_key(order) {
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
            let mut rows = self.api.search(MODEL, domain, &["vat"]).await?;
            rows.retain(|row| row.text("vat").is_some_and(|vat| compact(vat) == number));
            (rows, true)
        } else if let Some(email) = email(order) {
            // A private order must not be invoiced to the buyer's company, nor the reverse.
            let company = company(order);
            let domain = json!([["email_normalized", "=", email], ["parent_id", "=", false]]);
            let mut rows = self
                .api
                .search(MODEL, domain, &["name", "is_company"])
                .await?;
            let has_flag = !rows.is_empty() && self.api.keeps_company_flag().await?;
            if has_flag {
                rows.retain(|row| {
                    row.get("is_company").and_then(Json::as_bool) == Some(company.is_some())
                });
            }
            if company.is_some() || !has_flag {
                rows.retain(|row| {
                    row.text("name").map(normalized) == Some(normalized(&customer_name(order)))
                });
            }
            (rows, self.options.match_email == EmailMatch::All)
        } else {
            return Ok(None);
        };
        let ids = ids(&candidates);
        let names = self.names_of(MODEL, &ids).await?;
        let is_ours = |id: i64| {
            names
                .text(&id.to_string())
                .is_some_and(|name| ExternalId::is_of_tenant(name, self.tenant))
        };
        let accepted = ids.into_iter().filter(|id| accepts_any || is_ours(*id));
        Ok(accepted
            .min_by_key(|id| (!is_named(&names, *id, own_id), *id))
            .map(|id| (id, is_ours(id))))
    }

    /// The contact that has this address, which is created if the customer has none.
    async fn address(
        &self,
        family: &Family<'_>,
        address: &Address,
        kind: &str,
        delivery: &Outgoing,
    ) -> Result<i64, Failure> {
        // Version 0.2 had no states. Its contacts, and every external id, have the region as a street line.
        let plain = family.columns(address);
        let mut columns = self.with_state(plain.clone(), address).await?;
        if let Some(id) = family.find(&columns).or_else(|| family.find(&plain)) {
            return Ok(id);
        }
        columns.extend(
            self.language(family.order)
                .await?
                .map(|code| ("lang", code)),
        );
        let parent = family.customer.to_string();
        let content = digest(plain.iter().flat_map(|(name, text)| [*name, text]));
        let load = async |id: ExternalId| {
            let head = [
                ("id", id.to_string()),
                ("parent_id/.id", parent.clone()),
                ("type", kind.to_owned()),
            ];
            self.load_contact(
                head.into_iter().chain(columns.iter().cloned()).collect(),
                delivery,
            )
            .await
        };
        let id = load(ExternalId::of(&[self.tenant, "address", &parent, &content])).await?;
        if !ids(family.known).contains(&id) {
            return Ok(id);
        }
        // Staff have edited that contact, so it no longer is the order's address.
        load(ExternalId::of(&[
            self.tenant,
            "address",
            &parent,
            &content,
            &delivery.reference,
        ]))
        .await
    }

    /// Moves the region from a contact's street lines to its state, if Odoo has that state.
    async fn with_state(&self, mut row: Row, address: &Address) -> Result<Row, Failure> {
        if let Some(state) = self.state_of(address).await? {
            let with_region = cells(address);
            row.retain(|cell| !with_region.contains(cell));
            row.extend(cells(&Address {
                region: None,
                ..address.clone()
            }));
            row.push((STATE, state.to_string()));
        }
        Ok(row)
    }

    /// Creates a contact unless its external id exists, and returns its id.
    async fn load_contact(&self, mut row: Row, delivery: &Outgoing) -> Result<i64, Failure> {
        let once = async |row: &Row| {
            self.api
                .load(MODEL, std::slice::from_ref(row))
                .await
                .map_err(connector::http::nothing_changed)
        };
        let mut reply = once(&row).await;
        // An invalid VAT number must not fail the order, so retry without it; it is also in the
        // notes. A transient error says nothing about the number.
        let is_checked = match &reply {
            Ok(Reply::Rejected(text)) => !is_transient(text),
            Err(Failure::Crashed(_)) => delivery.counted_attempts >= CRASH_ATTEMPTS,
            _ => false,
        };
        if is_checked && row.iter().any(|(column, _)| *column == "vat") {
            row.retain(|(column, _)| *column != "vat");
            reply = once(&row).await;
        }
        match reply? {
            done @ Reply::Done(_) => done.imported_id().ok_or_else(|| {
                Failure::NotDelivered("the ERP did not return the customer's id".to_owned())
            }),
            Reply::Rejected(text) => Err(rejected_if_final(
                delivery,
                format!("the ERP rejected the customer: {text}"),
            )),
        }
    }
}

/// A customer with the contacts that it has, itself included.
struct Family<'a> {
    customer: i64,
    known: &'a [Json],
    order: &'a Order,
}

impl Family<'_> {
    /// The customer's name in Odoo.
    fn name(&self) -> String {
        let own = self
            .known
            .iter()
            .find(|row| value::id(row, &["id"]) == Some(self.customer));
        own.and_then(|row| row.text("name"))
            .map_or_else(|| customer_name(self.order), str::to_owned)
    }

    /// The columns of the contact for an address. Invoices and carriers need e-mail and phone.
    fn columns(&self, address: &Address) -> Row {
        let name = self.addressee(address).map(|name| ("name", name));
        name.into_iter()
            .chain(cells(address))
            .chain(contact_details(self.order))
            .collect()
    }

    /// Odoo prints the customer's name before a contact's, so the contact must not repeat it.
    fn addressee(&self, address: &Address) -> Option<String> {
        let printed = [Some(normalized(&self.name())), company(self.order)];
        let names = [
            address.company.clone(),
            person([&address.first_name, &address.last_name]),
        ];
        let names = names.iter().flatten().filter_map(|name| non_blank(name));
        let names: Vec<&str> = names
            .filter(|name| !printed.contains(&Some(normalized(name))))
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// The oldest contact that says the same as `columns`.
    fn find(&self, columns: &Row) -> Option<i64> {
        let customer = normalized(&self.name());
        let agrees = |row: &Json, field: &str| {
            let column = if field == "country_code" {
                "country_id"
            } else {
                field
            };
            let wanted = columns
                .iter()
                .find(|(name, _)| *name == column)
                .map(|(_, text)| normalized(text));
            let stored = row.text(field).and_then(non_blank).map(normalized);
            match (field, wanted) {
                ("email" | "phone", None) => true,
                ("name", None) => stored.is_none_or(|name| name == customer),
                (_, wanted) => stored == wanted,
            }
        };
        let state = columns
            .iter()
            .find(|(name, _)| *name == STATE)
            .and_then(|(_, id)| id.parse().ok());
        let is_in_state = |row: &Json| state.is_none() || linked_id(row, "state_id") == state;
        let matching = self
            .known
            .iter()
            .filter(|row| is_in_state(row) && FIELDS.iter().all(|field| agrees(row, field)));
        matching.filter_map(|row| value::id(row, &["id"])).min()
    }
}

/// A text for comparison, regardless of case and spacing.
fn normalized(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .to_lowercase()
}

fn compact(vat_number: &str) -> String {
    vat_number
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|character| character.to_ascii_uppercase())
        .collect()
}

/// The buyer's VAT number without punctuation, if it can identify a company.
fn vat_key(order: &Order) -> Option<String> {
    vat_number(order)
        .map(compact)
        .filter(|number| number.chars().filter(char::is_ascii_digit).count() >= MIN_VAT_DIGITS)
}

fn email(order: &Order) -> Option<String> {
    non_blank(order.customer.as_ref()?.email.as_deref()?).map(normalized)
}

/// The normalised name of the buyer, if that is a company.
fn company(order: &Order) -> Option<String> {
    order
        .customer
        .as_ref()?
        .business
        .as_ref()
        .map(|_| normalized(&customer_name(order)))
}

/// Keeps personal data out of external ids, which outlive an anonymised contact.
fn digest<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let text: String = parts.into_iter().flat_map(|part| [part, "\n"]).collect();
    hex::encode(&Sha256::digest(text)[..16])
}

/// The customer's row. Destructured exhaustively, so that a new field forces a decision here.
fn contact(order: &Order, id: &ExternalId, address: Option<&Address>) -> Row {
    // Names are mapped by `text::customer_name`, and `locale` by `language`. `guest` is not sent.
    let business = order.customer.as_ref().and_then(|customer| {
        let Customer {
            guest: _,
            name: _,
            first_name: _,
            last_name: _,
            email: _,
            phone: _,
            locale: _,
            business,
        } = customer;
        business.as_ref()
    });
    let columns = [
        ("id", Some(id.to_string())),
        ("type", Some("contact".to_owned())),
        ("is_company", business.map(|_| "1".to_owned())),
        ("name", Some(customer_name(order))),
        (
            "ref",
            order
                .customer_id
                .as_deref()
                .and_then(non_blank)
                .map(str::to_owned),
        ),
        ("vat", vat_number(order).map(str::to_owned)),
        ("comment", business.and_then(numbers)),
    ];
    let place = address.map(cells).unwrap_or_default();
    columns
        .into_iter()
        .filter_map(|(column, text)| Some((column, text?)))
        .chain(contact_details(order))
        .chain(place)
        .collect()
}

/// The customer's email and phone columns.
fn contact_details(order: &Order) -> Row {
    let Some(customer) = &order.customer else {
        return Row::new();
    };
    let columns = [("email", &customer.email), ("phone", &customer.phone)];
    columns
        .into_iter()
        .filter_map(|(column, text)| Some((column, non_blank(text.as_deref()?)?.to_owned())))
        .collect()
}

/// The company's registration and tax numbers, for the contact's notes.
fn numbers(business: &Business) -> Option<String> {
    let Business {
        name: _,
        registration_number,
        tax_number,
        vat_number,
    } = business;
    let numbers = [
        ("VAT number", vat_number),
        ("Tax number", tax_number),
        ("Company number", registration_number),
    ];
    let lines = numbers
        .iter()
        .filter_map(|(name, number)| Some(format!("{name}: {}", non_blank(number.as_deref()?)?)));
    let lines = lines.collect::<Vec<_>>().join("\n");
    (!lines.is_empty()).then(|| html(&lines))
}

/// The address columns, with the region as a street line.
fn cells(address: &Address) -> Row {
    let Address {
        // Mapped by `addressee`.
        first_name: _,
        last_name: _,
        company: _,
        lines,
        city,
        postal_code,
        region,
        country,
        // Mapped by `text::comment`.
        pickup_point_id: _,
    } = address;
    let mut lines = lines
        .iter()
        .chain(region)
        .filter_map(|line| non_blank(line));
    let street = lines.next().unwrap_or_default().to_owned();
    let text = |text: &Option<String>| {
        text.as_deref()
            .and_then(non_blank)
            .unwrap_or_default()
            .to_owned()
    };
    let columns = [
        ("street", street),
        ("street2", lines.collect::<Vec<_>>().join(", ")),
        ("zip", text(postal_code)),
        ("city", text(city)),
        ("country_id", text(country)),
    ];
    columns
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .collect()
}
