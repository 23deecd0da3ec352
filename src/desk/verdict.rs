//! Is it safe to try again? What stands beside every button that sends something once more.

use crate::connection::outcome::Outcome;
use crate::erp::{Notice, Verification};
use crate::order::Status;
use crate::outbox::Kind;
use crate::outbox::stuck::Stuck;

/// What another try can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A payment waits for a decision about its order.
    OrderFirst,
    /// The other side has something else under this name, or does not take the next step.
    Conflict,
    /// It was refused, so it is surely not there.
    Refused,
    /// It surely did not arrive.
    Absent,
    /// It may have arrived, and the other side is asked first.
    AskedFirst,
    /// It may have arrived, and the receiver drops a second one.
    Dropped,
    /// It may have arrived, and nobody but a person can tell.
    LookFirst,
}

impl Verdict {
    /// The verdict on something that waits for a person. `how` is the way in which its gateway removes a doubt; `None` where no
    /// gateway can be asked, as for a mail.
    #[must_use]
    pub fn of(stuck: &Stuck, order: Status, how: Option<Verification>) -> Verdict {
        let is_payment = matches!(stuck.kind, Kind::Erp(Notice::PaymentReceived | Notice::RefundCreated));
        if is_payment && matches!(order, Status::Accepted | Status::Rejected) {
            return Verdict::OrderFirst;
        }
        if stuck.last_outcome == Some(Outcome::Conflict) {
            return Verdict::Conflict;
        }
        match (stuck.unknown_since, how) {
            (None, _) if stuck.last_outcome == Some(Outcome::Refused) => Verdict::Refused,
            (None, _) => Verdict::Absent,
            _ if stuck.elsewhere => Verdict::LookFirst,
            (Some(_), Some(Verification::LookThenSend | Verification::LookAndWait)) => Verdict::AskedFirst,
            (Some(_), Some(Verification::SendAgain)) => Verdict::Dropped,
            (Some(_), Some(Verification::AskAPerson) | None) => Verdict::LookFirst,
        }
    }

    /// In one or two words.
    #[must_use]
    pub fn short(self) -> &'static str {
        match self {
            Verdict::OrderFirst => "Order first",
            Verdict::Conflict => "Mend first",
            Verdict::Refused | Verdict::Absent | Verdict::AskedFirst | Verdict::Dropped => "Safe",
            Verdict::LookFirst => "Look first",
        }
    }

    /// In full.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Verdict::OrderFirst => "Decide about the order first. A retry would lose this payment.",
            Verdict::Conflict => {
                "The ERP needs a person. Mend what the last attempt names; a retry helps only after that."
            }
            Verdict::Refused => "It was refused. A retry is safe, and helps once the cause is gone.",
            Verdict::Absent => "It surely did not arrive. A retry is safe.",
            Verdict::AskedFirst => "It may have arrived. A retry is safe: the other side is asked first.",
            Verdict::Dropped => "It may have arrived. A retry is safe: the receiver promised to drop a second one.",
            Verdict::LookFirst => "It may have arrived, and a retry sends it again. Look there first.",
        }
    }

    /// Whether it may be tried again together with others, without a look at each.
    #[must_use]
    pub fn is_safe(self) -> bool {
        match self {
            Verdict::Refused | Verdict::Absent | Verdict::AskedFirst | Verdict::Dropped => true,
            Verdict::OrderFirst | Verdict::Conflict | Verdict::LookFirst => false,
        }
    }

    /// Whether there is a button at all.
    #[must_use]
    pub fn allows(self) -> bool {
        self != Verdict::OrderFirst
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict;
    use crate::connection::outcome::Outcome;
    use crate::db::Timestamp;
    use crate::erp::{Notice, Verification};
    use crate::order::Status;
    use crate::outbox::Kind;
    use crate::outbox::stuck::{Reason, Stuck};

    fn stuck(kind: Kind, last_outcome: Outcome, in_doubt: bool) -> Stuck {
        Stuck {
            since: Timestamp::default(),
            reason: Reason::Unresolved,
            order_id: "ord_1".to_owned(),
            operation_id: "op_1".to_owned(),
            kind,
            last_outcome: Some(last_outcome),
            detail: String::new(),
            unknown_since: in_doubt.then(Timestamp::default),
            elsewhere: false,
        }
    }

    #[test]
    fn what_may_be_at_another_erp_needs_a_look() {
        let order = Kind::Erp(Notice::OrderCreated);
        let stuck = Stuck { elsewhere: true, ..stuck(order, Outcome::Unknown, true) };
        assert_eq!(Verdict::of(&stuck, Status::Accepted, Some(Verification::LookThenSend)), Verdict::LookFirst);
    }

    #[test]
    fn every_verdict_follows_from_what_is_known() {
        let (order, payment) = (Kind::Erp(Notice::OrderCreated), Kind::Erp(Notice::PaymentReceived));
        let looks = Some(Verification::LookThenSend);
        for (kind, outcome, in_doubt, status, how, verdict) in [
            (payment, Outcome::Unknown, true, Status::Rejected, looks, Verdict::OrderFirst),
            (payment, Outcome::NotDelivered, false, Status::Accepted, looks, Verdict::OrderFirst),
            (payment, Outcome::NotDelivered, false, Status::Confirmed, looks, Verdict::Absent),
            (order, Outcome::Conflict, true, Status::Accepted, looks, Verdict::Conflict),
            (order, Outcome::Refused, false, Status::Rejected, looks, Verdict::Refused),
            (order, Outcome::Unknown, true, Status::Accepted, looks, Verdict::AskedFirst),
            (order, Outcome::Unknown, true, Status::Accepted, Some(Verification::LookAndWait), Verdict::AskedFirst),
            (order, Outcome::Unknown, true, Status::Accepted, Some(Verification::SendAgain), Verdict::Dropped),
            (order, Outcome::Unknown, true, Status::Accepted, Some(Verification::AskAPerson), Verdict::LookFirst),
            (Kind::Mail, Outcome::Unknown, true, Status::Confirmed, None, Verdict::LookFirst),
        ] {
            assert_eq!(
                Verdict::of(&stuck(kind, outcome, in_doubt), status, how),
                verdict,
                "{kind:?} {outcome:?} {how:?}"
            );
            assert!(!verdict.is_safe() || verdict.allows());
        }
    }
}
