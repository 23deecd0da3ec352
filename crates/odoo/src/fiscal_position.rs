//! The fiscal position of a tax-free order. It selects the revenue accounts, and Odoo does not apply
//! the one for exports by itself.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::line_taxes::{EXPORT, INTRA_EU};
use connector::erp::options::Named;
use connector::erp::tax::{self, TaxResolver};
use model::order::{Order, OrderLine};
use serde_json::json;

use super::Session;
use super::catalogue::Catalogue;
use super::lookup::ids;

impl Session<'_> {
    /// The only fiscal position with the tax of an export or an intra-EU supply. `None` leaves the
    /// choice to Odoo.
    pub(super) async fn fiscal_position(&self, order: &Order) -> Result<Option<i64>, Failure> {
        let is_exempt = |line: &&OrderLine| {
            line.taxes
                .iter()
                .any(|tax| matches!(tax.category.as_deref(), Some(EXPORT | INTRA_EU)))
        };
        let Some(line) = order.items.iter().find(is_exempt) else {
            return Ok(None);
        };
        let catalogue = Catalogue::fetch(&self.api).await?;
        match TaxResolver::new(order, &catalogue.taxes, &self.options.sales.taxes)
            .of_line(line)?
            .as_slice()
        {
            [tax] => self.fiscal_position_of(tax.id).await,
            _ => Ok(None),
        }
    }

    /// Names the chosen taxes of tax-free orders that lead to no fiscal position.
    pub(super) async fn fiscal_position_advice(&self) -> Result<Vec<String>, Failure> {
        let exempt = self
            .options
            .sales
            .taxes
            .iter()
            .filter(|Named(name, _)| matches!(tax::key(name), (Some(_), "0")));
        let mut advice = Vec::new();
        for id in exempt
            .map(|Named(_, id)| i64::from(*id))
            .collect::<BTreeSet<_>>()
        {
            if self.fiscal_position_of(id).await?.is_none() {
                advice.push(format!(
                    "assign the tax with the id {id} to exactly one fiscal position; otherwise its tax-free orders may \
                     be booked as domestic revenue"
                ));
            }
        }
        Ok(advice)
    }

    async fn fiscal_position_of(&self, tax_id: i64) -> Result<Option<i64>, Failure> {
        let found = self
            .api
            .search(
                "account.fiscal.position",
                json!([["tax_ids", "in", [tax_id]]]),
                &["id"],
            )
            .await?;
        let is_unique = found.len() == 1;
        if !is_unique {
            return Ok(None);
        }

        Ok(ids(&found).pop())
    }
}
