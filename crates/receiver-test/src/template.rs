//! The order that every test order is a copy of. An integrator supplies one with the products, the
//! tax rates and the currency of their own ERP.

use model::body::Body;
use model::json;
use model::order::{LineKind, Order, OrderLine};
use rust_decimal::Decimal;

/// The order of the guide's tutorial.
const THREE_MUGS: &str = r#"{
    "customerId": "cus_123", "currency": "EUR", "pricesIncludeTax": true, "totals": {"gross": "35.70"},
    "items": [{"lineId": "1", "sku": "MUG", "qty": 3, "total": "35.70", "taxes": [{"rate": "19", "amount": "5.70"}]}]
}"#;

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

impl Default for OrderTemplate {
    fn default() -> OrderTemplate {
        OrderTemplate::parse(THREE_MUGS.as_bytes()).expect("the tutorial's order is valid")
    }
}

impl OrderTemplate {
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

        let mut lines = order.items.iter();
        let line = lines.find(|line| line.kind == LineKind::Product);
        let line_id = line.and_then(|line| line.line_id.clone());
        let piece = line.and_then(|line| Piece::of(&order, line));
        let (Some(line_id), Some(piece)) = (line_id, piece) else {
            return Err(
                "The test refunds one piece of the first product line. That line needs a `lineId`, \
                 a `qty` of 2 or more, a `total` above 0, and the `amount` of each tax."
                    .to_owned(),
            );
        };

        Ok(OrderTemplate {
            order,
            gross,
            line_id,
            piece,
        })
    }

    /// Takes one piece off a copy of the template, as a shop's edit would.
    pub(super) fn remove_piece(&self, order: &mut Order) {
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
    use super::*;

    #[test]
    fn an_order_with_one_piece_less_is_valid() {
        let net_prices = r#"{"customerId": "c", "currency": "JPY", "totals": {"net": 1500, "tax": 150, "gross": 1650}, "items": [
            {"kind": "shipping", "qty": 1, "total": 500, "taxes": [{"rate": 10, "amount": 50}]},
            {"lineId": "a", "sku": "TEA", "qty": 3, "total": 1000, "taxes": [{"rate": 10, "amount": 100}]}]}"#;

        for (body, gross) in [(THREE_MUGS, "23.8"), (net_prices, "1284")] {
            let template = OrderTemplate::parse(body.as_bytes()).unwrap();
            let mut order = template.order.clone();

            template.remove_piece(&mut order);

            let order = Order::parse(&order.to_json()).unwrap();
            assert_eq!(order.gross(), model::money::exact(gross));
            assert_eq!(order.line(&template.line_id).unwrap().qty, Decimal::TWO);
        }
    }

    #[test]
    fn an_order_that_the_test_cannot_use_says_why() {
        for (old, new, reason) in [
            (r#""EUR""#, r#""EURO""#, "/currency"),
            (r#"{"gross": "35.70"}"#, "null", "`totals.gross`"),
            (r#""lineId": "1","#, "", "first product line"),
            (r#""qty": 3"#, r#""qty": 1"#, "first product line"),
            (r#", "amount": "5.70""#, "", "first product line"),
        ] {
            let error = OrderTemplate::parse(THREE_MUGS.replace(old, new).as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{old}: {error}");
        }
    }
}
