//! What the tasks `erp`, `mail` and `shop` share: a connection is checked before it is written down, and asked when a person wants to
//! know.

use order_service::config::{Config, SECRET_PREFIX};
use order_service::connection::{self, Connection, Destination, NO_ERP};
use order_service::db::{self, Db};
use order_service::outbox;
use order_service::{api_key, app};

use super::{Failure, printable};

/// Makes or changes the connection of a tenant.
pub(super) fn set(config: &Config, db: &mut Db, wanted: &Connection) -> Result<(), Failure> {
    let tenant = &wanted.tenant_id;
    if !api_key::tenant_exists(db, tenant)? {
        return Err(format!("there is no tenant '{tenant}'; 'key add' makes one").into());
    }
    if wanted.secret_name.as_ref().is_some_and(|name| !name.starts_with(SECRET_PREFIX)) {
        return Err(format!("--secret-env names a variable that begins with {SECRET_PREFIX}").into());
    }
    app::check_connection(config, wanted)?;
    let in_doubt = outbox::connect(db, wanted)?;
    let waiting = outbox::waiting(db, tenant, wanted.destination)?;
    if wanted.kind == NO_ERP {
        // Another ERP may be connected at once, before any relay has come by, and is not to get what waited.
        actix_web::rt::System::new().block_on(app::deliver(config, tenant, wanted.destination));
        let what = if wanted.destination.is_shop() { "connection to this shop" } else { "ERP" };
        println!("tenant '{tenant}' has no {what}; {waiting} messages that waited for one end, and nobody is told");
    } else {
        println!("tenant '{tenant}' is connected by '{}'; {waiting} messages wait for it", wanted.kind);
    }
    if in_doubt > 0 {
        println!(
            "{in_doubt} of them may have arrived at the address before. Nothing sends them again by itself: a person has to look \
             there first, and decides about each (GET /v1/stuck)"
        );
    }
    if let Some(name) = &wanted.secret_name {
        println!("if the service ran already when {name} was set, start it anew");
    }
    say_choices(config, wanted);
    Ok(())
}

/// Lists what a person still has to choose. The connection stands without it, also while the other side is away.
fn say_choices(config: &Config, connection: &Connection) {
    match actix_web::rt::System::new().block_on(app::choices(config, connection)) {
        Ok(choices) => choices.iter().for_each(|choice| println!("{}", printable(choice))),
        Err(failure) => println!("it could not be asked yet: {}", printable(&failure.to_string())),
    }
}

/// Refuses options that a kind of connection does not have: the person who typed them expects an effect.
pub(super) fn refuse_strangers(kind: &str, mut strangers: Vec<String>) -> Result<(), Failure> {
    if strangers.is_empty() {
        return Ok(());
    }
    strangers.sort();
    let strangers = strangers.join(", --");
    Err(format!("a connection of the kind '{kind}' has no --{strangers}; leave it out, or choose another kind").into())
}

/// Asks the other side of a connection, and says what is wrong.
pub(super) fn check(config: &Config, db: &mut Db, (tenant, destination): (&str, Destination)) -> Result<(), Failure> {
    let found = connection::find(db, tenant, destination)?.ok_or_else(|| match destination {
        Destination::Erp | Destination::Refunds => {
            format!("tenant '{tenant}' has no ERP; 'erp set' makes the connection")
        }
        Destination::Mail => format!("tenant '{tenant}' has no mail server; 'mail set' makes the connection"),
        Destination::Shop(_) => format!("tenant '{tenant}' has no connection to {destination}; 'shop tell' makes it"),
    })?;
    if let (Some(until), Some(reason)) = (found.paused_until, &found.pause_reason) {
        println!("paused until {}: {}", db::rfc3339(until), printable(reason));
    }
    if let Some(fault) = &found.poll_fault {
        println!("{}", printable(fault));
    }
    let now = db.now()?;
    let said = actix_web::rt::System::new().block_on(app::ping(config, &found, now));
    println!("{}", printable(&said.map_err(|failure| printable(&failure.to_string()))?));
    say_choices(config, &found);
    Ok(())
}
