//! Stores the issues that are about a shop as a whole, and not about one of its orders.

use diesel::prelude::*;

use super::stored::{IssueRow, delete, insert};
use super::{Issue, IssueCode};
use crate::db::schema::issues;
use crate::db::{Db, DbError};
use crate::on_db;
use crate::store::shop::Shop;

/// Makes `raised` the shop's only issue with this code, or deletes all such issues if `raised` is
/// `None`.
///
/// If the shop already has the issue, with the same subject, its row stays as it is. An issue that
/// an operator has closed therefore stays closed.
pub fn set(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
    raised: Option<&Issue>,
) -> Result<(), DbError> {
    let stored: Vec<IssueRow> = on_db!(&mut *db, conn => issues::table
        .filter(issues::tenant_id.eq(&shop.tenant_id))
        .filter(issues::channel.eq(&shop.channel))
        .filter(issues::external_order_id.is_null())
        .filter(issues::code.eq(code))
        .select(IssueRow::as_select())
        .load(conn))?;

    if let Some(issue) = raised {
        let is_stored = stored.iter().any(|row| row.is(issue));
        if !is_stored {
            let row = IssueRow::about_shop(&shop.tenant_id, &shop.channel, issue, db.now()?);
            insert(db, &row)?;
        }
    }

    for row in &stored {
        let is_still_raised = raised.is_some_and(|issue| row.is(issue));
        if !is_still_raised {
            delete(db, row)?;
        }
    }
    Ok(())
}
