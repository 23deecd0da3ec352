//! `/desk/orders/{orderId}`: an order's status, issues, content, money, parcels and history.

use std::collections::HashMap;

use actix_web::HttpResponse;
use askama::Template;
use ledger::{Ledger, Stop};
use model::money::Currency;
use model::order::{Address, LineKind, OrderLine};
use order_service::access::audit_log;
use order_service::commands::if_unchanged;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors::{self, Gateways};
use order_service::connections::shop::{self, OrderKey, snapshots};
use order_service::db::{self, Db, DbError};
use order_service::id::{OperationId, OrderId, TenantId};
use order_service::issues::{self, IssueCode, StoredIssue, dead_letters};
use order_service::orders::history::{self, EventData, HistoryEvent};
use order_service::orders::rows::manual_booking::{ManualBooking, ManualKind};
use order_service::orders::rows::order::{self, Fulfilment, OrderRow, Status};
use order_service::orders::rows::shipment::Shipment;
use order_service::orders::stored_ledger;
use order_service::problem::Problem;
use rust_decimal::Decimal;

use super::badge::Badges;
use super::check::CheckView;
use super::display::{DisplayTime, ZonedTime};
use super::issues::dead_letter_view::{self, DeadLetterView};
use super::issues::stored_view::{self, StoredIssueView};
use super::layout::Layout;
use super::links::{Links, Sites};
use super::manual_money::{self, AnswerForm};
use super::money_form::{self, MoneyForm, ReversalForm};
use super::queries::{self, Entry};
use super::request::{DeskContext, ok, render};
use super::timeline::{self, Line};
use super::totals;

/// Each issue has three forms, so only so many are shown. The others appear as these are resolved.
const MAX_ISSUES: usize = 50;

#[derive(Template)]
#[template(path = "order.html")]
struct Page {
    layout: Layout,
    entry: Entry,
    badges: Badges,
    links: Links,
    headline: Headline,
    /// The shop's own name of the order's status.
    shop_status: Option<String>,
    delay: Option<Delay>,
    /// Why goods that are still to ship may not leave.
    stop: Option<&'static str>,
    dead_letters: Vec<DeadLetterView>,
    stored_issues: Vec<StoredIssueView>,
    /// Whether a payment or a refund waits for the rejected order.
    has_waiting_money: bool,
    may_cancel: bool,
    may_correct: bool,
    check: CheckView,
    totals: Vec<totals::Row>,
    transactions: Vec<Transaction>,
    /// When each parcel was reported, by the ERP's ID of it.
    parcels_reported_at: HashMap<String, db::Timestamp>,
    money_forms: Vec<MoneyForm>,
    /// The methods that a further payment can have.
    payment_methods: Vec<String>,
    reversal_forms: Vec<ReversalForm>,
    /// The amount of the order's only payment, if an operator can withdraw that.
    withdrawable: Option<Decimal>,
    lines: Vec<Line>,
    /// The version of the order that the forms are meant for.
    seen: String,
    row: OrderRow,
    ledger: Ledger,
}

/// The order's status in one sentence.
struct Headline {
    text: String,
    since: Option<DisplayTime>,
}

/// Why a pending order cannot be delivered now.
struct Delay {
    text: String,
    until: Option<DisplayTime>,
}

/// A payment, or a reversal or a refund with a negative amount.
pub struct Transaction {
    /// When the money moved, or else when the service heard of it.
    pub at: db::Timestamp,
    pub kind: &'static str,
    detail: String,
    pub amount: Decimal,
    /// The part of a refund that gets no credit note.
    repaid: Option<Decimal>,
    /// Our id of a refund that has bypassed the gateway, and how its money went back.
    manual_refund: Option<(String, &'static str)>,
    /// Whether a refund counts as the same money as another entry, if an operator can change that.
    answer: Option<AnswerForm>,
}

impl Delay {
    fn of(erp: Option<Connection>) -> Option<Delay> {
        let (text, until) = match erp {
            None => (
                "No ERP is connected. The order is saved and will be sent once you connect one"
                    .to_owned(),
                None,
            ),
            Some(Connection {
                paused_at: Some(_), ..
            }) => (
                "The ERP connection is paused. The order is saved and will be sent when the \
                 connection is resumed"
                    .to_owned(),
                None,
            ),
            Some(Connection {
                paused_until,
                pause_reason,
                ..
            }) => {
                let reason = pause_reason.unwrap_or_default();
                (
                    format!("The ERP is unavailable ({reason}). Next attempt:"),
                    Some(DisplayTime(paused_until?)),
                )
            }
        };
        Some(Delay { text, until })
    }
}

impl Transaction {
    /// The money in an order's history.
    pub fn all(events: &[HistoryEvent], ledger: &Ledger) -> Vec<Transaction> {
        events
            .iter()
            .filter_map(|event| Transaction::of(event, ledger))
            .collect()
    }

    fn of(event: &HistoryEvent, ledger: &Ledger) -> Option<Transaction> {
        let (kind, details, amount, at) = match &event.data {
            EventData::Payment { payment, .. } => (
                "Payment",
                [Some(&payment.method), payment.reference.as_ref()],
                payment.amount,
                payment.paid_at,
            ),
            EventData::Reversal {
                entry,
                is_withdrawal: true,
                ..
            } => (
                "Withdrawn payment",
                [entry.reversal.reason.as_ref(), None],
                -entry.reversal.amount,
                None,
            ),
            EventData::Reversal { entry, .. } => (
                "Reversal",
                [
                    Some(&entry.reversal.reference),
                    entry.reversal.reason.as_ref(),
                ],
                -entry.reversal.amount,
                entry.reversal.reversed_at,
            ),
            EventData::Refund { refund, .. } => (
                "Refund",
                [refund.reason.as_ref(), None],
                -refund.amount,
                refund.refunded_at,
            ),
            EventData::ManualBooking { booking, .. } if !booking.is_withdrawn => {
                return Some(Transaction::booked_by_hand(booking, ledger));
            }
            _ => return None,
        };
        let detail = details
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        let entry = match &event.data {
            EventData::Refund { refund_id, .. } => ledger.recorded_refund(refund_id),
            _ => None,
        };
        let is_repeat = entry.is_some_and(|entry| entry.split.repeats.is_some());
        let repaid = entry
            .map(|entry| entry.split.repaid)
            .filter(|repaid| !repaid.is_zero());
        Some(Transaction {
            at: at.unwrap_or(event.at),
            kind: if is_repeat {
                "Refund, not counted"
            } else {
                kind
            },
            detail,
            amount,
            repaid,
            manual_refund: entry.and_then(money_form::manual_refund),
            answer: entry.and_then(|entry| AnswerForm::of(entry, ledger)),
        })
    }

    fn booked_by_hand(booking: &ManualBooking, ledger: &Ledger) -> Transaction {
        let counted = booking.amount_in(&ledger.order().currency);
        let detail = match counted {
            Some(_) => "Booked by hand".to_owned(),
            None => format!(
                "Booked by hand with {}, which isn't counted",
                manual_money::amount(booking)
            ),
        };
        let amount = match booking.kind {
            ManualKind::Payment => counted,
            ManualKind::Refund | ManualKind::RefundBeforePayment => counted.map(|amount| -amount),
        };
        let entry = ledger
            .refunds()
            .iter()
            .find(|one| one.key() == booking.subject);

        Transaction {
            at: booking.at,
            kind: manual_money::kind(booking),
            detail,
            amount: amount.unwrap_or_default(),
            repaid: entry
                .map(|entry| entry.split.repaid)
                .filter(|repaid| !repaid.is_zero()),
            manual_refund: None,
            answer: entry.and_then(|entry| AnswerForm::of(entry, ledger)),
        }
    }
}

/// `GET /desk/orders/{orderId}`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let order_id = OrderId::from(context.parameter());
    let gateways = context.gateways();
    let page = context.build_page(move |db, tenant_id, layout| {
        Ok(read(db, tenant_id, &order_id, layout, &gateways)?
            .as_ref()
            .map(render))
    });
    page.await?.map(ok).ok_or_else(order::not_found)
}

fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    order_id: &OrderId,
    layout: Layout,
    gateways: &Gateways,
) -> Result<Option<Page>, DbError> {
    let Some(events) = history::of_order(db, tenant_id, order_id)? else {
        return Ok(None);
    };
    let Some(row) = order::find(db, tenant_id, order_id)? else {
        return Ok(None);
    };
    let ledger = stored_ledger::load(db, tenant_id, &row)?;
    let Some(entry) = queries::entries(db, tenant_id, &[order_id])?.remove(order_id) else {
        return Ok(None);
    };
    let mut found = dead_letters::of_order(db, tenant_id, order_id)?;
    let rest = found.split_off(found.len().min(MAX_ISSUES));
    found.extend(
        rest.into_iter()
            .filter(|one| one.operation_id == row.operation_id),
    );
    let mut dead_letters = dead_letter_view::read(db, tenant_id, found, gateways)?;
    let mut stored = issues::open_of_order(db, &OrderKey::of_issues(tenant_id, &row))?;
    stored.truncate(MAX_ISSUES);
    let has_waiting_money = entry.is_undecided
        && (take_waiting_money(&mut dead_letters, &mut stored) || !ledger.paid().is_zero());

    let may_be_in_erp = dead_letters
        .iter()
        .any(|issue| issue.is_for_erp() && issue.safety.may_have_arrived());
    let may_change = layout.may_write && ledger.state().is_active();
    let capabilities = connectors::capabilities(db, tenant_id)?;
    let takes_address = match row.status {
        Status::Confirmed => capabilities.amends && row.fulfilment != Fulfilment::Shipped,
        _ => !may_be_in_erp && row.fulfilment == Fulfilment::Open,
    };
    let money_forms = if layout.may_decide {
        MoneyForm::all(&ledger, &stored)
    } else {
        Vec::new()
    };
    let erp = connection::find(db, tenant_id, Destination::Erp)?;
    let payment_methods = money_form::payment_methods(&ledger, &events, erp.as_ref());
    let payments = stored_ledger::payments(db, tenant_id, order_id, &ledger)?;
    let attention = queries::needing_attention(db, tenant_id, std::slice::from_ref(&entry))?;

    let mut operation_ids: Vec<&OperationId> =
        events.iter().map(|event| &event.operation_id).collect();
    operation_ids.sort_unstable();
    operation_ids.dedup();
    let messages = queries::messages(db, tenant_id, &operation_ids)?;
    let effects = timeline::effects::read(db, tenant_id, &events, &messages)?;
    let decisions = audit_log::about(db, tenant_id, &[order_id.to_string()])?;

    let links = Sites::read(db, tenant_id)?.links(&entry, may_be_in_erp);

    Ok(Some(Page {
        headline: headline(&entry, &dead_letters, &events),
        delay: (entry.status == Status::Accepted && dead_letters.is_empty())
            .then(|| Delay::of(erp))
            .flatten(),
        stored_issues: stored_view::read(db, tenant_id, stored)?,
        badges: Badges::of(
            &ledger,
            attention.get(order_id).copied(),
            entry.is_late(layout.now),
        ),
        shop_status: shop_status(db, tenant_id, &row)?,
        check: CheckView::read(db, tenant_id, &row, &ledger, links.names)?,
        links,
        stop: stop(&ledger),
        may_cancel: may_change && row.fulfilment == Fulfilment::Open,
        may_correct: may_change && takes_address && row.erased_at.is_none(),
        totals: totals::of(ledger.order())
            .into_iter()
            .chain(totals::of_balance(&ledger.balance()))
            .collect(),
        transactions: Transaction::all(&events, &ledger),
        parcels_reported_at: parcels_reported_at(&events),
        money_forms,
        payment_methods,
        withdrawable: payments
            .iter()
            .find(|payment| ledger.is_withdrawable(payment))
            .map(|payment| payment.amount),
        reversal_forms: if layout.may_decide {
            ReversalForm::all(&ledger, payments, capabilities)
        } else {
            Vec::new()
        },
        lines: timeline::lines(&events, &messages, &effects, &decisions),
        layout,
        entry,
        dead_letters,
        has_waiting_money,
        seen: if_unchanged::tag(&row),
        row,
        ledger,
    }))
}

fn parcels_reported_at(events: &[HistoryEvent]) -> HashMap<String, db::Timestamp> {
    let parcel = |event: &HistoryEvent| match &event.data {
        EventData::Shipment { shipment, .. } => {
            Some((shipment.external_shipment_id.clone(), event.at))
        }
        _ => None,
    };
    events.iter().filter_map(parcel).collect()
}

/// The status in the order's last snapshot, such as `on-hold`. `None` if the order came through the
/// API, or its snapshot is no longer kept.
fn shop_status(
    db: &mut Db,
    tenant_id: &TenantId,
    row: &OrderRow,
) -> Result<Option<String>, DbError> {
    let Some(shop) = shop::find(db, tenant_id, &row.channel)? else {
        return Ok(None);
    };
    let Some(stored) = snapshots::find(db, &OrderKey::of_issues(tenant_id, row))? else {
        return Ok(None);
    };
    if stored.deleted_at.is_some() {
        return Ok(Some("deleted".to_owned()));
    }

    let (Some(connector), Some(payload)) = (connectors::shop(&shop.kind), stored.snapshot) else {
        return Ok(None);
    };
    let snapshot = connector.snapshot(&payload, &shop.channel, &shop.settings);
    let status = snapshot.ok().map(|snapshot| snapshot.status);
    Ok(status.filter(|status| !status.is_empty()))
}

/// Removes the issues that only wait for the order, and returns whether there were any.
fn take_waiting_money(
    dead_letters: &mut Vec<DeadLetterView>,
    stored: &mut Vec<StoredIssue>,
) -> bool {
    let messages = dead_letters
        .extract_if(.., |issue| issue.waits_for_order())
        .count();
    let payments = stored
        .extract_if(.., |open| {
            open.issue.code == IssueCode::PaymentAwaitingOrder
        })
        .count();
    messages + payments > 0
}

fn headline(entry: &Entry, dead_letters: &[DeadLetterView], events: &[HistoryEvent]) -> Headline {
    let arrival = timeline::arrival(events).map(DisplayTime);
    let named = entry
        .erp_reference
        .as_ref()
        .map_or_default(|name| format!(" as {name}"));
    let has_issue = dead_letters.iter().any(DeadLetterView::is_for_erp);
    let (text, since) = match entry.status {
        Status::Confirmed => (format!("The ERP has it{named}"), arrival),
        Status::Accepted | Status::Rejected if has_issue => {
            ("Waiting for your decision".to_owned(), None)
        }
        Status::Accepted => ("Being sent to the ERP".to_owned(), Some(entry.created())),
        Status::Rejected => ("Not in the ERP: delivery was abandoned".to_owned(), None),
        Status::Cancelling => (format!("Being cancelled in the ERP{named}"), None),
        Status::Cancelled => ("Cancelled".to_owned(), None),
    };
    Headline { text, since }
}

fn stop(ledger: &Ledger) -> Option<&'static str> {
    if !ledger.state().is_active() || ledger.fulfilment() == Fulfilment::Shipped {
        return None;
    }
    Some(match ledger.stop()? {
        Stop::Cancelled => "a cancellation was requested, but the ERP declined it",
        Stop::Refunded => "it has been fully refunded",
        Stop::RefundInDoubt => "a refund of some of its goods may be a duplicate",
        Stop::AwaitingPayment if ledger.is_to_be_marked_paid() => {
            "it's paid, but the shop hasn't resumed it yet"
        }
        Stop::AwaitingPayment => "it's awaiting payment",
        Stop::Underpaid => "its total exceeds its payments, and the balance is unpaid",
        Stop::PaymentReversed => "a payment was reversed, so it's no longer paid in full",
        Stop::OnHold if ledger.awaits_payment_again() => "it's unpaid and on hold in the shop",
        Stop::OnHold => "it's on hold or marked as refunded in the shop",
    })
}

impl Page {
    /// Formats an amount in the order's currency.
    fn money(&self, amount: &Decimal) -> String {
        let currency = Currency::from_code(&self.ledger.order().currency);
        currency.map_or_else(
            || amount.to_string(),
            |currency| currency.format_amount(*amount),
        )
    }

    /// What the customer has paid and not got back, if anything.
    fn left_paid(&self) -> Option<String> {
        let paid = self.ledger.balance().net_paid();
        (paid > Decimal::ZERO).then(|| self.money(&paid))
    }

    /// Whether any line has a unit price. WooCommerce sends only totals.
    fn has_prices(&self) -> bool {
        self.ledger
            .order()
            .items
            .iter()
            .any(|line| line.unit_price.is_some())
    }

    /// Whether the lines are stated without their tax, as WooCommerce states them even if its
    /// customers see gross prices.
    fn has_net_lines(&self) -> bool {
        let order = self.ledger.order();
        !order.prices_include_tax && order.items.iter().any(|line| !line.taxes.is_empty())
    }

    /// What the customer pays for a line, including tax.
    fn gross_total(&self, line: &OrderLine) -> String {
        match self.ledger.order().price_of(line, line.qty) {
            Some(total) => self.money(&total),
            None => "–".to_owned(),
        }
    }

    /// What has become of a product line, such as `2 shipped` and `1 open`. Empty if nothing has.
    fn quantities(&self, line: &OrderLine) -> Vec<String> {
        let goods = self.ledger.goods_of(line);
        let is_untouched = self.ledger.fulfilment() == Fulfilment::Open && goods.credited.is_zero();
        if line.kind != LineKind::Product || is_untouched {
            return Vec::new();
        }
        let all = [
            (goods.shipped, "shipped"),
            (goods.returned, "returned"),
            (goods.credited, "credited"),
            (self.ledger.left_to_ship(&goods), "open"),
        ];
        all.iter()
            .filter(|(qty, _)| !qty.is_zero())
            .map(|(qty, what)| format!("{} {what}", qty.normalize()))
            .collect()
    }

    /// The day on which a parcel left, or else on which it was reported.
    fn shipped_on(&self, shipment: &Shipment) -> Option<ZonedTime> {
        let reported_at = self.parcels_reported_at.get(&shipment.external_shipment_id);
        let at = shipment.shipped_at.or(reported_at.copied())?;
        Some(self.layout.date(at))
    }

    /// Whether an operator may look for a payment form, although only the shop can report this one.
    fn awaits_first_payment(&self) -> bool {
        let balance = self.ledger.balance();
        let is_unpaid = balance.paid.is_zero() && balance.payable() != Some(Decimal::ZERO);
        let has_form = self.money_forms.iter().any(|form| form.is_payment);
        self.layout.may_decide && self.ledger.state().is_active() && is_unpaid && !has_form
    }

    /// What a parcel contains, such as `2 × Mug, 1 × Tea`.
    fn contents(&self, shipment: &Shipment) -> String {
        let item = |item: &order_service::orders::rows::shipment::ShippedLine| {
            let line = self
                .ledger
                .order()
                .items
                .iter()
                .find(|line| line.line_id.as_ref() == Some(&item.line_id));
            format!(
                "{} × {}",
                item.qty.normalize(),
                line.map_or(item.line_id.as_str(), Page::line_name)
            )
        };
        shipment
            .items
            .iter()
            .map(item)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Each address with its heading and its `kind` in the form that corrects it.
    fn addresses(&self) -> [(&'static str, &'static str, Option<&Address>); 2] {
        [
            (
                "Shipping address",
                "shipping",
                self.ledger.order().shipping_address.as_ref(),
            ),
            (
                "Billing address",
                "billing",
                self.ledger.order().billing_address.as_ref(),
            ),
        ]
    }

    /// The display name of an order line.
    fn line_name(line: &OrderLine) -> &str {
        line.name
            .as_deref()
            .or(line.sku.as_deref())
            .unwrap_or(line.kind.as_str())
    }
}
