//! The commands that the inbox submits, and their part of an idempotency key.

use std::fmt;

/// A command that the inbox submits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InboxCommand {
    /// `orders.create`.
    Create,
    /// `orders.put` on this version of the order.
    Replace(i64),
    /// `payments.create`.
    Pay,
    /// `payments.create`, after so many payments were withdrawn.
    PayAgain(usize),
    /// `orders.amend` on this version of the order.
    Amend(i64),
    /// `orders.cancel`, with [`reopened_version`](super::OurOrder::reopened_version). Unlike the
    /// current version, that stays the same while the ERP declines, so the cancellation is not
    /// submitted over and over.
    Cancel(Option<i64>),
    /// `orders.reopen`, with [`reopened_version`](super::OurOrder::reopened_version).
    Reopen(Option<i64>),
    /// `orders.fulfil` on this version of the order.
    Fulfil(i64),
    /// `orders.hold`, which begins a hold, on this version of the order.
    Hold(i64),
    /// `orders.hold`, which ends a hold, on this version of the order.
    Release(i64),
    /// `refunds.withdraw` for the shop's refund with this id.
    WithdrawRefund(String),
    /// `refunds.create` for the shop's refund with this id.
    Refund(String),
    /// `refunds.return` for the refund with this id of ours.
    ReturnRefund(String),
}

impl fmt::Display for InboxCommand {
    /// The command's part of the idempotency key. Frozen: a retry finds its earlier effect by it.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InboxCommand::Create => formatter.write_str("create"),
            InboxCommand::Replace(version) => write!(formatter, "change-{version}"),
            InboxCommand::Pay => formatter.write_str("paid"),
            InboxCommand::PayAgain(withdrawn) => write!(formatter, "paid-again-{withdrawn}"),
            InboxCommand::Amend(version) => write!(formatter, "amend-{version}"),
            InboxCommand::Cancel(None) => formatter.write_str("cancel"),
            InboxCommand::Cancel(Some(version)) => write!(formatter, "cancel-{version}"),
            InboxCommand::Reopen(None) => formatter.write_str("reopen"),
            InboxCommand::Reopen(Some(version)) => write!(formatter, "reopen-{version}"),
            InboxCommand::Fulfil(version) => write!(formatter, "fulfil-{version}"),
            InboxCommand::Hold(version) => write!(formatter, "hold-{version}"),
            InboxCommand::Release(version) => write!(formatter, "release-{version}"),
            InboxCommand::WithdrawRefund(id) => write!(formatter, "withdraw-{id}"),
            InboxCommand::Refund(id) => write!(formatter, "refund-{id}"),
            InboxCommand::ReturnRefund(id) => write!(formatter, "return-{id}"),
        }
    }
}

impl InboxCommand {
    /// The command that the inbox submits under this idempotency key, such as `shop:17:amend-3:1`.
    #[must_use]
    pub fn of_key(key: &str) -> Option<InboxCommand> {
        let part = key.rsplit(':').nth(1)?;
        let (name, argument) = part.split_once('-').unwrap_or((part, ""));
        let version = argument.parse().ok();

        Some(match name {
            "create" => InboxCommand::Create,
            "change" => InboxCommand::Replace(version?),
            "paid" if argument.is_empty() => InboxCommand::Pay,
            "paid" => InboxCommand::PayAgain(argument.strip_prefix("again-")?.parse().ok()?),
            "amend" => InboxCommand::Amend(version?),
            "cancel" => InboxCommand::Cancel(version),
            "reopen" => InboxCommand::Reopen(version),
            "fulfil" => InboxCommand::Fulfil(version?),
            "hold" => InboxCommand::Hold(version?),
            "release" => InboxCommand::Release(version?),
            "withdraw" => InboxCommand::WithdrawRefund(argument.to_owned()),
            "refund" => InboxCommand::Refund(argument.to_owned()),
            "return" => InboxCommand::ReturnRefund(argument.to_owned()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::InboxCommand as C;

    #[test]
    fn each_command_is_read_back_from_its_key() {
        for command in [
            C::Create,
            C::Replace(2),
            C::Pay,
            C::PayAgain(1),
            C::Amend(3),
            C::Cancel(None),
            C::Cancel(Some(4)),
            C::Reopen(None),
            C::Reopen(Some(5)),
            C::Fulfil(6),
            C::Hold(7),
            C::Release(8),
            C::WithdrawRefund("9".to_owned()),
            C::Refund("a-10".to_owned()),
            C::ReturnRefund("ref_11".to_owned()),
        ] {
            let key = format!("woocommerce/sk:17:{command}:2");
            assert_eq!(C::of_key(&key), Some(command));
        }

        for key in ["", "release-3", "shop:17:amend:1", "shop:17:sale-3:1"] {
            assert_eq!(C::of_key(key), None, "{key}");
        }
    }
}
