//! Connection secrets. A connection stores the name of its `ORDERS_SECRET_*` variable, never the
//! secret itself.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

mod redact;

pub use redact::Redactor;

/// The prefix of the environment variables that hold connection secrets.
pub const SECRET_PREFIX: &str = "ORDERS_SECRET_";

/// The variables `ORDERS_SECRET_*` at start-up. `Debug` shows only their names. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets(Arc<BTreeMap<String, String>>);

impl Secrets {
    /// The value of the variable `name`, if it is set and has the prefix.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The webhook secret that `name` is replacing: the variable `<name>_PREVIOUS`, unless it is blank.
    #[must_use]
    pub fn previous(&self, name: &str) -> Option<&str> {
        self.get(&format!("{name}_PREVIOUS"))
            .filter(|secret| !secret.trim().is_empty())
    }
}

/// Keeps only the variables that have the prefix.
impl FromIterator<(String, String)> for Secrets {
    fn from_iter<V: IntoIterator<Item = (String, String)>>(variables: V) -> Secrets {
        Secrets(Arc::new(
            variables
                .into_iter()
                .filter(|(name, _)| name.starts_with(SECRET_PREFIX))
                .collect(),
        ))
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.0.keys().map(|name| (name, "***")))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::Secrets;

    /// Anyone could sign with an empty secret.
    #[test]
    fn a_blank_previous_secret_is_unset() {
        for (value, expected) in [("old", Some("old")), ("", None), (" ", None)] {
            let secrets =
                Secrets::from_iter([("ORDERS_SECRET_A_PREVIOUS".to_owned(), value.to_owned())]);
            assert_eq!(secrets.previous("ORDERS_SECRET_A"), expected);
        }
    }

    #[test]
    fn keeps_only_prefixed_variables_and_hides_their_values() {
        let variables = [
            ("ORDERS_SECRET_TRYTON", "hunter2"),
            ("AWS_SECRET_KEY", "hunter3"),
        ];
        let secrets =
            Secrets::from_iter(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(secrets.get("ORDERS_SECRET_TRYTON"), Some("hunter2"));
        assert_eq!(secrets.get("AWS_SECRET_KEY"), None);
        assert_eq!(format!("{secrets:?}"), r#"{"ORDERS_SECRET_TRYTON": "***"}"#);
    }
}
