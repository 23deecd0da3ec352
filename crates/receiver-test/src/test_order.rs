//! An order of the test. Each method lets something happen to the order's ledger, and returns the
//! message that the service would send for it.

use connector::erp::message::{self, Fields};
use connector::erp::{DesiredState, MessageType, Notice, Outgoing, RefundNotice, desired};
use ledger::comparison::{ReplacedSku, replaced_skus};
use ledger::{CancelledBy, Ledger, LedgerEvent, RefundEntry, ReversedPayment, StateEvent};
use model::json::Json;
use model::order::{Order, OrderLine};
use model::payment::{Payment, Reversal};
use model::refund::{Refund, RefundedLine};
use model::time::{Timestamp, rfc3339};
use rust_decimal::Decimal;

use super::session::{Interrupt, not_tested};
use super::template::OrderTemplate;

/// The channel of every test order, and so the beginning of its reference.
pub const CHANNEL: &str = "erp-test";

/// An order that exists only in the test and in the receiver.
pub(super) struct TestOrder {
    pub(super) reference: String,
    pub(super) ledger: Ledger,
    /// The identities of its payments, refunds and reversals.
    pub(super) identities: Vec<String>,
    /// The SKUs that its amendments have taken off their lines.
    pub(super) replaced_skus: Vec<ReplacedSku>,
    template: OrderTemplate,
    /// Its `externalOrderId`.
    name: String,
    /// What all of its ids begin with, after their kind.
    stem: String,
    /// How many ids it has taken. Its own id has the number 0.
    ids_taken: u32,
    sequence: i64,
    created_at: Timestamp,
}

impl TestOrder {
    /// The order with this number in its run. `waits_for_payment` becomes its `holdUntilPaid`.
    pub(super) fn new(
        template: &OrderTemplate,
        (run_id, number): (u64, u16),
        waits_for_payment: bool,
        now: Timestamp,
    ) -> TestOrder {
        let name = format!("{:08x}-{number}", run_id >> 32);

        // Whatever names one order in the template would make its copies look like duplicates.
        let mut order = template.order.clone();
        order.channel = Some(CHANNEL.to_owned());
        order.external_order_id = Some(name.clone());
        order.external_order_number = None;
        if let Some(payment) = &mut order.payment {
            payment.reference = None;
            payment.hold_until_paid = None;
        }

        if waits_for_payment {
            let payment = order.payment.get_or_insert(model::order::OrderPayment {
                method: None,
                status: None,
                reference: None,
                amount: None,
                hold_until_paid: None,
            });
            payment.hold_until_paid = Some(true);
        }

        TestOrder {
            reference: format!("{CHANNEL}/{name}"),
            ledger: Ledger::new(order),
            identities: Vec::new(),
            replaced_skus: Vec::new(),
            template: template.clone(),
            name,
            stem: format!("{run_id:016x}{number:04x}"),
            ids_taken: 0,
            sequence: now.and_utc().timestamp_micros(),
            created_at: now,
        }
    }

    /// The new order with one of its pieces on a line of its own.
    pub(super) fn with_extra_line(mut self) -> TestOrder {
        let mut order = self.ledger.order().clone();
        self.template.add_extra_line(&mut order);

        self.ledger = Ledger::new(order);
        self
    }

    /// The line that the rules change.
    pub(super) fn first_product_line(&self) -> &OrderLine {
        let line = self.ledger.order().line(&self.template.line_id);
        line.expect("no rule removes it")
    }

    pub(super) fn export(&mut self) -> Result<Outgoing, Interrupt> {
        self.apply(&LedgerEvent::State(StateEvent::Exported))?;

        let fields = message::export(self.ledger.order());
        Ok(self.message(MessageType::OrderCreated, fields, true))
    }

    /// The order's total in two parts. Two payments of one amount show a receiver that takes the
    /// second for a copy of the first.
    pub(super) fn halves(&self) -> [Decimal; 2] {
        let gross = self.template.gross;
        let half = (gross / Decimal::TWO).round_dp(self.ledger.order().minor_digits());
        [half, gross - half]
    }

    pub(super) fn pay_in_full(&mut self) -> Result<Outgoing, Interrupt> {
        self.pay(self.template.gross)
    }

    pub(super) fn pay(&mut self, amount: Decimal) -> Result<Outgoing, Interrupt> {
        let order = self.ledger.order().clone();
        let method = order.payment.as_ref().and_then(|one| one.method.clone());
        let payment_id = self.new_id("pay");
        let payment = Payment {
            order_id: self.id("ord", 0),
            amount,
            currency: order.currency.clone(),
            method: method.unwrap_or_else(|| "card".to_owned()),
            reference: Some(self.new_identity("pi")),
            paid_at: None,
            in_full: None,
        };

        let has_waited = self.ledger.awaits_payment();
        self.apply(&LedgerEvent::Paid(payment_id.clone(), payment.clone()))?;
        let releases_hold = has_waited && !self.ledger.awaits_payment();

        Ok(self.announce(Notice::PaymentReceived {
            payment_id: &payment_id,
            payment: &payment,
            released_order: releases_hold.then_some(&order),
        }))
    }

    /// Charges back the price of one piece. `paid` is the message of the payment.
    pub(super) fn reverse(&mut self, paid: &Outgoing) -> Result<Outgoing, Interrupt> {
        let content = &paid.content;
        let (Some(payment_id), Some(payment)) = (&content.payment_id, &content.payment) else {
            unreachable!("only a payment is reversed");
        };

        let reversal = Reversal {
            reference: self.new_identity("dp"),
            amount: self.template.piece.gross,
            reason: None,
            reversed_at: None,
        };
        let reversed = ReversedPayment {
            id: Some(payment_id.clone()),
            reference: payment.reference.clone(),
            amount: payment.amount,
        };
        self.apply(&LedgerEvent::PaymentReversed(reversed, reversal.clone()))?;

        let order = &self.ledger.order().clone();
        Ok(self.announce(Notice::PaymentReversed {
            payment_id,
            payment_reference: payment.reference.as_deref(),
            reversal: &reversal,
            order,
        }))
    }

    /// Refunds one piece, which is then not to ship.
    pub(super) fn refund(&mut self) -> Result<Outgoing, Interrupt> {
        let amount = self.template.piece.gross;
        let refund_id = self.new_id("ref");
        let refund = Refund {
            order_id: self.id("ord", 0),
            amount,
            currency: self.ledger.order().currency.clone(),
            external_refund_id: Some(self.new_identity("re")),
            reason: None,
            items: vec![RefundedLine {
                line_id: self.template.line_id.clone(),
                qty: Decimal::ONE,
                amount: Some(amount),
            }],
            taxes: Vec::new(),
            refunded_at: None,
            returned_via: None,
        };
        self.apply(&LedgerEvent::Refunded(refund_id.clone(), refund))?;

        let order = &self.ledger.order().clone();
        let entry = self.only_refund();
        Ok(self.announce(Notice::RefundCreated(RefundNotice {
            refund_id: &refund_id,
            refund: &entry,
            earlier: &[],
            order,
        })))
    }

    pub(super) fn withdraw_refund(&mut self) -> Result<Outgoing, Interrupt> {
        let entry = self.only_refund();
        let refund_id = entry.id.clone().expect("the test has given it an id");
        self.apply(&LedgerEvent::RefundDeleted(refund_id.clone()))?;

        let order = &self.ledger.order().clone();
        Ok(self.announce(Notice::RefundWithdrawn(RefundNotice {
            refund_id: &refund_id,
            refund: &entry,
            earlier: &[],
            order,
        })))
    }

    /// Removes one piece from the order.
    pub(super) fn amend(&mut self) -> Result<Outgoing, Interrupt> {
        let mut order = self.ledger.order().clone();
        self.template.remove_piece(&mut order);
        self.amend_to(&order)
    }

    pub(super) fn remove_extra_line(&mut self) -> Result<Outgoing, Interrupt> {
        let mut order = self.ledger.order().clone();
        self.template.remove_extra_line(&mut order);
        self.amend_to(&order)
    }

    /// Puts another product on the first product line, for the same price.
    pub(super) fn replace_product(&mut self) -> Result<Outgoing, Interrupt> {
        let Some(other) = &self.template.other_product else {
            return not_tested("Your --order needs a second product with a `sku`.");
        };

        let mut order = self.ledger.order().clone();
        for line in &mut order.items {
            if line.line_id.as_ref() == Some(&self.template.line_id) {
                line.sku.clone_from(&other.sku);
                line.name.clone_from(&other.name);
                line.variant_id.clone_from(&other.variant_id);
            }
        }

        self.amend_to(&order)
    }

    fn amend_to(&mut self, order: &Order) -> Result<Outgoing, Interrupt> {
        let previous = self.ledger.order().clone();
        self.apply(&LedgerEvent::Amended(Box::new(order.clone())))?;
        self.replaced_skus.extend(replaced_skus(&previous, order));

        Ok(self.announce(Notice::OrderAmended {
            order,
            previous: &previous,
            releases_hold: false,
        }))
    }

    pub(super) fn hold(&mut self) -> Result<Outgoing, Interrupt> {
        self.apply(&LedgerEvent::Held(true))?;

        let order = &self.ledger.order().clone();
        Ok(self.announce(Notice::OrderHeld { order }))
    }

    pub(super) fn release(&mut self) -> Result<Outgoing, Interrupt> {
        self.apply(&LedgerEvent::Held(false))?;

        let order = &self.ledger.order().clone();
        Ok(self.announce(Notice::OrderReleased { order }))
    }

    pub(super) fn cancel(&mut self) -> Result<Outgoing, Interrupt> {
        self.request_cancellation(StateEvent::CancelConfirmed)
    }

    /// A cancellation that the ERP has to decline.
    pub(super) fn cancel_too_late(&mut self) -> Result<Outgoing, Interrupt> {
        self.request_cancellation(StateEvent::CancelDeclined)
    }

    fn request_cancellation(&mut self, outcome: StateEvent) -> Result<Outgoing, Interrupt> {
        let requested = StateEvent::CancelRequested(CancelledBy::Shop);
        self.apply(&LedgerEvent::State(requested))?;

        let reason = Some("This order is only a test.");
        let message = self.announce(Notice::OrderCancelled { reason });

        self.apply(&LedgerEvent::State(outcome))?;
        Ok(message)
    }

    pub(super) fn reopen(&mut self) -> Result<Outgoing, Interrupt> {
        let reopened = StateEvent::Reopened { is_exported: true };
        self.apply(&LedgerEvent::State(reopened))?;

        let order = &self.ledger.order().clone();
        let held = self.ledger.awaits_payment();
        Ok(self.announce(Notice::OrderReopened { order, held }))
    }

    /// The order's latest message as the service sends it after a restore of its database, when the
    /// shop has repeated its request. All ids of the service are new, and the sequence is higher.
    pub(super) fn after_restore(&mut self, latest: &Outgoing) -> Outgoing {
        let stem = &self.stem;
        let (old_ids, new_ids) = (format!("_{stem}0"), format!("_{stem}1"));
        let mut payload = latest.payload.replace(&old_ids, &new_ids);

        if let Some((sequence, _)) = &latest.content.desired {
            self.sequence += 1;
            payload = payload.replace(&sequence.to_string(), &self.sequence.to_string());
        }

        self.outgoing(&payload)
    }

    /// An earlier message under a new `webhook-id`, so that only its content shows that it is old.
    pub(super) fn late_copy(&mut self, earlier: &Outgoing) -> Outgoing {
        self.outgoing(&earlier.payload)
    }

    fn apply(&mut self, event: &LedgerEvent) -> Result<(), Interrupt> {
        self.ledger = self.ledger.apply(event).map_err(|rejection| {
            Interrupt::NotTested(format!(
                "The service would reject this step for your order ({rejection:?}). Use a simpler --order."
            ))
        })?;
        Ok(())
    }

    fn only_refund(&self) -> RefundEntry {
        let refund = self.ledger.refunds().first();
        refund.expect("the rule has refunded a unit").clone()
    }

    fn announce(&mut self, notice: Notice<'_>) -> Outgoing {
        let has_desired_state = notice.has_desired_state();
        self.message(notice.message_type(), notice.fields(), has_desired_state)
    }

    fn message(
        &mut self,
        message_type: MessageType,
        content: Fields,
        has_desired_state: bool,
    ) -> Outgoing {
        let mut fields: Fields = vec![
            ("type", message_type.as_str().into()),
            ("reference", self.reference.as_str().into()),
            ("orderId", self.id("ord", 0).into()),
            ("occurredAt", rfc3339(self.created_at).into()),
        ];
        fields.extend(content);

        if has_desired_state {
            self.sequence += 1;
            let state = DesiredState::of(&self.ledger);
            fields.push((desired::FIELD, state.to_json(self.sequence)));
        }

        let fields = fields.into_iter().map(|(name, value)| (name.into(), value));
        self.outgoing(&Json::Object(fields.collect()).to_string())
    }

    fn outgoing(&mut self, payload: &str) -> Outgoing {
        let message_id = self.new_id("msg");
        Outgoing::new(&message_id, payload, 1, self.created_at)
            .expect("the payload has a type and a reference")
    }

    /// An id of the service, with 32 hexadecimal digits. The digit after the stem is 0, until
    /// [`TestOrder::after_restore`] changes it.
    fn id(&self, kind: &str, number: u32) -> String {
        format!("{kind}_{}0{number:011x}", self.stem)
    }

    fn new_id(&mut self, kind: &str) -> String {
        self.ids_taken += 1;
        self.id(kind, self.ids_taken)
    }

    /// The shop's own name of a payment, a refund or a reversal. It survives a restore.
    fn new_identity(&mut self, kind: &str) -> String {
        let identity = format!("{kind}_{}-{}", self.name, self.identities.len() + 1);
        self.identities.push(identity.clone());
        identity
    }
}
