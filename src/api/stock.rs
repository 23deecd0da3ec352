//! Stock levels: set, read and list.

use actix_web::HttpResponse;
use actix_web::web::Data;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::annotations::errors::error_responses;
use super::annotations::examples::command_result;
use super::annotations::headers::IdempotencyHeaders;
use super::annotations::schemas::{self, SchemaFn, command_schemas, decimal_text};
use super::http::error::ApiError;
use super::http::idempotent::{CommandResponse, Idempotent};
use super::http::page::{self, Parameter, Query, Values, query_parameters};
use super::http::reader::Reader;
use super::state::AppState;
use crate::access::api_key::Scope;
use crate::commands::put_stock::{PutStock, stock_path};
use crate::commands::put_stock_levels::PutStockLevels;
use crate::db::{self, Cursor};
use crate::problem::{Code, Links};
use crate::stock::{self, Level};

/// Set a SKU's stock level
///
/// Sets the on-hand quantity of a SKU. A SKU can be 1 to 255 Unicode characters long.
///
/// If the quantity comes from an ERP, include `asOf`. Without `asOf`, the service rejects an
/// on-hand quantity that's lower than the reserved quantity.
#[utoipa::path(
    put,
    path = "/v1/stock/{sku}",
    operation_id = "stockPut",
    tag = "ERP",
    params(
        ("sku" = String, Path, description = "The SKU, percent-encoded.", max_length = 255, example = "ABC"),
        IdempotencyHeaders,
    ),
    request_body(
        content = PutStock,
        examples(
            ("1-pieces" = (summary = "Units", value = json!({"onHand": 12}))),
            ("2-weight" = (summary = "Weight", value = json!({"onHand": "1.5"}))),
            ("3-erp" = (summary = "Stock level from an ERP", value = json!({"onHand": 7, "asOf": "2026-03-02T08:15:31Z"}))),
        ),
    ),
    responses(
        (status = 201, description = "SKU created.", body = StockUpdated, example = result_example),
        (status = 200, description = "On-hand quantity replaced.", body = StockUpdated, example = result_example),
        PutStockErrors,
    ),
    security(("apiKey" = ["stock:write"])),
)]
pub(crate) async fn put_stock(
    app: Data<AppState>,
    request: Idempotent<PutStock>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Set stock levels in bulk
///
/// Sets up to 1,000 SKUs in one transaction, following the same rules as `PUT /v1/stock/{sku}`. If
/// any item is rejected, nothing changes and `details` identifies the item. SKUs that you don't
/// list are unaffected.
#[utoipa::path(
    put,
    path = "/v1/stock",
    operation_id = "stockPutLevels",
    tag = "ERP",
    params(IdempotencyHeaders),
    request_body(
        content = PutStockLevels,
        example = json!({"items": [
            {"sku": "MUG", "onHand": 7, "asOf": "2026-03-02T08:15:31Z"},
            {"sku": "TEA", "onHand": "1.5", "asOf": "2026-03-02T08:15:31Z"},
        ]}),
    ),
    responses(
        (status = 200, description = "All quantities stored.", body = StockLevelsUpdated, example = levels_result_example),
        PutStockErrors,
    ),
    security(("apiKey" = ["stock:write"])),
)]
pub(crate) async fn put_stock_levels(
    app: Data<AppState>,
    request: Idempotent<PutStockLevels>,
) -> Result<CommandResponse, ApiError> {
    request.submit(&app).await
}

/// Get a SKU's stock level
///
/// Returns the quantity in the warehouse (`onHand`), the quantity in active reservations
/// (`reserved`) and the quantity that you can still sell or reserve (`available`). If the stock
/// level came from an ERP, the response also includes `pending`, `asOf` and `computedAt`.
#[utoipa::path(
    get,
    path = "/v1/stock/{sku}",
    operation_id = "stockGet",
    tag = "shop: stock",
    params(("sku" = String, Path, description = "The SKU, percent-encoded.", max_length = 255, example = "ABC")),
    responses((status = 200, description = "The stock level.", body = StockView, example = stock_example), GetStockErrors),
    security(("apiKey" = ["stock:read"])),
)]
pub(crate) async fn get_stock(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::StockRead)?;
    let level = reader
        .find(
            stock::read,
            Code::SkuNotFound,
            "No stock has been set for this SKU.",
        )
        .await?;
    Ok(HttpResponse::Ok().json(StockView::from(level)))
}

/// List stock levels
///
/// Returns stock levels sorted by SKU, in byte order. To poll for changes, use `changedSince`.
#[utoipa::path(
    get,
    path = "/v1/stock",
    operation_id = "stockList",
    tag = "shop: stock",
    params(StockFilters),
    responses((status = 200, description = "A page of stock levels.", body = StockPage, example = page_example), ListStockErrors),
    security(("apiKey" = ["stock:read"])),
)]
pub(crate) async fn list_stock(reader: Reader) -> Result<HttpResponse, ApiError> {
    reader.require(Scope::StockRead)?;
    let mut query = Query::parse(&reader.request, StockFilters::ALL);
    let after = query
        .cursor()
        .map_or(Some(String::new()), |cursor| sku_of(&cursor));
    if after.is_none() {
        query.reject(
            page::CURSOR.name,
            "NotACursor",
            "Use the previous page's nextCursor, unchanged.",
        );
    }
    let query = query.validate()?;
    let after = after.unwrap_or_default();
    let since = query.timestamp("changedSince");
    let limit = query.limit();
    let mut levels = reader
        .query(move |db, tenant_id| stock::list(db, tenant_id, since, &after, limit + 1))
        .await?;
    let next_cursor = query.truncate(&mut levels, cursor_of);
    Ok(HttpResponse::Ok().json(StockPage {
        stock: levels.into_iter().map(StockView::from).collect(),
        next_cursor,
    }))
}

/// The id in a cursor must be ASCII, and this list is not ordered by time.
fn cursor_of(level: &Level) -> Cursor {
    Cursor {
        created_at: db::Timestamp::default(),
        id: hex::encode(&level.sku),
    }
}

fn sku_of(cursor: &Cursor) -> Option<String> {
    String::from_utf8(hex::decode(&cursor.id).ok()?)
        .ok()
        .filter(|sku| !sku.contains('\0'))
}

query_parameters! {
    StockFilters = [
        page::LIMIT,
        page::CURSOR,
        Parameter {
            name: "changedSince",
            doc: "Only SKUs whose stock level, orders or reservations changed at or after this \
                  time, and those that may share goods with them. When polling, set this to one \
                  minute before your previous poll started, because a change becomes visible only \
                  once it commits.",
            values: Values::Timestamp,
        },
    ]
}

command_schemas! {
    PutStock => StockUpdated("sku");
    PutStockLevels => StockLevelsUpdated("resource");
}

error_responses! {
    PutStockErrors = Command + [StockBelowReserved];
    GetStockErrors = Read + [Forbidden, MalformedRequest, InvalidParameter, SkuNotFound];
    ListStockErrors = Read + [Forbidden, InvalidParameter];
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
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = PENDING)]
    pending: Option<String>,
    #[schema(schema_with = QUANTITY)]
    available: String,
    /// When `onHand` was read from the ERP. Absent if it didn't come from an ERP.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    as_of: Option<String>,
    /// When `reserved`, `pending` and `available` were computed. Present only if `asOf` is present.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    computed_at: Option<String>,
    #[schema(schema_with = LINKS)]
    links: Links,
}

impl From<Level> for StockView {
    fn from(level: Level) -> StockView {
        StockView {
            on_hand: level.on_hand.to_string(),
            reserved: level.reserved.to_string(),
            pending: level.read_at.map(|_| level.pending.to_string()),
            available: level.available().to_string(),
            as_of: level.read_at.map(db::rfc3339),
            computed_at: level.read_at.map(|_| db::rfc3339(level.computed_at)),
            links: Links::default().with("self", stock_path(&level.sku)),
            sku: level.sku,
        }
    }
}

/// A page of stock levels.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct StockPage {
    /// The stock levels.
    stock: Vec<StockView>,
    /// The cursor for the next page, or `null` if this is the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

const QUANTITY: SchemaFn = || decimal_text("A quantity, as a decimal string.");
const PENDING: SchemaFn = || {
    decimal_text(
        "The quantity in orders that the ERP's stock level doesn't reflect yet. Present only if \
         `asOf` is present.",
    )
};
const LINKS: SchemaFn = || schemas::links(&["self"]);

const EXAMPLE_SKU: &str = "ABC";

fn result_example() -> Value {
    command_result("stored", "sku", EXAMPLE_SKU, &stock_path(EXAMPLE_SKU))
}

fn levels_result_example() -> Value {
    command_result("stored", "resource", "stock", "/v1/stock")
}

fn stock_example() -> Value {
    json!({
        "sku": EXAMPLE_SKU,
        "onHand": "12",
        "reserved": "2.5",
        "pending": "1",
        "available": "8.5",
        "asOf": "2026-03-02T08:15:31.000Z",
        "computedAt": "2026-03-02T08:16:02.000Z",
        "links": { "self": stock_path(EXAMPLE_SKU) },
    })
}

fn page_example() -> Value {
    json!({ "stock": [stock_example()], "nextCursor": null })
}
