//! `DATABASE_URL`: parsing, validation and password redaction.

use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

pub(super) const DEFAULT_URL: &str = "sqlite://data/orders.db";

/// The database to connect to. `Display` and `Debug` redact the password.
#[derive(Clone, PartialEq, Eq)]
pub enum DatabaseUrl {
    /// A SQLite file: the path after `sqlite://`, which may be relative to the working directory.
    Sqlite(PathBuf),
    /// A PostgreSQL connection URL in the syntax of libpq. It may contain a password.
    Postgres(String),
}

impl DatabaseUrl {
    pub(super) fn parse(text: &str) -> Option<DatabaseUrl> {
        match text.split_once("://")? {
            // An in-memory database would lose orders on exit, and differ between connections.
            ("sqlite", path) if path.is_empty() || path.starts_with(':') || path.contains('?') => {
                None
            }
            // SQLite would read this as a URI, which can name an in-memory database.
            ("sqlite", path) if path.starts_with("file:") => None,
            ("sqlite", path) if path.ends_with('/') => None,
            ("sqlite", path) => Some(DatabaseUrl::Sqlite(PathBuf::from(path))),
            ("postgres" | "postgresql", rest)
                if is_unambiguous(rest) && !lists_hosts_as_a_parameter(rest) =>
            {
                Some(DatabaseUrl::Postgres(text.to_owned()))
            }
            _ => None,
        }
    }

    /// Adds `PGOPTIONS` to a URL that has no `options`. libpq would ignore the variable, because
    /// the service passes options of its own.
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

    /// Whether libpq takes the host from `PGHOST`.
    pub(super) fn has_no_host(&self) -> bool {
        let DatabaseUrl::Postgres(url) = self else {
            return false;
        };
        let hosts = hosts(url.split_once("://").unwrap_or_default().1);
        (hosts.is_empty() || hosts.starts_with(':')) && !url.contains("host=")
    }

    /// Whether this is the default SQLite file, whose directory is created automatically. Any other
    /// directory must exist, so that a mistyped path does not become a new, empty database.
    #[must_use]
    pub fn is_default(&self) -> bool {
        let default = DEFAULT_URL.trim_start_matches("sqlite://");
        matches!(self, DatabaseUrl::Sqlite(path) if path == Path::new(default))
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DatabaseUrl::Sqlite(path) => write!(f, "sqlite://{}", path.display()),
            DatabaseUrl::Postgres(url) => f.write_str(&redact(url)),
        }
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

/// Returns `one:5432,two` for `user@one:5432,two/database`.
fn hosts(rest: &str) -> &str {
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    authority
        .rsplit_once('@')
        .map_or(authority, |(_, hosts)| hosts)
}

/// Whether libpq will split the URL as intended. If not, it prints parts of the password in its
/// errors: as a hostname or port after an unescaped '@', '/' or '%', as a parameter after '&' or
/// '=', or the whole URL if it contains a space.
fn is_unambiguous(rest: &str) -> bool {
    let ports_are_numbers = hosts(rest)
        .split(',')
        .all(|host| match host.rsplit_once(':') {
            Some((_, port)) if !port.ends_with(']') => {
                port.bytes().all(|byte| byte.is_ascii_digit())
            }
            _ => true,
        });
    let escapes_are_whole = rest.split('%').skip(1).all(|escape| {
        let digits = escape.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    });
    let parameters = rest
        .split_once('?')
        .filter(|(_, query)| !query.is_empty())
        .map(|(_, query)| query.split('&'));
    let has_pairs_only =
        parameters.is_none_or(|mut pairs| pairs.all(|pair| pair.matches('=').count() == 1));
    let has_whitespace =
        rest.contains(|character: char| character.is_whitespace() || character.is_control());
    let is_readable = !rest.is_empty() && !has_whitespace && rest.matches('@').count() <= 1;
    is_readable && ports_are_numbers && escapes_are_whole && has_pairs_only
}

/// libpq also accepts `?host=a,b`, but that bypasses the service's own choice of host, so it could
/// stay on the old primary after a failover.
fn lists_hosts_as_a_parameter(rest: &str) -> bool {
    let mut parameters =
        url::form_urlencoded::parse(rest.split_once('?').unwrap_or_default().1.as_bytes());
    parameters.any(|(name, value)| matches!(&*name, "host" | "hostaddr") && value.contains(','))
}

/// Replaces every password with `***`, both after the user name and in parameters. Text that is not
/// a URL is hidden entirely, since the secret could be anywhere in it.
pub(super) fn redact(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return "***".to_owned();
    };
    let (location, query) = rest
        .split_once('?')
        .map_or((rest, None), |(location, query)| (location, Some(query)));
    // Split at the last '@': an unescaped password may contain '@' or '/'.
    let location = match location.rsplit_once('@') {
        Some((user, host)) => match user.split_once(':') {
            Some((name, _)) => format!("{name}:***@{host}"),
            None => location.to_owned(),
        },
        None => location.to_owned(),
    };
    match query {
        // The '?' was part of the password.
        Some(query) if query.contains('@') => format!("{scheme}://***"),
        Some(query) => {
            let parameters: Vec<String> = query.split('&').map(redact_parameter).collect();
            format!("{scheme}://{location}?{}", parameters.join("&"))
        }
        None => format!("{scheme}://{location}"),
    }
}

fn redact_parameter(parameter: &str) -> String {
    match parameter.split_once('=') {
        Some((name, _)) if name.to_ascii_lowercase().contains("pass") => format!("{name}=***"),
        Some(_) => parameter.to_owned(),
        // Possibly the rest of a password that contains an unescaped '&'.
        None => "***".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use diesel::{Connection, PgConnection};
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::{DatabaseUrl, redact};

    #[test]
    fn a_sqlite_url_is_a_path() {
        let relative = DatabaseUrl::parse("sqlite://data/orders.db");
        assert_eq!(
            relative,
            Some(DatabaseUrl::Sqlite(PathBuf::from("data/orders.db")))
        );
        let absolute = DatabaseUrl::parse("sqlite:///var/lib/orders.db");
        assert_eq!(
            absolute,
            Some(DatabaseUrl::Sqlite(PathBuf::from("/var/lib/orders.db")))
        );
    }

    #[test]
    fn only_the_default_file_is_the_default() {
        assert!(
            DatabaseUrl::parse("sqlite://data/orders.db")
                .unwrap()
                .is_default()
        );
        assert!(
            !DatabaseUrl::parse("sqlite:///data/orders.db")
                .unwrap()
                .is_default()
        );
        assert!(
            !DatabaseUrl::parse("postgres://data/orders.db")
                .unwrap()
                .is_default()
        );
    }

    #[test]
    fn rejects_unsupported_and_in_memory_databases() {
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
    fn rejects_a_host_list_in_a_parameter() {
        for text in [
            "postgres:///orders?host=a,b",
            "postgres:///orders?port=1&hostaddr=10.0.0.1%2C10.0.0.2",
        ] {
            assert_eq!(DatabaseUrl::parse(text), None, "{text}");
        }
        assert!(DatabaseUrl::parse("postgres://a,b/orders?application_name=c,d").is_some());
    }

    #[test]
    fn rejects_a_password_that_libpq_would_split() {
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
            (
                "postgres://shop:s3cret@db:5432/orders",
                "postgres://shop:***@db:5432/orders",
            ),
            (
                "postgres://shop:s3c@ret@db/orders",
                "postgres://shop:***@db/orders",
            ),
            (
                "postgres://shop:s3c/ret@db/orders",
                "postgres://shop:***@db/orders",
            ),
            (
                "postgres://shop:s3c:ret@a:1,b:2/orders",
                "postgres://shop:***@a:1,b:2/orders",
            ),
            ("postgres://shop:s3c?ret@db/orders", "postgres://***"),
            ("postgres://shop@db/orders", "postgres://shop@db/orders"),
            (
                "postgres://db/orders?user=shop&password=s3cret",
                "postgres://db/orders?user=shop&password=***",
            ),
            (
                "postgres://db/orders?sslpassword=s3cret&a=b",
                "postgres://db/orders?sslpassword=***&a=b",
            ),
            (
                "mysql://root:s3cret@db/orders",
                "mysql://root:***@db/orders",
            ),
            ("shop:s3cret@db", "***"),
        ] {
            assert_eq!(redact(url), shown);
        }
    }

    /// Tries each special character at the start, middle and end of a password.
    #[test]
    fn neither_we_nor_libpq_print_a_part_of_a_password() {
        let unreachable = "127.0.0.1:1/orders";
        for character in (' '..='~')
            .filter(|character| !character.is_alphanumeric())
            .chain(['\t', '\n', 'ü', '€', '\u{a0}'])
        {
            for password in [
                format!("{character}s3cret"),
                format!("s3cr{character}s3cret"),
                format!("s3cret{character}"),
            ] {
                let escaped = utf8_percent_encode(&password, NON_ALPHANUMERIC).to_string();
                for url in [
                    format!("postgres://shop:{password}@{unreachable}"),
                    format!("postgres://shop:{escaped}@{unreachable}"),
                    format!("postgres://{unreachable}?user=shop&password={password}"),
                ] {
                    let output = match DatabaseUrl::parse(&url) {
                        None => redact(&url),
                        Some(DatabaseUrl::Postgres(url)) => match PgConnection::establish(&url) {
                            Err(error) => format!("{error} {}", redact(&url)),
                            Ok(_) => panic!("nothing listens at {unreachable}"),
                        },
                        Some(other) => panic!("{url} is {other}"),
                    };
                    assert!(!output.contains("s3cr"), "{url}: {output}");
                }
            }
        }
    }

    #[test]
    fn pgoptions_apply_unless_the_url_has_options() {
        let options = "-c search_path=shop".to_owned();
        let with = |url| {
            DatabaseUrl::parse(url)
                .expect("a valid URL")
                .with_options(Some(&options))
        };
        let added =
            DatabaseUrl::Postgres("postgres://h/d?options=%2Dc%20search%5Fpath%3Dshop".to_owned());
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
        assert_eq!(
            format!("{url} {url:?}"),
            r#"postgres://shop:***@db/orders "postgres://shop:***@db/orders""#
        );
    }
}
