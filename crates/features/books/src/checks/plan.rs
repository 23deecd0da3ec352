//! Decides what the state of a sale in the ERP leads to: the counterpart of the inbox's `plan`. No
//! I/O and no clock.
//!
//! The ERP decides when an order is finished. Its quantities fill the items of our shipments, and
//! are then compared with the order's.

use connector::erp::mapping::Mappings;
use ledger::comparison::{
    AttributedMoney, Comparison, ComparisonContext, RecordedPayment, ReplacedSku, compare, is_short,
};
use ledger::sale::{MatchedLine, Sale, SaleLine, SaleShipment, Unreported, is_other_sale};
use ledger::{Fulfilment, Ledger, LedgerEvent, Returns, StateEvent};
use model::order::OrderLine;
use model::time::Timestamp;
use order_service::id::OrderId;
use order_service::issues::{Issue, IssueCode, IssueList};
use order_service::orders::rows::shipment::{self, Shipment, ShippedLine, Tracking};
use rust_decimal::Decimal;

use crate::transfer::{Transfer, TransferFacts};

/// An order accepts no more shipments than this.
const MAX_SHIPMENTS: usize = 100;

/// The issues that say why an order's sale could not be read.
pub(super) const ABOUT_READING: [IssueCode; 2] =
    [IssueCode::ReportInvalid, IssueCode::CheckFailing];

/// Our side of a sale.
#[derive(Clone, Debug)]
pub struct SaleFacts {
    /// The order's id.
    pub order_id: OrderId,
    /// The number that a report must have, if it has any. `None` if the order has no number, or if
    /// the connector finds the sale by an id of its own, which staff cannot change.
    pub erp_reference: Option<String>,
    /// The SKUs that edits have told the ERP to replace.
    pub replaced_skus: Vec<ReplacedSku>,
    /// The mappings of the ERP's connection.
    pub mappings: Mappings,
    /// The order's content, state, money and goods.
    pub ledger: Ledger,
    /// Whether the order's personal data was erased.
    pub erased: bool,
    /// Whether the sale was read after our last change of it had arrived, and not while staff may
    /// be editing it. If not, only its shipments and returns are reliable, and a later check decides
    /// the rest.
    pub is_current: bool,
    /// The order's payments, without those that were booked by hand.
    pub payments: Vec<RecordedPayment>,
    /// The ids of the refunds that the service pays out.
    pub payouts: Vec<String>,
    /// The sale's unassigned bookings that count for this order.
    pub attributed: Vec<AttributedMoney>,
    /// Present if money that staff have booked can count as the order's payment.
    pub transfers: Option<TransferFacts>,
    /// The order's previous comparison.
    pub last: Option<Comparison>,
}

impl SaleFacts {
    /// For each of the order's items, the code that the mappings give its product.
    fn product_codes(&self) -> Vec<Option<String>> {
        let items = self.ledger.order().items.iter();
        items
            .map(|line| self.mappings.code_of_line(line).map(str::to_owned))
            .collect()
    }
}

/// Something to do about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a plan has only a few actions")]
pub enum Action {
    /// Record a new shipment.
    Ship(Shipment),
    /// Replace the tracking data of the shipment with this `externalShipmentId`.
    Track(String, Tracking),
    /// Record what has come back so far.
    Return(Returns),
    /// Record that nothing is left to ship.
    Fulfil,
    /// Record that this amount was paid at this time, and tell the shop.
    RecordPayment(Decimal, Timestamp),
    /// Cancel the order, here and in the shop.
    Cancel,
    /// The order has this issue.
    Raise(Issue),
    /// After the other actions, this is how order and sale compare.
    Compare(Box<Comparison>),
}

/// Returns what has to be done about an order, in order.
#[must_use]
pub fn plan(sale: &Sale, facts: &SaleFacts) -> Vec<Action> {
    if let Some(question) = about_other_sale(sale, facts) {
        // An export that is under way may be about to store that very number.
        if !facts.is_current {
            return Vec::new();
        }
        return vec![Action::Raise(question)];
    }

    let product_codes = facts.product_codes();

    let mut sale = sale.clone();
    sale.infer_finish(&facts.ledger, &product_codes);
    let sale = &sale;

    let mut planner = Planner {
        sale,
        facts,
        lines: sale.match_lines(facts.ledger.order(), &product_codes),
        product_codes,
        ledger: facts.ledger.clone(),
        actions: Vec::new(),
    };

    planner.record_shipments();
    planner.record_returns();

    if facts.is_current && is_comparable(&facts.ledger) {
        planner.follow_cancellation();
        planner.record_finish();
        planner.compare();
    }

    planner.actions
}

/// The question whether to adopt the number of `sale`, if the order has another one. The question's
/// subject is the new number. Until an operator has answered, nothing of that sale counts.
#[must_use]
pub fn about_other_sale(sale: &Sale, facts: &SaleFacts) -> Option<Issue> {
    let number = sale.number.as_deref()?;
    if !is_other_sale(facts.erp_reference.as_deref(), Some(number)) {
        return None;
    }

    let question = Issue::new(IssueCode::ReportOfOtherSale)
        .subject(number)
        .value(number);
    if sale.is_cancelled() {
        let warning =
            "The other sales order is cancelled, so adopting its number may cancel this order.";
        return Some(question.detail(warning));
    }

    Some(question)
}

/// Raises the issues that a plan has led to, and ends those that its sale has shown to be over.
pub fn update_issues(issues: &mut IssueList, raised: Vec<Issue>, facts: &SaleFacts) {
    const OTHER_SALE: IssueCode = IssueCode::ReportOfOtherSale;

    for code in ABOUT_READING {
        issues.set(code, None);
    }

    // A sale that was read too early does not prove that any other issue is over.
    if !facts.is_current {
        issues.replace(&[], raised);
        return;
    }

    // Nor does another sale.
    if let Some(question) = raised.iter().find(|issue| issue.code == OTHER_SALE) {
        issues.set(OTHER_SALE, Some(question.clone()));
        return;
    }

    issues.set(OTHER_SALE, None);
    issues.replace(&[IssueCode::ParcelNotRecorded], raised);
}

/// Whether an order is in a state that its sale should reflect. In any other state, an open export
/// or cancellation finds the sale by itself.
pub(super) fn is_comparable(ledger: &Ledger) -> bool {
    ledger.state().is_in_erp() || ledger.state().is_cancelled()
}

/// The comparison of a plan, if the order was ready for one.
#[must_use]
pub fn comparison(actions: &[Action]) -> Option<&Comparison> {
    actions.iter().find_map(|action| match action {
        Action::Compare(comparison) => Some(&**comparison),
        _ => None,
    })
}

/// A plan in the making.
struct Planner<'a> {
    sale: &'a Sale,
    facts: &'a SaleFacts,
    product_codes: Vec<Option<String>>,
    /// The order's product lines, each with its line in the sale.
    lines: Vec<MatchedLine<'a>>,
    /// The ledger as it will be after `actions`.
    ledger: Ledger,
    actions: Vec<Action>,
}

/// One of the sale's shipments, and its place among the others.
#[derive(Clone, Copy)]
struct Parcel<'a> {
    shipment: &'a SaleShipment,
    /// The shipments that have left after this one.
    later: &'a [&'a SaleShipment],
    /// Whether this shipment finishes the order.
    is_final: bool,
}

impl Planner<'_> {
    /// Records every shipment of the ERP, whether or not it contains anything that is still open.
    fn record_shipments(&mut self) {
        // The sort is stable, so shipments of the same second stay in the ERP's order.
        let mut shipments: Vec<&SaleShipment> = self.sale.shipments.iter().flatten().collect();
        shipments.sort_by_key(|shipment| shipment.shipped_at);

        // A sale that has yet to get more goods from us only looks finished.
        let awaits_more_goods = !self.facts.is_current && self.is_short();
        let is_finished = self.sale.is_finished && !awaits_more_goods;

        let mut left_out = Vec::new();
        for (place, shipment) in shipments.iter().enumerate() {
            let later = &shipments[place + 1..];
            let parcel = Parcel {
                shipment,
                later,
                is_final: is_finished && later.is_empty(),
            };
            left_out.extend(self.record_parcel(parcel));
        }

        if !left_out.is_empty() {
            let issue = Issue::new(IssueCode::ParcelNotRecorded)
                .value(&left_out.join(", "))
                .detail("The order has too many shipments.");
            self.actions.push(Action::Raise(issue));
        }
    }

    /// Records a parcel, or its new tracking data. A parcel with very many tracking numbers becomes
    /// several shipments. Returns the names of those for which the order has no room.
    fn record_parcel(&mut self, parcel: Parcel<'_>) -> Vec<String> {
        let parts = self.under_own_number(parcel.shipment).shipments();
        let count = parts.len();

        let mut left_out = Vec::new();
        for (part, (name, mut tracking)) in (1..).zip(parts) {
            // Erased personal data must not come back.
            if self.facts.erased {
                tracking.tracking_number = None;
                tracking.tracking_url = None;
            }

            let recorded = self.ledger.shipments();
            if let Some(known) = recorded.iter().find(|one| one.external_shipment_id == name) {
                if self.sale.lacks(Unreported::RemovedTracking) {
                    tracking = tracking.or_that_of(known);
                }
                if known.clone().with_tracking(tracking.clone()) != *known {
                    self.actions.push(Action::Track(name, tracking));
                }
                continue;
            }
            if recorded.len() >= MAX_SHIPMENTS {
                left_out.push(name);
                continue;
            }

            // The first part has all the goods, and the last part can finish the order.
            let items = if part == 1 {
                self.items_of(parcel)
            } else {
                Vec::new()
            };
            let shipment = Shipment {
                order_id: self.facts.order_id.to_string(),
                external_shipment_id: name,
                carrier: tracking.carrier,
                tracking_number: tracking.tracking_number,
                tracking_url: tracking.tracking_url,
                shipped_at: tracking.shipped_at,
                items,
                last: Some(parcel.is_final && part == count),
            };
            self.ledger.assume_shipment(shipment.clone());
            self.actions.push(Action::Ship(shipment));
        }

        left_out
    }

    /// The shipment with the number under which it is recorded, or is to be.
    ///
    /// The parcel `WH/OUT/7` leaves with a mug, and the ERP is restored from a backup. It then gives
    /// that number to a parcel with a book. The second parcel is recorded as `WH/OUT/7 #2`.
    fn under_own_number(&self, shipment: &SaleShipment) -> SaleShipment {
        let mut newest_use = shipment.clone();
        let Some(mut recorded) = self.recorded(&newest_use) else {
            return newest_use;
        };

        let mut uses = 1;
        loop {
            uses += 1;
            let mut next_use = shipment.clone();
            next_use.number = format!("{} #{uses}", shipment.number);
            next_use.id.0 = format!("{} #{uses}", shipment.id.0);

            match self.recorded(&next_use) {
                Some(newer) => (newest_use, recorded) = (next_use, newer),
                None if self.is_other_parcel(shipment, recorded) => return next_use,
                None => return newest_use,
            }
        }
    }

    /// The recorded shipment that has the number of this one.
    fn recorded(&self, shipment: &SaleShipment) -> Option<&Shipment> {
        let (name, _) = shipment.shipments().into_iter().next()?;
        let mut recorded = self.ledger.shipments().iter();
        recorded.find(|one| one.external_shipment_id == name)
    }

    /// Whether the ERP's `shipment` is another parcel than the `recorded` one with its number.
    ///
    /// A later date alone does not show that: staff enter a lost parcel again by validating its
    /// delivery order once more. Nor does another tracking number alone, which staff can correct.
    ///
    /// Further goods do show it, unless a date says that the parcel has not left later. A parcel
    /// that is recorded with one mug now has three. If the other two were not recorded, a second
    /// restore could lose them unnoticed, and the ERP would ship them again. A mug too many that the
    /// shop later adds to the order is no further mug, because the ERP has shown it before.
    fn is_other_parcel(&self, shipment: &SaleShipment, recorded: &Shipment) -> bool {
        // Such an ERP shares its shipments with a client, which may describe them differently.
        let has_all_movements = self.sale.returns.is_some();
        if !has_all_movements {
            return false;
        }

        let mut has_more_goods = false;
        let mut has_unseen_goods = false;
        let mut lacks_goods = false;
        for MatchedLine { ordered, sold } in &self.lines {
            let (Some(line_id), Some(sold)) = (&ordered.line_id, sold) else {
                continue;
            };
            if sold.is_service || sold.is_kit() || !sold.has_exact_unit(ordered) {
                continue;
            }

            let items = recorded
                .items
                .iter()
                .filter(|item| item.line_id == *line_id);
            let recorded_qty: Decimal = items.map(|item| item.qty).sum();
            let qty = sold.shipped_in(&shipment.id, ordered);

            let has_more = qty > recorded_qty && self.has_unrecorded_pieces(ordered, sold);
            let last = self.facts.last.as_ref();
            has_more_goods |= has_more;
            has_unseen_goods |= has_more && !last.is_some_and(|last| last.has_seen_shipped(sold));
            lacks_goods |= qty < recorded_qty;
        }

        let has_dates = recorded.shipped_at.is_some() && shipment.shipped_at.is_some();
        if (has_more_goods && lacks_goods) || (has_unseen_goods && !has_dates) {
            return true;
        }

        let has_left_later = recorded
            .shipped_at
            .is_some_and(|recorded_at| shipment.shipped_at > Some(recorded_at));
        let has_other_label = recorded.tracking_number.as_ref().is_some_and(|recorded| {
            let numbers = &shipment.tracking_numbers;
            !numbers.is_empty() && !numbers.iter().any(|number| recorded.contains(number))
        });

        has_left_later && (has_more_goods || lacks_goods || has_other_label)
    }

    /// Whether the parcels whose numbers are recorded have more ordered pieces of a line than the
    /// ledger has. A parcel with a new number does not count, because it is recorded on its own.
    fn has_unrecorded_pieces(&self, ordered: &OrderLine, sold: &SaleLine) -> bool {
        let shipments = self.sale.shipments.iter().flatten();
        let under_recorded_numbers: Decimal = shipments
            .filter(|shipment| self.recorded(shipment).is_some())
            .map(|shipment| sold.shipped_in(&shipment.id, ordered))
            .sum();

        under_recorded_numbers.min(ordered.qty) > self.ledger.goods_of(ordered).shipped
    }

    /// The ordered quantities in a parcel, each up to what is unshipped. A line without an id cannot
    /// be listed.
    fn items_of(&self, parcel: Parcel<'_>) -> Vec<ShippedLine> {
        // Without any quantities, the parcel that finishes the order holds all that is open.
        if self.sale.lines.is_none() && parcel.is_final {
            return shipment::open_items(&self.ledger);
        }

        let mut items = Vec::new();

        for MatchedLine { ordered, sold } in &self.lines {
            let (Some(line_id), Some(sold)) = (&ordered.line_id, sold) else {
                continue;
            };

            let unshipped = ordered.qty - self.ledger.goods_of(ordered).shipped;
            let qty = self.quantity_in(parcel, ordered, sold).min(unshipped);
            if qty > Decimal::ZERO {
                let line_id = line_id.clone();
                items.push(ShippedLine { line_id, qty });
            }
        }

        items
    }

    /// How much of a line counts for a parcel.
    fn quantity_in(&self, parcel: Parcel<'_>, ordered: &OrderLine, sold: &SaleLine) -> Decimal {
        let goods = self.ledger.goods_of(ordered);

        // A service is in no parcel, and counts for the one that finishes the order.
        if sold.is_service && parcel.is_final {
            return goods.open();
        }

        // Complete kits count for the newest parcel that has one of their components.
        let is_newest_with_line = sold.is_in(&parcel.shipment.id)
            && !parcel.later.iter().any(|later| sold.is_in(&later.id));
        if sold.is_kit() && is_newest_with_line {
            return sold.shipped_in_all(ordered) - goods.shipped;
        }

        // A restored ERP loses a parcel with one mug, and staff enter it again under another number.
        // That mug is recorded already, so a parcel adds only what the ERP has shipped beyond ours.
        let in_parcel = sold.shipped_in(&parcel.shipment.id, ordered);
        let has_all_movements = self.sale.returns.is_some();
        if has_all_movements && !sold.is_kit() && sold.has_exact_unit(ordered) {
            return in_parcel.min(sold.shipped_in_all(ordered) - goods.shipped);
        }

        in_parcel
    }

    /// Records what the customer no longer has of the recorded shipments.
    fn record_returns(&mut self) {
        let Some(numbers) = &self.sale.returns else {
            return;
        };

        let known = self.ledger.returns().cloned();
        let mut returns = numbers.last().map(|latest| Returns {
            latest: latest.clone(),
            items: self.returned_items(),
            is_being_replaced: false,
        });

        self.ledger.assume_returns(returns.clone());
        if let Some(returns) = &mut returns {
            returns.is_being_replaced = self.is_replacement_ready();
        }

        if let Some(returns) = &returns
            && known.as_ref() != Some(returns)
        {
            self.actions.push(Action::Return(returns.clone()));
        }

        self.ledger.assume_returns(returns);
    }

    /// Whether the ERP's open deliveries hold all that the customer lacks after a return.
    fn is_replacement_ready(&self) -> bool {
        let mut lacking = self.lines.iter().filter(|line| {
            !self
                .ledger
                .goods_of(line.ordered)
                .outstanding_return()
                .is_zero()
        });
        let has_lacking_line = lacking.clone().next().is_some();

        let are_all_ready = lacking.all(|MatchedLine { ordered, sold }| {
            let goods = self.ledger.goods_of(ordered);
            let open = sold.and_then(|sold| Some(sold.in_unit_of(ordered, sold.open?)));
            open >= Some(goods.open() + goods.outstanding_return())
        });
        self.ledger.has_outstanding_return() && has_lacking_line && are_all_ready
    }

    fn returned_items(&self) -> Vec<ShippedLine> {
        let mut items = Vec::new();

        for MatchedLine { ordered, sold } in &self.lines {
            let (Some(line_id), Some(sold)) = (&ordered.line_id, sold) else {
                continue;
            };
            if sold.is_service {
                continue;
            }

            // A shipment that the ERP has lost is no return. For a kit, the ERP states only what the
            // customer has, so the two cannot be told apart.
            let mut shipped = self.ledger.goods_of(ordered).shipped;
            if !sold.is_kit() {
                shipped = shipped.min(sold.shipped_in_all(ordered));
            }

            let qty = shipped - sold.kept(ordered);
            if qty > Decimal::ZERO {
                let line_id = line_id.clone();
                items.push(ShippedLine { line_id, qty });
            }
        }

        items
    }

    /// Cancels the order if staff have cancelled its sale, unless the customer may have goods.
    fn follow_cancellation(&mut self) {
        if !self.sale.is_cancelled() || !self.sale.rules_out_goods(&self.ledger) {
            return;
        }

        // The ledger rejects the event if the order is cancelled already.
        let event = LedgerEvent::State(StateEvent::CancelledInErp);
        if let Ok(cancelled) = self.ledger.apply(&event) {
            self.ledger = cancelled;
            self.actions.push(Action::Cancel);
        }
    }

    /// Records that the ERP has finished the order, if no shipment says so. That is the case for an
    /// order of services, and for one whose rest staff have dropped.
    fn record_finish(&mut self) {
        let sale = self.sale;
        if !sale.is_finished || sale.is_cancelled() || !self.ledger.state().is_in_erp() {
            return;
        }

        let has_new_shipment = self
            .actions
            .iter()
            .any(|one| matches!(one, Action::Ship(_)));
        if has_new_shipment || self.ledger.fulfilment() == Fulfilment::Shipped {
            return;
        }

        // This ERP posts its shipments instead of listing them, and may be about to post the last.
        if sale.shipments.is_none() && !self.ledger.shipments().is_empty() {
            return;
        }

        // Staff have dropped all the goods. That is a difference, and the order has not shipped.
        if !sale.has_shipped_goods() && self.is_short() {
            return;
        }

        // After a full refund, the shop has nothing more to tell the customer.
        if self.ledger.balance().is_fully_refunded() {
            return;
        }

        self.actions.push(Action::Fulfil);
    }

    fn compare(&mut self) {
        let context = ComparisonContext {
            product_codes: &self.product_codes,
            replaced_skus: &self.facts.replaced_skus,
            payments: &self.facts.payments,
            payouts: &self.facts.payouts,
            attributed: &self.facts.attributed,
            last: self.facts.last.as_ref(),
        };

        let mut comparison = compare(&self.ledger, self.sale, &context);

        if let Some(transfer) = Transfer::find(self.sale, self.facts, &self.ledger, &comparison)
            && transfer.is_certain
            && let Transfer {
                amount, paid_at, ..
            } = transfer
            && let Ok(paid) = self.ledger.apply(&LedgerEvent::PaidInErp(amount, paid_at))
        {
            self.actions.push(Action::RecordPayment(amount, paid_at));
            comparison = compare(&paid, self.sale, &context);
        }

        self.actions.push(Action::Compare(Box::new(comparison)));
    }

    fn is_short(&self) -> bool {
        is_short(&self.ledger, self.sale, &self.product_codes)
    }
}

#[cfg(test)]
mod tests;
