//! `GET /v1/stock/{sku}`: what is on hand of a SKU, what of it is reserved now, and what is left.

use actix_web::HttpResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::schemas::{self, Shown, decimal_text};
use super::path;
use super::read::{Access, Read, Reader};
use crate::commands::put_stock::stock_path;
use crate::problem::{Code, Links, Problem};
use crate::stock;

/// `GET /v1/stock/{sku}`.
pub static GET: Read = Read {
    path: "/v1/stock/{sku}",
    route: |read| read.to(get),
    name: "stockGet",
    tag: "stock",
    access: Access::Scope("stock:read"),
    summary: "Read the stock of a SKU",
    description: "What is on hand, what of it is reserved, and what is left. A reservation that has expired counts no more.",
    query: &[],
    headers: &[],
    answer: |schemas| schemas.of::<View>(),
    example: || {
        r#"{"sku":"ABC","onHand":"12","reserved":"2.5","available":"9.5","links":{"self":"/v1/stock/ABC"}}"#.to_owned()
    },
    problems: &[Code::SkuNotFound],
};

/// The stock of one SKU.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Stock)]
struct View {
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

const QUANTITY: Shown = || decimal_text("A quantity.");
const LINKS: Shown = || schemas::links(&["self"]);

async fn get(reader: Reader) -> Result<HttpResponse, Problem> {
    let level = reader.find(stock::read, Code::SkuNotFound, "Nobody has said what is on hand of this SKU.").await?;
    let sku = path::param(&reader.request)?;
    Ok(HttpResponse::Ok().json(View {
        on_hand: level.on_hand.to_string(),
        reserved: level.reserved.to_string(),
        available: level.available().to_string(),
        links: Links::default().with("self", stock_path(&sku)),
        sku,
    }))
}
