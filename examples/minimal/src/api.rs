//! The handlers. A command wraps its writes in [`idempotency::run`], and is otherwise ordinary.

use std::future::{Ready, ready};

use actix_web::dev::Payload;
use actix_web::http::{StatusCode, header};
use actix_web::web::{self, Data, Json, JsonConfig, Path, PathConfig, ServiceConfig};
use actix_web::{FromRequest, HttpRequest, HttpResponse, ResponseError, Result, get, post};
use diesel::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::db::{self, Pool};
use crate::dialect::Db;
use crate::idempotency::{self, Outcome, Request, Response, internal_error, problem};

diesel::table! {
    orders (id) {
        id -> BigInt,
        client_id -> Text,
        sku -> Text,
        quantity -> Integer,
        status -> Text,
    }
}

diesel::table! {
    stock (sku) {
        sku -> Text,
        available -> Integer,
    }
}

/// Adds the routes, and gives the framework's own errors the format of all others.
pub fn configure(config: &mut ServiceConfig) {
    let no_route = |http: &HttpRequest| {
        problem(
            StatusCode::NOT_FOUND,
            &format!("No route matches {} {}.", http.method(), http.path()),
        )
    };
    config
        .service((create_order, cancel_order, get_order, get_operation))
        .app_data(
            JsonConfig::default()
                .error_handler(|error, _| problem(error.status_code(), &error.to_string())),
        )
        .app_data(PathConfig::default().error_handler(move |_, http| no_route(http)))
        .default_service(web::to(move |http: HttpRequest| {
            ready(HttpResponse::from(no_route(&http)))
        }));
}

/// Unknown fields are rejected, because the fingerprint would not cover them.
#[derive(Deserialize, Serialize, Insertable)]
#[serde(deny_unknown_fields)]
#[diesel(table_name = orders)]
struct NewOrder {
    sku: String,
    quantity: i32,
}

#[derive(Serialize, Queryable)]
#[serde(rename_all = "camelCase")]
struct OrderStatus {
    status: String,
    order_id: i64,
}

#[post("/v1/orders")]
async fn create_order(
    client: Client,
    pool: Data<Pool>,
    http: HttpRequest,
    Json(order): Json<NewOrder>,
) -> Result<Outcome> {
    // Validate first: a rejection here leaves the key free.
    if order.sku.is_empty() || order.sku.contains(char::is_control) || order.quantity < 1 {
        return Err(problem(
            StatusCode::BAD_REQUEST,
            "An order needs a printable sku and a quantity of at least 1.",
        ));
    }
    let request = Request::new(&http, client.id, &order)?;
    db::run(pool, move |db| {
        idempotency::run(db, &request, |db| {
            let created: OrderStatus = diesel::insert_into(orders::table)
                .values((orders::client_id.eq(client.id), &order))
                .returning((orders::status, orders::id))
                .get_result(db)?;
            if add_stock(db, &order.sku, -order.quantity)?.is_some_and(|available| available < 0) {
                // `run` undoes both writes and stores the rejection, so a retry cannot reverse it.
                return Ok(Response::problem(
                    StatusCode::UNPROCESSABLE_ENTITY,
                    "Not enough stock.",
                ));
            }
            let location = format!("/v1/orders/{}", created.order_id);
            Response::json(StatusCode::CREATED, Some(location), &created)
        })
    })
    .await
}

#[post("/v1/orders/{id}/cancel")]
async fn cancel_order(
    client: Client,
    pool: Data<Pool>,
    http: HttpRequest,
    id: Path<i64>,
) -> Result<Outcome> {
    let request = Request::new(&http, client.id, &())?;
    db::run(pool, move |db| {
        idempotency::run(db, &request, |db| {
            let order = orders::table
                .find(*id)
                .filter(orders::client_id.eq(client.id));
            let cancelled: Option<(String, i32)> =
                diesel::update(order.filter(orders::status.eq("accepted")))
                    .set(orders::status.eq("cancelled"))
                    .returning((orders::sku, orders::quantity))
                    .get_result(db)
                    .optional()?;
            if let Some((sku, quantity)) = cancelled {
                add_stock(db, &sku, quantity)?;
            }
            match find_order(db, &client, *id)? {
                Some(order) => Response::json(StatusCode::OK, None, &order),
                None => Ok(Response::problem(StatusCode::NOT_FOUND, "No such order.")),
            }
        })
    })
    .await
}

/// Shows the current state. A replay shows the state when the command ran.
#[get("/v1/orders/{id}")]
async fn get_order(client: Client, pool: Data<Pool>, id: Path<i64>) -> Result<Json<OrderStatus>> {
    let order = db::run(pool, move |db| find_order(db, &client, *id)).await?;
    order
        .map(Json)
        .ok_or_else(|| problem(StatusCode::NOT_FOUND, "No such order."))
}

#[derive(Serialize)]
struct Operation {
    #[serde(rename = "operationId")]
    id: i64,
    status: i32,
    body: Box<RawValue>,
}

/// Shows what a command returned, by the id in its `Operation-Id` header.
#[get("/v1/operations/{id}")]
async fn get_operation(client: Client, pool: Data<Pool>, id: Path<i64>) -> Result<Json<Operation>> {
    let id = id.into_inner();
    let response = db::run(pool, move |db| idempotency::find(db, client.id, id)).await?;
    let response = response.ok_or_else(|| problem(StatusCode::NOT_FOUND, "No such operation."))?;
    let body = RawValue::from_string(response.body).map_err(internal_error)?;
    Ok(Json(Operation {
        id,
        status: response.status,
        body,
    }))
}

fn find_order(db: &mut Db, client: &Client, id: i64) -> QueryResult<Option<OrderStatus>> {
    let order = orders::table
        .find(id)
        .filter(orders::client_id.eq(client.id));
    order
        .select((orders::status, orders::id))
        .first(db)
        .optional()
}

/// Returns what is available afterwards, or `None` if the SKU's stock is not tracked.
fn add_stock(db: &mut Db, sku: &str, quantity: i32) -> QueryResult<Option<i32>> {
    diesel::update(stock::table.find(sku))
        .set(stock::available.eq(stock::available + quantity))
        .returning(stock::available)
        .get_result(db)
        .optional()
}

/// The authenticated caller. As a handler's first parameter, it is checked before the body.
struct Client {
    id: &'static str,
}

impl FromRequest for Client {
    type Error = actix_web::Error;
    type Future = Ready<Result<Self>>;

    /// Replace this with your own authentication.
    fn from_request(http: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(
            match http
                .headers()
                .get(header::AUTHORIZATION)
                .and_then(|value| value.to_str().ok())
            {
                Some("Bearer alice-token") => Ok(Self { id: "alice" }),
                Some("Bearer bob-token") => Ok(Self { id: "bob" }),
                _ => Err(problem(
                    StatusCode::UNAUTHORIZED,
                    "Send a valid bearer token.",
                )),
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_response_keeps_its_field_order_and_numbers() {
        #[derive(Serialize)]
        struct Tax {
            rate: f32,
            cents: u32,
        }
        let response = Response::json(
            StatusCode::OK,
            None,
            &Tax {
                rate: 0.19,
                cents: 190,
            },
        );
        assert_eq!(
            response.expect("it is JSON").body,
            r#"{"rate":0.19,"cents":190}"#
        );
    }
}
