//! A sale as Odoo has it now, with its lines and deliveries.

use connector::Failure;
use connector::erp::value::{self, quantity, records};
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::json;

use super::books::SaleDocuments;
use super::{Goal, Warning};
use crate::catalogue::Product;
use crate::delivery::PICKING;
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::{SALE, SALE_LINE, Session, gone, linked_id, sale, state};

pub(super) const MOVE: &str = "stock.move";

/// Marks the external id of a line that an edit has added without a `lineId`.
pub(super) const ADDED_LINE: &str = "added";

const SALE_FIELDS: &[&str] = &[
    "invoice_ids",
    "partner_id",
    "partner_invoice_id",
    "pricelist_id",
    "fiscal_position_id",
    "client_order_ref",
];

const LINE_FIELDS: &[&str] = &[
    "name",
    "product_id",
    "product_type",
    "product_uom_id",
    "product_uom_qty",
    "qty_delivered",
    "qty_invoiced",
    "qty_to_invoice",
    "price_unit",
    "discount",
    "tax_ids",
    "price_total",
];

const MOVE_FIELDS: &[&str] = &[
    "sale_line_id",
    "product_id",
    "state",
    "product_uom_qty",
    "quantity",
    "location_usage",
    "location_dest_usage",
    "origin_returned_move_id",
];

pub(super) struct Sale {
    pub(super) id: i64,
    pub(super) record: Json,
    pub(super) lines: Vec<SaleLine>,
    /// Its transfers, without returns.
    pub(super) deliveries: Vec<Delivery>,
    pub(super) books: SaleDocuments,
}

impl Sale {
    pub(super) fn name(&self) -> &str {
        self.record.text("name").unwrap_or_default()
    }

    pub(super) fn is_cancelled(&self) -> bool {
        state(&self.record) == "cancel"
    }

    pub(super) fn is_confirmed(&self) -> bool {
        state(&self.record) == "sale"
    }

    pub(super) fn open_deliveries(&self) -> Vec<&Delivery> {
        self.deliveries
            .iter()
            .filter(|delivery| delivery.is_open())
            .collect()
    }

    pub(super) fn has_parcels(&self) -> bool {
        self.deliveries
            .iter()
            .any(|delivery| state(&delivery.record) == "done")
    }

    /// Whether we have stopped a delivery, and not released its goods since.
    pub(super) fn is_stopped(&self) -> bool {
        self.deliveries
            .iter()
            .any(|delivery| Warning::Stopped.is_on(&delivery.record))
    }
}

pub(super) struct Delivery {
    pub(super) id: i64,
    pub(super) record: Json,
}

impl Delivery {
    pub(super) fn is_open(&self) -> bool {
        is_open(&self.record)
    }

    pub(super) fn note(&self) -> &str {
        self.record.text("note").unwrap_or_default()
    }

    /// Whether a vendor ships it. Its contact is then the vendor.
    pub(super) fn is_drop_shipped(&self) -> bool {
        self.record.text("picking_type_code") == Some("dropship")
    }
}

/// What the external id of a sale's line says about it.
#[derive(PartialEq, Eq)]
pub(super) enum Origin {
    /// It is the order line with this `lineId`.
    Line(String),
    Rounding,
    /// Staff have added it, or its order line has no id, or version 0.1 has exported it.
    Unknown,
}

/// The price of a line of a sale or an invoice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Price {
    pub(super) unit: Decimal,
    /// In percent.
    pub(super) discount: Decimal,
    /// Their ids, sorted.
    pub(crate) taxes: Vec<i64>,
}

impl Price {
    pub(crate) fn of(line: &Json) -> Price {
        let mut taxes = id_list(line, "tax_ids");
        taxes.sort_unstable();
        Price {
            unit: figure(line, "price_unit"),
            discount: figure(line, "discount"),
            taxes,
        }
    }

    pub(crate) fn discounted(&self) -> Decimal {
        self.unit * (Decimal::ONE - self.discount / Decimal::ONE_HUNDRED)
    }
}

pub(super) struct SaleLine {
    pub(super) id: i64,
    pub(super) origin: Origin,
    pub(super) text: String,
    pub(super) product: Product,
    pub(super) qty: Decimal,
    /// What Odoo invoices of it as things stand: the ordered quantity, or the delivered one.
    pub(super) billable: Decimal,
    pub(super) price: Price,
    /// Including tax.
    pub(super) total: Decimal,
    /// `None` for a service.
    pub(super) stock: Option<Stock>,
}

impl SaleLine {
    /// The first line of its text, without the product's code.
    pub(super) fn title(&self) -> &str {
        let first = self.text.lines().next().unwrap_or_default();
        first
            .strip_prefix('[')
            .and_then(|rest| rest.split_once("] "))
            .map_or(first, |(_, name)| name)
    }

    pub(super) fn has_code(&self, code: &str) -> bool {
        self.product.name.starts_with(&format!("[{code}] "))
    }

    /// The returned or dropped goods that Odoo does not charge for, because it invoices by delivery.
    pub(super) fn unbilled(&self) -> Decimal {
        let Some(stock) = self.stock else {
            return Decimal::ZERO;
        };
        let undelivered = self.qty - self.billable - stock.open.unwrap_or_default();
        let for_good = if stock.is_closed {
            undelivered
        } else {
            undelivered.min(stock.shipped - stock.kept)
        };
        for_good.max(Decimal::ZERO)
    }

    pub(super) fn kept(&self) -> Decimal {
        self.stock.map_or(Decimal::ZERO, |stock| stock.kept)
    }
}

/// Where the goods of a line are.
#[derive(Clone, Copy)]
pub(super) struct Stock {
    /// What has left, without replacements.
    pub(super) shipped: Decimal,
    /// What the customer has.
    pub(super) kept: Decimal,
    /// What open deliveries hold, without replacements. Unknown for a kit that has any.
    pub(super) open: Option<Decimal>,
    /// What is announced to come back.
    pub(super) returning: Decimal,
    /// Whether the line has had a delivery, and none is open.
    pub(super) is_closed: bool,
}

impl Stock {
    fn of(line: &Json, moves: &[&Json]) -> Stock {
        let kept = figure(line, "qty_delivered");
        let is_return = |one: &Json| one.text("location_usage") == Some("customer");
        let is_first_trip =
            |one: &Json| !is_return(one) && linked_id(one, "origin_returned_move_id").is_none();
        let is_waiting = |one: &Json| is_first_trip(one) && is_open(one);
        let has_left = |one: &Json| {
            state(one) == "done" && one.text("location_dest_usage") == Some("customer")
        };
        let is_closed = !moves.is_empty() && !moves.iter().any(|one| is_waiting(one));
        // The moves of a kit are those of its components.
        if moves
            .iter()
            .any(|one| linked_id(one, "product_id") != linked_id(line, "product_id"))
        {
            let open = is_closed.then_some(Decimal::ZERO);
            return Stock {
                shipped: kept,
                kept,
                open,
                returning: Decimal::ZERO,
                is_closed,
            };
        }
        let sum = |field: &str, counts: &dyn Fn(&Json) -> bool| -> Decimal {
            moves
                .iter()
                .filter(|one| counts(one))
                .map(|one| figure(one, field))
                .sum()
        };
        Stock {
            shipped: sum("quantity", &|one| is_first_trip(one) && has_left(one)).max(kept),
            kept,
            open: Some(sum("product_uom_qty", &is_waiting)),
            returning: sum("product_uom_qty", &|one| is_return(one) && is_open(one)),
            is_closed,
        }
    }
}

impl Session<'_> {
    /// Reads a sale without its books.
    pub(super) async fn read_sale(&self, id: i64, reference: &str) -> Result<Sale, Failure> {
        let record = self
            .api
            .read(SALE, id, &[sale::FIELDS, SALE_FIELDS].concat())
            .await?
            .ok_or_else(gone)?;
        let lines = self.read_lines(id, reference).await?;
        Ok(Sale {
            id,
            record,
            lines,
            deliveries: self.read_deliveries(id).await?,
            books: SaleDocuments::default(),
        })
    }

    /// Reads the sale again after a change. Its books stay.
    pub(super) async fn refresh(&self, goal: &Goal<'_>, sale: &mut Sale) -> Result<(), Failure> {
        let fresh = self.read_sale(sale.id, &goal.delivery.reference).await?;
        *sale = Sale {
            books: std::mem::take(&mut sale.books),
            ..fresh
        };
        Ok(())
    }

    pub(super) async fn refresh_deliveries(&self, sale: &mut Sale) -> Result<(), Failure> {
        sale.deliveries = self.read_deliveries(sale.id).await?;
        Ok(())
    }

    pub(super) async fn read_deliveries(&self, sale_id: i64) -> Result<Vec<Delivery>, Failure> {
        let domain = json!([
            ["sale_id", "=", sale_id],
            ["location_id.usage", "!=", "customer"]
        ]);
        let rows = self
            .api
            .search(
                PICKING,
                domain,
                &["name", "state", "note", "printed", "picking_type_code"],
            )
            .await?;
        Ok(ids(&rows)
            .into_iter()
            .zip(rows)
            .map(|(id, record)| Delivery { id, record })
            .collect())
    }

    async fn read_lines(&self, sale_id: i64, reference: &str) -> Result<Vec<SaleLine>, Failure> {
        let rows = self
            .api
            .search(SALE_LINE, json!([["order_id", "=", sale_id]]), LINE_FIELDS)
            .await?;
        let line_ids = ids(&rows);
        let names = self.names_of(SALE_LINE, &line_ids).await?;
        // Without the moves that put picked goods back on the shelf.
        let domain = json!([
            ["sale_line_id", "in", line_ids],
            "|",
            ["location_id.usage", "!=", "internal"],
            ["location_final_id", "not any", [["usage", "=", "internal"]]],
        ]);
        let moves = self.api.search(MOVE, domain, MOVE_FIELDS).await?;
        let line = |row: &Json| {
            let id = value::id(row, &["id"])?;
            let name = names.text(&id.to_string()).unwrap_or_default();
            let is_added = ExternalId::part_after(name, &[self.tenant, ADDED_LINE]).is_some();
            let origin = match ExternalId::part_after(name, &[self.tenant, "line", reference]) {
                Some(line_id) => Origin::Line(line_id),
                None if ExternalId::is_of_tenant(name, self.tenant) && !is_added => {
                    Origin::Rounding
                }
                None => Origin::Unknown,
            };
            let moves: Vec<&Json> = moves
                .iter()
                .filter(|one| linked_id(one, "sale_line_id") == Some(id))
                .collect();
            Some(SaleLine {
                id,
                origin,
                text: row.text("name").unwrap_or_default().to_owned(),
                // Sections, notes and down payments have no product.
                product: Product::new(linked_id(row, "product_id")?, row, "product_uom_id"),
                qty: figure(row, "product_uom_qty"),
                billable: figure(row, "qty_invoiced") + figure(row, "qty_to_invoice"),
                price: Price::of(row),
                total: figure(row, "price_total"),
                stock: (row.text("product_type") == Some("consu")).then(|| Stock::of(row, &moves)),
            })
        };
        Ok(rows.iter().filter_map(line).collect())
    }
}

pub(crate) fn is_open(record: &Json) -> bool {
    !["done", "cancel"].contains(&state(record))
}

/// A quantity or an amount. Odoo's numeric fields are never empty.
pub(crate) fn figure(record: &Json, field: &str) -> Decimal {
    quantity(record, field).unwrap_or_default().normalize()
}

/// The ids in a one2many or many2many field.
pub(crate) fn id_list(record: &Json, field: &str) -> Vec<i64> {
    records(record, field)
        .iter()
        .filter_map(|id| value::id(id, &[]))
        .collect()
}
