//! Books refunds as outgoing payments, each against a payment that we have booked. External ids make
//! that idempotent.

use chrono::NaiveDate;
use connector::Failure;
use connector::erp::payment::Booking;
use connector::erp::value;
use model::json::Json;
use model::ledger::RefundEntry;
use rust_decimal::Decimal;
use serde_json::json;

use super::outflows::Outflow;
use super::snapshot::{Sale, figure};
use super::{Goal, Problems};
use crate::external_id::ExternalId;
use crate::lookup::ids;
use crate::payment::{Direction, PAYMENT, booking_day, memo};
use crate::period::Journal;
use crate::unassigned::SalePayout;
use crate::{Session, linked_id, state};

const FIELDS: &[&str] = &[
    "state",
    "payment_type",
    "amount",
    "journal_id",
    "partner_id",
    "move_id",
    "memo",
    "date",
];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Role {
    /// A payment of the customer that we have booked.
    Received,
    /// The payout of the refund with this id: ours, or one to which staff have given its memo.
    Payout(String),
    /// Any other payout by staff.
    Manual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Draft,
    Posted,
    /// Staff have cancelled it, or reset it to a draft.
    Cancelled,
}

/// A payment of a sale, in either direction.
pub(super) struct Payment {
    /// `None` for an [`Outflow`].
    id: Option<i64>,
    day: Option<NaiveDate>,
    role: Role,
    status: Status,
    amount: Decimal,
    journal: i64,
    partner: Option<i64>,
    /// The id of its journal entry.
    entry: Option<i64>,
    /// The journal item of an [`Outflow`], whose entry can be about other sales too.
    pub(super) item: Option<i64>,
}

/// The part of a refund that is to leave the journal of a payment.
struct Payout<'a> {
    refund: &'a RefundEntry,
    against: &'a Payment,
    amount: Decimal,
}

struct PayoutPlan<'a> {
    payouts: Vec<Payout<'a>>,
    /// The parts of refunds for which no journal has anything left.
    uncovered: Vec<(&'a RefundEntry, Decimal)>,
}

impl Session<'_> {
    /// Returns whether a payout fell into a locked period.
    pub(super) async fn pay_out(
        &self,
        goal: &Goal<'_>,
        refund_ids: &[String],
        sale: &Sale,
        problems: &mut Problems,
    ) -> Result<bool, Failure> {
        let mut is_locked = false;
        let payments = self.read_payments(goal, sale).await?;
        let plan = missing(goal.ledger.refunds(), refund_ids, &payments);
        let digits = goal.order.minor_digits() as usize;
        let repeated = repeated_by_staff(goal.ledger.refunds(), &payments);
        if repeated > Decimal::ZERO {
            problems.add(format!(
                "{repeated:.digits$} {} more are booked as paid out than the shop has refunded; if staff have booked a \
                 refund again, cancel their booking in the ERP, otherwise record that money on the order; then retry",
                goal.order.currency,
            ));
        }
        for (refund, amount) in plan.uncovered {
            problems.add(format!(
                "{amount:.digits$} {} of a refund are not booked as paid out, because nothing is left of the order's \
                 booked payments; book an outgoing payment with the memo '{}' in the journal that the money has left",
                goal.order.currency,
                memo(&sale.record, &payout_name(refund)),
            ));
        }
        // All are checked before any is booked: `payments` lacks a new payout, so it would look like one by staff.
        let mut checked = Vec::new();
        for payout in plan.payouts {
            let duplicates = self.possible_duplicates(&payout, sale, &payments).await?;
            checked.push((payout, duplicates));
        }
        for (
            Payout {
                refund,
                against,
                amount,
            },
            duplicates,
        ) in checked
        {
            let name = payout_name(refund);
            if !duplicates.is_empty() {
                problems.add(format!(
                    "{amount:.digits$} {} of a refund are not booked as paid out, because {} may be that money; match \
                     it with the order that it belongs to, and retry; if it belongs to none, book an outgoing payment \
                     with the memo '{}'",
                    goal.order.currency,
                    duplicates.join(" or "),
                    memo(&sale.record, &name),
                ));
                continue;
            }
            let refund_id = refund.id.as_deref().unwrap_or_default();
            let journal = against.journal;
            let id = ExternalId::of(&[
                self.tenant,
                "payout",
                &goal.delivery.reference,
                refund_id,
                &journal.to_string(),
            ]);
            let booking = Booking {
                journal,
                name,
                amount,
                day: self.refund_day(goal, sale, refund),
            };
            is_locked |= self
                .note_locked_period(sale.id, Journal::Payments, "payout", booking.day)
                .await?;
            self.book(
                &sale.record,
                against.partner,
                Direction::Outbound,
                &id,
                &booking,
            )
            .await?;
        }
        Ok(is_locked)
    }

    /// The numbers of the bookings that may be this payout, and that are not among the sale's `payments`.
    async fn possible_duplicates(
        &self,
        payout: &Payout<'_>,
        sale: &Sale,
        payments: &[Payment],
    ) -> Result<Vec<String>, Failure> {
        let paid_on = payments.iter().filter_map(|payment| payment.day).min();
        // The payer can be one contact of a company.
        let payer = json!([
            ["id", "=", payout.against.partner],
            ["active", "in", [true, false]]
        ]);
        let payer = self
            .api
            .search("res.partner", payer, &["commercial_partner_id"])
            .await?;
        let customer = payer
            .first()
            .and_then(|payer| linked_id(payer, "commercial_partner_id"));
        let payout = SalePayout {
            sale: sale.name(),
            customer,
            amount: payout.amount,
            paid_on,
        };
        let mut unassigned = self.unassigned_bookings(&[payout]).await?;
        unassigned.retain(|found| match found.payment {
            Some(id) => payments.iter().all(|known| known.id != Some(id)),
            None => payments.iter().all(|known| known.item != found.item),
        });
        Ok(unassigned.into_iter().map(|found| found.number).collect())
    }

    /// Reports the payout of a deleted refund, unless another refund has taken its place.
    pub(super) async fn check_payout(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        problems: &mut Problems,
    ) -> Result<(), Failure> {
        // Without a journal nothing is paid out, and the API user need not see payments.
        if self.options.sales.journals.is_empty() {
            return Ok(());
        }

        let Some(refund_id) = goal.refund_id() else {
            return Ok(());
        };
        let payments = self.read_payments(goal, sale).await?;
        let own = posted(&payments, |payment| {
            payment.role == Role::Payout(refund_id.to_owned())
        });
        let refunded: Decimal = goal.ledger.refunds().iter().map(returned).sum();
        let surplus =
            own.min(posted(&payments, |payment| payment.role != Role::Received) - refunded);
        if surplus > Decimal::ZERO {
            problems.add(format!(
                "{surplus:.digits$} {} of the deleted refund are booked as paid out; if the customer has not got them, \
                 cancel that payment in the ERP, otherwise enter the refund in the shop again; then retry",
                goal.order.currency,
                digits = goal.order.minor_digits() as usize
            ));
        }
        Ok(())
    }

    /// Our payments of the sale, and the payouts of staff that name it or are matched with its items.
    pub(super) async fn read_payments(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
    ) -> Result<Vec<Payment>, Failure> {
        const MATCHED: &str = "move_id.line_ids.matched_credit_ids.credit_move_id.move_id";
        let documents: Vec<i64> = sale.books.counted().map(|document| document.id).collect();
        let names_sale = memo(&sale.record, "%");
        let domain = json!([
            ["partner_type", "=", "customer"],
            "|",
            "|",
            ["memo", "=like", names_sale],
            ["memo", "=", sale.name()],
            [
                MATCHED,
                "any",
                ["|", ["id", "in", documents], ["ref", "=like", names_sale]]
            ],
        ]);
        let mut records = self.api.search(PAYMENT, domain, FIELDS).await?;
        records.sort_by_key(|record| value::id(record, &["id"]));
        let names = self.names_of(PAYMENT, &ids(&records)).await?;
        let mut reset = Vec::new();
        if records.iter().any(|record| state(record) == "draft") {
            let was_posted = json!([
                ["id", "in", ids(&records)],
                ["move_id.posted_before", "=", true]
            ]);
            reset = ids(&self.api.search(PAYMENT, was_posted, &["id"]).await?);
        }
        let payment = |record: &Json| {
            let id = value::id(record, &["id"])?;
            let name = names.text(&id.to_string()).unwrap_or_default();
            let part =
                |kind| ExternalId::part_after(name, &[self.tenant, kind, &goal.delivery.reference]);
            let role = match part("payout") {
                Some(refund_id) => Role::Payout(refund_id),
                None if part("payment").is_some() => Role::Received,
                None if ExternalId::is_of_tenant(name, self.tenant) => return None,
                None if record.text("payment_type") != Some("outbound") => return None,
                None => {
                    let text = record.text("memo").unwrap_or_default();
                    let refund = goal
                        .ledger
                        .refunds()
                        .iter()
                        .find(|entry| memo(&sale.record, &payout_name(entry)) == text);
                    refund
                        .and_then(|entry| entry.id.clone())
                        .map_or(Role::Manual, Role::Payout)
                }
            };
            let status = match state(record) {
                "draft" if !reset.contains(&id) => Status::Draft,
                "draft" | "canceled" | "rejected" => Status::Cancelled,
                _ => Status::Posted,
            };
            Some(Payment {
                id: Some(id),
                day: booking_day(record),
                role,
                status,
                amount: figure(record, "amount"),
                journal: linked_id(record, "journal_id")?,
                partner: linked_id(record, "partner_id"),
                entry: linked_id(record, "move_id"),
                item: None,
            })
        };
        let mut payments: Vec<Payment> = records.iter().filter_map(payment).collect();
        if !goal.ledger.refunds().is_empty() {
            let outflows = self
                .read_outflows(sale, &journal_entries(sale, &payments))
                .await?;
            add_outflows(&mut payments, outflows);
        }
        Ok(payments)
    }
}

/// The ids of the journal entries of a sale's documents and payments.
pub(super) fn journal_entries(sale: &Sale, payments: &[Payment]) -> Vec<i64> {
    let documents = sale.books.counted().map(|document| document.id);
    documents
        .chain(payments.iter().filter_map(|payment| payment.entry))
        .collect()
}

/// Adds outflows as payouts of staff, except those with which the bank only confirms a payout.
fn add_outflows(payments: &mut Vec<Payment>, mut outflows: Vec<Outflow>) {
    for payout in payments
        .iter()
        .filter(|payment| payment.role != Role::Received && payment.status == Status::Posted)
    {
        // Since Odoo 18 a payment can leave the journal entry to its statement line.
        let confirms = |one: &Outflow| {
            one.amount == payout.amount && (one.is_in_suspense || payout.entry.is_none())
        };
        if let Some(place) = outflows.iter().position(confirms) {
            outflows.remove(place);
        }
    }
    payments.extend(outflows.into_iter().map(
        |Outflow {
             item,
             journal,
             amount,
             ..
         }| Payment {
            id: None,
            day: None,
            role: Role::Manual,
            status: Status::Posted,
            amount,
            journal,
            partner: None,
            entry: None,
            item: Some(item),
        },
    ));
}

/// What follows the sale's number in the memo of a refund's payout.
fn payout_name(entry: &RefundEntry) -> String {
    format!(
        "refund {}",
        entry
            .refund
            .external_refund_id
            .as_deref()
            .or(entry.id.as_deref())
            .unwrap_or_default()
    )
}

/// The money that a refund has moved.
fn returned(entry: &RefundEntry) -> Decimal {
    entry.refund.amount - entry.split.waived
}

fn posted(payments: &[Payment], is_meant: impl Fn(&Payment) -> bool) -> Decimal {
    let posted = payments
        .iter()
        .filter(|payment| payment.status == Status::Posted && is_meant(payment));
    posted.map(|payment| payment.amount).sum()
}

fn is_payout_of(payment: &Payment, refund: &RefundEntry) -> bool {
    matches!(&payment.role, Role::Payout(id) if refund.id.as_ref() == Some(id))
}

/// How much of the refunds' own payouts staff have booked as well. Odoo offers to pay a credit note
/// from its posting until we have matched it.
fn repeated_by_staff(refunds: &[RefundEntry], payments: &[Payment]) -> Decimal {
    let own = posted(payments, |payment| {
        refunds.iter().any(|refund| is_payout_of(payment, refund))
    });
    let manual = posted(payments, |payment| payment.role == Role::Manual);
    let refunded: Decimal = refunds.iter().map(returned).sum();
    (own + manual - refunded).clamp(Decimal::ZERO, own.min(manual))
}

/// The payouts that the refunds with these ids lack. One that staff have cancelled is not made again.
fn missing<'a>(
    refunds: &'a [RefundEntry],
    refund_ids: &[String],
    payments: &'a [Payment],
) -> PayoutPlan<'a> {
    let is_ours = |refund: &RefundEntry| {
        refund.id.as_ref().is_some_and(|id| refund_ids.contains(id))
            && !payments
                .iter()
                .any(|payment| is_payout_of(payment, refund) && payment.status == Status::Cancelled)
    };
    // Payouts of staff and of deleted refunds count first for the refunds that are left to staff.
    let mut spare = posted(payments, |payment| {
        payment.role != Role::Received
            && !refunds.iter().any(|refund| is_payout_of(payment, refund))
    });
    let mut refunds: Vec<&RefundEntry> = refunds.iter().collect();
    refunds.sort_by_key(|refund| is_ours(refund));

    // Whoever books an order's payments also books its payouts.
    let has_received = posted(payments, |payment| payment.role == Role::Received) > Decimal::ZERO;
    let mut uncovered = Vec::new();
    let mut payouts: Vec<Payout<'_>> = Vec::new();
    for refund in refunds {
        let unpaid = (returned(refund) - posted(payments, |payment| is_payout_of(payment, refund)))
            .max(Decimal::ZERO);
        let covered = unpaid.min(spare);
        spare -= covered;
        let mut rest = unpaid - covered;
        for against in payments
            .iter()
            .filter(|payment| payment.role == Role::Received)
        {
            let is_in_journal = |payment: &Payment| payment.journal == against.journal;
            let planned = payouts
                .iter()
                .filter(|payout| is_in_journal(payout.against));
            let left = posted(payments, |payment| {
                is_in_journal(payment) && payment.role == Role::Received
            }) - posted(payments, |payment| {
                is_in_journal(payment) && payment.role != Role::Received
            }) - planned.map(|payout| payout.amount).sum::<Decimal>();
            let amount = rest.min(left);
            if amount > Decimal::ZERO {
                rest -= amount;
                payouts.push(Payout {
                    refund,
                    against,
                    amount,
                });
            }
        }
        if rest > Decimal::ZERO && has_received && is_ours(refund) {
            uncovered.push((refund, rest));
        }
    }
    // The others have only used up their share of the payments.
    payouts.retain(|payout| is_ours(payout.refund));
    PayoutPlan { payouts, uncovered }
}

#[cfg(test)]
mod tests {
    use model::body::Body;

    use super::*;

    fn body<T: Body>(value: &serde_json::Value) -> T {
        T::read(&model::json::parse(value.to_string().as_bytes()).unwrap()).unwrap()
    }

    fn payment(role: Role, amount: i64, journal: i64) -> Payment {
        Payment {
            id: None,
            day: None,
            role,
            status: Status::Posted,
            amount: amount.into(),
            journal,
            partner: None,
            entry: None,
            item: None,
        }
    }

    /// The amounts and journals for a refund of 40, of which 10 moved no money. Staff have an older one of 20.
    fn plan(payments: &[Payment]) -> Vec<String> {
        let refunds =
            [("old", "20", "0"), ("new", "40", "10")].map(|(id, amount, waived)| RefundEntry {
                id: Some(id.to_owned()),
                refund: body(&json!({"orderId": "o", "amount": amount, "currency": "EUR"})),
                split: body(&json!({"repaid": "0", "waived": waived})),
            });
        let PayoutPlan { payouts, uncovered } = missing(&refunds, &["new".to_owned()], payments);
        let payouts = payouts
            .iter()
            .map(|payout| format!("{} from {}", payout.amount, payout.against.journal));
        payouts
            .chain(
                uncovered
                    .iter()
                    .map(|(_, amount)| format!("{amount} uncovered")),
            )
            .collect()
    }

    #[test]
    fn a_journal_pays_out_no_more_than_it_has_received() {
        assert_eq!(plan(&[]), [""; 0]);
        assert_eq!(plan(&[payment(Role::Received, 100, 1)]), ["30 from 1"]);
        assert_eq!(
            plan(&[
                payment(Role::Received, 25, 1),
                payment(Role::Received, 9, 2)
            ]),
            ["5 from 1", "9 from 2", "16 uncovered"]
        );
        assert_eq!(plan(&[payment(Role::Received, 15, 1)]), ["30 uncovered"]);
    }

    #[test]
    fn a_statement_line_counts_unless_it_confirms_a_payout() {
        let after = |amount: i64, is_in_suspense, entry| {
            let mut payments = vec![
                payment(Role::Received, 100, 1),
                Payment {
                    entry,
                    ..payment(Role::Manual, 20, 1)
                },
            ];
            add_outflows(
                &mut payments,
                vec![Outflow {
                    item: 1,
                    journal: 1,
                    amount: amount.into(),
                    is_in_suspense,
                }],
            );
            plan(&payments)
        };
        assert_eq!(after(30, true, Some(1)), [""; 0]);
        assert_eq!(after(20, false, Some(1)), ["10 from 1"]);
        assert_eq!(after(20, true, Some(1)), ["30 from 1"]);
        assert_eq!(after(20, false, None), ["30 from 1"]);
    }

    #[test]
    fn a_refund_is_paid_out_once_whoever_has_booked_it() {
        let after = |payout| plan(&[payment(Role::Received, 100, 1), payout]);
        let own = |status| Payment {
            status,
            ..payment(Role::Payout("new".to_owned()), 30, 1)
        };
        assert_eq!(after(own(Status::Draft)), ["30 from 1"]);
        assert_eq!(after(own(Status::Posted)), [""; 0]);
        assert_eq!(after(own(Status::Cancelled)), [""; 0]);
        assert_eq!(after(payment(Role::Manual, 20, 1)), ["30 from 1"]);
        assert_eq!(after(payment(Role::Manual, 45, 2)), ["5 from 1"]);
        assert_eq!(
            after(payment(Role::Payout("deleted".to_owned()), 50, 1)),
            [""; 0]
        );
    }
}
