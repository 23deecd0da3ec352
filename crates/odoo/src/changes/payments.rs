//! The booked payments and payouts of polled sales. Only the memo links a payment to its sale.

use connector::Failure;
use connector::erp::changes::BookedPayment;
use connector::erp::value::id;
use model::json::Json;
use serde_json::json;

use crate::converge::figure;
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::payment::{PAYMENT, memo};
use crate::{Session, state};

/// The payments of a page of sales.
pub(super) struct Payments {
    records: Vec<Json>,
    external_ids: Json,
}

impl Session<'_> {
    /// Whether payments are booked, and the API user may see them.
    pub(super) async fn sees_payments(&self) -> Result<bool, Failure> {
        if self.options.sales.journals.is_empty() {
            return Ok(false);
        }
        match self.check_accounting_right(PAYMENT, "payments").await {
            Err(Failure::Conflict(_)) => Ok(false),
            other => other.map(|()| true),
        }
    }

    pub(super) async fn payments_of(&self, sales: &[&Json]) -> Result<Payments, Failure> {
        let mut domain = vec![json!(["partner_type", "=", "customer"])];
        domain.extend(sales.iter().skip(1).map(|_| json!("|")));
        domain.extend(sales.iter().map(|sale| json!(["memo", "=like", memo(sale, "%")])));
        let fields = json!({"memo": {}, "state": {}, "amount": {}, "payment_type": {}, "partner_id": {"fields": {"commercial_partner_id": {}}}});
        let (records, _) = self.read_nested(PAYMENT, &domain.into(), &fields, None).await?;
        Ok(Payments { external_ids: self.names_of(PAYMENT, &ids(&records)).await?, records })
    }
}

impl Payments {
    /// Those of a sale whose invoice goes to `customer`. A payment that staff have entered with the
    /// memo of ours counts with it, so it can replace a deleted one.
    pub(super) fn of(&self, sale: &Json, tenant: &str, customer: Option<i64>) -> Vec<BookedPayment> {
        let prefix = memo(sale, "");
        let ours = [tenant, "payment", sale.text("origin").unwrap_or_default()];
        let mut booked: Vec<BookedPayment> = Vec::new();
        for record in &self.records {
            let Some(in_memo) = record.text("memo").and_then(|memo| memo.strip_prefix(&prefix)) else { continue };
            // Staff may give a payout the memo of the payment that it returns.
            if record.text("payment_type") == Some("outbound") && !in_memo.starts_with("refund ") {
                continue;
            }
            let external_id = id(record, &["id"]).and_then(|id| self.external_ids.text(&id.to_string()));
            let name = external_id.and_then(|name| ExternalId::part_after(name, &ours));
            let name = name.unwrap_or_else(|| in_memo.to_owned());
            let place = booked.iter().position(|known| known.name == name).unwrap_or_else(|| {
                booked.push(BookedPayment { name, amount: 0.into(), same_customer: true });
                booked.len() - 1
            });
            if !["draft", "canceled", "rejected"].contains(&state(record)) {
                booked[place].amount += figure(record, "amount");
                booked[place].same_customer &= id(record, &["partner_id", "commercial_partner_id"]) == customer;
            }
        }
        booked
    }
}

/// The names that a payment's sale may have. A name can contain spaces.
pub(super) fn sale_names(payment: &Json) -> impl Iterator<Item = &str> {
    let memo = payment.text("memo").unwrap_or_default();
    memo.match_indices(' ').take(3).map(|(end, _)| &memo[..end])
}
