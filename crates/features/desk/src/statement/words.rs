//! What the statement calls its figures, on its pages and in its download.

use books::statement::figures::{Amounts, Caveat, Figure, Line, Rate};
use books::statement::shop_side::Unknown;
use books::statement::{Kind, Statement};
use model::money::Currency;
use rust_decimal::Decimal;

use crate::display::counted;

pub const STILL_READING: &str = "The service is still reading your orders for the statement, which \
    takes a while after an upgrade or a large import. Try again in a few minutes.";

/// What the download says of an order whose stored data is damaged.
pub const UNREADABLE: &str = "Left out, because it can't be read";

/// The label of the last row of a table by rate.
pub const TAX_AFTER_CREDITS: &str = "Tax after credits";

/// A table of the statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Bridge,
    Caveats,
    ShopRates,
    ShopMethods,
    ErpRates,
    ErpAccounts,
}

impl Section {
    pub fn of(figure: &Figure) -> Section {
        match figure {
            Figure::Bridge(..) => Section::Bridge,
            Figure::Caveat(_) => Section::Caveats,
            Figure::ShopRate { .. } => Section::ShopRates,
            Figure::ShopMethod { .. } => Section::ShopMethods,
            Figure::ErpRate(..) => Section::ErpRates,
            Figure::ErpAccount { .. } => Section::ErpAccounts,
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Section::Bridge => "From the shop to the ERP",
            Section::Caveats => "Orders with a note",
            Section::ShopRates => "Shop by country and rate",
            Section::ShopMethods => "Shop by payment method",
            Section::ErpRates => "ERP by tax rate",
            Section::ErpAccounts => "ERP by account and tax",
        }
    }

    /// The headings of its amounts.
    pub fn columns(self) -> &'static [&'static str] {
        match self {
            Section::Bridge => &["Turnover", "Credits", "Payments", "Tax"],
            Section::Caveats => &[],
            Section::ShopRates => &["Without tax", "Tax", "With tax"],
            Section::ShopMethods => &["Amount"],
            Section::ErpRates => &["Tax"],
            Section::ErpAccounts => &["Without tax"],
        }
    }
}

pub fn of_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Turnover => "Turnover",
        Kind::Credits => "Credits",
        Kind::Payments => "Payments",
        Kind::Tax => "Tax",
    }
}

pub fn of_line(line: Line) -> &'static str {
    match line {
        Line::Shop => "In the shop",
        Line::NotPostedYet => "Not posted yet",
        Line::PostedInOtherMonth => "Posted in another month",
        Line::FromOtherMonth => "Posted here from another month",
        Line::Reclassified => "Reclassified",
        Line::SetOff => "Set off against each other",
        Line::Rounding => "Rounding",
        Line::Difference => "Differences",
        Line::NotChecked => "Not checked",
        Line::Erp => "Posted in the ERP",
    }
}

/// What a line of the bridge contains.
pub fn about_line(line: Line) -> &'static str {
    match line {
        Line::Shop => {
            "The month's orders as they stand now, its refunds and its payments. Tax is the tax on \
             turnover minus the tax on credits."
        }
        Line::NotPostedYet => {
            "The ERP has yet to post these, such as an order that isn't invoiced or a transfer that \
             isn't booked."
        }
        Line::PostedInOtherMonth => {
            "The ERP has posted these, or their correction, in another month. That month lists \
             them too."
        }
        Line::FromOtherMonth => {
            "The ERP has posted these in this month, but they belong to another, such as the \
             invoice for last month's order."
        }
        Line::Reclassified => {
            "One side has a credit where the other has lower turnover, as when a credit note \
             corrects an edited order. The two cancel out."
        }
        Line::SetOff => {
            "These cancel out in the shop, so the ERP never posts them, as when an order is \
             refunded before its invoice."
        }
        Line::Rounding => "The two sides have rounded a document or its tax differently.",
        Line::Difference => {
            "Nothing explains these. A difference stays here even if someone has accepted it."
        }
        Line::NotChecked => {
            "These aren't compared: the order is new or has just changed, or only one side states \
             the amount."
        }
        Line::Erp => "The posted documents and payments of your orders, by accounting date.",
    }
}

/// The name of a figure within its section.
pub fn label(figure: &Figure) -> String {
    let percent = |rate: &Decimal| format!("{} %", rate.normalize());

    match figure {
        Figure::Bridge(kind, line) => format!("{} · {}", of_kind(*kind), of_line(*line)),
        Figure::Caveat(caveat) => of_caveat(*caveat).to_owned(),
        Figure::ShopRate {
            kind,
            country,
            rate,
        } => {
            let country = country.as_deref().unwrap_or("no country");
            let rate = match rate {
                Rate::None => "no rate".to_owned(),
                Rate::Percent(rate) => percent(rate),
                Rate::Unknown(Unknown::Rates) => "rate unknown".to_owned(),
                Rate::Unknown(Unknown::Tax | Unknown::Total) => "tax unknown".to_owned(),
            };
            format!("{} · {country} · {rate}", of_kind(*kind))
        }
        Figure::ShopMethod {
            is_outgoing,
            method,
        } => {
            let direction = if *is_outgoing {
                "Paid back"
            } else {
                "Received"
            };
            format!("{direction} · {}", method.as_deref().unwrap_or("no method"))
        }
        Figure::ErpRate(kind, rate) => format!("{} · {}", of_kind(*kind), percent(rate)),
        Figure::ErpAccount { kind, account, tax } => {
            let tax = if tax.is_empty() {
                "no tax"
            } else {
                tax.as_str()
            };
            format!("{} · {account} · {tax}", of_kind(*kind))
        }
    }
}

/// The full name of a figure, which also identifies it in a link.
pub fn title(figure: &Figure) -> String {
    format!("{}: {}", Section::of(figure).title(), label(figure))
}

/// An amount with at least the decimals of its currency.
pub fn in_currency(amount: Decimal, code: &str) -> Decimal {
    let digits = Currency::from_code(code).map_or(0, Currency::minor_digits);
    let mut amount = amount.normalize();
    amount.rescale(amount.scale().max(digits));
    amount
}

/// The values of a figure, in the order of its section's [columns](Section::columns). One that
/// isn't known is `None`.
pub fn values(figure: &Figure, sum: Amounts, code: &str) -> Vec<Option<Decimal>> {
    let shown = |value| Some(in_currency(value, code));

    match figure {
        Figure::Caveat(_) => Vec::new(),
        Figure::ShopRate {
            rate: Rate::Unknown(Unknown::Tax),
            ..
        } => vec![None, None, shown(sum.amount)],
        Figure::ShopRate { .. } => vec![shown(sum.net), shown(sum.tax), shown(sum.amount)],
        _ => vec![shown(sum.amount)],
    }
}

/// What a caveat says of one order.
pub fn of_caveat(caveat: Caveat) -> &'static str {
    match caveat {
        Caveat::Shop(Unknown::Total) => "Left out, because it has no total",
        Caveat::Shop(Unknown::Rates) => "No tax rates in the shop",
        Caveat::Shop(Unknown::Tax) => "Tax unknown in the shop",
        Caveat::ErpTax => "Tax unknown in the ERP",
        Caveat::Undated => "No dates in the ERP",
    }
}

/// What a caveat means for a month in which it applies to `count` orders.
pub fn about_caveat(caveat: Caveat, count: Decimal) -> String {
    let orders = counted(count.try_into().unwrap_or_default(), "order");

    match caveat {
        Caveat::Shop(Unknown::Total) => format!(
            "The shop's turnover and tax leave out {orders} for which the shop has sent no total."
        ),
        Caveat::Shop(Unknown::Rates) => format!(
            "The shop states the tax of {orders} without its rates. Only the amount of that tax is \
             checked."
        ),
        Caveat::Shop(Unknown::Tax) => format!(
            "The shop's tax is unknown for all or part of {orders}. That tax isn't checked, and is \
             missing from the shop's figures."
        ),
        Caveat::ErpTax => format!(
            "The ERP doesn't report the tax of {orders}. That tax isn't checked, and is missing \
             from the ERP's figures."
        ),
        Caveat::Undated => format!(
            "The ERP doesn't date the documents or payments of {orders}. Such an order counts in \
             the month in which it was placed, with all its documents, credits and payments."
        ),
    }
}

/// What a statement leaves out in every currency.
pub fn omissions(statement: &Statement) -> Vec<String> {
    let mut omissions = Vec::new();

    if statement.lacks_earlier_orders {
        omissions.push(
            "Some orders of the three previous months haven't been checked since the upgrade. \
             Anything that the ERP has posted for them in this month is missing."
                .to_owned(),
        );
    }
    if !statement.unreadable.is_empty() {
        omissions.push(format!(
            "The statement leaves out {} whose stored data can't be read. Ask your administrator to \
             look into it.",
            counted(statement.unreadable.len(), "order")
        ));
    }
    omissions
}
