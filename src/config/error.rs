//! Configuration errors. Each is one line, names the variable and contains no secret.

use super::database;

/// A configuration problem that prevents the start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A setting has an invalid value.
    #[error("{name} is '{value}': expected {expected}")]
    Invalid {
        /// The environment variable to correct.
        name: String,
        /// Its value, escaped and with passwords redacted.
        value: String,
        /// A description of the valid values.
        expected: String,
    },
    /// A duration is shorter than another setting requires.
    #[error("{name} must be at least {minimum}")]
    TooShort {
        /// The environment variable to correct.
        name: &'static str,
        /// The minimum, in terms of the other setting.
        minimum: &'static str,
    },
    /// A variable is set that another setting has replaced.
    #[error("{old} is no longer a setting: rename it to {new}")]
    Removed {
        /// The variable that is set.
        old: &'static str,
        /// The name to use.
        new: &'static str,
    },
    /// A variable has the prefix `ORDERS_`, but is not a setting.
    #[error("{name} is not a setting: remove it. .env.example lists all settings")]
    Unknown {
        /// The variable, escaped.
        name: String,
    },
    /// A variable has almost the name of a setting.
    #[error("{name} is not a setting: did you mean {meant}? .env.example lists all settings")]
    Mistyped {
        /// The variable, escaped.
        name: String,
        /// The setting with that similar name.
        meant: String,
    },
    /// `DATABASE_URL` isn't set, and the default file, given here, doesn't exist.
    #[error(
        "DATABASE_URL isn't set, and there is no database {0:?}; run the command in the directory \
         that has the service's .env, or set DATABASE_URL. Only for a new installation, run \
         'order-service migrate' here"
    )]
    NoDatabase(std::path::PathBuf),
    /// A value is not valid UTF-8.
    #[error("{name} is not valid UTF-8")]
    NotUnicode {
        /// The environment variable to correct.
        name: String,
    },
    /// A variable with the suffix `_FILE` cannot be used.
    #[error("{name} {problem}")]
    SecretFile {
        /// The environment variable to correct.
        name: String,
        /// What is wrong. Never quotes a value that may be the secret itself by mistake.
        problem: String,
    },
    /// The file `.env` cannot be used.
    #[error("{} {problem}", file.display())]
    DotEnv {
        /// Its path, because it may be in a parent directory.
        file: std::path::PathBuf,
        /// What is wrong. Never quotes the file, which may hold secrets.
        problem: String,
    },
}

impl ConfigError {
    pub(super) fn invalid(name: &str, value: &str, expected: &str) -> ConfigError {
        let value = if name == "DATABASE_URL" && !value.is_empty() {
            database::redact(value)
        } else {
            value.to_owned()
        };
        let value = value.escape_debug().to_string();
        ConfigError::Invalid {
            name: name.to_owned(),
            value,
            expected: expected.to_owned(),
        }
    }
}
