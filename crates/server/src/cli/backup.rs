//! `order-service backup`, `restore` and `restored`.

use std::io::{Write, stdout};
use std::path::Path;

use order_service::config::DatabaseUrl;
use order_service::db::backup::{self, Restore};
use order_service::db::{self, Db, LOCK_WAIT};

use super::{CliError, as_shell_word, printable, report};
use crate::app;
use crate::restore::{Removals, Repeated, prepare};

/// Backs up a SQLite database, which may be in use.
pub(crate) fn backup(url: &DatabaseUrl, to: &Path) -> Result<(), CliError> {
    db::refuse_foreign(url)?;
    backup::create(url, to)?;
    writeln!(stdout(), "{} is a complete backup of {url}", to.display())?;
    Ok(())
}

/// Replaces the SQLite database with a backup.
pub(crate) fn restore(url: &DatabaseUrl, from: &Path, with_journal: bool) -> Result<(), CliError> {
    let restore = Restore::begin(url, from, with_journal)?;
    app::migrate(&restore.url())?;

    let mut db = Db::open(&restore.url())?;
    let now = db.now()?;
    let (flaw, repeated) = match read_removals(&restore) {
        Ok(removals) => {
            let is_complete = removals.are_all_since(&mut db)?;
            let flaw = (!is_complete).then(|| "is new, or has been restored itself".to_owned());
            (flaw, removals.repeat(&mut db)?)
        }
        Err(cause) => (
            Some(format!("can't be read ({cause})")),
            Repeated::default(),
        ),
    };
    let pending = prepare(&mut db)?;
    drop(db);

    if let Some(old) = restore.finish(now)? {
        report(format!(
            "the previous database was moved to {}",
            old.display()
        ));
    }
    report(format!("{url} was restored from {}", from.display()));

    print_repeated(&repeated);
    if let Some(flaw) = flaw {
        report(format!("the previous database {flaw}. {BY_HAND}"));
    }
    print_next_steps(pending)
}

/// What to do if nothing could be carried over from the replaced database.
const BY_HAND: &str = "Keys that were revoked, people who were removed and customers who were \
                       erased since the backup may be back. Repeat every 'key revoke' and 'person \
                       remove' now, and every 'erase' once the shops have resent their orders.";

fn read_removals(restore: &Restore) -> Result<Removals, CliError> {
    Ok(Removals::read(&mut restore.open_replaced()?)?)
}

fn print_repeated(repeated: &Repeated) {
    for key_id in &repeated.keys {
        report(format!("key {key_id} stays revoked"));
    }
    for person in &repeated.people {
        report(format!(
            "'{}' stays removed from '{}'",
            person.name, person.tenant_id
        ));
    }
    if !repeated.keys.is_empty() || !repeated.people.is_empty() {
        report(
            "Any replacements are newer than the backup. Create them again with 'key add', \
             'person add' or 'shop change --renew-key'.",
        );
    }
    if repeated.erased > 0 {
        report(format!("orders that stay erased: {}", repeated.erased));
    }

    if !repeated.postponed.is_empty() {
        report(
            "These erased orders are still in progress in the backup, or newer than it. Erase them \
             again once the shops have resent their orders and 'status' shows no backlog:",
        );
    }
    for past in &repeated.postponed {
        report(printable(&format!(
            "  order-service erase --tenant {} --order {} --reason 'Repeated after a restore'",
            past.tenant_id,
            as_shell_word(&past.order_name())
        )));
    }
}

/// Prepares a PostgreSQL database that was restored with its own tools.
pub(crate) fn restored(url: &DatabaseUrl, nothing_lost: bool) -> Result<(), CliError> {
    db::refuse_foreign(url)?;

    // Migrating an empty database would make a failed restore look complete.
    if db::migration_status(url)?.is_empty {
        return Err("the database is empty; restore the backup into it first".into());
    }
    app::migrate(url)?;
    let mut db = Db::open(url)?;

    if nothing_lost {
        db.transaction(LOCK_WAIT, Db::clear_backup_mark)?;
        report(format!("{url} is ready, and isn't treated as restored"));
        return Ok(());
    }

    let pending = prepare(&mut db)?;
    report(BY_HAND);
    print_next_steps(pending)
}

fn print_next_steps(pending: usize) -> Result<(), CliError> {
    let (messages, their) = if pending == 1 {
        ("message", "its")
    } else {
        ("messages", "their")
    };
    writeln!(
        stdout(),
        "{pending} pending {messages} may have been delivered since the backup, so {their} outcome is \
         treated as unknown.\nNext steps (see 'order-service docs runbook.md#backup-and-restore'):\n\
         - Keep the warehouse stopped. Note which sales orders the ERP has held, \
         cancelled, edited or credited since the backup.\n- Repeat every connection change made \
         since the backup. Then start the service.\n- Have the shops resend everything they've \
         sent since the backup.\n- Run \
         'erp reconcile'.\n- Let the warehouse resume once 'status' shows no backlog and the \
         sales orders you noted match their orders."
    )?;
    Ok(())
}
