//! The booked payments and payouts of polled sales. Only the memo links a payment to its sale.

use connector::Failure;
use connector::erp::changes::{BookedPayment, PossibleDuplicate};
use connector::erp::value::id;
use model::json::Json;
use serde_json::json;

use crate::converge::figure;
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::payment::{NOT_POSTED, PAYMENT, booking_day, memo};
use crate::unassigned::{SalePayout, UnassignedBooking};
use crate::{Session, state};

/// The payments of a page of sales.
pub(super) struct Payments {
    records: Vec<Json>,
    external_ids: Json,
    unassigned: Vec<UnassignedBooking>,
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
        domain.extend(
            sales
                .iter()
                .map(|sale| json!(["memo", "=like", memo(sale, "%")])),
        );
        let fields = json!({"memo": {}, "state": {}, "amount": {}, "payment_type": {}, "date": {},
            "partner_id": {"fields": {"commercial_partner_id": {}}}});
        let (records, _) = self
            .read_nested(PAYMENT, &domain.into(), &fields, None)
            .await?;
        let external_ids = self.names_of(PAYMENT, &ids(&records)).await?;
        let payments = Payments {
            records,
            external_ids,
            unassigned: Vec::new(),
        };
        let payouts: Vec<_> = sales
            .iter()
            .flat_map(|sale| payments.payouts_of(sale, self.tenant))
            .collect();
        Ok(Payments {
            unassigned: self.unassigned_bookings(&payouts).await?,
            ..payments
        })
    }
}

impl Payments {
    /// Those of a sale whose invoice goes to `customer`. A payment that staff have entered with the
    /// memo of ours counts with it, so it can replace a deleted one.
    pub(super) fn of(
        &self,
        sale: &Json,
        tenant: &str,
        customer: Option<i64>,
    ) -> Vec<BookedPayment> {
        let prefix = memo(sale, "");
        let ours = [tenant, "payment", sale.text("origin").unwrap_or_default()];
        let mut booked: Vec<BookedPayment> = Vec::new();
        for record in &self.records {
            let Some(in_memo) = record
                .text("memo")
                .and_then(|memo| memo.strip_prefix(&prefix))
            else {
                continue;
            };
            // Staff may give a payout the memo of the payment that it returns.
            if record.text("payment_type") == Some("outbound") && !in_memo.starts_with("refund ") {
                continue;
            }
            let external_id =
                id(record, &["id"]).and_then(|id| self.external_ids.text(&id.to_string()));
            let name = external_id.and_then(|name| ExternalId::part_after(name, &ours));
            let name = name.unwrap_or_else(|| in_memo.to_owned());
            let place = booked
                .iter()
                .position(|known| known.name == name)
                .unwrap_or_else(|| {
                    booked.push(BookedPayment {
                        name,
                        amount: 0.into(),
                        same_customer: true,
                    });
                    booked.len() - 1
                });
            if !NOT_POSTED.contains(&state(record)) {
                booked[place].amount += figure(record, "amount");
                booked[place].same_customer &=
                    id(record, &["partner_id", "commercial_partner_id"]) == customer;
            }
        }
        booked
    }

    /// What may repeat one of the payouts that we have booked for the sale.
    pub(super) fn possible_duplicates(&self, sale: &Json, tenant: &str) -> Vec<PossibleDuplicate> {
        let payouts = self.payouts_of(sale, tenant);
        self.unassigned
            .iter()
            .filter(|found| {
                found
                    .payment
                    .is_none_or(|payment| !self.is_our_payout(payment, sale, tenant))
            })
            .filter(|found| payouts.iter().any(|payout| found.may_be(payout)))
            .map(|found| PossibleDuplicate {
                number: found.number.clone(),
                name: found.payment.and_then(|id| self.payout_name(id, sale)),
                amount: found.amount,
            })
            .collect()
    }

    /// The posted payouts that we have booked for the sale.
    fn payouts_of<'a>(&self, sale: &'a Json, tenant: &str) -> Vec<SalePayout<'a>> {
        let prefix = memo(sale, "");
        let names_sale = |record: &&Json| {
            record
                .text("memo")
                .is_some_and(|memo| memo.starts_with(&prefix))
        };
        let posted = || {
            self.records
                .iter()
                .filter(names_sale)
                .filter(|record| !NOT_POSTED.contains(&state(record)))
        };
        let is_ours = |record: &&Json| {
            id(record, &["id"]).is_some_and(|id| self.is_our_payout(id, sale, tenant))
        };
        let payout = |record: &Json| SalePayout {
            sale: sale.text("name").unwrap_or_default(),
            customer: id(record, &["partner_id", "commercial_partner_id"]),
            amount: figure(record, "amount"),
            paid_on: posted().filter_map(booking_day).min(),
        };
        posted().filter(is_ours).map(payout).collect()
    }

    fn payout_name(&self, payment: i64, sale: &Json) -> Option<String> {
        let record = self
            .records
            .iter()
            .find(|record| id(record, &["id"]) == Some(payment))?;
        let name = record.text("memo")?.strip_prefix(&memo(sale, ""))?;
        name.starts_with("refund ").then(|| name.to_owned())
    }

    fn is_our_payout(&self, payment: i64, sale: &Json, tenant: &str) -> bool {
        let name = self
            .external_ids
            .text(&payment.to_string())
            .unwrap_or_default();
        ExternalId::part_after(
            name,
            &[tenant, "payout", sale.text("origin").unwrap_or_default()],
        )
        .is_some()
    }
}

/// The names that a payment's sale may have. A name can contain spaces.
pub(super) fn sale_names(payment: &Json) -> impl Iterator<Item = &str> {
    let memo = payment.text("memo").unwrap_or_default();
    memo.match_indices(' ').take(3).map(|(end, _)| &memo[..end])
}
