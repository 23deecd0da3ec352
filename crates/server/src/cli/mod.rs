//! CLI subcommands.

pub(crate) mod arguments;
pub(crate) mod backup;
mod connection;
pub(crate) mod docs;
pub(crate) mod erase;
pub(crate) mod erp;
mod generate;
mod help;
pub(crate) mod key;
mod list;
mod losses;
pub(crate) mod mail;
pub(crate) mod migrate;
pub(crate) mod notify;
pub(crate) mod person;
pub(crate) mod prices;
pub(crate) mod reconcile;
mod remote;
pub(crate) mod shop;
pub(crate) mod status;
pub(crate) mod stock;
mod typed;

use std::fmt::Display;
use std::io::{IsTerminal, Write, stderr, stdin, stdout};

use connector::Redactor;
use connector::text::is_display_control;
use indicatif::{ProgressBar, ProgressStyle};
use order_service::access::api_key;
use order_service::access::audit_log::security::{self, Action, Event};
use order_service::config::Config;
use order_service::db::{self, Db, MigrationStatus};
use order_service::id::TenantId;
use url::{Position, Url};

use crate::app;

/// An error of a subcommand, shown to the operator as one line.
pub(crate) type CliError = Box<dyn std::error::Error>;

/// Opens an existing database that has this version's schema. An empty database is set up first,
/// unless `ORDERS_MIGRATE` is off.
///
/// It never upgrades a database, because that would lock out the previous version before anyone has
/// made a backup.
pub(crate) fn open_existing(config: &Config) -> Result<Db, CliError> {
    db::refuse_foreign(&config.database)?;
    let mut db = Db::open(&config.database)?;

    if MigrationStatus::read(&mut db)?.is_empty {
        app::prepare_schema(config, app::migrate_unless_served)?;
    } else {
        db::require_migrated(&config.database)?;
    }

    if db.is_backup()? {
        hint(format!(
            "warning: {} is a backup; the database that it was made from isn't affected",
            config.database
        ));
    }
    Ok(db)
}

/// Fails unless the tenant exists. Only `key add` creates one.
fn require_tenant(db: &mut Db, tenant: &TenantId) -> Result<(), CliError> {
    if api_key::tenant_exists(db, tenant)? {
        return Ok(());
    }

    let advice = "'status' lists the tenants, and 'key add' creates one";
    Err(format!("there is no tenant '{tenant}'; {advice}").into())
}

/// Records a security event in the tenant's audit log. Call it straight after the change, before
/// anything else can fail. `subject` and `detail` must hold no secret.
pub(crate) fn audit(
    db: &mut Db,
    tenant: &TenantId,
    action: Action,
    subject: &str,
    detail: &str,
) -> Result<(), CliError> {
    let event = Event::of_command_line(tenant, action, subject, detail);
    Ok(security::record(db, &event)?)
}

/// Where a connection leads, for the audit log: `odoo at erp.example, secret in ORDERS_SECRET_ODOO`.
/// Of the URL only the host and the port are shown, because its other parts may hold a secret.
pub(crate) fn describe_remote(
    kind: &str,
    url: Option<&str>,
    secret_name: Option<&str>,
    allow_private: bool,
) -> String {
    let mut phrases = vec![match url.map(Url::parse) {
        Some(Ok(url)) => {
            let host = &url[Position::BeforeHost..Position::AfterPort];
            format!("{kind} at {host}")
        }
        _ => kind.to_owned(),
    }];

    if let Some(name) = secret_name {
        phrases.push(format!("secret in {name}"));
    }
    if allow_private {
        phrases.push("private addresses allowed".to_owned());
    }
    phrases.join(", ")
}

/// Prints a line of a report. If the reader has gone, as after `| head -1`, the command must still
/// finish its work and return its own exit code; `println!` would panic.
pub(crate) fn report(line: impl Display) {
    let _ = writeln!(stdout(), "{line}");
}

/// Like [`report`], for standard error.
pub(crate) fn hint(line: impl Display) {
    let _ = writeln!(stderr(), "{line}");
}

/// Asks a question on the terminal, and returns whether the answer is yes.
fn ask(question: &str) -> Result<bool, CliError> {
    write!(stderr(), "{question} [y/N] ")?;

    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// A progress bar that counts orders. It is shown only on a terminal.
fn progress_bar() -> ProgressBar {
    if !stderr().is_terminal() {
        return ProgressBar::hidden();
    }

    let style = ProgressStyle::with_template("{prefix}{bar:40} {pos}/{len} orders, {eta} left")
        .expect("the template is constant");
    ProgressBar::no_length().with_style(style)
}

/// Escapes control characters, so that text from a shop or an ERP cannot manipulate the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|character| {
            if is_display_control(character) {
                character.escape_default().to_string()
            } else {
                character.into()
            }
        })
        .collect()
}

/// Prints which options a command has removed, and which it has added.
fn print_changes<T: Display + PartialEq>(before: &[T], after: &[T]) {
    for option in before.iter().filter(|option| !after.contains(option)) {
        report(format!("removed: {option}"));
    }
    for option in after.iter().filter(|option| !before.contains(option)) {
        report(format!("added: {option}"));
    }
}

/// A printable value, in quotes if a shell would otherwise split or expand it.
fn as_shell_word(text: &str) -> String {
    let is_plain = text
        .chars()
        .all(|character| character.is_alphanumeric() || "%+,-./:=@_".contains(character));
    if is_plain && !text.is_empty() {
        return text.to_owned();
    }

    format!("'{}'", printable(text).replace('\'', r"'\''"))
}

/// A printable URL. Its query is hidden, and so is whatever else the logs treat as a token.
fn without_query(url: &str) -> String {
    let address = match url.split_once('?') {
        Some((address, _)) => format!("{address}?[hidden]"),
        None => url.to_owned(),
    };

    match Url::parse(url) {
        Ok(mut parsed) => {
            parsed.set_query(None);
            as_shell_word(&Redactor::default().with_url(&parsed).redact(&address))
        }
        Err(_) => as_shell_word(&address),
    }
}
