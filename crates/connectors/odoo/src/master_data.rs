//! The records that an order refers to in Odoo: products, units, taxes, price lists and customers.
//!
//! If several records match, the connector does not guess, and an operator has to choose. Customers
//! are the only master data that it creates.

use connector::Failure;
use model::order::Order;

use crate::options::Options;
use crate::session::Session;

pub(crate) mod area;
pub(crate) mod bundle;
pub(crate) mod carrier;
pub(crate) mod catalogue;
pub(crate) mod company;
mod contact;
pub(crate) mod correction;
pub(crate) mod customer;
pub(crate) mod fiscal_position;
pub(crate) mod kit;
mod legacy;
pub(crate) mod line_taxes;
pub(crate) mod locale;
pub(crate) mod products;
mod region;
pub(crate) mod units;

use bundle::Roles;
use catalogue::Catalogue;
use line_taxes::LineTaxes;
use products::Products;
use units::Units;

/// What is needed to map the lines of one order.
#[derive(Default)]
pub(crate) struct MasterData {
    pub(crate) catalogue: Catalogue,
    pub(crate) products: Products,
    pub(crate) units: Units,
    pub(crate) roles: Roles,
}

impl MasterData {
    /// Reads the master data for an order that has no sale yet.
    pub(crate) async fn fetch(session: &Session<'_>, order: &Order) -> Result<MasterData, Failure> {
        let catalogue = Catalogue::for_order(session, order).await?;
        let products = products::of_order(session, order).await?;
        let units = Units::fetch(session, order, products::unit_ids(&products)).await?;
        let roles = bundle::roles(session, order, &products).await?;

        Ok(MasterData {
            catalogue,
            products,
            units,
            roles,
        })
    }

    /// What finds the taxes for the lines of the order.
    pub(crate) fn taxes<'a>(&'a self, order: &'a Order, options: &'a Options) -> LineTaxes<'a> {
        LineTaxes::new(order, &self.catalogue, options).with_products(&self.products)
    }
}
