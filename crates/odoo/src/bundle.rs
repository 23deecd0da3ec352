//! A shop sends a bundle as a line for the set and one for each part. Only one of the two may move
//! goods in Odoo, and the set's product decides which.

use std::collections::HashMap;
use std::iter::successors;

use connector::Failure;
use connector::erp::units::counts_pieces;
use connector::erp::{price, value};
use model::json::Json;
use model::order::{LineKind, Order, OrderLine};
use rust_decimal::Decimal;
use serde_json::json;

use super::api::records;
use super::catalogue::Product;
use super::lookup::ids;
use super::{Session, linked_id, linked_name};

const PRODUCT: &str = "product.product";

/// Bounds the requests for kits within kits.
const MAX_KITS: usize = 50;

/// What Odoo has for a set.
enum Set {
    /// No product. The parts are shipped.
    Missing,
    /// A service, a box, or goods without stock. The parts are shipped.
    Wrapper,
    /// Goods that lie ready in the warehouse.
    Stocked,
    /// The code of goods with stock, which may be a finished set or an empty box.
    Undeclared(String),
    /// Odoo ships these, by product id.
    Kit(HashMap<i64, Component>),
}

#[derive(Default)]
struct Component {
    name: String,
    /// For one set.
    qty: Decimal,
    /// Whether the order must have it. Packaging is not for sale, and a kit within the kit may be
    /// ordered as a whole or as its parts.
    is_expected: bool,
}

/// How a line of a bundle differs from an ordinary one.
#[derive(Clone)]
pub(super) enum Role {
    /// Other lines ship its goods.
    Covered,
    /// A set that Odoo would ship wrongly, and why.
    Unfit(String),
}

/// The roles of an order's lines, by `lineId`.
pub(super) type Roles = HashMap<String, Role>;

pub(super) fn is_free(line: &OrderLine) -> bool {
    price::amount(line).is_none_or(|amount| amount.is_zero())
}

/// The lines that belong to a set.
pub(super) fn parts<'a>(
    order: &'a Order,
    set: &'a OrderLine,
) -> impl Iterator<Item = &'a OrderLine> {
    order.items.iter().filter(move |line| is_part_of(line, set))
}

pub(super) fn is_part_of(line: &OrderLine, set: &OrderLine) -> bool {
    line.kind == LineKind::Product
        && line.parent_line_id.is_some()
        && line.parent_line_id == set.line_id
}

/// The text of a note for a line. It stays true when the number of sets changes.
pub(super) fn note(order: &Order, line: &OrderLine, text: String) -> String {
    match order.items.iter().find(|set| is_part_of(line, set)) {
        Some(set) => format!(
            "In each set: {} × {text}",
            (line.qty / set.qty).round_dp(3).normalize()
        ),
        None => text,
    }
}

impl Session<'_> {
    /// Makes no request unless the order has a bundle.
    pub(super) async fn bundle_roles(
        &self,
        order: &Order,
        products: &HashMap<String, Vec<Product>>,
    ) -> Result<Roles, Failure> {
        let goods: Vec<&OrderLine> = order
            .items
            .iter()
            .filter(|line| line.kind == LineKind::Product)
            .collect();
        let by_id: HashMap<&str, &OrderLine> = goods
            .iter()
            .filter_map(|line| Some((line.line_id.as_deref()?, *line)))
            .collect();
        let parent = |line: &OrderLine| by_id.get(line.parent_line_id.as_deref()?).copied();
        let product = |line: &OrderLine| {
            Some(
                products
                    .get(self.options.sales.skus.code_of(line)?)?
                    .first()?
                    .id,
            )
        };

        // A set's parts include those of the sets within it.
        let mut parts_of = HashMap::<&str, Vec<&OrderLine>>::new();
        for part in goods {
            for set in successors(parent(part), |set| parent(set)) {
                parts_of
                    .entry(set.line_id.as_deref().unwrap_or_default())
                    .or_default()
                    .push(part);
            }
        }
        let mut roles = Roles::new();
        for (set_id, parts) in parts_of {
            let line = by_id[set_id];
            let ordered: Vec<i64> = parts.iter().filter_map(|part| product(part)).collect();
            let set = self.set(product(line), &ordered).await?;
            match covered_lines(&set, line, parts, product) {
                Ok(covered) => {
                    for line_id in covered {
                        roles.entry(line_id).or_insert(Role::Covered);
                    }
                }
                Err(why) => drop(roles.insert(set_id.to_owned(), Role::Unfit(why))),
            }
        }
        Ok(roles)
    }

    async fn set(&self, product: Option<i64>, ordered: &[i64]) -> Result<Set, Failure> {
        let Some(product) = product else {
            return Ok(Set::Missing);
        };
        let record = self
            .api
            .read(PRODUCT, product, &["default_code", "type", "is_storable"])
            .await?
            .unwrap_or(Json::Null);
        // Kits come with the Manufacturing app.
        if record.text("type") == Some("consu")
            && self.api.field(PRODUCT, "is_kits").await?.is_some()
        {
            let components = self.components(product, ordered).await?;
            if !components.is_empty() {
                return Ok(Set::Kit(components));
            }
        }
        let code = record.text("default_code").unwrap_or_default().to_owned();
        let has_stock = record.get("is_storable") == Some(&Json::Bool(true));
        Ok(
            if record.text("type") == Some("consu") && self.options.set_skus.contains(&code) {
                Set::Stocked
            } else if has_stock && !self.options.box_skus.contains(&code) {
                Set::Undeclared(code)
            } else {
                Set::Wrapper
            },
        )
    }

    /// What one piece of a kit contains, at any depth. Empty if the product is no kit.
    async fn components(
        &self,
        product: i64,
        ordered: &[i64],
    ) -> Result<HashMap<i64, Component>, Failure> {
        let mut components = HashMap::<i64, Component>::new();
        let mut kits = vec![(product, Decimal::ONE, false)];
        for _ in 0..MAX_KITS {
            let Some((kit, count, is_ordered_whole)) = kits.pop() else {
                let packaging = json!([
                    ["id", "in", components.keys().collect::<Vec<_>>()],
                    ["sale_ok", "=", false]
                ]);
                for id in ids(&self.api.search(PRODUCT, packaging, &["id"]).await?) {
                    components
                        .entry(id)
                        .and_modify(|component| component.is_expected = false);
                }
                return Ok(components);
            };
            for (line, qty) in self.kit_lines(kit).await? {
                let Some(id) = linked_id(&line, "product_id") else {
                    continue;
                };
                components
                    .entry(kit)
                    .and_modify(|inner_kit| inner_kit.is_expected = false);
                let component = components.entry(id).or_default();
                linked_name(&line, "product_id")
                    .unwrap_or_default()
                    .clone_into(&mut component.name);
                component.qty += count * qty;
                component.is_expected |= !is_ordered_whole;
                if linked_id(&line, "child_bom_id").is_some() {
                    kits.push((id, count * qty, is_ordered_whole || ordered.contains(&id)));
                }
            }
        }
        Err(Failure::Rejected(format!(
            "a kit of the order consists of {MAX_KITS} or more other kits in the ERP"
        )))
    }

    /// The lines of the bill of materials that Odoo would use, each with its quantity for one kit.
    async fn kit_lines(&self, product: i64) -> Result<Vec<(Json, Decimal)>, Failure> {
        let domain = json!([
            ["type", "=", "phantom"],
            ["product_tmpl_id.product_variant_ids", "in", [product]],
            ["product_id", "in", [product, false]],
        ]);
        let query = json!({"domain": domain, "fields": ["product_qty"], "order": "sequence, product_id, id", "limit": 1});
        let bills = records(
            self.api
                .call_read_only("mrp.bom", "search_read", &query)
                .await?,
            "mrp.bom",
        )?;
        let Some(kits) = bills
            .first()
            .and_then(|bill| value::quantity(bill, "product_qty"))
        else {
            return Ok(Vec::new());
        };
        let domain = json!([
            ["bom_id", "in", ids(&bills)],
            "|",
            ["bom_product_template_attribute_value_ids", "=", false],
            [
                "bom_product_template_attribute_value_ids.ptav_product_variant_ids",
                "in",
                [product]
            ],
        ]);
        let lines = self
            .api
            .search(
                "mrp.bom.line",
                domain,
                &["product_id", "product_qty", "child_bom_id"],
            )
            .await?;
        let with_qty = |line: Json| {
            value::quantity(&line, "product_qty")?
                .checked_div(kits)
                .map(|qty| (line, qty))
        };
        Ok(lines.into_iter().filter_map(with_qty).collect())
    }
}

/// The ids of a bundle's lines that must not move goods. The error says why the set is unfit.
fn covered_lines<'a>(
    set: &Set,
    line: &'a OrderLine,
    mut parts: Vec<&'a OrderLine>,
    product: impl Fn(&OrderLine) -> Option<i64>,
) -> Result<Vec<String>, String> {
    let costs_extra = |part: &OrderLine| !is_free(part) && !is_free(line);
    match set {
        Set::Missing => parts = vec![line],
        Set::Wrapper => parts.clear(),
        Set::Stocked => parts.retain(|part| !costs_extra(part)),
        Set::Undeclared(code) => {
            return Err(format!(
                "the ERP keeps stock of {code}; if that contains the bundle's parts, set --set-sku {code}, and if they \
                 are shipped in it, --box-sku {code}"
            ));
        }
        Set::Kit(components) => {
            let is_component =
                |part: &OrderLine| product(part).is_some_and(|id| components.contains_key(&id));
            let lists_contents = parts
                .iter()
                .any(|part| is_component(part) || !costs_extra(part));
            for (
                id,
                Component {
                    name,
                    qty,
                    is_expected,
                },
            ) in components
            {
                let mut same = parts.iter().filter(|part| product(part) == Some(*id));
                let ordered: Decimal = same.clone().map(|part| part.qty).sum();
                let in_kits = (qty * line.qty).round_dp(6).normalize();
                let is_compared = if ordered.is_zero() {
                    *is_expected && lists_contents
                } else {
                    same.all(|part| counts_pieces(&part.unit))
                };
                if is_compared && ordered != in_kits {
                    return Err(format!(
                        "the set has {ordered} of '{name}', and the ERP's kit {in_kits}; correct the kit, mark packaging \
                         as not for sale, or map the set to a service so that its parts are shipped as ordered"
                    ));
                }
            }
            // Any other part is an extra, and an ordinary line.
            parts.retain(|part| is_component(part));
        }
    }
    let ids: Option<Vec<String>> = parts.iter().map(|part| part.line_id.clone()).collect();
    ids.ok_or_else(|| {
        "the ERP ships this set as a whole, for which each of its parts needs a lineId".to_owned()
    })
}
