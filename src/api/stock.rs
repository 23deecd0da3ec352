//! Stock levels: set and read.

use actix_web::HttpResponse;
use actix_web::web::Data;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::command_result;
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{self, SchemaFn, command_schemas, decimal_text};
use super::error::ApiError;
use super::idempotent::{CommandResponse, Idempotent};
use super::path;
use super::reader::Reader;
use super::state::AppState;
use crate::commands::put_stock::{PutStock, stock_path};
use crate::problem::{Code, Links};
use crate::store::stock;

/// Set the stock of a SKU
///
/// Replaces the on-hand quantity, which cannot be less than the reserved quantity. A SKU has 1 to
/// 255 Unicode characters.
#[utoipa::path(
    put,
    path = "/v1/stock/{sku}",
    operation_id = "stockPut",
    tag = "stock",
    params(
        ("sku" = String, Path, description = "The SKU, percent-encoded.", max_length = 255, example = "ABC"),
        IdempotencyHeaders,
    ),
    request_body(
        content = PutStock,
        examples(
            ("1-pieces" = (summary = "Pieces", value = json!({"onHand": 12}))),
            ("2-weight" = (summary = "Weight", value = json!({"onHand": "1.5"}))),
        ),
    ),
    responses(
        (status = 201, description = "SKU created.", body = StockPutDone, example = result_example),
        (status = 200, description = "On-hand quantity replaced.", body = StockPutDone, example = result_example),
        PutStockErrors,
    ),
    security(("apiKey" = ["stock:write"])),
)]
pub async fn put_stock(app: Data<AppState>, request: Idempotent<PutStock>) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get the stock of a SKU
///
/// Returns the on-hand, reserved and available quantities. Expired reservations do not count.
#[utoipa::path(
    get,
    path = "/v1/stock/{sku}",
    operation_id = "stockGet",
    tag = "stock",
    params(("sku" = String, Path, description = "The SKU, percent-encoded.", max_length = 255, example = "ABC")),
    responses((status = 200, description = "The stock level.", body = StockView, example = stock_example), GetStockErrors),
    security(("apiKey" = ["stock:read"])),
)]
pub async fn get_stock(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require("stock:read")?;
    let level = reader.find(stock::read, Code::SkuNotFound, "No stock has been set for this SKU.").await?;
    let sku = path::param(&reader.request)?;
    Ok(HttpResponse::Ok().json(StockView {
        on_hand: level.on_hand.to_string(),
        reserved: level.reserved.to_string(),
        available: level.available().to_string(),
        links: Links::default().with("self", stock_path(&sku)),
        sku,
    }))
}

command_schemas! {
    PutStock => StockPutDone("sku");
}

error_responses! {
    PutStockErrors = Command + [StockBelowReserved];
    GetStockErrors = Read + [Forbidden, MalformedRequest, SkuNotFound];
}

/// The stock level of one SKU.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Stock)]
struct StockView {
    /// The stock keeping unit.
    sku: String,
    #[schema(schema_with = QUANTITY)]
    on_hand: String,
    #[schema(schema_with = QUANTITY)]
    reserved: String,
    #[schema(schema_with = QUANTITY)]
    available: String,
    #[schema(schema_with = LINKS)]
    links: Links,
}

const QUANTITY: SchemaFn = || decimal_text("A quantity.");
const LINKS: SchemaFn = || schemas::links(&["self"]);

const EXAMPLE_SKU: &str = "ABC";

fn result_example() -> Value {
    command_result("stored", "sku", EXAMPLE_SKU, &stock_path(EXAMPLE_SKU))
}

fn stock_example() -> Value {
    json!({
        "sku": EXAMPLE_SKU,
        "onHand": "12",
        "reserved": "2.5",
        "available": "9.5",
        "links": { "self": stock_path(EXAMPLE_SKU) },
    })
}
