//! The units and kits of an ERP that the service reads, in the table `stock_products`.
//!
//! The row of a SKU has that product and its components at any depth. So the rows of a few SKUs are
//! enough to count their goods as the stock sync does with the ERP's whole [`Stock`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use connector::erp::mapping::{Mappings, Source};
use connector::stock::{Stock, StockedProduct};
use diesel::prelude::*;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::{MAX_NAMED, MAX_SKU, lock, touch};
use crate::db::schema::{stock_products, stock_syncs};
use crate::db::{self, Db, DbError};
use crate::id::TenantId;
use crate::{locked_on_db, on_db};

/// What the ERP has for one SKU.
pub(super) struct Product {
    /// The ERP's code, which differs from the SKU if that is mapped.
    pub code: String,
    /// The product and its components.
    pub stock: Stock,
    /// Whether an order or a reservation of another SKU can take these goods. That is so for a kit,
    /// a component and the target of a mapping.
    pub is_shared: bool,
}

/// A [`StockedProduct`] with its numbers as text, so that JSON keeps them exact.
#[derive(Serialize, Deserialize)]
struct Stored {
    code: Option<String>,
    quantity: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_uncounted: bool,
    unit_sizes: BTreeMap<String, String>,
    components: Vec<(i64, String)>,
}

impl Stored {
    fn of(product: &StockedProduct) -> Stored {
        let sizes = product.unit_sizes.iter();
        let components = product.components.iter();
        Stored {
            code: product.code.clone(),
            quantity: product.quantity.as_ref().map(Decimal::to_string),
            is_uncounted: product.is_uncounted,
            unit_sizes: sizes
                .map(|(unit, size)| (unit.clone(), size.to_string()))
                .collect(),
            components: components.map(|(id, qty)| (*id, qty.to_string())).collect(),
        }
    }

    fn read(self) -> Result<StockedProduct, rust_decimal::Error> {
        let mut unit_sizes = HashMap::new();
        for (unit, size) in self.unit_sizes {
            unit_sizes.insert(unit, size.parse()?);
        }
        let mut components = Vec::new();
        for (id, qty) in self.components {
            components.push((id, qty.parse()?));
        }

        Ok(StockedProduct {
            code: self.code,
            quantity: self.quantity.as_deref().map(str::parse).transpose()?,
            is_uncounted: self.is_uncounted,
            unit_sizes: Arc::new(unit_sizes),
            components,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable, Insertable, AsChangeset)]
#[diesel(table_name = stock_products)]
struct Row {
    code: String,
    products: String,
    is_shared: bool,
}

impl Row {
    fn new(code: &str, stock: &Stock, is_shared: bool) -> Row {
        let stored = stock.0.iter().map(|(id, one)| (*id, Stored::of(one)));
        let stored: BTreeMap<i64, Stored> = stored.collect();
        Row {
            code: code.to_owned(),
            products: serde_json::to_string(&stored).expect("every key is a number or a text"),
            is_shared,
        }
    }

    fn read(&self) -> Option<Product> {
        let stored: BTreeMap<i64, Stored> = serde_json::from_str(&self.products).ok()?;
        let mut stock = Stock::default();
        for (id, product) in stored {
            stock.0.insert(id, product.read().ok()?);
        }
        Some(Product {
            code: self.code.clone(),
            stock,
            is_shared: self.is_shared,
        })
    }
}

/// The SKUs under which shops order the ERP's products.
pub(super) struct Skus<'a> {
    mappings: &'a Mappings,
    /// The mapped SKUs of each code.
    mapped: BTreeMap<&'a str, Vec<String>>,
}

impl<'a> Skus<'a> {
    pub(super) fn new(mappings: &'a Mappings) -> Skus<'a> {
        let mut mapped = BTreeMap::<&str, Vec<String>>::new();
        for (source, code) in mappings.all() {
            let skus = mapped.entry(code).or_default();
            if let Source::Sku(sku) = source {
                skus.push(sku);
            }
        }
        Skus { mappings, mapped }
    }

    /// The SKUs that are mapped to a code, and the code itself unless it's mapped.
    pub(super) fn of(&self, code: &str) -> Vec<String> {
        let mut skus = self.mapped.get(code).cloned().unwrap_or_default();
        if self.mappings.get(&Source::Sku(code.to_owned())).is_none() {
            skus.push(code.to_owned());
        }
        skus.retain(|sku| sku.chars().count() <= MAX_SKU);
        skus
    }
}

/// A row to write or to delete.
#[derive(Clone, Debug)]
pub struct Change {
    sku: String,
    row: Option<Row>,
}

/// What makes the table describe this stock, ordered by SKU.
pub fn changes(
    db: &mut Db,
    tenant_id: &TenantId,
    stock: &Stock,
    mappings: &Mappings,
) -> Result<Vec<Change>, DbError> {
    let known: Vec<(String, Row)> = on_db!(db, |conn| stock_products::table
        .filter(stock_products::tenant_id.eq(tenant_id))
        .select((stock_products::sku, Row::as_select()))
        .load(conn))?;
    let mut known: HashMap<String, Row> = known.into_iter().collect();

    let components = stock.0.values().flat_map(|kit| &kit.components);
    let components: BTreeSet<i64> = components.map(|(id, _)| *id).collect();
    let skus = Skus::new(mappings);

    let mut changes = Vec::new();
    for (code, own) in stock.by_code() {
        let is_linked = own.0.keys().any(|id| components.contains(id));
        let is_shared = is_linked || skus.mapped.contains_key(code);
        for sku in skus.of(code) {
            let row = Some(Row::new(code, &own, is_shared));
            if known.remove(&sku) != row {
                changes.push(Change { sku, row });
            }
        }
    }
    changes.extend(known.into_keys().map(|sku| Change { sku, row: None }));
    changes.sort_by(|one, other| one.sku.cmp(&other.sku));
    Ok(changes)
}

/// Stores changes that were read at `read_at` in one transaction, and marks their SKUs as changed.
/// A SKU with a newer figure keeps its product.
pub fn record(
    db: &mut Db,
    tenant_id: &TenantId,
    changes: &[Change],
    read_at: db::Timestamp,
) -> Result<(), DbError> {
    db.transaction(db::LOCK_WAIT, |db| {
        let skus: Vec<&str> = changes.iter().map(|change| change.sku.as_str()).collect();
        let figures = lock(db, tenant_id, &skus)?.into_iter();
        let newer = figures.filter(|figure| figure.read_at > Some(read_at));
        let newer: BTreeSet<String> = newer.map(|figure| figure.sku).collect();

        for Change { sku, row } in changes.iter().filter(|one| !newer.contains(&one.sku)) {
            let key = (
                stock_products::tenant_id.eq(tenant_id),
                stock_products::sku.eq(sku),
            );
            on_db!(&mut *db, |conn| match row {
                Some(row) => diesel::insert_into(stock_products::table)
                    .values((key, row))
                    .on_conflict((stock_products::tenant_id, stock_products::sku))
                    .do_update()
                    .set(row)
                    .execute(conn),
                None => diesel::delete(stock_products::table.find((tenant_id, sku))).execute(conn),
            })?;
        }

        let now = db.now()?;
        touch(db, tenant_id, &skus, now)
    })
}

/// The products that the ERP has under these SKUs.
pub(super) fn load(
    db: &mut Db,
    tenant_id: &TenantId,
    skus: &[&str],
) -> Result<BTreeMap<String, Product>, DbError> {
    let mut products = BTreeMap::new();
    for named in skus.chunks(MAX_NAMED) {
        let rows: Vec<(String, Row)> = on_db!(&mut *db, |conn| stock_products::table
            .filter(stock_products::tenant_id.eq(tenant_id))
            .filter(stock_products::sku.eq_any(named))
            .select((stock_products::sku, Row::as_select()))
            .load(conn))?;
        for (sku, row) in rows {
            let unreadable = || DbError::Bug(format!("the stored product {sku} cannot be read"));
            let product = row.read().ok_or_else(unreadable)?;
            products.insert(sku, product);
        }
    }
    Ok(products)
}

/// The SKUs whose goods are shared.
pub(super) fn shared_skus(db: &mut Db, tenant_id: &TenantId) -> Result<Vec<String>, DbError> {
    Ok(on_db!(db, |conn| stock_products::table
        .filter(stock_products::tenant_id.eq(tenant_id))
        .filter(stock_products::is_shared)
        .select(stock_products::sku)
        .load(conn))?)
}

/// Waits for the tenant's other reservations of shared goods. The SKUs' own rows aren't enough to
/// lock, because two kits can share a component that has no SKU. Lock those rows first.
pub(super) fn lock_shared(db: &mut Db, tenant_id: &TenantId) -> Result<(), DbError> {
    let syncs = stock_syncs::table
        .filter(stock_syncs::tenant_id.eq(tenant_id))
        .order(stock_syncs::channel)
        .select(stock_syncs::channel);
    locked_on_db!(db, syncs, |conn, rows| rows.load::<String>(conn))?;
    Ok(())
}
