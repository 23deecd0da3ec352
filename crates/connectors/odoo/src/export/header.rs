//! Maps an order to the columns of a sale that do not belong to a line. No I/O.

use connector::erp::Outgoing;
use model::money::Currency;
use model::order::{Discount, Order};

use crate::api::Row;
use crate::external_id::ExternalId;
use crate::instructions::instructions;
use crate::master_data::customer::Buyer;
use crate::record::{SALE, html};

/// The header columns of a sale. `pricelist` determines the currency; the default is the company's.
///
/// The order is destructured exhaustively, so that a new field forces a decision here.
pub(super) fn columns(
    id: &ExternalId,
    message: &Outgoing,
    order: &Order,
    buyer: &Buyer,
    pricelist: Option<i64>,
) -> Row {
    let Order {
        external_order_id,
        external_order_number,
        placed_at,
        // Mapped in `master_data::customer`.
        customer_id: _,
        customer: _,
        channel: _,
        billing_address: _,
        shipping_address: _,
        // Used for the lines and the comparison.
        items: _,
        currency: _,
        prices_include_tax: _,
        totals: _,
        // Mapped by `instructions`.
        note: _,
        payment: _,
        // Only logged, because line totals are already discounted.
        discounts,
        // Not sent, because they're opaque.
        extensions: _,
    } = order;

    let order_number = external_order_number
        .as_ref()
        .or(external_order_id.as_ref())
        .unwrap_or(&message.reference);
    let placed_at = placed_at.or(message.content.occurred_at);

    let mut row = vec![
        ("id", id.to_string()),
        ("partner_id/.id", buyer.customer.to_string()),
    ];
    if let Some(contact) = buyer.invoice_address {
        row.push(("partner_invoice_id/.id", contact.to_string()));
    }
    if let Some(contact) = buyer.shipping_address {
        row.push(("partner_shipping_id/.id", contact.to_string()));
    }
    if buyer.has_early_payment_discount {
        row.push(("payment_term_id/.id", String::new()));
    }
    row.push(("client_order_ref", order_number.clone()));
    row.push(("origin", message.reference.clone()));
    if let Some(time) = placed_at {
        row.push(("date_order", time.format("%Y-%m-%d %H:%M:%S").to_string()));
    }
    if let Some(pricelist) = pricelist {
        row.push(("pricelist_id/.id", pricelist.to_string()));
    }

    // Confirming overwrites the order date, so the log note repeats it.
    let mut paragraphs = Vec::from_iter(instructions(order));
    paragraphs.extend(
        discounts
            .iter()
            .filter_map(|one| describe_discount(one, order)),
    );
    if let Some(time) = placed_at {
        paragraphs.push(format!("Ordered at: {} UTC", time.format("%Y-%m-%d %H:%M")));
    }
    let log_note = paragraphs.join("\n");

    // The sale's field `note` holds the company's terms, and is printed on the invoice. A log note is
    // internal, and as part of the import it is written exactly once.
    if !log_note.is_empty() {
        row.extend([
            ("message_ids/model", SALE.to_owned()),
            ("message_ids/message_type", "comment".to_owned()),
            ("message_ids/subtype_id/id", "mail.mt_note".to_owned()),
            ("message_ids/body", html(&log_note)),
        ]);
    }
    row
}

/// Such as `Discount: SPRING, 4.00 EUR including tax`.
fn describe_discount(discount: &Discount, order: &Order) -> Option<String> {
    let currency = Currency::from_code(&order.currency);
    let amount = discount.amount.zip(currency).map(|(amount, currency)| {
        let (amount, basis) = match discount.tax_amount {
            _ if order.prices_include_tax => (amount, "including"),
            Some(tax) => (amount.saturating_add(tax), "including"),
            None => (amount, "before"),
        };
        format!("{} {basis} tax", currency.format_amount(amount))
    });

    let parts: Vec<String> = discount.code.clone().into_iter().chain(amount).collect();
    (!parts.is_empty()).then(|| format!("Discount: {}", parts.join(", ")))
}
