//! `order-service key`: the API keys of clients and of people.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::Subcommand;
use order_service::api_key::{self, Listed};
use order_service::config::DatabaseUrl;
use order_service::db::{self, Db};

use super::{Failure, open_existing};

#[derive(Subcommand)]
pub(crate) enum Task {
    /// Make a new key, and its tenant and client where they are missing. Prints the key alone; it cannot be shown again.
    Add {
        /// The company whose orders these are.
        #[arg(long)]
        tenant: String,
        /// The application that asks.
        #[arg(long)]
        client: String,
        /// What the key may do, separated by commas, such as orders:write,orders:read.
        #[arg(long, value_delimiter = ',', required = true)]
        scopes: Vec<String>,
        /// How long the key is valid, from 1m to 3650d, such as 90d. Without it, until somebody revokes it.
        #[arg(long, value_parser = lifetime)]
        expires: Option<Duration>,
    },
    /// List the keys: id, tenant, client, scopes, when issued, until when valid, the day of the last use.
    List,
    /// Revoke a key. It holds for every call that begins afterwards, replays included.
    Revoke {
        /// The id that 'key list' shows.
        key_id: String,
    },
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_mins(1)..=Duration::from_hours(3650 * 24);
    let lifetime = humantime::parse_duration(text).ok().filter(|lifetime| allowed.contains(lifetime));
    lifetime.ok_or_else(|| "allowed is a duration from 1m to 3650d, such as 90d".to_owned())
}

pub(crate) fn run(url: &DatabaseUrl, task: Task) -> Result<(), Failure> {
    let mut db = open_existing(url)?;
    match task {
        Task::Add { tenant, client, scopes, expires } => {
            let scopes: Vec<&str> = scopes.iter().map(|scope| scope.trim()).collect();
            let key = api_key::issue_for(&mut db, &tenant, &client, &scopes, expires)?;
            // Not a part of the output, which a script takes as the key.
            eprintln!("a key for tenant '{tenant}', client '{client}' in {}; it is shown only now:", absolute(url));
            writeln!(stdout(), "{key}")?;
        }
        Task::List => list(&mut db)?,
        Task::Revoke { key_id } => {
            api_key::revoke(&mut db, &key_id)?;
            writeln!(stdout(), "{key_id} is revoked; calls that begin from now on are refused")?;
        }
    }
    Ok(())
}

/// The database by a name that means the same in every directory.
fn absolute(url: &DatabaseUrl) -> DatabaseUrl {
    match url {
        DatabaseUrl::Sqlite(path) => DatabaseUrl::Sqlite(path.canonicalize().unwrap_or_else(|_| path.clone())),
        DatabaseUrl::Postgres(_) => url.clone(),
    }
}

fn list(db: &mut Db) -> Result<(), Failure> {
    let now = db.now()?;
    for key in api_key::list(db)? {
        let Listed { key_id, tenant_id, client_id, scopes, created_at, ends_at, last_used_on, is_revoked } = key;
        let validity = match ends_at {
            None => "valid".to_owned(),
            Some(end) if end > now && !is_revoked => format!("valid until {}", db::rfc3339(end)),
            Some(end) => format!("ended {}", db::rfc3339(end)),
        };
        let used = last_used_on.map_or_else(|| "never used".to_owned(), |day| format!("used {day}"));
        let issued = db::rfc3339(created_at);
        writeln!(stdout(), "{key_id}\t{tenant_id}\t{client_id}\t{scopes}\t{issued}\t{validity}\t{used}")?;
    }
    Ok(())
}
