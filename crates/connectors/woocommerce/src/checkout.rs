//! The checkout fields of an order: what plugins keep in the `meta_data` of the order and of its
//! shipping lines. This module knows which of them are read, and which are not.

use std::borrow::Cow;
use std::sync::LazyLock;

use connector::shop::{FieldMeaning, UnreadField};
use model::json::{self, Json};
use regex::Regex;

use super::Settings;
use super::read::{list, plain, text};
use super::street::{self, Role};

/// The keys of company numbers in plugins and checkout fields, after [`bare`].
pub(super) const REGISTRATION_NUMBER: &[&str] =
    &["ic", "ico", "company_wi_id", "company_id", "company_number"];
pub(super) const TAX_NUMBER: &[&str] = &["dic", "company_wi_tax", "tax_id", "tax_number"];
pub(super) const VAT_NUMBER: &[&str] = &[
    "ic_dph",
    "icdph",
    "dic_dph",
    "company_wi_vat",
    "vat",
    "vat_id",
    "vat_number",
    "eu_vat_number",
];

/// The keys of the buyer's own order number.
pub(super) const BUYER_NUMBER: &[&str] = &[
    "po_number",
    "purchase_order_number",
    "customer_order_number",
    "order_reference",
];

/// The keys of the checkout's language in translation plugins.
pub(super) const LANGUAGE: &[&str] = &["wpml_language", "trp_language"];

/// The keys of the carrier's id of a pickup point.
const PICKUP_POINT: &[&str] = &[
    "packetery_point_id",
    "packeta_point_id",
    "paczkomat_id",
    "parcel_machine_id",
    "pakettikauppa_pickup_point_id",
    "pickup_point_id",
    "delivery_point_id",
];

/// The same for plugins that may store a whole record, as the keys of [`Field`]s.
const PICKUP_POINT_IN_RECORD: &[&str] = &[
    "sameday_shipping_locker_id",
    "sameday_shipping_locker_id.lockerid",
    "postnl_delivery_options.pickuplocation.location_code",
    "myparcel_delivery_options.pickuplocation.location_code",
    "sendcloudshipping_service_point_meta.id",
];

/// How the keys begin that WooCommerce and WordPress keep for themselves.
const INTERNAL: &[&str] = &[
    "_wc_order_attribution_",
    "_wp_",
    "_edit_",
    "_debug_log_source",
    "_coupons_hash",
    "_fees_hash",
    "_shipping_hash",
    "_taxes_hash",
    "_anonymized",
    "is_vat_exempt",
];

/// The keys that WooCommerce itself gives a shipping line. They repeat the order's lines, and what
/// the title of a local pickup says.
const INTERNAL_OF_SHIPPING: &[&str] = &[
    "Items",
    "pickup_location",
    "pickup_address",
    "pickup_details",
];

/// How many levels of a record are read.
const MAX_DEPTH: usize = 3;

/// The most characters of a key that are reported.
const MAX_KEY: usize = 120;

const A_PICKUP_POINT: FieldMeaning = FieldMeaning {
    name: "a pickup point",
    setting: "pickupPoint",
    is_part_of_address: true,
};
const A_HOUSE_NUMBER: FieldMeaning = FieldMeaning {
    name: "a house number",
    setting: "houseNumber",
    is_part_of_address: true,
};
const A_TAX_NUMBER: FieldMeaning = FieldMeaning {
    name: "a tax number",
    setting: "vatNumber",
    is_part_of_address: false,
};

/// A value in `meta_data`: under a configured key, which may lead into a record, or else under a
/// known one.
pub(super) fn value<'a>(of: &'a Json, given: &[String], known: &[&str]) -> Option<Cow<'a, str>> {
    let found = |is_wanted: &dyn Fn(&str) -> bool| {
        let mut wanted = list(of, "meta_data")
            .into_iter()
            .filter(|entry| entry.text("key").is_some_and(is_wanted));
        wanted.find_map(|entry| text(entry, "value"))
    };
    if let Some(value) = found(&|key| given.iter().any(|given| given == key)) {
        return Some(value);
    }

    let mut in_records = values_in_records(of, given).into_iter();
    if let Some((_, value)) = in_records.find(|(key, _)| given.contains(key)) {
        return Some(value.into());
    }

    found(&|key| known.contains(&bare(key).as_str()))
}

/// The key and the value of each field in the records of the order itself, such as
/// `_company.vat_id`. Empty unless one of the `configured` keys leads into a record, because
/// reading the records parses their JSON.
pub(super) fn values_in_records(order: &Json, configured: &[String]) -> Vec<(String, String)> {
    if !configured.iter().any(|key| key.contains('.')) {
        return Vec::new();
    }

    fields(order)
        .into_iter()
        .filter(|field| !field.is_of_shipping_line && field.key.contains('.'))
        .map(|field| (field.key, field.value))
        .collect()
}

/// `vat_number` for `_billing_vat_number`, and for `_wc_billing/a-plugin/vat-number`.
fn bare(key: &str) -> String {
    let name = key
        .rsplit('/')
        .next()
        .unwrap_or(key)
        .replace('-', "_")
        .to_ascii_lowercase();
    let name = name.trim_start_matches('_');
    name.strip_prefix("billing_").unwrap_or(name).to_owned()
}

/// The carrier's id of the pickup point: under a configured key, or else under a known one.
pub(super) fn pickup_point(order: &Json, settings: &Settings) -> Option<String> {
    let fields = fields(order);

    let mut configured = settings.pickup_point.iter();
    if let Some(field) = configured.find_map(|key| fields.iter().find(|field| field.key == *key)) {
        return Some(field.value.clone());
    }

    let mut holders = [order].into_iter().chain(list(order, "shipping_lines"));
    if let Some(id) = holders.find_map(|of| value(of, &[], PICKUP_POINT)) {
        return Some(id.into_owned());
    }

    fields
        .into_iter()
        .find(|field| PICKUP_POINT_IN_RECORD.contains(&bare(&field.key).as_str()))
        .map(|field| field.value)
}

/// The order's note: a line for each field that `noteFields` lists, and then the customer's own
/// note. A note that is too long loses its end, so the fields go first.
pub(super) fn note(order: &Json, settings: &Settings) -> Option<String> {
    let mut lines = Vec::new();

    if !settings.note_fields.is_empty() {
        let fields = stated_fields(order);
        for key in &settings.note_fields {
            let listed = fields.iter().filter(|field| field.is_under(key));
            lines.extend(listed.filter_map(Field::line_of_note));
        }
    }
    lines.extend(text(order, "customer_note").map(String::from));

    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// `delivery date` for `_delivery_date`, and for `_wc_other/a-plugin/delivery-date`.
fn label(key: &str) -> String {
    let name = key.rsplit('/').next().unwrap_or(key);
    name.replace(['_', '-', '.'], " ").trim().to_owned()
}

/// One value of the checkout.
struct Field {
    /// Its key in `meta_data`. In a record, the names that lead to the value follow, each after a
    /// full stop: `_carrier_options.locker.id`.
    key: String,
    value: String,
    is_of_shipping_line: bool,
}

impl Field {
    /// Whether the field has this key, or is in the record that has it.
    fn is_under(&self, key: &str) -> bool {
        let rest = self.key.strip_prefix(key);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// Its label and its value. The values of a list are separated by commas.
    fn line_of_note(&self) -> Option<String> {
        let value = match json::parse(self.value.as_bytes()) {
            Ok(list @ Json::Array(_)) => values_in(&list).join(", "),
            _ => self.value.clone(),
        };
        (!value.is_empty()).then(|| format!("{}: {value}", label(&self.key)))
    }
}

/// The texts and numbers in a list, at any depth.
fn values_in(value: &Json) -> Vec<String> {
    match value {
        Json::Array(elements) => elements.iter().flat_map(values_in).collect(),
        Json::Object(fields) => fields.iter().flat_map(|(_, one)| values_in(one)).collect(),
        Json::Text(text) if text.trim().is_empty() => Vec::new(),
        Json::Text(text) => vec![plain(text.trim()).into_owned()],
        Json::Null => Vec::new(),
        other => vec![other.to_string()],
    }
}

/// The [stated fields](stated_fields), without those that only say that an option wasn't chosen.
fn fields(order: &Json) -> Vec<Field> {
    let mut fields = stated_fields(order);
    fields.retain(|field| !["0", "no", "false"].contains(&field.value.as_str()));
    fields
}

/// The values of the order and of its shipping lines, sorted by key. The sequence of `meta_data`
/// must not matter, because it differs between a webhook and the API.
fn stated_fields(order: &Json) -> Vec<Field> {
    let shipping_lines = list(order, "shipping_lines").into_iter();
    let holders = [(order, false)]
        .into_iter()
        .chain(shipping_lines.map(|line| (line, true)));

    let mut fields = Vec::new();
    for (holder, is_of_shipping_line) in holders {
        let mut found = Vec::new();
        for entry in list(holder, "meta_data") {
            if let Some(key) = entry.text("key") {
                collect_values(key, entry, "value", MAX_DEPTH, &mut found);
            }
        }

        fields.extend(found.into_iter().map(|(key, value)| Field {
            key,
            value,
            is_of_shipping_line,
        }));
    }

    fields.sort_by(|one, other| one.key.cmp(&other.key));
    fields
}

/// Adds the value `name` of `parent` under `key`, or each value in it if it is a record. Plugins
/// store a record as an object, or as a text with JSON.
fn collect_values(
    key: &str,
    parent: &Json,
    name: &str,
    depth: usize,
    found: &mut Vec<(String, String)>,
) {
    let parsed = parent
        .text(name)
        .filter(|text| text.starts_with('{'))
        .and_then(|text| json::parse(text.as_bytes()).ok());

    if depth > 0
        && let Some(record) = parsed.as_ref().or(parent.get(name))
        && let Some(entries) = record.as_object()
    {
        for (inner, _) in entries {
            // A record may be indexed by data, such as e-mail addresses, which no key may show.
            let shown: &str = if is_identifier(inner) { inner } else { "*" };
            collect_values(&format!("{key}.{shown}"), record, inner, depth - 1, found);
        }
        return;
    }

    let Some(value) = text(parent, name) else {
        return;
    };
    let value = value.trim();
    if !["", "null"].contains(&value) {
        found.push((key.to_owned(), value.to_owned()));
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-'))
}

/// The filled fields that nothing reads, sorted by key.
pub(super) fn unread(order: &Json, settings: &Settings) -> Vec<UnreadField> {
    let mut fields = fields(order);
    fields.retain(|field| !is_internal(field) && !is_read(field, settings));
    fields.dedup_by(|one, other| one.key == other.key);

    let pickup_key = if pickup_point(order, settings).is_some() {
        None
    } else {
        likely_pickup_point(&fields)
    };

    let mut unread = Vec::new();
    for field in &fields {
        let resembles = if pickup_key == Some(field.key.as_str()) {
            Some(A_PICKUP_POINT)
        } else if is_about_pickup_point(field) {
            // The name and the street of a pickup point need no issue of their own.
            None
        } else if is_missing_house_number(field, order, settings) {
            Some(A_HOUSE_NUMBER)
        } else if is_missing_tax_number(field, order, settings) {
            Some(A_TAX_NUMBER)
        } else {
            None
        };

        let key = model::text::truncated(&field.key, MAX_KEY);
        unread.push(UnreadField { key, resembles });
    }
    unread
}

fn is_internal(field: &Field) -> bool {
    if field.is_of_shipping_line {
        return INTERNAL_OF_SHIPPING.contains(&field.key.as_str());
    }

    INTERNAL.iter().any(|start| field.key.starts_with(start))
}

/// Whether a setting or a built-in list has the field's key.
fn is_read(field: &Field, settings: &Settings) -> bool {
    let name = bare(&field.key);

    let is_pickup_point = settings.pickup_point.contains(&field.key)
        || PICKUP_POINT.contains(&name.as_str())
        || PICKUP_POINT_IN_RECORD.contains(&name.as_str());
    let is_in_note = settings.note_fields.iter().any(|key| field.is_under(key));
    if is_pickup_point || is_in_note {
        return true;
    }

    // Everything else is read only from the order itself.
    if field.is_of_shipping_line {
        return false;
    }

    let configured = [
        &settings.registration_number,
        &settings.tax_number,
        &settings.vat_number,
        &settings.buyer_order_number,
    ];
    let known = [
        REGISTRATION_NUMBER,
        TAX_NUMBER,
        VAT_NUMBER,
        BUYER_NUMBER,
        LANGUAGE,
    ];

    configured.iter().any(|keys| keys.contains(&field.key))
        || known.iter().any(|names| names.contains(&name.as_str()))
        || street::reads(&field.key, settings)
}

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// A key in lower case, with `_` between its words.
fn words_of(key: &str) -> String {
    key.to_lowercase()
        .replace(|letter: char| !letter.is_alphanumeric(), "_")
}

/// The key that most likely has the id of a pickup point. Plugins also store its name and address.
fn likely_pickup_point(fields: &[Field]) -> Option<&str> {
    static ID: LazyLock<Regex> = LazyLock::new(|| pattern("id$|(location|point|locker)_?code$"));

    let candidates: Vec<&str> = fields
        .iter()
        .filter(|field| is_about_pickup_point(field))
        .map(|field| field.key.as_str())
        .collect();

    let id = candidates.iter().find(|key| ID.is_match(&words_of(key)));
    id.or(candidates.first()).copied()
}

fn is_about_pickup_point(field: &Field) -> bool {
    static PLACE: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            "pick_?up|(^|[^b])locker|parcel_?(shop|point|machine|terminal)|point_?(id|relais)|\
             (service|delivery|access|collection|drop|relay)_?point|packstation|paketshop|\
             paczkomat|pudo|easybox|post_?office|afhaalpunt",
        )
    });
    static MOMENT: LazyLock<Regex> = LazyLock::new(|| pattern("date|time|slot"));

    let words = words_of(&field.key);
    let is_flag = ["yes", "true"].contains(&field.value.as_str());
    PLACE.is_match(&words) && !MOMENT.is_match(&words) && !is_flag
}

/// Whether the field looks like a house number, and neither address has its value. Some plugins
/// also copy their fields into the standard ones.
fn is_missing_house_number(field: &Field, order: &Json, settings: &Settings) -> bool {
    static HOUSE: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            "(^|_)(house|haus|huis|street|building|door)_?(n[or]($|_)|num)|civico|popisne|\
             (billing|shipping)_(n[or]|num)$",
        )
    });

    if !HOUSE.is_match(&words_of(&field.key)) || !field.value.contains(char::is_numeric) {
        return false;
    }

    let wanted = format!("_{}_", words_of(&field.value));
    let is_in_an_address = [Role::Billing, Role::Shipping]
        .into_iter()
        .flat_map(|role| street::lines(order, role, settings))
        .any(|line| format!("_{}_", words_of(&line)).contains(&wanted));
    !is_in_an_address
}

/// Whether the field looks like a tax number, and the order has neither it nor a VAT number.
fn is_missing_tax_number(field: &Field, order: &Json, settings: &Settings) -> bool {
    // An amount of tax has a key like `total_vat` too, but fewer digits than any tax number.
    const MIN_DIGITS: usize = 7;
    static TAX: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            "(^|_)((eu_?)?vat|ust|billing_uid|tva|p?iva|btw|moms|mwst|nip|nif|cif|cui|cvr|gst|\
             gstin|abn|cnpj|cpf|afm|oib|siret)(_?(id|idnr|id_nr|n[or]|num|number|nummer|code|\
             field|intra|reg_no))?$|tax_?(id|n[or]($|_)|num|code)|steuern|uid_?n|codice_?fiscale|\
             adoszam",
        )
    });

    let digits = field.value.chars().filter(char::is_ascii_digit).count();
    if digits < MIN_DIGITS || !TAX.is_match(&words_of(&field.key)) {
        return false;
    }

    let has_vat_number = value(order, &settings.vat_number, VAT_NUMBER).is_some();
    let tax_number = value(order, &settings.tax_number, TAX_NUMBER);
    !has_vat_number && tax_number.as_deref() != Some(field.value.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// An order to Elm St 7 with these checkout fields. Those under `line` are of its shipping line.
    fn order_with(fields: &Value) -> Json {
        let meta_data = |fields: &Value| -> Value {
            let entries = fields.as_object().into_iter().flatten();
            entries
                .filter(|(key, _)| *key != "line")
                .map(|(key, value)| json!({"key": key, "value": value}))
                .collect()
        };
        let order = json!({
            "shipping": {"address_1": "Elm St 7"},
            "meta_data": meta_data(fields),
            "shipping_lines": [{"meta_data": meta_data(&fields["line"])}],
        });
        json::parse(order.to_string().as_bytes()).unwrap()
    }

    fn settings() -> Settings {
        let settings = json!({"pickupPoint": ["_box", "_ship.place.ref"], "vatNumber": ["_firm"]});
        Settings::parse(&settings.to_string()).unwrap()
    }

    #[test]
    fn a_pickup_point_is_read_from_a_key_or_from_a_record() {
        let chosen = r#"{"isPickup":true,"pickupLocation":{"location_code":"7","number":"1"}}"#;
        let home = r#"{"isPickup":false,"pickupLocation":null}"#;

        for (fields, expected) in [
            (json!({"_sameday_shipping_locker_id": "7"}), Some("7")),
            (
                json!({"_sameday_shipping_locker_id": r#"{"lockerId":7}"#}),
                Some("7"),
            ),
            (json!({"_postnl_delivery_options": chosen}), Some("7")),
            (json!({"_postnl_delivery_options": home}), None),
            (
                json!({"sendcloudshipping_service_point_meta": {"id": 7}}),
                Some("7"),
            ),
            (json!({"_box": "7", "_parcel_machine_id": "8"}), Some("7")),
            (
                json!({"line": {"_ship": {"place": {"ref": "7"}}}}),
                Some("7"),
            ),
            (json!({"_box": "0"}), None),
        ] {
            let found = pickup_point(&order_with(&fields), &settings());
            assert_eq!(found.as_deref(), expected, "{fields}");
        }
    }

    #[test]
    fn the_key_that_is_reported_for_a_value_in_a_record_reads_that_value() {
        let order = order_with(&json!({"_firm_data": {"ust_id": "DE123456789", "haus_nr": "8"}}));
        let reported: Vec<String> = unread(&order, &settings())
            .into_iter()
            .map(|field| field.key)
            .collect();
        assert_eq!(reported, ["_firm_data.haus_nr", "_firm_data.ust_id"]);

        let named = json!({"houseNumber": [reported[0]], "vatNumber": [reported[1]]});
        let named = Settings::parse(&named.to_string()).unwrap();
        let vat_number = value(&order, &named.vat_number, VAT_NUMBER);
        assert_eq!(vat_number.as_deref(), Some("DE123456789"));
        assert_eq!(
            street::lines(&order, Role::Shipping, &named),
            ["Elm St 7 8"]
        );
        assert_eq!(
            unread(&order, &named),
            [] as [connector::shop::UnreadField; 0]
        );
    }

    #[test]
    fn a_note_has_every_answer_in_plain_words() {
        let settings = Settings::parse(r#"{"noteFields":["_field"]}"#).unwrap();

        for (value, expected) in [
            (json!("0"), Some("field: 0")),
            (json!(0), Some("field: 0")),
            (json!("no"), Some("field: no")),
            (json!(["card", "", "A &amp; B"]), Some("field: card, A & B")),
            (json!(r#"["card",2]"#), Some("field: card, 2")),
            (json!([{"day": "Monday"}]), Some("field: Monday")),
            (json!("[urgent] ring"), Some("field: [urgent] ring")),
            (json!(""), None),
            (json!(false), None),
            (json!([""]), None),
        ] {
            let found = note(&order_with(&json!({"_field": value})), &settings);
            assert_eq!(found.as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn unread_fields_are_listed_with_the_setting_that_they_may_need() {
        for (fields, expected) in [
            (json!({"_gift": "Hi", "_empty": "", "_off": "no"}), "_gift"),
            (
                json!({"_firm": "1", "_billing_ico": "1", "_shipping_floor": "1"}),
                "",
            ),
            (
                json!({"_taxes_hash": "1", "line": {"Items": "Mug", "pickup_location": "A"}}),
                "",
            ),
            (json!({"_sent": {"kim@shop.example": 1}}), "_sent.*"),
            (
                json!({"line": {"_gls_parcelshop": "7"}}),
                "_gls_parcelshop=pickupPoint",
            ),
            (
                json!({"_dpd": r#"{"pudo":{"city":"A","id":"7"}}"#}),
                "_dpd.pudo.city _dpd.pudo.id=pickupPoint",
            ),
            (json!({"_box": "7", "_locker_name": "A"}), "_locker_name"),
            (
                json!({"_pickup_date": "1 May", "_is_locker": "yes"}),
                "_is_locker _pickup_date",
            ),
            (
                json!({"_shipping_haus_nr": "8"}),
                "_shipping_haus_nr=houseNumber",
            ),
            (json!({"_shipping_haus_nr": "7"}), "_shipping_haus_nr"),
            (json!({"_warehouse_no": "8"}), "_warehouse_no"),
            (
                json!({"_billing_ust_id": "DE123456789"}),
                "_billing_ust_id=vatNumber",
            ),
            (
                json!({"_billing_nip": "1234567890", "_firm": "PL1"}),
                "_billing_nip",
            ),
            (json!({"_total_vat": "123.45"}), "_total_vat"),
        ] {
            let found: Vec<String> = unread(&order_with(&fields), &settings())
                .into_iter()
                .map(|field| match field.resembles {
                    Some(meaning) => format!("{}={}", field.key, meaning.setting),
                    None => field.key,
                })
                .collect();
            assert_eq!(found.join(" "), expected, "{fields}");
        }
    }
}
