//! Lists the sales that were shipped or cancelled.

use connector::Failure;
use connector::erp::changes::{Change, ChangeQuery, Changes, Concerns, Mark};
use model::json::Json;
use model::time::Timestamp;

use super::read::{SHIPMENT, SHIPPED_STATES};
use super::value::{self, condition, list, records};
use super::{SALE, Session};

/// The most sales on one page of the list.
const PAGE: usize = 200;

/// The fields that make up a sale's mark.
const FIELDS: &[&str] = &[
    "web_id",
    "state",
    "shipment_state",
    "write_date",
    "shipments.state",
    "shipments.write_date",
];

/// The fields of the module `stock_package_shipping` that are part of the mark.
const TRACKING: &[&str] = &[
    "shipments.shipping_reference",
    "shipments.packages.shipping_reference",
    "shipments.packages.write_date",
];

impl Session<'_> {
    /// One page of changed sales, ordered by id. The cursor is the last id of the previous page.
    pub(super) async fn changes(&self, query: ChangeQuery<'_>) -> Result<Changes, Failure> {
        let Ok(after) = query.cursor.map_or(Ok(0), str::parse::<i64>) else {
            return Err(Failure::Misconfigured(
                "invalid cursor for the ERP's list of changes".to_owned(),
            ));
        };

        let mut fields = FIELDS.to_vec();
        let mut shipment_has_changed = vec![
            Json::from("OR"),
            not_before("shipments.write_date", query.since),
        ];
        if self.check_sees_shipments().await?.has_tracking {
            fields.extend(TRACKING);
            shipment_has_changed.push(not_before("shipments.packages.write_date", query.since));
        }

        let shipped_states = list(SHIPPED_STATES.map(Json::from));
        let has_shipped = list([
            condition("shipments.state", "in", shipped_states),
            list(shipment_has_changed),
        ]);
        let has_nothing_to_ship = list([
            condition("shipment_state", "=", Json::from("none")),
            not_before("write_date", query.since),
        ]);
        let domain = list([
            self.is_of_web_shop(),
            condition("id", ">", value::integer(after)),
            list([Json::from("OR"), has_shipped, has_nothing_to_ship]),
        ]);
        let (rows, erp_time) = self.rest.page(SALE, domain, &fields, Some(PAGE)).await?;

        let last_of_full_page = rows.get(PAGE - 1).and_then(|row| value::id(row, &["id"]));
        Ok(Changes {
            changes: rows.iter().map(change).collect::<Result<_, _>>()?,
            next: last_of_full_page.map(|id| id.to_string()),
            erp_time,
            warnings: Vec::new(),
        })
    }
}

fn not_before(field: &str, since: Timestamp) -> Json {
    condition(field, ">=", value::instant(since))
}

/// A sale has one mark, which covers its shipments and their packages.
fn change(sale: &Json) -> Result<Change, Failure> {
    let shipments = records(sale, "shipments");
    let packages = shipments
        .iter()
        .flat_map(|shipment| records(shipment, "packages"));

    let dated_records = [sale].into_iter().chain(shipments).chain(packages);
    let changed_at = dated_records
        .filter_map(|record| value::timestamp(record, "write_date"))
        .max();
    let Some(changed_at) = changed_at else {
        return Err(Failure::NotDelivered(format!(
            "the ERP does not say when a {SALE} or its {SHIPMENT} has changed"
        )));
    };

    Ok(Change {
        mark: Mark {
            changed_at,
            record: sale.to_string(),
        },
        references: sale.text("web_id").map(str::to_owned).into_iter().collect(),
        concerns: Concerns::Goods,
    })
}
