//! A clerk who does what each issue advises. The simulations in memory, through the API and on Odoo
//! all use this clerk, and each performs the [`Task`]s in its own ERP.
//!
//! The clerk knows the order's page at the desk, the shop, and the bank's statements. Only work
//! that the service cannot see is followed by closing the issue; the others must end by themselves.

pub mod questions;

use books::differences::{self, Advice};
use ledger::comparison::{Comparison, Difference, DifferenceKind};
use ledger::{Ledger, Stop};
use order_service::connections::shop::OrderKey;
use order_service::db::Db;
use order_service::id::{OrderId, TenantId};
use order_service::issues::{self, Answer, Issue, IssueCode, refund_subject};
use order_service::orders::rows::{order, order_check};
use order_service::orders::stored_ledger;

use super::generator::{Event, ManualReturn, PRODUCTS, Pieces, Product};
use super::shop::{NAMES, Shop};
use super::tax::{Tax, cents_of, whole};

/// The most issues that the clerk works on for one order.
pub const MAX_ISSUES: usize = 30;

/// What the desk shows of an order.
pub struct OrderPage {
    pub ledger: Ledger,
    pub comparison: Option<Comparison>,
    /// The open issues, each with its id.
    pub issues: Vec<(String, Issue)>,
}

/// One step of the clerk. Amounts are euros in the shop and at the desk, and cents in the ERP.
#[derive(Clone, Debug)]
pub enum Task {
    InShop(Event),
    /// Collects this much by bank transfer, or returns it if it is below zero, and records that.
    RecordTransfer(i64),
    RecordChargeback,
    Answer(Answer),
    Close,
    /// Makes the sale match the order's page, after the issue has been closed.
    EnterByHand,
    InErp(ErpTask),
}

#[derive(Clone, Debug)]
pub enum ErpTask {
    StopDelivery,
    ReleaseDelivery,
    /// Ships what the customer lacks of these pieces.
    Deliver(Pieces),
    /// The same, after goods have come back.
    SendAgain(Pieces),
    /// Lowers what the customer gets of a product by `surplus`, to `due`. A line that staff have
    /// added has no product.
    TakeBack {
        product: Option<Product>,
        surplus: i64,
        due: i64,
    },
    /// Lowers the net sale by this much with a document, or raises it.
    Credit(i64),
    /// Undoes the edits of staff, which have raised the net sale by this much.
    UndoEdits(i64),
    /// Invoices again what staff have reversed, which has raised the net sale by this much.
    InvoiceAgain(i64),
    Invoice,
    Match,
    /// Makes the documents come to this net sale and tax, without the drafts of these refunds.
    CorrectTax {
        net_sale: i64,
        tax: Tax,
        wrong_drafts: Vec<String>,
    },
    Cancel,
    /// Gets the goods back, cancels the sale, and reverses what no refund is going to credit.
    TakeSaleBack,
    /// Raises the sale's money by this much, by cancelling a wrong booking or adding a missing one.
    CorrectMoney(i64),
    /// Gives the booking with this number the sale's number if it is real, and otherwise cancels it.
    AssignOrCancel(String),
    /// Books an outgoing payment. `name` follows the sale's number in its memo, and may be empty.
    PayOut {
        name: String,
        cents: i64,
    },
    EnterLostShipments,
    EnterLostInvoice(i64),
}

pub struct Clerk<'a> {
    pub page: &'a OrderPage,
    /// The clerk changes only what no snapshot shows: the money that a manual refund has moved.
    pub shop: &'a mut Shop,
    /// Where the advice offers both, whether to change the shop and not the ERP.
    pub prefers_shop: bool,
    /// Whether the statements show a chargeback that nobody has recorded.
    pub sees_chargeback: bool,
}

impl OrderPage {
    pub fn load(db: &mut Db, tenant_id: &TenantId, order_id: &str) -> OrderPage {
        let order_id = OrderId::from(order_id);
        let row = order::find(db, tenant_id, &order_id).unwrap().unwrap();
        let open = issues::open_of_order(db, &OrderKey::of_issues(tenant_id, &row)).unwrap();
        let check = order_check::of_order(db, tenant_id, &order_id).unwrap();

        OrderPage {
            ledger: stored_ledger::load(db, tenant_id, &row).unwrap(),
            comparison: check.comparison,
            issues: open
                .into_iter()
                .map(|one| (one.issue_id, one.issue))
                .collect(),
        }
    }

    /// The issue to work on next, with its id.
    pub fn next_issue(&self) -> Option<&(String, Issue)> {
        self.issues.iter().min_by_key(|(_, issue)| rank(issue.code))
    }

    pub fn open_issues(&self) -> Vec<Issue> {
        self.issues.iter().map(|(_, issue)| issue.clone()).collect()
    }

    /// What the customer is to have in the end.
    fn due(&self) -> Pieces {
        let ledger = &self.ledger;
        PRODUCTS.map(|product| {
            let mut goods = ledger.goods();
            let line = goods.find(|(line, _)| product_of(line.sku.as_deref()) == Some(product));
            line.map_or(0, |(_, goods)| whole(goods.due()))
        })
    }

    fn comparison(&self) -> &Comparison {
        self.comparison.as_ref().expect("the issue is about a sale")
    }

    /// The computed advice of an issue, and the difference that it is about.
    fn advice(&self, code: IssueCode) -> Option<(Advice, &Difference)> {
        use DifferenceKind as D;

        let kinds: &[DifferenceKind] = match code {
            IssueCode::DeliveryDiffers => &[D::NotStopped, D::NotReleased],
            IssueCode::ShortDelivery => &[D::Shortfall],
            IssueCode::ExcessDelivery => &[D::Excess],
            IssueCode::NetSaleDiffers => &[D::NetSale],
            IssueCode::PaymentDiffers => &[D::NetPaid],
            _ => return None,
        };

        let comparison = self.comparison.as_ref()?;
        let mut differences = comparison.differences.iter();
        let difference = differences.find(|difference| kinds.contains(&difference.kind))?;

        let advice = differences::advice(difference, comparison, &self.ledger)?;
        Some((advice, difference))
    }
}

/// What is lost, what is to be entered by hand, and what is asked comes first, because the other
/// figures depend on it. Then comes what decides whether goods may leave. The tax comes last,
/// because it follows the net sale.
fn rank(code: IssueCode) -> u8 {
    use IssueCode as C;

    match code {
        C::ShipmentMissing => 0,
        C::ChangeRejected | C::RefundDeleted | C::RefundNotSent | C::PaymentMismatch => 1,
        code if code.is_question() => 2,
        C::CancelRejected
        | C::RefundedButShipped
        | C::GoodsStopped
        | C::PaymentDue
        | C::PaymentReversed => 3,
        C::TaxDiffers => 5,
        _ => 4,
    }
}

fn product_of(name: Option<&str>) -> Option<Product> {
    let name = name?;
    NAMES.iter().position(|product| name.starts_with(product))
}

impl Clerk<'_> {
    /// What the issue tells the clerk to do.
    pub fn follow(&mut self, issue: &Issue) -> Vec<Task> {
        use IssueCode as C;

        if issue.code.is_question() {
            let answer = questions::answer(issue, &self.page.ledger, self.shop, self.prefers_shop);
            return Vec::from_iter(answer.map(Task::Answer));
        }

        let offers_reversal = matches!(
            issue.code,
            C::GoodsStopped | C::PaymentInDoubt | C::PaidNotRefunded | C::PaymentDiffers
        );
        if offers_reversal && self.sees_chargeback {
            return vec![Task::RecordChargeback];
        }

        match self.page.advice(issue.code) {
            Some((advice, difference)) => self.follow_advice(advice, difference),
            None => self.follow_text(issue),
        }
    }

    /// Follows an issue whose advice does not depend on the comparison.
    fn follow_text(&mut self, issue: &Issue) -> Vec<Task> {
        use IssueCode as C;

        let amount = issue.params.amount.as_ref();
        let cents = amount.map(|amount| cents_of(amount.parse().unwrap()));
        let euros = cents.unwrap_or_default() / 100;

        let task = match issue.code {
            C::RefundNotSent => {
                self.return_money_of_refund(issue);
                return vec![Task::Close, Task::EnterByHand];
            }
            C::RefundDeleted if issue.text().contains("Collect the remaining balance") => {
                let mut tasks = vec![Task::Close, Task::EnterByHand];
                let unpaid = self.shop.rest() - self.shop.cash + self.shop.to_return();
                if unpaid > 0 {
                    tasks.push(Task::RecordTransfer(unpaid));
                }
                return tasks;
            }
            C::ChangeRejected | C::RefundDeleted | C::PaymentMismatch => {
                return vec![Task::Close, Task::EnterByHand];
            }

            // The shop refunds no more than the order's total, so any rest goes by bank transfer.
            C::PaidNotRefunded if euros <= self.shop.refundable() => {
                Task::InShop(Event::RefundAmount(euros))
            }
            C::PaidNotRefunded => Task::RecordTransfer(-euros),
            C::PaymentDue | C::PaymentReversed => Task::RecordTransfer(euros),

            // Staff who refund only an amount in this shop never mean goods that are still to ship.
            C::RefundedGoodsOpen => Task::Close,

            C::PaymentInDoubt | C::PaymentOnHold => Task::InShop(Event::Reopen),
            C::GoodsStopped if issue.subject == Stop::OnHold.as_str() => {
                Task::InShop(Event::Reopen)
            }
            C::GoodsStopped | C::ReopenWaiting => Task::InShop(Event::CancelInShop),

            _ => return Vec::from_iter(self.work_in_erp(issue).map(Task::InErp)),
        };
        vec![task]
    }

    /// Transfers what the customer has yet to get of the refund that the issue is about.
    fn return_money_of_refund(&mut self, issue: &Issue) {
        let shop = &mut *self.shop;
        let to_return = shop.to_return();

        for refund in &mut shop.refunds {
            let amount = refund.unreturned.min(to_return);
            if is_about_refund(issue, refund.tick) && amount > 0 {
                refund.unreturned -= amount;
                refund.paid_out += amount;
                refund.by_hand = Some(ManualReturn::Bank);
                shop.cash -= amount;
            }
        }
    }

    fn work_in_erp(&self, issue: &Issue) -> Option<ErpTask> {
        use IssueCode as C;

        let task = match issue.code {
            C::ReopenedInErp => ErpTask::Cancel,
            C::CancelRejected | C::RefundedButShipped | C::CancelledAfterShipping => {
                ErpTask::TakeSaleBack
            }
            C::GoodsReturned => ErpTask::SendAgain(self.page.due()),
            C::ShipmentMissing => ErpTask::EnterLostShipments,
            C::InvoiceMissing => {
                let lost = &self.page.comparison().lost_invoices[0];
                ErpTask::EnterLostInvoice(cents_of(lost.total))
            }
            C::InvoicingIncomplete if issue.text().contains("Match the") => ErpTask::Match,
            C::InvoicingIncomplete => ErpTask::Invoice,
            C::TaxDiffers => correction_of_tax(self.page.comparison()),
            C::PayoutStopped => work_on_payout(issue.params.detail.as_deref()?)?,
            _ => return None,
        };
        Some(task)
    }

    /// Follows the advice that the service has computed for a difference.
    fn follow_advice(&self, advice: Advice, difference: &Difference) -> Vec<Task> {
        let cents = cents_of(difference.gap());
        let gap = cents / 100;
        let product = product_of(difference.name.as_deref());

        let in_shop = match (advice, product) {
            (Advice::ConfirmPayment, _) => vec![Event::Reopen, Event::Pay],
            _ if !self.prefers_shop || cents % 100 != 0 => Vec::new(),
            (Advice::ShipOrRefund, Some(product)) => vec![Event::RefundPiece(product)],
            (Advice::ShipOrRemove | Advice::TakeBackOrAdd, Some(product)) => {
                vec![Event::Edit(product, gap)]
            }
            (Advice::RefundOrCancelCredit, _) => vec![Event::RefundAmount(-gap)],
            _ => Vec::new(),
        };
        if self.does_shop_allow(&in_shop) {
            return in_shop.into_iter().map(Task::InShop).collect();
        }

        let in_erp = match advice {
            Advice::ConfirmPayment | Advice::StopDelivery => ErpTask::StopDelivery,
            Advice::ReleaseDelivery => ErpTask::ReleaseDelivery,
            Advice::ShipOrRefund | Advice::ShipOrRemove => ErpTask::Deliver(self.page.due()),
            Advice::TakeBackOrAdd => ErpTask::TakeBack {
                product,
                surplus: gap,
                due: whole(difference.shop.unwrap_or_default()),
            },
            Advice::ReverseInvoice
            | Advice::CancelCredit
            | Advice::RefundOrCancelCredit
            | Advice::CreditedTwice
            | Advice::CreditShippedGoods
            | Advice::CreditAgain
            | Advice::AddCredit => ErpTask::Credit(cents),
            Advice::UndoChange => ErpTask::UndoEdits(cents),
            Advice::InvoiceAgainOrRefund => ErpTask::InvoiceAgain(cents),
            Advice::BookMissingMoney | Advice::RecordPayment | Advice::RemoveSurplusMoney => {
                ErpTask::CorrectMoney(-cents)
            }
            Advice::AssignBooking => {
                ErpTask::AssignOrCancel(self.page.comparison().unassigned[0].number.clone())
            }
            Advice::MovePayment => unreachable!("a sequence has one customer"),
            Advice::ExportAgain | Advice::EnterSale | Advice::ClearDocuments => {
                unreachable!("no sequence deletes its sale")
            }
        };
        vec![Task::InErp(in_erp)]
    }

    /// Whether these events would change the shop's order.
    fn does_shop_allow(&self, events: &[Event]) -> bool {
        let mut changed = self.shop.clone();
        for event in events {
            changed.play(*event, self.shop.modified_at + 1);
        }
        changed != *self.shop
    }
}

/// Whether an issue of the inbox is about the shop's refund with this tick.
pub fn is_about_refund(issue: &Issue, tick: i64) -> bool {
    issue.subject == subject_of_refund(tick)
}

fn subject_of_refund(tick: i64) -> String {
    refund_subject("", "1", &tick.to_string())
}

/// The net sale and the tax that the issue states.
fn correction_of_tax(comparison: &Comparison) -> ErpTask {
    let in_shop = comparison.taxes.iter().map(|tax| (tax.rate, tax.shop));
    let differences = comparison.differences.iter();
    let of_refunds = differences.filter(|one| one.kind == DifferenceKind::RefundTax);

    ErpTask::CorrectTax {
        net_sale: cents_of(comparison.shop_net_sale.unwrap()),
        tax: Tax::from_rates(&in_shop.collect()),
        wrong_drafts: of_refunds.filter_map(|one| one.name.clone()).collect(),
    }
}

/// Reads "… may already be booked as BNK/7, BNK/8. …", or "Book an outgoing payment of 10.00
/// EUR … with the memo 'S00042 refund 7'."
fn work_on_payout(advice: &str) -> Option<ErpTask> {
    if let Some((_, numbers)) = advice.split_once("may already be booked as ") {
        let first = numbers.split([',', '.']).next()?;
        return Some(ErpTask::AssignOrCancel(first.to_owned()));
    }

    let (_, rest) = advice.split_once("outgoing payment of ")?;
    let (amount, rest) = rest.split_once(' ')?;
    let memo = rest.split('\'').nth(1)?;
    let name = memo.find("refund ").map_or("", |start| &memo[start..]);

    Some(ErpTask::PayOut {
        name: name.to_owned(),
        cents: cents_of(amount.parse().ok()?),
    })
}
