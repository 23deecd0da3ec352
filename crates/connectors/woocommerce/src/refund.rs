//! Parses refunds. An order lists only their amounts and reasons; the API adds lines and dates.

use connector::outcome::shortened;
use connector::shop::{ShopRefund, ShopRefundLine};
use model::json::Json;
use model::money::Currency;
use model::refund::ReturnedVia;
use rust_decimal::Decimal;

use super::read::{id, id_in, instant, list, number, text};
use super::settings::{ManualRefunds, Settings};
use super::totals::payable;

/// Returns `None` if any part of the refund is unreadable.
pub(super) fn parse(refund: &Json, currency: Currency, settings: &Settings) -> Option<ShopRefund> {
    let mut lines = Vec::new();
    for line in ["line_items", "shipping_lines", "fee_lines"]
        .into_iter()
        .flat_map(|name| list(refund, name))
    {
        let amount = payable(
            -(number(line, "total")? + number(line, "total_tax")?),
            currency,
        );
        // Shipping and fees have no quantity.
        let qty = if line.get("quantity").is_some() {
            number(line, "quantity")?.abs()
        } else {
            Decimal::ZERO
        };
        // A reversed discount returns no money. The refund's amount already accounts for it. A free
        // piece, such as a part of a bundle, still has to leave the delivery.
        if amount < Decimal::ZERO || (amount.is_zero() && qty.is_zero()) {
            continue;
        }
        let origin = list(line, "meta_data")
            .into_iter()
            .find(|entry| entry.text("key") == Some("_refunded_item_id"))?;
        lines.push(ShopRefundLine {
            line_id: id_in(origin, "value")?,
            qty,
            amount: amount.abs(),
            tax: payable(-number(line, "total_tax")?, currency).clamp(Decimal::ZERO, amount.abs()),
        });
    }
    Some(ShopRefund {
        id: id(refund)?,
        amount: payable(
            number(refund, "amount")
                .or_else(|| number(refund, "total"))?
                .abs(),
            currency,
        ),
        reason: text(refund, "reason").map(|reason| shortened(&reason)),
        refunded_at: instant(refund, "date_created_gmt"),
        lines,
        returned_via: returned_via(refund, settings),
    })
}

/// How the money of a refund went back, or `None` if WooCommerce has called the gateway.
///
/// Only the API says whether it has. A refund that is known only from its order may be a manual
/// one, and so counts as that.
fn returned_via(refund: &Json, settings: &Settings) -> Option<ReturnedVia> {
    let has_called_gateway = refund.get("refunded_payment").and_then(Json::as_bool);
    if has_called_gateway == Some(true) {
        return None;
    }

    Some(match settings.manual_refunds {
        ManualRefunds::Ask => ReturnedVia::Unknown,
        ManualRefunds::Dashboard => ReturnedVia::Dashboard,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refund_is_unknown_unless_the_gateway_was_called_or_a_setting_answers() {
        const ALWAYS: &str = r#"{"manualRefunds":"dashboard"}"#;
        const CALLED: &str = r#"{"refunded_payment":true}"#;
        const MANUAL: &str = r#"{"refunded_payment":false}"#;
        const IN_WEBHOOK: &str = r#"{"id":9,"reason":"","total":"-5.00"}"#;

        for (refund, settings, expected) in [
            (CALLED, "{}", None),
            (CALLED, ALWAYS, None),
            (MANUAL, "{}", Some(ReturnedVia::Unknown)),
            (MANUAL, ALWAYS, Some(ReturnedVia::Dashboard)),
            (IN_WEBHOOK, "{}", Some(ReturnedVia::Unknown)),
            (IN_WEBHOOK, ALWAYS, Some(ReturnedVia::Dashboard)),
        ] {
            let json = model::json::parse(refund.as_bytes()).unwrap();
            let read = returned_via(&json, &Settings::parse(settings).unwrap());
            assert_eq!(read, expected, "{refund} {settings}");
        }
    }
}
