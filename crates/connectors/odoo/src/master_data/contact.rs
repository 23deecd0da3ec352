//! Maps a customer and an address to the columns of a contact, and recognises a contact that has an
//! address already. No I/O.

use connector::erp::text::{customer_name, non_blank, person, vat_number};
use connector::erp::value;
use model::json::Json;
use model::order::{Address, Business, Customer, Order};

use crate::api::Row;
use crate::external_id::ExternalId;
use crate::record::{html, linked_id};

/// The fields that decide whether a contact is an order's address.
pub(super) const ADDRESS_FIELDS: &[&str] = &[
    "name",
    "street",
    "street2",
    "zip",
    "city",
    "country_code",
    "email",
    "phone",
];

/// The import column of a contact's state.
pub(super) const STATE: &str = "state_id/.id";

/// A customer with the contacts that it has, itself included.
pub(super) struct Family<'a> {
    pub(super) customer: i64,
    pub(super) contacts: &'a [Json],
    pub(super) order: &'a Order,
}

impl Family<'_> {
    /// The columns of the contact for an address. Invoices and carriers need e-mail and phone.
    pub(super) fn columns(&self, address: &Address) -> Row {
        let name = self.addressee(address).map(|name| ("name", name));
        let phone = phone_of_address(address).or(phone_of_customer(self.order));

        name.into_iter()
            .chain(address_columns(address))
            .chain(contact_details(self.order, phone))
            .collect()
    }

    /// The oldest contact that says the same as `columns`.
    pub(super) fn find(&self, columns: &Row) -> Option<i64> {
        let state = cell(columns, STATE).and_then(|id| id.parse().ok());

        self.contacts
            .iter()
            .filter(|contact| state.is_none() || linked_id(contact, "state_id") == state)
            .filter(|contact| {
                ADDRESS_FIELDS
                    .iter()
                    .all(|field| self.agrees(contact, field, columns))
            })
            .filter_map(|contact| value::id(contact, &["id"]))
            .min()
    }

    /// Whether one field of a contact says the same as `columns`.
    fn agrees(&self, contact: &Json, field: &str, columns: &Row) -> bool {
        let column = if field == "country_code" {
            "country_id"
        } else {
            field
        };
        let wanted = cell(columns, column).map(normalized);
        let stored = contact.text(field).and_then(non_blank).map(normalized);

        match (field, wanted) {
            ("email" | "phone", None) => true,
            ("name", None) => stored.is_none_or(|name| name == normalized(&self.name())),
            (_, wanted) => stored == wanted,
        }
    }

    /// The customer's name in Odoo.
    fn name(&self) -> String {
        let own = self
            .contacts
            .iter()
            .find(|contact| value::id(contact, &["id"]) == Some(self.customer));
        own.and_then(|contact| contact.text("name"))
            .map_or_else(|| customer_name(self.order), str::to_owned)
    }

    /// Odoo prints the customer's name before a contact's, so the contact must not repeat it.
    fn addressee(&self, address: &Address) -> Option<String> {
        let printed = [Some(normalized(&self.name())), company_name(self.order)];
        let names = [
            address.company.clone(),
            person([&address.first_name, &address.last_name]),
        ];

        let names: Vec<&str> = names
            .iter()
            .flatten()
            .filter_map(|name| non_blank(name))
            .filter(|name| !printed.contains(&Some(normalized(name))))
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}

fn cell<'a>(row: &'a Row, column: &str) -> Option<&'a str> {
    let (_, text) = row.iter().find(|(name, _)| *name == column)?;
    Some(text)
}

/// A text for comparison, regardless of case and spacing.
pub(super) fn normalized(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .to_lowercase()
}

/// The normalised name of the buyer, if that is a company.
pub(super) fn company_name(order: &Order) -> Option<String> {
    order
        .customer
        .as_ref()?
        .business
        .as_ref()
        .map(|_| normalized(&customer_name(order)))
}

/// The customer's row. Destructured exhaustively, so that a new field forces a decision here.
pub(super) fn customer_columns(order: &Order, id: &ExternalId, address: Option<&Address>) -> Row {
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

    let phone = phone_of_customer(order).or(address.and_then(phone_of_address));
    let place = address.map_or_default(address_columns);
    columns
        .into_iter()
        .filter_map(|(column, text)| Some((column, text?)))
        .chain(contact_details(order, phone))
        .chain(place)
        .collect()
}

/// The columns for the customer's e-mail address, and for `phone`.
fn contact_details(order: &Order, phone: Option<&str>) -> Row {
    let customer = order.customer.as_ref();
    let email = customer.and_then(|customer| non_blank(customer.email.as_deref()?));

    [("email", email), ("phone", phone)]
        .into_iter()
        .filter_map(|(column, text)| Some((column, text?.to_owned())))
        .collect()
}

fn phone_of_customer(order: &Order) -> Option<&str> {
    non_blank(order.customer.as_ref()?.phone.as_deref()?)
}

fn phone_of_address(address: &Address) -> Option<&str> {
    non_blank(address.phone.as_deref()?)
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
pub(super) fn address_columns(address: &Address) -> Row {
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
        // Mapped by `contact_details`.
        phone: _,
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
