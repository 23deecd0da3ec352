//! Turns a stored ERP connection back into the options of the `erp set` that has made it.
//!
//! A connector declares one struct for both the command line and the stored JSON. So the option
//! `--time-zone`, whose field is `time_zone`, is stored as `timeZone`, either at the top of that
//! JSON or in a group such as `bookkeeping`. Nothing here names an option of a connector.

use std::fmt;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches};
use connector::erp::{bookkeeping, typed};
use order_service::config::SECRET_PREFIX;
use order_service::connections::connection::Connection;
use order_service::connections::connectors::driver;
use order_service::id::TenantId;
use serde_json::{Value, json};

use super::options::{ALLOW_PRIVATE, ErpOptions, KIND, SECRET_ENV, URL, all_options, options_of};
use crate::cli::{CliError, as_shell_word, without_query};

/// One option as an operator gives it, such as `--tax 19=14`. A repeated option is several of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GivenOption {
    /// The name, without its dashes.
    pub(super) name: String,
    /// `None` for a flag.
    pub(super) value: Option<String>,
}

impl GivenOption {
    /// The variable that this option names, as in `--secret-env VARIABLE` or `--header NAME=VARIABLE`.
    pub(super) fn secret_name(&self) -> Option<&str> {
        let variable = self.value.as_deref()?.rsplit('=').next()?;
        variable.starts_with(SECRET_PREFIX).then_some(variable)
    }
}

/// The form that may be printed.
impl fmt::Display for GivenOption {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.value.as_deref() {
            None => write!(formatter, "--{name}"),
            Some(url) if name == URL => write!(formatter, "--{name} {}", without_query(url)),
            Some(value) => write!(formatter, "--{name} {}", as_shell_word(value)),
        }
    }
}

/// The options of a connector that are on the command line, each in the form in which it's stored.
pub(super) fn typed(matches: &ArgMatches) -> Result<Vec<GivenOption>, clap::Error> {
    let invalid = |form: String| clap::Error::raw(ErrorKind::ValueValidation, format!("{form}\n"));
    let mut given = Vec::new();

    for (option, _) in all_options() {
        let (id, name) = (
            option.get_id().as_str(),
            option.get_long().unwrap_or_default(),
        );
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }

        for occurrence in matches.get_raw_occurrences(id).into_iter().flatten() {
            let values: Vec<String> = occurrence.map(|raw| raw.to_string_lossy().into()).collect();
            typed::check_list(name, &values).map_err(invalid)?;

            for value in values {
                let value = typed::value(name, &value).map_err(invalid)?;
                given.push(GivenOption {
                    name: name.to_owned(),
                    value: option.get_action().takes_values().then_some(value),
                });
            }
        }
    }
    Ok(given)
}

/// The options that give this connection, in the order of `erp set --help`.
pub(super) fn of_connection(connection: &Connection) -> Result<Vec<GivenOption>, CliError> {
    let driver = driver(&connection.kind).ok_or("this version does not know that kind of ERP")?;
    let declared = options_of(&*driver);
    let stored: Value = serde_json::from_str(&connection.options)?;

    // These have columns of their own.
    let columns = json!({
        URL: connection.url,
        SECRET_ENV: connection.secret_name,
        ALLOW_PRIVATE: connection.allow_private,
    });

    let mut given = vec![GivenOption {
        name: KIND.to_owned(),
        value: Some(connection.kind.clone()),
    }];
    for option in &declared {
        let name = option.get_long().unwrap_or_default();
        let stored_value = columns.get(name).or(find(&stored, option, &declared));

        for value in stored_value.map_or_default(values) {
            let name = name.to_owned();
            given.push(GivenOption { name, value });
        }
    }
    Ok(given)
}

/// The connection that `erp set` makes of these options.
pub(super) fn connection(tenant: &TenantId, given: &[GivenOption]) -> Result<Connection, CliError> {
    let arguments = given.iter().map(|option| match &option.value {
        Some(value) => format!("--{}={value}", option.name),
        None => format!("--{}", option.name),
    });

    ErpOptions::from_arguments(arguments.collect())?.connection(tenant)
}

/// Fails unless these options give all that is stored of a connection. A newer version may have
/// stored an option that this one lacks, and a change would drop it in silence.
pub(super) fn check_complete(current: &Connection, given: &[GivenOption]) -> Result<(), CliError> {
    let again = connection(&current.tenant_id, given)?.options;
    let again = bookkeeping::with_start(again, &current.options, current.created_at);

    let stored: Value = serde_json::from_str(&current.options)?;
    if !is_part_of(&stored, &serde_json::from_str(&again)?) {
        return Err("the connection has options that this version cannot show or keep".into());
    }
    Ok(())
}

/// Whether `whole` has all that `part` says. It may have defaults that `part` leaves out.
fn is_part_of(part: &Value, whole: &Value) -> bool {
    match part {
        Value::Object(fields) => fields
            .iter()
            .all(|(key, value)| is_part_of(value, &whole[key])),
        _ => part == whole || values(part).is_empty(),
    }
}

/// The stored value of an option.
fn find<'a>(stored: &'a Value, option: &Arg, declared: &[Arg]) -> Option<&'a Value> {
    for (key, value) in stored.as_object()? {
        if is_key_of(option, key) {
            return Some(value);
        }

        // The keys inside an option's value are the operator's, such as a payment method `invoice`.
        let is_group = !declared.iter().any(|other| is_key_of(other, key));
        if is_group && let Some(value) = find(value, option, declared) {
            return Some(value);
        }
    }
    None
}

/// Whether a key is the name of an option's field, in camel case or as it is.
fn is_key_of(option: &Arg, key: &str) -> bool {
    let field = option.get_id().as_str();
    key == field || key.eq_ignore_ascii_case(&field.replace('_', ""))
}

/// The value of each occurrence of an option on the command line. A flag that is on has one `None`.
fn values(stored: &Value) -> Vec<Option<String>> {
    match stored {
        Value::Null | Value::Bool(false) => Vec::new(),
        Value::Bool(true) => vec![None],
        Value::Number(_) | Value::String(_) => vec![Some(text(stored))],
        Value::Array(list) => list.iter().map(|value| Some(text(value))).collect(),
        Value::Object(pairs) => pairs
            .iter()
            .map(|(key, value)| Some(format!("{key}={}", text(value))))
            .collect(),
    }
}

/// One value. An object is a pair, such as the name and the variable of a `--header`.
fn text(value: &Value) -> String {
    match value {
        Value::String(plain) => plain.clone(),
        Value::Object(parts) => parts.values().map(text).collect::<Vec<_>>().join("="),
        other => other.to_string(),
    }
}
