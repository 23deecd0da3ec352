//! The forms on an order's page that record money which the shop does not report.

use model::ledger::Ledger;
use rust_decimal::Decimal;

/// One of the two forms. Its amounts are the values of number fields.
pub struct MoneyForm {
    /// Whether it records a payment, and not money that was returned.
    pub is_payment: bool,
    /// The amount that an issue asks for. Without one, the form is collapsed.
    pub due: Option<String>,
    /// The highest amount.
    pub max: Decimal,
    /// The currency's smallest amount.
    pub step: Decimal,
}

impl MoneyForm {
    /// The forms that apply to an order. A payment can also be recorded after an operator has let
    /// the order ship unpaid.
    pub fn all(ledger: &Ledger) -> Vec<MoneyForm> {
        let balance = ledger.balance();
        let digits = ledger.order().minor_digits();
        let form = |is_payment, due: Option<Decimal>, max| MoneyForm {
            is_payment,
            due: due.map(|due| format!("{due:.0$}", digits as usize)),
            max,
            step: Decimal::new(1, digits),
        };
        let takes_further_payment = !balance.paid.is_zero() && ledger.state().takes_payments();
        let payable = if takes_further_payment {
            balance.payable().unwrap_or_default()
        } else {
            Decimal::ZERO
        };
        let forms = [
            form(true, ledger.payment_due(), payable),
            form(false, ledger.refund_due(), balance.net_paid()),
        ];
        forms
            .into_iter()
            .filter(|form| form.max > Decimal::ZERO)
            .collect()
    }

    /// Its heading.
    pub fn title(&self) -> &'static str {
        if self.is_payment {
            "Record a further payment"
        } else {
            "Record money returned outside the shop"
        }
    }
}
