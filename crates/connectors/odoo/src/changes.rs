//! Lists the records that have changed in Odoo, each with the sales that it may concern.
//!
//! A sale's own `write_date` says little: Odoo leaves it alone when a delivery gets a tracking
//! number, or an invoice is paid. So the list follows five kinds of record for the whole company,
//! with one request for each. [`leads`] finds the sales of the records that are new to the poll.
//!
//! Matching needs no list of its own. It changes the stored `amount_residual` of both journal
//! items, and Odoo dates a record anew for a computed field too. A deleted record cannot be listed,
//! and is left to the daily checks.

use connector::Failure;
use connector::erp::changes::{Change, ChangeQuery, Changes, Concerns, Mark};
use connector::erp::value::{id, records, text};
use model::json::Json;
use model::time::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::record::{DOCUMENT, JOURNAL_ITEM, PAYMENT, PICKING, SALE, booking_day, is_set, state};
use crate::session::Session;
use crate::{read, rights};

mod leads;

use leads::{Leads, Payer, SaleFinder};

/// Odoo's format of a time, which is in UTC.
const TIME: &str = "%Y-%m-%d %H:%M:%S";

/// The most records of one kind on a page.
const PAGE: usize = 500;

/// A kind of record that the list follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordKind {
    Sale,
    /// A delivery order or a return.
    Transfer,
    /// An invoice or a credit note.
    Document,
    Payment,
    /// An item of a journal entry that moves a customer's money.
    JournalItem,
}

/// A kind of record whose list goes on after this id.
type Position = (RecordKind, i64);

/// Lists one page. It has up to [`PAGE`] records of each kind whose list has not ended.
pub(crate) async fn list(
    session: &Session<'_>,
    query: ChangeQuery<'_>,
) -> Result<Changes, Failure> {
    // Without this right the list would be incomplete in silence, and the poll would skip the rest.
    rights::check_sees_all_sales(session).await?;

    let positions = match query.cursor {
        Some(cursor) => read_cursor(cursor)?,
        None => first_positions(session).await?,
    };

    let mut page = Changes::default();
    let mut new_records = Vec::new();
    let mut next_positions = Vec::new();

    for (kind, after) in positions {
        let (rows, erp_time) = changed_records(session, kind, query.since, after).await?;
        page.erp_time = page.erp_time.or(erp_time);

        if let Some(last) = rows.get(PAGE - 1).and_then(|row| id(row, &["id"])) {
            next_positions.push((kind, last));
        }

        for row in &rows {
            let mark = kind.mark(row)?;
            if !query.known.contains(&mark) {
                new_records.push((mark, kind.concerns(row), kind.leads(row)));
            }
        }
    }

    let all_leads: Vec<&Leads> = new_records.iter().map(|(_, _, leads)| leads).collect();
    let mut finder = SaleFinder::for_leads(session, &all_leads).await?;
    for (mark, concerns, leads) in new_records {
        page.changes.push(Change {
            mark,
            references: finder.references(session, leads).await?,
            concerns,
        });
    }

    page.warnings = finder.into_warnings();
    page.next = write_cursor(&next_positions);
    Ok(page)
}

/// The start of each kind's list. Money is left out if the API user may not see it.
async fn first_positions(session: &Session<'_>) -> Result<Vec<Position>, Failure> {
    let sees_money = read::is_accountant(session).await?;

    let kinds = RecordKind::ALL
        .into_iter()
        .filter(|kind| sees_money || !kind.is_money());
    Ok(kinds.map(|kind| (kind, 0)).collect())
}

/// A cursor such as `sale.order:500,account.move:1730`, or `None` if all lists have ended.
fn write_cursor(positions: &[Position]) -> Option<String> {
    if positions.is_empty() {
        return None;
    }

    let parts: Vec<String> = positions
        .iter()
        .map(|(kind, after)| format!("{}:{after}", kind.model()))
        .collect();
    Some(parts.join(","))
}

fn read_cursor(cursor: &str) -> Result<Vec<Position>, Failure> {
    let positions: Option<Vec<Position>> = cursor.split(',').map(read_position).collect();

    positions.ok_or_else(|| {
        Failure::Misconfigured("invalid cursor for the ERP's list of changes".to_owned())
    })
}

fn read_position(part: &str) -> Option<Position> {
    let (model, after) = part.split_once(':')?;
    let kind = RecordKind::ALL
        .into_iter()
        .find(|kind| kind.model() == model)?;
    Some((kind, after.parse().ok()?))
}

/// One page of the changed records of a kind, ordered by id, and the time on Odoo's clock.
async fn changed_records(
    session: &Session<'_>,
    kind: RecordKind,
    since: Timestamp,
    after: i64,
) -> Result<(Vec<Json>, Option<Timestamp>), Failure> {
    let mut domain = vec![
        json!(["write_date", ">=", since.format(TIME).to_string()]),
        json!(["id", ">", after]),
    ];
    domain.extend(kind.domain().as_array().into_iter().flatten().cloned());

    let mut fields = kind.fields();
    fields["write_date"] = json!({});

    // Tracking numbers exist only if delivery methods are enabled.
    if kind == RecordKind::Transfer && session.api.field(PICKING, "carrier_id").await?.is_some() {
        fields["carrier_tracking_ref"] = json!({});
    }

    let model = kind.model();
    let query = json!({
        "domain": domain,
        "specification": fields,
        "order": "id",
        "limit": PAGE,
        "count_limit": PAGE,
    });
    let (reply, erp_time) = session
        .api
        .call_dated(model, "web_search_read", &query)
        .await?;

    match reply.done(model)?.get("records").and_then(Json::as_array) {
        Some(rows) if rows.len() <= PAGE => Ok((rows.to_vec(), erp_time)),
        _ => Err(Failure::NotDelivered(format!(
            "the ERP's response is not a list of {model}"
        ))),
    }
}

impl RecordKind {
    const ALL: [RecordKind; 5] = [
        RecordKind::Sale,
        RecordKind::Transfer,
        RecordKind::Document,
        RecordKind::Payment,
        RecordKind::JournalItem,
    ];

    fn model(self) -> &'static str {
        match self {
            RecordKind::Sale => SALE,
            RecordKind::Transfer => PICKING,
            RecordKind::Document => DOCUMENT,
            RecordKind::Payment => PAYMENT,
            RecordKind::JournalItem => JOURNAL_ITEM,
        }
    }

    fn is_money(self) -> bool {
        matches!(self, RecordKind::Payment | RecordKind::JournalItem)
    }

    /// Selects the records that can concern one of our sales.
    fn domain(self) -> Value {
        // Our sales have the order's reference as their origin.
        let has_origin = json!(["origin", "!=", false]);

        match self {
            RecordKind::Sale => json!([has_origin]),
            RecordKind::Transfer => json!([["sale_id", "any", [has_origin]]]),
            RecordKind::Document => json!([["move_type", "in", ["out_invoice", "out_refund"]]]),
            RecordKind::Payment => json!([["partner_type", "=", "customer"]]),
            RecordKind::JournalItem => read::domain_of_all_money(),
        }
    }

    /// The fields that lead to the record's sales, and those that show a second change within the
    /// same second.
    fn fields(self) -> Value {
        let reversed_invoice = json!({"fields": {"invoice_origin": {}}});

        match self {
            RecordKind::Sale => json!({
                "origin": {}, "state": {}, "amount_total": {}, "delivery_status": {},
            }),
            RecordKind::Transfer => json!({"state": {}, "sale_id": {"fields": {"origin": {}}}}),
            RecordKind::Document => json!({
                "state": {}, "amount_total": {}, "amount_residual": {}, "partner_id": {},
                "invoice_origin": {}, "reversed_entry_id": reversed_invoice,
            }),
            RecordKind::Payment => json!({
                "state": {}, "amount": {}, "memo": {}, "date": {}, "partner_id": {}, "move_id": {},
            }),
            RecordKind::JournalItem => {
                let origins = json!({"invoice_origin": {}, "reversed_entry_id": reversed_invoice});
                let other_item = json!({"fields": {"ref": {}, "move_id": {"fields": origins}}});
                json!({
                    "parent_state": {}, "amount_residual": {}, "reconciled": {},
                    "name": {}, "ref": {}, "date": {}, "partner_id": {},
                    "matched_debit_ids": {"fields": {"debit_move_id": other_item}},
                    "matched_credit_ids": {"fields": {"credit_move_id": other_item}},
                })
            }
        }
    }

    fn mark(self, row: &Json) -> Result<Mark, Failure> {
        let model = self.model();
        let write_date = row.text("write_date").unwrap_or_default();
        let Ok((changed_at, _fraction)) = Timestamp::parse_and_remainder(write_date, TIME) else {
            return Err(Failure::NotDelivered(format!(
                "the ERP does not say when a record of {model} has changed"
            )));
        };

        // The poll keeps marks for hours, so a digest stands for the record's id and values.
        let digest = Sha256::digest(row.to_string());
        Ok(Mark {
            changed_at,
            record: format!("{model} {}", hex::encode(&digest[..12])),
        })
    }

    fn concerns(self, row: &Json) -> Concerns {
        match self {
            // Each invoice dates its sale anew, so a confirmed sale must not go before shipments.
            // What happens to that sale's goods shows in its transfers.
            RecordKind::Sale if state(row) == "sale" => Concerns::Books,
            RecordKind::Sale | RecordKind::Transfer => Concerns::Goods,
            RecordKind::Document | RecordKind::Payment | RecordKind::JournalItem => Concerns::Books,
        }
    }

    fn leads(self, row: &Json) -> Leads {
        match self {
            RecordKind::Sale => Leads::to_reference(row.text("origin")),
            RecordKind::Transfer => Leads::to_reference(text(row, &["sale_id", "origin"])),
            RecordKind::Document => Leads {
                texts: origins(row),
                payer: payer(row),
                ..Leads::default()
            },
            RecordKind::Payment => {
                // The items of a payment's journal entry say whether it is matched.
                let has_entry = id(row, &["move_id"]).is_some();
                Leads {
                    texts: texts(row, &["memo"]),
                    payer: if has_entry { None } else { payer(row) },
                    ..Leads::default()
                }
            }
            RecordKind::JournalItem => {
                let is_matched_in_full = is_set(row, "reconciled");
                Leads {
                    texts: texts(row, &["name", "ref"]),
                    matched_texts: matched_texts(row),
                    payer: if is_matched_in_full { None } else { payer(row) },
                    ..Leads::default()
                }
            }
        }
    }
}

/// The texts in these fields.
fn texts(row: &Json, fields: &[&str]) -> Vec<String> {
    let texts = fields.iter().filter_map(|field| row.text(field));
    texts.map(str::to_owned).collect()
}

/// The numbers of the sales for which a document was made, or the invoice that it reverses.
fn origins(document: &Json) -> Vec<String> {
    let own = text(document, &["invoice_origin"]);
    let of_invoice = text(document, &["reversed_entry_id", "invoice_origin"]);
    own.into_iter()
        .chain(of_invoice)
        .map(str::to_owned)
        .collect()
}

/// The texts by which the items that are matched with this item name their sales.
fn matched_texts(item: &Json) -> Vec<String> {
    let debits = records(item, "matched_debit_ids")
        .iter()
        .filter_map(|link| link.get("debit_move_id"));
    let credits = records(item, "matched_credit_ids")
        .iter()
        .filter_map(|link| link.get("credit_move_id"));

    let mut found = Vec::new();
    for other_item in debits.chain(credits) {
        found.extend(texts(other_item, &["ref"]));
        found.extend(other_item.get("move_id").into_iter().flat_map(origins));
    }
    found
}

fn payer(row: &Json) -> Option<Payer> {
    Some(Payer {
        contact: id(row, &["partner_id"])?,
        day: booking_day(row),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(value: &Value) -> Json {
        model::json::parse_response(&value.to_string()).unwrap()
    }

    #[test]
    fn a_cursor_names_the_lists_that_go_on() {
        let positions = [(RecordKind::Sale, 500), (RecordKind::JournalItem, 1730)];

        let cursor = write_cursor(&positions).unwrap();

        assert_eq!(read_cursor(&cursor).unwrap(), positions);
        assert_eq!(write_cursor(&[]), None);
        assert!(read_cursor("res.partner:1").is_err());
    }

    #[test]
    fn a_second_change_within_the_same_second_has_its_own_mark() {
        let marks = ["draft", "posted"].map(|state| {
            let invoice = json!({"id": 7, "write_date": "2026-03-04 16:20:00", "state": state});
            RecordKind::Document.mark(&row(&invoice)).unwrap()
        });

        assert_eq!(marks[0].changed_at, marks[1].changed_at);
        assert_ne!(marks[0], marks[1]);
    }

    #[test]
    fn an_item_leads_to_its_customer_until_it_is_matched_in_full() {
        let invoice_item = json!({"ref": false, "move_id": {"invoice_origin": "S00007"}});

        for (is_matched_in_full, contact) in [(false, Some(4)), (true, None)] {
            let item = json!({
                "name": "Transfer", "partner_id": 4, "reconciled": is_matched_in_full,
                "matched_debit_ids": [{"debit_move_id": invoice_item}],
            });

            let leads = RecordKind::JournalItem.leads(&row(&item));

            assert_eq!(leads.matched_texts, ["S00007"]);
            assert_eq!(leads.payer.map(|payer| payer.contact), contact);
        }
    }
}
