//! Listing the web shop's sales, for reconciliation.

use connector::Failure;
use connector::erp::{Listed, Listing, refund};
use model::json::Json;
use model::time::Timestamp;

use super::{SALE, Session, value};

/// A sale includes the ids of its lines; a page of the largest orders must fit in a response.
const PAGE: usize = 50;

impl Session<'_> {
    /// The sales created from `since` on by Tryton's clock, ordered by id. `after` is the last id
    /// of the previous page.
    pub(super) async fn list(
        &self,
        since: Timestamp,
        after: Option<&str>,
    ) -> Result<Listing, Failure> {
        let after = after.map_or(Ok(0), str::parse::<i64>);
        let after = after.map_err(|_| {
            Failure::Misconfigured("invalid cursor for the ERP's list of sales".to_owned())
        })?;
        let domain = value::list([
            value::condition(
                "web_shop",
                "=",
                value::integer(i64::from(self.options.web_shop)),
            ),
            value::condition("create_date", ">=", value::instant(since)),
            value::condition("id", ">", value::integer(after)),
            // Refunds are sales too.
            value::condition(
                "web_id",
                "not like",
                Json::from(format!("{}%", refund::reference(""))),
            ),
        ]);
        let (rows, _) = self
            .rest
            .page(SALE, domain, super::FIELDS, Some(PAGE))
            .await?;
        let last = rows.last().and_then(|row| value::id(row, &["id"]));
        let is_full_page = rows.len() == PAGE;
        let next = if is_full_page {
            last.map(|id| id.to_string())
        } else {
            None
        };

        let mut orders = Vec::new();
        for row in &rows {
            orders.extend(listed(row, self.is_cancelled(row).await?));
        }
        Ok(Listing::Page { orders, next })
    }
}

fn listed(sale: &Json, cancelled: bool) -> Option<Listed> {
    Some(Listed {
        reference: sale.text("web_id")?.to_owned(),
        erp_reference: super::sale::name(sale),
        currency: value::at(sale, &["currency", "code"])
            .and_then(Json::as_text)
            .map(str::to_owned),
        total: value::decimal(sale, &["total_amount"]),
        cancelled,
    })
}
