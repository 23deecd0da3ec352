//! What the subcommands `erp`, `mail` and `shop` share: saving, checking, listing and pausing a
//! connection.

use clap::Args;
use order_service::access::audit_log::security::Action;
use order_service::config::{Config, SECRET_PREFIX};
use order_service::connections::connection::{self, Connection, Destination, NO_ERP};
use order_service::connections::shop;
use order_service::db::{self, Db};
use order_service::id::TenantId;
use order_service::issues::health::{self, ConnectionId, Health, HealthState};
use order_service::outbox::{self, relay};
use serde_json::json;

use super::list::{ListOptions, Row};
use super::{CliError, audit, describe_remote, printable, remote, report, require_tenant};

pub(super) mod time_zone;

#[derive(Args)]
pub(crate) struct TenantName {
    /// The tenant.
    #[arg(long)]
    pub(super) tenant: TenantId,
}

/// Like [`save`], for a connection whose secret a running service may not have read.
pub(super) fn set(config: &Config, db: &mut Db, wanted: &Connection) -> Result<(), CliError> {
    save(config, db, wanted)?;

    if let Some(name) = &wanted.secret_name {
        advise_restart(name);
    }
    Ok(())
}

/// A service reads the variable with this name only when it starts.
pub(super) fn advise_restart(name: &str) {
    report(format!(
        "restart the service if it was already running when {name} was set"
    ));
}

/// Validates and saves a tenant's connection.
pub(super) fn save(config: &Config, db: &mut Db, wanted: &Connection) -> Result<(), CliError> {
    let tenant = &wanted.tenant_id;
    require_tenant(db, tenant)?;
    if wanted
        .secret_name
        .as_ref()
        .is_some_and(|name| !name.starts_with(SECRET_PREFIX))
    {
        return Err(
            format!("--secret-env must name a variable that begins with {SECRET_PREFIX}").into(),
        );
    }
    remote::check_connection(config, wanted)?;
    let before = connection::find(db, tenant, wanted.destination)?;
    let in_doubt = relay::connect(db, wanted)?;
    record_in_audit_log(db, before.as_ref(), wanted)?;
    let waiting = outbox::waiting(db, tenant, wanted.destination)?;
    let messages_are = if waiting == 1 {
        "message is"
    } else {
        "messages are"
    };
    if wanted.kind == NO_ERP {
        // Withdraw the pending messages now. An ERP connected before the next relay tick must not
        // receive them.
        actix_web::rt::System::new().block_on(remote::deliver(
            config,
            tenant,
            wanted.destination,
        ))?;
        let what = if wanted.destination.is_shop() {
            "connection to this shop"
        } else {
            "ERP"
        };
        report(format!(
            "tenant '{tenant}' has no {what}; {waiting} pending {messages_are} withdrawn"
        ));
    } else if let Some(channel) = wanted.destination.channel() {
        report(format!(
            "shop '{channel}' is notified through '{}'; {waiting} {messages_are} pending",
            wanted.kind
        ));
    } else {
        report(format!(
            "tenant '{tenant}' is connected to '{}'; {waiting} {messages_are} pending",
            wanted.kind
        ));
    }
    if in_doubt > 0 {
        report(format!(
            "{in_doubt} of them may have reached the previous address and are not resent automatically; check there, \
             then resolve each one (GET /v1/issues)"
        ));
    }
    let Some(saved) = connection::find(db, tenant, wanted.destination)? else {
        return Ok(());
    };
    if let Some(before) = before {
        print_dropped_mappings(&before, &saved)?;
    }
    print_operator_settings(&saved)?;
    print_choices(config, &saved);
    Ok(())
}

fn record_in_audit_log(
    db: &mut Db,
    before: Option<&Connection>,
    wanted: &Connection,
) -> Result<(), CliError> {
    let mut detail = describe_remote(
        &wanted.kind,
        wanted.url.as_deref(),
        wanted.secret_name.as_deref(),
        wanted.allow_private,
    );
    if before.is_some_and(|before| before.options != wanted.options) {
        detail.push_str(", other options");
    }

    audit(
        db,
        &wanted.tenant_id,
        Action::ConnectionChanged,
        wanted.destination.as_str(),
        &detail,
    )
}

fn print_dropped_mappings(before: &Connection, saved: &Connection) -> Result<(), CliError> {
    let kept = saved.read_mappings()?;
    for (source, target) in before
        .read_mappings()?
        .all()
        .filter(|(source, _)| kept.get(source).is_none())
    {
        report(printable(&format!(
            "dropped a mapping for the previous ERP: {} to {target}",
            source.label()
        )));
    }
    Ok(())
}

/// Prints the pause and the desk's mappings, which `set` keeps.
fn print_operator_settings(connection: &Connection) -> Result<(), CliError> {
    if let Some(since) = connection.paused_at {
        report(format!(
            "paused since {}; nothing is sent until it is resumed",
            db::rfc3339(since)
        ));
    }
    for (source, target) in connection.read_mappings()?.all() {
        report(printable(&format!(
            "mapped at the desk, which overrides the options: {} to {target}",
            source.label()
        )));
    }
    Ok(())
}

/// Prints the options that the operator still has to choose. An unreachable remote system is not an
/// error here: the connection is already saved.
fn print_choices(config: &Config, connection: &Connection) {
    match actix_web::rt::System::new().block_on(remote::choices(config, connection)) {
        Ok(choices) => choices.iter().for_each(|choice| report(printable(choice))),
        Err(failure) => {
            report(format!(
                "the remote system could not be checked yet: {}",
                printable(&failure.to_string())
            ));
        }
    }
}

/// Prints what the tax rates and the payment methods of the tenant's shops still need.
fn print_choices_for_shops(config: &Config, db: &mut Db, erp: &Connection) -> Result<(), CliError> {
    for shop in shop::of_tenant(db, &erp.tenant_id)? {
        let choices = remote::choices_for_shop(config, erp, &shop);
        let lines = actix_web::rt::System::new()
            .block_on(choices)
            .unwrap_or_else(|failure| {
                vec![format!(
                    "its tax rates and payment methods weren't checked: {failure}"
                )]
            });

        for line in lines {
            report(printable(&format!("shop '{}': {line}", shop.channel)));
        }
    }
    Ok(())
}

/// Rejects options that this kind of connection does not have, rather than ignoring them.
pub(super) fn reject_unsupported(kind: &str, mut options: Vec<String>) -> Result<(), CliError> {
    if options.is_empty() {
        return Ok(());
    }
    options.sort();
    let options = options.join(", --");
    Err(format!(
        "a connection of kind '{kind}' has no --{options}; omit it, or choose another kind"
    )
    .into())
}

/// A tenant's connection, or an error that says how to create it.
pub(super) fn existing(
    db: &mut Db,
    tenant: &TenantId,
    destination: Destination,
) -> Result<Connection, CliError> {
    require_tenant(db, tenant)?;

    let found = connection::find(db, tenant, destination)?;
    found.ok_or_else(|| not_connected(tenant, &ConnectionId::Outgoing(destination)))
}

fn not_connected(tenant: &TenantId, id: &ConnectionId) -> CliError {
    let advice = match id {
        ConnectionId::Outgoing(Destination::Erp | Destination::Refunds) => {
            "no ERP; 'erp set' creates the connection".to_owned()
        }
        ConnectionId::Outgoing(Destination::Mail) => {
            "no mail server; 'mail set' creates the connection".to_owned()
        }
        _ => format!("no connection {id}; 'status' shows its connections"),
    };
    format!("tenant '{tenant}' has {advice}").into()
}

/// Contacts the remote system of a connection and reports any problem.
pub(super) fn check(
    config: &Config,
    db: &mut Db,
    tenant: &TenantId,
    destination: Destination,
) -> Result<(), CliError> {
    let found = existing(db, tenant, destination)?;
    if let (Some(until), Some(reason)) = (found.paused_until, &found.pause_reason) {
        report(format!(
            "the circuit is open until {}: {}",
            db::rfc3339(until),
            printable(reason)
        ));
    }
    print_operator_settings(&found)?;
    if let Some(error) = &found.poll_error {
        report(printable(error));
    }
    let now = db.now()?;
    let status = actix_web::rt::System::new().block_on(relay::ping(config, &found, now));
    report(printable(
        &status.map_err(|failure| printable(&failure.to_string()))?,
    ));

    let key_warning = remote::key_warning(config, &found, now);
    if let Some(warning) = actix_web::rt::System::new().block_on(key_warning) {
        report(format!("warning: {}", warning.text()));
    }
    print_choices(config, &found);
    if destination == Destination::Erp {
        print_choices_for_shops(config, db, &found)?;
        time_zone::print_differences(config, db, &found)?;
    }
    Ok(())
}

/// Lists each tenant's connection to the ERP, or to the mail server.
pub(super) fn list(
    db: &mut Db,
    options: &ListOptions,
    destination: Destination,
) -> Result<(), CliError> {
    let id = ConnectionId::Outgoing(destination);
    let mut rows = Vec::new();

    for tenant in options.tenants(db)? {
        let Some(health) = health_if_connected(db, &tenant, &id)? else {
            continue;
        };

        let (state, backlog) = (health.state.as_str(), health.backlog.unwrap_or(0));
        rows.push(Row {
            json: json!({"tenant": tenant, "kind": health.kind, "state": state, "backlog": backlog}),
            cells: [tenant.into(), health.kind, state.into(), backlog.to_string()],
        });
    }

    options.print(["TENANT", "KIND", "STATE", "BACKLOG"], rows)
}

/// Pauses a connection, as the desk does.
pub(super) fn pause(db: &mut Db, tenant: &TenantId, id: &ConnectionId) -> Result<(), CliError> {
    let label = id.label();

    // A second pause would hide since when the connection has been paused.
    if health_of(db, tenant, id)?.state == HealthState::Paused {
        report(format!("{label}: already paused"));
        return Ok(());
    }

    let now = db.now()?;
    id.set_paused(db, tenant, Some(now), now)?;
    audit(
        db,
        tenant,
        Action::ConnectionChanged,
        &id.to_string(),
        "paused",
    )?;

    report(format!(
        "{label}: paused; everything is stored until 'resume'"
    ));
    Ok(())
}

/// Ends a pause, also one that has begun at the desk.
pub(super) fn resume(db: &mut Db, tenant: &TenantId, id: &ConnectionId) -> Result<(), CliError> {
    let label = id.label();

    let health = health_of(db, tenant, id)?;
    if health.state != HealthState::Paused {
        report(format!(
            "{label}: not paused; 'status' says why anything waits"
        ));
        return Ok(());
    }

    let now = db.now()?;
    id.set_paused(db, tenant, None, now)?;
    audit(
        db,
        tenant,
        Action::ConnectionChanged,
        &id.to_string(),
        "resumed",
    )?;

    let backlog = health.backlog.unwrap_or(0);
    report(format!("{label}: resumed, with {backlog} waiting"));
    Ok(())
}

fn health_of(db: &mut Db, tenant: &TenantId, id: &ConnectionId) -> Result<Health, CliError> {
    require_tenant(db, tenant)?;
    health_if_connected(db, tenant, id)?.ok_or_else(|| not_connected(tenant, id))
}

fn health_if_connected(
    db: &mut Db,
    tenant: &TenantId,
    id: &ConnectionId,
) -> Result<Option<Health>, CliError> {
    let mut all = health::of_tenant(db, tenant)?.into_iter();
    Ok(all.find(|health| health.id == *id && health.state.is_configured()))
}
