//! The database's clock as a Diesel expression, so that deadlines never depend on a host's clock.

use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment, QueryId};
use diesel::sql_types::Timestamp;
use diesel::sqlite::Sqlite;

/// The current time in UTC: the start of the transaction on PostgreSQL, and of the statement on
/// SQLite. Diesel's `now` has only whole seconds on SQLite, so a key could outlive its TTL.
#[derive(Clone, Copy, Debug, QueryId, diesel::expression::ValidGrouping)]
pub struct Clock;

impl Expression for Clock {
    type SqlType = Timestamp;
}

impl<Source> AppearsOnTable<Source> for Clock {}

impl<Source> SelectableExpression<Source> for Clock {}

impl QueryFragment<Pg> for Clock {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql("(CURRENT_TIMESTAMP AT TIME ZONE 'UTC')");
        Ok(())
    }
}

impl QueryFragment<Sqlite> for Clock {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Sqlite>) -> QueryResult<()> {
        out.push_sql("strftime('%Y-%m-%d %H:%M:%f', 'now')");
        Ok(())
    }
}
