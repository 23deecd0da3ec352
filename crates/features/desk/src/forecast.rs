//! Puts what a command would do into sentences, for the pages that ask for a confirmation.

use connector::erp::MessageType;
use ledger::{Ledger, OrderState};
use order_service::commands::Forecast;
use order_service::orders::rows::order::Fulfilment;
use order_service::outbox::Kind;

use super::display::{capitalized, receiver, subject};

/// Whether goods that are stopped now could then ship.
pub fn releases_goods(forecast: &Forecast<'_>) -> bool {
    forecast.before.stop().is_some() && forecast.after.stop().is_none() && has_goods(forecast.after)
}

fn has_goods(ledger: &Ledger) -> bool {
    ledger.fulfilment() != Fulfilment::Shipped
}

/// What happens to the order's goods, its messages and its issues.
pub fn sentences(forecast: &Forecast<'_>) -> Vec<String> {
    let Forecast { before, after, .. } = forecast;
    let mut sentences = Vec::new();

    if before.state() != OrderState::Abandoned && after.state() == OrderState::Abandoned {
        sentences.push("The order is closed for good, without reaching the ERP.".to_owned());
    } else if releases_goods(forecast) {
        sentences.push("The goods can then ship.".to_owned());
    } else if before.stop().is_none() && after.stop().is_some() && has_goods(after) {
        sentences.push("Unshipped goods won't ship.".to_owned());
    }

    let lacks_order = matches!(after.state(), OrderState::Accepted | OrderState::Rejected);
    for &kind in &forecast.sent {
        let remark = if lacks_order && kind.after_export().is_some() {
            ", after the order"
        } else if kind == Kind::Erp(MessageType::OrderReleased) {
            ", so that the goods can ship"
        } else {
            ""
        };
        sentences.push(about(kind, "is sent", remark));
    }
    for &kind in &forecast.dropped {
        sentences.push(about(kind, "will never be sent", ""));
    }

    if forecast.wakes_inbox {
        sentences.push(
            "The order is compared with the shop again, and any payment or change that was held \
             back is sent."
                .to_owned(),
        );
    }
    for issue in &forecast.raised {
        sentences.push(format!(
            "A new issue opens: {}",
            issue.wording().what_is_wrong
        ));
    }
    sentences
}

fn about(kind: Kind, fate: &str, remark: &str) -> String {
    let (what, who) = (subject(kind), receiver(kind));
    capitalized(&format!("{what} {fate} to {who}{remark}."))
}
