//! Collects the variables that configure the service, from `.env` and the environment.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::{ConfigError, LogFormat, SECRET_PREFIX, names};

/// Settings that no longer exist, each with the one that replaces it. Ignoring either could shorten
/// the time for which a retry is recognised, so they prevent the start.
const REMOVED: [(&str, &str); 2] = [
    ("ORDERS_REPLAY_WINDOW", "ORDERS_RESPONSE_TTL"),
    ("ORDERS_KEY_MEMORY", "ORDERS_KEY_RETENTION"),
];

/// The outbound proxy, and the hosts that bypass it. By convention, they also work in lower case.
pub(super) const PROXY: [&str; 2] = ["HTTPS_PROXY", "NO_PROXY"];

/// The root certificates. The TLS libraries read these from the process environment.
const CERTIFICATES: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];

/// The variables of `.env` and the environment, with connection secrets read from their files.
pub(super) fn variables() -> Result<BTreeMap<String, String>, ConfigError> {
    read_secret_files(given_variables()?, |name| {
        name.starts_with(SECRET_PREFIX) || name == "DATABASE_URL"
    })
}

/// The log format alone, so that an error in another setting can be reported in it.
#[must_use]
pub fn log_format() -> LogFormat {
    let variables = given_variables()
        .or_else(|_| merge(BTreeMap::new(), env::vars_os()))
        .unwrap_or_default();
    let format = variables
        .get("ORDERS_LOG")
        .and_then(|text| super::parse::log_format(text.trim()).ok());
    format.unwrap_or(LogFormat::Text)
}

/// Replaces `NAME_FILE` with `NAME`, as Docker's official images do. An empty variable is unset.
pub(super) fn read_secret_files(
    mut variables: BTreeMap<String, String>,
    is_secret: fn(&str) -> bool,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let files: Vec<_> = variables
        .extract_if(.., |name, _| {
            name.strip_suffix("_FILE").is_some_and(is_secret)
        })
        .collect();
    for (name, path) in files.into_iter().filter(|(_, path)| !path.is_empty()) {
        let target = name.strip_suffix("_FILE").unwrap_or(&name);
        let error = |problem: String| ConfigError::SecretFile {
            name: name.escape_debug().to_string(),
            problem,
        };
        if variables.get(target).is_some_and(|value| !value.is_empty()) {
            return Err(error(format!(
                "cannot be combined with {}",
                target.escape_debug()
            )));
        }

        // The value may be the secret itself, by mistake. Only a database URL can be told from a
        // path, because any text can be a connection's secret.
        let is_surely_a_path = target == "DATABASE_URL" && !path.contains([':', '=']);
        let shown_path = if is_surely_a_path {
            format!(": {}", path.escape_debug())
        } else {
            String::new()
        };

        let content = fs::read_to_string(path).map_err(|cause| {
            error(format!(
                "names a file that cannot be read ({}){shown_path}",
                cause.kind()
            ))
        })?;
        let value = content.trim_end_matches(['\r', '\n']);
        if value.is_empty() {
            return Err(error(format!("names an empty file{shown_path}")));
        }
        variables.insert(target.to_owned(), value.to_owned());
    }
    Ok(variables)
}

/// The variables of `.env`, overridden by those of the environment. The file is read into a map,
/// because modifying the process environment is not thread-safe.
fn given_variables() -> Result<BTreeMap<String, String>, ConfigError> {
    let from_file = match env::current_dir()
        .ok()
        .and_then(|directory| find_file(&directory))
    {
        Some(file) => parse(&read(&file)?)?,
        None => BTreeMap::new(),
    };
    merge(from_file, env::vars_os())
}

/// Finds `.env` in `directory` or its nearest ancestor. A dangling link counts as found: falling
/// back to the defaults would serve a new, empty database.
fn find_file(directory: &Path) -> Option<PathBuf> {
    let is_absent = |error: io::Error| {
        matches!(
            error.kind(),
            io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
        )
    };
    directory
        .ancestors()
        .map(|directory| directory.join(".env"))
        .find(|file| !file.symlink_metadata().is_err_and(is_absent))
}

/// Rejects an empty file, which may be in the middle of being rewritten.
fn read(file: &Path) -> Result<String, ConfigError> {
    let text = fs::read_to_string(file).map_err(|error| file_error(&dotenvy::Error::Io(error)))?;
    if text.is_empty() {
        return Err(ConfigError::DotEnv {
            problem: "is empty (remove it, or add a comment)".to_owned(),
        });
    }
    Ok(text)
}

fn merge(
    from_file: BTreeMap<String, String>,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut from_environment = BTreeMap::new();
    for (name, value) in environment {
        let Some(name) = name.to_str().filter(|name| is_relevant(name)) else {
            continue;
        };
        let value = value.into_string().map_err(|_| ConfigError::NotUnicode {
            name: name.to_owned(),
        })?;
        from_environment.insert(name.to_owned(), value);
    }

    let mut variables = with_upper_case_proxy(from_file);
    variables.extend(with_upper_case_proxy(from_environment));
    Ok(variables)
}

/// Renames `https_proxy` and `no_proxy`, unless the upper-case variable already has a value.
fn with_upper_case_proxy(mut variables: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for name in PROXY {
        if let Some(value) = variables.remove(&name.to_lowercase())
            && variables.get(name).is_none_or(String::is_empty)
        {
            variables.insert(name.to_owned(), value);
        }
    }
    variables
}

fn is_relevant(name: &str) -> bool {
    name.starts_with("ORDERS_")
        || name.starts_with("OTEL_")
        || CERTIFICATES.contains(&name)
        || PROXY.iter().any(|known| known.eq_ignore_ascii_case(name))
        || matches!(
            name,
            "DATABASE_URL" | "DATABASE_URL_FILE" | "RUST_LOG" | "PGOPTIONS" | "PGHOST"
        )
}

/// Adds the variables that libraries read for themselves to the process environment, so that they
/// also work in `.env`. The trace exporter reads those of the proxy.
pub(super) fn export_for_libraries(
    variables: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    for name in CERTIFICATES.into_iter().chain(PROXY) {
        if let Some(value) = variables.get(name).filter(|value| !value.is_empty()) {
            export(name, value)?;
        }
    }
    Ok(())
}

/// Adds a variable to the process environment, unless it's already there. It goes through
/// `dotenvy`, because this crate forbids the unsafe `set_var`.
pub(super) fn export(name: &str, value: &str) -> Result<(), ConfigError> {
    let quoted = value
        .replace('\\', r"\\")
        .replace('"', "\\\"")
        .replace('$', r"\$");
    dotenvy::from_read(format!("{name}=\"{quoted}\"").as_bytes())
        .map_err(|_| ConfigError::invalid(name, "***", "a single line of text"))
}

/// A private-use character that replaces `$` during parsing.
const DOLLAR: char = '\u{f8ff}';

/// Parses the file without variable expansion. `dotenvy` cannot turn that off, and it would
/// silently change a password that contains `$`.
fn parse(text: &str) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut is_escaped = false;
    let hide = |character| {
        let hidden = if character == '$' && !is_escaped {
            DOLLAR
        } else {
            character
        };
        is_escaped = character == '\\' && !is_escaped;
        hidden
    };
    // Windows editors add a byte order mark.
    let text: String = text
        .trim_start_matches('\u{feff}')
        .chars()
        .map(hide)
        .collect();
    let lines = dotenvy::from_read_iter(text.as_bytes());
    let lines = lines.map(|line| line.map(|(name, value)| (name, value.replace(DOLLAR, "$"))));
    lines
        .collect::<Result<_, _>>()
        .map_err(|error| file_error(&error))
}

/// The errors of `dotenvy` quote the line, which may hold a secret. Report at most a known name.
fn file_error(error: &dotenvy::Error) -> ConfigError {
    let problem = match error {
        dotenvy::Error::Io(error) => format!("cannot be read ({})", error.kind()),
        dotenvy::Error::LineParse(line, _) => match line.split_once('=') {
            Some((name, _)) if is_relevant(name.trim()) => {
                format!("has an invalid value for {}", name.trim().escape_debug())
            }
            _ => "has a line that is not NAME=value".to_owned(),
        },
        _ => "cannot be parsed".to_owned(),
    };
    ConfigError::DotEnv { problem }
}

/// Rejects a variable with the prefix `ORDERS_` that is neither a setting nor a secret. It is most
/// likely a typo that the operator expects to have an effect.
///
/// # Errors
/// The first unknown name, with the setting that replaces it or that it resembles.
pub(crate) fn reject_unknown<'a>(
    variables: impl Iterator<Item = &'a str>,
) -> Result<(), ConfigError> {
    let variables: Vec<&str> = variables
        .filter(|name| name.starts_with("ORDERS_"))
        .collect();
    let services: Vec<&str> = variables
        .iter()
        .filter_map(|name| name.strip_suffix("_SERVICE_HOST"))
        .collect();
    for name in variables
        .iter()
        .copied()
        .filter(|name| !name.starts_with(SECRET_PREFIX))
    {
        if let Some(&(old, new)) = REMOVED.iter().find(|(old, _)| *old == name) {
            return Err(ConfigError::Removed { old, new });
        }

        let is_injected = services
            .iter()
            .any(|service| is_service_link(name, service));
        let is_setting = names().any(|known| known == name);

        if !(is_setting || is_injected) {
            return Err(not_a_setting(name));
        }
    }
    Ok(())
}

/// Whether Kubernetes sets this variable for a Service of the namespace, such as `ORDERS_DB_PORT`
/// for the Service `orders-db`.
fn is_service_link(name: &str, service: &str) -> bool {
    let rest = name.strip_prefix(service).unwrap_or_default();
    rest == "_PORT" || rest.starts_with("_PORT_") || rest.starts_with("_SERVICE_")
}

/// One warning for each variable that is set, but does not have the expected effect.
pub(super) fn warnings(variables: &BTreeMap<String, String>) -> Vec<String> {
    let certificates = CERTIFICATES.iter().filter_map(|name| {
        let path = variables.get(*name).filter(|path| !path.is_empty())?;
        // SSL_CERT_DIR can list several directories.
        let cause = env::split_paths(path).find_map(|path| fs::File::open(path).err())?;
        Some(format!(
            "{name} is '{}', which can't be read ({}), so its certificates aren't trusted",
            path.escape_debug(),
            cause.kind()
        ))
    });
    certificates.collect()
}

/// Suggests a setting only for a typo. `ORDERS_POOLSIZE` is one letter away from `ORDERS_POOL_SIZE`,
/// but the nearest name to `ORDERS_WORKERS` has nothing to do with workers.
fn not_a_setting(variable: &str) -> ConfigError {
    const MOST_TYPOS: usize = 2;

    let name = variable.escape_debug().to_string();
    let nearest = names()
        .map(|known| (strsim::damerau_levenshtein(&known, variable), known))
        .min();

    match nearest {
        Some((typos, meant)) if typos <= MOST_TYPOS => ConfigError::Mistyped { name, meant },
        _ => ConfigError::Unknown { name },
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    use insta::assert_snapshot;

    use super::{ConfigError, find_file, merge, parse, read};

    fn error_message(file: &str) -> String {
        parse(file).expect_err("the file is invalid").to_string()
    }

    #[test]
    fn the_environment_overrides_the_file_and_unrelated_variables_are_ignored() {
        let file = "# a comment\nexport ORDERS_BIND='127.0.0.1:1'\nORDERS_SECRET_A=\"a b\"\n";
        let file = parse(file).expect("the file is good");
        let environment = [
            ("ORDERS_BIND", "127.0.0.1:2"),
            ("RUST_LOG", "warn"),
            ("PATH", "/bin"),
        ];
        let environment =
            environment.map(|(name, value)| (OsString::from(name), OsString::from(value)));
        let variables = merge(file, environment.into_iter()).expect("all is text");
        let found: Vec<_> = variables
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        assert_eq!(
            found,
            [
                ("ORDERS_BIND", "127.0.0.1:2"),
                ("ORDERS_SECRET_A", "a b"),
                ("RUST_LOG", "warn")
            ]
        );
    }

    #[test]
    fn the_environment_overrides_the_proxy_of_the_file_in_either_case() {
        for (file, environment, expected) in [
            ("https_proxy=file", vec![], "file"),
            ("HTTPS_PROXY=file", vec![("https_proxy", "lower")], "lower"),
            ("https_proxy=file", vec![("HTTPS_PROXY", "")], ""),
            (
                "",
                vec![("HTTPS_PROXY", "upper"), ("https_proxy", "lower")],
                "upper",
            ),
            (
                "",
                vec![("HTTPS_PROXY", ""), ("https_proxy", "lower")],
                "lower",
            ),
        ] {
            let given = environment
                .iter()
                .map(|(name, value)| (name.into(), value.into()));
            let variables = merge(parse(file).unwrap(), given).unwrap();
            assert_eq!(variables["HTTPS_PROXY"], expected, "{file} {environment:?}");
        }
    }

    #[test]
    fn every_setting_is_taken_from_the_environment() {
        for name in super::names() {
            assert!(super::is_relevant(&name), "{name}");
        }
    }

    #[test]
    fn a_dangling_link_counts_as_a_file() {
        let home = tempfile::tempdir().unwrap();
        let link = home.path().join(".env");
        std::os::unix::fs::symlink("not-mounted-yet", &link).unwrap();
        assert_eq!(find_file(home.path()), Some(link));
        let broken = home.path().join("loop");
        std::os::unix::fs::symlink("loop", &broken).unwrap();
        assert_eq!(
            find_file(&broken),
            Some(broken.join(".env")),
            "an I/O error does not mean absent"
        );
    }

    #[test]
    fn an_empty_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_snapshot!(read(file.path()).unwrap_err(), @".env is empty (remove it, or add a comment): expected a readable file with one NAME=value per line");
        std::fs::write(&file, "# all are the defaults\n").unwrap();
        assert!(parse(&read(file.path()).unwrap()).unwrap().is_empty());
    }

    #[test]
    fn variables_are_not_expanded() {
        for (written, meant) in [
            ("abc$def", "abc$def"),
            ("$PATH", "$PATH"),
            ("${PATH}", "${PATH}"),
            ("\"abc$def\"", "abc$def"),
            ("'abc$def'", "abc$def"),
            (r"abc\$def", "abc$def"),
            (r"'abc\$def'", r"abc\$def"),
            (r"abc\\$def", r"abc\$def"),
            ("a$ # it's ours", "a$"),
        ] {
            let read = parse(&format!("\u{feff}ORDERS_SECRET_A={written}\n"));
            assert_eq!(
                read,
                Ok([("ORDERS_SECRET_A".to_owned(), meant.to_owned())].into()),
                "{written}"
            );
        }
    }

    #[test]
    fn a_parse_error_does_not_quote_the_line() {
        let line = error_message("ORDERS_SECRET_A='s3cret\n");
        assert!(
            line.contains("ORDERS_SECRET_A") && !line.contains("s3cret") && !line.contains('\n'),
            "{line}"
        );
        let line = error_message("ORDERS_SECRET_A=begin\ns3cret half= \"x\n");
        assert!(!line.contains("s3cret"), "{line}");
        assert_snapshot!(line, @".env has a line that is not NAME=value: expected a readable file with one NAME=value per line");
    }

    #[test]
    fn invalid_utf8_is_rejected_only_in_relevant_variables() {
        let bytes = || OsString::from_vec(vec![0xff]);
        let rejected = merge([].into(), [("ORDERS_BIND".into(), bytes())].into_iter());
        assert_eq!(
            rejected,
            Err(ConfigError::NotUnicode {
                name: "ORDERS_BIND".to_owned()
            })
        );
        assert_eq!(
            merge(
                [].into(),
                [("PATH".into(), bytes()), (bytes(), bytes())].into_iter()
            ),
            Ok([].into())
        );
    }
}
