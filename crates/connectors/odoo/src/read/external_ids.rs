//! The external ids of records, which tell ours from those of staff. No I/O.

use std::collections::HashMap;

/// External ids by the id of their record. A record without one has an empty text.
#[derive(Default)]
pub(super) struct ExternalIds(pub(super) HashMap<i64, String>);

impl ExternalIds {
    pub(super) fn of(&self, id: i64) -> &str {
        self.0.get(&id).map_or("", String::as_str)
    }
}
