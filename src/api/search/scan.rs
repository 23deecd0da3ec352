//! Scans a list for a filter that no index covers, no further than its page needs.

use crate::db::{Cursor, Db, DbError};

/// The rows of each successive part of a scan. Their sum is the most that one page reads.
const PARTS: [i64; 4] = [500, 1_500, 6_000, 42_000];

/// A filtered list, sorted newest first.
pub(super) trait List {
    /// What a page holds of a matching row.
    type Entry;

    /// The position that is `rows` rows after the cursor, whether they match or not. `None` if the
    /// list ends before that.
    fn position(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        rows: i64,
    ) -> Result<Option<Cursor>, DbError>;

    /// More than a page of the matches after one position and up to another, if there are that many.
    fn matches(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        end: Option<&Cursor>,
    ) -> Result<Vec<Self::Entry>, DbError>;

    /// Scans until it has more than `limit` matches. Returns them, and where it has stopped unless
    /// that's the end of the list.
    fn scan(
        &self,
        db: &mut Db,
        after: Option<&Cursor>,
        limit: i64,
    ) -> Result<(Vec<Self::Entry>, Option<Cursor>), DbError> {
        let mut found = Vec::new();
        let mut reached = after.cloned();

        for rows in PARTS {
            let end = self.position(db, reached.as_ref(), rows)?;
            if end.is_some() && end == reached {
                break;
            }

            found.extend(self.matches(db, reached.as_ref(), end.as_ref())?);
            reached = end;
            if reached.is_none() || found.len() > usize::try_from(limit).unwrap_or_default() {
                break;
            }
        }
        Ok((found, reached))
    }
}
