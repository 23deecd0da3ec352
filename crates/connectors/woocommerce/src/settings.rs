//! The settings of one shop: the JSON object of `shop set --settings`.

use std::collections::BTreeMap;

use chrono::NaiveDate;
use connector::shop::Stage;
use serde::Deserialize;
use serde_json::Value;

/// Statuses before a purchase. The last two belong to the unpaid balance after a deposit.
const OPEN: [&str; 6] = [
    "checkout-draft",
    "auto-draft",
    "draft",
    "pending",
    "pending-deposit",
    "scheduled-payment",
];

/// Later statuses in which no goods are to leave.
const STOPPED: [&str; 7] = [
    "on-hold",
    "pre-ordered",
    "partially-paid",
    "cancelled",
    "failed",
    "refunded",
    "trash",
];

/// The default of `bought`. The last two belong to an order whose deposit is paid.
const PURCHASED: [&str; 5] = [
    "processing",
    "on-hold",
    "completed",
    "partial-payment",
    "partially-paid",
];

/// The settings that list ids of the shop, each with what it lists and an example.
const LISTS_OF_IDS: [(&str, &str, &str); 4] = [
    ("bought", "status", "on-hold"),
    ("shipped", "status", "completed"),
    ("holdUntilPaid", "payment method", "bacs"),
    ("shipUnpaid", "payment method", "cheque"),
];

/// Puts the ids in typed settings into lower case, and rejects a title in place of an id.
pub(super) fn tidy(typed: &str) -> Result<String, String> {
    let mut settings: Value = serde_json::from_str(typed).map_err(|error| error.to_string())?;

    for (name, what, example) in LISTS_OF_IDS {
        let entries = settings.get_mut(name).and_then(Value::as_array_mut);
        for entry in entries.into_iter().flatten() {
            let Some(text) = entry.as_str().map(str::trim) else {
                continue;
            };
            if text.contains(char::is_whitespace) {
                return Err(format!(
                    "'{text}' in {name} looks like the title of a {what}; use its ID, such as \
                     {example}"
                ));
            }

            let id = text.to_lowercase();
            *entry = if name == "shipped" {
                shipped_status(&id)?.into()
            } else {
                id.into()
            };
        }
    }
    Ok(settings.to_string())
}

/// A typed status as the API spells it, unless goods must not leave in that status.
fn shipped_status(typed: &str) -> Result<&str, String> {
    let status = typed.strip_prefix("wc-").unwrap_or(typed);
    if OPEN.contains(&status) || STOPPED.contains(&status) {
        return Err(format!(
            "an order in the status '{status}' must not ship, so remove it from shipped"
        ));
    }
    Ok(status)
}

/// Whether one of the [`LISTS_OF_IDS`] has this id. A plugin's id may have capital letters.
pub(super) fn is_listed(ids: &[String], id: &str) -> bool {
    let lower_case = id.to_lowercase();
    ids.iter()
        .any(|listed| listed == id || *listed == lower_case)
}

/// What differs between shops. `docs/guides/woocommerce.md` describes each field.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Settings {
    bought: Option<Vec<String>>,
    shipped: Vec<String>,
    pub(super) since: Option<NaiveDate>,
    pub(super) hold_until_paid: Vec<String>,
    pub(super) ship_unpaid: Vec<String>,
    pub(super) registration_number: Vec<String>,
    pub(super) tax_number: Vec<String>,
    pub(super) vat_number: Vec<String>,
    pub(super) buyer_order_number: Vec<String>,
    pub(super) house_number: Vec<String>,
    pub(super) address_details: Vec<String>,
    pub(super) pickup_point: Vec<String>,
    pub(super) note_fields: Vec<String>,
    pub(super) key_in_url: bool,
    pub(super) manual_refunds: ManualRefunds,
    skus: BTreeMap<String, Target>,
}

/// How the money of a refund goes back unless WooCommerce says that it has called the gateway.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum ManualRefunds {
    /// It differs, so an operator is asked.
    #[default]
    Ask,
    /// Staff always return it in the payment provider's dashboard.
    Dashboard,
}

/// The ERP's SKU in an entry of `skus`.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields, rename_all_fields = "camelCase")]
#[serde(expecting = r#"a value in skus must be "ERP-SKU" or {"allVariants":"ERP-SKU"}"#)]
enum Target {
    One(String),
    All { all_variants: String },
}

/// The entry of `skus` that matches a product.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SkuEntry {
    pub(super) key: String,
    pub(super) erp_sku: String,
    /// Whether the operator has stated that the ERP has one product for all that the entry matches.
    pub(super) is_for_all_variants: bool,
}

impl Settings {
    pub(super) fn parse(json: &str) -> Result<Settings, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    /// A variation's id goes first, because its `sku` may be its parent's.
    pub(super) fn sku_entry(
        &self,
        sku: Option<&str>,
        variation_id: Option<&str>,
        product_id: Option<&str>,
    ) -> Option<SkuEntry> {
        let key_of = |id: &str| format!("#{id}");
        let keys = [
            variation_id.map(key_of),
            sku.map(str::to_owned),
            product_id.map(key_of),
        ];
        let (key, target) = keys
            .iter()
            .flatten()
            .find_map(|key| self.skus.get_key_value(key))?;
        let (Target::One(erp_sku)
        | Target::All {
            all_variants: erp_sku,
        }) = target;
        Some(SkuEntry {
            key: key.clone(),
            erp_sku: erp_sku.clone(),
            is_for_all_variants: matches!(target, Target::All { .. }),
        })
    }

    pub(super) fn stage_of(&self, status: &str) -> Stage {
        let is_purchased = match &self.bought {
            Some(statuses) => is_listed(statuses, status),
            None => PURCHASED.contains(&status),
        };
        match status {
            "refunded" => Stage::Refunded,
            _ if is_purchased => Stage::Purchased,
            "cancelled" => Stage::Cancelled,
            "failed" => Stage::Failed,
            _ if OPEN.contains(&status) => Stage::Open,
            _ if is_listed(&self.shipped, status) => Stage::Purchased,
            _ => Stage::Unknown,
        }
    }
}
