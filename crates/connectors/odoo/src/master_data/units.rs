//! Units of measure. A shop may sell 500 g of a product that Odoo keeps in kg.

use std::collections::{BTreeSet, HashMap};

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::units::{counts_pieces, odoo_name, of_odoo_name};
use connector::erp::value;
use model::json::Json;
use model::order::{Order, OrderLine};
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::products::Product;
use crate::api::{Api, Cached};
use crate::lookup::{name_in, names_of};
use crate::record::decimal;
use crate::session::Session;

/// Odoo's default number of decimal places for quantities.
const QUANTITY_DIGITS: u32 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Unit {
    /// The base unit of its category. Only units with the same root can be converted.
    root: String,
    /// Its size in base units.
    factor: Decimal,
    /// The decimal places allowed in a quantity.
    digits: u32,
}

/// The units of an order and of its products.
#[derive(Clone, Debug, Default)]
pub(crate) struct Units {
    by_id: HashMap<i64, Unit>,
    /// The ids of the order's units, by UN/ECE code.
    ids_by_code: HashMap<String, i64>,
}

impl Units {
    /// Fetches the units of an order and those with these `ids`, which are its products'. An order
    /// of whole pieces needs none.
    pub(crate) async fn fetch(
        session: &Session<'_>,
        order: &Order,
        mut ids: BTreeSet<i64>,
    ) -> Result<Units, Failure> {
        if order.items.iter().all(is_whole_pieces) {
            return Ok(Units::default());
        }

        let mut ids_by_code = HashMap::new();
        for line in &order.items {
            if counts_pieces(&line.unit) || ids_by_code.contains_key(&line.unit) {
                continue;
            }
            if let Some(id) = id_of_code(session, &line.unit).await? {
                ids_by_code.insert(line.unit.clone(), id);
                ids.insert(id);
            }
        }

        let by_id = search(&session.api, json!([["id", "in", ids]])).await?;
        Ok(Units { by_id, ids_by_code })
    }

    /// Fetches all units, for sales whose orders are not at hand. Sales and kits can still use an
    /// archived unit, so those are included.
    pub(crate) async fn all(session: &Session<'_>) -> Result<Units, Failure> {
        let by_id = search(&session.api, json!([["active", "in", [true, false]]])).await?;

        // The cache recognises a request by its text, so the ids need a fixed order.
        let mut ids: Vec<i64> = by_id.keys().copied().collect();
        ids.sort_unstable();
        let names = names_of(session, "uom.uom", &ids).await?;

        let mut ids_by_code = HashMap::new();
        for id in ids {
            let standard_name = name_in(&names, id).strip_prefix("uom.");
            if let Some(code) = standard_name.and_then(of_odoo_name) {
                ids_by_code.insert(code.to_owned(), id);
            }
        }
        // An operator's choice replaces Odoo's standard unit.
        for Named(code, id) in &session.options.sales.units {
            ids_by_code.insert(code.clone(), i64::from(*id));
        }
        Ok(Units { by_id, ids_by_code })
    }

    pub(crate) fn has(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    /// The size of a unit in each unit that it can be converted to, by code.
    pub(crate) fn sizes(&self, id: i64) -> HashMap<String, Decimal> {
        let Some(unit) = self.by_id.get(&id) else {
            return HashMap::new();
        };

        let size_in = |code: &String| {
            let other = self.convertible(code, unit)?;
            Some((code.clone(), unit.factor.checked_div(other.factor)?))
        };
        self.ids_by_code.keys().filter_map(size_in).collect()
    }

    /// Converts a quantity from the unit with this code to the product's unit.
    pub(crate) fn quantity(
        &self,
        qty: Decimal,
        code: &str,
        product: &Product,
    ) -> Result<Decimal, String> {
        let unit = self.by_id.get(&product.unit_id);
        let converted = if counts_pieces(code) {
            Some(qty)
        } else {
            unit.and_then(|unit| self.convert(qty, code, unit))
        };
        let Some(converted) = converted else {
            return Err(format!(
                "its unit is {code}, and the ERP sells it in '{}'; if the two are the same, map it \
                 with --unit {code}={}",
                product.unit_name, product.unit_id
            ));
        };

        // Odoo's factors are floats, so remove the representation error.
        let qty = converted.round_dp(9).normalize();
        let digits = unit.map_or(QUANTITY_DIGITS, |unit| unit.digits);
        if qty.scale() > digits {
            return Err(format!(
                "{qty} has more decimals than the ERP allows ({digits}); increase the digits for \
                 'Product Unit' under Settings, Technical, Decimal Accuracy"
            ));
        }
        Ok(qty)
    }

    /// Converts a quantity between two of Odoo's units, by their ids.
    pub(crate) fn between(&self, qty: Decimal, from: i64, to: i64) -> Option<Decimal> {
        let (from, to) = (self.by_id.get(&from)?, self.by_id.get(&to)?);
        qty.checked_mul(from.factor)?.checked_div(to.factor)
    }

    fn convert(&self, qty: Decimal, code: &str, target: &Unit) -> Option<Decimal> {
        let source = self.convertible(code, target)?;
        qty.checked_mul(source.factor)?.checked_div(target.factor)
    }

    /// The unit with this code, if it can be converted to `other`.
    fn convertible(&self, code: &str, other: &Unit) -> Option<&Unit> {
        let unit = self.by_id.get(self.ids_by_code.get(code)?)?;
        (unit.root == other.root).then_some(unit)
    }
}

fn is_whole_pieces(line: &OrderLine) -> bool {
    counts_pieces(&line.unit) && line.qty.normalize().scale() == 0
}

/// The unit that an operator has chosen for a code, or else Odoo's standard one.
async fn id_of_code(session: &Session<'_>, code: &str) -> Result<Option<i64>, Failure> {
    let chosen = &session.options.sales.units;
    if let Some(Named(_, id)) = chosen.iter().find(|Named(known, _)| known == code) {
        return Ok(Some(i64::from(*id)));
    }

    let Some(name) = odoo_name(code) else {
        return Ok(None);
    };
    match session.api.cached("uom", name).await? {
        Cached::Id(id) => Ok(Some(id)),
        Cached::Nothing => Ok(None),
        Cached::Hidden => Err(Failure::NotDelivered(format!(
            "the unit {name} is not visible in the ERP"
        ))),
    }
}

async fn search(api: &Api, domain: Value) -> Result<HashMap<i64, Unit>, Failure> {
    let rows = api.units(domain, &["factor", "parent_path"]).await?;
    Ok(rows
        .iter()
        .filter_map(|(row, digits)| unit_with_id(row, *digits))
        .collect())
}

fn unit_with_id(row: &Json, digits: u32) -> Option<(i64, Unit)> {
    let unit = Unit {
        root: row.text("parent_path")?.split('/').next()?.to_owned(),
        factor: decimal(row, "factor")?,
        digits,
    };
    Some((value::id(row, &["id"])?, unit))
}
