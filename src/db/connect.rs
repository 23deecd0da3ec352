//! How a connection to the database is made, what has to be true of the database for that, and whether a connection is still good.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use diesel::connection::{CacheSize, SimpleConnection};
use diesel::dsl::sql;
use diesel::pg::PgConnection;
use diesel::prelude::*;
use diesel::sql_types::{Bool, Text};
use diesel::sqlite::SqliteConnection;
use diesel::{ConnectionError, sql_query};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::pooled::{CONNECT_TIMEOUT, within};
use super::pools::require_directory;
use super::timeline::{self, Timeline};
use super::{Db, OpenError, Postgres, citus, copy, hosts};
use crate::config::DatabaseUrl;

/// How libpq finds the server that writes, and finds out that one is gone which says nothing more: in ten seconds, instead of the
/// system's hours.
const FAILOVER: [(&str, &str); 7] = [
    ("connect_timeout", "5"),
    ("keepalives_idle", "5"),
    ("keepalives_interval", "2"),
    ("keepalives_count", "2"),
    ("tcp_user_timeout", "8000"),
    ("target_session_attrs", "read-write"),
    ("application_name", "order-service"),
];

/// The settings of a session. A client that hangs inside a transaction gives its locks back as soon as one that is gone. A statement that
/// runs away ends, after more than the longest wait for a key (60 s), and takes one core meanwhile. None gains by being compiled, which
/// takes up to seconds where the rows of another tenant make it seem large. After a cut of the network the
/// server gives a session up as soon as we do, or it would count against `max_connections` for hours. A policy that hides rows makes
/// a statement fail: else a known order would look new. The last setting is of no use to PostgreSQL: it shows whether the others have arrived.
const SESSION: &str = "-c idle_in_transaction_session_timeout=8s -c statement_timeout=90s -c lock_timeout=1s \
                       -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=2 -c tcp_keepalives_count=2 \
                       -c tcp_user_timeout=8000 -c max_parallel_workers_per_gather=0 -c jit=off \
                       -c row_security=off -c client_min_messages=warning -c orders.session=on";

/// What a new connection says of the database.
#[derive(QueryableByName)]
struct Found {
    #[diesel(sql_type = Text)]
    encoding: String,
    #[diesel(sql_type = Bool)]
    has_session: bool,
    /// In this table Citus remembers which tables it has spread.
    #[diesel(sql_type = Bool)]
    is_citus: bool,
}

const FIND: &str = "SELECT current_setting('server_encoding') AS encoding, \
                    current_setting('orders.session', true) IS NOT NULL AS has_session, \
                    to_regclass('pg_dist_partition') IS NOT NULL AS is_citus";

impl Db {
    /// Opens one connection outside any pool, for the commands of the command line and for tests. A SQLite file that is not
    /// there is not made: a command in the wrong directory would write where no service ever looks.
    ///
    /// # Errors
    /// When there is no such database, or it cannot be reached.
    pub fn open(url: &DatabaseUrl) -> Result<Db, OpenError> {
        match url {
            DatabaseUrl::Sqlite(path) if !path.exists() => {
                Err(OpenError::NoFile(std::path::absolute(path).unwrap_or_else(|_| path.clone())))
            }
            _ => Db::open_or_make(url),
        }
    }

    /// Opens one connection, to a new SQLite file where there is none.
    pub(super) fn open_or_make(url: &DatabaseUrl) -> Result<Db, OpenError> {
        require_directory(url)?;
        if let DatabaseUrl::Sqlite(path) = url {
            let path = &copy::behind_links(path);
            if !path.exists() && copy::beside(path, copy::RESTORING).exists() {
                return Err(OpenError::HalfRestored(path.clone()));
            }
            // A new file would take that journal for its own, and spoil the old one when it is back.
            let journal = copy::beside(path, "-wal");
            if !path.exists() && journal.exists() {
                return Err(OpenError::OnlyJournal(journal));
            }
            // The files that SQLite puts beside it get the same rights. What goes wrong here goes wrong below, and is told there.
            let _ = File::options().write(true).create_new(true).mode(0o600).open(path);
        }
        // After a crash SQLite reads its whole journal first. A start that gave up on a large one would do so each time.
        let (url, limit) =
            (url.clone(), if matches!(url, DatabaseUrl::Sqlite(_)) { Duration::MAX } else { CONNECT_TIMEOUT });
        let made = within(limit, move || Db::connect(&url)).and_then(|made| Ok(made?));
        made.map_err(|error| OpenError::Connect(one_line(&error.to_string())))
    }

    /// Opens a connection and sets it up.
    pub(super) fn connect(url: &DatabaseUrl) -> Result<Db, ConnectionError> {
        match url {
            DatabaseUrl::Postgres(url) => connect_to_postgres(url),
            DatabaseUrl::Sqlite(path) => {
                let path = path
                    .to_str()
                    .ok_or_else(|| ConnectionError::InvalidConnectionUrl("the path is not valid UTF-8".to_owned()))?;
                let mut conn = SqliteConnection::establish(path)?;
                // FULL: what is acknowledged survives a power cut. The busy time-out is for the commands of the command
                // line that write beside a serving process. What is removed is overwritten: it may be personal. A
                // write-ahead log that has grown beyond 64 MiB gives the space back.
                conn.batch_execute(
                    "PRAGMA busy_timeout = 5000; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; \
                     PRAGMA foreign_keys = ON; PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 67108864",
                )
                .map_err(ConnectionError::CouldntSetupConfiguration)?;
                Ok(Db::Sqlite(conn))
            }
        }
    }

    /// Asks a live connection whether the next transaction may write. If not, the connection is to be dropped.
    pub(super) fn may_write(&mut self) -> QueryResult<bool> {
        match self {
            Db::Postgres(postgres) | Db::Citus(postgres) => may_write(postgres.connection()),
            Db::Sqlite(conn) => conn.batch_execute("SELECT 1").map(|()| true),
        }
    }
}

fn may_write(conn: &mut PgConnection) -> QueryResult<bool> {
    // Diesel does not prepare such a text, and behind a pooler it must not. There `pg_dump` leaves an empty search path behind.
    let may_write = "current_setting('transaction_read_only') = 'off' AND current_schema() IS NOT NULL";
    let may_write: bool = diesel::select(sql::<Bool>(may_write)).get_result(conn)?;
    if !may_write {
        prepare_to_leave(conn);
    }
    Ok(may_write)
}

/// A pooler keeps its own connection to the server, with all that is wrong there, unless its client leaves inside a transaction.
pub(super) fn prepare_to_leave(conn: &mut PgConnection) {
    // Where this fails, the connection is gone already.
    drop(conn.batch_execute("BEGIN"));
}

fn establish(url: &str) -> Result<PgConnection, ConnectionError> {
    // Begun by libpq, OpenSSL frees its locks at the end of the process: a thread that is still connecting then dies by SIGSEGV.
    #[cfg(feature = "postgres-tls")]
    openssl_sys::init();
    match PgConnection::establish(&with_session(url)) {
        // A pooler that knows no options says so: "unsupported startup parameter: options" (PgBouncer).
        Err(ConnectionError::BadConnection(words)) if words.contains("options") => PgConnection::establish(url),
        made => made,
    }
}

/// Connects to one host, if it is the one to write at.
fn establish_writing(url: &str) -> Result<(PgConnection, Option<Timeline>), ConnectionError> {
    let writing = |url: &str| {
        let mut conn = establish(url)?;
        if !may_write(&mut conn).map_err(ConnectionError::CouldntSetupConfiguration)? {
            return Err(ConnectionError::BadConnection(
                "the server is read-only, or `search_path` names no schema that this user has".to_owned(),
            ));
        }
        let met = timeline::require_newest(&mut conn).inspect_err(|_| prepare_to_leave(&mut conn))?;
        Ok((conn, met))
    };
    writing(url).or_else(|error| {
        // libpq judges a server by its greeting. But a pooler repeats the first one that it heard, whatever has become of that server.
        let by_greeting = ["read-only", "standby"].iter().any(|word| error.to_string().contains(word));
        let again = by_greeting.then(|| writing(&format!("{url}&target_session_attrs=any")).ok());
        again.flatten().ok_or(error)
    })
}

/// Connects to each server of the URL once, so that `timeline` hears of one that has taken over.
pub(super) fn meet_all_servers(url: &DatabaseUrl) {
    let DatabaseUrl::Postgres(url) = url else { return };
    let go_on =
        |url: &str| establish_writing(url).and(Err::<((), _), _>(ConnectionError::BadConnection(String::new())));
    drop(hosts::connect(&with_failover(url), go_on));
}

fn connect_to_postgres(url: &str) -> Result<Db, ConnectionError> {
    let mut conn = hosts::connect(&with_failover(url), establish_writing)?;
    let found: Found = sql_query(FIND).get_result(&mut conn).map_err(ConnectionError::CouldntSetupConfiguration)?;
    if found.encoding != "UTF8" {
        return Err(ConnectionError::BadConnection(format!(
            "the database is in {}, which lacks most letters; make one by CREATE DATABASE ... ENCODING 'UTF8' TEMPLATE template0, and \
             move the data there by pg_dump",
            found.encoding
        )));
    }
    if !found.has_session {
        // A pooler may give the next transaction another connection to the server, where a prepared statement is not known, or is
        // that of somebody else.
        conn.set_prepared_statement_cache_size(CacheSize::Disabled);
    }
    if found.is_citus {
        citus::set_up(&mut conn).map_err(ConnectionError::CouldntSetupConfiguration)?;
        return Ok(Db::Citus(Postgres::new(conn, !found.has_session)));
    }
    Ok(Db::Postgres(Postgres::new(conn, !found.has_session)))
}

/// The URL with the parameters of [`FAILOVER`] that it does not set itself.
fn with_failover(url: &str) -> String {
    FAILOVER.iter().filter(|(name, _)| !url.contains(&format!("{name}="))).fold(url.to_owned(), with_parameter)
}

/// A name for sessions that no others have.
pub(super) fn new_name() -> String {
    format!("order-service-{:08x}", uuid::Uuid::new_v4().as_fields().0)
}

/// The URL with this name for its sessions, unless it names them itself. By that name `stall` finds them.
pub(super) fn with_name(url: &DatabaseUrl, name: &str) -> DatabaseUrl {
    match url {
        DatabaseUrl::Postgres(url) if !url.contains("application_name=") => {
            DatabaseUrl::Postgres(with_parameter(url.clone(), &("application_name", name)))
        }
        _ => url.clone(),
    }
}

/// The URL with the settings of [`SESSION`]. Those of the URL itself come later, and win.
fn with_session(url: &str) -> String {
    let session = utf8_percent_encode(SESSION, NON_ALPHANUMERIC).to_string();
    for begin in ["?options=", "&options="] {
        if url.contains(begin) {
            return url.replace(begin, &format!("{begin}{session}%20"));
        }
    }
    with_parameter(url.to_owned(), &("options", &session))
}

fn with_parameter(mut url: String, (name, value): &(&str, &str)) -> String {
    url.push(if url.contains('?') { '&' } else { '?' });
    url.extend([name, "=", value]);
    url
}

/// Messages of the database client have line breaks; a start that fails says one line.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::{with_failover, with_session};

    #[test]
    fn a_url_keeps_its_own_parameters_and_gets_the_others() {
        let others = "keepalives_idle=5&keepalives_interval=2&keepalives_count=2&tcp_user_timeout=8000&\
                      target_session_attrs=read-write&application_name=order-service";
        assert_eq!(with_failover("postgres://h/d"), format!("postgres://h/d?connect_timeout=5&{others}"));
        assert_eq!(
            with_failover("postgres://h/d?connect_timeout=9"),
            format!("postgres://h/d?connect_timeout=9&{others}")
        );
    }

    #[test]
    fn the_settings_of_a_url_win_over_ours() {
        assert!(with_session("postgres://h/d").starts_with("postgres://h/d?options=%2Dc%20idle"));
        let url = with_session("postgres://h/d?a=b&options=-csearch_path%3Dshop");
        assert!(url.starts_with("postgres://h/d?a=b&options=%2Dc%20idle"), "{url}");
        assert!(url.ends_with("session%3Don%20-csearch_path%3Dshop"), "{url}");
    }
}
