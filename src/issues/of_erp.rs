//! The issues that commands, the outbox and the poll of the ERP raise. Unlike those of the inbox
//! they need no snapshot, so orders of any client have them, however old.

use connector::shop::Summary;
use diesel::prelude::*;
use model::order::Order;

use super::IssueList;
use super::stored::{Row, delete, evaluate_again, insert, is_open, rows_of_order, to_json};
use crate::db::schema::issues;
use crate::db::{Db, DbError};
use crate::id::TenantId;
use crate::money::Currency;
use crate::on_db;
use crate::store::order::{self, OrderRow};
use crate::store::shop::OrderKey;
use crate::store::shop::events::{Event, Source};

/// Lets `change` raise and end the issues of an order, whose row must be locked.
pub fn update(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    change: impl FnOnce(&mut IssueList),
) -> Result<(), DbError> {
    let key = OrderKey::of_issues(tenant_id, order);
    let stored = rows_of_order(db, &key)?;
    let before = stored
        .iter()
        .map(|row| Ok((row.issue()?, row.state)))
        .collect::<Result<Vec<_>, DbError>>()?;
    let mut after = IssueList(before.clone());
    change(&mut after);
    for (issue, _) in after.0.iter().filter(|entry| !before.contains(entry)) {
        let issue = issue.clone().erp_reference(order.erp_reference.as_deref());
        if let Some(row) = stored.iter().find(|row| row.is(&issue)) {
            let open = issues::table
                .find((tenant_id, &row.issue_id))
                .filter(is_open());
            let params = issues::params.eq(to_json(&issue.params));
            on_db!(&mut *db, conn => diesel::update(open).set(params).execute(conn))?;
        } else {
            let now = db.now()?;
            let event = Event::new(tenant_id, &key.channel, Source::Recheck, now);
            let event = Event {
                external_order_id: Some(key.external_order_id.clone()),
                ..event
            };
            // This transaction may have changed the total.
            let current = order::find(db, tenant_id, &order.order_id)?;
            let summary = Some(to_json(&summary(current.as_ref().unwrap_or(order))?));
            insert(
                db,
                &Row {
                    summary,
                    ..Row::new(&event, &issue, now)
                },
            )?;
        }
    }
    let ended: Vec<&Row> = stored
        .iter()
        .filter(|row| !after.0.iter().any(|(issue, _)| row.is(issue)))
        .collect();
    for row in &ended {
        delete(db, row)?;
    }
    // The inbox keeps a snapshot for as long as its order has an open issue.
    if ended.is_empty() {
        Ok(())
    } else {
        evaluate_again(db, &key, Source::Recheck)
    }
}

fn summary(order: &OrderRow) -> Result<Summary, DbError> {
    let content: Order = order::read(&order.document)?;
    let total = content.gross().zip(Currency::from_code(&order.currency));
    Ok(Summary {
        customer: Some(connector::erp::text::customer_name(&content)),
        amount: total.map(|(gross, currency)| currency.format_amount(gross)),
        number: content.external_order_number,
        link: None,
    })
}
