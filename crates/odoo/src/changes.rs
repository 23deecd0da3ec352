//! Polling for sales orders whose state, deliveries or books have changed. The number of requests
//! for a page does not grow with what its sales contain.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::changes::{PAGE, SoldLine};
use connector::erp::value::{id, records};
use connector::erp::{ChangedSale, Changes};
use model::json::Json;
use model::time::Timestamp;
use serde_json::{Value, json};

use super::api::{self, Reply};
use super::catalogue::Units;
use super::converge::DOCUMENT;
use super::external_id::ExternalId;
use super::lookup::{ids, is_named};
use super::payment::PAYMENT;
use super::{SALE, SALE_LINE, Session, state};

mod books;
mod goods;
mod payments;

use books::{Booked, CUSTOMER_DOCUMENTS, Invoicing};
use goods::Transfers;
use payments::Payments;

/// Odoo's datetime format, in UTC.
const TIME: &str = "%Y-%m-%d %H:%M:%S";

/// How many changed documents, and how many payments, a poll follows. The daily pass finds the rest.
const MAX_BOOKINGS: usize = 2_000;

/// What is read once for all sales of a page.
struct Details {
    /// The external ids of their lines.
    line_names: Json,
    units: Units,
    documents: Vec<Booked>,
    payments: Option<Payments>,
}

impl Session<'_> {
    pub(super) async fn changes(&self, since: Timestamp, after: i64) -> Result<Changes, Failure> {
        let changed = json!(["write_date", ">=", since.format(TIME).to_string()]);
        let sees_payments = self.sees_payments().await?;
        let domain = json!([
            ["id", ">", after],
            ["origin", "!=", false],
            "|",
            changed,
            "|",
            ["picking_ids", "any", [changed]],
            [
                "name",
                "in",
                self.with_changed_books(&changed, sees_payments).await?
            ],
        ]);
        let (rows, erp_time) = self.read_sales(&domain, Some(PAGE)).await?;
        Ok(Changes::page(
            &rows,
            self.our_sales(&rows, sees_payments).await?,
            erp_time,
        ))
    }

    pub(super) async fn sales(&self, references: &[String]) -> Result<Vec<ChangedSale>, Failure> {
        let (rows, _) = self
            .read_sales(&json!([["origin", "in", references]]), None)
            .await?;
        self.our_sales(&rows, self.sees_payments().await?).await
    }

    /// The names of the sales whose documents or payments have changed. Odoo does not date a sale
    /// anew for that, and knows no link from it to a payment, or to a credit note without its goods.
    async fn with_changed_books(
        &self,
        changed: &Value,
        sees_payments: bool,
    ) -> Result<BTreeSet<String>, Failure> {
        let newest = async |model: &str, kind: Value, field: &str| {
            let domain = json!([changed, kind, [field, "!=", false]]);
            let query = json!({"domain": domain, "fields": [field], "order": "write_date desc", "limit": MAX_BOOKINGS});
            api::records(
                self.api
                    .call_read_only(model, "search_read", &query)
                    .await?,
                model,
            )
        };
        let documents = newest(
            DOCUMENT,
            json!(["move_type", "in", CUSTOMER_DOCUMENTS]),
            "invoice_origin",
        )
        .await?;
        let mut names: BTreeSet<String> = documents
            .iter()
            .flat_map(books::origins)
            .map(str::to_owned)
            .collect();
        if sees_payments {
            let payments =
                newest(PAYMENT, json!(["partner_type", "=", "customer"]), "memo").await?;
            names.extend(
                payments
                    .iter()
                    .flat_map(payments::sale_names)
                    .map(str::to_owned),
            );
        }
        Ok(names)
    }

    async fn read_sales(
        &self,
        domain: &Value,
        limit: Option<usize>,
    ) -> Result<(Vec<Json>, Option<Timestamp>), Failure> {
        // Without this right the list is silently incomplete, and the cursor would skip the rest.
        self.check_sees_all_sales().await?;
        let stock_move = json!({"picking_id": {}, "product_id": {}, "state": {}, "quantity": {}, "product_uom_qty": {},
            "location_usage": {}, "location_dest_usage": {}, "location_final_id": {"fields": {"usage": {}}},
            "move_dest_ids": {}});
        let line = json!({"product_uom_qty": {}, "qty_delivered": {}, "product_uom_id": {},
            "price_unit": {}, "discount": {}, "tax_ids": {}, "price_total": {}, "is_downpayment": {},
            "product_id": {"fields": {"default_code": {}, "name": {}, "type": {}, "invoice_policy": {}}},
            "move_ids": {"fields": stock_move}});
        let sale = json!({"name": {}, "origin": {}, "client_order_ref": {}, "state": {}, "delivery_status": {},
            "amount_total": {}, "currency_id": {"fields": {"decimal_places": {}}}, "invoice_ids": {},
            "partner_invoice_id": {"fields": {"commercial_partner_id": {}}},
            "order_line": {"fields": line}, "picking_ids": {"fields": self.parcel_fields().await?}});
        self.read_nested(SALE, domain, &sale, limit).await
    }

    async fn our_sales(
        &self,
        rows: &[Json],
        sees_payments: bool,
    ) -> Result<Vec<ChangedSale>, Failure> {
        let names = self.names_of(SALE, &ids(rows)).await?;
        // A copy of the sale, or another tenant's sale, can have the same origin.
        let is_ours = |row: &&Json| {
            let name = self.external_id(row.text("origin").unwrap_or_default());
            id(row, &["id"]).is_some_and(|id| is_named(&names, id, &name))
        };
        let ours: Vec<&Json> = rows.iter().filter(is_ours).collect();
        if ours.is_empty() {
            return Ok(Vec::new());
        }
        let line_ids: Vec<i64> = ours
            .iter()
            .flat_map(|row| ids(records(row, "order_line")))
            .collect();
        let details = Details {
            documents: self.documents_of(&ours).await?,
            payments: if sees_payments {
                Some(self.payments_of(&ours).await?)
            } else {
                None
            },
            line_names: self.names_of(SALE_LINE, &line_ids).await?,
            units: Units::all(self).await?,
        };
        Ok(ours
            .into_iter()
            .map(|sale| self.changed_sale(sale, &details))
            .collect())
    }

    fn changed_sale(&self, sale: &Json, details: &Details) -> ChangedSale {
        let reference = sale.text("origin").unwrap_or_default();
        let transfers = Transfers::of(sale);
        let invoicing = Invoicing::of(sale, &transfers, &details.documents);
        let books = invoicing.books();
        let sold_line = |line: &Json| {
            let sold = transfers.sold_line(line, &details.units)?;
            let name = details
                .line_names
                .text(&sold.id.to_string())
                .unwrap_or_default();
            Some(SoldLine {
                line_id: ExternalId::part_after(name, &[self.tenant, "line", reference]),
                ..sold
            })
        };
        ChangedSale {
            reference: reference.to_owned(),
            cancelled: state(sale) == "cancel",
            is_finished: transfers.is_finished(),
            lines: records(sale, "order_line")
                .iter()
                .filter_map(sold_line)
                .collect(),
            returns: transfers
                .returns
                .iter()
                .filter_map(|picking| picking.text("name"))
                .map(str::to_owned)
                .collect(),
            dispatch: transfers.dispatch(self.options.sales.target),
            invoiced_on_release: invoicing.on_release(&books),
            books: Some(books),
            payments: details
                .payments
                .as_ref()
                .map(|all| all.of(sale, self.tenant, invoicing.customer())),
            possible_duplicates: details
                .payments
                .as_ref()
                .map(|all| all.possible_duplicates(sale, self.tenant))
                .unwrap_or_default(),
            parcels: transfers.parcels,
        }
    }

    /// Reads records with those that they link to, in one transaction, oldest first.
    pub(super) async fn read_nested(
        &self,
        model: &str,
        domain: &Value,
        fields: &Value,
        limit: Option<usize>,
    ) -> Result<(Vec<Json>, Option<Timestamp>), Failure> {
        let query = json!({"domain": domain, "specification": fields, "order": "id", "limit": limit, "count_limit": limit});
        let (response, erp_time) = self.read_dated(model, "web_search_read", &query).await?;
        match response.get("records").and_then(Json::as_array) {
            Some(rows) if limit.is_none_or(|limit| rows.len() <= limit) => {
                Ok((rows.to_vec(), erp_time))
            }
            _ => Err(Failure::NotDelivered(format!(
                "the ERP's response is not a list of {model}"
            ))),
        }
    }

    /// The fields to fetch of a delivery. The carrier exists only if delivery methods are enabled.
    async fn parcel_fields(&self) -> Result<Value, Failure> {
        let place = json!({"fields": {"usage": {}}});
        let mut fields = json!({"name": {}, "state": {}, "note": {}, "date_done": {}, "location_id": place, "location_dest_id": place});
        let query = json!({"allfields": ["carrier_id"], "attributes": ["type"]});
        if self
            .read_dated("stock.picking", "fields_get", &query)
            .await?
            .0
            .get("carrier_id")
            .is_some()
        {
            fields["carrier_id"] = json!({"fields": {"name": {}}});
            (
                fields["carrier_tracking_ref"],
                fields["carrier_tracking_url"],
            ) = (json!({}), json!({}));
        }
        Ok(fields)
    }

    async fn read_dated(
        &self,
        model: &str,
        method: &str,
        query: &Value,
    ) -> Result<(Json, Option<Timestamp>), Failure> {
        match self.api.call_dated(model, method, query).await? {
            (Reply::Done(response), erp_time) => Ok((response, erp_time)),
            (Reply::Rejected(message), _) => Err(Failure::Misconfigured(format!(
                "could not read {model} from the ERP: {message}"
            ))),
        }
    }
}
