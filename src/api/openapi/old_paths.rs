//! Documents the deprecated path of each [renamed route](renamed::ROUTES), as a copy of its new one.

use serde_json::Value;

use super::values_mut;
use crate::renamed::{self, Renamed, parameter_names};

/// Adds the deprecated paths to a spec that is otherwise complete.
pub(super) fn add(spec: &mut Value) {
    for route in renamed::ROUTES {
        // The desk's routes are not in the spec.
        let Some(mut path_item) = spec["paths"].get(route.new).cloned() else {
            continue;
        };

        for operation in values_mut(&mut path_item) {
            deprecate(operation, route);
        }
        spec["paths"][route.old] = path_item;
    }
}

fn deprecate(operation: &mut Value, route: &Renamed) {
    let notice = format!(
        "**Deprecated:** use `{}`. Both paths do the same, and share their idempotency keys.",
        route.new
    );
    let description = operation["description"].as_str().unwrap_or_default();
    operation["description"] = format!("{notice}\n\n{description}").into();
    operation["deprecated"] = true.into();

    // An operation's id begins with its resource, so `issuesList` was `stuckList`. Generated
    // clients name their functions after it.
    let new_id = operation["operationId"].as_str().unwrap_or_default();
    let old_id = new_id.replacen(resource(route.new), resource(route.old), 1);
    operation["operationId"] = old_id.into();

    let parameters = operation["parameters"].as_array_mut();
    let in_path = parameters
        .into_iter()
        .flatten()
        .filter(|parameter| parameter["in"] == "path");
    for (parameter, old_name) in in_path.zip(parameter_names(route.old)) {
        parameter["name"] = old_name.into();
    }
}

/// The `issues` of `/v1/issues/{issueId}/resolve`.
fn resource(template: &str) -> &str {
    template.split('/').nth(2).unwrap_or_default()
}
