//! The settings of one shop: the JSON object of `shop set --settings`.

use std::collections::BTreeMap;

use chrono::NaiveDate;
use connector::shop::Stage;
use serde::Deserialize;

/// Statuses before a purchase. The last two belong to the unpaid balance after a deposit.
const OPEN: [&str; 6] = ["checkout-draft", "auto-draft", "draft", "pending", "pending-deposit", "scheduled-payment"];

/// The default of `bought`. The last two belong to an order whose deposit is paid.
const PURCHASED: [&str; 5] = ["processing", "on-hold", "completed", "partial-payment", "partially-paid"];

/// What differs between shops. `docs/guides/woocommerce.md` describes each field.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Settings {
    bought: Option<Vec<String>>,
    pub(super) since: Option<NaiveDate>,
    pub(super) hold_until_paid: Vec<String>,
    pub(super) registration_number: Vec<String>,
    pub(super) tax_number: Vec<String>,
    pub(super) vat_number: Vec<String>,
    pub(super) buyer_order_number: Vec<String>,
    pub(super) house_number: Vec<String>,
    pub(super) address_details: Vec<String>,
    skus: BTreeMap<String, String>,
}

impl Settings {
    pub(super) fn parse(json: &str) -> Result<Settings, String> {
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    /// The ERP's SKU of a product. A variation's id goes first, because its `sku` may be its parent's.
    pub(super) fn mapped_sku(
        &self,
        sku: Option<String>,
        variation_id: Option<String>,
        product_id: Option<String>,
    ) -> Option<String> {
        let by_id = |id: Option<String>| self.skus.get(&format!("#{}", id?));
        let by_sku = sku.as_ref().and_then(|sku| self.skus.get(sku));
        by_id(variation_id).or(by_sku).or(by_id(product_id)).cloned().or(sku)
    }

    pub(super) fn stage_of(&self, status: &str) -> Stage {
        let is_purchased = match &self.bought {
            Some(statuses) => statuses.iter().any(|listed| listed == status),
            None => PURCHASED.contains(&status),
        };
        match status {
            "refunded" => Stage::Refunded,
            _ if is_purchased => Stage::Purchased,
            "cancelled" => Stage::Cancelled,
            "failed" => Stage::Failed,
            _ if OPEN.contains(&status) => Stage::Open,
            _ => Stage::Unknown,
        }
    }
}
