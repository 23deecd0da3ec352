//! The refunds of an order. Each is either sent once or left to an operator, never both.

use connector::shop::{ShopRefund, Stage};
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::{Action, Facts, OurOrder, Plan, Step};
use crate::db::{self, Timestamp};
use crate::issues::{Issue, IssueCode, State, refund_subject};

/// The most refunds of one order that are sent.
const MAX_REFUNDS: usize = 20;

/// The shop's refunds that are not dealt with yet.
#[derive(Debug, Default)]
pub(super) struct Refunds {
    /// Those that can be sent now, oldest first.
    pub(super) ready: Vec<ShopRefund>,
    /// Whether one of them waits for its details.
    pub(super) awaits_shop: bool,
    /// Whether any refund of the order was sent, or is going to be.
    pub(super) any_is_ours: bool,
}

impl<'a> Plan<'a> {
    /// Finds the refunds to send, and raises the issues of those that have to wait.
    pub(super) fn classify_refunds(&mut self, ours: &OurOrder) -> Refunds {
        let Facts { current, shop, .. } = self.facts;
        let mut refunds = Refunds {
            any_is_ours: !ours.refunds.is_empty(),
            ..Refunds::default()
        };
        // The withdrawal of a refund raises this issue if the ERP cannot follow it.
        self.keep_where(|issue, _| {
            issue.code == IssueCode::RefundDeleted
                && issue
                    .params
                    .value
                    .as_ref()
                    .is_some_and(|id| !is_sent(ours, id))
        });
        if current.refund_ids.len() > MAX_REFUNDS || (current.refunds.is_none() && !shop.has_api) {
            let subject = self.subject(&current.refund_ids.join(","));
            self.raise(
                Issue::new(IssueCode::RefundsUnreadable)
                    .subject(&subject)
                    .value(&current.refund_ids.len().to_string()),
            );
            self.keep_where(|issue, _| {
                matches!(
                    issue.code,
                    IssueCode::RefundAwaitingDetails | IssueCode::RefundNotSent
                )
            });
            return refunds;
        }
        for id in &current.refund_ids {
            let listed = current
                .refunds
                .iter()
                .flatten()
                .find(|refund| refund.id == *id);
            // A refund of zero only returns goods to the shop's stock.
            if is_sent(ours, id) || listed.is_some_and(|refund| refund.amount.is_zero()) {
                continue;
            }
            let subject = self.subject(id);
            if self.is_left_to_operator(&subject) {
                self.keep_where(|issue, _| issue.subject == subject);
                continue;
            }
            match self.details(id, listed) {
                Ok(refund) => refunds.ready.push(refund.clone()),
                Err(reason) => {
                    refunds.awaits_shop = true;
                    refunds.any_is_ours |= !self.is_too_old(ours, None);
                    let issue =
                        self.refund_issue(IssueCode::RefundAwaitingDetails, ours, id, listed);
                    self.raise(issue.detail(reason));
                }
            }
        }
        if current.deleted {
            self.find_hidden_refunds(ours, &mut refunds);
        } else {
            self.check_deleted_refunds(ours);
        }
        refunds.any_is_ours |= refunds
            .ready
            .iter()
            .any(|refund| !self.is_too_old(ours, refund.refunded_at));
        refunds
    }

    /// An operator who was asked to write a credit note may have done so without closing the issue.
    fn is_left_to_operator(&self, subject: &str) -> bool {
        self.facts.issues.iter().any(|(issue, state)| {
            issue.subject == subject
                && (*state == State::Closed || issue.code != IssueCode::RefundAwaitingDetails)
        })
    }

    /// A refund with its lines, without which the credit note could have the wrong tax; or why
    /// they are not known.
    fn details(
        &mut self,
        id: &str,
        listed: Option<&'a ShopRefund>,
    ) -> Result<&'a ShopRefund, &'a str> {
        let listed = listed.ok_or("The order lists a refund that is unreadable.")?;
        if !self.facts.shop.has_api {
            return Ok(listed);
        }
        match self.fetch_refunds()?.iter().find(|refund| refund.id == id) {
            None => Err("The shop does not return it. If the order is in the trash, restore it."),
            Some(refund) if refund.amount.is_zero() => {
                Err("The shop returns it without its amount.")
            }
            // A failing database hides the lines of the order and those of the refund alike.
            Some(refund) if refund.lines.is_empty() && self.facts.current.order.is_err() => {
                Err("The order is unreadable, too.")
            }
            Some(refund) => Ok(refund),
        }
    }

    fn fetch_refunds(&mut self) -> Result<&'a [ShopRefund], &'a str> {
        if let Some(result) = &self.facts.results.refunds {
            return result.as_deref().map_err(String::as_str);
        }
        if !self.actions.contains(&Action::FetchRefunds) {
            self.actions.push(Action::FetchRefunds);
        }
        Err("They have not been requested yet.")
    }

    pub(super) fn fetched_refund(&self, id: &str) -> Option<&'a ShopRefund> {
        self.facts
            .results
            .refunds
            .iter()
            .flatten()
            .flatten()
            .find(|refund| refund.id == id)
    }

    pub(super) fn last_refund_at(&self) -> Option<Timestamp> {
        self.facts
            .results
            .refunds
            .iter()
            .flatten()
            .flatten()
            .filter_map(|refund| refund.refunded_at)
            .max()
    }

    /// Whether an order in the trash is refunded in full without listing those refunds.
    pub(super) fn are_refunds_hidden(&self) -> bool {
        let current = &self.facts.current;
        let listed: Decimal = current
            .refunds
            .iter()
            .flatten()
            .map(|refund| refund.amount)
            .sum();
        current.deleted
            && current.stage == Stage::Refunded
            && current.total.is_none_or(|(gross, _)| listed < gross)
    }

    /// A deleted order may not list its refunds. Those that were waiting go on all the same.
    fn find_hidden_refunds(&mut self, ours: &OurOrder, refunds: &mut Refunds) {
        let Facts {
            current,
            shop,
            issues,
            ..
        } = self.facts;
        if self.are_refunds_hidden() && !ours.ledger.balance().is_fully_refunded() {
            self.raise(Issue::new(IssueCode::RefundsHidden).subject(&self.subject("hidden")));
        }
        let known = current
            .refund_ids
            .iter()
            .chain(ours.refunds.iter().map(|(id, _)| id));
        let known: Vec<String> = known.map(|id| self.subject(id)).collect();
        for (issue, _) in issues
            .iter()
            .filter(|(issue, _)| !known.contains(&issue.subject))
        {
            if issue.code == IssueCode::RefundAwaitingDetails
                && shop.has_api
                && !self.is_left_to_operator(&issue.subject)
            {
                let mut fetched = self.fetch_refunds().unwrap_or_default().iter();
                match fetched.find(|refund| {
                    self.subject(&refund.id) == issue.subject && !refund.amount.is_zero()
                }) {
                    Some(refund) => refunds.ready.push(refund.clone()),
                    None => self.raise(issue.clone()),
                }
            } else if issue.code.is_about_refund() && issue.code != IssueCode::RefundsHidden {
                self.raise(issue.clone());
            }
        }
    }

    /// Withdraws or reports the refunds that were sent, and that the order does not list any more.
    fn check_deleted_refunds(&mut self, ours: &OurOrder) {
        let Facts { current, shop, .. } = self.facts;
        for (id, _) in ours
            .refunds
            .iter()
            .filter(|(id, by_inbox)| *by_inbox && !current.refund_ids.contains(id))
        {
            let deleted =
                Issue::refund_deleted(&shop.channel, &self.facts.event.external_order_id, id);
            if !shop.has_api || self.is_left_to_operator(&deleted.subject) {
                self.raise(deleted);
                continue;
            }
            // An order can arrive without a part of it, so the shop has to confirm.
            match self.fetch_refunds() {
                Ok(fetched) if fetched.iter().any(|refund| refund.id == *id) => {}
                Ok(_) => {
                    let body = json!({ "externalRefundId": id });
                    if let Some(rejection) = self.submit(Step::WithdrawRefund(id.clone()), &body) {
                        self.raise(deleted.detail(&rejection.detail));
                    }
                }

                Err(error) => {
                    self.raise(
                        Issue::new(IssueCode::RefundMissing)
                            .subject(&self.subject("missing"))
                            .detail(error),
                    );
                }
            }
        }
    }

    /// Sends the refunds that are ready.
    pub(super) fn refund(&mut self, ours: &OurOrder, refunds: &Refunds) {
        // A refund does not overtake its payment. It follows with the same recheck.
        let payment_waits = |action: &Action| matches!(action, Action::Raise(issue) if issue.code == IssueCode::PaymentAwaitingOrder);
        if self.actions.iter().any(payment_waits) {
            return;
        }
        for refund in &refunds.ready {
            self.send_refund(ours, refund);
        }
    }

    /// The sum of the shop's refunds that the ledger does not have yet.
    pub(super) fn unrecorded_refunds(&self, ours: &OurOrder) -> Decimal {
        let current = &self.facts.current;
        // Without their amounts, the status still says that the refunds come to the total.
        if let (None, Stage::Refunded, Some((total, _))) =
            (&current.refunds, current.stage, current.total)
        {
            return (total - ours.ledger.balance().refunded).max(Decimal::ZERO);
        }
        let listed = current.refunds.iter().flatten();
        let unsent: Decimal = listed
            .filter(|refund| !is_sent(ours, &refund.id))
            .map(|refund| refund.amount)
            .sum();
        let by_hand = ours
            .ledger
            .refunds()
            .iter()
            .filter(|entry| entry.id.is_none());
        (unsent - by_hand.map(|entry| entry.refund.amount).sum::<Decimal>()).max(Decimal::ZERO)
    }

    pub(super) fn send_refund(&mut self, ours: &OurOrder, refund: &ShopRefund) {
        let reason = if self
            .find(IssueCode::RefundsUnreadable, State::Closed)
            .is_some()
        {
            Some("An operator has booked refunds of this order by hand.".to_owned())
        } else if self.is_too_old(ours, refund.refunded_at) {
            Some(self.too_old_reason(ours))
        } else {
            let body = self.refund_body(ours, refund);
            self.submit(Step::Refund(refund.id.clone()), &body)
                .map(|rejection| rejection.detail)
        };
        if let Some(reason) = reason {
            self.raise(
                self.refund_issue(IssueCode::RefundNotSent, ours, &refund.id, Some(refund))
                    .detail(&reason),
            );
        }
    }

    /// Version 0.1 forgot after the key retention that an operator had booked a refund.
    fn is_too_old(&self, ours: &OurOrder, refunded_at: Option<Timestamp>) -> bool {
        refunded_at.unwrap_or(ours.created_at) + self.facts.shop.key_retention < self.facts.now
    }

    fn too_old_reason(&self, ours: &OurOrder) -> String {
        let still_ships = self.facts.current.stage == Stage::Refunded && ours.is_active();
        let advice = if still_ships {
            " The order is not cancelled here: to stop the delivery, cancel it."
        } else {
            ""
        };
        format!("An operator may have booked it long ago.{advice}")
    }

    fn refund_body(&self, ours: &OurOrder, refund: &ShopRefund) -> Value {
        let items = refund.lines.iter().map(
            |line| json!({ "lineId": line.line_id, "qty": line.qty.to_string(), "amount": line.amount.to_string() }),
        );
        json!({
            "orderId": ours.order_id,
            "amount": refund.amount.to_string(),
            "currency": self.facts.current.total.map(|(_, currency)| currency.code()),
            "externalRefundId": refund.id,
            // Erased personal data must not come back.
            "reason": refund.reason.as_ref().filter(|_| !ours.erased),
            "items": items.collect::<Value>(),
            "refundedAt": refund.refunded_at.map(db::rfc3339),
        })
    }

    fn refund_issue(
        &self,
        code: IssueCode,
        ours: &OurOrder,
        id: &str,
        refund: Option<&ShopRefund>,
    ) -> Issue {
        let current = &self.facts.current;
        let mut issue = Issue::new(code).subject(&self.subject(id));
        let Some((refund, (_, currency))) = refund.zip(current.total) else {
            return issue;
        };
        issue.params.before_payment = ours.ledger.paid().is_zero()
            && current
                .payment
                .as_ref()
                .is_none_or(|payment| self.is_before(ours, refund, payment));
        issue.amount(refund.amount, currency)
    }

    fn subject(&self, refund_id: &str) -> String {
        refund_subject(
            &self.facts.shop.channel,
            &self.facts.event.external_order_id,
            refund_id,
        )
    }
}

fn is_sent(ours: &OurOrder, id: &str) -> bool {
    ours.refunds.iter().any(|(sent, _)| sent == id)
}
