//! Keyset pagination for the lists of the API and the desk, which are sorted newest first.

use chrono::{DateTime, Datelike};

use super::Timestamp;

/// The position after the last entry of the previous page. A greater one is nearer to the start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// When that entry was created.
    pub created_at: Timestamp,
    /// The id of that entry, which breaks ties.
    pub id: String,
}

impl From<(Timestamp, String)> for Cursor {
    fn from((created_at, id): (Timestamp, String)) -> Cursor {
        Cursor { created_at, id }
    }
}

impl Cursor {
    /// Encodes the cursor as an opaque, URL-safe string.
    #[must_use]
    pub fn encode(&self) -> String {
        hex::encode(format!(
            "{} {}",
            self.created_at.and_utc().timestamp_micros(),
            self.id
        ))
    }

    /// Decodes the output of [`Cursor::encode`]. Returns `None` for anything else, including times
    /// and ids that a database would reject.
    #[must_use]
    pub fn decode(text: &str) -> Option<Cursor> {
        let text = String::from_utf8(hex::decode(text).ok()?).ok()?;
        let (micros, id) = text.split_once(' ')?;
        let created_at = DateTime::from_timestamp_micros(micros.parse().ok()?)?.naive_utc();
        let is_valid = (1970..=9999).contains(&created_at.year())
            && id.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then(|| Cursor {
            created_at,
            id: id.to_owned(),
        })
    }

    /// Truncates `entries`, which were loaded with `limit + 1`, to `limit`. Returns the cursor of
    /// the next page if there is one.
    pub fn cut<T>(
        entries: &mut Vec<T>,
        limit: i64,
        cursor: impl Fn(&T) -> Cursor,
    ) -> Option<Cursor> {
        let limit = usize::try_from(limit).unwrap_or_default();
        let is_last_page = entries.len() <= limit;
        if is_last_page {
            return None;
        }

        entries.truncate(limit);
        entries.last().map(cursor)
    }
}

/// Restricts the boxed query `rows` to the entries after an optional cursor.
///
/// The first comparison is redundant, but lets the database seek to the cursor in the index
/// instead of scanning from the newest entry.
#[macro_export]
macro_rules! after_cursor {
    ($rows:ident, $cursor:expr, ($created_at:expr, $id:expr)) => {
        if let Some($crate::db::Cursor { created_at, id }) = $cursor {
            $rows = $rows
                .filter($created_at.le(created_at))
                .filter($created_at.lt(created_at).or($id.lt(id)));
        }
    };
}

/// The complement of [`after_cursor!`](crate::after_cursor): the entries up to and including the
/// cursor.
#[macro_export]
macro_rules! up_to_cursor {
    ($rows:ident, $cursor:expr, ($created_at:expr, $id:expr)) => {
        if let Some($crate::db::Cursor { created_at, id }) = $cursor {
            $rows = $rows
                .filter($created_at.ge(created_at))
                .filter($created_at.gt(created_at).or($id.ge(id)));
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips() {
        let cursor = Cursor {
            created_at: DateTime::from_timestamp_micros(1_700_000_000_123_456)
                .unwrap()
                .naive_utc(),
            id: "ord_1".to_owned(),
        };
        assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
    }

    #[test]
    fn a_forged_cursor_is_rejected() {
        for text in [
            "1700000000000000 a\0b",
            "-220000000000000000 x",
            "9223372036854775807 x",
            "x y",
            "1700000000000000",
            "",
        ] {
            assert_eq!(Cursor::decode(&hex::encode(text)), None, "{text:?}");
        }
        assert_eq!(Cursor::decode("zz"), None);
    }
}
