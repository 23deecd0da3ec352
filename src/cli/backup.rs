//! `order-service backup`, `restore` and `restored`: a copy of the database, and the way back from one.

use std::io::{Write, stdout};
use std::path::Path;

use order_service::api_key;
use order_service::config::DatabaseUrl;
use order_service::db::copy::{self, Restoring};
use order_service::db::{self, Db};
use order_service::reconcile::restored;

use super::Failure;

/// Makes a copy of a SQLite file, which may be served meanwhile.
pub(crate) fn backup(url: &DatabaseUrl, to: &Path) -> Result<(), Failure> {
    copy::backup(url, to)?;
    writeln!(stdout(), "{} is a whole copy of {url}", to.display())?;
    Ok(())
}

/// Puts a copy into the place of the SQLite file, ready to be served.
pub(crate) fn restore(url: &DatabaseUrl, from: &Path, with_journal: bool) -> Result<(), Failure> {
    let restoring = Restoring::begin(url, from, with_journal)?;
    let (open, now) = mark(&restoring.url())?;
    if let Some(old) = restoring.finish(now)? {
        writeln!(stdout(), "the database that was there is now {}", old.display())?;
    }
    writeln!(stdout(), "{url} is as it was in {}", from.display())?;
    tell_what_follows(open)
}

/// After PostgreSQL was restored by its own tools.
pub(crate) fn restored(url: &DatabaseUrl) -> Result<(), Failure> {
    let (open, _) = mark(url)?;
    tell_what_follows(open)
}

/// Brings the schema up to date, and marks what waits in it as possibly delivered. Returns how many messages there are,
/// and the time.
fn mark(url: &DatabaseUrl) -> Result<(usize, db::Timestamp), Failure> {
    db::migrate(url)?;
    let mut db = Db::open(url)?;
    let now = db.now()?;
    let mut open = 0;
    for tenant_id in api_key::tenants(&mut db)? {
        open += restored::doubt_all(&mut db, &tenant_id, now)?;
    }
    Ok((open, now))
}

fn tell_what_follows(open: usize) -> Result<(), Failure> {
    writeln!(
        stdout(),
        "{open} messages may have arrived since the copy was made: each is looked for before it is sent again, or a person decides\n\
         next: 'order-service key list' (a key that was revoked since then is valid again); each ERP and mail server \
         has the address that it had then: where it has moved, 'order-service erp set' or 'mail set' before you start the service; \
         let the shops send again what they sold since then; 'order-service erp reconcile' \
         shows what the ERP has and this database still lacks"
    )?;
    Ok(())
}
