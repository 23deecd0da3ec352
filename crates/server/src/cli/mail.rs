//! `order-service mail`: a tenant's mail server.

use clap::{Args, Subcommand};
use order_service::config::Config;
use order_service::connections::connection::{Connection, Destination};
use order_service::db::Db;
use order_service::id::TenantId;
use smtp::{KINDS, SMTP, Sender};

use super::connection::{self, reject_unsupported};
use super::{CliError, open_existing};

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create or update a tenant's mail connection. Pending mails are then sent through it.
    Set(Set),
    /// Check that the mail server is reachable and accepts the credentials. Sends no mail.
    Check {
        /// The tenant.
        #[arg(long)]
        tenant: TenantId,
    },
}

#[derive(Args)]
pub(crate) struct Set {
    /// The tenant. 'key add' creates one.
    #[arg(long)]
    tenant: TenantId,
    /// smtp: a mail server. sandbox: accepts every mail and sends none.
    #[arg(long, value_parser = clap::builder::PossibleValuesParser::new(KINDS))]
    kind: String,
    /// The mail server: `smtps://HOST[:465]` for implicit TLS, `smtp://HOST[:587]` for STARTTLS.
    #[arg(long, required_if_eq("kind", "smtp"))]
    url: Option<String>,
    /// The sender, such as 'Shop <orders@shop.example>'.
    #[arg(long, required_if_eq("kind", "smtp"))]
    from: Option<String>,
    /// The user name, if the server requires authentication.
    #[arg(long, requires = "secret_env")]
    user: Option<String>,
    /// The variable that holds the password; its name begins with `ORDERS_SECRET_`.
    #[arg(long, requires = "user")]
    secret_env: Option<String>,
    /// Allow this mail server a private or loopback address, and no encryption.
    #[arg(long, requires = "url")]
    allow_private: bool,
}

pub(crate) fn run(config: &Config, command: Command) -> Result<(), CliError> {
    let mut db = open_existing(config)?;
    match command {
        Command::Set(set) => connect(config, &mut db, set),
        Command::Check { tenant } => connection::check(config, &mut db, &tenant, Destination::Mail),
    }
}

fn connect(config: &Config, db: &mut Db, set: Set) -> Result<(), CliError> {
    let Set {
        tenant,
        kind,
        url,
        from,
        user,
        secret_env: secret_name,
        allow_private,
    } = set;
    let bare = Connection::new(&tenant, Destination::Mail, &kind);
    if kind != SMTP {
        let options = [
            ("url", url),
            ("from", from),
            ("user", user),
            ("secret-env", secret_name),
        ];
        let given = options
            .into_iter()
            .filter_map(|(name, given)| given.map(|_| name.to_owned()));
        reject_unsupported(&kind, given.collect())?;
        return connection::set(config, db, &bare);
    }
    let options = Sender {
        from: from.as_deref().unwrap_or_default(),
        user: user.as_deref(),
    }
    .options();
    connection::set(
        config,
        db,
        &Connection {
            url,
            secret_name,
            allow_private,
            options,
            ..bare
        },
    )
}
