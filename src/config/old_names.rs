//! Keeps the deprecated names of [renamed settings](SETTINGS) working.

use super::ConfigError;
use crate::renamed::{self, Renamed, SETTINGS};

/// One warning for each deprecated name that is set.
///
/// # Errors
/// The two names of a setting have different values. Choosing either could shorten the time for
/// which a retry is recognised, without the operator knowing.
pub(super) fn check(lookup: impl Fn(&str) -> Option<String>) -> Result<Vec<String>, ConfigError> {
    let mut warnings = Vec::new();

    for &Renamed { old, new } in SETTINGS {
        let Some(old_value) = lookup(old) else {
            continue;
        };

        if lookup(new).is_some_and(|new_value| new_value.trim() != old_value.trim()) {
            return Err(ConfigError::TwoValues { old, new });
        }

        warnings.push(format!("{old} is deprecated; rename it to {new}"));
    }

    Ok(warnings)
}

/// The variable from which a setting is read: its deprecated name if that is set, and otherwise
/// `name`. An error about the value then names a variable that the operator can find.
pub(super) fn variable_in_use(name: String, lookup: impl Fn(&str) -> Option<String>) -> String {
    match renamed::old_name(&name) {
        Some(old) if lookup(old).is_some() => old.to_owned(),
        _ => name,
    }
}
