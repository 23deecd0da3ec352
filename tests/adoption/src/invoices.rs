//! The service's own resource, which knows nothing about the pattern.

use actix_web::http::StatusCode;
use diesel::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{AppError, User};

diesel::table! {
    invoices (id) {
        id -> Text,
        user_id -> Text,
        customer -> Text,
        cents -> Integer,
        is_exported -> Bool,
        erp_id -> Nullable<Text>,
    }
}

#[derive(Deserialize, Insertable)]
#[diesel(table_name = invoices)]
struct NewInvoice {
    customer: String,
    cents: i32,
}

#[derive(Queryable, Selectable, Serialize)]
pub struct Invoice {
    pub id: String,
    customer: String,
    cents: i32,
}

/// A customer whose name is an HTTP status gets that error, after the insert.
pub fn insert(db: &mut PgConnection, user: &User, body: Value) -> Result<Invoice, AppError> {
    let new: NewInvoice =
        serde_json::from_value(body).map_err(|error| AppError::BadRequest(error.to_string()))?;

    let id = uuid::Uuid::now_v7().to_string();
    let invoice = diesel::insert_into(invoices::table)
        .values((invoices::id.eq(id), invoices::user_id.eq(&user.id), &new))
        .returning(Invoice::as_returning())
        .get_result(db)?;

    match new.customer.parse::<StatusCode>() {
        Ok(status) => Err(AppError::Refused(status)),
        Err(_) => Ok(invoice),
    }
}

pub fn mark_as_exported(db: &mut PgConnection, user: &User, id: &str) -> Result<Invoice, AppError> {
    diesel::update(invoices::table.find(id))
        .filter(invoices::user_id.eq(&user.id))
        .filter(invoices::is_exported.eq(false))
        .set(invoices::is_exported.eq(true))
        .returning(Invoice::as_returning())
        .get_result(db)
        .optional()?
        .ok_or(AppError::NotFound)
}

pub fn undo_export(db: &mut PgConnection, id: &str) -> QueryResult<()> {
    let update = diesel::update(invoices::table.find(id)).set(invoices::is_exported.eq(false));
    update.execute(db).map(drop)
}

pub fn set_erp_id(db: &mut PgConnection, id: &str, erp_id: &str) -> QueryResult<()> {
    let update = diesel::update(invoices::table.find(id)).set(invoices::erp_id.eq(erp_id));
    update.execute(db).map(drop)
}
