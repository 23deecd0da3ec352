//! The query parameters of a list, which has pages, the newest entry first.

use std::collections::BTreeMap;

use actix_web::{HttpRequest, web};
use chrono::DateTime;
use utoipa::openapi::schema::ObjectBuilder;

use super::document::schemas::{instant, one_of, text, whole_number};
use crate::body::Violation;
use crate::db::{self, Cursor};
use crate::problem::{Code, Problem};

/// Entries on a page when the client does not say.
const DEFAULT_LIMIT: i64 = 20;

/// The most entries on a page.
const MAX_LIMIT: i64 = 100;

/// The most faults of a query that are told: a long bad query gets a short answer.
const MAX_FAULTS: usize = 20;

/// One parameter of a query, as it is checked and as the contract document shows it.
#[derive(Debug)]
pub struct Parameter {
    /// Its name.
    pub name: &'static str,
    /// What it means.
    pub doc: &'static str,
    /// What values it takes.
    pub values: Values,
}

/// What values a parameter takes.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// Any text; here stands what it is.
    Text(&'static str),
    /// One of these states.
    State(&'static [&'static str]),
    /// An RFC 3339 instant with offset.
    Instant,
    /// A number of entries.
    Limit,
    /// A [`Cursor`].
    Cursor,
}

/// How many entries a page may have.
pub const LIMIT: Parameter =
    Parameter { name: "limit", doc: "How many entries the page may have: 1 to 100.", values: Values::Limit };

/// Where a page begins.
pub const CURSOR: Parameter = Parameter {
    name: "cursor",
    doc: "The `nextCursor` of the page before, unchanged; without it the first page.",
    values: Values::Cursor,
};

impl Values {
    /// The schema of the contract document.
    pub(super) fn schema(self) -> ObjectBuilder {
        match self {
            Values::Text(doc) => text(doc),
            Values::State(states) => one_of(states, "A state."),
            Values::Instant => instant("RFC 3339 with offset."),
            Values::Limit => {
                whole_number("Entries.").minimum(Some(1)).maximum(Some(MAX_LIMIT)).default(Some(DEFAULT_LIMIT.into()))
            }
            Values::Cursor => text("Opaque."),
        }
    }

    /// What is wrong with `value`: a code, and what to do.
    fn fault(self, value: &str) -> Option<(&'static str, String)> {
        match self {
            Values::State(states) if !states.contains(&value) => {
                Some(("NotOneOf", format!("Use one of {}.", states.join(", "))))
            }
            Values::Instant if read_instant(value).is_none() => {
                Some(("NotAnInstant", "Use RFC 3339 with an offset, such as 2026-03-02T08:15:31Z.".to_owned()))
            }
            Values::Limit if read_limit(value).is_none() => {
                Some(("OutOfRange", format!("Use a whole number from 1 to {MAX_LIMIT}.")))
            }
            Values::Cursor if Cursor::decode(value).is_none() => {
                Some(("NotACursor", "Use the nextCursor of the page before, unchanged.".to_owned()))
            }
            Values::Text(_) | Values::State(_) | Values::Instant | Values::Limit | Values::Cursor => None,
        }
    }
}

/// The moment in the value of a parameter, of a year that both databases hold.
pub fn read_instant(value: &str) -> Option<db::Timestamp> {
    // A plus sign that was not escaped arrives as a blank.
    DateTime::parse_from_rfc3339(&value.replace(' ', "+")).ok().map(|instant| instant.naive_utc())
}

fn read_limit(value: &str) -> Option<i64> {
    value.parse().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit))
}

/// The query of a list, with what is wrong in it.
#[derive(Debug)]
pub struct Query {
    known: &'static [Parameter],
    values: BTreeMap<String, String>,
    faults: Vec<Violation>,
}

impl Query {
    /// Reads the query of `request`, which may hold the parameters in `known`, each once.
    pub fn read(request: &HttpRequest, known: &'static [Parameter]) -> Query {
        let mut query = Query { known, values: BTreeMap::new(), faults: Vec::new() };
        let Ok(pairs) = web::Query::<Vec<(String, String)>>::from_query(request.query_string()) else {
            query.fault("", "Malformed", "The query is not a list of name=value.");
            return query;
        };
        let names: Vec<&str> = known.iter().map(|parameter| parameter.name).collect();
        // So many are too many for any list, and each fault costs a sentence.
        for (name, value) in pairs.into_inner().into_iter().take(100) {
            if !names.contains(&name.as_str()) {
                query.fault("", "UnknownParameter", &format!("The parameters are {}.", names.join(", ")));
            } else if value.contains('\0') {
                // No text of the database can hold it; PostgreSQL refuses the whole query, as if it were broken.
                query.fault(&name, "ZeroCharacter", "The character U+0000 cannot be in a value.");
            } else if query.values.insert(name.clone(), value).is_some() {
                query.fault(&name, "Repeated", "Send the parameter once.");
            }
        }
        query
    }

    /// Notes what is wrong with a parameter; with no name, with the query as a whole.
    pub fn fault(&mut self, name: &str, code: &'static str, message: &str) {
        if self.faults.len() == MAX_FAULTS {
            return;
        }
        let pointer = if name.is_empty() { String::new() } else { format!("/{name}") };
        self.faults.push(Violation { pointer, code, message: message.to_owned() });
    }

    /// Checks every value, and refuses the request with every fault of the query at once (400 `InvalidParameter`).
    pub fn checked(mut self) -> Result<Query, Problem> {
        for Parameter { name, values, .. } in self.known {
            if let Some((code, cure)) = self.text(name).and_then(|value| values.fault(value)) {
                self.fault(name, code, &cure);
            }
        }
        if self.faults.is_empty() {
            return Ok(self);
        }
        let detail = "The query has faults; 'details' names each parameter.";
        Err(Problem { details: self.faults, ..Problem::new(Code::InvalidParameter, detail) })
    }

    /// The text of a parameter.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The moment that a parameter names.
    pub fn instant(&self, name: &str) -> Option<db::Timestamp> {
        self.text(name).and_then(read_instant)
    }

    /// How many entries the page may have.
    pub fn limit(&self) -> i64 {
        self.text(LIMIT.name).and_then(read_limit).unwrap_or(DEFAULT_LIMIT)
    }

    /// Where the page begins.
    pub fn cursor(&self) -> Option<Cursor> {
        self.text(CURSOR.name).and_then(Cursor::decode)
    }

    /// Cuts entries that were read with one too many to the page, and tells the cursor of the next one.
    pub fn cut<T>(&self, entries: &mut Vec<T>, cursor: impl Fn(&T) -> Cursor) -> Option<String> {
        Cursor::cut(entries, self.limit(), cursor).as_ref().map(Cursor::encode)
    }
}

/// Narrows the boxed query `rows` to those whose column has the value, where there is one.
macro_rules! narrow {
    ($rows:ident, $column:expr, $value:expr) => {
        if let Some(value) = $value {
            $rows = $rows.filter($column.eq(value));
        }
    };
}
pub(super) use narrow;

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    fn faults(query: &str) -> Vec<(String, &'static str)> {
        let request = TestRequest::with_uri(&format!("/v1/orders?{query}")).to_http_request();
        let query = Query::read(&request, &[LIMIT, CURSOR]).checked();
        let details = query.err().map(|problem| problem.details).unwrap_or_default();
        details.into_iter().map(|fault| (fault.pointer, fault.code)).collect()
    }

    #[test]
    fn what_a_database_cannot_hold_is_a_fault_of_the_query() {
        assert_eq!(faults("limit=%00"), [("/limit".to_owned(), "ZeroCharacter")]);
        assert_eq!(faults("limit=5&limit=6"), [("/limit".to_owned(), "Repeated")]);
        assert_eq!(faults("limit=5"), []);
    }

    #[test]
    fn a_long_bad_query_gets_a_short_answer() {
        assert_eq!(faults(&"a&".repeat(20_000)).len(), MAX_FAULTS);
    }
}
