//! Rounding lines.
//!
//! The shop charges 29.97 for three mugs. Odoo rounds the tax in another way, and arrives at 29.98.
//! A line of -0.01 makes the sale, and so its invoice, equal to what the customer has paid.

use connector::Failure;
use connector::outcome::FailureKind;
use model::order::Order;

use crate::api::{Reply, is_transient};
use crate::external_id::ExternalId;
use crate::failure::unavailable;
use crate::mapping::{Mapping, as_document_row, as_own_row};
use crate::master_data::{MasterData, products};
use crate::record::SALE;
use crate::session::Session;

/// Adds the single line of `rounding` to a sale or a document.
///
/// `name` is what an error calls that record. `reference` becomes part of the line's external id,
/// which makes a retry safe.
pub(crate) async fn add_line(
    session: &Session<'_>,
    model: &str,
    id: i64,
    name: &str,
    reference: &str,
    rounding: &Order,
) -> Result<(), Failure> {
    let amount = rounding.gross().unwrap_or_default();
    let lacks_line = format!("the ERP's {name} lacks a line of {amount} for the rounding");

    let master_data = MasterData {
        products: products::of_order(session, rounding).await?,
        ..MasterData::default()
    };
    let line = Mapping::new(rounding, &master_data, session.options)
        .lines()
        .map_err(|failure| as_conflict(failure, &lacks_line))?
        .concat();
    let (parent_column, line) = if model == SALE {
        ("order_id/.id", line)
    } else {
        ("move_id/.id", as_document_row(line))
    };

    let line_id = ExternalId::of(&[session.tenant, "rounding", reference, &amount.to_string()]);
    let mut row = vec![("id", line_id.to_string()), (parent_column, id.to_string())];
    row.extend(as_own_row(line));

    match session.api.load(&format!("{model}.line"), &[row]).await? {
        Reply::Done(_) => Ok(()),
        Reply::Rejected(text) if is_transient(&text) => Err(unavailable(text)),
        Reply::Rejected(text) => Err(Failure::Conflict(format!("{lacks_line}: {text}"))),
    }
}

/// Odoo has the sale or the document by now, so a line that cannot be mapped is no rejection.
fn as_conflict(failure: Failure, lacks_line: &str) -> Failure {
    match failure {
        Failure::Unmapped {
            missing, detail, ..
        } => Failure::Unmapped {
            missing,
            kind: FailureKind::Conflict,
            detail: format!("{lacks_line}: {detail}"),
        },
        other => Failure::Conflict(format!("{lacks_line}: {other}")),
    }
}
