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

/// Whether Odoo would find a record that has its linked records nested in it. This knows only the
/// operators that the reader uses.
#[cfg(test)]
pub(super) fn finds(domain: &Value, record: &Value) -> bool {
    // Read from its end, a domain has the results of both conditions ready at each operator.
    let mut results = Vec::new();
    for term in domain.as_array().expect("a domain is a list").iter().rev() {
        let result = match term.as_str() {
            Some(operator) => {
                let both = results.split_off(results.len() - 2);
                match operator {
                    "&" => !both.contains(&false),
                    _ => both.contains(&true),
                }
            }
            None => holds(term, record),
        };
        results.push(result);
    }
    !results.contains(&false)
}

#[cfg(test)]
fn holds(condition: &Value, record: &Value) -> bool {
    let path = condition[0].as_str().expect("a condition has a field");
    let field = path.split('.').fold(record, |linked, name| &linked[name]);
    let wanted = &condition[2];

    // Odoo compares a linked record by its id, and an empty field with `false`.
    let empty = json!(false);
    let found = match field {
        Value::Null => &empty,
        Value::Object(linked) => &linked["id"],
        _ => field,
    };

    match condition[1].as_str() {
        Some("=") => found == wanted,
        Some("!=") => found != wanted,
        Some(">") => found.as_i64() > wanted.as_i64(),
        Some(">=") => found.as_str() >= wanted.as_str(),
        Some("in" | "child_of") => wanted.as_array().is_some_and(|all| all.contains(found)),
        Some("like") => found
            .as_str()
            .zip(wanted.as_str())
            .is_some_and(|(text, part)| text.contains(part)),
        Some("any") => found
            .as_array()
            .is_some_and(|all| all.iter().any(|linked| finds(wanted, linked))),
        other => panic!("{other:?} is not known here"),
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
