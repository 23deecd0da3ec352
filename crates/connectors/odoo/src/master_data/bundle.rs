//! A shop sends a bundle as a line for the set and one for each part. Only one of the two may move
//! goods in Odoo, and the set's product decides which.
//!
//! A customer orders a gift set with two mugs. If Odoo has the set as a kit, the set's line ships the
//! mugs, and the mugs' line is *covered*: it becomes a note, or a service if it has a price. If Odoo
//! has no product for the set, the mugs' line ships them, and the set's line is covered.

use std::collections::HashMap;
use std::iter::successors;

use connector::Failure;
use connector::erp::price;
use connector::erp::units::counts_pieces;
use model::json::Json;
use model::order::{LineKind, Order, OrderLine};
use rust_decimal::Decimal;
use serde_json::json;

use super::kit;
use super::products::Products;
use crate::api::Api;
use crate::record::{PRODUCT, ids, is_set};
use crate::session::Session;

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
pub(crate) enum Role {
    /// Other lines ship its goods.
    Covered,
    /// A set that Odoo would ship wrongly, and why.
    Unfit(String),
}

/// The roles of an order's lines, by `lineId`.
pub(crate) type Roles = HashMap<String, Role>;

pub(crate) fn is_free(line: &OrderLine) -> bool {
    price::amount(line).is_none_or(|amount| amount.is_zero())
}

/// The lines that belong to a set.
pub(crate) fn parts<'a>(
    order: &'a Order,
    set: &'a OrderLine,
) -> impl Iterator<Item = &'a OrderLine> {
    order.items.iter().filter(move |line| is_part_of(line, set))
}

pub(crate) fn is_part_of(line: &OrderLine, set: &OrderLine) -> bool {
    line.kind == LineKind::Product
        && line.parent_line_id.is_some()
        && line.parent_line_id == set.line_id
}

/// The text of a note for a line. It stays true when the number of sets changes.
pub(crate) fn note(order: &Order, line: &OrderLine, text: String) -> String {
    if order.repeats_parent(line) {
        return text;
    }

    match order.items.iter().find(|set| is_part_of(line, set)) {
        Some(set) => format!(
            "In each set: {} × {text}",
            (line.qty / set.qty).round_dp(3).normalize()
        ),
        None => text,
    }
}

/// Finds the roles of an order's lines. This makes no request unless the order has a bundle.
pub(crate) async fn roles(
    session: &Session<'_>,
    order: &Order,
    products: &Products,
) -> Result<Roles, Failure> {
    let product_of = |line: &OrderLine| {
        let code = session.options.sales.skus.code_of(line)?;
        Some(products.get(code)?.first()?.id)
    };
    let goods: Vec<&OrderLine> = order
        .items
        .iter()
        .filter(|line| line.kind == LineKind::Product)
        .collect();
    let by_id: HashMap<&str, &OrderLine> = goods
        .iter()
        .filter_map(|line| Some((line.line_id.as_deref()?, *line)))
        .collect();

    // A set's parts include those of the sets within it.
    let parent = |line: &OrderLine| by_id.get(line.parent_line_id.as_deref()?).copied();
    let mut parts_by_set = HashMap::<&str, Vec<&OrderLine>>::new();
    let mut roles = Roles::new();
    for part in goods {
        // Such a line does not make its parent a set. The parent ships as any other product does.
        if order.repeats_parent(part) {
            roles.extend(part.line_id.clone().map(|id| (id, Role::Covered)));
            continue;
        }

        for set in successors(parent(part), |set| parent(set)) {
            let set_id = set.line_id.as_deref().unwrap_or_default();
            parts_by_set.entry(set_id).or_default().push(part);
        }
    }

    for (set_id, parts) in parts_by_set {
        let line = by_id[set_id];
        let ordered: Vec<i64> = parts.iter().filter_map(|part| product_of(part)).collect();
        let set = read_set(session, product_of(line), &ordered).await?;

        match covered_lines(&set, line, parts, product_of) {
            Ok(covered) => {
                for line_id in covered {
                    roles.entry(line_id).or_insert(Role::Covered);
                }
            }
            Err(why) => {
                roles.insert(set_id.to_owned(), Role::Unfit(why));
            }
        }
    }
    Ok(roles)
}

/// What Odoo has for a set with this product. `ordered` are the products of the set's parts.
async fn read_set(
    session: &Session<'_>,
    product: Option<i64>,
    ordered: &[i64],
) -> Result<Set, Failure> {
    let api = &session.api;
    let Some(product) = product else {
        return Ok(Set::Missing);
    };

    let fields = ["default_code", "type", "is_storable"];
    let record = api.read(PRODUCT, product, &fields).await?;
    let record = record.unwrap_or(Json::Null);
    let is_goods = record.text("type") == Some("consu");

    // Kits come with the Manufacturing app.
    if is_goods && api.field(PRODUCT, "is_kits").await?.is_some() {
        let components = components(api, product, ordered).await?;
        if !components.is_empty() {
            return Ok(Set::Kit(components));
        }
    }

    let code = record.text("default_code").unwrap_or_default().to_owned();
    if is_goods && session.options.set_skus.contains(&code) {
        return Ok(Set::Stocked);
    }

    let has_stock = is_set(&record, "is_storable");
    if has_stock && !session.options.box_skus.contains(&code) {
        return Ok(Set::Undeclared(code));
    }
    Ok(Set::Wrapper)
}

/// What one piece of a kit contains, at any depth. Empty if the product is no kit.
async fn components(
    api: &Api,
    product: i64,
    ordered: &[i64],
) -> Result<HashMap<i64, Component>, Failure> {
    let mut components = HashMap::<i64, Component>::new();
    let mut unread_kits = vec![(product, Decimal::ONE, false)];

    for _ in 0..MAX_KITS {
        let Some((kit, count, is_ordered_whole)) = unread_kits.pop() else {
            excuse_packaging(api, &mut components).await?;
            return Ok(components);
        };

        for line in kit::lines_of(api, &[kit]).await?.into_values().flatten() {
            let (id, qty) = (line.product, line.qty);
            if let Some(inner_kit) = components.get_mut(&kit) {
                inner_kit.is_expected = false;
            }

            let component = components.entry(id).or_default();
            component.name = line.name;
            component.qty += count * qty;
            component.is_expected |= !is_ordered_whole;

            if line.is_kit {
                unread_kits.push((id, count * qty, is_ordered_whole || ordered.contains(&id)));
            }
        }
    }

    Err(Failure::Rejected(format!(
        "a kit of the order consists of {MAX_KITS} or more other kits in the ERP"
    )))
}

/// No order is expected to have the components that are not for sale.
async fn excuse_packaging(
    api: &Api,
    components: &mut HashMap<i64, Component>,
) -> Result<(), Failure> {
    let all: Vec<i64> = components.keys().copied().collect();
    let not_for_sale = json!([["id", "in", all], ["sale_ok", "=", false]]);

    for id in ids(&api.search(PRODUCT, not_for_sale, &["id"]).await?) {
        if let Some(packaging) = components.get_mut(&id) {
            packaging.is_expected = false;
        }
    }
    Ok(())
}

/// The ids of a bundle's lines that must not move goods. The error says why the set is unfit.
fn covered_lines<'a>(
    set: &Set,
    line: &'a OrderLine,
    mut parts: Vec<&'a OrderLine>,
    product_of: impl Fn(&OrderLine) -> Option<i64>,
) -> Result<Vec<String>, String> {
    match set {
        Set::Missing => parts = vec![line],
        Set::Wrapper => parts.clear(),
        Set::Stocked => parts.retain(|part| !costs_extra(part, line)),
        Set::Undeclared(code) => {
            return Err(format!(
                "the ERP keeps stock of {code}; if that contains the bundle's parts, set --set-sku \
                 {code}, and if they are shipped in it, --box-sku {code}"
            ));
        }
        Set::Kit(components) => {
            let is_component =
                |part: &OrderLine| product_of(part).is_some_and(|id| components.contains_key(&id));
            let lists_contents = parts
                .iter()
                .any(|part| is_component(part) || !costs_extra(part, line));

            for (id, component) in components {
                let mut ordered = parts.clone();
                ordered.retain(|part| product_of(part) == Some(*id));
                check_component(component, line, &ordered, lists_contents)?;
            }

            // Any other part is an extra, and an ordinary line.
            parts.retain(|part| is_component(part));
        }
    }

    let ids: Option<Vec<String>> = parts.iter().map(|part| part.line_id.clone()).collect();
    ids.ok_or_else(|| {
        "the ERP ships this bundle as a whole, so each of its components needs a lineId".to_owned()
    })
}

/// Whether the customer pays for a part on top of the set's price.
fn costs_extra(part: &OrderLine, set: &OrderLine) -> bool {
    !is_free(part) && !is_free(set)
}

/// Verifies that the kits hold as much of a component as the order's `parts` with that product. An
/// order may list only the extras of a set, and not its contents.
fn check_component(
    component: &Component,
    set: &OrderLine,
    parts: &[&OrderLine],
    lists_contents: bool,
) -> Result<(), String> {
    let ordered: Decimal = parts.iter().map(|part| part.qty).sum();
    let in_kits = (component.qty * set.qty).round_dp(6).normalize();

    let is_compared = if ordered.is_zero() {
        component.is_expected && lists_contents
    } else {
        parts.iter().all(|part| counts_pieces(&part.unit))
    };
    if is_compared && ordered != in_kits {
        return Err(format!(
            "the bundle has {ordered} of '{}', but the ERP's kit has {in_kits}; if the kit is \
             wrong for every order, correct it or mark its packaging as not for sale; otherwise \
             leave the kit alone and map the bundle to a service so that its parts are shipped as \
             ordered",
            component.name
        ));
    }
    Ok(())
}
