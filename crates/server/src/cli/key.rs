//! `order-service key`: API keys.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::Subcommand;
use order_service::access::api_key::{self, KeyInfo};
use order_service::access::audit_log::security::Action;
use order_service::config::{Config, DatabaseUrl};
use order_service::db::{self, Db};
use order_service::id::TenantId;

use super::{CliError, audit, hint, open_existing};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create an API key, and its tenant and client if needed. The key is printed only once.
    Add {
        /// The tenant: the company that owns the orders.
        #[arg(long)]
        tenant: TenantId,
        /// The client: the application that uses the key.
        #[arg(long)]
        client: String,
        /// Comma-separated scopes, such as orders:write,orders:read.
        #[arg(long, value_delimiter = ',', required = true)]
        scopes: Vec<String>,
        /// Lifetime of the key, from 1m to 3650d. By default it is valid until revoked.
        #[arg(long, value_parser = lifetime)]
        expires: Option<Duration>,
    },
    /// List the keys: id, tenant, client, scopes, creation time, validity and last use, to about a minute.
    List,
    /// Revoke a key. Every later request with it is rejected, including replays.
    Revoke {
        /// The key's id, as shown by 'key list'.
        key_id: String,
    },
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_mins(1)..=Duration::from_hours(3650 * 24);
    let lifetime = humantime::parse_duration(text)
        .ok()
        .filter(|lifetime| allowed.contains(lifetime));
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
            let scopes: Vec<&str> = scopes.iter().map(|scope| scope.trim()).collect();
            let key = api_key::issue_for(&mut db, &tenant, &client, &scopes, expires)?;

            // The entry comes before the output, so that nobody holds a key that the log lacks.
            let key_hash = api_key::hash(&key);
            let key_id = api_key::id_of(&key_hash);
            let detail = format!("key {key_id} with {}", scopes.join(", "));
            audit(&mut db, &tenant, Action::KeyAdded, &client, &detail)?;

            // Standard output holds only the key, for scripts.
            hint(format!(
                "API key for tenant '{tenant}', client '{client}' in {} (shown only once):",
                absolute(url)
            ));
            writeln!(stdout(), "{key}")?;
        }
        Command::List => list(&mut db)?,
        Command::Revoke { key_id } => {
            api_key::revoke(&mut db, &key_id)?;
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

fn list(db: &mut Db) -> Result<(), CliError> {
    let now = db.now()?;
    writeln!(
        stdout(),
        "ID\tTENANT\tCLIENT\tSCOPES\tCREATED\tVALIDITY\tLAST USE"
    )?;
    for key in api_key::list(db)? {
        let KeyInfo {
            key_id,
            tenant_id,
            client_id,
            scopes,
            created_at,
            ends_at,
            last_used_at,
            is_revoked,
        } = key;
        let validity = match ends_at {
            None => "valid".to_owned(),
            Some(end) if end > now && !is_revoked => format!("valid until {}", db::rfc3339(end)),
            Some(end) => format!("ended {}", db::rfc3339(end)),
        };
        let used = last_used_at.map_or_else(
            || "never used".to_owned(),
            |at| format!("used {}", db::rfc3339(at)),
        );
        let issued = db::rfc3339(created_at);
        writeln!(
            stdout(),
            "{key_id}\t{tenant_id}\t{client_id}\t{scopes}\t{issued}\t{validity}\t{used}"
        )?;
    }
    Ok(())
}
