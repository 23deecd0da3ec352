//! The payments and payouts of a sale as Odoo's tables have them, and how staff book their own.
//!
//! Each sequence has its own customer, so all money on that customer's account is the sale's.
//! Amounts are in cents, and below zero for money to the customer.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::generator::{Accuracy, Direction, Link};
use super::sale::{Sale, euros, select};
use crate::odoo::tenant::Tenant;

/// The code of a journal in which only staff book.
const JOURNAL_OF_STAFF: &str = "STAFF";

/// SQL for the posted items on customers' accounts.
const RECEIVABLE: &str = "account_move_line item
    JOIN account_account account ON account.id = item.account_id
     AND account_type = 'asset_receivable' AND parent_state = 'posted'";

/// SQL for the id of the service's user.
const SERVICE: &str = "(SELECT id FROM res_users WHERE login = 'service')";

/// A payment or a payout that the shop has really had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Movement {
    /// What follows the sale's number in the memo of its booking.
    pub name: String,
    pub amount: i64,
}

/// A posted payment or payout in Odoo.
#[derive(Debug, Deserialize)]
pub struct Booking {
    id: i64,
    pub number: String,
    journal_id: i64,
    pub memo: String,
    pub is_of_service: bool,
    pub amount: i64,
    unmatched: i64,
}

/// The unmatched rest of a document or of a booking. Above zero in the customer's favour.
#[derive(Debug, Deserialize)]
pub struct OpenItem {
    id: i64,
    payment_id: Option<i64>,
    /// Whether it is a document, or a booking with the sale's number.
    pub is_tied_to_sale: bool,
    pub amount: i64,
}

/// What staff know of their own bookings. The service never reads this.
#[derive(Debug, Default)]
pub struct StaffMemory {
    /// The name of the movement for which a payment was entered, by the payment's id. A booking
    /// that repeats another, or corrects a sum, has no entry.
    stands_for: BTreeMap<i64, String>,
    /// Whether staff have booked or cancelled any money.
    pub has_booked: bool,
}

pub fn create_journal_of_staff(tenant: &Tenant<'_>) {
    let journal = json!({"name": "Bank of staff", "type": "bank", "code": JOURNAL_OF_STAFF});
    tenant.create("account.journal", &journal);
}

impl Booking {
    /// The part that nothing ties to the sale.
    pub fn unassigned(&self) -> i64 {
        if self.memo.is_empty() {
            return self.unmatched;
        }
        0
    }
}

// Reading.
impl Sale<'_> {
    /// Oldest first.
    pub fn bookings(&self) -> Vec<Booking> {
        let query = format!(
            "SELECT payment.id, move_name AS number, item.journal_id, coalesce(memo, '') AS memo,
               payment.create_uid = {SERVICE} AS is_of_service,
               (-100 * balance)::int AS amount, (-100 * amount_residual)::int AS unmatched
             FROM {RECEIVABLE} JOIN account_payment payment ON payment.move_id = item.move_id
             WHERE item.partner_id = {} ORDER BY payment.id",
            self.head.customer_id
        );
        select(self.tenant, &query)
    }

    pub fn open_items(&self) -> Vec<OpenItem> {
        let query = format!(
            "SELECT item.id, payment.id AS payment_id, (-100 * amount_residual)::int AS amount,
               payment.id IS NULL OR coalesce(memo, '') <> '' AS is_tied_to_sale
             FROM {RECEIVABLE} LEFT JOIN account_payment payment ON payment.move_id = item.move_id
             WHERE item.partner_id = {} AND amount_residual <> 0 ORDER BY item.id",
            self.head.customer_id
        );
        select(self.tenant, &query)
    }

    /// Whether the service has booked a payment, even if staff have cancelled it since.
    pub fn has_payment_of_service(&self) -> bool {
        let payments = format!(
            "account_payment WHERE create_uid = {SERVICE} AND memo LIKE '{} %' \
             AND payment_type = 'inbound'",
            self.head.name
        );
        self.tenant.odoo.database.count(&payments) > 0
    }

    /// The name of the shop's movement that a booking really is.
    pub fn stands_for(&self, booking: &Booking, staff: &StaffMemory) -> Option<String> {
        if !booking.is_of_service {
            return staff.stands_for.get(&booking.id).cloned();
        }

        let name = booking.memo.strip_prefix(&format!("{} ", self.head.name));
        name.map(str::to_owned)
    }
}

// What staff do.
impl Sale<'_> {
    /// Books one of the shop's `movements`, if there is one that fits the description.
    pub fn book_money(
        &self,
        staff: &mut StaffMemory,
        movements: &[Movement],
        (direction, link, accuracy): (Direction, Link, Accuracy),
    ) {
        let sign = match direction {
            Direction::Incoming => 1,
            Direction::Outgoing => -1,
        };
        let mut candidates = movements.iter().filter(|one| one.amount.signum() == sign);

        // The service may have spread the money of two refunds differently, so the sum counts too.
        let mut lacking: i64 = candidates.clone().map(|one| one.amount.abs()).sum();
        let mut booked = Vec::new();
        for booking in self.bookings() {
            if let Some(name) = self.stands_for(&booking, staff)
                && booking.amount.signum() == sign
            {
                lacking -= booking.amount.abs();
                booked.push(name);
            }
        }

        let movement = if accuracy == Accuracy::Twice {
            candidates.rfind(|one| booked.contains(&one.name))
        } else {
            candidates.find(|one| !booked.contains(&one.name) && one.amount.abs() <= lacking)
        };
        let Some(mut movement) = movement.cloned() else {
            return;
        };

        if accuracy == Accuracy::WrongAmount {
            movement.amount -= 100 * sign;
        }
        if movement.amount == 0 {
            return;
        }

        let id = self.enter(staff, &movement, link, self.journal_of_staff());
        if accuracy == Accuracy::Twice {
            staff.stands_for.remove(&id);
        }
    }

    /// Cancels the service's payment, and enters it again in the same journal.
    pub fn enter_payment_again(&self, staff: &mut StaffMemory, link: Link) {
        let mut bookings = self.bookings().into_iter();
        let Some(ours) = bookings.find(|one| one.is_of_service && one.amount > 0) else {
            return;
        };
        let payment = Movement {
            name: self.stands_for(&ours, staff).expect("it names its sale"),
            amount: ours.amount,
        };

        self.cancel_booking(&ours);
        self.enter(staff, &payment, link, ours.journal_id);
    }

    /// Books the payout that an issue asks for.
    pub fn pay_out_by_hand(&self, staff: &mut StaffMemory, payout: &Movement) {
        let link = if payout.name.is_empty() {
            Link::NamesSale
        } else {
            Link::NamesMovement
        };
        self.enter(staff, payout, link, self.journal_of_staff());
    }

    /// Books an amount with the sale's number that only corrects the sum.
    pub fn correct_net_paid(&self, staff: &mut StaffMemory, amount: i64) {
        let correction = Movement {
            name: String::new(),
            amount,
        };
        let id = self.enter(staff, &correction, Link::NamesSale, self.journal_of_staff());
        staff.stands_for.remove(&id);
    }

    /// Looks into a booking that names no sale. Gives it the sale's number if it is the only booking
    /// of one of the shop's `movements`, and otherwise cancels it.
    pub fn assign_or_cancel(&self, staff: &StaffMemory, movements: &[Movement], number: &str) {
        let (found, others): (Vec<Booking>, Vec<Booking>) = self
            .bookings()
            .into_iter()
            .partition(|booking| booking.number == number);
        let booking = &found[0];

        let name = self.stands_for(booking, staff);
        let is_real = movements.iter().any(|one| name.as_ref() == Some(&one.name));
        let is_repeated = others.iter().any(|one| self.stands_for(one, staff) == name);
        if !is_real || is_repeated {
            self.cancel_booking(booking);
            return;
        }

        let memo = json!({"vals": {"memo": self.head.name}});
        self.call("account.payment/write", &[booking.id], memo);
    }

    /// Books a payment or a payout by hand, and returns its id.
    fn enter(&self, staff: &mut StaffMemory, movement: &Movement, link: Link, journal: i64) -> i64 {
        let memo = match link {
            Link::NamesMovement => json!(format!("{} {}", self.head.name, movement.name)),
            Link::NamesSale => json!(self.head.name),
            Link::Matched | Link::Unnamed => json!(false),
        };
        let payment = json!({
            "payment_type": if movement.amount > 0 { "inbound" } else { "outbound" },
            "partner_id": self.head.customer_id,
            "journal_id": journal,
            "amount": euros(movement.amount.abs()),
            "memo": memo,
        });
        let id = self.create("account.payment", &payment);
        self.press("account.payment/action_post", id);

        staff.stands_for.insert(id, movement.name.clone());
        staff.has_booked = true;

        if link == Link::Matched {
            self.match_with_documents(id, movement.amount);
        }
        id
    }

    /// Sets a payment off against the documents that are open on the other side.
    fn match_with_documents(&self, payment_id: i64, amount: i64) {
        let mut items = Vec::new();
        for item in self.open_items() {
            let is_on_other_side = item.amount.signum() != amount.signum();
            let is_open_document = item.payment_id.is_none() && is_on_other_side;
            if is_open_document || item.payment_id == Some(payment_id) {
                items.push(item.id);
            }
        }

        if items.len() > 1 {
            self.call("account.move.line/reconcile", &items, json!({}));
        }
    }

    fn cancel_booking(&self, booking: &Booking) {
        self.press("account.payment/action_draft", booking.id);
        self.press("account.payment/action_cancel", booking.id);
    }

    fn journal_of_staff(&self) -> i64 {
        let journal = format!("account_journal WHERE code = '{JOURNAL_OF_STAFF}'");
        self.tenant.odoo.id(&journal)
    }
}
