//! Opts a statement out of Diesel's prepared statement cache.
//!
//! PostgreSQL may switch a prepared statement to a generic plan, which can scan a whole tenant to
//! find four rows. An unprepared statement is planned for its actual parameters.

use diesel::backend::Backend;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};

/// A statement that is planned on every execution. Use it to look up rows by a list of keys, and
/// where one tenant's skewed data could spoil the plan for all.
#[derive(Clone, Copy, Debug)]
pub struct Unprepared<Q>(pub Q);

impl<DB: Backend, Q: QueryFragment<DB>> QueryFragment<DB> for Unprepared<Q> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, DB>) -> QueryResult<()> {
        out.unsafe_to_cache_prepared();
        self.0.walk_ast(out)
    }
}

impl<Q> QueryId for Unprepared<Q> {
    type QueryId = ();

    const HAS_STATIC_QUERY_ID: bool = false;
}

impl<Q: Query> Query for Unprepared<Q> {
    type SqlType = Q::SqlType;
}

impl<Q, Conn> RunQueryDsl<Conn> for Unprepared<Q> {}
