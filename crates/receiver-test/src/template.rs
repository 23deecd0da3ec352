//! The order that every test order is a copy of. An integrator supplies one with the products, the
//! tax rates and the currency of their own ERP.

use model::body::Body;
use model::json;
use model::order::{LineKind, Order, OrderLine};
use rust_decimal::Decimal;

/// The default orders. Both have non-ASCII names and addresses, two tax rates, and a shipping line
/// without a SKU, because that's where receivers fail on real orders.
const GROSS_PRICES: &str = include_str!("../orders/gross.json");
const NET_PRICES: &str = include_str!("../orders/net.json");

/// The `lineId` of the line that a rule adds, and then removes. It is a number, like most.
const EXTRA_LINE_ID: &str = "9999";

/// A valid order that can be paid, and of which one piece can be refunded or removed.
#[derive(Clone, Debug)]
pub struct OrderTemplate {
    pub(super) order: Order,
    /// The order's total.
    pub(super) gross: Decimal,
    /// The `lineId` of the first product line, which the test changes.
    pub(super) line_id: String,
    /// One piece of that line.
    pub(super) piece: Piece,
    /// A line with another product, which can replace that of the first line.
    pub(super) other_product: Option<OrderLine>,
}

/// The share of one piece in the figures of its line.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    /// Its share of the line's `total`.
    total: Decimal,
    /// Its share of each of the line's `taxes`.
    taxes: Vec<Decimal>,
    /// What the customer pays for it.
    pub(super) gross: Decimal,
}

impl OrderTemplate {
    /// The default order: a consumer with an account, and prices that include tax.
    pub(super) fn with_gross_prices() -> OrderTemplate {
        OrderTemplate::parse(GROSS_PRICES.as_bytes()).expect("the default order is valid")
    }

    /// The second default order: a business that buys as a guest, and prices that exclude tax.
    pub(super) fn with_net_prices() -> OrderTemplate {
        OrderTemplate::parse(NET_PRICES.as_bytes()).expect("the default order is valid")
    }

    /// Reads a body of `POST /v1/orders`.
    ///
    /// # Errors
    /// A text that says what to change in the body.
    pub fn parse(body: &[u8]) -> Result<OrderTemplate, String> {
        let body = json::parse(body).map_err(|malformed| malformed.to_string())?;
        let order = Order::parse(&body).map_err(|violations| {
            let sentences: Vec<String> = violations
                .iter()
                .map(|violation| format!("{}: {}", violation.pointer, violation.message))
                .collect();
            sentences.join(" ")
        })?;

        let Some(gross) = order.gross().filter(|gross| *gross > Decimal::ZERO) else {
            return Err("The test pays the order, so it needs `totals.gross` above 0.".to_owned());
        };

        let lines = order.items.iter();
        let mut products = lines.filter(|line| line.kind == LineKind::Product);
        let line = products.next();
        let line_id = line.and_then(|line| line.line_id.clone());
        let piece = line.and_then(|line| Piece::of(&order, line));
        let (Some(line_id), Some(piece)) = (line_id, piece) else {
            return Err(
                "The test refunds one unit of the first product line. That line needs a `lineId`, \
                 a `qty` of 2 or more, a `total` above 0, and the `amount` of each tax."
                    .to_owned(),
            );
        };

        let first_sku = line.and_then(|line| line.sku.as_ref());
        let other_product = products
            .find(|other| other.sku.is_some() && other.sku.as_ref() != first_sku)
            .cloned();

        Ok(OrderTemplate {
            order,
            gross,
            line_id,
            piece,
            other_product,
        })
    }

    /// Takes one piece off a copy of the template, as a shop's edit would.
    pub(super) fn remove_piece(&self, order: &mut Order) {
        self.take_piece_off_line(order);
        self.take_piece_off_totals(order);
    }

    /// Moves one piece of a copy of the template to a line of its own. The totals stay the same.
    pub(super) fn add_extra_line(&self, order: &mut Order) {
        let first = order.line(&self.line_id).expect("the template has it");
        let mut extra = OrderLine {
            line_id: Some(EXTRA_LINE_ID.to_owned()),
            qty: Decimal::ONE,
            total: Some(self.piece.total),
            ..first.clone()
        };
        for (tax, share) in extra.taxes.iter_mut().zip(&self.piece.taxes) {
            tax.amount = Some(*share);
        }

        self.take_piece_off_line(order);
        order.items.push(extra);
    }

    /// Removes the line that [`OrderTemplate::add_extra_line`] has added.
    pub(super) fn remove_extra_line(&self, order: &mut Order) {
        let lines = &mut order.items;
        lines.retain(|line| line.line_id.as_deref() != Some(EXTRA_LINE_ID));

        self.take_piece_off_totals(order);
    }

    fn take_piece_off_line(&self, order: &mut Order) {
        let piece = &self.piece;

        for line in &mut order.items {
            if line.line_id.as_ref() != Some(&self.line_id) {
                continue;
            }

            line.qty -= Decimal::ONE;
            reduce(&mut line.total, piece.total);
            for (tax, share) in line.taxes.iter_mut().zip(&piece.taxes) {
                reduce(&mut tax.amount, *share);
            }
        }
    }

    fn take_piece_off_totals(&self, order: &mut Order) {
        let piece = &self.piece;

        if let Some(totals) = &mut order.totals {
            let tax: Decimal = piece.taxes.iter().sum();
            reduce(&mut totals.net, piece.gross - tax);
            reduce(&mut totals.tax, tax);
            reduce(&mut totals.gross, piece.gross);
        }
    }
}

impl Piece {
    /// `None` if the line has no second piece, or does not state its figures.
    fn of(order: &Order, line: &OrderLine) -> Option<Piece> {
        if line.qty < Decimal::TWO {
            return None;
        }

        let share = |amount: Decimal| (amount / line.qty).round_dp(order.minor_digits());
        let total = share(line.total?);
        let taxes = line.taxes.iter().map(|tax| tax.amount.map(share));
        let taxes: Vec<Decimal> = taxes.collect::<Option<_>>()?;

        let mut gross = total;
        if !order.prices_include_tax {
            gross += taxes.iter().sum::<Decimal>();
        }

        (gross > Decimal::ZERO).then_some(Piece {
            total,
            taxes,
            gross,
        })
    }
}

/// Lowers a figure, if the order states it.
fn reduce(figure: &mut Option<Decimal>, by: Decimal) {
    if let Some(figure) = figure {
        *figure -= by;
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;

    const THREE_MUGS: &str = r#"{
        "customerId": "cus_123", "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": "35.70"},
        "items": [{"lineId": "1", "sku": "MUG", "qty": 3, "total": "35.70", "taxes": [{"rate": "19", "amount": "5.70"}]}]
    }"#;

    #[test]
    fn an_order_with_one_piece_or_one_line_less_is_valid() {
        let net_prices = r#"{"customerId": "c", "currency": "JPY", "totals": {"net": 1500, "tax": 150, "gross": 1650}, "items": [
            {"kind": "shipping", "qty": 1, "total": 500, "taxes": [{"rate": 10, "amount": 50}]},
            {"lineId": "a", "sku": "TEA", "qty": 3, "total": 1000, "taxes": [{"rate": 10, "amount": 100}]}]}"#;

        for (body, gross) in [
            (GROSS_PRICES, "39.4"),
            (NET_PRICES, "67.01"),
            (net_prices, "1284"),
        ] {
            let template = OrderTemplate::parse(body.as_bytes()).unwrap();
            let mut order = template.order.clone();

            template.remove_piece(&mut order);

            let order = Order::parse(&order.to_json()).unwrap();
            assert_eq!(order.gross(), model::money::exact(gross));
            assert_eq!(order.line(&template.line_id).unwrap().qty, Decimal::TWO);

            let mut with_extra_line = template.order.clone();
            template.add_extra_line(&mut with_extra_line);
            let mut with_extra_line = Order::parse(&with_extra_line.to_json()).unwrap();
            template.remove_extra_line(&mut with_extra_line);
            assert_eq!(with_extra_line, order);
        }
    }

    #[test]
    fn an_order_that_the_test_cannot_use_says_why() {
        let errors = [
            (r#""EUR""#, r#""EURO""#),
            (r#"{"gross": "35.70"}"#, "null"),
            (r#""lineId": "1","#, ""),
            (r#""qty": 3"#, r#""qty": 1"#),
            (r#", "amount": "5.70""#, ""),
        ]
        .map(|(old, new)| {
            OrderTemplate::parse(THREE_MUGS.replace(old, new).as_bytes()).unwrap_err()
        });

        assert_snapshot!(errors.join("\n"), @"
        /currency: This must be the ISO 4217 code of a payment currency, such as EUR.
        The test pays the order, so it needs `totals.gross` above 0.
        The test refunds one unit of the first product line. That line needs a `lineId`, a `qty` of 2 or more, a `total` above 0, and the `amount` of each tax.
        The test refunds one unit of the first product line. That line needs a `lineId`, a `qty` of 2 or more, a `total` above 0, and the `amount` of each tax.
        The test refunds one unit of the first product line. That line needs a `lineId`, a `qty` of 2 or more, a `total` above 0, and the `amount` of each tax.
        ");
    }
}
