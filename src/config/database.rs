//! `DATABASE_URL`: which database, and where. The rest of the program never looks at the text of the URL again.

use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The database of this process.
#[derive(Clone, PartialEq, Eq)]
pub enum DatabaseUrl {
    /// A SQLite file: the path after `sqlite://`, relative to the working directory unless it begins with `/`.
    Sqlite(PathBuf),
    /// A connection URL of PostgreSQL, as libpq reads it. It may hold a password.
    Postgres(String),
}

impl DatabaseUrl {
    pub(super) fn parse(text: &str) -> Option<DatabaseUrl> {
        match text.split_once("://")? {
            // A database in memory would lose orders at the next stop, and every connection of the pool would have its own.
            ("sqlite", path) if path.is_empty() || path.starts_with(':') || path.contains('?') => None,
            // SQLite reads it as a URI of its own, which may name a database in memory.
            ("sqlite", path) if path.starts_with("file:") => None,
            ("sqlite", path) if path.ends_with('/') => None,
            ("sqlite", path) => Some(DatabaseUrl::Sqlite(PathBuf::from(path))),
            ("postgres" | "postgresql", rest) if is_unambiguous(rest) && !lists_hosts_as_a_parameter(rest) => {
                Some(DatabaseUrl::Postgres(text.to_owned()))
            }
            _ => None,
        }
    }

    /// The URL with the options of `PGOPTIONS`, where it has none itself. libpq would leave that variable out, because the
    /// service adds options of its own.
    pub(super) fn with_options(self, options: Option<&String>) -> DatabaseUrl {
        match (self, options) {
            (DatabaseUrl::Postgres(url), Some(options)) if !url.contains("options=") => {
                let separator = if url.contains('?') { '&' } else { '?' };
                let options = utf8_percent_encode(options, NON_ALPHANUMERIC);
                DatabaseUrl::Postgres(format!("{url}{separator}options={options}"))
            }
            (url, _) => url,
        }
    }

    /// Whether libpq takes the server from `PGHOST`.
    pub(super) fn names_no_host(&self) -> bool {
        let DatabaseUrl::Postgres(url) = self else { return false };
        let hosts = hosts(url.split_once("://").unwrap_or_default().1);
        (hosts.is_empty() || hosts.starts_with(':')) && !url.contains("host=")
    }

    /// Whether this is the default file, whose directory the program makes itself. The directory of any other file has
    /// to exist, because a wrong path must not become a new empty database.
    #[must_use]
    pub fn is_default(&self) -> bool {
        let default = super::settings::default("DATABASE_URL").trim_start_matches("sqlite://");
        matches!(self, DatabaseUrl::Sqlite(path) if path == Path::new(default))
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DatabaseUrl::Sqlite(path) => write!(f, "sqlite://{}", path.display()),
            DatabaseUrl::Postgres(url) => f.write_str(&without_password(url)),
        }
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

/// `one:5432,two` in `user@one:5432,two/database`.
fn hosts(rest: &str) -> &str {
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    authority.rsplit_once('@').map_or(authority, |(_, hosts)| hosts)
}

/// Whether libpq reads the URL as it was meant. A password with an unescaped '@', '/' or '%' would be cut into pieces, and a
/// piece of it would then stand in an error message as the name of a host or a port. So would a piece of a password with an unescaped
/// '&' or '=' in a parameter. Of a URL with a blank libpq prints all.
fn is_unambiguous(rest: &str) -> bool {
    let ports_are_numbers = hosts(rest).split(',').all(|host| match host.rsplit_once(':') {
        Some((_, port)) if !port.ends_with(']') => port.bytes().all(|byte| byte.is_ascii_digit()),
        _ => true,
    });
    let escapes_are_whole = rest.split('%').skip(1).all(|behind| {
        let digits = behind.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    });
    let parameters = rest.split_once('?').filter(|(_, query)| !query.is_empty()).map(|(_, query)| query.split('&'));
    let has_pairs_only = parameters.is_none_or(|mut pairs| pairs.all(|pair| pair.matches('=').count() == 1));
    let has_blanks = rest.contains(|letter: char| letter.is_whitespace() || letter.is_control());
    let is_readable = !rest.is_empty() && !has_blanks && rest.matches('@').count() <= 1;
    is_readable && ports_are_numbers && escapes_are_whole && has_pairs_only
}

/// libpq also takes `?host=a,b`. But the service would not choose among those servers itself, and could stay at the wrong one after a failover.
fn lists_hosts_as_a_parameter(rest: &str) -> bool {
    let mut parameters = url::form_urlencoded::parse(rest.split_once('?').unwrap_or_default().1.as_bytes());
    parameters.any(|(name, value)| matches!(&*name, "host" | "hostaddr") && value.contains(','))
}

/// The URL with `***` in the place of every password: after the user's name, and in parameters such as `password=`. What
/// does not look like a URL is hidden whole, since nobody knows where in it the secret is.
pub(super) fn without_password(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return "***".to_owned() };
    let (place, query) = rest.split_once('?').map_or((rest, None), |(place, query)| (place, Some(query)));
    // The last '@' ends the password: one that was not percent-encoded may hold an '@' or a '/' of its own.
    let place = match place.rsplit_once('@') {
        Some((user, host)) => match user.split_once(':') {
            Some((name, _)) => format!("{name}:***@{host}"),
            None => place.to_owned(),
        },
        None => place.to_owned(),
    };
    match query {
        // A '?' in a password ends the place too early.
        Some(query) if query.contains('@') => format!("{scheme}://***"),
        Some(query) => {
            let parameters: Vec<String> = query.split('&').map(parameter_without_password).collect();
            format!("{scheme}://{place}?{}", parameters.join("&"))
        }
        None => format!("{scheme}://{place}"),
    }
}

fn parameter_without_password(parameter: &str) -> String {
    match parameter.split_once('=') {
        Some((name, _)) if name.to_ascii_lowercase().contains("pass") => format!("{name}=***"),
        Some(_) => parameter.to_owned(),
        // It may be a piece of a password with an unescaped '&'.
        None => "***".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use diesel::{Connection, PgConnection};
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::{DatabaseUrl, without_password};

    #[test]
    fn a_sqlite_url_is_a_path() {
        let relative = DatabaseUrl::parse("sqlite://data/orders.db");
        assert_eq!(relative, Some(DatabaseUrl::Sqlite(PathBuf::from("data/orders.db"))));
        let absolute = DatabaseUrl::parse("sqlite:///var/lib/orders.db");
        assert_eq!(absolute, Some(DatabaseUrl::Sqlite(PathBuf::from("/var/lib/orders.db"))));
    }

    #[test]
    fn only_the_default_file_is_the_default() {
        assert!(DatabaseUrl::parse("sqlite://data/orders.db").unwrap().is_default());
        assert!(!DatabaseUrl::parse("sqlite:///data/orders.db").unwrap().is_default());
        assert!(!DatabaseUrl::parse("postgres://data/orders.db").unwrap().is_default());
    }

    #[test]
    fn what_is_no_lasting_database_is_refused() {
        for text in [
            "",
            "orders.db",
            "sqlite://",
            "sqlite://:memory:",
            "sqlite://x.db?mode=memory",
            "sqlite://data/",
            "sqlite://file::memory:",
            "sqlite://file:orders.db",
            "mysql://h/d",
            "postgres://",
            "POSTGRES://h/d",
            "postgres:/h/d",
        ] {
            assert_eq!(DatabaseUrl::parse(text), None, "{text}");
        }
    }

    #[test]
    fn several_servers_are_named_where_the_service_finds_them() {
        for text in ["postgres:///orders?host=a,b", "postgres:///orders?port=1&hostaddr=10.0.0.1%2C10.0.0.2"] {
            assert_eq!(DatabaseUrl::parse(text), None, "{text}");
        }
        assert!(DatabaseUrl::parse("postgres://a,b/orders?application_name=c,d").is_some());
    }

    #[test]
    fn a_password_that_libpq_would_cut_into_pieces_is_refused() {
        for text in [
            "postgres://shop:s3c@ret@db/orders",
            "postgres://shop:s3c/ret@db/orders",
            "postgres://shop:s3c%zzret@db/orders",
            "postgres://shop:s3cret%@db/orders",
            "postgres://db/orders?password=s3c%zret",
            "postgres://db:54x2/orders",
            "postgres://shop:my s3cret@db/orders",
            "postgres://shop:my\ts3cret@db/orders",
            "postgres://db/orders?password=my s3cret",
        ] {
            assert_eq!(DatabaseUrl::parse(text), None, "{text}");
        }
        for text in [
            "postgres://shop:s3c%40r%2Fet@db:5432/orders?sslmode=require",
            "postgres://shop@[::1]:5432/orders",
            "postgres://shop@[::1]/orders",
            "postgres://a:1,b:2/orders",
            "postgres:///orders?host=%2Frun%2Fpostgresql",
        ] {
            assert!(DatabaseUrl::parse(text).is_some(), "{text}");
        }
    }

    #[test]
    fn no_password_is_ever_shown() {
        for (url, shown) in [
            ("postgres://shop:s3cret@db:5432/orders", "postgres://shop:***@db:5432/orders"),
            ("postgres://shop:s3c@ret@db/orders", "postgres://shop:***@db/orders"),
            ("postgres://shop:s3c/ret@db/orders", "postgres://shop:***@db/orders"),
            ("postgres://shop:s3c:ret@a:1,b:2/orders", "postgres://shop:***@a:1,b:2/orders"),
            ("postgres://shop:s3c?ret@db/orders", "postgres://***"),
            ("postgres://shop@db/orders", "postgres://shop@db/orders"),
            ("postgres://db/orders?user=shop&password=s3cret", "postgres://db/orders?user=shop&password=***"),
            ("postgres://db/orders?sslpassword=s3cret&a=b", "postgres://db/orders?sslpassword=***&a=b"),
            ("mysql://root:s3cret@db/orders", "mysql://root:***@db/orders"),
            ("shop:s3cret@db", "***"),
        ] {
            assert_eq!(without_password(url), shown);
        }
    }

    /// Letters that mean something in a URL, in a shell or to libpq, at every place of a password.
    #[test]
    fn neither_we_nor_libpq_print_a_part_of_a_password() {
        let nobody = "127.0.0.1:1/orders";
        for letter in (' '..='~').filter(|letter| !letter.is_alphanumeric()).chain(['\t', '\n', 'ü', '€', '\u{a0}'])
        {
            for password in [format!("{letter}s3cret"), format!("s3cr{letter}s3cret"), format!("s3cret{letter}")] {
                let escaped = utf8_percent_encode(&password, NON_ALPHANUMERIC).to_string();
                for url in [
                    format!("postgres://shop:{password}@{nobody}"),
                    format!("postgres://shop:{escaped}@{nobody}"),
                    format!("postgres://{nobody}?user=shop&password={password}"),
                ] {
                    let said = match DatabaseUrl::parse(&url) {
                        None => without_password(&url),
                        Some(DatabaseUrl::Postgres(url)) => match PgConnection::establish(&url) {
                            Err(error) => format!("{error} {}", without_password(&url)),
                            Ok(_) => panic!("nobody listens at {nobody}"),
                        },
                        Some(other) => panic!("{url} is {other}"),
                    };
                    assert!(!said.contains("s3cr"), "{url}: {said}");
                }
            }
        }
    }

    #[test]
    fn the_options_of_the_environment_hold_where_the_url_has_none() {
        let options = "-c search_path=shop".to_owned();
        let with = |url| DatabaseUrl::parse(url).expect("it is good").with_options(Some(&options));
        let added = DatabaseUrl::Postgres("postgres://h/d?options=%2Dc%20search%5Fpath%3Dshop".to_owned());
        assert_eq!(with("postgres://h/d"), added);
        assert_eq!(
            with("postgres://h/d?options=-cx%3Dy"),
            DatabaseUrl::Postgres("postgres://h/d?options=-cx%3Dy".into())
        );
        assert_eq!(with("sqlite://a.db"), DatabaseUrl::Sqlite("a.db".into()));
    }

    #[test]
    fn debug_and_display_hide_the_password() {
        let url = DatabaseUrl::parse("postgres://shop:s3cret@db/orders").unwrap();
        assert_eq!(format!("{url} {url:?}"), r#"postgres://shop:***@db/orders "postgres://shop:***@db/orders""#);
    }
}
