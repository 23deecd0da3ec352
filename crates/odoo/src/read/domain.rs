//! Builds Odoo's search domains, whose prefix notation is hard to read once conditions are nested.

use serde::Serialize;
use serde_json::{Value, json};

/// One condition of a search, however many it is made of.
#[derive(Clone, Debug)]
pub(super) struct Domain(Vec<Value>);

impl Domain {
    pub(super) fn of(field: &str, operator: &str, value: impl Serialize) -> Domain {
        Domain(vec![json!([field, operator, value])])
    }

    /// Holds if all of the conditions do.
    pub(super) fn all(conditions: impl IntoIterator<Item = Domain>) -> Domain {
        Domain::join("&", conditions).unwrap_or_else(|| Domain::of("id", "!=", false))
    }

    /// Holds if at least one of the conditions does.
    pub(super) fn any(conditions: impl IntoIterator<Item = Domain>) -> Domain {
        Domain::join("|", conditions).unwrap_or_else(|| Domain::of("id", "=", false))
    }

    pub(super) fn into_json(self) -> Value {
        Value::Array(self.0)
    }

    /// An operator takes the two conditions that follow it, so three conditions need two operators.
    fn join(operator: &str, conditions: impl IntoIterator<Item = Domain>) -> Option<Domain> {
        let conditions: Vec<Domain> = conditions.into_iter().collect();
        let mut terms = vec![json!(operator); conditions.len().checked_sub(1)?];
        terms.extend(conditions.into_iter().flat_map(|condition| condition.0));

        Some(Domain(terms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_conditions_become_prefix_notation() {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|field| Domain::of(field, "=", 1));
        let domain = Domain::all([a, Domain::any([b, c, Domain::any([d])])]);

        let [a, b, c, d] = ["a", "b", "c", "d"].map(|field| json!([field, "=", 1]));
        assert_eq!(domain.into_json(), json!(["&", a, "|", "|", b, c, d]));
    }
}
