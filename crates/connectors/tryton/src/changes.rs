//! Lists the sales that were shipped, returned or cancelled.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::changes::{Change, ChangeQuery, Changes, Concerns, Mark};
use model::json::Json;
use model::time::Timestamp;

use super::read::{SHIPMENT, SHIPPED_STATES};
use super::returns::origin_id;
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
    "origin",
    "shipment_returns.state",
    "shipment_returns.write_date",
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
        let is_own_change = list([
            self.is_of_web_shop(),
            list([Json::from("OR"), has_shipped, has_nothing_to_ship]),
        ]);
        let is_change_of_follow_up = list([
            self.follows_sale_of_web_shop(),
            list([
                Json::from("OR"),
                not_before("shipment_returns.write_date", query.since),
                not_before("shipments.write_date", query.since),
            ]),
        ]);
        let domain = list([
            condition("id", ">", value::integer(after)),
            list([Json::from("OR"), is_own_change, is_change_of_follow_up]),
        ]);
        let (rows, erp_time) = self.rest.page(SALE, domain, &fields, Some(PAGE)).await?;

        let origins = self.references_of_origins(&rows).await?;
        let changes = rows.iter().map(|row| change(row, &origins));

        let last_of_full_page = rows.get(PAGE - 1).and_then(|row| value::id(row, &["id"]));
        Ok(Changes {
            changes: changes.collect::<Result<_, _>>()?,
            next: last_of_full_page.map(|id| id.to_string()),
            erp_time,
            warnings: Vec::new(),
        })
    }

    /// The condition that selects the [follow-ups](super::returns) of the web shop's sales.
    fn follows_sale_of_web_shop(&self) -> Json {
        list([
            Json::from("origin.web_shop"),
            Json::from("="),
            value::integer(i64::from(self.options.web_shop)),
            Json::from(SALE),
        ])
    }

    /// By id, the references of the sales that staff have made these sales from.
    async fn references_of_origins(&self, sales: &[Json]) -> Result<HashMap<i64, String>, Failure> {
        let of_staff = sales.iter().filter(|sale| sale.text("web_id").is_none());
        let ids: Vec<Json> = of_staff.filter_map(origin_id).map(value::integer).collect();
        if ids.is_empty() {
            return Ok(HashMap::new());
        }

        let domain = list([condition("id", "in", list(ids))]);
        let origins = self.rest.search(SALE, domain, &["web_id"]).await?;
        let reference =
            |row: &Json| Some((value::id(row, &["id"])?, row.text("web_id")?.to_owned()));
        Ok(origins.iter().filter_map(reference).collect())
    }
}

fn not_before(field: &str, since: Timestamp) -> Json {
    condition(field, ">=", value::instant(since))
}

/// A sale has one mark, which covers its shipments, their packages and its returns. The change of a
/// follow-up concerns its origin.
fn change(sale: &Json, origins: &HashMap<i64, String>) -> Result<Change, Failure> {
    let shipments = records(sale, "shipments");
    let packages = shipments
        .iter()
        .flat_map(|shipment| records(shipment, "packages"));

    let dated_records = [sale]
        .into_iter()
        .chain(shipments)
        .chain(packages)
        .chain(records(sale, "shipment_returns"));
    let changed_at = dated_records
        .filter_map(|record| value::timestamp(record, "write_date"))
        .max();
    let Some(changed_at) = changed_at else {
        return Err(Failure::NotDelivered(format!(
            "the ERP does not say when a {SALE} or its {SHIPMENT} has changed"
        )));
    };

    let of_origin = || origins.get(&origin_id(sale)?).map(String::as_str);
    let reference = sale.text("web_id").or_else(of_origin);

    Ok(Change {
        mark: Mark {
            changed_at,
            record: sale.to_string(),
        },
        references: reference.map(str::to_owned).into_iter().collect(),
        concerns: Concerns::Goods,
    })
}
