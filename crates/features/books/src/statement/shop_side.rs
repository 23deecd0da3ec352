//! What the shop has entered for an order, each entry with its date. Amounts are in the order's
//! currency, and include tax. The names of the fields are stored, so they are frozen.

use std::collections::{BTreeMap, BTreeSet};

use ledger::tax::{self, TaxByRate};
use ledger::{Ledger, RefundEntry, tolerance};
use model::body::{CountryCode, CurrencyCode, Instant, List, SignedDecimal, Text};
use model::money::sum;
use model::order::{MAX_LINES, Order, OrderLine};
use model::payment::Payment;
use model::refund::Refund;
use model::time::is_impossible;
use order_service::db::{Db, DbError, Timestamp};
use order_service::id::TenantId;
use order_service::orders::rows::correction::RefundReturn;
use order_service::orders::rows::manual_booking::{self, ManualKind, ManualRow};
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::rows::{correction, refund};
use order_service::orders::stored_ledger;
use rust_decimal::Decimal;

use super::Kind;

/// The version of the rules in this file and of those that it takes from the ledger. Raise it when
/// an unchanged order gets another side, so that the [sweep](super::refresh) rebuilds the stored ones.
pub(super) const RULES: i32 = 1;

model::token_enum! {
    /// What the shop doesn't state of an entry.
    #[derive(PartialOrd, Ord)]
    pub enum Unknown {
        /// The order's total. Its entry has the amount zero.
        Total = "total",
        /// The rates. The entry has one part with all its tax.
        Rates = "rates",
        /// The tax. The entry has one part, with only its amount.
        Tax = "tax",
    }
}

model::body! {
    /// The shop's side of an order, as it stands now.
    pub struct ShopSide {
        /// The number that the customer knows.
        number: Text<1, 255>,
        /// Its currency.
        currency: CurrencyCode,
        /// The country whose tax the shop has charged.
        country: Option<CountryCode>,
        /// When it was placed.
        ordered_at: Instant,
        /// The order itself, its credits and its money.
        entries: List<ShopEntry, 0, MAX_LINES>,
        /// How far the rounding of its lines can move its tax.
        tax_tolerance: SignedDecimal<15, 6> = 0,
    }

    /// An order, a credit, or a movement of money.
    pub struct ShopEntry {
        /// What it counts as.
        kind: Kind,
        /// When it happened in the shop, or else when the service heard of it.
        at: Instant,
        /// Its amount.
        amount: SignedDecimal<15, 6>,
        /// The payment method, for money.
        method: Option<Text<1, 255>>,
        /// The parts of `amount` by tax rate, unless it's money.
        parts: List<Part, 0, MAX_LINES>,
        /// What the shop doesn't state, if anything.
        unknown: Option<Unknown>,
    }

    /// The part of an entry that has one tax rate.
    pub struct Part {
        /// The rate in percent. Absent if the shop states none, as for a redeemed gift card.
        rate: Option<SignedDecimal<15, 6>>,
        /// The amount including tax.
        amount: SignedDecimal<15, 6>,
        /// The tax.
        tax: SignedDecimal<15, 6>,
        /// The amount without tax on which that tax is charged.
        net: SignedDecimal<15, 6>,
    }
}

impl ShopSide {
    /// Reads the shop's side of an order. The caller should hold a snapshot.
    pub(super) fn read_from(
        db: &mut Db,
        tenant_id: &TenantId,
        row: &OrderRow,
    ) -> Result<ShopSide, DbError> {
        let ledger = &stored_ledger::load(db, tenant_id, row)?;
        let order = ledger.order();
        let is_possible = |time: &Timestamp| !is_impossible(*time, row.updated_at);
        let ordered_at = order
            .placed_at
            .filter(is_possible)
            .unwrap_or(row.created_at);
        let restated = tax::restated(order.clone());
        let refunded_at = refund_dates(db, tenant_id, row, ledger, ordered_at)?;

        let credits = credits(ledger, &restated, &refunded_at);
        let mut entries = turnover(ledger, &restated, &credits, ordered_at);
        entries.extend(credits);
        entries.extend(money(db, tenant_id, row, ledger, &refunded_at, ordered_at)?);
        entries.retain(|entry| {
            !entry.amount.is_zero() || !entry.parts.is_empty() || entry.unknown.is_some()
        });
        for entry in entries.iter_mut().filter(|entry| !is_possible(&entry.at)) {
            entry.at = ordered_at;
        }

        // A check allows this much for each rate.
        let of_rate = tolerance::tax_of_sale(order.minor_unit(), order.items.len());
        let rates: BTreeSet<Decimal> = order.items.iter().flat_map(rates).collect();

        let number = (order.external_order_number.as_deref())
            .or(order.external_order_id.as_deref())
            .unwrap_or(row.order_id.as_str());
        Ok(ShopSide {
            number: number.to_owned(),
            currency: order.currency.clone(),
            country: taxed_country(order).map(str::to_owned),
            ordered_at,
            entries,
            tax_tolerance: of_rate * Decimal::from(rates.len().max(1)),
        })
    }
}

impl ShopEntry {
    /// Its tax at all rates, as far as that is known.
    pub(super) fn tax(&self) -> Decimal {
        self.parts.iter().map(|part| part.tax).sum()
    }

    /// An order or a credit that is divided by rate.
    fn by_rate(kind: Kind, at: Timestamp, amount: Decimal, parts: Vec<Part>) -> ShopEntry {
        ShopEntry {
            kind,
            at,
            amount,
            method: None,
            parts,
            unknown: None,
        }
    }

    /// An order or a credit whose rates aren't known. Its `tax` may be.
    fn undivided(kind: Kind, at: Timestamp, amount: Decimal, tax: Option<Decimal>) -> ShopEntry {
        let whole = Part {
            rate: None,
            amount,
            tax: tax.unwrap_or_default(),
            net: tax.map_or_default(|tax| amount - tax),
        };
        ShopEntry {
            unknown: Some(tax.map_or(Unknown::Tax, |_| Unknown::Rates)),
            ..ShopEntry::by_rate(kind, at, amount, vec![whole])
        }
    }
}

/// Only the ERP knows the seller's country. A shop that charges one member state's tax for a
/// delivery to another is taken to be in the first.
fn taxed_country(order: &Order) -> Option<&str> {
    let named = tax::named_country(order);
    let is_within_eu =
        named.is_some_and(tax::is_in_eu) && tax::country(order).is_some_and(tax::is_in_eu);

    tax::charged_country(order, if is_within_eu { named } else { None })
}

/// The date of each of the ledger's refunds.
fn refund_dates(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
    ordered_at: Timestamp,
) -> Result<Vec<Timestamp>, DbError> {
    if ledger.refunds().is_empty() {
        return Ok(Vec::new());
    }

    let stored = refund::of_order(db, tenant_id, &row.order_id)?;
    let date_of = |entry: &RefundEntry| {
        let row = stored
            .iter()
            .find(|row| entry.id.as_ref() == Some(&row.refund_id));
        let received_at = row.map_or(ordered_at, |row| row.created_at);
        entry.refund.refunded_at.unwrap_or(received_at)
    };
    Ok(ledger.refunds().iter().map(date_of).collect())
}

/// Of a cancelled order nothing is sold, so it keeps only as much as its credits take back.
fn turnover(
    ledger: &Ledger,
    restated: &Order,
    credits: &[ShopEntry],
    at: Timestamp,
) -> Vec<ShopEntry> {
    let kind = Kind::Turnover;
    if ledger.balance().is_cancelled {
        let as_turnover = |credit: &ShopEntry| ShopEntry {
            kind,
            at,
            ..credit.clone()
        };
        return credits.iter().map(as_turnover).collect();
    }
    let Some(amount) = ledger.balance().total else {
        return vec![ShopEntry {
            unknown: Some(Unknown::Total),
            ..ShopEntry::by_rate(kind, at, Decimal::ZERO, Vec::new())
        }];
    };
    let Some(tax) = tax::of_order(ledger.order()) else {
        return vec![ShopEntry::undivided(
            kind,
            at,
            amount,
            whole_tax(ledger.order()),
        )];
    };

    let lines = restated.items.iter();
    let priced = lines.filter_map(|line| Some((line, restated.price_of(line, line.qty)?)));
    let parts = parts(amount, priced, &tax, restated);
    vec![ShopEntry::by_rate(kind, at, amount, parts)]
}

/// The tax that an order states in its totals, or else on its lines.
fn whole_tax(order: &Order) -> Option<Decimal> {
    if let Some(stated) = order.totals.as_ref()?.tax {
        return Some(stated);
    }
    if order.items.iter().all(|line| line.taxes.is_empty()) {
        return None;
    }

    let lines = order.items.iter();
    let tax = sum(lines.map(|line| tax::line_tax(line, order.prices_include_tax)))?;

    // No order has a higher total, and sums of higher amounts could overflow.
    (tax.abs() < Decimal::from(10_u64.pow(15))).then(|| tax::rounded(tax, order.minor_digits()))
}

fn credits(ledger: &Ledger, restated: &Order, refunded_at: &[Timestamp]) -> Vec<ShopEntry> {
    let taxes = ledger.credit_taxes().unwrap_or_default();
    let mut earlier: Vec<Refund> = Vec::new();
    let mut entries = Vec::new();

    for (refund, at) in ledger.refunds().iter().zip(refunded_at) {
        let Some(credit) = refund.credit() else {
            continue;
        };

        let (kind, amount) = (Kind::Credits, credit.amount);

        // Without its tax, a credit can't be divided among the lines either.
        if let Some(known) = taxes.iter().find(|one| std::ptr::eq(one.refund, refund)) {
            let lines = tax::parts_of_credit(&credit, &earlier, restated).into_iter();
            let lines = lines.map(|part| (part.line, part.amount));
            let parts = parts(amount, lines, &known.tax, restated);
            entries.push(ShopEntry::by_rate(kind, *at, amount, parts));
        } else {
            entries.push(ShopEntry::undivided(kind, *at, amount, None));
        }
        earlier.push(credit);
    }
    entries
}

/// Divides `total` by the rates of its lines. The parts always add up to it.
fn parts<'a>(
    total: Decimal,
    lines: impl Iterator<Item = (&'a OrderLine, Decimal)>,
    tax: &TaxByRate,
    order: &Order,
) -> Vec<Part> {
    let mut by_rate = BTreeMap::<Option<Decimal>, (Decimal, Decimal)>::new();
    let lines: Vec<_> = lines.collect();
    for (line, amount) in &lines {
        // Stacked taxes, such as a state's and a city's, have their line at the highest rate.
        by_rate.entry(rates(line).max()).or_default().0 += amount;
    }
    let stacked_bases = stacked_bases(&lines);
    for (rate, amount) in tax.iter() {
        by_rate.entry(Some(rate)).or_default().1 += amount;
    }

    let mut rest = total;
    for (amount, _) in by_rate.values_mut() {
        *amount = tax::rounded(*amount, order.minor_digits());
        rest -= *amount;
    }
    let is_rounding = rest.abs() <= tolerance::booking(order.minor_unit());
    let highest_rate = by_rate.keys().next_back().copied().flatten();
    by_rate
        .entry(if is_rounding { highest_rate } else { None })
        .or_default()
        .0 += rest;

    by_rate
        .into_iter()
        .filter(|(_, (amount, tax))| !amount.is_zero() || !tax.is_zero())
        .map(|(rate, (amount, tax))| {
            let base = rate.and_then(|rate| stacked_bases.get(&rate));
            let base = base.map(|base| tax::rounded(*base, order.minor_digits()));
            Part {
                rate,
                amount,
                tax,
                net: base.unwrap_or(amount - tax),
            }
        })
        .collect()
}

fn rates(line: &OrderLine) -> impl Iterator<Item = Decimal> {
    let rates = line.taxes.iter().filter_map(|tax| tax.rate);
    rates.map(|rate| rate.normalize())
}

/// If any line has several rates, the amount on which each rate is charged. A line of 108 with taxes
/// of 6 % and 2 % counts as 100 for both.
fn stacked_bases(lines: &[(&OrderLine, Decimal)]) -> BTreeMap<Decimal, Decimal> {
    let mut bases = BTreeMap::<Decimal, Decimal>::new();
    if lines.iter().all(|(line, _)| rates(line).count() < 2) {
        return bases;
    }

    for (line, amount) in lines {
        let factor = Decimal::ONE + rates(line).sum::<Decimal>() / Decimal::ONE_HUNDRED;
        for rate in rates(line).collect::<BTreeSet<_>>() {
            *bases.entry(rate).or_default() += amount.checked_div(factor).unwrap_or_default();
        }
    }
    bases
}

/// Money that goes back is listed under the method of the order's first payment.
fn money(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
    ledger: &Ledger,
    refunded_at: &[Timestamp],
    ordered_at: Timestamp,
) -> Result<Vec<ShopEntry>, DbError> {
    let entry = |at, amount, method| ShopEntry {
        kind: Kind::Payments,
        at,
        amount,
        method,
        parts: Vec::new(),
        unknown: None,
    };

    let mut entries = Vec::new();
    let mut by_hand = ledger.paid() + ledger.paid_ahead();
    if !by_hand.is_zero() {
        for stored in stored_ledger::standing_payments(db, tenant_id, &row.order_id, ledger)? {
            let payment: Payment = order::read(&stored.document)?;
            let at = payment.paid_at.unwrap_or(stored.created_at);
            by_hand -= payment.amount;
            entries.push(entry(at, payment.amount, Some(payment.method)));
        }
    }

    let of_order = || ledger.order().payment.as_ref()?.method.clone();
    let method = entries
        .first()
        .map_or_else(of_order, |first| first.method.clone());

    // A transfer that came in parts has a row for each. The ledger has only the first one's date.
    if ledger.is_paid_in_erp() {
        for ManualRow { booking, .. } in manual_booking::of_order(db, tenant_id, row)? {
            if booking.kind == ManualKind::Payment
                && let Some(amount) = booking.amount_in(&row.currency)
            {
                by_hand -= amount;
                entries.push(entry(booking.at, amount, method.clone()));
            }
        }
    }

    let paid_by_hand_at = ledger.paid_by_hand_at().unwrap_or(ordered_at);
    entries.push(entry(paid_by_hand_at, by_hand, method.clone()));
    let mut answers = Vec::new();
    if !ledger.refunds().is_empty() {
        answers = correction::refund_returns(db, tenant_id, row)?;
    }
    for (refund, at) in ledger.refunds().iter().zip(refunded_at) {
        for (at, amount) in payouts(refund, *at, &answers) {
            entries.push(entry(at, -amount, method.clone()));
        }
    }
    let reversed_at = correction::reversal_dates(db, tenant_id, row)?;
    for (reversed, at) in ledger.reversals().iter().zip(reversed_at) {
        entries.push(entry(at, -reversed.reversal.amount, method.clone()));
    }
    Ok(entries)
}

/// When the money of a refund went back: with the latest answers that say so, or else with the
/// refund. Money that a later answer calls unreturned has never moved, and so is in no month.
fn payouts(
    refund: &RefundEntry,
    refunded_at: Timestamp,
    answers: &[RefundReturn],
) -> Vec<(Timestamp, Decimal)> {
    let mut payouts = Vec::new();
    let mut undated = refund.moved();

    for answer in answers.iter().rev() {
        if answer.refund == refund.key() && answer.moved > Decimal::ZERO {
            let amount = answer.moved.min(undated);
            undated -= amount;
            payouts.push((answer.at, amount));
        }
    }
    payouts.push((refunded_at, undated));
    payouts
}
