//! The master data for an order that has a sale already.
//!
//! Each line keeps the product that it was sold with, even if that product has since been archived,
//! or its code has moved to another product.

use connector::Failure;
use model::order::Order;

use super::bundles;
use super::current::CurrentSale;
use super::goal::Goal;
use super::pairing::{Pair, pair};
use crate::master_data::MasterData;
use crate::master_data::bundle::{self, Role};
use crate::master_data::catalogue::Catalogue;
use crate::master_data::products::{self, Product};
use crate::master_data::units::Units;
use crate::session::Session;

/// The master data to map `order`, which is the goal's order or a credit note for it.
pub(super) async fn master_data(
    session: &Session<'_>,
    goal: &Goal<'_>,
    sale: &CurrentSale,
    order: &Order,
) -> Result<MasterData, Failure> {
    let options = session.options;
    let mut products = products::of_order(session, order).await?;
    let mut roles = bundle::roles(session, order, &products).await?;

    let pairs = pair(options, &goal.order, &sale.lines);
    for &Pair { line, sold } in &pairs {
        let Some(sold) = sold else { continue };
        let code = options.sales.skus.code_of(line).map(str::to_owned);
        let line_id = line.line_id.clone().unwrap_or_default();

        // The sale's line doesn't state its product's own taxes.
        let mut with_code = code.iter().filter_map(|code| products.get(code)).flatten();
        let current = with_code.find(|product| product.id == sold.product.id);
        let sold_product = vec![Product {
            taxes: current.map_or_default(|product| product.taxes.clone()),
            ..sold.product.clone()
        }];

        if bundles::is_bundle_service(options, sold) {
            roles.insert(line_id, Role::Covered);

            // A refund of money alone takes the line's code and not its id, so it has no role.
            if let Some(code) = code {
                products.entry(code).or_insert(sold_product);
            }
            continue;
        }

        // A line that was sold as goods stays goods. But if it ships the parts of a set, an edit of
        // those parts has to fit Odoo's kit again.
        let is_unfit = matches!(roles.get(&line_id), Some(Role::Unfit(_)));
        let stays_unfit = is_unfit && !bundles::covered_parts(options, line, &pairs).is_empty();
        if !stays_unfit {
            roles.remove(&line_id);
        }
        if let Some(code) = code {
            products.insert(code, sold_product);
        }
    }

    let units = Units::fetch(session, order, products::unit_ids(&products)).await?;
    let catalogue = Catalogue::for_order(session, order).await?;
    Ok(MasterData {
        catalogue,
        products,
        units,
        roles,
    })
}
