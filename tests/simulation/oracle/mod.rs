//! Compares the shop with the ERP, and judges the service's issues by the result. The simulations
//! in memory, through the API and on Odoo all use this oracle.
//!
//! What is true follows from the [`Facts`] alone: the money in the bank, the books, and the goods.
//! The oracle knows nothing of credits and repayments, and reads the issues only to judge them.

pub mod facts;
mod goods;
mod money;
mod tax;

use model::order::diff::ChangedField;
use order_service::issues::{Issue, IssueCode};

use super::shop::{Shop, Status};
use super::tax::cents_of;
use facts::{BookFacts, Facts, SaleFacts};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The books do not have what the customer has paid, or is going to.
    NetSale,
    /// The same, in an ERP that may invoice only what it has delivered.
    NetSaleOfDeliveries,
    /// Staff, or a restore, have made the books differ from the sale as it was sent.
    EditedBooks,
    /// The documents have another tax at some rate than what the customer pays includes.
    Tax,
    /// The bank has taken money back, and the service counts it as paid.
    UnrecordedChargeback,
    /// The customer has not got the money of a refund.
    UnreturnedRefund,
    /// In spite of a chargeback, the shop has more of the customer's money than the sale is worth.
    SurplusAfterChargeback,
    /// The ERP's payments and payouts are not the money in the bank.
    NetPaid,
    /// The order is cancelled on one side only.
    Status,
    /// The sale has other lines than the order, or the open delivery another address.
    Content,
    /// The customer gets less than the money is for.
    TooFewGoods,
    /// Goods leave that are not ordered, or are refunded.
    TooManyGoods,
    /// Goods leave although the order has to wait, or is fully refunded.
    GoodsTooEarly,
    /// The ERP has lost a shipment, and may send its goods again.
    LostShipment,
    /// The ERP has lost an invoice that the customer has.
    LostInvoice,
    /// The service is to invoice, and a delivered order is not invoiced.
    NotInvoiced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Shop and ERP differ, and no open issue concerns that difference.
    Silence(Difference),
    /// They agree, and an issue says that they do not.
    FalseAlarm(IssueCode),
    /// They still differ after a clerk has followed all advice.
    AdviceFails(Difference),
    /// An issue outlasts its advice.
    IssueStays(IssueCode),
    /// An issue asks to return money that the bank has already given back to the customer.
    ReturnsChargedBackMoney,
    /// The service has paid out money that was booked already, or that has never left.
    PaidOutTwice,
    /// The ERP has got one payment, refund or reversal twice.
    BookedTwice,
    /// The service has paid out a refund whose money did not leave the payment provider.
    PaidOutUnmovedMoney,
    /// The service has posted a document with a wrong total or a wrong tax.
    PostedWrongDocument,
    /// A payment or a payout is missing or wrong, although only the service has booked money.
    MoneyNotBooked,
    /// The service has sent a second invoice in place of a lost one.
    InvoicedTwice,
    /// The service is to match, and has left open items that cancel each other out.
    NotMatched,
    /// The service or the shop lacks one of the ERP's shipments, or has one too many.
    OtherShipments,
    /// The service, the simulation or an ordinary action of staff has failed.
    Panic,
}

impl Difference {
    /// Whether an issue tells an operator of this difference, or of its cause.
    fn is_concern_of(self, issue: &Issue) -> bool {
        use Difference as D;
        use IssueCode as C;

        if self == D::NetSaleOfDeliveries {
            let others = [D::NetSale, D::TooFewGoods];
            return others.iter().any(|other| other.is_concern_of(issue));
        }

        if self == D::NetPaid && states_cause_of_payment(issue) {
            return true;
        }

        let concerns: &[Difference] = match issue.code {
            // The comparison's issues. A line that is missing or surplus changes the net sale too.
            C::NetSaleDiffers => &[D::NetSale, D::EditedBooks],
            C::TaxDiffers => &[D::Tax, D::NetSale, D::EditedBooks, D::NotInvoiced],
            C::ShortDelivery => &[D::TooFewGoods, D::Content, D::NetSale, D::EditedBooks],
            C::ExcessDelivery => &[D::TooManyGoods, D::Content, D::NetSale, D::EditedBooks],
            C::DeliveryDiffers => &[D::GoodsTooEarly, D::TooFewGoods],
            C::PaymentDiffers | C::PayoutStopped => &[D::NetPaid],
            C::ShipmentMissing => &[D::LostShipment, D::TooFewGoods, D::TooManyGoods, D::Content],
            C::InvoiceMissing => &[D::LostInvoice],
            C::InvoicingIncomplete => &[D::NotInvoiced],

            // The ledger's issues. The goods of an underpaid order wait.
            C::PaidNotRefunded => &[D::NetSale],
            // Whoever collects money learns of a chargeback, and the hold's issue follows anyway.
            C::PaymentDue | C::PaymentReversed => &[
                D::NetSale,
                D::TooFewGoods,
                D::GoodsTooEarly,
                D::UnrecordedChargeback,
            ],
            C::GoodsStopped => &[D::GoodsTooEarly, D::TooFewGoods, D::UnrecordedChargeback],
            C::PaymentInDoubt => &[D::UnrecordedChargeback],

            // The questions.
            C::RefundReturnUnknown => &[D::UnreturnedRefund, D::SurplusAfterChargeback, D::NetPaid],
            C::RefundNotReturned => &[D::UnreturnedRefund, D::SurplusAfterChargeback],
            // This one leaves open what the customer owes.
            C::RefundMayBeReversal => &[
                D::UnreturnedRefund,
                D::SurplusAfterChargeback,
                D::NetPaid,
                D::NetSale,
                D::TooFewGoods,
                D::GoodsTooEarly,
            ],
            // This one leaves open whether a refund counts at all.
            C::RefundMayBeDuplicate => &[
                D::UnreturnedRefund,
                D::SurplusAfterChargeback,
                D::NetPaid,
                D::NetSale,
                D::TooFewGoods,
                D::GoodsTooEarly,
                D::NotInvoiced,
            ],
            C::RefundedGoodsUnclear => &[D::TooFewGoods, D::NotInvoiced],
            // This one leaves open whether the customer is still owed the discount, or goods.
            C::RefundMayBeDiscount => &[D::NetSale, D::NotInvoiced, D::TooFewGoods],

            // An ERP may credit a return by itself, so its books are judged only after the return.
            C::GoodsReturned => &[D::TooFewGoods, D::EditedBooks],

            // One side has ended the order, so all that the other side still has differs.
            C::CancelRejected
            | C::CancelledAfterShipping
            | C::RefundedButShipped
            | C::RefundedAfterCompletion
            | C::ReopenedInErp
            | C::ReopenWaiting => &[
                D::Status,
                D::NetSale,
                D::SurplusAfterChargeback,
                D::Tax,
                D::UnrecordedChargeback,
                D::EditedBooks,
                D::Content,
                D::TooFewGoods,
                D::TooManyGoods,
                D::GoodsTooEarly,
                D::NotInvoiced,
            ],

            // Something has not reached the ERP.
            C::ChangeRejected if is_about_payout(issue) => &[D::NetPaid],
            C::ChangeRejected => &[
                D::Tax,
                D::Content,
                D::NetSale,
                D::SurplusAfterChargeback,
                D::TooFewGoods,
                D::TooManyGoods,
                D::GoodsTooEarly,
            ],
            C::RefundDeleted => &[
                D::NetSale,
                D::SurplusAfterChargeback,
                D::Tax,
                D::NetPaid,
                D::TooFewGoods,
                D::TooManyGoods,
            ],
            // A full refund would have stopped the goods. Staff are asked to change the books, so
            // their edits are judged only afterwards. They are also told to return its money.
            C::RefundNotSent => &[
                D::UnreturnedRefund,
                D::SurplusAfterChargeback,
                D::NetSale,
                D::EditedBooks,
                D::NetPaid,
                D::TooManyGoods,
                D::GoodsTooEarly,
            ],
            C::PaymentMismatch => &[D::NetSale, D::NetPaid, D::TooFewGoods],
            // The order's refunds wait behind its payment.
            C::PaymentOnHold => &[
                D::NetSale,
                D::UnreturnedRefund,
                D::TooFewGoods,
                D::TooManyGoods,
            ],

            _ => &[],
        };
        concerns.contains(&self)
    }
}

/// Whether the issue about the order total identifies a payment too, because one cause has changed
/// both.
fn states_cause_of_payment(issue: &Issue) -> bool {
    let is_about_total = [IssueCode::NetSaleDiffers, IssueCode::TaxDiffers].contains(&issue.code);
    let detail = issue.params.detail.as_deref().unwrap_or_default();

    is_about_total && detail.contains(" payment ")
}

fn is_about_payout(issue: &Issue) -> bool {
    let mut changes = issue.params.changes.iter();
    changes.any(|change| change.field == ChangedField::Payout)
}

/// What the customer's money in the shop's bank account is for, in euros.
#[derive(Clone, Copy)]
struct Account {
    /// What the customer has paid for the sale, or is going to pay.
    price: i64,
    /// What the customer is to get back.
    to_return: i64,
    /// Whether the order has both a chargeback and an unreturned refund.
    is_set_off: bool,
}

impl Account {
    /// A customer pays 60, is granted a refund of 3 that nobody returns, and charges 10 back.
    /// Nothing says whether those 10 include the 3, so the oracle does not decide that. It only
    /// sets the 50 that the shop has against the 57 that the sale is worth.
    fn of(facts: &Facts) -> Account {
        let shop = &facts.shop;
        let is_set_off = facts.has_recorded_chargeback && shop.unreturned() > 0;

        // An unrecorded chargeback is a difference of its own, so what follows from it need not be
        // reported a second time.
        let mut cash = shop.cash;
        if facts.has_unrecorded_chargeback {
            cash += shop.charged_back;
        }

        let to_return = if is_set_off {
            (cash - worth_of_sale(facts)).max(0)
        } else {
            shop.unreturned()
        };
        let price = if shop.paid_at.is_some() {
            cash - to_return
        } else {
            shop.rest()
        };

        Account {
            price,
            to_return,
            is_set_off,
        }
    }
}

/// The euros for which the ERP has been told to sell. A cancelled sale hears of no further change,
/// so the shop's own figure counts then, unless both sides have ended the order.
fn worth_of_sale(facts: &Facts) -> i64 {
    let worth = match &facts.sale {
        Some(sale) if !sale.is_cancelled => sale.net_as_sent.unwrap_or(sale.net) / 100,
        Some(sale) if facts.shop.is_active() || sale.goods.has_any() => facts.shop.rest(),
        _ => 0,
    };
    worth.max(0)
}

fn books_of(facts: &Facts) -> Option<(&SaleFacts, &BookFacts)> {
    let sale = facts.sale.as_ref()?;
    Some((sale, sale.books.as_ref()?))
}

/// All that differs between the shop and the ERP.
fn differences(facts: &Facts) -> Vec<Difference> {
    use Difference as D;

    let shop = &facts.shop;
    let account = Account::of(facts);
    let mut found = match &facts.sale {
        Some(sale) if !sale.is_cancelled => differences_from_active_sale(shop, sale, account.price),
        sale => differences_from_no_sale(shop, sale.as_ref(), account.price),
    };

    let is_owed = account.to_return > 0;
    found.extend(those_that_apply([
        (facts.has_unrecorded_chargeback, D::UnrecordedChargeback),
        (is_owed && !account.is_set_off, D::UnreturnedRefund),
        (is_owed && account.is_set_off, D::SurplusAfterChargeback),
    ]));

    let Some((sale, books)) = books_of(facts) else {
        return found;
    };

    // A customer who has not paid in the shop may pay the ERP's invoice, so any money is right.
    let has_other_money = shop.paid_at.is_some() && money::differs(facts, books);
    found.extend(those_that_apply([
        (has_other_money, D::NetPaid),
        (tax::differs(shop, sale, account.price), D::Tax),
        (sale.goods.has_lost_shipment, D::LostShipment),
        (books.lacks_lost_invoice, D::LostInvoice),
    ]));

    // The service invoices only what is proven, so any other difference comes first.
    let is_delivered = !sale.is_cancelled && sale.goods.has_shipped() && sale.goods.open == [0, 0];
    if found.is_empty() && books.are_kept_by_service && is_delivered && !books.is_all_posted() {
        found.push(D::NotInvoiced);
    }

    found
}

/// The differences from an ERP that has cancelled the sale, or has never had it.
fn differences_from_no_sale(shop: &Shop, sale: Option<&SaleFacts>, price: i64) -> Vec<Difference> {
    let is_invoiced = sale.is_some_and(|sale| sale.net != 0);
    let keeps_money = shop.paid_at.is_some() && price != 0;
    let expects_goods = shop.is_active() && price > 0;
    let has_goods = sale.is_some_and(|sale| sale.goods.has_any());

    those_that_apply([
        (keeps_money || is_invoiced, Difference::NetSale),
        (expects_goods, Difference::Status),
        (
            has_goods && shop.refunds.is_empty(),
            Difference::TooManyGoods,
        ),
    ])
}

fn differences_from_active_sale(shop: &Shop, sale: &SaleFacts, price: i64) -> Vec<Difference> {
    use Difference as D;

    // A shop can reduce an unpaid order below its refunds. An ERP may then invoice nothing.
    let is_price = |cents: i64| cents == 100 * price || (cents == 0 && price < 0);
    let net_as_sent = sale.net_as_sent.unwrap_or(sale.net);
    let has_other_price = !is_price(sale.net) && !is_price(net_as_sent);
    let of_price = if sale.may_invoice_deliveries {
        D::NetSaleOfDeliveries
    } else {
        D::NetSale
    };

    // An edit in the ERP can happen to equal an unpaid rest. That is two differences, not none.
    let mut found = those_that_apply([
        (has_other_price, of_price),
        (sale.net != net_as_sent, D::EditedBooks),
    ]);

    // The order is fully refunded, and the customer may keep what has left.
    if price <= 0 {
        found.extend(sale.goods.is_leaving().then_some(D::GoodsTooEarly));
        return found;
    }

    found.extend(those_that_apply([
        (shop.status == Status::Cancelled, D::Status),
        (sale.has_other_content, D::Content),
        (goods::are_too_few(shop, sale, price), D::TooFewGoods),
        (goods::are_too_many(shop, &sale.goods), D::TooManyGoods),
        (goods::are_too_early(shop, &sale.goods), D::GoodsTooEarly),
    ]));
    found
}

fn those_that_apply<const N: usize>(checks: [(bool, Difference); N]) -> Vec<Difference> {
    checks
        .into_iter()
        .filter_map(|(applies, difference)| applies.then_some(difference))
        .collect()
}

/// Whether the issues ask to return more of the refunds than the bank has left to the shop.
///
/// A customer pays 60, is granted a refund of 30, and charges 10 back. Only 20 may be returned,
/// unless the shop has more than that beyond the lowest price which the order can have.
fn returns_charged_back_money(facts: &Facts, open: &[Issue]) -> bool {
    let shop = &facts.shop;
    if facts.has_unrecorded_chargeback {
        return false;
    }

    // An order that either system has ended may end up costing nothing.
    let has_sale = facts.sale.as_ref().is_some_and(|sale| !sale.is_cancelled);
    let stands = has_sale && shop.is_active();
    let lowest_price = if stands { shop.rest().max(0) } else { 0 };
    let most = shop.to_return().max(shop.cash - lowest_price);

    let questions = open
        .iter()
        .filter(|one| one.code == IssueCode::RefundNotReturned);
    let asked = questions.filter_map(|question| question.params.amount.as_ref());
    asked
        .map(|amount| cents_of(amount.parse().unwrap()))
        .sum::<i64>()
        > 100 * most
}

/// What the service must never do or ask for, whatever else its `open` issues say.
pub fn check_harm(facts: &Facts, open: &[Issue]) -> Result<(), Violation> {
    if returns_charged_back_money(facts, open) {
        return Err(Violation::ReturnsChargedBackMoney);
    }

    let Some((_, books)) = books_of(facts) else {
        return Ok(());
    };
    if let Some(violation) = books.misbooking {
        return Err(violation);
    }
    if money::is_unmoved_money_paid_out(facts, books) {
        return Err(Violation::PaidOutUnmovedMoney);
    }
    if money::is_paid_out_twice(facts, books) {
        return Err(Violation::PaidOutTwice);
    }

    // The payout of a refund in doubt has to wait for the answer.
    let is_waiting = is_asked_about_duplicate(open);
    if books.is_money_untouched && !is_waiting && money::differs(facts, books) {
        return Err(Violation::MoneyNotBooked);
    }
    Ok(())
}

/// The issues that claim a difference in the net sale or in goods.
const ABOUT_THE_BALANCE: [IssueCode; 8] = [
    IssueCode::DeliveryDiffers,
    IssueCode::ExcessDelivery,
    IssueCode::NetSaleDiffers,
    IssueCode::PaidNotRefunded,
    IssueCode::PaymentDue,
    IssueCode::PaymentReversed,
    IssueCode::GoodsReturned,
    IssueCode::ShortDelivery,
];

/// Whether an open issue claims a difference that does not exist. `found` are those that do.
fn is_false_alarm(issue: &Issue, facts: &Facts, found: &[Difference], open: &[Issue]) -> bool {
    use IssueCode as C;

    let Some(sale) = &facts.sale else {
        return found.is_empty() && ABOUT_THE_BALANCE.contains(&issue.code);
    };
    let (shop, goods) = (&facts.shop, &sale.goods);
    let price = Account::of(facts).price;

    // An ERP that does not show its books gives no reason for an issue about them.
    let books_are = |right: &dyn Fn(&BookFacts) -> bool| sale.books.as_ref().is_none_or(right);
    let is_open = |code| open.iter().any(|other| other.code == code);

    match issue.code {
        C::TaxDiffers if books_are(&|books| books.tax.is_none()) => found.is_empty(),
        C::TaxDiffers => tax::is_right(shop, sale, price),
        C::PaymentInDoubt => shop.status != Status::OnHold && !is_wrongly_called_refunded(shop),
        C::RefundedGoodsOpen => shop
            .refunds
            .iter()
            .all(|refund| refund.named_piece().is_some()),
        C::RefundNotReturned => shop.unreturned() == 0,
        C::RefundReturnUnknown | C::RefundMayBeReversal | C::RefundMayBeDuplicate => {
            !has_manual_refund(shop)
        }
        C::RefundedGoodsUnclear => !goods::is_shipped_line_refunded(shop, goods),
        // Until that answer, the service has only the shop's word that a refund has moved money.
        C::PaymentDiffers | C::RefundedButShipped
            if is_open(C::RefundMayBeReversal) && shop.unreturned() > 0 =>
        {
            false
        }
        C::PaymentDiffers => {
            !facts.has_unrecorded_chargeback && books_are(&|books| money::is_right(facts, books))
        }
        C::PayoutStopped => books_are(&|books| {
            money::is_right(facts, books) && !money::may_stop_payout(facts, books)
        }),
        C::ShipmentMissing => !goods.has_lost_shipment,
        C::InvoiceMissing => books_are(&|books| !books.has_lost_invoice),
        C::InvoicingIncomplete => {
            books_are(&|books| books.is_all_posted() && !books.has_items_to_match)
        }

        // A deleted refund counts until staff have taken it back.
        C::GoodsStopped if is_open(C::RefundDeleted) => false,

        // The goods have to wait for that answer, whatever it is going to be.
        C::DeliveryDiffers if is_open(C::RefundMayBeReversal) && goods.is_leaving() => false,

        // A hold that the shop has ended would stop any goods that are added later.
        C::DeliveryDiffers if goods.is_held_after_restore && !goods::has_to_wait(shop) => false,

        // After a reduction the oracle cannot tell which of a refund's quantities count. And goods
        // have come back even if a restore has lost their return, or if the order has to wait.
        C::GoodsReturned
            if goods::lacks_unrefunded_pieces(shop, goods, price)
                || goods.has_lost_return
                || (goods::has_to_wait(shop) && goods.returned != [0, 0]) =>
        {
            false
        }

        // For the same reason, a piece that staff have dropped may still be due.
        C::ShortDelivery if shop.was_reduced && goods.has_dropped_pieces => false,

        // The customer can be owed a refund, and owe just as much for a raised order.
        C::PaymentReversed if shop.to_return() > 0 => false,

        // Staff who are asked for something else have not finished, so the figures may be in flux.
        // A question asks for no such work.
        code if ABOUT_THE_BALANCE.contains(&code) => {
            let mut tasks = open.iter().filter(|other| !other.code.is_question());
            found.is_empty() && tasks.all(|task| ABOUT_THE_BALANCE.contains(&task.code))
        }

        _ => found.is_empty() && !is_work_due(issue, facts, sale, price),
    }
}

/// Whether an issue asks for a decision or for work that is due although the figures agree.
fn is_work_due(issue: &Issue, facts: &Facts, sale: &SaleFacts, price: i64) -> bool {
    use IssueCode as C;

    let shop = &facts.shop;
    let has_ended = !shop.is_active() || price <= 0;
    let has_shipped = sale.goods.has_shipped();

    match issue.code {
        C::GoodsStopped | C::PaymentOnHold => shop.status == Status::OnHold || has_ended,
        C::CancelRejected => has_ended || facts.has_operator_cancelled,
        C::RefundedButShipped => has_ended && has_shipped,
        C::RefundedAfterCompletion => has_ended && shop.was_completed,
        C::CancelledAfterShipping => sale.is_cancelled && has_shipped,
        C::ReopenedInErp => !sale.is_cancelled && (has_ended || facts.has_operator_cancelled),
        C::ReopenWaiting => shop.is_active() && has_ended,
        C::ChangeRejected if is_about_payout(issue) => has_manual_refund(shop),
        C::ChangeRejected => sale.books.is_none() || (shop.address != 0 && has_shipped),

        // An edit or a deletion has come between that money and the service.
        C::RefundDeleted | C::RefundNotSent | C::PaymentMismatch => shop.was_edited,
        _ => false,
    }
}

/// The inbox holds such an order too.
fn is_wrongly_called_refunded(shop: &Shop) -> bool {
    shop.status == Status::Refunded && shop.rest() > 0
}

fn has_manual_refund(shop: &Shop) -> bool {
    shop.refunds.iter().any(|refund| refund.by_hand.is_some())
}

fn is_asked_about_duplicate(open: &[Issue]) -> bool {
    open.iter()
        .any(|issue| issue.code == IssueCode::RefundMayBeDuplicate)
}

/// The units of a refund in doubt may stay on a delivery, if that is stopped or staff are told to
/// stop it.
fn are_goods_stopped_for_answer(facts: &Facts, open: &[Issue]) -> bool {
    let is_stopped = facts
        .sale
        .as_ref()
        .is_some_and(|sale| !sale.goods.is_leaving());

    let is_told = |issue: &Issue| {
        [IssueCode::RefundMayBeDuplicate, IssueCode::DeliveryDiffers].contains(&issue.code)
            && issue.text().contains("Stop the delivery")
    };

    is_asked_about_duplicate(open) && (is_stopped || open.iter().any(is_told))
}

/// No silence, and no false alarm.
pub fn check_issues(facts: &Facts, open: &[Issue]) -> Result<(), Violation> {
    check_harm(facts, open)?;

    let found = differences(facts);
    for difference in &found {
        if *difference == Difference::TooManyGoods && are_goods_stopped_for_answer(facts, open) {
            continue;
        }

        if !open.iter().any(|issue| difference.is_concern_of(issue)) {
            return Err(Violation::Silence(*difference));
        }
    }
    for issue in open {
        if is_false_alarm(issue, facts, &found, open) {
            return Err(Violation::FalseAlarm(issue.code));
        }
    }

    let books = books_of(facts);
    if open.is_empty() && books.is_some_and(|(_, books)| money::lacks_matching(facts, books)) {
        return Err(Violation::NotMatched);
    }
    Ok(())
}

/// Advice works.
pub fn check_agreement(facts: &Facts, open: &[Issue]) -> Result<(), Violation> {
    check_harm(facts, open)?;

    if let Some(issue) = open.first() {
        return Err(Violation::IssueStays(issue.code));
    }
    if let Some(difference) = differences(facts).first() {
        return Err(Violation::AdviceFails(*difference));
    }
    check_issues(facts, open)
}
