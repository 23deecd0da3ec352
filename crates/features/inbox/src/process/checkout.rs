//! Tells a shop of the checkout fields that nothing reads, once for each key.

use connector::shop::{FieldMeaning, Summary, UnreadField};
use order_service::connections::shop::{OrderKey, Shop, snapshots};
use order_service::db::{Db, DbError};
use order_service::issues::{self, Issue, IssueCode, of_shop};

use super::EventJob;
use crate::connector_of;
use crate::plan::UnreadAddressField;
use crate::queries::applied_snapshots;

/// How many of a shop's orders are searched for a field that is still unread.
const SEARCHED_ORDERS: i64 = 200;

impl EventJob<'_> {
    /// The unread fields of an order that look like a part of its address.
    pub(super) async fn unread_address_fields(
        &self,
        payload: &str,
    ) -> Result<Vec<UnreadAddressField>, DbError> {
        let mut found = Vec::new();

        for field in self.connector.unread_fields(payload, &self.shop.settings) {
            let Some(meaning) = field.resembles.filter(|meaning| meaning.is_part_of_address) else {
                continue;
            };

            let issue = about(&field.key, meaning);
            found.push(UnreadAddressField {
                subject: issue.subject.clone(),
                description: describe(&field.key, meaning),
                is_dismissed: self
                    .inbox
                    .read(self.shop, move |db, shop| {
                        of_shop::is_closed_anywhere(db, shop, &issue)
                    })
                    .await?,
            });
        }
        Ok(found)
    }
}

/// Raises the issue of a field of this order, if the ERP may need the field, and the shop has never
/// had that issue.
pub(super) fn report(
    db: &mut Db,
    shop: &Shop,
    order: &OrderKey,
    field: &UnreadField,
    summary: &Summary,
) -> Result<(), DbError> {
    let Some(meaning) = field.resembles else {
        return Ok(());
    };

    // An administrator pastes the command into a shell, and the key comes from the shop.
    let quoted = |word: &str| format!("'{}'", word.replace('\'', r"'\''"));
    let assignment = format!("{}+={}", meaning.setting, serde_json::json!([field.key]));
    let command = format!(
        "order-service shop change --tenant {} --channel {} --setting {}",
        order.tenant_id,
        quoted(&order.channel),
        quoted(&assignment),
    );
    let issue = about(&field.key, meaning).detail(&format!(
        "To read it, run `{command}`. 'shop check' lists all unused fields"
    ));

    if !meaning.is_part_of_address {
        return issues::raise_once_per_shop(db, order, &issue, summary);
    }

    // Each order has an issue of its own. Closing the first of them must not stop the others.
    let advice = "If that's what the field contains, ask your administrator to add it to the shop's \
                  settings. Each new order with the field raises an issue until that's done, or \
                  until you choose Done here.";
    of_shop::add_once(db, shop, &issue.advice(advice))
}

/// Ends the open issues of the fields that a shop's new settings make unnecessary. A field that
/// none of the searched orders has any more is reported again by the next order that does.
pub(crate) fn end_issues_of_read_fields(db: &mut Db, shop: &Shop) -> Result<(), DbError> {
    let Ok(connector) = connector_of(shop) else {
        return Ok(());
    };

    let mut payloads = applied_snapshots::last_received(db, shop, SEARCHED_ORDERS)?;
    let codes = [IssueCode::CheckoutFieldUnread, IssueCode::AddressIncomplete];
    for order_id in issues::orders_with(db, shop, &codes, SEARCHED_ORDERS)? {
        let row = snapshots::find(db, &shop.order_key(&order_id))?;
        payloads.extend(row.and_then(|row| row.snapshot));
    }

    let unread: Vec<String> = payloads
        .iter()
        .flat_map(|payload| connector.unread_fields(payload, &shop.settings))
        .filter_map(|field| Some(about(&field.key, field.resembles?).subject))
        .collect();
    of_shop::end_except(db, shop, IssueCode::CheckoutFieldUnread, &unread)
}

fn about(key: &str, meaning: FieldMeaning) -> Issue {
    // Some plugins put the id of a parcel into the key, and each order would raise the issue again.
    let subject = key.replace(|letter: char| letter.is_ascii_digit(), "");

    Issue::new(IssueCode::CheckoutFieldUnread)
        .subject(&subject)
        .value(&describe(key, meaning))
}

fn describe(key: &str, meaning: FieldMeaning) -> String {
    format!("'{key}', which looks like {}", meaning.name)
}
