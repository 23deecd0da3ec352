//! The handlers. A command wraps its writes in [`idempotency::run`], and is otherwise ordinary.

use actix_web::http::{StatusCode, header};
use actix_web::web::{Data, Json, Path};
use actix_web::{HttpRequest, Result, get, post};
use diesel::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::db::{self, Pool};
use crate::idempotency::{self, Outcome, Request, Response, problem};

diesel::table! {
    orders (id) {
        id -> BigInt,
        client_id -> Text,
        sku -> Text,
        quantity -> Integer,
        status -> Text,
    }
}

/// Unknown fields are rejected, because the fingerprint would not cover them.
#[derive(Deserialize, Serialize, Insertable)]
#[serde(deny_unknown_fields)]
#[diesel(table_name = orders)]
struct NewOrder {
    sku: String,
    quantity: i32,
}

#[post("/v1/orders")]
pub async fn create_order(pool: Data<Pool>, http: HttpRequest, Json(order): Json<NewOrder>) -> Result<Outcome> {
    // Authenticate and validate first: a rejection here leaves the key free.
    let client_id = authenticate(&http)?;
    if order.sku.is_empty() || order.quantity < 1 {
        return Err(problem(StatusCode::BAD_REQUEST, "An order needs a sku and a quantity of at least 1."));
    }
    let request = Request::new(&http, client_id, &order)?;
    db::run(pool, move |db| {
        idempotency::run(db, &request, |db| {
            let row = (orders::client_id.eq(client_id), &order);
            let id: i64 = diesel::insert_into(orders::table).values(row).returning(orders::id).get_result(db)?;
            let body = json!({"orderId": id, "status": "accepted"});
            Ok(Response::new(StatusCode::CREATED, Some(format!("/v1/orders/{id}")), &body))
        })
    })
    .await
}

#[post("/v1/orders/{id}/cancel")]
pub async fn cancel_order(pool: Data<Pool>, http: HttpRequest, id: Path<i64>) -> Result<Outcome> {
    let (client_id, id) = (authenticate(&http)?, id.into_inner());
    let request = Request::new(&http, client_id, &())?;
    db::run(pool, move |db| {
        idempotency::run(db, &request, |db| {
            let order = orders::table.find(id).filter(orders::client_id.eq(client_id));
            Ok(match diesel::update(order).set(orders::status.eq("cancelled")).execute(db)? {
                // A rejection that depends on the data is stored too, so a retry cannot reverse it.
                0 => Response::new(StatusCode::NOT_FOUND, None, &json!({"detail": "No such order."})),
                _ => Response::new(StatusCode::OK, None, &json!({"orderId": id, "status": "cancelled"})),
            })
        })
    })
    .await
}

/// Shows the current state. A replay shows the state when the command ran.
#[get("/v1/orders/{id}")]
pub async fn get_order(pool: Data<Pool>, http: HttpRequest, id: Path<i64>) -> Result<Json<Value>> {
    let (client_id, id) = (authenticate(&http)?, id.into_inner());
    let query = orders::table.find(id).filter(orders::client_id.eq(client_id)).select(orders::status);
    let status: Option<String> = db::run(pool, move |db| query.first(db).optional()).await?;
    let status = status.ok_or_else(|| problem(StatusCode::NOT_FOUND, "No such order."))?;
    Ok(Json(json!({"orderId": id, "status": status})))
}

/// Shows what a command returned, by the id in its `Operation-Id` header.
#[get("/v1/operations/{id}")]
pub async fn get_operation(pool: Data<Pool>, http: HttpRequest, id: Path<i64>) -> Result<Json<Value>> {
    let (client_id, id) = (authenticate(&http)?, id.into_inner());
    let response = db::run(pool, move |db| idempotency::find(db, client_id, id)).await?;
    let response = response.ok_or_else(|| problem(StatusCode::NOT_FOUND, "No such operation."))?;
    let body: Value = serde_json::from_str(&response.body)?;
    Ok(Json(json!({"operationId": id, "status": response.status, "body": body})))
}

/// Returns the id of the client. Replace this with your own authentication.
fn authenticate(http: &HttpRequest) -> Result<&'static str> {
    match http.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()) {
        Some("Bearer alice-token") => Ok("alice"),
        Some("Bearer bob-token") => Ok("bob"),
        _ => Err(problem(StatusCode::UNAUTHORIZED, "Send a valid bearer token.")),
    }
}
