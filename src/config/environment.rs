//! Collects the variables that configure the service, from `.env` and the environment.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use connector::{text, tls};

use super::{ConfigError, LogFormat, SECRET_PREFIX, names};

mod dotenv;

/// The variables that choose the database.
const DATABASE: [&str; 2] = ["DATABASE_URL", "DATABASE_URL_FILE"];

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

        let content = text::read_file(path.trim()).map_err(|cause| {
            error(format!(
                "names a file that cannot be read ({cause}){shown_path}"
            ))
        })?;
        let value = content.trim();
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
        Some(file) => dotenv::read(&file)
            .and_then(|text| dotenv::parse(&text))
            .map_err(|problem| ConfigError::DotEnv { file, problem })?,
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

fn merge(
    from_file: BTreeMap<String, String>,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut from_environment = BTreeMap::new();
    let mut miscased = None;
    for (name, value) in environment {
        if DATABASE.iter().any(|ours| name.eq_ignore_ascii_case(ours)) {
            miscased = Some(name.to_string_lossy().into_owned());
        }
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

    // Containers get the lines of an env file as variables. The default would be a new database.
    if let Some(name) = miscased
        && !DATABASE.iter().any(|ours| variables.contains_key(*ours))
    {
        let meant = name.to_ascii_uppercase();
        return Err(ConfigError::Mistyped { name, meant });
    }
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
        || DATABASE.contains(&name)
        || matches!(name, "RUST_LOG" | "PGOPTIONS" | "PGHOST")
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

/// Trusts the certificates that `SSL_CERT_FILE` and `SSL_CERT_DIR` name, and returns a warning for
/// each of the two that can't be read. The TLS library's own reader skips a certificate that
/// follows a byte order mark.
pub(super) fn trust_certificates(variables: &BTreeMap<String, String>) -> Vec<String> {
    let (mut certificates, mut warnings) = (Vec::new(), Vec::new());

    for name in CERTIFICATES {
        let Some(value) = variables.get(name).filter(|value| !value.is_empty()) else {
            continue;
        };
        let mut warn = |cause: io::Error| {
            warnings.push(format!(
                "{name} is '{}', which can't be read ({cause}), so its certificates aren't trusted",
                value.escape_debug()
            ));
        };

        if name == "SSL_CERT_FILE" {
            certificates.extend(
                tls::read_certificates(Path::new(value))
                    .map_err(warn)
                    .unwrap_or_default(),
            );
            continue;
        }
        for directory in env::split_paths(value) {
            let entries = fs::read_dir(directory).map_err(|error| warn(error.kind().into()));
            for entry in entries.into_iter().flatten().flatten() {
                // Such a directory may hold other files too.
                certificates.extend(tls::read_certificates(&entry.path()).unwrap_or_default());
            }
        }
    }

    tls::trust(certificates);
    warnings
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

    use super::dotenv::parse;
    use super::{ConfigError, find_file, merge};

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
