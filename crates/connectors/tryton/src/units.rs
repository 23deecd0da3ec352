//! Converts quantities between Tryton's units of measure.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::units::of_symbol;
use connector::stock::PIECE;
use model::json::Json;
use model::money;
use rust_decimal::Decimal;

use super::Session;
use super::value::{condition, id, list};

struct Unit {
    /// Only units of one category can be converted.
    category: Option<i64>,
    /// Its size in the category's base unit.
    factor: Decimal,
}

/// All units of measure, including the archived ones, which lines and moves can still have.
pub(super) struct Units {
    by_id: HashMap<i64, Unit>,
    /// The unit that an order's line gets, by UN/ECE code.
    ids_by_code: HashMap<String, i64>,
}

impl Session<'_> {
    pub(super) async fn all_units(&self) -> Result<Units, Failure> {
        let fields = ["symbol", "category", "factor", "active"];
        let any = condition("active", "in", list([true, false].map(Json::Bool)));
        let rows = self
            .rest
            .search("product.uom", list([any]), &fields)
            .await?;

        let (mut by_id, mut ids_by_code) = (HashMap::new(), HashMap::<String, i64>::new());
        for row in &rows {
            let (Some(unit_id), Some(factor)) = (id(row, &["id"]), factor(row)) else {
                continue;
            };
            let category = id(row, &["category"]);
            by_id.insert(unit_id, Unit { category, factor });

            // An archived unit yields its symbol to an active one.
            let is_active = row.get("active").and_then(Json::as_bool) == Some(true);
            if let Some(code) = row.text("symbol").and_then(of_symbol)
                && (is_active || !ids_by_code.contains_key(code))
            {
                ids_by_code.insert(code.to_owned(), unit_id);
            }
        }

        // An operator's choice replaces Tryton's standard unit.
        for Named(code, unit_id) in &self.options.sales.units {
            ids_by_code.insert(code.clone(), i64::from(*unit_id));
        }
        Ok(Units { by_id, ids_by_code })
    }
}

impl Units {
    /// Converts a quantity between two units, by their ids.
    pub(super) fn between(&self, qty: Decimal, from: i64, to: i64) -> Option<Decimal> {
        let (from, to) = (self.by_id.get(&from)?, self.by_id.get(&to)?);
        if from.category != to.category {
            return None;
        }
        qty.checked_mul(from.factor)?.checked_div(to.factor)
    }

    /// The size of the unit in which a product is kept, in each unit in which it can be ordered.
    /// Pieces are counted in the unit in which it's sold.
    pub(super) fn sizes(&self, kept_in: i64, sold_in: Option<i64>) -> HashMap<String, Decimal> {
        let piece = sold_in.map(|unit| (PIECE, unit));
        let others = self.ids_by_code.iter();
        let others = others.map(|(code, unit)| (code.as_str(), *unit));

        let size_in = |(code, unit): (&str, i64)| {
            Some((code.to_owned(), self.between(Decimal::ONE, kept_in, unit)?))
        };
        piece
            .into_iter()
            .chain(others)
            .filter_map(size_in)
            .collect()
    }
}

/// The size of a unit in the base unit of its category.
pub(super) fn factor(unit: &Json) -> Option<Decimal> {
    money::bounded(unit.get("factor")?.as_number()?.as_str())
}
