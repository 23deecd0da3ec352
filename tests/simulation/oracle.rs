//! Compares the shop with the ERP, and judges the service's issues by the result.
//!
//! The oracle knows nothing of credits and repayments: only the money in the bank, the books, and
//! the goods. Of the service it reads only the codes of the open issues.

pub mod goods;
mod money;
mod tax;

use std::borrow::Cow;

use order_service::issues::IssueCode;

use crate::erp::ErpSale;
use crate::erp::books::Document;
use crate::shop::{Shop, Status};
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The books do not have what the customer has paid, or is going to.
    NetSale,
    /// Staff, or a restore, have made the books differ from the sale as it was sent.
    EditedBooks,
    /// The documents have another tax at some rate than what the customer pays includes.
    Tax,
    /// The bank has taken money back, and the service counts it as paid.
    UnrecordedChargeback,
    /// The customer has not got the money of a refund.
    UnreturnedRefund,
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
    /// The service has paid out money that was booked already, or that has never left.
    PaidOutTwice,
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
    /// The service or the simulation has panicked.
    Panic,
}

impl Difference {
    /// Whether an issue with this code tells an operator of this difference, or of its cause.
    fn is_concern_of(self, code: IssueCode) -> bool {
        use Difference as D;
        use IssueCode as C;

        let concerns: &[Difference] = match code {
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
            C::RefundReturnUnknown => &[D::UnreturnedRefund, D::NetPaid],
            C::RefundNotReturned => &[D::UnreturnedRefund],
            // This one leaves open what the customer owes.
            C::RefundMayBeReversal => &[
                D::UnreturnedRefund,
                D::NetPaid,
                D::NetSale,
                D::TooFewGoods,
                D::GoodsTooEarly,
            ],
            C::RefundedGoodsUnclear => &[D::TooFewGoods, D::NotInvoiced],

            // An ERP may credit a return by itself, so its books are judged only after the return.
            C::GoodsReturned => &[D::TooFewGoods, D::EditedBooks],

            // One side has ended the order, so all that the other side still has differs.
            C::CancelRejected
            | C::CancelledAfterShipping
            | C::RefundedButShipped
            | C::ReopenedInErp
            | C::ReopenWaiting => &[
                D::Status,
                D::NetSale,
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
            C::ChangeRejected => &[
                D::UnreturnedRefund,
                D::Tax,
                D::Content,
                D::NetSale,
                D::TooFewGoods,
                D::TooManyGoods,
                D::GoodsTooEarly,
            ],
            C::RefundDeleted => &[
                D::UnreturnedRefund,
                D::NetSale,
                D::Tax,
                D::NetPaid,
                D::TooFewGoods,
                D::TooManyGoods,
            ],
            // A full refund would have stopped the goods. Staff are asked to change the books, so
            // their edits are judged only afterwards. They are also told to return its money.
            C::RefundNotSent => &[
                D::UnreturnedRefund,
                D::NetSale,
                D::EditedBooks,
                D::NetPaid,
                D::TooManyGoods,
                D::GoodsTooEarly,
            ],
            C::PaymentMismatch => &[D::NetSale, D::NetPaid, D::TooFewGoods],

            _ => &[],
        };
        concerns.contains(&self)
    }
}

/// All that differs between the shop and the ERP.
fn differences(world: &World) -> Vec<Difference> {
    let shop = &*shop_to_judge(world);
    let mut found = match &world.sale {
        Some(sale) if !sale.is_cancelled => differences_from_active_sale(shop, sale),
        sale => differences_from_no_sale(shop, sale.as_ref()),
    };
    found.extend(those_that_apply([
        (
            world.unrecorded_chargeback.is_some(),
            Difference::UnrecordedChargeback,
        ),
        (shop.to_return() > 0, Difference::UnreturnedRefund),
    ]));

    if let Some(sale) = &world.sale
        && world.setup.erp_amends
    {
        found.extend(those_that_apply([
            (money::differs(world, sale), Difference::NetPaid),
            (tax::differs(shop, sale), Difference::Tax),
            (sale.lost_pieces() != [0, 0], Difference::LostShipment),
            (sale.lacks_lost_invoice(), Difference::LostInvoice),
        ]));

        // The service invoices only what is proven, so any other difference comes first.
        if found.is_empty() && world.setup.invoice.is_some() && lacks_invoice(sale) {
            found.push(Difference::NotInvoiced);
        }
    }

    found
}

/// The shop as its bank statements show it.
///
/// A customer pays 60, is granted a refund of 3 that nobody returns, and charges 10 back. Nothing
/// says whether those 10 include the 3, so the oracle does not decide that. It only sets the 50 that
/// the shop has against the 57 that the sale is worth.
fn shop_to_judge(world: &World) -> Cow<'_, Shop> {
    let mut chargebacks = world.sum_of_chargebacks();
    if chargebacks == 0 {
        return Cow::Borrowed(&world.shop);
    }
    let mut shop = world.shop.clone();

    // An unrecorded chargeback is a difference of its own, so what follows from it need not be
    // reported a second time.
    if world.unrecorded_chargeback.is_some() {
        shop.cash += shop.charged_back;
        chargebacks -= shop.charged_back;
        shop.charged_back = 0;
    }

    if chargebacks > 0 && shop.unreturned() > 0 {
        let worth = match &world.sale {
            Some(sale) if !sale.is_cancelled || shop.is_active() || goods::has_any(sale) => {
                sale.net_as_sent().max(0)
            }
            _ => 0,
        };
        let surplus = (shop.cash - worth).max(0);
        shop.charged_back = shop.unreturned() - surplus;
    }

    Cow::Owned(shop)
}

/// The differences from an ERP that has cancelled the sale, or has never had it.
fn differences_from_no_sale(shop: &Shop, sale: Option<&ErpSale>) -> Vec<Difference> {
    let is_invoiced = sale.is_some_and(|sale| sale.net() != 0);
    let expects_goods = shop.is_active() && price_paid(shop) > 0;
    let keeps_unrefunded_goods = sale.is_some_and(goods::has_any) && shop.refunds.is_empty();
    let keeps_money = shop.cash != shop.to_return();

    those_that_apply([
        (keeps_money || is_invoiced, Difference::NetSale),
        (expects_goods, Difference::Status),
        (keeps_unrefunded_goods, Difference::TooManyGoods),
    ])
}

fn differences_from_active_sale(shop: &Shop, sale: &ErpSale) -> Vec<Difference> {
    let is_leaving = sale.ready() != [0, 0];

    let has_other_price = ![sale.net(), sale.net_as_sent()].contains(&price_paid(shop));

    // An edit in the ERP can happen to equal an unpaid rest. That is two differences, not none.
    let mut found = those_that_apply([
        (has_other_price, Difference::NetSale),
        (sale.net() != sale.net_as_sent(), Difference::EditedBooks),
    ]);

    // The order is fully refunded, and the customer may keep what has left.
    if price_paid(shop) <= 0 {
        found.extend(is_leaving.then_some(Difference::GoodsTooEarly));
        return found;
    }

    // A backup can have a line that was refunded, and has since been removed. Only the goods and
    // the books that follow from its lines count.
    let has_other_lines = sale.ordered != shop.ordered && !sale.past.was_restored;
    let has_other_address = is_leaving && sale.address != shop.address;
    found.extend(those_that_apply([
        (shop.status == Status::Cancelled, Difference::Status),
        (has_other_lines || has_other_address, Difference::Content),
        (goods::are_too_few(shop, sale), Difference::TooFewGoods),
        (goods::are_too_many(shop, sale), Difference::TooManyGoods),
        (goods::are_too_early(shop, sale), Difference::GoodsTooEarly),
    ]));
    found
}

fn those_that_apply<const N: usize>(checks: [(bool, Difference); N]) -> Vec<Difference> {
    checks
        .into_iter()
        .filter_map(|(applies, difference)| applies.then_some(difference))
        .collect()
}

/// What the customer has paid and is not to get back, or is going to pay.
pub fn price_paid(shop: &Shop) -> i64 {
    if shop.paid_at.is_some() {
        shop.cash - shop.to_return()
    } else {
        shop.rest()
    }
}

fn lacks_invoice(sale: &ErpSale) -> bool {
    let is_delivered = !sale.is_cancelled && !sale.parcels.is_empty() && sale.open == [0, 0];
    is_delivered && !is_all_posted(sale)
}

fn is_all_posted(sale: &ErpSale) -> bool {
    sale.to_invoice() == 0 && sale.books.documents.iter().all(Document::is_posted)
}

/// What the service must never do, whatever issues it raises about it.
fn check_bookings(world: &World) -> Result<(), Violation> {
    // The service books nothing in the simpler kind of ERP.
    if !world.setup.erp_amends {
        return Ok(());
    }
    let Some(sale) = &world.sale else {
        return Ok(());
    };

    if sale.past.is_invoiced_twice {
        return Err(Violation::InvoicedTwice);
    }
    if sale.past.has_wrong_posting {
        return Err(Violation::PostedWrongDocument);
    }
    if money::is_unmoved_money_paid_out(world, sale) {
        return Err(Violation::PaidOutUnmovedMoney);
    }
    if money::is_paid_out_twice(world, sale) {
        return Err(Violation::PaidOutTwice);
    }
    if money::is_left_to_service(world, sale) && money::differs(world, sale) {
        return Err(Violation::MoneyNotBooked);
    }
    Ok(())
}

/// Whether an open issue with this code claims a difference that does not exist.
fn is_false_alarm(
    code: IssueCode,
    world: &World,
    found: &[Difference],
    open: &[IssueCode],
) -> bool {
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

    let Some(sale) = &world.sale else {
        return found.is_empty() && ABOUT_THE_BALANCE.contains(&code);
    };

    let shop = &*shop_to_judge(world);

    match code {
        IssueCode::TaxDiffers => tax::is_right(shop, sale),
        IssueCode::PaymentInDoubt => {
            // The inbox also holds an order that the shop wrongly calls refunded.
            let has_wrong_status = shop.status == Status::Refunded && shop.rest() > 0;
            shop.status != Status::OnHold && !has_wrong_status
        }
        IssueCode::RefundNotReturned => shop.unreturned() == 0,
        IssueCode::RefundReturnUnknown | IssueCode::RefundMayBeReversal => {
            shop.refunds.iter().all(|refund| refund.by_hand.is_none())
        }
        IssueCode::RefundedGoodsUnclear => !goods::is_shipped_line_refunded(shop, sale),
        IssueCode::PaymentDiffers => {
            world.unrecorded_chargeback.is_none() && money::is_right(world, sale)
        }
        IssueCode::PayoutStopped => {
            money::is_right(world, sale)
                && !money::has_unassigned_payout(sale)
                && !money::lacks_payout(world, sale)
        }
        IssueCode::ShipmentMissing => sale.lost_pieces() == [0, 0],
        IssueCode::InvoiceMissing => {
            // A new invoice with a wrong total does not replace the lost one. Nor does one that has
            // neither the lost total nor the whole sale.
            let has_other_part =
                sale.books.invoiced() != sale.past.invoiced && sale.to_invoice() > 0;
            let is_wrongly_replaced = sale.past.invoiced > 0
                && sale.past.is_invoiced_anew
                && (found.contains(&Difference::EditedBooks) || has_other_part);
            !sale.has_lost_invoice() && !is_wrongly_replaced
        }
        IssueCode::InvoicingIncomplete => is_all_posted(sale) && !sale.books.has_items_to_match(),

        // The goods have to wait for that answer, whatever it is going to be.
        IssueCode::DeliveryDiffers
            if open.contains(&IssueCode::RefundMayBeReversal) && sale.ready() != [0, 0] =>
        {
            false
        }

        // After a reduction the oracle cannot tell which of a refund's quantities count. And goods
        // have come back even if a restore has lost their return.
        IssueCode::GoodsReturned
            if goods::lacks_unrefunded_pieces(shop, sale, price_paid(shop))
                || sale.has_lost_return() =>
        {
            false
        }

        // For the same reason, a piece that staff have dropped may still be due.
        IssueCode::ShortDelivery if shop.was_reduced && sale.edits.dropped != [0, 0] => false,

        // Staff who are asked for something else have not finished, so the figures may be in flux.
        // A question asks for no such work.
        _ => {
            let mut tasks = open.iter().filter(|code| !code.is_question());
            found.is_empty() && tasks.all(|code| ABOUT_THE_BALANCE.contains(code))
        }
    }
}

/// No silence, and no false alarm.
pub fn check_issues(world: &World) -> Result<(), Violation> {
    check_bookings(world)?;

    let issues = world.service.open_issues();
    let open: Vec<IssueCode> = issues.iter().map(|issue| issue.code).collect();
    let found = differences(world);

    for difference in &found {
        if !open.iter().any(|code| difference.is_concern_of(*code)) {
            return Err(Violation::Silence(*difference));
        }
    }
    for code in &open {
        if is_false_alarm(*code, world, &found, &open) {
            return Err(Violation::FalseAlarm(*code));
        }
    }

    if open.is_empty() && money::lacks_matching(world) {
        return Err(Violation::NotMatched);
    }
    Ok(())
}

/// Advice works.
pub fn check_agreement(world: &World) -> Result<(), Violation> {
    check_bookings(world)?;

    if let Some(issue) = world.service.open_issues().first() {
        return Err(Violation::IssueStays(issue.code));
    }
    if let Some(difference) = differences(world).first() {
        return Err(Violation::AdviceFails(*difference));
    }
    Ok(())
}
