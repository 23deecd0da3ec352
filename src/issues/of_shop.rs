//! The issues that are about a shop as a whole, and not about one of its orders.

use diesel::prelude::*;

use super::stored::{Row, delete, insert};
use super::{Issue, IssueCode};
use crate::db::schema::issues;
use crate::db::{Db, DbError};
use crate::on_db;
use crate::store::shop::Shop;
use crate::store::shop::events::{Event, Source};

/// Makes `raised` the shop's only issue with this code. One with the same subject stays as it is,
/// also if an operator has closed it.
pub fn set(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
    raised: Option<&Issue>,
) -> Result<(), DbError> {
    let stored: Vec<Row> = on_db!(&mut *db, conn => issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::external_order_id.is_null())
        .filter(issues::code.eq(code))
        .select(Row::as_select())
        .load(conn))?;
    let (same, ended): (Vec<Row>, Vec<Row>) = stored
        .into_iter()
        .partition(|row| raised.is_some_and(|issue| row.is(issue)));
    if let Some(issue) = raised.filter(|_| same.is_empty()) {
        let now = db.now()?;
        insert(
            db,
            &Row::new(
                &Event::new(&shop.tenant_id, &shop.channel, Source::Recheck, now),
                issue,
                now,
            ),
        )?;
    }
    ended.iter().try_for_each(|row| delete(db, row))
}
