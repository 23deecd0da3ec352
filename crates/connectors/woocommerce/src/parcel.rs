//! How WooCommerce shows a shipment. Each function compares what the shop lists with what it should
//! list, and returns the missing requests: none if an earlier attempt has arrived.

use model::json::Json;
use model::shipment::Shipment;
use serde_json::{Value, json};

use super::api;
use super::read::{id, id_in, list, text};

/// The private metadata key of a fulfillment that holds the ERP's id of the shipment.
const NAME: &str = "_order_service_shipment";

/// A request that changes a list: its method, the suffix of the list's path, and its body.
pub type Write = (&'static str, String, Option<Value>);

/// The lists of an order in which a shop may show a shipment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShownIn {
    /// WooCommerce's own, where that feature is on.
    Fulfillments,
    /// That of the plugin "Shipment Tracking", and of plugins with the same API.
    Trackings,
    /// The notes to the customer, which every shop has.
    Notes,
}

impl ShownIn {
    /// The lists that can hold this shipment or the tracking number that it `replaced`, best first.
    pub fn fitting(shipment: &Shipment, replaced: Option<&str>) -> impl Iterator<Item = ShownIn> {
        let fulfillments = (!shipment.items.is_empty()).then_some(ShownIn::Fulfillments);
        let trackings = shipment
            .tracking_number
            .as_deref()
            .or(replaced)
            .is_some()
            .then_some(ShownIn::Trackings);
        [fulfillments, trackings, Some(ShownIn::Notes)]
            .into_iter()
            .flatten()
    }

    /// The path of this list for an order.
    #[must_use]
    pub fn path(self, order_id: &str) -> String {
        match self {
            ShownIn::Fulfillments => format!("{}/fulfillments", api::one(order_id)),
            ShownIn::Trackings => {
                format!("/wp-json/wc-shipment-tracking/v3/orders/{order_id}/shipment-trackings")
            }
            ShownIn::Notes => api::notes(order_id),
        }
    }
}

/// A fulfillment is recognised by the shipment's id in it, and is updated in place.
#[must_use]
pub fn fulfillment(listed: &[Json], shipment: &Shipment) -> Option<Write> {
    let name = Some(shipment.external_shipment_id.as_str());
    let wanted = [
        (NAME, name),
        ("_tracking_number", shipment.tracking_number.as_deref()),
        ("_shipment_provider", shipment.carrier.as_deref()),
        ("_tracking_url", shipment.tracking_url.as_deref()),
    ];
    let has = |fulfillment: &Json, (key, value): (&str, Option<&str>)| {
        let entry = list(fulfillment, "meta_data")
            .into_iter()
            .find(|entry| entry.text("key") == Some(key));
        is_same(
            &entry
                .and_then(|entry| id_in(entry, "value"))
                .unwrap_or_default(),
            value.unwrap_or_default(),
        )
    };
    let entry = |key: &str, value: Value| json!({ "id": 0, "key": key, "value": value });
    let mut entries =
        Vec::from(wanted.map(|(key, value)| entry(key, value.unwrap_or_default().into())));
    let place = match listed.iter().find(|known| has(known, (NAME, name))) {
        Some(known) if wanted.into_iter().all(|wanted| has(known, wanted)) => return None,
        Some(known) => {
            // The shop deletes each entry that a change leaves out.
            let is_other = |entry: &&Json| {
                wanted
                    .iter()
                    .all(|(key, _)| entry.text("key") != Some(*key))
            };
            entries.extend(
                list(known, "meta_data")
                    .into_iter()
                    .filter(is_other)
                    .map(|entry| as_json(&entry.to_string())),
            );
            format!("/{}", id(known).unwrap_or_default())
        }
        None => {
            let items = shipment.items.iter().map(
                |item| json!({ "item_id": as_json(&item.line_id), "qty": as_json(&item.qty.normalize().to_string()) }),
            );
            entries.push(entry("_items", items.collect()));
            String::new()
        }
    };
    let body = json!({ "status": "fulfilled", "is_fulfilled": true, "meta_data": entries });
    Some(("POST", format!("{place}?notify_customer=true"), Some(body)))
}

/// A tracking is recognised by its number and cannot be updated, so the `replaced` one is deleted.
#[must_use]
pub fn trackings(listed: &[Json], shipment: &Shipment, replaced: Option<&str>) -> Vec<Write> {
    let find = |number: Option<&str>| {
        let number = number?;
        listed.iter().find(|known| {
            id_in(known, "tracking_number").is_some_and(|known| is_same(&known, number))
        })
    };
    let known = find(shipment.tracking_number.as_deref());
    let mut writes = Vec::new();
    if let Some(wrong) = find(replaced).filter(|wrong| Some(*wrong) != known) {
        writes.push((
            "DELETE",
            format!("/{}", id_in(wrong, "tracking_id").unwrap_or_default()),
            None,
        ));
    }
    if known.is_none() && shipment.tracking_number.is_some() {
        let carrier = shipment.carrier.as_deref().unwrap_or_default();
        let mut body =
            json!({ "tracking_provider": carrier, "tracking_number": shipment.tracking_number });
        if let Some(at) = &shipment.shipped_at {
            body["date_shipped"] = at.date().to_string().into();
        }
        if let Some(url) = &shipment.tracking_url {
            body["custom_tracking_provider"] = carrier.into();
            body["custom_tracking_link"] = url.as_str().into();
        }
        writes.push(("POST", String::new(), Some(body)));
    }
    writes
}

/// A note is recognised by its text, which is therefore frozen. The customer has it by mail, so a
/// later tracking number is a new note.
#[must_use]
pub fn note(listed: &[Json], shipment: &Shipment, heading: &str) -> Option<Write> {
    let tracking = [
        &shipment.carrier,
        &shipment.tracking_number,
        &shipment.tracking_url,
    ]
    .into_iter()
    .flatten();
    let content = tracking.fold(
        format!("{heading}: {}", shipment.external_shipment_id),
        |content, more| content + ", " + more,
    );
    let is_there = listed
        .iter()
        .any(|known| text(known, "note").is_some_and(|known| is_same(&known, &content)));
    let body = json!({ "note": html_escape::encode_text(&content), "customer_note": true });
    (!is_there).then(|| ("POST", String::new(), Some(body)))
}

/// Whether a fully shipped order may be set to `completed`. An unpaid one may not: the shop would
/// mark it as paid, and we would import a payment that nobody made.
#[must_use]
pub fn may_be_completed(order: &Json) -> bool {
    order.text("status") == Some("processing") && text(order, "date_paid_gmt").is_some()
}

/// WordPress drops backslashes and spaces from what it stores.
fn is_same(stored: &str, sent: &str) -> bool {
    let is_kept = |letter: &char| *letter != '\\' && !letter.is_whitespace();
    stored
        .chars()
        .filter(is_kept)
        .eq(sent.chars().filter(is_kept))
}

/// Parses a text as JSON, such as a number, or else keeps it as a string.
fn as_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}
