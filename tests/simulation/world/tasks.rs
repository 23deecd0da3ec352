//! Performs the [clerk](crate::clerk)'s tasks in the simulated shop and ERP, and at the desk.

use ledger::LedgerEvent;
use model::refund::ReturnedVia;
use order_service::issues::{Answer, Issue, IssueCode};

use super::World;
use crate::clerk::{self, Clerk, ErpTask, OrderPage, Task, questions};
use crate::erp::Movement;
use crate::erp::books::{Id, Journal};
use crate::generator::{Erp, Link, PRODUCTS, Pieces, Webhook};
use crate::snapshot::{PAYMENT_NAME, name_of_payout};

impl World {
    /// Lets the clerk work on one issue. Returns whether there was any.
    pub fn work_on_issue(&mut self) -> bool {
        let issues = self.service.open_issues().into_iter();
        let page = OrderPage {
            ledger: self.service.ledger.clone(),
            comparison: self.service.comparison.clone(),
            issues: issues.map(|issue| (String::new(), issue)).collect(),
        };
        let Some((_, issue)) = page.next_issue() else {
            return false;
        };

        let mut clerk = Clerk {
            page: &page,
            shop: &mut self.shop,
            prefers_shop: self.setup.prefers_shop,
            sees_chargeback: self.unrecorded_chargeback.is_some(),
        };
        for task in clerk.follow(issue) {
            self.clerks_work.push(format!("{}: {task:?}", issue.code));
            self.perform(task, issue);
        }

        self.service.recheck(&self.shop);
        self.catch_up();
        true
    }

    /// Answers the questions that are open now, unless an earlier answer ends them.
    pub(super) fn answer_questions(&mut self) {
        let mut open = self.service.open_issues();
        open.retain(|issue| issue.code.is_question());

        for question in open {
            if !self.service.open_issues().contains(&question) {
                continue;
            }

            let (ledger, prefers_shop) = (&self.service.ledger, self.setup.prefers_shop);
            let answer = questions::answer(&question, ledger, &mut self.shop, prefers_shop);
            if let Some(answer) = answer {
                self.answer(&question, answer);
            }
        }
    }

    fn answer(&mut self, question: &Issue, answer: Answer) {
        if matches!(answer, Answer::Dashboard | Answer::Bank) {
            self.explained_refunds
                .extend(question.subject.parse::<i64>());
        }
        self.service.answer(question, answer);

        if answer == Answer::ShipsFromErp {
            self.service.shipping.answer(false);
            self.service.recheck(&self.shop);
        }
    }

    /// Tells the service of the refunds whose money has not gone back, and about which it has no
    /// reason to ask. Returns whether there was one.
    ///
    /// The service asks only before it would book a payout. Where it books none, it is for staff to
    /// say so.
    pub(super) fn report_unasked_refunds(&mut self) -> bool {
        let is_asked = self.sale.as_ref().is_some_and(|sale| {
            let books_payouts = self.setup.erp == Erp::FollowsLedger && self.setup.pays_out;
            books_payouts && sale.past.has_booked_payment && self.has_only_service_booked(sale)
        });
        if is_asked {
            return false;
        }

        let mut has_reported = false;
        for refund in &self.shop.refunds {
            let refund_id = refund.tick.to_string();
            let service = &mut self.service;

            let recorded = service.ledger.refund(&refund_id);
            let is_unknown = recorded.is_some_and(|one| one.returned_via() == ReturnedVia::Unknown);
            let mut open = service.open_issues().into_iter();
            let has_question = open.any(|one| one.code.is_question() && one.subject == refund_id);

            if refund.unreturned > 0 && is_unknown && !has_question {
                let event = LedgerEvent::RefundReturned(refund_id, ReturnedVia::NotAtAll);
                service.apply(&event).unwrap();
                has_reported = true;
            }
        }

        has_reported
    }

    fn perform(&mut self, task: Task, issue: &Issue) {
        match task {
            Task::InShop(event) => self.in_shop(Webhook::Once, |shop, tick| shop.play(event, tick)),
            Task::RecordTransfer(amount) => self.record_transfer(amount),
            Task::RecordChargeback => self.record_chargeback(),
            Task::Answer(answer) => self.answer(issue, answer),
            Task::Close => self.service.close(issue),
            Task::EnterByHand => self.enter_by_hand(issue),
            Task::InErp(task) => self.perform_in_erp(task),
        }
    }

    fn perform_in_erp(&mut self, task: ErpTask) {
        let movements = self.movements();
        let ledger = &self.service.ledger;
        let sale = self.sale.as_mut().expect("the issue is about a sale");

        // A restored sale first gets the lines and credits of the order's page again.
        let is_about_content = matches!(
            task,
            ErpTask::StopDelivery
                | ErpTask::ReleaseDelivery
                | ErpTask::Deliver(_)
                | ErpTask::SendAgain(_)
                | ErpTask::TakeBack { .. }
                | ErpTask::Credit(_)
                | ErpTask::UndoEdits(_)
                | ErpTask::InvoiceAgain(_)
        );
        if is_about_content && sale.past.was_restored && !sale.has_content_of(ledger) {
            sale.follow(ledger);
            return;
        }

        let lacking =
            |due: Pieces| PRODUCTS.map(|product| (due[product] - sale.kept(product)).max(0));
        match task {
            ErpTask::StopDelivery => sale.is_stopped = true,
            ErpTask::ReleaseDelivery => sale.is_stopped = false,
            ErpTask::Deliver(due) => {
                let parcel = lacking(due);
                sale.undo_edits_of_goods();
                sale.ship(parcel);
            }
            ErpTask::SendAgain(_) if sale.has_lost_return() => sale.enter_lost_returns(),
            ErpTask::SendAgain(due) => {
                let parcel = lacking(due);
                sale.ship(parcel);
            }
            ErpTask::TakeBack {
                product, surplus, ..
            } => match product {
                Some(product) if sale.open[product] > 0 => sale.open[product] -= 1,
                Some(product) => sale.returned[product] += surplus,
                None => sale.edits.has_added_line = false,
            },

            // Such an ERP offers to invoice whatever a document takes off its sale.
            ErpTask::Credit(_) if sale.follows_desired_state() => sale.undo_edits_of_books(),
            ErpTask::Credit(cents) => sale.credit(cents / 100),
            ErpTask::UndoEdits(_) => sale.undo_edits_of_books(),
            ErpTask::Invoice | ErpTask::InvoiceAgain(_) => sale.invoice(),
            ErpTask::Match => {
                let open: Vec<Id> = sale.books.open_items().iter().map(|(id, _)| *id).collect();
                sale.books.match_all(&open);
            }
            ErpTask::CorrectTax {
                net_sale,
                tax,
                wrong_drafts,
            } => {
                if sale.follows_desired_state() {
                    sale.follow(ledger);
                }
                for refund_id in wrong_drafts {
                    sale.cancel_draft_note(&refund_id);
                }
                sale.correct_tax(net_sale / 100, tax);
            }

            ErpTask::Cancel => sale.cancel_by_staff(),
            ErpTask::TakeSaleBack => {
                sale.returned = PRODUCTS.map(|product| sale.shipped(product));
                sale.cancel_by_staff();

                // The money goes to the unreturned refunds first, and those have their credit notes.
                let to_refund = self.shop.cash - self.shop.unreturned();
                sale.credit(sale.net() - to_refund.min(sale.net()).max(0));
            }

            ErpTask::CorrectMoney(cents) => sale.correct_money(cents / 100, &movements),
            ErpTask::AssignOrCancel(number) => {
                sale.assign_or_cancel(number.parse().unwrap(), &movements);
            }
            ErpTask::PayOut { name, cents } => {
                let link = if name.is_empty() {
                    Link::NamesSale
                } else {
                    Link::NamesMovement
                };
                let amount = -cents / 100;

                // Whatever its memo says, the clerk knows which money has gone out.
                let mut unbooked = movements
                    .iter()
                    .filter(|one| !sale.has_booking_of(&one.name));
                let name = match unbooked.find(|one| one.amount == amount) {
                    Some(movement) if name.is_empty() => movement.name.clone(),
                    _ => name,
                };
                sale.enter(&Movement { name, amount }, Journal::Bank, link);
            }

            ErpTask::EnterLostShipments => sale.enter_lost_shipments(),
            ErpTask::EnterLostInvoice(cents) => sale.enter_lost_invoice(cents / 100),
        }
    }

    /// Makes the sale match the order's page, now that the issue is closed.
    fn enter_by_hand(&mut self, issue: &Issue) {
        // A refund that ends the order cancels its sale, which then needs no credit note.
        let is_fully_refunded = self.service.ledger.balance().is_fully_refunded();
        if self.setup.erp == Erp::FollowsMessages && is_fully_refunded {
            self.service.recheck(&self.shop);
            self.catch_up();
        }

        let movements = self.movements();
        let service = &self.service;
        let Some(sale) = &mut self.sale else {
            return;
        };

        let payment = movements.iter().find(|one| one.name == PAYMENT_NAME);
        if let Some(payment) = payment
            && issue.code == IssueCode::PaymentMismatch
        {
            if !sale.has_booking_of(&payment.name) {
                sale.enter(payment, Journal::Bank, Link::NamesSale);
            }
            sale.past.left_to_staff.push(payment.name.clone());
        }

        // Staff book the payout of such a refund with their next statement, like any other that the
        // service does not book.
        for refund in &self.shop.refunds {
            if issue.code == IssueCode::RefundNotSent && clerk::is_about_refund(issue, refund.tick)
            {
                let name = name_of_payout(&refund.tick.to_string());
                sale.past.left_to_staff.push(name);
            }
        }

        let ledger = &service.ledger;
        if sale.follows_desired_state() {
            sale.correct_payouts(&issue.params.changes, ledger);
        }

        for product in PRODUCTS {
            sale.returned[product] += (sale.kept(product) - self.shop.ordered[product]).max(0);
        }

        let is_held = ledger.awaits_payment() || (service.erp.amends && ledger.stop().is_some());
        sale.is_stopped = (sale.is_stopped && is_held) || ledger.balance().is_fully_refunded();

        sale.follow(ledger);
        sale.undo_edits_of_books();
    }
}
