//! The forms on an order's page that record money which the shop does not report.

use connector::erp::Capabilities;
use connector::erp::options::Named;
use connector::erp::sale_options::SaleOptions;
use ledger::{Ledger, RefundEntry, ReversedPayment};
use model::refund::ReturnedVia;
use order_service::connections::connection::Connection;
use order_service::issues::StoredIssue;
use order_service::orders::history::{EventData, HistoryEvent};
use order_service::orders::unrecorded_money::MoneyKind;
use rust_decimal::Decimal;

/// The method of a payment that went in none of the ways that are known for its order.
const OTHER_METHOD: &str = "other";

/// The form for a further payment, or for returned money.
pub struct MoneyForm {
    /// Whether it records a payment, and not money that was returned.
    pub is_payment: bool,
    /// The amount that an issue asks for. The form is prefilled with it.
    pub due: Option<String>,
    /// The highest amount.
    pub max: Decimal,
}

impl MoneyForm {
    /// The forms that apply to an order. A payment can also be recorded after an operator has let
    /// the order ship unpaid. The first payment is the shop's to report, unless `issues` show that
    /// its report was rejected.
    pub fn all(ledger: &Ledger, issues: &[StoredIssue]) -> Vec<MoneyForm> {
        let balance = ledger.balance();
        let digits = ledger.order().minor_digits();
        let form = |is_payment, due: Option<Decimal>, max| MoneyForm {
            is_payment,
            due: due.map(|due| prefilled(due, digits)),
            max,
        };
        let has_rejected_payment = issues
            .iter()
            .any(|open| MoneyKind::Payment.is_missing_in(&open.issue));
        let is_reported = !balance.paid.is_zero() || has_rejected_payment;
        let takes_further_payment = is_reported && ledger.state().takes_payments();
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

    /// The fragment with which an issue's button links to it.
    pub fn anchor(&self) -> &'static str {
        if self.is_payment {
            "payment"
        } else {
            "returned"
        }
    }

    /// Its `direction` in the command.
    pub fn direction(&self) -> &'static str {
        if self.is_payment {
            "received"
        } else {
            "returned"
        }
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

/// An amount with a currency's decimals, as the value of a field.
fn prefilled(mut amount: Decimal, digits: u32) -> String {
    amount.rescale(digits);
    super::amount::unambiguous(amount)
}

/// The methods that a further payment can have: the order's own first, and then those for which the
/// ERP has a journal. A method selects that journal by its exact name, so it is never typed.
pub fn payment_methods(
    ledger: &Ledger,
    events: &[HistoryEvent],
    erp: Option<&Connection>,
) -> Vec<String> {
    let order = ledger.order();
    let mut candidates: Vec<&str> = Vec::new();

    for event in events {
        if let EventData::Payment { payment, .. } = &event.data {
            candidates.push(&payment.method);
        }
    }
    candidates.extend(order.payment.as_ref().and_then(|one| one.method.as_deref()));

    // An ERP without journals has other options, and reads as the defaults.
    let options: SaleOptions = erp
        .and_then(|erp| serde_json::from_str(&erp.options).ok())
        .unwrap_or_default();
    for Named(name, _) in &options.journals {
        match name.split_once(':') {
            None => candidates.push(name),
            Some((currency, method)) if currency == order.currency => candidates.push(method),
            Some(_) => {}
        }
    }
    candidates.push(OTHER_METHOD);

    let mut methods: Vec<String> = Vec::new();
    for method in candidates {
        if !methods.iter().any(|known| known == method) {
            methods.push(method.to_owned());
        }
    }
    methods
}

/// Our id of a refund that has bypassed the gateway, and a sentence about its money. An operator can
/// correct that. `None` for any other refund, and for one that had no money to return.
pub fn manual_refund(refund: &RefundEntry) -> Option<(String, &'static str)> {
    if refund.split.waived == refund.refund.amount || refund.split.repeats.is_some() {
        return None;
    }

    let sentence = match refund.returned_via() {
        ReturnedVia::Gateway => return None,
        ReturnedVia::Dashboard => "Refunded through the payment provider",
        ReturnedVia::Bank => "Refunded by bank transfer or in cash",
        ReturnedVia::NotAtAll => "No money has been returned for this refund",
        ReturnedVia::Unknown => {
            "The shop hasn't confirmed that the payment gateway returned the money"
        }
    };
    Some((refund.id.clone()?, sentence))
}

/// The form that reverses one payment.
pub struct ReversalForm {
    /// Our id of the payment. Empty for the payment that was booked by hand.
    pub payment_id: String,
    /// How an operator recognises the payment.
    pub payment_name: String,
    /// Whether the ERP is sent the reversal. If not, staff have to book it there.
    pub is_sent: bool,
    /// What is left of the payment.
    pub max: String,
}

impl ReversalForm {
    /// One form for each payment that is not fully reversed.
    pub fn all(
        ledger: &Ledger,
        payments: Vec<ReversedPayment>,
        erp: Capabilities,
    ) -> Vec<ReversalForm> {
        let digits = ledger.order().minor_digits();

        let mut forms = Vec::new();
        for payment in payments {
            let reversible = ledger.reversible(&payment);
            if reversible <= Decimal::ZERO {
                continue;
            }

            let payment_name = match (payment.reference, &payment.id) {
                (Some(reference), _) => reference,
                (None, Some(_)) => format!(
                    "of {:.decimals$} {}",
                    payment.amount,
                    ledger.order().currency,
                    decimals = digits as usize
                ),
                (None, None) => "that was booked by hand".to_owned(),
            };
            forms.push(ReversalForm {
                is_sent: erp.reverses_payments && payment.id.is_some(),
                payment_id: payment.id.unwrap_or_default(),
                payment_name,
                max: prefilled(reversible, digits),
            });
        }
        forms
    }
}
