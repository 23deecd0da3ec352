//! The decision table of [`plan`]. Each row changes the facts of an order that is purchased,
//! unpaid, imported and in sync, and lists the actions: a command by its key, an issue as `!code`.

use chrono::TimeDelta;
use connector::shop::{ShopPayment, ShopRefundLine};
use ledger::{
    CancelledBy, Fulfilment, Ledger, LedgerEvent, OrderState, ReversalEntry, StoredLedger,
};
use model::body::Body;
use model::money::{Currency, exact};
use model::order::{Address, Order};
use model::payment::Reversal;
use order_service::issues::{IssueCode as C, refund_subject};
use serde_json::{Value, json};

use super::*;

const CANCELLING: OrderState = OrderState::Cancelling(CancelledBy::Operator);
const CANCELLED: OrderState = OrderState::Cancelled(CancelledBy::Operator);

/// Hours from the beginning of the shop's first day.
fn at(hours: i64) -> Timestamp {
    "2026-03-10T00:00:00".parse::<Timestamp>().unwrap() + TimeDelta::hours(hours)
}

fn euro() -> Currency {
    Currency::from_code("EUR").unwrap()
}

fn order(total: u32) -> Order {
    let total = total.to_string();
    let body = json!({
        "customerId": "c", "currency": "EUR", "channel": "shop", "externalOrderId": "7",
        "items": [{"lineId": "1", "sku": "MUG", "name": "Mug", "qty": 1, "total": total}],
        "totals": {"net": total, "tax": "0", "gross": total},
    });
    Order::parse(&model::json::parse(body.to_string().as_bytes()).unwrap()).unwrap()
}

fn refund(id: &str, amount: u32) -> ShopRefund {
    ShopRefund {
        id: id.to_owned(),
        amount: amount.into(),
        reason: None,
        refunded_at: None,
        lines: Vec::new(),
        returned_via: None,
    }
}

fn in_sync() -> InboxFacts {
    let previous = Snapshot {
        stage: Stage::Purchased,
        status: "processing".to_owned(),
        identity: Some("first".to_owned()),
        created_at: Some(at(1)),
        modified_at: Some(at(1)),
        order: Ok(order(20)),
        total: Some((20.into(), euro())),
        ..Snapshot::default()
    };
    let ours = OurOrder {
        order_id: "ord_1".into(),
        identity: previous.identity.clone(),
        ledger: Ledger::new(order(20)),
        erased: false,
        version: 1,
        erp_reference: None,
        reopened_version: None,
        refunds: Vec::new(),
        created_at: at(1),
        shipped_at: None,
        corrected_at: None,
        has_corrected_address: false,
        manual_bookings: Vec::new(),
    };
    let key_retention = Duration::from_hours(1_000);
    InboxFacts {
        shop: ShopFacts {
            channel: "shop".to_owned(),
            first_day: Some(at(0).date()),
            key_retention,
            ..ShopFacts::default()
        },
        event: EventFacts {
            id: "event".to_owned(),
            external_order_id: "7".to_owned(),
            kind: EventKind::Updated,
        },
        current: Snapshot {
            modified_at: Some(at(5)),
            ..previous.clone()
        },
        previous: Some(previous),
        received_at: at(5),
        ours: Some(ours),
        now: at(5),
        ..InboxFacts::default()
    }
}

/// The vocabulary of the rows.
impl InboxFacts {
    fn with(mut self, change: impl FnOnce(&mut InboxFacts)) -> InboxFacts {
        change(&mut self);
        self
    }

    fn here(self, change: impl FnOnce(&mut OurOrder)) -> InboxFacts {
        self.with(|facts| change(facts.ours.as_mut().unwrap()))
    }

    fn not_imported(self) -> InboxFacts {
        InboxFacts {
            ours: None,
            previous: None,
            ..self
        }
    }

    fn api(self) -> InboxFacts {
        self.with(|facts| facts.shop.has_api = true)
    }

    fn kind(self, kind: EventKind) -> InboxFacts {
        self.with(|facts| facts.event.kind = kind)
    }

    fn stage(self, stage: Stage) -> InboxFacts {
        self.with(|facts| facts.current.stage = stage)
    }

    fn deleted(self) -> InboxFacts {
        self.with(|facts| facts.current.deleted = true)
    }

    fn began(self, hours: i64) -> InboxFacts {
        self.with(|facts| facts.current.created_at = Some(at(hours)))
    }

    fn total(self, total: u32) -> InboxFacts {
        self.with(|facts| {
            (facts.current.order, facts.current.total) =
                (Ok(order(total)), Some((total.into(), euro())));
        })
    }

    fn unreadable(self) -> InboxFacts {
        self.with(|facts| facts.current.order = Err("no lines".to_owned()))
    }

    fn paid(self, deferred: bool) -> InboxFacts {
        let payment = ShopPayment {
            paid_at: at(3),
            method: "card".to_owned(),
            reference: "pi_1".to_owned(),
            deferred,
            has_paid_status: true,
        };
        self.with(|facts| facts.current.payment = Some(payment))
    }

    fn refund(mut self, id: &str, amount: u32) -> InboxFacts {
        self.current.refund_ids.push(id.to_owned());
        self.current
            .refunds
            .as_mut()
            .unwrap()
            .push(refund(id, amount));
        self
    }

    fn fully_refunded(self) -> InboxFacts {
        self.stage(Stage::Refunded).refund("9", 20)
    }

    /// The shop's API returns refund 9 of 5 EUR, made at this hour.
    fn fetched(self, hours: i64) -> InboxFacts {
        let fetched = ShopRefund {
            refunded_at: Some(at(hours)),
            ..refund("9", 5)
        };
        self.api()
            .with(|facts| facts.results.refunds = Some(Ok(vec![fetched])))
    }

    fn fetch_failed(self) -> InboxFacts {
        self.api()
            .with(|facts| facts.results.refunds = Some(Err("503".to_owned())))
    }

    /// The snapshot so far was applied before; what follows is new.
    fn then(self) -> InboxFacts {
        InboxFacts {
            previous: Some(self.current.clone()),
            ..self
        }
    }

    /// The snapshot so far arrives after the one of [`in_sync`], and is older.
    fn stale(self) -> InboxFacts {
        let kind = EventKind::Stale(Box::new(Snapshot {
            modified_at: Some(at(2)),
            ..self.current.clone()
        }));
        InboxFacts {
            current: in_sync().current,
            ..self
        }
        .then()
        .kind(kind)
    }

    fn queued(self, stage: Stage) -> InboxFacts {
        InboxFacts {
            queued: Some(Snapshot {
                stage,
                ..self.current.clone()
            }),
            ..self
        }
    }

    /// Changes what is stored of our order's ledger.
    fn stored(self, change: impl FnOnce(&mut StoredLedger)) -> InboxFacts {
        self.here(|ours| {
            let mut stored = ours.ledger.clone().into_stored();
            change(&mut stored);
            ours.ledger = Ledger::from_stored(stored);
        })
    }

    fn state(self, state: OrderState) -> InboxFacts {
        self.stored(|ledger| ledger.state = state)
    }

    /// Our order has a refund for half of its goods.
    fn credited(self) -> InboxFacts {
        let body = json!({"orderId": "ord_1", "amount": "10", "currency": "EUR", "items": [{"lineId": "1", "qty": "0.5"}]});
        let refund =
            Body::parse(&model::json::parse(body.to_string().as_bytes()).unwrap()).unwrap();
        self.here(|ours| {
            ours.ledger = ours
                .ledger
                .apply(&LedgerEvent::Refunded("ref_1".to_owned(), refund))
                .unwrap();
        })
    }

    /// Another try of this event has recorded refund 9 of this amount, made at this hour.
    fn refunded_by_other_try(self, amount: u32, hours: i64) -> InboxFacts {
        let refunded_at = order_service::db::rfc3339(at(hours));
        let body = json!({"orderId": "ord_1", "externalRefundId": "9", "amount": amount.to_string(), "currency": "EUR", "refundedAt": refunded_at});
        let refund =
            Body::parse(&model::json::parse(body.to_string().as_bytes()).unwrap()).unwrap();
        let event = LedgerEvent::Refunded("ref_1".to_owned(), refund);
        self.stage(Stage::Refunded)
            .refund("9", amount)
            .with(|facts| facts.executed = vec![InboxCommand::Refund("9".to_owned())])
            .here(|ours| {
                ours.refunds = vec![("9".to_owned(), true)];
                ours.ledger = ours.ledger.apply(&event).unwrap();
            })
    }

    fn shipped(self, hours: i64) -> InboxFacts {
        self.stored(|ledger| ledger.fulfilment = Fulfilment::Shipped)
            .here(|ours| ours.shipped_at = Some(at(hours)))
    }

    fn issue(mut self, issue: Issue, state: IssueState) -> InboxFacts {
        self.issues.push((issue, state));
        self
    }

    fn open(self, code: IssueCode) -> InboxFacts {
        self.issue(Issue::new(code), IssueState::Open)
    }

    fn closed(self, code: IssueCode) -> InboxFacts {
        self.issue(Issue::new(code), IssueState::Closed)
    }

    fn refund_issue(self, code: IssueCode, state: IssueState) -> InboxFacts {
        self.issue(
            Issue::new(code).subject(&refund_subject("shop", "7", "9")),
            state,
        )
    }

    fn booked_by_hand(self, kind: ManualKind, subject: &str) -> InboxFacts {
        self.here(|ours| {
            ours.manual_bookings.push(ManualBooking {
                kind,
                subject: subject.to_owned(),
                amount: None,
                currency: None,
                at: at(1),
                lines: Vec::new(),
                return_confirmed: false,
                unreturned: None,
                is_withdrawn: false,
            });
        })
    }

    fn submitted(mut self, step: InboxCommand, code: Option<Code>) -> InboxFacts {
        self.results.commands.push((
            step,
            code.map(|code| CommandRejection {
                code: Some(code),
                detail: "no".to_owned(),
            }),
        ));
        self
    }
}

/// Checks each row. Issues that an operator has closed are left out, because they stay closed. A
/// lookup ends the list, because the plan is made again after it.
fn check(rows: Vec<(&str, InboxFacts, &str)>) {
    for (case, facts, expected) in rows {
        let is_closed = |issue: &Issue| {
            facts.issues.iter().any(|(old, state)| {
                (old.code, &old.subject, *state) == (issue.code, &issue.subject, IssueState::Closed)
            })
        };
        let mut actions = Vec::new();
        for action in plan(&facts) {
            match action {
                InboxAction::Submit(InboxCommand::Pay, body) => {
                    let body: Value = serde_json::from_str(&body).unwrap();
                    let mark = if body["inFull"] == true {
                        " in full"
                    } else {
                        ""
                    };
                    actions.push(format!(
                        "paid({}{mark})",
                        exact(body["amount"].as_str().unwrap()).unwrap().normalize()
                    ));
                }
                InboxAction::Submit(step, _) => actions.push(step.to_string()),
                InboxAction::Raise(issue) if is_closed(&issue) => {}
                InboxAction::Raise(issue) => actions.push(format!("!{}", issue.code)),
                lookup => {
                    actions.push(format!("{lookup:?}"));
                    break;
                }
            }
        }
        assert_eq!(actions.join(" "), expected, "{case}");
    }
}

#[test]
#[rustfmt::skip]
fn import() {
    let new = || in_sync().not_imported();
    let restored = || new().with(|facts| facts.restored_at = Some(at(4)));
    check(vec![
        ("a purchase", new(), "create"),
        ("a draft", new().stage(Stage::Open), ""),
        ("cancelled before we knew it", new().stage(Stage::Cancelled), ""),
        ("and its payment kept", new().paid(false).stage(Stage::Cancelled), "!paid_not_refunded"),
        ("which a deletion does not return", new().stage(Stage::Cancelled).deleted().open(C::PaidNotRefunded), "!paid_not_refunded"),
        ("refunded before we knew it", new().fully_refunded(), ""),
        ("a return", new().fully_refunded().with(|facts| facts.current.completed = true), "create"),
        ("its cancellation is queued", new().queued(Stage::Cancelled), ""),
        ("a later status is queued", new().queued(Stage::Unknown), "create"),
        ("deleted before we knew it", new().deleted(), "!deleted_before_import"),
        ("a deleted draft", new().stage(Stage::Open).deleted(), ""),
        ("unreadable", new().unreadable(), "!order_unreadable"),
        ("readable again", new().unreadable().then().total(20).open(C::OrderUnreadable), "create"),
        ("rejected", new().submitted(InboxCommand::Create, Some(Code::Forbidden)), "!import_rejected"),
        ("rejected, and entered by hand", new().then().closed(C::ImportRejected), ""),
        ("entered by hand, then changed", new().stage(Stage::Unknown).then().stage(Stage::Purchased).closed(C::UnknownStatus), "!import_unconfirmed"),
        ("entered by hand, and its snapshot forgotten", new().closed(C::UnknownStatus), "!import_unconfirmed"),
        ("not entered after all", new().closed(C::UnknownStatus).kind(EventKind::Confirmed), "create"),
        ("a custom status", new().stage(Stage::Unknown), "!unknown_status"),
        ("a custom status, confirmed", new().stage(Stage::Unknown).kind(EventKind::Confirmed), "create"),
        ("a custom status after a purchase", new().then().stage(Stage::Unknown), "create"),
        ("a custom status that overtook the purchase", new().stale().stage(Stage::Unknown).then(), "create"),
        ("cancelled, and older than a restore", restored().stage(Stage::Cancelled), "!missing_after_restore"),
        ("deleted, and older than a restore", restored().deleted(), "!missing_after_restore"),
        ("cancelled, and newer than a restore", restored().began(5).stage(Stage::Cancelled), ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn first_day() {
    let early = || in_sync().not_imported().began(-2);
    let old = || early().with(|facts| facts.current.modified_at = Some(at(-1)));
    let purchased = |result| early().api().with(|facts| facts.results.purchase_date = Some(result));
    check(vec![
        ("an old order", old(), ""),
        ("an old order that is deleted", old().deleted(), ""),
        ("an old order edited today", early(), ""),
        ("an old order, paid on delivery today", early().paid(true), ""),
        ("yesterday's checkout, placed today", early().kind(EventKind::Placed), "create"),
        ("yesterday's draft, purchased today", early().stage(Stage::Open).then().stage(Stage::Purchased), "create"),
        ("yesterday's checkout, paid by card today", early().paid(false), "create"),
        ("only the shop knows", early().api(), "FetchPurchaseDate"),
        ("it says yesterday", purchased(Ok(Some(at(-1)))), ""),
        ("it says today", purchased(Ok(Some(at(1)))), "create"),
        ("it does not respond", purchased(Err("503".to_owned())), "!purchase_date_unknown"),
        ("placed now, and dated yesterday", old().kind(EventKind::Placed), "!purchase_backdated"),
        ("and edited since", early().open(C::PurchaseBackdated), "!purchase_backdated"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_purchase_and_a_cancellation_in_the_same_second() {
    let late_purchase = || in_sync().not_imported().stage(Stage::Cancelled).then().stage(Stage::Purchased);
    let late_cancellation = in_sync().not_imported().paid(false).then().stage(Stage::Cancelled);
    let repeated = || late_purchase().then().issue(Issue::new(C::StaleSnapshot).subject("same-second"), IssueState::Open);
    check(vec![
        ("the purchase arrives last", late_purchase(), "!stale_snapshot"),
        ("the cancellation arrives last", late_cancellation, "!stale_snapshot"),
        ("with an API", late_purchase().api(), "Refetch"),
        ("a repeat does not decide it", repeated(), "!stale_snapshot"),
        ("a fetched snapshot does", repeated().kind(EventKind::Fetched), "create"),
        ("so does a newer one", repeated().with(|facts| facts.current.modified_at = Some(at(6))), "create"),
        ("so does an operator", repeated().kind(EventKind::Confirmed), "create"),
    ]);
}

#[test]
#[rustfmt::skip]
fn stale_snapshots_and_reused_ids() {
    let reused = || in_sync().with(|facts| facts.current.identity = Some("second".to_owned()));
    let refetched = |result| in_sync().total(25).stale().api().with(|facts| facts.results.refetch = Some(result));
    let draft = in_sync().not_imported().stale().stage(Stage::Open).then();
    check(vec![
        ("an older edit", in_sync().total(25).stale(), ""),
        ("an older payment", in_sync().paid(false).stale(), "!stale_snapshot"),
        ("an older refund", in_sync().refund("9", 5).stale(), "!stale_snapshot"),
        ("an older cancellation", in_sync().stage(Stage::Cancelled).stale(), "!stale_snapshot"),
        ("a purchase older than its draft", draft, "!stale_snapshot"),
        ("with an API", in_sync().stale().api(), "Refetch"),
        ("refetched", refetched(Ok(())), ""),
        ("the refetch failed", refetched(Err("503".to_owned())), "!stale_snapshot"),
        ("a repeat does not end the issue", in_sync().then().open(C::StaleSnapshot), "!stale_snapshot"),
        ("a newer snapshot does", in_sync().open(C::StaleSnapshot), ""),
        ("so does a fetched one", in_sync().then().kind(EventKind::Fetched).open(C::StaleSnapshot), ""),
        ("another order is cancelled", reused().stage(Stage::Cancelled), "!order_id_reused"),
        ("another order is paid and refunded", reused().paid(false).refund("9", 5), "!order_id_reused"),
        ("the id stays blocked", in_sync().stage(Stage::Cancelled).closed(C::OrderIdReused), ""),
        ("its purchase is a new issue", reused().closed(C::OrderIdReused), "!order_id_reused"),
    ]);
}

#[test]
#[rustfmt::skip]
fn changes() {
    let edited = || in_sync().total(25);
    let exported = || edited().state(OrderState::Confirmed);
    let corrected = |hours| in_sync().stored(|ledger| ledger.order = order(30)).here(|ours| ours.corrected_at = Some(at(hours)));
    let rejected = edited().submitted(InboxCommand::Replace(1), Some(Code::OrderNotReplaceable));
    check(vec![
        ("no change", in_sync(), ""),
        ("an edit", edited(), "change-1"),
        ("an edit while it is pending again", edited().stage(Stage::Open), "change-1"),
        ("an edit of an erased order", edited().here(|ours| ours.erased = true), ""),
        ("an edit that is rejected", rejected, "!order_changed"),
        ("and is retried", edited().then().open(C::OrderChanged), "change-1"),
        ("an edit after the export", exported(), "amend-1"),
        ("that is rejected", exported().submitted(InboxCommand::Amend(1), Some(Code::CurrencyMismatch)), "!order_changed"),
        ("made by hand", exported().then().closed(C::OrderChanged), ""),
        ("and edited again", exported().then().total(27).closed(C::OrderChanged), "amend-1"),
        ("and reverted", exported().then().total(20).closed(C::OrderChanged), "!change_reverted"),
        ("amended by an earlier try", exported().then().total(20).closed(C::OrderChanged).with(|facts| facts.executed = vec![InboxCommand::Amend(1)]), ""),
        ("or replaced before its export", exported().then().total(20).closed(C::OrderChanged).with(|facts| facts.executed = vec![InboxCommand::Replace(1)]), ""),
        ("reverted in time", exported().then().total(20).open(C::OrderChanged), ""),
        ("an edit with a cancellation that failed", exported().then().open(C::OrderReopened), "amend-1"),
        ("a correction stays", corrected(2), ""),
        ("until the shop's order changes", corrected(2).total(25), "change-1"),
        ("an edit that waited undoes no correction", corrected(6).total(25), "!change_conflict"),
        ("nor does one that may be old", corrected(2).with(|facts| facts.previous = None), "!change_conflict"),
        ("an edit makes it unreadable", in_sync().unreadable(), "!order_unreadable"),
    ]);
}

#[test]
#[rustfmt::skip]
fn corrected_addresses() {
    let address = |company: &str, city: &str| {
        let body = json!({"company": company, "city": city}).to_string();
        Some(model::order::Address::parse(&model::json::parse(body.as_bytes()).unwrap()).unwrap())
    };
    // The shop had Bon, which was corrected to Bonn here.
    let corrected = |facts: InboxFacts, company, city| {
        let facts = facts.stored(|ledger| ledger.order.shipping_address = address("A", "Bonn")).here(|ours| ours.has_corrected_address = true);
        facts.with(|facts| {
            facts.previous.as_mut().unwrap().order.as_mut().unwrap().shipping_address = address("A", "Bon");
            facts.current.order.as_mut().unwrap().shipping_address = address(company, city);
        })
    };
    let edited = || corrected(in_sync().total(25), "A", "Bon");
    check(vec![
        ("no change", corrected(in_sync(), "A", "Bon"), ""),
        ("the same correction in the shop", corrected(in_sync(), "A", "Bonn"), ""),
        ("another one", corrected(in_sync(), "A", "Ulm"), "change-1"),
        ("an edit of something else", edited(), "change-1"),
        ("an edit of another field of the address", corrected(in_sync(), "B", "Bon"), "!change_conflict"),
        ("which stays open", corrected(in_sync(), "B", "Bon").then().open(C::ChangeConflict), "!change_conflict"),
    ]);
    let sent = format!("{:?}", plan(&edited()));
    assert!(sent.contains("Bonn"), "{sent}");
}

#[test]
#[rustfmt::skip]
fn cancellation_and_deletion() {
    let cancelled = || in_sync().stage(Stage::Cancelled);
    let incomplete = |facts: InboxFacts| facts.with(|facts| facts.current.incomplete = true);
    let gift_card = in_sync().fully_refunded().stored(|ledger| ledger.order.items[0].kind = model::order::LineKind::GiftCard);
    check(vec![
        ("cancelled", cancelled(), "cancel"),
        ("paid, refunded and cancelled at once", cancelled().paid(false).refund("9", 5), "paid(20) cancel refund-9"),
        ("a cancellation that is already taken back", cancelled().queued(Stage::Purchased), ""),
        ("the ERP is being asked", cancelled().state(CANCELLING), ""),
        ("the ERP has said no", cancelled().submitted(InboxCommand::Cancel(None), None), "!cancel_rejected"),
        ("and an operator has dealt with it", cancelled().closed(C::CancelRejected), ""),
        ("then a custom status", in_sync().stage(Stage::Unknown).state(CANCELLED).open(C::OrderReopened), "!order_reopened"),
        ("cancelled only here", in_sync().state(CANCELLED), ""),
        ("refunded in full", in_sync().fully_refunded(), "cancel refund-9"),
        ("refunded in full, by hand", in_sync().fully_refunded().refund_issue(C::RefundNotSent, IssueState::Closed), ""),
        ("returned after its shipment", in_sync().fully_refunded().shipped(2), "refund-9"),
        ("a retry asks for the refund again", in_sync().refunded_by_other_try(20, 4).shipped(3).api(), "FetchRefunds"),
        ("and else takes the recorded date", in_sync().refunded_by_other_try(20, 2).shipped(3).fetch_failed(), "!refunded_but_shipped"),
        ("which may make it a return", in_sync().refunded_by_other_try(20, 4).shipped(3).fetch_failed(), ""),
        ("as may a refund without a date", in_sync().refunded_by_other_try(15, 2).refund("10", 5).shipped(3).fetch_failed(), "!refund_awaiting_details"),
        ("shipped after its refund", in_sync().fully_refunded().shipped(6), "!refunded_but_shipped refund-9"),
        ("refunded except for a gift card", gift_card, "!refunded_except_gift_card refund-9"),
        ("deleted", in_sync().deleted(), "!order_deleted"),
        ("deleted after its shipment", in_sync().deleted().shipped(2), ""),
        ("shipped after its deletion", in_sync().deleted().shipped(6), "!order_deleted"),
        ("deleted, and cancelled here", in_sync().deleted().state(CANCELLED).open(C::OrderDeleted), ""),
        ("restored", in_sync().open(C::OrderDeleted), ""),
        ("cancelled, then deleted", cancelled().deleted(), "cancel"),
        ("a deletion loses no money", in_sync().paid(false).refund("9", 5).deleted(), "paid(20) !order_deleted refund-9"),
        ("the trash hides a full refund", in_sync().stage(Stage::Refunded).deleted(), "!refunds_hidden !order_deleted"),
        ("an incomplete order waits", incomplete(in_sync().fully_refunded()), "!order_incomplete"),
        ("except for its cancellation", incomplete(cancelled()), "cancel !order_incomplete"),
    ]);
}

/// The states themselves are enumerated in `tests/it/orders/lifecycle.rs`.
#[test]
#[rustfmt::skip]
fn reopening() {
    let again = || in_sync().state(CANCELLED).with(|facts| facts.erp = Capabilities::ALL);
    let reopened = || again().state(OrderState::Cancelled(CancelledBy::Shop));
    let same_second = || reopened().stage(Stage::Cancelled).then().stage(Stage::Purchased);
    let in_doubt = || reopened().then().issue(Issue::new(C::ReopenWaiting).subject("same-second"), IssueState::Open);
    let second_life = |facts: InboxFacts| facts.here(|ours| ours.reopened_version = Some(4));
    let forgotten = |facts: InboxFacts| facts.with(|facts| facts.previous = None);
    check(vec![
        ("long after its snapshot has expired", forgotten(reopened()), "reopen"),
        ("the shop may not know of our cancellation", forgotten(again()), "!order_reopened"),
        ("the second time", second_life(reopened()), "reopen-4"),
        ("the second cancellation", second_life(in_sync().stage(Stage::Cancelled)), "cancel-4"),
        ("its next cancellation is queued", reopened().queued(Stage::Cancelled), ""),
        ("rejected", reopened().submitted(InboxCommand::Reopen(None), Some(Code::OrderClosed)), "!order_reopened"),
        ("refunded in part", reopened().credited(), "reopen"),
        ("left to an operator", reopened().closed(C::OrderReopened), ""),
        ("in the second of its cancellation", same_second(), "!reopen_waiting"),
        ("with an API", same_second().api(), "Refetch"),
        ("a recheck does not decide that", in_doubt().kind(EventKind::Recheck), "!reopen_waiting"),
        ("a fetched snapshot does", in_doubt().kind(EventKind::Fetched), "reopen"),
        ("edited while it was cancelled", second_life(in_sync().total(25).stage(Stage::Cancelled).then().stage(Stage::Purchased)), "change-1"),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_phone_of_an_address() {
    let to = |phone: Option<&str>| {
        let address = json!({"city": "Bonn", "phone": phone}).to_string();
        let shipping_address = Address::read(&model::json::parse(address.as_bytes()).unwrap());
        Order { shipping_address, ..order(20) }
    };
    // The number in our order, in the previous snapshot, and in the current one.
    let phones = |ours, previous, current| in_sync().stored(|ledger| ledger.order = to(ours)).with(|facts| {
        facts.previous.as_mut().unwrap().order = Ok(to(previous));
        facts.current.order = Ok(to(current));
    });
    let older = |facts: InboxFacts| facts.with(|facts| facts.shop.reading_changed_at = Some(at(2)));
    let expired = |facts: InboxFacts| InboxFacts { previous: None, ..facts };
    let (one, two) = (Some("1"), Some("2"));
    check(vec![
        ("added in the shop", phones(None, None, one), "change-1"),
        ("changed there", phones(one, one, two), "change-1"),
        ("removed there", phones(one, one, None), "change-1"),
        ("added after the last snapshot has expired", expired(phones(None, None, one)), "change-1"),
        ("not read at the import", older(phones(None, one, one)), ""),
        ("and no snapshot shows that", expired(older(phones(None, one, one))), ""),
        ("not read then, and changed since", older(phones(None, one, two)), "change-1"),
    ]);
}

#[test]
#[rustfmt::skip]
fn goods() {
    let renamed = || in_sync().with(|facts| facts.current.order.as_mut().unwrap().items[0].sku = Some("CUP".to_owned()));
    let shipped = || in_sync().shipped(2).with(|facts| facts.shop.is_notified = true);
    let refunded_early = || in_sync().credited();
    let on_the_delivery = || refunded_early().with(|facts| facts.erp.ships_refunded_goods = true);
    check(vec![
        ("a new SKU before the export", renamed(), "change-1"),
        ("a new SKU after it", renamed().state(OrderState::Confirmed), ""),
        ("paid after shipping", shipped().paid(true), "paid(20) fulfil-1"),
        ("only once", shipped().paid(true).stored(|ledger| ledger.paid = 20.into()).submitted(InboxCommand::Fulfil(0), None), ""),
        ("refunded before shipping", refunded_early(), ""),
        ("and the ERP keeps the goods on the delivery", on_the_delivery(), "!refunded_goods_open"),
        ("and has shipped them since", in_sync().shipped(6).open(C::RefundedGoodsOpen), "!refunded_goods_open"),
        ("an operator resends the order", in_sync().then().api().kind(EventKind::FetchRequested), "Refetch"),
    ]);
}

#[test]
#[rustfmt::skip]
fn payments() {
    let paid = || in_sync().paid(false);
    let transfer = || in_sync().paid(true).refund("9", 5);
    let of = |code, amount: u32| Issue::new(code).amount(amount.into(), euro());
    let replaced = |state| paid().total(25).then().stored(|ledger| ledger.order = order(25)).issue(of(C::PaymentMismatch, 25), state);
    check(vec![
        ("paid", paid(), "paid(20)"),
        ("only once", paid().stored(|ledger| ledger.paid = 20.into()), ""),
        ("edited and paid", paid().total(25), "change-1 paid(25)"),
        ("a card pays before any refund", paid().refund("9", 5), "paid(20) refund-9"),
        ("a transfer pays after it", transfer(), "refund-9 paid(15)"),
        ("unless the shop dates it later", transfer().fetched(4), "paid(20) refund-9"),
        ("the shop does not say", transfer().fetch_failed(), "!refund_awaiting_details !payment_awaiting_refund"),
        ("that refund was booked by hand", transfer().api().refund_issue(C::RefundAwaitingDetails, IssueState::Closed), "paid(15)"),
        ("the ERP rejected the order", paid().refund("9", 5).state(OrderState::Rejected), "paid(20) refund-9"),
        ("an old issue stays if it is abandoned", paid().state(OrderState::Abandoned).open(C::PaymentAwaitingOrder), "!payment_awaiting_order"),
        ("or ends if the ERP takes it now", transfer().issue(of(C::PaymentAwaitingOrder, 20), IssueState::Closed), "paid(20) refund-9"),
        ("and it was raised meanwhile", paid().total(25).issue(of(C::PaymentAwaitingOrder, 20), IssueState::Open), "change-1 paid(20 in full)"),
        ("raised again behind a blocked edit", replaced(IssueState::Open).total(30).then().stored(|ledger| ledger.order = order(30)), "paid(25 in full)"),
        ("while it is being cancelled", paid().state(CANCELLING), "paid(20)"),
        ("after it was cancelled", paid().state(CANCELLED), "paid(20)"),
        ("unless it was left to an operator", paid().then().state(CANCELLED).open(C::PaymentNotSent), "!payment_not_sent"),
        ("too much", paid().submitted(InboxCommand::Pay, Some(Code::Overpayment)), "!payment_mismatch"),
        ("the order was replaced to fit", replaced(IssueState::Open), "paid(25)"),
        ("but an operator was first", replaced(IssueState::Closed), ""),
        ("a smaller total changes nothing", paid().issue(of(C::PaymentMismatch, 25), IssueState::Open), "!payment_mismatch"),
        ("rejected otherwise", paid().submitted(InboxCommand::Pay, Some(Code::Forbidden)), "!payment_not_sent"),
        ("booked by hand", paid().closed(C::PaymentNotSent), ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_withdrawn_payment_is_recorded_again_only_when_the_status_says_paid() {
    let entry = ReversalEntry {
        payment_id: Some("first".to_owned()),
        reversal: Reversal { reference: "never".to_owned(), amount: 20.into(), reason: None, reversed_at: None },
    };
    let resumed = || in_sync().paid(true).then().stored(|ledger| (ledger.withdrawn_payments, ledger.on_hold) = (vec![entry.clone()], true));
    let unpaid = || resumed().with(|facts| facts.current.payment.as_mut().unwrap().has_paid_status = false);
    check(vec![
        ("still on hold", unpaid().with(|facts| facts.current.on_hold = true), ""),
        ("the money has arrived", resumed(), "paid-again-1 release-1"),
        ("only once", resumed().stored(|ledger| ledger.paid = 20.into()), "release-1"),
        ("cash on delivery goes on unpaid", unpaid(), "release-1"),
        ("cancelled", unpaid().stage(Stage::Cancelled), "cancel"),
        ("failed", unpaid().stage(Stage::Failed), ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn refunds() {
    let refunded = || in_sync().refund("9", 5);
    let sent = |facts: InboxFacts| facts.here(|ours| ours.refunds.push(("9".to_owned(), true)));
    let waiting = |facts: InboxFacts| facts.refund_issue(C::RefundAwaitingDetails, IssueState::Open);
    let subject = refund_subject("shop", "7", "9");
    let deletion = format!("{subject}/deleted");
    let by_hand = |facts: InboxFacts| facts.booked_by_hand(ManualKind::Refund, &subject);
    let reported = |facts: InboxFacts| by_hand(facts).issue(Issue::new(C::RefundDeleted).subject(&deletion).value("of 5"), IssueState::Open);
    let unreadable = || refunded().with(|facts| facts.current.refunds = None);
    let many = (0..21).fold(in_sync(), |facts, id| facts.refund(&id.to_string(), 1));
    check(vec![
        ("oldest first", refunded().refund("10", 1), "refund-9 refund-10"),
        ("only once", sent(refunded()), ""),
        ("of nothing", in_sync().refund("9", 0), ""),
        ("its lines are fetched first", refunded().api(), "FetchRefunds"),
        ("the shop does not respond", refunded().fetch_failed(), "!refund_awaiting_details"),
        ("the shop does not return it", in_sync().refund("8", 5).fetched(4), "!refund_awaiting_details"),
        ("neither it nor its order has lines", refunded().unreadable().fetched(4), "!refund_awaiting_details !order_unreadable"),
        ("the shop responds again", waiting(refunded().fetched(4)), "refund-9"),
        ("it goes on in the trash", waiting(in_sync().deleted().fetched(4)), "!order_deleted refund-9"),
        ("booked by hand while it waited", refunded().fetched(4).refund_issue(C::RefundAwaitingDetails, IssueState::Closed), ""),
        ("rejected", refunded().submitted(InboxCommand::Refund("9".to_owned()), Some(Code::RefundTooHigh)), "!refund_not_sent"),
        ("that stays with the operator", refunded().refund_issue(C::RefundNotSent, IssueState::Open), "!refund_not_sent"),
        ("until the shop deletes it", in_sync().refund_issue(C::RefundNotSent, IssueState::Open), ""),
        ("older than the key retention", refunded().with(|facts| facts.now = at(2_000)), "!refund_not_sent"),
        ("too many", many, "!refunds_unreadable"),
        ("unreadable", unreadable(), "!refunds_unreadable"),
        ("unreadable, with an API", unreadable().api(), "!refund_awaiting_details"),
        ("readable after all were booked by hand", refunded().closed(C::RefundsUnreadable), "!refund_not_sent"),
        ("sent, then deleted", sent(in_sync()), "!refund_deleted"),
        ("sent, and only not listed", sent(in_sync()).fetched(4), ""),
        ("sent, and the shop cannot confirm", sent(in_sync()).fetch_failed(), "!refund_missing"),
        ("sent, and hidden in the trash", sent(in_sync()).deleted(), "!order_deleted"),
        ("booked by hand", by_hand(refunded()), ""),
        ("booked by hand, then deleted", by_hand(in_sync()), "!refund_deleted"),
        ("booked by hand, and only not listed", by_hand(in_sync()).fetched(4), ""),
        ("booked by hand, and the shop cannot confirm", by_hand(in_sync()).fetch_failed(), "!refund_missing"),
        ("booked by hand, and hidden in the trash", by_hand(in_sync()).deleted(), "!order_deleted"),
        ("its deletion is confirmed only once", reported(in_sync()).api(), "!refund_deleted"),
        ("it is listed again", reported(refunded()), ""),
        ("its deletion is booked too", by_hand(in_sync()).here(|ours| ours.manual_bookings[0].is_withdrawn = true), ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn events_without_a_snapshot() {
    let recheck = || in_sync().then().kind(EventKind::Recheck);
    let expired = InboxFacts { current: Snapshot::default(), previous: None, ..recheck() };
    check(vec![
        ("an unreadable payload", recheck().kind(EventKind::Unreadable("no".to_owned())), "!event_unreadable"),
        ("a recheck does not end that", recheck().open(C::EventUnreadable), "!event_unreadable"),
        ("a snapshot does", in_sync().open(C::EventUnreadable), ""),
        ("a failure ends with the next success", recheck().open(C::InternalError), ""),
        ("the snapshot has expired", expired.open(C::CancelRejected), "!cancel_rejected"),
    ]);
}

/// A refund that was recorded without tax figures must not be sent again with them.
#[test]
fn only_a_new_refund_is_sent_with_its_tax() {
    let taxed = |order: &mut Order| {
        order.items[0].taxes = vec![model::order::Tax {
            rate: Some(25.into()),
            amount: Some(5.into()),
            category: None,
            rate_id: None,
            label: None,
            region: None,
        }];
    };
    let fetched = ShopRefund {
        refunded_at: Some(at(4)),
        lines: vec![ShopRefundLine {
            line_id: "1".to_owned(),
            qty: 0.into(),
            amount: 5.into(),
            tax: 5.into(),
        }],
        ..refund("9", 5)
    };
    let new = in_sync()
        .refund("9", 5)
        .api()
        .stored(|stored| taxed(&mut stored.order))
        .with(|facts| {
            taxed(facts.current.order.as_mut().unwrap());
            facts.results.refunds = Some(Ok(vec![fetched]));
        });
    let sent_taxes = |facts: &InboxFacts| {
        plan(facts).iter().find_map(|action| match action {
            InboxAction::Submit(InboxCommand::Refund(_), body) => {
                Some(serde_json::from_str::<Value>(body).unwrap()["taxes"].clone())
            }
            _ => None,
        })
    };

    let expected = json!([{"rate": "25", "amount": "5"}]);
    assert_eq!(sent_taxes(&new), Some(expected));

    let recorded = new.here(|ours| ours.refunds.push(("9".to_owned(), true)));
    assert_eq!(sent_taxes(&recorded), None);
}

#[test]
fn a_shop_without_an_api_proves_no_payout() {
    for (pays_out, expected) in [(true, json!("unknown")), (false, Value::Null)] {
        let facts = in_sync().refund("9", 5).with(|facts| {
            let listed = facts.current.refunds.as_mut().unwrap();
            listed[0].returned_via = Some(model::refund::ReturnedVia::Unknown);
            facts.bookkeeping.pay_out_refunds = pays_out;
        });

        let sent = plan(&facts).iter().find_map(|action| match action {
            InboxAction::Submit(InboxCommand::Refund(_), body) => {
                Some(serde_json::from_str::<Value>(body).unwrap()["returnedVia"].clone())
            }
            _ => None,
        });
        assert_eq!(sent, Some(expected), "{pays_out}");
    }
}

/// A retry after an upgrade must have the same fingerprint as the first attempt.
#[test]
fn command_bodies_are_frozen() {
    let line = ShopRefundLine {
        line_id: "1".to_owned(),
        qty: 1.into(),
        amount: 20.into(),
        tax: 0.into(),
    };
    let fetched = ShopRefund {
        reason: Some("Broken".to_owned()),
        refunded_at: Some(at(4)),
        lines: vec![line],
        ..refund("9", 20)
    };
    let refunded = in_sync()
        .paid(false)
        .fully_refunded()
        .api()
        .with(|facts| facts.results.refunds = Some(Ok(vec![fetched])));
    let actions = [plan(&refunded), plan(&in_sync().stage(Stage::Cancelled))].concat();
    let body = |action: &InboxAction| match action {
        InboxAction::Submit(_, body) => serde_json::from_str(body).unwrap(),
        _ => Value::Null,
    };
    let expected = json!([
        {"orderId": "ord_1", "amount": "20", "currency": "EUR", "method": "card", "reference": "pi_1",
            "paidAt": "2026-03-10T03:00:00.000Z"},
        {"reason": "It was refunded in the shop."},
        {"orderId": "ord_1", "amount": "20", "currency": "EUR", "externalRefundId": "9", "reason": "Broken",
            "items": [{"lineId": "1", "qty": "1", "amount": "20"}], "refundedAt": "2026-03-10T04:00:00.000Z"},
        {"reason": "It was cancelled in the shop."},
    ]);
    assert_eq!(actions.iter().map(body).collect::<Value>(), expected);
}
