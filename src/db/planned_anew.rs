//! Statements that PostgreSQL plans each time. It plans a prepared one for a list of any length, and may then read a whole tenant
//! for the sake of four rows; with the list before its eyes it takes the index, whatever it knows of the table.

use diesel::backend::Backend;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};

/// A statement that no connection keeps prepared. For those that find rows by a list, where Diesel would keep them. And
/// for those whose plan one tenant could spoil for all, by a million rows of one name.
#[derive(Clone, Copy, Debug)]
pub struct PlannedAnew<Q>(pub Q);

impl<DB: Backend, Q: QueryFragment<DB>> QueryFragment<DB> for PlannedAnew<Q> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, DB>) -> QueryResult<()> {
        out.unsafe_to_cache_prepared();
        self.0.walk_ast(out)
    }
}

impl<Q> QueryId for PlannedAnew<Q> {
    type QueryId = ();

    const HAS_STATIC_QUERY_ID: bool = false;
}

impl<Q: Query> Query for PlannedAnew<Q> {
    type SqlType = Q::SqlType;
}

impl<Q, Conn> RunQueryDsl<Conn> for PlannedAnew<Q> {}
