//! Corrects the revenue accounts of a draft's rows and their taxes of 0 %, and removes the draft's
//! cash rounding. No price changes, and no tax above 0 %.

use connector::Failure;
use ledger::sale::{DocumentOrigin, DocumentStatus};
use ledger::tax::restated;
use ledger::{DocumentKind, Ledger};
use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::master_data::catalogue::Catalogue;
use crate::master_data::line_taxes::LineTaxes;
use crate::read::{DocumentRow, OdooDocument, Repair};
use crate::record::DOCUMENT;
use crate::revenue::Chart;
use crate::session::Session;

/// Gives a draft what an operator has set since its sale was made: the tax of 0 % for its untaxed
/// rows, and the right accounts for its misplaced revenue.
///
/// It also removes a company's default cash rounding. Odoo's invoicing dialog cannot be told to leave
/// that off, because it drops the defaults in a request's context.
pub(super) async fn apply_settings(
    session: &Session<'_>,
    ledger: &Ledger,
    draft: &OdooDocument,
) -> Result<(), Failure> {
    if draft.has_cash_rounding {
        let values = json!({"invoice_cash_rounding_id": false});
        let what = "remove the cash rounding from the draft";
        session.write(DOCUMENT, &[draft.id], values, what).await?;
    }

    let mut commands = Vec::new();
    let mut position = draft.fiscal_position;

    for row in &draft.rows {
        if let Some(Repair::Move(place)) = row.repair() {
            commands.push(command(row, &row.price.taxes, Some(place.account)));
            position = place.fiscal_position;
        }
    }

    let untaxed = tax_free_reasons(session, ledger, draft).await?;
    if !untaxed.is_empty() {
        let mut all_taxes = draft.tax_ids();
        all_taxes.extend(untaxed.iter().map(|(_, tax)| tax));

        let fresh = session.fresh();
        let mut chart = Chart::fetch(&fresh).await?;
        let of_taxes = chart.rules.positions.of_taxes(&all_taxes);
        position = of_taxes.map(|of_taxes| of_taxes.id).or(position);

        for (row, tax) in untaxed {
            let mut account = None;
            if let Some(product) = &row.revenue.product {
                let rates = [Decimal::ZERO];
                account = chart.account_for_line(product, &rates, position).await?;
            }
            commands.push(command(row, &[tax], account));
        }
    }

    let what = "correct the draft's taxes and accounts";
    write(session, draft, position, &commands, what).await
}

/// The untaxed rows of a draft, each with the id of the tax of 0 % that it would get today.
async fn tax_free_reasons<'a>(
    session: &Session<'_>,
    ledger: &Ledger,
    draft: &'a OdooDocument,
) -> Result<Vec<(&'a DocumentRow, i64)>, Failure> {
    let mut untaxed: Vec<&DocumentRow> = draft.rows.iter().collect();
    untaxed.retain(|row| row.lacks_tax(session.options));

    let order = restated(ledger.order().clone());
    let tax_free_line = order.items.iter().find(|line| {
        let rates: Vec<Option<Decimal>> = line.taxes.iter().map(|tax| tax.rate).collect();
        rates == [Some(Decimal::ZERO)]
    });
    let Some(line) = tax_free_line.filter(|_| !untaxed.is_empty()) else {
        return Ok(Vec::new());
    };

    let catalogue = Catalogue::for_order(session, &order).await?;
    let taxes = LineTaxes::new(&order, &catalogue, session.options);
    let mut reasons = Vec::new();
    for row in untaxed {
        let product = row.revenue.product.as_ref();
        let own = product.map_or_default(|product| product.default_taxes.as_slice());
        reasons.extend(
            taxes
                .of_product(line, own)?
                .first()
                .map(|tax| (row, tax.id)),
        );
    }
    Ok(reasons)
}

/// Gives our credit note the accounts and the taxes of 0 % that its invoice has.
///
/// A refund can be older than the invoice. Its draft was then made without an invoice to follow,
/// and a product or a setting may have changed in between.
pub(super) async fn follow_invoice(
    session: &Session<'_>,
    credit_note: &OdooDocument,
    documents: &[OdooDocument],
) -> Result<(), Failure> {
    // What Odoo credits from the sale has been checked like an invoice.
    if credit_note.origin == DocumentOrigin::Sale {
        return Ok(());
    }

    let invoices: Vec<&OdooDocument> = documents
        .iter()
        .filter(|document| document.kind == DocumentKind::Invoice)
        .filter(|invoice| invoice.status == DocumentStatus::Posted)
        .collect();
    let charged: Vec<&DocumentRow> = invoices.iter().flat_map(|one| &one.rows).collect();

    let commands: Vec<Value> = credit_note
        .rows
        .iter()
        .filter_map(|row| command_to_follow(row, &charged))
        .collect();
    let position = invoices.last().and_then(|invoice| invoice.fiscal_position);

    let what = "copy the invoice's accounts to the credit note";
    write(session, credit_note, position, &commands, what).await
}

/// The command that books a row like the newest invoiced row of its product and its rates. `None`
/// if there is no such row, or if the row is booked like one of them already.
fn command_to_follow(row: &DocumentRow, invoiced: &[&DocumentRow]) -> Option<Value> {
    let product = row.revenue.product.as_ref()?.template;
    let rates = row.revenue.charged_rates()?;

    let mut alike = invoiced.to_vec();
    alike.retain(|other| {
        let other_product = other.revenue.product.as_ref().map(|one| one.template);
        let other_rates = other.revenue.charged_rates();
        other_product == Some(product) && other_rates.as_ref() == Some(&rates)
    });

    // Another tax of the same rate may be included in prices, and would change the total.
    let taxes_of = |other: &DocumentRow| {
        if rates.is_empty() {
            other.price.taxes.clone()
        } else {
            row.price.taxes.clone()
        }
    };
    let follows_already = alike.iter().any(|other| {
        other.revenue.account_id() == row.revenue.account_id() && taxes_of(other) == row.price.taxes
    });
    if follows_already {
        return None;
    }

    let newest = alike.last()?;
    Some(command(row, &taxes_of(newest), newest.revenue.account_id()))
}

/// Odoo's command to write one row. It always names the taxes, because Odoo would otherwise take
/// those of the new account.
fn command(row: &DocumentRow, taxes: &[i64], account: Option<i64>) -> Value {
    let mut values = json!({"tax_ids": [[6, 0, taxes]]});
    if let Some(account) = account {
        values["account_id"] = account.into();
    }
    json!([1, row.id, values])
}

/// Writes the rows in one request, if there are any, with the fiscal position that they belong to.
async fn write(
    session: &Session<'_>,
    draft: &OdooDocument,
    position: Option<i64>,
    commands: &[Value],
    what: &str,
) -> Result<(), Failure> {
    if commands.is_empty() {
        return Ok(());
    }

    let mut values = json!({"invoice_line_ids": commands});
    if position.is_some() && position != draft.fiscal_position {
        values["fiscal_position_id"] = json!(position);
    }
    session.write(DOCUMENT, &[draft.id], values, what).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Price;
    use crate::revenue::{Account, Revenue, RevenueProduct};

    /// A row of a product on an account. A tax has its rate plus 100 as its id.
    fn row(product: i64, rate: Option<i64>, account: i64) -> DocumentRow {
        DocumentRow {
            price: Price {
                taxes: Vec::from_iter(rate.map(|rate| rate + 100)),
                ..Price::default()
            },
            revenue: Revenue {
                product: Some(RevenueProduct {
                    template: product,
                    ..RevenueProduct::default()
                }),
                rates: Some(Vec::from_iter(rate.map(Decimal::from))),
                account: Some(Account {
                    id: account,
                    ..Account::default()
                }),
                ..Revenue::default()
            },
            ..DocumentRow::default()
        }
    }

    #[test]
    fn a_credit_note_gets_the_account_and_the_tax_free_reason_of_its_invoice() {
        let invoiced = [
            row(1, Some(19), 8410),
            row(1, Some(19), 8400),
            row(1, Some(7), 8300),
            row(2, Some(0), 8120),
        ];
        let invoiced: Vec<&DocumentRow> = invoiced.iter().collect();
        let booked = |tax: i64, account: i64| json!([1, 0, {"tax_ids": [[6, 0, [tax]]], "account_id": account}]);

        for (credited, expected) in [
            (row(1, Some(19), 8400), None),
            (row(1, Some(19), 8410), None),
            (row(1, Some(19), 8000), Some(booked(119, 8400))),
            (row(1, Some(7), 8400), Some(booked(107, 8300))),
            (row(2, None, 8400), Some(booked(100, 8120))),
            (row(2, Some(19), 8400), None),
            (row(3, Some(7), 8400), None),
        ] {
            let command = command_to_follow(&credited, &invoiced);
            assert_eq!(command, expected, "{credited:?}");
        }
    }
}
