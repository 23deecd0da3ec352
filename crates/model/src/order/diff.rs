//! How two versions of an order differ. Only what makes the ERP do something else counts: goods,
//! money and addresses, but not the payment method, the customer's account or a plugin's note.

use std::fmt;

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::{Address, Attribute, LineKind, Order, OrderLine};
use crate::money::{Currency, exact};

/// What an [`OrderChange`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangedField {
    /// A line's quantity. It is empty on the side that lacks the line.
    Quantity,
    /// A line's total.
    Price,
    /// What a line sells: another product, shipping method or kind.
    Product,
    /// The code of the same product.
    Sku,
    /// The options that the customer chose for a line.
    Options,
    /// What the customer pays.
    Total,
    /// The shipping address.
    ShippingAddress,
    /// The billing address.
    BillingAddress,
    /// The customer's name, e-mail address or phone, or the phone of an address.
    Contact,
    /// The company's registration, tax or VAT number.
    CompanyNumbers,
    /// The pickup point.
    PickupPoint,
    /// The customer's note.
    Note,
    /// The goods no longer wait for the payment. The values are the payment methods.
    Hold,
    /// What a refund credits. [`OrderChange::line`] is the refund's id.
    CreditNote,
    /// The money that has arrived with a payment. [`OrderChange::line`] is the payment's reference.
    Payment,
    /// The money that has gone back for a refund. [`OrderChange::line`] is the refund's id.
    Payout,
}

/// One change, with both values as display text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderChange {
    /// What changed.
    pub field: ChangedField,
    /// The name of the line; empty for a field of the order.
    pub line: String,
    /// The value before.
    pub old: String,
    /// The value after.
    pub new: String,
}

impl OrderChange {
    /// The quantity of a line's goods that the order did not have before this change.
    #[must_use]
    pub fn added_to(&self, line: &OrderLine) -> Decimal {
        let quantity = |text: &str| exact(text).unwrap_or_default();
        match self.field {
            _ if self.line != name(line) => Decimal::ZERO,
            ChangedField::Quantity => {
                (quantity(&self.new) - quantity(&self.old)).max(Decimal::ZERO)
            }
            ChangedField::Product => line.qty,
            _ => Decimal::ZERO,
        }
    }

    /// The change that takes this one back.
    #[must_use]
    pub fn reversed(&self) -> OrderChange {
        OrderChange {
            old: self.new.clone(),
            new: self.old.clone(),
            ..self.clone()
        }
    }
}

impl fmt::Display for OrderChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OrderChange {
            field,
            line,
            old,
            new,
        } = self;
        let what = match field {
            ChangedField::Quantity if new.is_empty() => return write!(f, "{line} is gone"),
            ChangedField::Quantity if old.is_empty() => return write!(f, "{new} of {line} is new"),
            ChangedField::Quantity => return write!(f, "{new} of {line} instead of {old}"),
            ChangedField::Total => return write!(f, "the customer pays {new} instead of {old}"),
            ChangedField::Hold => {
                return write!(f, "the goods no longer wait for a payment by {old}");
            }
            ChangedField::Price => &format!("the price of {line}"),
            ChangedField::Product => "a line",
            ChangedField::CreditNote => &format!("the credit note of refund {line}"),
            ChangedField::Payment => &format!("the payment {line}"),
            ChangedField::Payout => &format!("the payout of refund {line}"),
            ChangedField::Sku => &format!("the SKU of {line}"),
            ChangedField::Options => &format!("the options of {line}"),
            ChangedField::ShippingAddress => "the shipping address",
            ChangedField::BillingAddress => "the billing address",
            ChangedField::Contact => "the customer's name, e-mail address or phone",
            ChangedField::CompanyNumbers => "the company's numbers",
            ChangedField::PickupPoint => "the pickup point",
            ChangedField::Note => "the customer's note",
        };
        write!(f, "{what} (now '{new}', was '{old}')")
    }
}

/// All changes in one phrase.
#[must_use]
pub fn describe(changes: &[OrderChange]) -> String {
    changes
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

/// The changes from `old` to `new`; empty if the ERP would do the same for both.
#[must_use]
pub fn between(old: &Order, new: &Order) -> Vec<OrderChange> {
    if old == new {
        return Vec::new();
    }
    let mut changes = Vec::new();
    for line in &old.items {
        match new.items.iter().find(|other| is_same_line(line, other)) {
            Some(other) => changes.extend(line_changes(line, other)),
            None => changes.push(of_line(
                ChangedField::Quantity,
                line,
                [quantity(line), String::new()],
            )),
        }
    }
    let added = new
        .items
        .iter()
        .filter(|line| !old.items.iter().any(|other| is_same_line(other, line)));
    changes.extend(added.map(|line| {
        of_line(
            ChangedField::Quantity,
            line,
            [String::new(), quantity(line)],
        )
    }));

    let mut compare = |field, counts: bool, value: fn(&Order) -> String| {
        let (old, new) = (value(old), value(new));
        if counts && (old != new || field == ChangedField::Hold) {
            changes.push(OrderChange {
                field,
                line: String::new(),
                old,
                new,
            });
        }
    };
    compare(
        ChangedField::Total,
        old.gross().is_some() && new.gross().is_some(),
        total,
    );
    compare(ChangedField::ShippingAddress, true, |order| {
        postal(order.shipping_address.as_ref())
    });
    compare(ChangedField::BillingAddress, true, |order| {
        postal(order.billing_address.as_ref())
    });
    compare(ChangedField::Contact, true, contact);
    compare(ChangedField::CompanyNumbers, true, company_numbers);
    compare(ChangedField::PickupPoint, true, |order| {
        joined(order.shipping_address.iter().map(|to| &to.pickup_point_id))
    });
    compare(ChangedField::Note, true, |order| joined([&order.note]));
    let is_released = old.waits_for_payment() && !new.waits_for_payment();
    compare(ChangedField::Hold, is_released, |order| {
        joined(order.payment.iter().map(|payment| &payment.method))
    });
    changes
}

/// A line is recognised by its id, or else by its name, or else by its SKU.
fn is_same_line(one: &OrderLine, other: &OrderLine) -> bool {
    if one.line_id.is_some() || other.line_id.is_some() {
        return one.line_id == other.line_id;
    }
    if one.name.is_some() || other.name.is_some() {
        return one.name == other.name;
    }

    one.sku == other.sku
}

fn line_changes(old: &OrderLine, new: &OrderLine) -> Vec<OrderChange> {
    let mut changes = Vec::new();
    let mut add = |field, value: fn(&OrderLine) -> String| {
        changes.push(of_line(field, new, [old, new].map(value)));
    };
    if old.qty != new.qty {
        add(ChangedField::Quantity, quantity);
    } else if old.total != new.total {
        add(ChangedField::Price, |line| {
            line.total
                .map_or_default(|total| total.normalize().to_string())
        });
    }
    // A product that has left the catalogue has no SKU any more.
    let has_other_sku = new.sku.is_some() && old.sku != new.sku;
    // A shop stores a line's name with the order, but shows the product's current SKU.
    let is_replaced = name(old) != name(new) && (has_other_sku || new.kind == LineKind::Shipping);
    let is_other_variant =
        old.variant_id.is_some() && new.variant_id.is_some() && old.variant_id != new.variant_id;
    if old.kind != new.kind || is_replaced || is_other_variant {
        add(ChangedField::Product, |line| {
            format!(
                "{} {}",
                line.kind.as_str(),
                joined([&line.name, &line.sku, &line.variant_id])
            )
        });
    } else if has_other_sku {
        add(ChangedField::Sku, |line| joined([&line.sku]));
    }
    if new.kind == LineKind::Product && has_other_options(old, new) {
        add(ChangedField::Options, options);
    }
    changes
}

/// Whether the customer has chosen otherwise. Plugins add attributes for their own use, so an added
/// one counts only on a line that has a blank one: it may be the size that was left open.
#[must_use]
pub fn has_other_options(old: &OrderLine, new: &OrderLine) -> bool {
    let has_lost = old
        .attributes
        .iter()
        .any(|attribute| !new.attributes.contains(attribute));
    let (blank, chosen): (Vec<_>, Vec<_>) = new
        .attributes
        .iter()
        .partition(|attribute| attribute.value.is_empty());
    has_lost
        || (!blank.is_empty()
            && chosen
                .iter()
                .any(|attribute| !old.attributes.contains(attribute)))
}

fn of_line(field: ChangedField, line: &OrderLine, [old, new]: [String; 2]) -> OrderChange {
    OrderChange {
        field,
        line: name(line),
        old,
        new,
    }
}

fn name(line: &OrderLine) -> String {
    let name = line.name.as_deref().or(line.sku.as_deref());
    name.map_or_else(|| line.kind.as_str().to_owned(), |name| format!("'{name}'"))
}

fn quantity(line: &OrderLine) -> String {
    line.qty.normalize().to_string()
}

fn options(line: &OrderLine) -> String {
    let option = |Attribute { name, value }: &Attribute| format!("{name}: {value}");
    line.attributes
        .iter()
        .map(option)
        .collect::<Vec<_>>()
        .join(", ")
}

fn total(order: &Order) -> String {
    let amount = order.gross().unwrap_or_default();
    Currency::from_code(&order.currency).map_or_else(
        || amount.to_string(),
        |currency| currency.format_amount(amount),
    )
}

fn postal(address: Option<&Address>) -> String {
    let Some(address) = address else {
        return String::new();
    };
    let Address {
        first_name,
        last_name,
        company,
        lines,
        city,
        postal_code,
        region,
        country,
        pickup_point_id: _,
        // Compared by `contact`, because a new number sends no goods elsewhere.
        phone: _,
    } = address;
    let street = (!lines.is_empty()).then(|| lines.join(", "));
    joined([
        company,
        first_name,
        last_name,
        &street,
        postal_code,
        city,
        region,
        country,
    ])
}

fn contact(order: &Order) -> String {
    let of_customer = order
        .customer
        .iter()
        .flat_map(|who| [&who.first_name, &who.last_name, &who.email, &who.phone]);

    let labelled = |label: &str, address: Option<&Address>| {
        Some(format!("{label} {}", address?.phone.as_deref()?))
    };
    let of_addresses = [
        labelled("shipping", order.shipping_address.as_ref()),
        labelled("billing", order.billing_address.as_ref()),
    ];

    joined(of_customer.chain(&of_addresses))
}

fn company_numbers(order: &Order) -> String {
    let business = order
        .customer
        .iter()
        .filter_map(|customer| customer.business.as_ref());
    joined(business.flat_map(|business| {
        [
            &business.registration_number,
            &business.tax_number,
            &business.vat_number,
        ]
    }))
}

fn joined<'a>(parts: impl IntoIterator<Item = &'a Option<String>>) -> String {
    parts
        .into_iter()
        .filter_map(Option::as_deref)
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::Body;

    #[test]
    fn the_phone_of_an_address_is_a_contact_detail_and_no_new_address() {
        let order = |phone: &str| {
            let text = format!(
                r#"{{"currency":"EUR","items":[],"shippingAddress":{{"city":"Bonn","phone":{phone}}}}}"#
            );
            Order::read(&crate::json::parse(text.as_bytes()).unwrap()).unwrap()
        };

        for (old, new) in [("null", r#""1""#), (r#""1""#, r#""2""#), (r#""1""#, "null")] {
            let changes = between(&order(old), &order(new));

            let fields: Vec<ChangedField> = changes.iter().map(|change| change.field).collect();
            assert_eq!(fields, [ChangedField::Contact], "{old} to {new}");
        }
    }

    #[test]
    fn lines_without_id_and_name_are_told_apart_by_their_sku() {
        let order = |books: u32| {
            let items = format!(r#"[{{"sku":"MUG","qty":"1"}},{{"sku":"BOOK","qty":"{books}"}}]"#);
            let text = format!(r#"{{"customerId":"c","currency":"EUR","items":{items}}}"#);
            Order::read(&crate::json::parse(text.as_bytes()).unwrap()).unwrap()
        };

        let changes = between(&order(2), &order(3));

        let fields: Vec<ChangedField> = changes.iter().map(|change| change.field).collect();
        assert_eq!(fields, [ChangedField::Quantity]);
    }
}
