//! `order-service key`: API keys.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::Subcommand;
use order_service::access::api_key::{self, KeyInfo, Scope};
use order_service::access::audit_log::security::Action;
use order_service::config::{self, Config, DatabaseUrl};
use order_service::db::{self, Db, Timestamp};
use order_service::id::{ClientId, TenantId};
use serde_json::json;

use super::list::{ListOptions, Row};
use super::{CliError, audit, hint, open_existing};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create an API key, and its tenant and client if needed. The key is printed only once.
    Add {
        /// The tenant: the business that owns the orders. It's created if it doesn't exist.
        #[arg(long)]
        tenant: TenantId,
        /// The client: the application that uses the key.
        #[arg(long)]
        client: ClientId,
        /// Comma-separated scopes, such as orders:write,orders:read.
        #[arg(long, value_delimiter = ',', required = true)]
        scopes: Vec<String>,
        /// How long the key is valid, from 1m to 3650d. By default, it's valid until revoked.
        #[arg(long, value_parser = lifetime)]
        expires: Option<Duration>,
    },
    /// List the keys with their scopes, expiry and last use. The last use can lag by up to a
    /// minute.
    List(ListOptions),
    /// Revoke a key. All later requests that use it are rejected, including replays. The
    /// service's own keys for shops, ERPs and people can't be revoked.
    Revoke {
        /// The key's ID, as shown by 'key list'.
        key_id: String,
    },
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_mins(1)..=Duration::from_hours(3650 * 24);
    let lifetime =
        config::parse_duration(text.trim()).filter(|lifetime| allowed.contains(lifetime));
    lifetime.ok_or_else(|| "expected a duration from 1m to 3650d, such as 90d".to_owned())
}

pub(crate) fn run(config: &Config, command: Command) -> Result<(), CliError> {
    let url = &config.database;
    let mut db = open_existing(config)?;
    match command {
        Command::Add {
            tenant,
            client,
            scopes,
            expires,
        } => {
            let scopes = scopes
                .iter()
                .map(|scope| scope.trim().parse())
                .collect::<Result<Vec<Scope>, _>>()?;
            let is_new_tenant = !api_key::tenant_exists(&mut db, &tenant)?;
            let key = api_key::issue_for(&mut db, &tenant, &client, &scopes, expires)?;

            // The entry comes before the output, so that nobody holds a key that the log lacks.
            let key_hash = api_key::hash(&key);
            let key_id = api_key::id_of(&key_hash);
            let detail = format!("key {key_id} with {}", Scope::join(&scopes, ", "));
            audit(&mut db, &tenant, Action::KeyAdded, &client, &detail)?;

            // Standard output holds only the key, for scripts.
            if is_new_tenant {
                hint(format!(
                    "Created the new tenant '{tenant}'. Its orders will be queued until you \
                     connect an ERP with 'erp set'. If you mistyped the name, run 'key revoke \
                     {key_id}'."
                ));
            }
            hint(format!(
                "API key for tenant '{tenant}', client '{client}' in {} (shown only once):",
                absolute(url)
            ));
            writeln!(stdout(), "{key}")?;
        }
        Command::List(options) => list(&mut db, &options)?,
        Command::Revoke { key_id } => {
            api_key::revoke(&mut db, key_id.trim())?;
            writeln!(
                stdout(),
                "{key_id} is revoked; new requests with it are rejected"
            )?;
        }
    }
    Ok(())
}

/// Makes a SQLite path absolute, for display.
fn absolute(url: &DatabaseUrl) -> DatabaseUrl {
    match url {
        DatabaseUrl::Sqlite(path) => {
            DatabaseUrl::Sqlite(path.canonicalize().unwrap_or_else(|_| path.clone()))
        }
        DatabaseUrl::Postgres(_) => url.clone(),
    }
}

fn list(db: &mut Db, options: &ListOptions) -> Result<(), CliError> {
    let now = db.now()?;
    let tenants = options.tenants(db)?;

    let keys = api_key::list(db)?;
    let listed = keys.iter().filter(|key| tenants.contains(&key.tenant_id));

    let headings = [
        "ID", "TENANT", "CLIENT", "SCOPES", "CREATED", "VALIDITY", "LAST USE",
    ];
    options.print(headings, listed.map(|key| row(key, now)).collect())
}

fn row(key: &KeyInfo, now: Timestamp) -> Row<7> {
    let is_valid = !key.is_revoked && key.ends_at.is_none_or(|end| end > now);
    let created_at = db::rfc3339(key.created_at);
    let ends_at = key.ends_at.map(db::rfc3339);
    let last_used_at = key.last_used_at.map(db::rfc3339);

    let validity = match &ends_at {
        None => "valid".to_owned(),
        Some(end) if is_valid => format!("valid until {end}"),
        Some(end) => format!("ended {end}"),
    };
    let last_use = match &last_used_at {
        None => "never used".to_owned(),
        Some(at) => format!("used {at}"),
    };

    Row {
        json: json!({
            "id": key.key_id,
            "tenant": key.tenant_id,
            "client": key.client_id,
            "scopes": key.scopes.split(',').collect::<Vec<_>>(),
            "createdAt": created_at,
            "valid": is_valid,
            "endsAt": ends_at,
            "lastUsedAt": last_used_at,
        }),
        cells: [
            key.key_id.clone(),
            key.tenant_id.to_string(),
            key.client_id.to_string(),
            key.scopes.clone(),
            created_at,
            validity,
            last_use,
        ],
    }
}
