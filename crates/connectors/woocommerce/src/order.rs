//! Maps a WooCommerce order to the body of `orders.create`.
//!
//! The result is compared with orders that older versions imported, so a change of the mapping
//! must not look like an edit.

use std::borrow::Cow;

use model::body::{Body, Kind, is_country};
use model::json::Json;
use model::order::Order;
use rust_decimal::Decimal;
use serde_json::{Map, Value, json};

use super::checkout::{self, BUYER_NUMBER, LANGUAGE, REGISTRATION_NUMBER, TAX_NUMBER, VAT_NUMBER};
use super::lines::{self, Line, Tax};
use super::read::{id, id_in, list, text};
use super::street::{self, Role};
use super::totals::Totals;
use super::{Settings, decimals, place_of_supply, tax_rates};

const BLANK: &str = "The shop sent the order without its key and its customer, as it does while its database is \
    failing. If this persists, save the order in the shop.";

/// The id of the customer's account. WooCommerce gives every guest the id 0.
pub(super) fn customer_id(shop: &Json) -> Option<String> {
    id_in(shop, "customer_id").filter(|id| id != "0")
}

/// Whether the shop failed to load the order's metadata. Only status and lines are right then: the
/// order looks unpaid and never completed.
#[must_use]
pub fn is_blank(order: &Json) -> bool {
    let billing = order.get("billing").unwrap_or(&Json::Null);
    order.text("order_key") == Some("")
        && ["last_name", "email"]
            .into_iter()
            .all(|name| text(billing, name).is_none())
}

/// The body of `orders.create`. The error is a message for the operator.
pub(super) fn body(shop: &Json, channel: &str, settings: &Settings) -> Result<Value, String> {
    let mut totals = Totals::read(shop)?;
    let fewer_decimals = decimals::fewer_than(totals.currency, shop);
    let unit = Decimal::new(1, fewer_decimals.unwrap_or(totals.currency.minor_digits()));
    let mut lines = lines::read(shop, unit, settings)?;
    if lines.is_empty() {
        return Err(
            "The order has no lines in the shop. Add what was bought, and save the order there."
                .to_owned(),
        );
    }
    if fewer_decimals.is_some() {
        decimals::restore(&mut lines, &mut totals, unit);
    }
    lines.extend(totals.difference(shop, &lines, unit));
    let customer = customer_id(shop);
    let billing = shop.get("billing").unwrap_or(&Json::Null);
    if is_blank(shop) {
        return Err(BLANK.to_owned());
    }
    let shipping = shop.get("shipping").unwrap_or(&Json::Null);
    let pickup_point = checkout::pickup_point(shop, settings);
    let number = |given, known| checkout::value(shop, given, known);
    let business = filled(json!({
        "name": text(billing, "company"),
        "registrationNumber": number(&settings.registration_number, REGISTRATION_NUMBER),
        "taxNumber": number(&settings.tax_number, TAX_NUMBER),
        "vatNumber": number(&settings.vat_number, VAT_NUMBER),
    }));
    let mut body = json!({
        "channel": channel,
        "externalOrderId": id(shop),
        "externalOrderNumber": text(shop, "number"),
        "placedAt": text(shop, "date_created_gmt").map(|moment| format!("{moment}Z")),
        "customer": {
            "guest": customer.is_none(),
            "firstName": text(billing, "first_name"),
            "lastName": text(billing, "last_name"),
            "email": text(billing, "email"),
            "phone": text(billing, "phone"),
            "locale": language(shop),
            "business": business,
        },
        "customerId": customer,
        "currency": text(shop, "currency"),
        "items": lines.iter().map(|line| item(line, shop, channel)).collect::<Vec<_>>(),
        "totals": totals.to_json(),
        "discounts": list(shop, "coupon_lines").into_iter().map(discount).collect::<Vec<_>>(),
        "billingAddress": address(billing, &street::lines(shop, Role::Billing, settings), None),
        "shippingAddress": address(shipping, &street::lines(shop, Role::Shipping, settings), pickup_point.as_deref()),
        "payment": payment(shop, settings),
        "note": checkout::note(shop, settings),
    });

    let mut extensions = Map::new();

    // The billing phone is the customer's, which applies to every address without its own.
    let shipping_phone = text(shipping, "phone");
    if shipping_phone.is_some() && shipping_phone != text(billing, "phone") {
        if body["shippingAddress"].is_object() {
            body["shippingAddress"]["phone"] = json!(shipping_phone);
        } else {
            // A number alone must not become the address to which the ERP ships.
            extensions.insert("shippingPhone".to_owned(), json!(shipping_phone));
        }
    }

    if let Some(buyers) = number(&settings.buyer_order_number, BUYER_NUMBER) {
        extensions.insert("buyerOrderNumber".to_owned(), buyers.into());
    }
    extensions.extend(place_of_supply::facts(shop));
    fit(&mut body, extensions);
    Ok(body)
}

/// The language of the checkout: a translation plugin's metadata, or Polylang's field.
fn language(shop: &Json) -> Option<Cow<'_, str>> {
    checkout::value(shop, &[], LANGUAGE).or_else(|| text(shop, "lang"))
}

fn payment(shop: &Json, settings: &Settings) -> Value {
    let method = text(shop, "payment_method");
    let is_listed = method
        .as_deref()
        .is_some_and(|method| super::settings::is_listed(&settings.hold_until_paid, method));
    // Cash on delivery is paid only after the goods have shipped, so they would wait for ever.
    let can_wait = method.as_deref() != Some("cod");

    let mut payment = json!({ "method": method });
    if is_listed && can_wait && text(shop, "date_paid_gmt").is_none() {
        payment["holdUntilPaid"] = true.into();
    }
    filled(payment)
}

fn item(line: &Line, shop: &Json, channel: &str) -> Value {
    let tax = |tax: &Tax| {
        let mut fields = json!({ "rate": tax.rate.map(|rate| rate.to_string()), "amount": tax.amount.to_string() });
        let alike = line.taxes.iter().filter(|other| other.rate == tax.rate);
        if let Some(id) = &tax.id
            && let Some((label, state)) = tax_rates::regional(shop, id, alike.count() > 1)
        {
            fields["rateId"] = tax_rates::rate_id(channel, id).into();
            fields["label"] = label.into();
            if let Some(state) = state {
                fields["region"] = state.into();
            }
        }
        fields
    };
    json!({
        "lineId": line.id,
        "parentLineId": line.parent,
        "kind": line.kind.as_str(),
        "sku": line.sku,
        "variantId": line.variation.as_ref().map(|variation| variation.variant_id(channel)),
        "name": line.name,
        "qty": line.quantity.to_string(),
        "total": line.total.to_string(),
        "taxes": line.taxes.iter().map(tax).collect::<Vec<_>>(),
        "attributes": line.attributes,
    })
}

fn discount(coupon: &Json) -> Value {
    json!({
        "code": text(coupon, "code"),
        "kind": text(coupon, "discount_type"),
        "amount": text(coupon, "discount"),
        "taxAmount": text(coupon, "discount_tax"),
    })
}

fn address(of: &Json, lines: &[String], pickup_point: Option<&str>) -> Value {
    filled(json!({
        "firstName": text(of, "first_name"),
        "lastName": text(of, "last_name"),
        "company": text(of, "company"),
        "lines": (!lines.is_empty()).then_some(lines),
        "city": text(of, "city"),
        "postalCode": text(of, "postcode"),
        "region": text(of, "state"),
        "country": text(of, "country"),
        "pickupPointId": pickup_point,
    }))
}

/// Replaces an object whose fields are all null with null.
fn filled(object: Value) -> Value {
    let has_value = object
        .as_object()
        .is_some_and(|fields| fields.values().any(|value| !value.is_null()));
    if has_value { object } else { Value::Null }
}

/// The most bytes of untruncated texts in `extensions`, a little below its limit.
const MAX_WHOLE: usize = 12 * 1024;

/// Truncates display texts that are too long, and keeps them whole in `extensions.shop`, next to
/// the fields in `whole`.
fn fit(body: &mut Value, mut whole: Map<String, Value>) {
    for field in Order::SCHEMA.fields {
        if let Some(value) = body.get_mut(field.name) {
            cut(value, &field.kind, field.name, &mut whole);
        }
    }
    if !whole.is_empty() {
        body["extensions"] = json!({ "shop": whole });
    }
}

fn cut(value: &mut Value, kind: &Kind, place: &str, whole: &mut Map<String, Value>) {
    match (kind, &mut *value) {
        // A text that must not be empty is an id, and ids are never truncated.
        (Kind::Text { min, max }, Value::String(text))
            if (*min == 0 || place.rsplit('.').next() == Some("name"))
                && text.chars().nth(*max).is_some() =>
        {
            let used: usize = whole.values().filter_map(Value::as_str).map(str::len).sum();
            let kept = text.floor_char_boundary(MAX_WHOLE.saturating_sub(used));
            whole.insert(place.to_owned(), text[..kept].into());
            *text = model::text::truncated(text, *max - 1) + "…";
        }
        (Kind::Country, Value::String(code)) if !is_country(&code.to_ascii_uppercase()) => {
            whole.insert(place.to_owned(), value.take());
        }
        (Kind::Object(object), Value::Object(_)) => {
            for field in object.fields {
                if let Some(value) = value.get_mut(field.name) {
                    cut(
                        value,
                        &field.kind,
                        &format!("{place}.{}", field.name),
                        whole,
                    );
                }
            }
        }
        (Kind::List { of, .. }, Value::Array(elements)) => {
            for (index, element) in elements.iter_mut().enumerate() {
                cut(element, of, &format!("{place}.{index}"), whole);
            }
        }
        _ => {}
    }
}
