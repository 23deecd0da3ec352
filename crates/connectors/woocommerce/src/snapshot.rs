//! Parses a WooCommerce order into a [`Snapshot`].

use connector::outcome::shortened;
use connector::shop::{AddressLines, ShopPayment, Snapshot, Stage, Summary};
use model::body::{Body, Violation};
use model::json::{self, Json};
use model::order::Order;

use super::goods::{ambiguous_lines, raw_options};
use super::read::{id, id_in, instant, list, text};
use super::settings::is_listed;
use super::street::{self, Role};
use super::totals::Totals;
use super::{Settings, api, decimals, order, refund, stock};

/// A real order of one megabyte has fewer JSON values.
const MAX_VALUES: usize = 100_000;

/// More entries in one list than any valid order has.
const MAX_ENTRIES: usize = 2_000;

/// Payment methods whose money arrives long after the purchase.
const DEFERRED_METHODS: [&str; 3] = ["bacs", "cheque", "cod"];

/// The status of an order whose products aren't released yet, in WooCommerce Pre-Orders.
pub(super) const PRE_ORDERED: &str = "pre-ordered";

/// The status of an order whose deposit is paid, and whose total is the whole price.
pub(super) const PARTIALLY_PAID: &str = "partially-paid";

/// How marketplace plugins begin the `created_via` of a sub-order.
const MARKETPLACES: [&str; 4] = ["dokan", "wcmp", "mvx", "yith_wcmv"];

/// WooCommerce builds a webhook's body with its REST API, which the block checkout does not load.
const NO_ROUTE: &str = "The shop sent an error instead of an order, because its REST API was not loaded. Remove the \
    plugin or snippet that delivers webhooks synchronously (woocommerce_webhook_deliver_async). Until then, only \
    polling finds new orders.";

pub(super) fn parse_json(payload: &str) -> Result<Json, json::Malformed> {
    json::parse_up_to(payload.as_bytes(), MAX_VALUES)
}

pub(super) fn parse(payload: &str, channel: &str, settings: &Settings) -> Result<Snapshot, String> {
    let body =
        parse_json(payload).map_err(|error| format!("The shop sent invalid JSON: {error}"))?;
    let order_id = check_limits(&body)?;
    let Some(status) = text(&body, "status") else {
        // The webhook of a deletion has nothing but the id.
        return Ok(Snapshot {
            deleted: true,
            ..Snapshot::default()
        });
    };
    let deleted = status == "trash";
    let totals = Totals::read(&body).ok();
    let refunds: Vec<&Json> = list(&body, "refunds").into_iter().rev().collect();
    let snapshot = Snapshot {
        stage: if deleted {
            stage_before_trash(&body, settings)
        } else {
            settings.stage_of(&status)
        },
        status: shortened(&status),
        deleted,
        incomplete: order::is_blank(&body),
        anonymized: is_anonymized(&body),
        completed: text(&body, "date_completed_gmt").is_some(),
        completed_at: instant(&body, "date_completed_gmt"),
        on_hold: matches!(status.as_ref(), "on-hold" | "pending" | PRE_ORDERED),
        is_pre_order: status == PRE_ORDERED,
        ships_unpaid: ships_unpaid(&body, &status, settings),
        // With `partial-payment`, the total is only the deposit, and the balance is another order.
        awaits_balance: status == PARTIALLY_PAID,
        stock_deducted: stock::is_deducted(&body),
        identity: identity(&body),
        created_at: instant(&body, "date_created_gmt"),
        // An order in the trash may still have the date of its last edit.
        modified_at: if deleted {
            None
        } else {
            instant(&body, "date_modified_gmt")
        },
        order: to_order(&body, channel, settings),
        ambiguous_lines: ambiguous_lines(&body, settings),
        standard_lines: AddressLines {
            billing: street::standard_lines(&body, Role::Billing),
            shipping: street::standard_lines(&body, Role::Shipping),
        },
        standard_note: text(&body, "customer_note").map(String::from),
        raw_options: raw_options(&body),
        fewer_decimals: totals
            .as_ref()
            .and_then(|totals| decimals::fewer_than(totals.currency, &body)),
        total: totals
            .as_ref()
            .map(|totals| (totals.gross, totals.currency)),
        payment: payment(&body, &order_id),
        transaction_id: text(&body, "transaction_id").map(String::from),
        refund_ids: refunds
            .iter()
            .map(|refund| id(refund).unwrap_or_default())
            .collect(),
        refunds: refunds
            .iter()
            .map(|listed| refund::parse(listed, totals.as_ref()?.currency, settings))
            .collect(),
        summary: summary(&body, &order_id, totals.as_ref()),
    };
    Ok(match marketplace_parent(&body) {
        Some(parent) => as_sub_order(snapshot, &parent),
        None => snapshot,
    })
}

/// What tells an order from another one with the same id.
pub(super) fn identity(body: &Json) -> Option<String> {
    text(body, "order_key").map(|key| shortened(&key))
}

/// Whether the settings list the order's payment method, or count *Pending payment* as a purchase.
fn ships_unpaid(body: &Json, status: &str, settings: &Settings) -> bool {
    // Such an order waits for its release, and not for its payment.
    if status == PRE_ORDERED {
        return false;
    }

    let method = text(body, "payment_method").unwrap_or_default();
    is_listed(&settings.ship_unpaid, &method)
        || (status == "pending" && settings.stage_of(status) == Stage::Purchased)
}

/// WooCommerce marks the order. Other erasers leave only WordPress's placeholder for an address.
fn is_anonymized(body: &Json) -> bool {
    let is_mark = |entry: &Json| {
        entry.text("key") == Some("_anonymized") && entry.text("value") == Some("yes")
    };
    let email = body
        .get("billing")
        .and_then(|billing| billing.text("email"));
    list(body, "meta_data").into_iter().any(is_mark) || email == Some("deleted@site.invalid")
}

/// The order that this one repeats a vendor's part of. Other child orders, such as an upsell or the
/// balance after a deposit, are sales of their own.
fn marketplace_parent(body: &Json) -> Option<String> {
    let parent = id_in(body, "parent_id").filter(|id| id != "0")?;
    let created_via = body.text("created_via").unwrap_or_default();
    let names_a_vendor = |entry: &Json| {
        entry
            .text("key")
            .is_some_and(|key| key.ends_with("vendor_id"))
    };
    let is_of_vendor = MARKETPLACES
        .iter()
        .any(|plugin| created_via.starts_with(plugin))
        || list(body, "meta_data").into_iter().any(names_a_vendor);
    is_of_vendor.then_some(parent)
}

/// The parent order has the same goods and money, so a sub-order is never imported. If a vendor
/// cancels or refunds a paid one, the parent does not show that, so it becomes an issue.
fn as_sub_order(snapshot: Snapshot, parent: &str) -> Snapshot {
    let is_reversed = matches!(snapshot.stage, Stage::Cancelled | Stage::Refunded)
        || !snapshot.refund_ids.is_empty();
    let needs_attention = is_reversed && snapshot.payment.is_some() && !snapshot.deleted;
    let message = format!(
        "This is a vendor's part of order {parent}, and was cancelled or refunded. Only order {parent} is sent to the \
         ERP: make sure that it has the same change, then close this issue."
    );
    let stage = if needs_attention {
        Stage::Purchased
    } else {
        Stage::Open
    };
    Snapshot {
        stage,
        stock_deducted: false,
        order: Err(message),
        ..snapshot
    }
}

/// Returns the order's id, unless the payload is an error or too large to process.
fn check_limits(body: &Json) -> Result<String, String> {
    if body.text("code") == Some("rest_no_route") {
        return Err(NO_ROUTE.to_owned());
    }
    let Some(order_id) = id(body) else {
        return Err(format!(
            "The shop sent an error instead of an order: {} Either the order was deleted before it was sent, or the \
             user who created the webhook no longer exists: then save the webhook again.",
            shortened(body.text("message").unwrap_or("It has no id."))
        ));
    };
    if body.get(api::TOO_LARGE).is_some() {
        return Err("The order is larger than one megabyte.".to_owned());
    }
    let lists = [
        "line_items",
        "fee_lines",
        "shipping_lines",
        "coupon_lines",
        "refunds",
    ];
    match lists
        .into_iter()
        .find(|name| list(body, name).len() > MAX_ENTRIES)
    {
        Some(name) => Err(format!(
            "The order has more than {MAX_ENTRIES} entries in '{name}'."
        )),
        None => Ok(order_id),
    }
}

fn stage_before_trash(body: &Json, settings: &Settings) -> Stage {
    let entries = list(body, "meta_data").into_iter();
    let entries: Vec<&Json> = entries
        .filter(|entry| entry.text("key") == Some("_wp_trash_meta_status"))
        .collect();
    // An entry outlives a restore, and nothing tells which of several is the latest.
    let [entry] = entries[..] else {
        return Stage::Unknown;
    };
    entry.text("value").map_or(Stage::Unknown, |status| {
        settings.stage_of(status.trim_start_matches("wc-"))
    })
}

fn to_order(body: &Json, channel: &str, settings: &Settings) -> Result<Order, String> {
    let mapped = order::body(body, channel, settings)?.to_string();
    let mapped = json::parse(mapped.as_bytes()).map_err(|error| error.to_string())?;
    Order::parse(&mapped).map_err(|violations| {
        let describe = |violation: &Violation| {
            format!("{}: {}", field_name(&violation.pointer), violation.message)
        };
        let violations: Vec<String> = violations.iter().map(describe).collect();
        format!(
            "The order is invalid: {} Correct it in the shop and save it.",
            violations.join(" ")
        )
    })
}

/// `billing address country` for `/billingAddress/country`.
fn field_name(pointer: &str) -> String {
    let mut name = String::new();
    for character in pointer.trim_start_matches('/').chars() {
        match character {
            '/' => name.push(' '),
            upper if upper.is_ascii_uppercase() => name.extend([' ', upper.to_ascii_lowercase()]),
            other => name.push(other),
        }
    }
    name
}

fn payment(body: &Json, order_id: &str) -> Option<ShopPayment> {
    let paid_at = instant(body, "date_paid_gmt")?;
    let method = text(body, "payment_method").unwrap_or("other".into());
    let transaction = text(body, "transaction_id");
    // A plugin's cash on delivery has no transaction, and counts as paid on completion.
    let paid_on_completion =
        transaction.is_none() && text(body, "date_paid_gmt") == text(body, "date_completed_gmt");
    // These are the statuses with which WooCommerce sets the date of payment.
    let has_paid_status = match body.text("status") {
        Some("completed") => true,
        Some("processing") => method != "cod",
        _ => false,
    };
    Some(ShopPayment {
        paid_at,
        has_paid_status,
        deferred: DEFERRED_METHODS.contains(&method.as_ref()) || paid_on_completion,
        method: method.into_owned(),
        reference: transaction.map_or_else(|| order_id.to_owned(), String::from),
    })
}

fn summary(body: &Json, order_id: &str, totals: Option<&Totals>) -> Summary {
    let billing = body.get("billing").unwrap_or(&Json::Null);
    let names: Vec<_> = ["first_name", "last_name"]
        .into_iter()
        .filter_map(|name| text(billing, name))
        .collect();
    let customer = if names.is_empty() {
        text(billing, "company").or_else(|| text(billing, "email"))
    } else {
        Some(names.join(" ").into())
    };
    let links = body
        .get("_links")
        .map_or_default(|links| list(links, "self"));
    let home = links
        .first()
        .and_then(|link| link.text("href")?.split_once("/wp-json/"));
    Summary {
        number: text(body, "number").map(|number| shortened(&number)),
        customer: customer.map(|name| shortened(&name)),
        amount: totals.map(|totals| totals.currency.format_amount(totals.gross)),
        link: home.map(|(home, _)| shortened(&admin_page(home, order_id))),
    }
}

/// An order's page in the admin. With the newer order tables, WooCommerce redirects from there.
pub(super) fn admin_page(home: &str, order_id: &str) -> String {
    format!(
        "{}/wp-admin/post.php?post={order_id}&action=edit",
        home.trim_end_matches('/')
    )
}

#[cfg(test)]
mod tests {

    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn the_date_of_payment_outlasts_the_status_that_has_set_it() {
        for (method, status, has_paid_status) in [
            ("bacs", "processing", true),
            ("bacs", "on-hold", false),
            ("bacs", "cancelled", false),
            ("cod", "processing", false),
            ("cod", "completed", true),
        ] {
            let payload = format!(
                r#"{{"status":"{status}","payment_method":"{method}","date_paid_gmt":"2026-03-02T12:00:00"}}"#
            );
            let found = payment(&parse_json(&payload).unwrap(), "7").unwrap();
            assert_eq!(found.has_paid_status, has_paid_status, "{method} {status}");
        }
    }

    #[test]
    fn an_error_instead_of_an_order_names_its_cause() {
        let mut errors = Vec::new();
        for code in ["rest_no_route", "woocommerce_rest_cannot_view"] {
            let payload =
                format!(r#"{{"code":"{code}","message":"Sorry.","data":{{"status":404}}}}"#);
            let error = parse(&payload, "web", &Settings::default()).unwrap_err();
            errors.push(error);
        }
        assert_snapshot!(errors.join("\n"), @"
        The shop sent an error instead of an order, because its REST API was not loaded. Remove the plugin or snippet that delivers webhooks synchronously (woocommerce_webhook_deliver_async). Until then, only polling finds new orders.
        The shop sent an error instead of an order: Sorry. Either the order was deleted before it was sent, or the user who created the webhook no longer exists: then save the webhook again.
        ");
    }
}
