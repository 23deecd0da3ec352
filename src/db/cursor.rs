//! Where a page of a list begins, newest first: for every list of the API and of the desk.

use chrono::{DateTime, Datelike};

use super::Timestamp;

/// Where a page begins: behind the entry that was made at this moment and has this id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// When the last entry of the page before was made.
    pub created_at: Timestamp,
    /// Its id.
    pub id: String,
}

impl Cursor {
    /// The cursor as it stands in an address: opaque, and without a character that needs an escape.
    #[must_use]
    pub fn encode(&self) -> String {
        hex::encode(format!("{} {}", self.created_at.and_utc().timestamp_micros(), self.id))
    }

    /// Only what [`Cursor::encode`] can have made: a time that a database holds, and an id without odd characters.
    #[must_use]
    pub fn decode(text: &str) -> Option<Cursor> {
        let text = String::from_utf8(hex::decode(text).ok()?).ok()?;
        let (micros, id) = text.split_once(' ')?;
        let created_at = DateTime::from_timestamp_micros(micros.parse().ok()?)?.naive_utc();
        let is_ours = (1970..=9999).contains(&created_at.year()) && id.bytes().all(|byte| byte.is_ascii_graphic());
        is_ours.then(|| Cursor { created_at, id: id.to_owned() })
    }

    /// Cuts entries that were read with one too many to `limit`, and tells where the next page begins.
    pub fn cut<T>(entries: &mut Vec<T>, limit: i64, cursor: impl Fn(&T) -> Cursor) -> Option<Cursor> {
        let limit = usize::try_from(limit).unwrap_or_default();
        let more = entries.len() > limit;
        entries.truncate(limit);
        entries.last().filter(|_| more).map(cursor)
    }
}

/// Narrows the boxed query `rows` to what stands behind a cursor, where there is one. The first comparison looks superfluous: by it
/// the database begins in the index where the page does, and not with the newest entry.
#[macro_export]
macro_rules! behind {
    ($rows:ident, $cursor:expr, ($created_at:expr, $id:expr)) => {
        if let Some($crate::db::Cursor { created_at, id }) = $cursor {
            $rows = $rows.filter($created_at.le(created_at)).filter($created_at.lt(created_at).or($id.lt(id)));
        }
    };
}

/// The opposite of [`behind!`](crate::behind): up to a cursor, and with its entry.
#[macro_export]
macro_rules! up_to {
    ($rows:ident, $cursor:expr, ($created_at:expr, $id:expr)) => {
        if let Some($crate::db::Cursor { created_at, id }) = $cursor {
            $rows = $rows.filter($created_at.ge(created_at)).filter($created_at.gt(created_at).or($id.ge(id)));
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_comes_back_as_it_went() {
        let cursor = Cursor {
            created_at: DateTime::from_timestamp_micros(1_700_000_000_123_456).unwrap().naive_utc(),
            id: "ord_1".to_owned(),
        };
        assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
    }

    #[test]
    fn a_cursor_that_no_page_ever_held_is_refused() {
        for text in
            ["1700000000000000 a\0b", "-220000000000000000 x", "9223372036854775807 x", "x y", "1700000000000000", ""]
        {
            assert_eq!(Cursor::decode(&hex::encode(text)), None, "{text:?}");
        }
        assert_eq!(Cursor::decode("zz"), None);
    }
}
