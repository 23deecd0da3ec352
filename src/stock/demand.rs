//! What reservations and pending orders take from the stock of some SKUs.
//!
//! A SKU that has [a product](super::products) in the ERP is counted in the pieces that a shop
//! sells, and loses whatever takes its goods: a line in another unit, a kit, a component or a mapped
//! SKU. Any other SKU loses only the lines that name it.

use std::collections::{BTreeMap, BTreeSet};

use connector::erp::mapping::Mappings;
use connector::stock::{Claim, Figure, PIECE, Stock, Taken, claims_of};
use rust_decimal::Decimal;

use super::products::{self, Product};
use super::{Level, MAX_NAMED, Quantity, Row, pending, reserved};
use crate::connections::connection;
use crate::db::{self, Db, DbError};
use crate::id::{OrderId, TenantId};

/// The ERP's products of those rows that hold its figure, by SKU.
pub(super) struct Products(BTreeMap<String, Product>);

impl Products {
    pub(super) fn of(db: &mut Db, tenant_id: &TenantId, rows: &[Row]) -> Result<Products, DbError> {
        let figures = rows.iter().filter(|row| row.read_at.is_some());
        let skus: Vec<&str> = figures.map(|row| row.sku.as_str()).collect();

        let mut found = products::load(db, tenant_id, &skus)?;
        found.retain(|_, product| pieces(&product.stock, &product.code).is_some());
        Ok(Products(found))
    }

    /// Whether another SKU can take the goods of this one.
    pub(super) fn is_shared(&self, sku: &str) -> bool {
        self.0.get(sku).is_some_and(|product| product.is_shared)
    }

    /// Whether another SKU can take the goods of any of them.
    pub(super) fn are_shared(&self) -> bool {
        self.0.values().any(|product| product.is_shared)
    }
}

/// The reservations and the pending orders at one time.
pub(super) struct Demand {
    products: Products,
    /// Those products, and the claimed ones that may take their goods.
    catalogue: Stock,
    reserved_goods: Taken,
    pending_goods: Taken,
    reserved_by_sku: BTreeMap<String, Quantity>,
    pending_by_sku: BTreeMap<String, Quantity>,
    now: db::Timestamp,
}

impl Demand {
    /// The demand for these rows and their products. The order `except` does not count as pending.
    pub(super) fn load(
        db: &mut Db,
        tenant_id: &TenantId,
        rows: &[Row],
        products: Products,
        now: db::Timestamp,
        except: Option<&OrderId>,
    ) -> Result<Demand, DbError> {
        let oldest = |has_product: bool| {
            let rows = rows.iter();
            rows.filter(|row| products.0.contains_key(&row.sku) == has_product)
                .filter_map(|row| row.read_at)
                .min()
        };

        let is_shared = products.are_shared();
        let mut shared_skus = Vec::new();
        if is_shared {
            shared_skus = products::shared_skus(db, tenant_id)?;
        }

        // Expired lines stay in the index, so only a query that names its SKUs skips them.
        let skus = rows.iter().map(|row| &row.sku).chain(&shared_skus);
        let skus: Vec<&str> = skus.map(String::as_str).collect();
        let mut reserved_by_sku = BTreeMap::new();
        for named in skus.chunks(MAX_NAMED) {
            reserved_by_sku.extend(reserved(db, tenant_id, Some(named), now)?);
        }
        let pending_by_sku = match oldest(false) {
            Some(since) => pending::sums(db, tenant_id, since, except)?,
            None => BTreeMap::new(),
        };

        let (mut held, mut ordered) = (Vec::new(), Vec::new());
        if let Some(since) = oldest(true) {
            let mappings = connection::erp_mappings(db, tenant_id)?;
            held = reservation_claims(&reserved_by_sku, &mappings);
            let matters = |sku: Option<&str>| {
                is_shared || sku.is_some_and(|sku| products.0.contains_key(sku))
            };
            let orders = pending::orders(db, tenant_id, since, except, matters)?;
            ordered = claims_of(&orders, &mappings);
        }

        let mut claimed = BTreeMap::new();
        if is_shared {
            let codes = held.iter().chain(&ordered).map(|claim| claim.code.as_str());
            let codes: BTreeSet<&str> = codes.collect();
            claimed = products::load(db, tenant_id, &Vec::from_iter(codes))?;
        }
        let known = products.0.values().chain(claimed.values());
        let catalogue = Stock(known.flat_map(|one| one.stock.0.clone()).collect());

        Ok(Demand {
            reserved_goods: catalogue.taken_by(&held),
            pending_goods: catalogue.taken_by(&ordered),
            products,
            catalogue,
            reserved_by_sku,
            pending_by_sku,
            now,
        })
    }

    /// Counts a further reservation against the SKUs that share its goods.
    pub(super) fn reserve(&mut self, sku: &str, qty: Quantity) {
        let Some(product) = self.products.0.get(sku).filter(|one| one.is_shared) else {
            return;
        };

        let claim = claim_of_pieces(&product.code, qty);
        for (id, taken) in self.catalogue.taken_by(&[claim]) {
            let sum = self.reserved_goods.entry(id).or_default();
            *sum = sum.saturating_add(taken);
        }
    }

    /// The level of one of the rows.
    pub(super) fn level(&self, row: &Row) -> Level {
        let sum =
            |sums: &BTreeMap<String, Quantity>| *sums.get(&row.sku).unwrap_or(&Quantity::ZERO);
        let mut reserved = sum(&self.reserved_by_sku);
        let mut pending = row
            .read_at
            .map_or(Quantity::ZERO, |_| sum(&self.pending_by_sku));

        if let Some(product) = self.products.0.get(&row.sku) {
            let mut stock = product.stock.clone();
            let mut lost_to = |taken: &Taken| {
                let before = pieces(&stock, &product.code).unwrap_or_default();
                stock.remove(taken);
                let after = pieces(&stock, &product.code).unwrap_or_default();
                Quantity::from(before.saturating_sub(after))
            };
            // A SKU's own reservations count even if they take no goods that the ERP tracks.
            reserved = reserved.max(lost_to(&self.reserved_goods));
            pending = lost_to(&self.pending_goods);
        }

        Level {
            sku: row.sku.clone(),
            on_hand: Quantity(row.on_hand),
            reserved,
            pending,
            read_at: row.read_at,
            computed_at: self.now,
        }
    }
}

/// The goods of these reserved quantities, under the ERP's product codes.
pub(super) fn reservation_claims(
    reserved: &BTreeMap<String, Quantity>,
    mappings: &Mappings,
) -> Vec<Claim> {
    let claim = |(sku, qty): (&String, &Quantity)| {
        claim_of_pieces(mappings.code_of(Some(sku), None).unwrap_or(sku), *qty)
    };
    reserved.iter().map(claim).collect()
}

fn claim_of_pieces(code: &str, qty: Quantity) -> Claim {
    Claim {
        code: code.to_owned(),
        qty: qty.into(),
        unit: PIECE.to_owned(),
        part_of: Vec::new(),
    }
}

/// `None` if the ERP has no figure for the code.
fn pieces(stock: &Stock, code: &str) -> Option<Decimal> {
    match stock.figures_in_pieces().get(code)? {
        Figure::Quantity(quantity) => Some(*quantity),
        Figure::Untracked | Figure::Uncounted | Figure::Ambiguous => None,
    }
}
