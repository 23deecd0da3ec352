//! What `erp check` says about invoicing and payouts.

use connector::Failure;
use connector::erp::bookkeeping::InvoiceWhen;
use serde_json::{Value, json};

use crate::Session;
use crate::api::records;
use crate::lookup::ids;

impl Session<'_> {
    /// What would stop every invoice or payout.
    pub(super) async fn bookkeeping_problems(&self) -> Result<Vec<String>, Failure> {
        let bookkeeping = self.options.bookkeeping;
        let mut problems = Vec::new();
        if !bookkeeping.is_off()
            && self.has_group("account.group_account_invoice").await? == Some(false)
        {
            return Ok(vec![
                "the API user may not post; add the group account.group_account_invoice to it"
                    .to_owned(),
            ]);
        }
        let for_sales = json!([["type", "=", "sale"]]);
        if bookkeeping.invoice.is_some()
            && self
                .api
                .search("account.journal", for_sales, &["id"])
                .await?
                .is_empty()
        {
            problems.push(
                "invoices need an active sales journal; create one, or install a chart of accounts"
                    .to_owned(),
            );
        }
        if bookkeeping.pay_out_refunds {
            let journals: Vec<u32> = self
                .options
                .sales
                .journals
                .iter()
                .map(|journal| journal.1)
                .collect();
            let only_inbound = json!([
                ["id", "in", journals],
                ["outbound_payment_method_line_ids", "=", false]
            ]);
            for id in ids(&self
                .api
                .search("account.journal", only_inbound, &["id"])
                .await?)
            {
                problems
                    .push(format!("the journal {id} cannot pay refunds out; give it a method for outgoing payments"));
            }
        }
        Ok(problems)
    }

    /// What would delay or stop some invoices, or misdate bookings.
    pub(super) async fn bookkeeping_advice(&self) -> Result<Vec<String>, Failure> {
        let sales = &self.options.sales;
        let invoice = self.options.bookkeeping.invoice;
        let mut advice = self.fiscal_position_advice().await?;
        if sales.time_zone.is_none() && (invoice.is_some() || !sales.journals.is_empty()) {
            advice.push(
                "set the shop's --time-zone; without it, bookings get the date in UTC".to_owned(),
            );
        }
        if invoice == Some(InvoiceWhen::Paid)
            && let Some(codes) = self
                .invoiced_on_delivery(json!(["type", "=", "consu"]))
                .await?
        {
            advice.push(format!(
                "invoicing on payment needs the invoicing policy 'Ordered quantities'; orders with other products, \
                 such as {codes}, are invoiced when they have shipped"
            ));
        }
        if invoice.is_some()
            && let Some(codes) = self
                .invoiced_on_delivery(json!(["type", "=", "service"]))
                .await?
        {
            advice.push(format!(
                "services such as {codes} hold an invoice back until staff enter their delivered quantity; set their \
                 invoicing policy to 'Ordered quantities'"
            ));
        }
        Ok(advice)
    }

    /// The codes of a few such products with the policy *Delivered quantities*, if there are any.
    async fn invoiced_on_delivery(&self, condition: Value) -> Result<Option<String>, Failure> {
        const PRODUCT: &str = "product.product";
        let domain = json!([
            condition,
            ["invoice_policy", "=", "delivery"],
            ["sale_ok", "=", true],
            ["default_code", "!=", false]
        ]);
        let query = json!({"domain": domain, "fields": ["default_code"], "limit": 3});
        let rows = records(
            self.api
                .call_read_only(PRODUCT, "search_read", &query)
                .await?,
            PRODUCT,
        )?;
        let codes: Vec<&str> = rows
            .iter()
            .filter_map(|row| row.text("default_code"))
            .collect();
        Ok((!codes.is_empty()).then(|| codes.join(", ")))
    }
}
