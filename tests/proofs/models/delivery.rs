//! A model of the outbox protocol: one order message, two relays that may crash or stall at any
//! step, an ERP that may commit late or lose a request, a shop that cancels, and an operator.
//!
//! The properties: delivery is at least once and its effect exactly once; a relay that lost its
//! lease changes nothing; a final state never changes; nothing is dropped. [`Action`] names the
//! function that each step stands for.

use stateright::{Checker, HasDiscoveries, Model};

mod properties;
mod state;
mod steps;

/// The attempts that a message has; in the service a setting.
const BUDGET: u8 = 2;

/// What follows when nobody knows whether the message arrived, and what the ERP promises:
/// `erp::Verification`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verification {
    /// The ERP rejects a second order with the same reference.
    LookupThenSend,
    /// It does not, but it ends every request within the settle window.
    LookupAndWait,
    /// It makes no second order of one message.
    Resend,
    /// It supports neither lookups nor deduplication.
    Manual,
}

/// One way to build the protocol wrongly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    /// `outbox::record::write` does not compare the token of the lease.
    NoFencing,
    /// The relay sends without looking up an earlier attempt.
    SendsUnverified,
    /// "Not found" counts before the settle window is over.
    AbsenceCountsAtOnce,
    /// `outbox::lease::take` does not know that a lost relay may have sent.
    TakeoverAssumesNotSent,
    /// It knows, but counts the settle window from an older unknown outcome, since resolved.
    TakeoverKeepsOldWindow,
    /// The permission to resend without a lookup outlives the attempt that it was given for.
    PermissionStays,
    /// A cancellation withdraws a message that the ERP may already have.
    WithdrawsUnknownOutcome,
    /// A relay sends without checking how much of its lease is left.
    SendsLate,
    /// A rejection is final, although an earlier request may still arrive.
    RejectionIsFinal,
}

/// The protocol with one kind of ERP.
#[derive(Clone, Debug)]
struct Protocol {
    verification: Verification,
    flaw: Option<Flaw>,
}

/// Everything that the protocol knows, and what the ERP has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    message: Message,
    order: Order,
    relays: [Relay; 2],
    erp: Erp,
    /// How often a relay may still die.
    crashes: u8,
    /// How often one may still be so late that its lease is over.
    delays: u8,
    /// How often an operator may still retry.
    retries: u8,
    /// The final state that the message had first.
    first_end: Option<Place>,
}

/// The message's row in the outbox.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Message {
    place: Place,
    /// The token of the newest lease. Tokens that nobody has any more are used again; see
    /// `State::rename`.
    token: u8,
    /// Whether the time of that lease is over.
    lease_is_over: bool,
    /// Whether the ERP may have it: the column `unknown_since`.
    unknown: Option<Since>,
    /// Whether an operator has allowed a resend without a lookup.
    resend_requested: bool,
    /// The attempts that count against the budget.
    counted_attempts: u8,
}

/// The state of a message: `outbox::State`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Place {
    Waiting,
    Leased,
    DeadLetter,
    Delivered,
    Rejected,
    Abandoned,
    Withdrawn,
}

/// The moment from which the settle window counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Since {
    window_is_over: bool,
}

/// The order as the shop sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Order {
    Accepted,
    Confirmed,
    Rejected,
    Cancelling,
    Cancelled,
}

/// How far a relay is with its attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Relay {
    Idle,
    /// It has a lease, and has done nothing yet.
    Leased(Lease),
    /// It may send, and knows what stays unknown if it does not.
    MaySend(Lease, Uncertainty),
    /// Its request is on its way.
    Asking(Lease, Uncertainty),
    /// It knows how the attempt ended.
    Reporting(Lease, Report),
}

/// What a relay read when it leased.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Lease {
    token: u8,
    unknown: Option<Since>,
    resend_requested: bool,
    counted_attempts: u8,
}

/// What an attempt leaves unknown: `outbox::report::Uncertainty`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Uncertainty {
    None,
    Kept,
    Raised,
}

/// How an attempt ended: `outbox::report::Report`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Report {
    outcome: Outcome,
    unknown: Uncertainty,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Outcome {
    /// The ERP has it, from this attempt or from one before.
    Taken,
    Rejected,
    /// Surely not arrived.
    NotDelivered,
    Unknown,
    /// Unknown, and only an operator can find out.
    Manual,
}

/// The other side.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Erp {
    /// Whether it takes this order as things are there now.
    takes_it: bool,
    /// How often that may still change.
    changes: u8,
    /// How many orders of our reference it has.
    orders: u8,
    /// Whether it has cancelled it.
    cancelled: bool,
    /// What was sent, and is not forgotten on either side.
    requests: Vec<Request>,
}

/// A request to create the order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Request {
    /// The lease under which it was sent: at most one request each.
    token: u8,
    /// What the ERP said, once it has decided.
    answer: Option<Outcome>,
    /// Whether it was sent before the moment from which the settle window counts.
    before_unknown: bool,
    /// Whether it was sent before the newest lease was over.
    before_lease_end: bool,
}

/// The steps. Between any two of them anything else may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// `outbox::lease::lease`: a relay takes the message, or takes it over. Relays have no names:
    /// the number is a place.
    Lease(usize),
    /// The lookup before a resend, with its result if the ERP supports one.
    Verify(usize),
    /// The same, when the lookup fails.
    LookFails(usize),
    /// `Transport::send`: the request leaves.
    Send(usize),
    /// The same, when no connection is made; or `outbox::deliver::deliver` finds its lease nearly
    /// over.
    DoNotSend(usize),
    /// The response arrives.
    Hear(usize),
    /// The request times out, or its response is cut off.
    TimeOut(usize),
    /// `outbox::record::commit_attempts`: message, order and operation in one transaction.
    Settle(usize),
    /// kill -9.
    Crash(usize),
    /// The lease ends by the database's clock.
    LeaseEnds,
    /// The settle window ends: the ERP has finished all that was sent before it began.
    WindowEnds,
    /// The ERP decides about a request, however late.
    Decide(u8),
    /// A request is lost before the ERP decides.
    Lose(u8),
    /// The ERP's master data changes: it now accepts what it rejected, or the reverse.
    ErpChanges,
    /// `orders.cancel`: withdraws the order's message, or sends a cancellation to the ERP.
    Cancel,
    /// The cancellation is delivered after the order. The ERP accepts it or says that it is too
    /// late.
    CancelAtErp(bool),
    /// An operator retries the operation.
    Retry,
    /// An operator resolves it as delivered, having seen it in the ERP.
    ResolveDelivered,
    /// An operator abandons it, having made sure that it is not in the ERP and will not arrive.
    Abandon,
}

impl Place {
    fn is_final(self) -> bool {
        match self {
            Place::Waiting | Place::Leased | Place::DeadLetter => false,
            Place::Delivered | Place::Rejected | Place::Abandoned | Place::Withdrawn => true,
        }
    }
}

const VERIFICATIONS: [Verification; 4] = [
    Verification::LookupThenSend,
    Verification::LookupAndWait,
    Verification::Resend,
    Verification::Manual,
];

#[test]
fn outbox_protocol_keeps_its_invariants() {
    for verification in VERIFICATIONS {
        let protocol = Protocol {
            verification,
            flaw: None,
        };
        let checker = protocol.checker().threads(2).spawn_bfs().join();
        println!(
            "{verification:?}: {} states, {} deep",
            checker.unique_state_count(),
            checker.max_depth()
        );
        assert!(checker.is_done(), "{verification:?}");
        checker.assert_properties();
    }
}

#[test]
fn every_outbox_flaw_is_detected() {
    let flaws = [
        (
            Verification::LookupAndWait,
            Flaw::NoFencing,
            properties::ONCE,
        ),
        (
            Verification::LookupThenSend,
            Flaw::NoFencing,
            properties::FINAL,
        ),
        (
            Verification::LookupAndWait,
            Flaw::SendsUnverified,
            properties::ONCE,
        ),
        (
            Verification::Manual,
            Flaw::SendsUnverified,
            properties::ONCE,
        ),
        (
            Verification::LookupAndWait,
            Flaw::AbsenceCountsAtOnce,
            properties::ONCE,
        ),
        (
            Verification::LookupAndWait,
            Flaw::TakeoverAssumesNotSent,
            properties::ONCE,
        ),
        (
            Verification::LookupAndWait,
            Flaw::TakeoverKeepsOldWindow,
            properties::ONCE,
        ),
        (
            Verification::Manual,
            Flaw::PermissionStays,
            properties::ONCE,
        ),
        (
            Verification::LookupThenSend,
            Flaw::WithdrawsUnknownOutcome,
            properties::ABSENT,
        ),
        (
            Verification::LookupAndWait,
            Flaw::SendsLate,
            properties::ONCE,
        ),
        (
            Verification::LookupThenSend,
            Flaw::RejectionIsFinal,
            properties::ABSENT,
        ),
    ];
    for (verification, flaw, broken) in flaws {
        let protocol = Protocol {
            verification,
            flaw: Some(flaw),
        };
        let checker = protocol
            .checker()
            .finish_when(HasDiscoveries::AllOf([broken].into()))
            .spawn_bfs()
            .join();
        let path = checker
            .discovery(broken)
            .unwrap_or_else(|| panic!("{verification:?}, {flaw:?}: not found"));
        println!(
            "{verification:?} with {flaw:?} breaks \"{broken}\":\n  {:?}",
            path.into_actions()
        );
    }
}

#[test]
fn deduplicating_erp_tolerates_a_late_send() {
    let protocol = Protocol {
        verification: Verification::LookupThenSend,
        flaw: Some(Flaw::SendsLate),
    };
    let checker = protocol.checker().threads(2).spawn_bfs().join();
    assert!(checker.is_done());
    checker.assert_no_discovery(properties::ONCE);
}
