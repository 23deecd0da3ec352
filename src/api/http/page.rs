//! Query parameters and cursor pagination for lists.

use std::collections::BTreeMap;

use actix_web::{HttpRequest, web};
use chrono::DateTime;
use model::body::Violation;
use utoipa::openapi::{ObjectBuilder, Required, Type, path};

use crate::api::annotations::schemas::{integer, timestamp};
use crate::db::{self, Cursor};
use crate::problem::{Code, Problem};

/// The default page size.
const DEFAULT_LIMIT: i64 = 20;

/// The maximum page size.
const MAX_LIMIT: i64 = 100;

/// Caps the error response to a long, invalid query.
const MAX_VIOLATIONS: usize = 20;

/// A query parameter, for both validation and the OpenAPI spec.
#[derive(Debug)]
pub struct Parameter {
    /// As it appears in the query string.
    pub name: &'static str,
    /// The description in the spec.
    pub doc: &'static str,
    /// The accepted values.
    pub values: Values,
}

/// The type of a parameter.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// Any text.
    Text,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// An RFC 3339 timestamp with an offset.
    Timestamp,
    /// A page size.
    Limit,
    /// A [`Cursor`].
    Cursor,
}

/// The page size.
pub(crate) const LIMIT: Parameter = Parameter {
    name: "limit",
    doc: "The maximum number of entries to return.",
    values: Values::Limit,
};

/// The start of a page.
pub(crate) const CURSOR: Parameter = Parameter {
    name: "cursor",
    doc: "The previous page's `nextCursor`. Omit it for the first page.",
    values: Values::Cursor,
};

/// Declares an `IntoParams` type whose `ALL` is the list for [`Query::parse`], so that a list
/// validates exactly the parameters that it documents.
macro_rules! query_parameters {
    ($name:ident = $parameters:expr) => {
        struct $name;

        impl $name {
            const ALL: &[$crate::api::http::page::Parameter] = &$parameters;
        }

        impl ::utoipa::IntoParams for $name {
            fn into_params(
                _: impl Fn() -> Option<::utoipa::openapi::path::ParameterIn>,
            ) -> Vec<::utoipa::openapi::path::Parameter> {
                Self::ALL
                    .iter()
                    .map($crate::api::http::page::Parameter::to_openapi)
                    .collect()
            }
        }
    };
}
pub(in crate::api) use query_parameters;

impl Parameter {
    pub(in crate::api) fn to_openapi(&self) -> path::Parameter {
        let string = ObjectBuilder::new().schema_type(Type::String);
        let schema = match self.values {
            Values::Text | Values::Cursor => string.min_length(Some(1)),
            Values::OneOf(values) => string.enum_values(Some(values.iter().copied())),
            Values::Timestamp => timestamp("An RFC 3339 timestamp with a UTC offset."),
            Values::Limit => integer("The page size.")
                .minimum(Some(1))
                .maximum(Some(MAX_LIMIT))
                .default(Some(DEFAULT_LIMIT.into())),
        };
        path::ParameterBuilder::new()
            .name(self.name)
            .parameter_in(path::ParameterIn::Query)
            .required(Required::False)
            .description(Some(self.doc))
            .schema(Some(schema))
            .build()
    }
}

impl Values {
    /// The violation code and message, if `value` is invalid.
    fn violation(self, value: &str) -> Option<(&'static str, String)> {
        match self {
            Values::OneOf(values) if !values.contains(&value) => {
                Some(("NotOneOf", format!("Use one of {}.", values.join(", "))))
            }
            Values::Timestamp if parse_timestamp(value).is_none() => Some((
                "NotAnInstant",
                "Use RFC 3339 with an offset, such as 2026-03-02T08:15:31Z.".to_owned(),
            )),
            Values::Limit if parse_limit(value).is_none() => Some((
                "OutOfRange",
                format!("Use an integer from 1 to {MAX_LIMIT}."),
            )),
            Values::Cursor if Cursor::decode(value).is_none() => Some((
                "NotACursor",
                "Use the previous page's nextCursor, unchanged.".to_owned(),
            )),
            Values::Text
            | Values::OneOf(_)
            | Values::Timestamp
            | Values::Limit
            | Values::Cursor => None,
        }
    }
}

/// Parses an RFC 3339 query value to UTC. Its four-digit year fits both databases.
#[must_use]
pub fn parse_timestamp(value: &str) -> Option<db::Timestamp> {
    // An unescaped plus sign is decoded as a space.
    DateTime::parse_from_rfc3339(&value.replace(' ', "+"))
        .ok()
        .map(|instant| instant.naive_utc())
}

fn parse_limit(value: &str) -> Option<i64> {
    value
        .parse()
        .ok()
        .filter(|limit| (1..=MAX_LIMIT).contains(limit))
}

/// A parsed query string and the violations found so far.
#[derive(Debug)]
pub(crate) struct Query {
    known: &'static [Parameter],
    values: BTreeMap<String, String>,
    violations: Vec<Violation>,
}

impl Query {
    /// Parses the query string, which may contain each parameter in `known` once.
    #[must_use]
    pub(crate) fn parse(request: &HttpRequest, known: &'static [Parameter]) -> Query {
        let mut query = Query {
            known,
            values: BTreeMap::new(),
            violations: Vec::new(),
        };
        let Ok(pairs) = web::Query::<Vec<(String, String)>>::from_query(request.query_string())
        else {
            query.reject(
                "",
                "Malformed",
                "The query string must consist of name=value pairs.",
            );
            return query;
        };
        let names: Vec<&str> = known.iter().map(|parameter| parameter.name).collect();
        let known_names = if names.is_empty() {
            "This request takes no query parameters.".to_owned()
        } else {
            format!("The parameters are {}.", names.join(", "))
        };

        // No list has 100 parameters, and each unknown one costs an allocation.
        for (name, value) in pairs.into_inner().into_iter().take(100) {
            if !names.contains(&name.as_str()) {
                query.reject("", "UnknownParameter", &known_names);
            } else if value.is_empty() {
                // Matching an unset variable would find nothing, and ignoring it everything.
                query.reject(&name, "Empty", "Send a value, or omit the parameter.");
            } else if value.contains('\0') {
                // PostgreSQL would fail the whole statement on this character.
                query.reject(
                    &name,
                    "ZeroCharacter",
                    "Values must not contain the character U+0000.",
                );
            } else if query.values.insert(name.clone(), value).is_some() {
                query.reject(&name, "Repeated", "Send the parameter once.");
            }
        }
        query
    }

    /// Records a violation of the parameter `name`, or of the whole query if `name` is empty.
    pub(crate) fn reject(&mut self, name: &str, code: &'static str, message: &str) {
        if self.violations.len() == MAX_VIOLATIONS {
            return;
        }
        let pointer = if name.is_empty() {
            String::new()
        } else {
            format!("/{name}")
        };
        self.violations.push(Violation {
            pointer,
            code,
            message: message.to_owned(),
        });
    }

    /// Validates every value. Fails with 400 `InvalidParameter`, which lists all violations.
    pub(crate) fn validate(mut self) -> Result<Query, Problem> {
        for Parameter { name, values, .. } in self.known {
            if let Some((code, message)) = self.text(name).and_then(|value| values.violation(value))
            {
                self.reject(name, code, &message);
            }
        }
        if self.violations.is_empty() {
            return Ok(self);
        }
        let detail = "The query is invalid. See 'details' for the affected parameters.";
        Err(Problem {
            details: self.violations,
            ..Problem::new(Code::InvalidParameter, detail)
        })
    }

    /// The value of a parameter.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value of a timestamp parameter.
    pub(crate) fn timestamp(&self, name: &str) -> Option<db::Timestamp> {
        self.text(name).and_then(parse_timestamp)
    }

    /// The page size.
    pub(crate) fn limit(&self) -> i64 {
        self.text(LIMIT.name)
            .and_then(parse_limit)
            .unwrap_or(DEFAULT_LIMIT)
    }

    /// The start of the page.
    pub(crate) fn cursor(&self) -> Option<Cursor> {
        self.text(CURSOR.name).and_then(Cursor::decode)
    }

    /// Truncates entries that were loaded with `limit + 1`, and returns the next page's cursor.
    pub(crate) fn truncate<T>(
        &self,
        entries: &mut Vec<T>,
        cursor: impl Fn(&T) -> Cursor,
    ) -> Option<String> {
        Cursor::cut(entries, self.limit(), cursor)
            .as_ref()
            .map(Cursor::encode)
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    const SEARCH: Parameter = Parameter {
        name: "q",
        doc: "",
        values: Values::Text,
    };

    fn violations(query: &str) -> Vec<(String, &'static str)> {
        let request = TestRequest::with_uri(&format!("/v1/orders?{query}")).to_http_request();
        let query = Query::parse(&request, &[LIMIT, CURSOR, SEARCH]).validate();
        let details = query.err().map_or_default(|problem| problem.details);
        details
            .into_iter()
            .map(|violation| (violation.pointer, violation.code))
            .collect()
    }

    #[test]
    fn nul_characters_and_repeated_parameters_are_rejected() {
        assert_eq!(
            violations("limit=%00"),
            [("/limit".to_owned(), "ZeroCharacter")]
        );
        assert_eq!(
            violations("limit=5&limit=6"),
            [("/limit".to_owned(), "Repeated")]
        );
        assert_eq!(violations("limit=5"), []);
    }

    #[test]
    fn an_empty_parameter_is_rejected() {
        for query in ["q=", "q", "q=&limit=5"] {
            assert_eq!(violations(query), [("/q".to_owned(), "Empty")], "{query}");
        }
    }

    #[test]
    fn the_number_of_reported_violations_is_capped() {
        assert_eq!(violations(&"a&".repeat(20_000)).len(), MAX_VIOLATIONS);
    }
}
