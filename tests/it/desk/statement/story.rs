//! What happens to a generated order, in the shop and in the ERP. It knows the right sums without
//! any of the service's rules.

use ::books::statement::Kind;
use order_service::orders::rows::manual_booking::{ManualBooking, ManualKind, ManualLine};
use proptest::option;
use proptest::prelude::*;
use rust_decimal::Decimal;
use serde_json::{Value, json};

pub const MONTHS: [&str; 3] = ["2025-11", "2025-12", "2026-01"];

/// In Berlin, the last second of the first month and the first second of the others.
const TIMES: [&str; 3] = [
    "2025-11-30T22:59:59Z",
    "2025-11-30T23:00:00Z",
    "2025-12-31T23:00:00Z",
];
pub const DAYS: [&str; 3] = ["2025-11-30", "2025-12-01", "2026-01-01"];

/// The place of a month in [`MONTHS`].
type Month = usize;

/// Mugs at 119.00 with 19 % of tax, and books at 53.50 with 7 %.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Goods(i64, i64);

const MUG: Goods = Goods(1, 0);
const BOOK: Goods = Goods(0, 1);

impl Goods {
    fn less(self, other: Goods) -> Goods {
        Goods(self.0 - other.0, self.1 - other.1)
    }

    fn prices(self) -> [Decimal; 2] {
        [self.0 * 11_900, self.1 * 5_350].map(|cents| Decimal::new(cents, 2))
    }

    fn taxes(self) -> [Decimal; 2] {
        [self.0 * 1_900, self.1 * 350].map(|cents| Decimal::new(cents, 2))
    }

    fn total(self) -> Decimal {
        self.prices().iter().sum()
    }

    fn booking(self, kind: ManualKind, month: Month) -> ManualBooking {
        ManualBooking {
            kind,
            subject: String::new(),
            amount: Some(self.total().to_string()),
            currency: Some("EUR".to_owned()),
            at: TIMES[month].trim_end_matches('Z').parse().unwrap(),
            lines: Vec::new(),
            return_confirmed: false,
            unreturned: None,
            is_withdrawn: false,
        }
    }

    fn entry(self, kind: Kind, month: Option<Month>) -> Entry {
        Entry {
            kind,
            month,
            amount: self.total(),
            taxes: self.taxes(),
        }
    }
}

/// A document or a movement of money, on either side.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub kind: Kind,
    /// `None` if the ERP has yet to post it.
    pub month: Option<Month>,
    pub amount: Decimal,
    taxes: [Decimal; 2],
}

impl Entry {
    fn money(amount: Decimal, month: Option<Month>) -> Entry {
        Entry {
            amount,
            ..Goods(0, 0).entry(Kind::Payments, month)
        }
    }

    /// What it adds to a column of the statement.
    pub fn adds_to(&self, column: Kind) -> Decimal {
        let tax: Decimal = self.taxes.iter().sum();
        match (column, self.kind) {
            (Kind::Tax, Kind::Credits) => -tax,
            (Kind::Tax, _) => tax,
            _ if column == self.kind => self.amount,
            _ => Decimal::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    None,
    AddMug,
    RemoveMug,
    Cancel,
}

/// How staff enter the invoice and the payment.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Habit {
    Plain,
    /// Each in two parts, the second in the last month.
    Split,
    /// They take each back in the last month, and enter it again.
    Redo,
}

#[derive(Clone, Copy, Debug)]
struct Refund {
    goods: Goods,
    month: Month,
    is_booked_by_hand: bool,
    /// Whether the ERP leaves the goods off its invoice, if that comes later.
    is_deducted: bool,
    credited_in: Option<Month>,
    paid_out_in: Month,
}

/// What staff get wrong.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Slip {
    Invoice,
    LastDocument,
    Tax,
    ExtraCreditNote,
    Payment,
}

/// How the service learns of a payment or a refund.
pub enum Money {
    /// The shop posts this body to this path.
    Sent(&'static str, Value),
    /// Staff have entered it in the ERP, and say so at the desk.
    BookedByHand(ManualBooking),
}

#[derive(Clone, Debug)]
pub struct Story {
    ordered: Goods,
    month: Month,
    paid_in: Option<Month>,
    is_payment_booked_by_hand: bool,
    pub change: Change,
    refunds: Vec<Refund>,
    pub invoiced_in: Option<Month>,
    pub corrected_in: Option<Month>,
    booked_in: Month,
    habit: Habit,
    /// Whether the ERP shows what it hasn't posted as drafts, or else as an amount to invoice.
    has_drafts: bool,
    slip: Option<(Slip, i64)>,
}

pub fn any_story() -> impl Strategy<Value = Story> {
    use proptest::sample::select;
    let month = || 0..MONTHS.len();
    let usually = || option::weighted(0.85, month());
    let sometimes = || proptest::bool::weighted(0.3);

    let refund = (
        select(&[MUG, BOOK]),
        (month(), sometimes()),
        any::<bool>(),
        usually(),
        month(),
    )
        .prop_map(
            |(goods, (month, is_booked_by_hand), is_deducted, credited_in, paid_out_in)| Refund {
                goods,
                month,
                is_booked_by_hand,
                is_deducted,
                credited_in,
                paid_out_in,
            },
        );
    let changes = &[
        Change::None,
        Change::AddMug,
        Change::RemoveMug,
        Change::Cancel,
    ];
    let slips = &[
        Slip::Invoice,
        Slip::LastDocument,
        Slip::Tax,
        Slip::ExtraCreditNote,
        Slip::Payment,
    ];

    let in_shop = (
        (4..7_i64, 3..6_i64),
        0..2_usize,
        (usually(), sometimes()),
        select(changes),
        proptest::collection::vec(refund, 0..3),
    );
    let in_erp = (
        (usually(), usually(), month()),
        select(&[Habit::Plain, Habit::Plain, Habit::Split, Habit::Redo]),
        any::<bool>(),
        option::weighted(0.4, (select(slips), select(&[-2, -1, 1, 3]))),
    );
    (in_shop, in_erp).prop_map(|(in_shop, in_erp)| {
        let ((mugs, books), month, (paid_in, is_payment_booked_by_hand), change, refunds) = in_shop;
        let ((invoiced_in, corrected_in, booked_in), habit, has_drafts, slip) = in_erp;
        Story {
            ordered: Goods(mugs, books),
            month,
            paid_in,
            is_payment_booked_by_hand,
            change,
            refunds,
            invoiced_in,
            corrected_in,
            booked_in,
            habit,
            has_drafts,
            slip,
        }
    })
}

impl Story {
    fn edited(&self) -> Goods {
        match self.change {
            Change::AddMug => Goods(self.ordered.0 + 1, self.ordered.1),
            Change::RemoveMug => self.ordered.less(MUG),
            Change::None | Change::Cancel => self.ordered,
        }
    }

    /// The body of the order as it's placed, and after its edit.
    pub fn orders(&self, number: usize) -> [Value; 2] {
        [self.ordered, self.edited()].map(|goods| {
            let [mugs, books] = goods.prices().map(|price| price.to_string());
            json!({
                "channel": "web", "externalOrderId": number.to_string(), "customerId": "c",
                "placedAt": TIMES[self.month], "currency": "EUR", "pricesIncludeTax": true,
                "totals": {"gross": goods.total().to_string()},
                "items": [
                    {"lineId": "1", "sku": "MUG", "qty": goods.0, "total": mugs, "taxes": [{"rate": 19}]},
                    {"lineId": "2", "sku": "BOOK", "qty": goods.1, "total": books, "taxes": [{"rate": 7}]},
                ],
            })
        })
    }

    pub fn payment(&self, order_id: &str) -> Option<Money> {
        let month = self.paid_in?;
        if self.is_payment_booked_by_hand {
            let booking = self.ordered.booking(ManualKind::Payment, month);
            return Some(Money::BookedByHand(booking));
        }

        let body = json!({
            "orderId": order_id, "amount": self.ordered.total().to_string(), "currency": "EUR",
            "method": "card", "reference": "pi", "paidAt": TIMES[month],
        });
        Some(Money::Sent("/v1/payments", body))
    }

    /// The month in which the shop returns what a removed mug has left overpaid.
    fn repaid_in(&self) -> Option<Month> {
        (self.change == Change::RemoveMug && self.paid_in.is_some()).then_some(1)
    }

    /// The refunds, which follow the edit.
    pub fn refunds(&self, order_id: &str) -> Vec<Money> {
        let sent = |goods: Goods, month: Month, items: Value| {
            let body = json!({
                "orderId": order_id, "amount": goods.total().to_string(), "currency": "EUR",
                "items": items, "refundedAt": TIMES[month],
            });
            Money::Sent("/v1/refunds", body)
        };
        let repayment = self.repaid_in().map(|month| sent(MUG, month, json!([])));

        let credits = self.refunds.iter().enumerate().map(|(number, refund)| {
            let Refund { goods, month, .. } = *refund;
            let line_id = if goods == MUG { "1" } else { "2" };
            if !refund.is_booked_by_hand {
                return sent(goods, month, json!([{"lineId": line_id, "qty": 1}]));
            }

            let kind = match self.paid_in {
                Some(_) => ManualKind::Refund,
                None => ManualKind::RefundBeforePayment,
            };
            Money::BookedByHand(ManualBooking {
                subject: number.to_string(),
                lines: vec![ManualLine {
                    line_id: line_id.to_owned(),
                    qty: "1".to_owned(),
                    amount: goods.total().to_string(),
                }],
                return_confirmed: true,
                ..goods.booking(kind, month)
            })
        });
        repayment.into_iter().chain(credits).collect()
    }

    /// Each payment and payout, with its months in the shop and in the ERP.
    fn movements(&self) -> Vec<(Decimal, Month, Month)> {
        let Some(paid_in) = self.paid_in else {
            return Vec::new();
        };
        let mut movements = vec![(self.ordered.total(), paid_in, self.booked_in)];
        movements.extend(self.repaid_in().map(|month| (-MUG.total(), month, 2)));
        for refund in &self.refunds {
            movements.push((-refund.goods.total(), refund.month, refund.paid_out_in));
        }
        movements
    }

    /// What the customer has left of `goods` after the refunds.
    fn kept(&self, goods: Goods) -> Goods {
        let refunds = self.refunds.iter();
        refunds.fold(goods, |goods, refund| goods.less(refund.goods))
    }

    pub fn in_shop(&self) -> Vec<Entry> {
        let mut sold = self.edited();
        if self.change == Change::Cancel {
            sold = sold.less(self.kept(sold));
        }

        let mut entries = vec![sold.entry(Kind::Turnover, Some(self.month))];
        for refund in &self.refunds {
            entries.push(refund.goods.entry(Kind::Credits, Some(refund.month)));
        }
        for (amount, month, _) in self.movements() {
            entries.push(Entry::money(amount, Some(month)));
        }
        entries
    }

    fn is_deducted(&self, refund: &Refund) -> bool {
        refund.is_deducted && self.invoiced_in.is_none_or(|month| refund.month <= month)
    }

    /// The credits that the ERP may never post.
    pub fn deductible(&self) -> Decimal {
        let is_unposted = |refund: &Refund| self.invoiced_in.and(refund.credited_in).is_none();
        let refunds = self.refunds.iter();
        let deductible = refunds.filter(|refund| self.is_deducted(refund) || is_unposted(refund));
        deductible.map(|refund| refund.goods.total()).sum()
    }

    /// The entries of an ERP whose staff make no slip. The invoice comes first.
    fn rightly_in_erp(&self) -> Vec<Entry> {
        let after_invoice = |month: Option<Month>| Some(month?.max(self.invoiced_in?));
        let last = after_invoice(Some(2));

        let mut invoiced = self.ordered;
        let mut later = Vec::new();
        for refund in &self.refunds {
            if self.is_deducted(refund) {
                invoiced = invoiced.less(refund.goods);
            } else {
                later.push((
                    refund.goods,
                    Kind::Credits,
                    after_invoice(refund.credited_in),
                ));
            }
        }

        let corrected_in = after_invoice(self.corrected_in);
        later.extend(match self.change {
            Change::None => None,
            Change::AddMug => Some((MUG, Kind::Turnover, corrected_in)),
            Change::RemoveMug => Some((MUG, Kind::Credits, corrected_in)),
            Change::Cancel => Some((self.kept(self.ordered), Kind::Credits, corrected_in)),
        });
        match self.habit {
            Habit::Plain => {}
            Habit::Split => {
                later.push((Goods(0, invoiced.1), Kind::Turnover, last));
                invoiced.1 = 0;
            }
            Habit::Redo => {
                later.extend([Kind::Credits, Kind::Turnover].map(|kind| (invoiced, kind, last)));
            }
        }

        let mut entries = vec![invoiced.entry(Kind::Turnover, self.invoiced_in)];
        entries.extend(
            later
                .into_iter()
                .map(|(goods, kind, month)| goods.entry(kind, month)),
        );
        for (amount, _, month) in self.movements() {
            let (in_last_month, rest) = match self.habit {
                Habit::Split if amount > Decimal::ZERO => {
                    (vec![Decimal::TEN], amount - Decimal::TEN)
                }
                Habit::Redo if amount > Decimal::ZERO => (vec![-amount, amount], amount),
                _ => (Vec::new(), amount),
            };
            entries.push(Entry::money(rest, Some(month)));
            entries.extend(
                in_last_month
                    .into_iter()
                    .map(|amount| Entry::money(amount, Some(2))),
            );
        }
        entries
    }

    /// The ERP's entries, and what a slip has added to one of them.
    pub fn in_erp(&self) -> (Vec<Entry>, Option<Entry>) {
        let mut entries = self.rightly_in_erp();
        let Some((slip, size)) = self.slip else {
            return (entries, None);
        };

        let is_money = |entry: &Entry| entry.kind == Kind::Payments;
        let is_posted_document = |entry: &Entry| !is_money(entry) && entry.month.is_some();
        let place = match slip {
            Slip::Invoice | Slip::Tax => entries.iter().position(is_posted_document),
            Slip::LastDocument => entries.iter().rposition(is_posted_document),
            Slip::Payment => entries.iter().position(is_money),
            Slip::ExtraCreditNote => {
                entries.push(Goods(0, 0).entry(Kind::Credits, Some(self.booked_in)));
                Some(entries.len() - 1)
            }
        };
        let Some(place) = place else {
            return (entries, None);
        };

        let entry = &mut entries[place];
        let size = Decimal::from(if entry.amount.is_zero() {
            size.abs()
        } else {
            size
        });
        let (amount, tax) = match slip {
            Slip::Tax => (Decimal::ZERO, size),
            Slip::Payment => (size, Decimal::ZERO),
            _ => (size * Decimal::new(1_070, 2), size * Decimal::new(70, 2)),
        };
        let rate = usize::from(entry.taxes[0].is_zero());
        let mut added = Entry {
            amount,
            ..Goods(0, 0).entry(entry.kind, entry.month)
        };
        added.taxes[rate] = tax;

        entry.amount += amount;
        entry.taxes[rate] += tax;
        (entries, Some(added))
    }

    /// Whether each of the ERP's entries has just one in the shop, so that a slip has one place.
    pub fn is_plain(&self) -> bool {
        self.change == Change::None && self.habit == Habit::Plain && self.deductible().is_zero()
    }

    /// What the ERP responds to a lookup.
    pub fn report(&self) -> Value {
        let (mut documents, mut payments, mut refunds) = (Vec::new(), Vec::new(), Vec::new());
        let mut to_invoice = Decimal::ZERO;

        for (number, entry) in self.in_erp().0.into_iter().enumerate() {
            let date = entry.month.map(|month| DAYS[month]);
            let amount = entry.amount.abs().to_string();

            if entry.kind == Kind::Payments {
                let list = if entry.amount > Decimal::ZERO {
                    &mut payments
                } else {
                    &mut refunds
                };
                list.push(json!({"amount": amount, "date": date}));
            } else if date.is_some() || self.has_drafts {
                let [high, low] = entry.taxes.map(|tax| tax.to_string());
                documents.push(json!({
                    "kind": if entry.kind == Kind::Turnover { "invoice" } else { "credit_note" },
                    "number": date.map(|_| number.to_string()), "posted": date.is_some(), "date": date,
                    "total": amount, "taxes": [{"rate": 19, "amount": high}, {"rate": 7, "amount": low}],
                }));
            } else {
                to_invoice += entry.adds_to(Kind::Turnover) - entry.adds_to(Kind::Credits);
            }
        }

        json!({
            "status": if self.change == Change::Cancel { "cancelled" } else { "confirmed" },
            "toInvoice": to_invoice.to_string(), "documents": documents,
            "payments": payments, "refunds": refunds,
        })
    }
}
