//! `order-service shop show` and `shop change`: a shop's settings, one at a time.
//!
//! A setting is a field of the JSON object that `--settings` replaces as a whole. An entry of an
//! object is a setting too: `skus.MUG` is the entry `MUG` of the field `skus`.

use clap::Args;
use connector::shop::{KEY_IN_URL, ShopConnector};
use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use order_service::connections::shop::Shop;
use order_service::db::Db;
use serde_json::{Map, Value, json};

use super::{KnownShop, ShopName, registered, review, save};
use crate::cli::{CliError, as_shell_word, hint, print_changes, printable, report, without_query};

pub(super) type Settings = Map<String, Value>;

#[derive(Args)]
pub(crate) struct Change {
    #[command(flatten)]
    shop_name: ShopName,
    /// Set a setting to a JSON or plain-text value, such as manualRefunds=dashboard. Use a dot to
    /// set one entry of an object, as in skus.MUG=MUG-01, and commas for a list. Use += to add to a
    /// list, as in shipUnpaid+=cheque. Can be repeated.
    #[arg(
        long = "setting",
        value_name = "NAME=VALUE",
        required_unless_present_any = ["removed", "renew_key"]
    )]
    added: Vec<String>,
    /// Remove a setting, or one entry of an object, such as skus.MUG. Can be repeated.
    #[arg(long = "remove", value_name = "NAME")]
    removed: Vec<String>,
    /// Replace the revoked key with which the service imports the shop's orders.
    #[arg(long)]
    renew_key: bool,
}

/// Prints how a shop is registered, and how it is notified. A custom shop is only notified.
pub(super) fn show(db: &mut Db, shop_name: &ShopName) -> Result<(), CliError> {
    let known = KnownShop::find(db, &shop_name.tenant, &shop_name.channel)?;

    if let Some(shop) = &known.registered {
        show_registration(shop)?;
    }
    if let Some(notified) = &known.notified {
        show_notifications(notified)?;
    }
    Ok(())
}

fn show_registration(shop: &Shop) -> Result<(), CliError> {
    report(format!("--kind {}", shop.kind));
    if let Some(url) = &shop.url {
        report(format!("--url {}", without_query(url)));
    }
    for sender in shop.accepted_senders.lines() {
        report(printable(&format!("accepted sender: {sender}")));
    }
    if let Some(name) = &shop.api_key_name {
        report(format!("--api-key-env {}", as_shell_word(name)));
    }
    if !shop.secret_name.is_empty() {
        report(format!("--secret-env {}", as_shell_word(&shop.secret_name)));
    }
    if shop.allow_private {
        report("--allow-private");
    }

    for setting in as_options(&serde_json::from_str(&shop.settings)?) {
        report(setting);
    }
    Ok(())
}

fn show_notifications(notified: &Connection) -> Result<(), CliError> {
    report(format!("notify: kind={}", notified.kind));
    if let Some(url) = &notified.url {
        report(format!("notify: url={}", without_query(url)));
    }
    if let Some(name) = &notified.secret_name {
        report(format!("notify: secret-env={}", as_shell_word(name)));
    }
    if notified.allow_private {
        report("notify: allow-private");
    }

    let options: Settings = serde_json::from_str(&notified.options)?;
    for (name, value) in options {
        report(printable(&format!("notify: {name}={value}")));
    }
    Ok(())
}

pub(super) fn run(db: &mut Db, args: &Change) -> Result<(), CliError> {
    let known = registered(db, &args.shop_name.tenant, &args.shop_name.channel)?;
    let before: Settings = serde_json::from_str(&known.settings)?;

    let connector = connectors::shop(&known.kind).ok_or("there is no connector of this kind")?;

    let mut after = before.clone();
    for name in &args.removed {
        remove(&mut after, name.trim()).ok_or_else(|| {
            format!("the shop has no setting {name} to remove; 'shop show' lists them")
        })?;
    }
    for assignment in &args.added {
        assign(&mut after, assignment, connector)?;
    }
    let settings = serde_json::to_string(&after)?;

    // Reading the first day validates all settings. That day also moves the poll, and without it
    // the whole history of the shop could be imported.
    if connector.first_day(&settings)? != connector.first_day(&known.settings)? {
        return Err(
            "to change the import start date, rerun 'shop connect' or 'shop set' with --from"
                .into(),
        );
    }

    // The notifications have their own copy of this setting, and would keep the key in their URLs.
    if after.get(KEY_IN_URL) != before.get(KEY_IN_URL) {
        return Err("to change keyInUrl, repeat 'shop connect' with --key-in-url=BOOL".into());
    }

    review::check_typed(&known.kind, &known.settings, &settings)?;
    save(db, &Shop { settings, ..known }, None)?;

    print_changes(&as_options(&before), &as_options(&after));
    if args.renew_key {
        report("the shop has a valid key");
    }
    if before != after {
        hint("To import orders that the old settings skipped, use --from with their date.");
    }
    Ok(())
}

/// Returns the value that the setting has had.
fn remove(settings: &mut Settings, name: &str) -> Option<Value> {
    match name.split_once('.') {
        Some((field, entry)) => settings
            .get_mut(field)?
            .as_object_mut()?
            .shift_remove(entry),
        None => settings.shift_remove(name),
    }
}

fn assign(
    settings: &mut Settings,
    assignment: &str,
    connector: &dyn ShopConnector,
) -> Result<(), CliError> {
    let (name, text) = assignment
        .split_once('=')
        .ok_or("--setting needs NAME=VALUE, such as manualRefunds=dashboard")?;

    let (name, text) = (name.trim(), text.trim());

    if let Some(name) = name.strip_suffix('+').map(str::trim)
        && !name.contains('.')
    {
        return append(settings, name, &typed_value(name, text, connector)?);
    }

    let Some((field, entry)) = name.split_once('.') else {
        settings.insert(name.to_owned(), typed_value(name, text, connector)?);
        return Ok(());
    };

    let entries = settings
        .entry(field)
        .or_insert_with(|| Value::Object(Map::new()))
        .as_object_mut()
        .ok_or_else(|| format!("the setting {field} has no entries; give its whole value"))?;
    entries.insert(entry.to_owned(), entry_value(text));
    Ok(())
}

/// The value of a whole setting. Only the connector knows whether that is a text or a list.
fn typed_value(name: &str, text: &str, connector: &dyn ShopConnector) -> Result<Value, CliError> {
    let plain = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    let items: Vec<&str> = text.split(',').map(str::trim).collect();
    let is_plain_list = !text.contains(['[', '"']) && !items.contains(&"");
    let alone = |value: &Value| json!({ name: value }).to_string();
    let fits = |value: &Value| connector.first_day(&alone(value)).is_ok();

    let list = Value::from(items);
    let is_list = is_plain_list && !fits(&plain) && fits(&list);
    let tidied = connector.tidy_settings(&alone(if is_list { &list } else { &plain }))?;
    Ok(serde_json::from_str::<Value>(&tidied)?[name].take())
}

/// Adds those values to a list that it doesn't have yet.
fn append(settings: &mut Settings, name: &str, added: &Value) -> Result<(), CliError> {
    // A new list would have nothing but the added statuses, and no other order would be imported.
    if name == "bought" && !settings.contains_key(name) {
        return Err("bought has its default, so give the whole list, with = instead of +=".into());
    }

    let list = settings.entry(name).or_insert_with(|| json!([]));
    let (Some(list), Some(added)) = (list.as_array_mut(), added.as_array()) else {
        return Err(format!("the shop has no list {name} to add to").into());
    };

    for value in added {
        if !list.contains(value) {
            list.push(value.clone());
        }
    }
    Ok(())
}

/// An entry is text unless it is a JSON string, object or array, because a SKU such as 10023 is
/// not a number.
fn entry_value(text: &str) -> Value {
    match serde_json::from_str::<Value>(text) {
        Ok(value @ (Value::String(_) | Value::Object(_) | Value::Array(_))) => value,
        _ => Value::from(text),
    }
}

/// Each setting as the option of `shop change` that makes it.
pub(super) fn as_options(settings: &Settings) -> Vec<String> {
    let mut assignments = Vec::new();
    for (field, value) in settings {
        let Some(entries) = value.as_object() else {
            assignments.push(format!("{field}={value}"));
            continue;
        };
        for (entry, value) in entries {
            assignments.push(format!("{field}.{entry}={value}"));
        }
    }

    assignments
        .iter()
        .map(|assignment| format!("--setting {}", as_shell_word(assignment)))
        .collect()
}
