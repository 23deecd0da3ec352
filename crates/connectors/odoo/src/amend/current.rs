//! A sale as Odoo has it now, with its lines, delivery orders and documents.

use connector::Failure;
use ledger::Stop;
use model::json::Json;

use super::delivery_order::{self, DeliveryOrder};
use super::documents::Documents;
use super::goal::Goal;
use super::sold_line::{self, SoldLine};
use crate::failure::gone;
use crate::record::{DOCUMENT, SALE, is_draft, state};
use crate::session::Session;
use crate::warning::Warning;
use crate::{lookup, read, rights, totals};

/// The fields of a sale that its credit notes and a change of its customer need.
const CUSTOMER_FIELDS: &[&str] = &[
    "partner_id",
    "partner_invoice_id",
    "pricelist_id",
    "fiscal_position_id",
];

/// The sale that a message changes. A step that writes to Odoo refreshes it for the next step.
pub(super) struct CurrentSale {
    pub(super) id: i64,
    pub(super) record: Json,
    pub(super) lines: Vec<SoldLine>,
    pub(super) delivery_orders: Vec<DeliveryOrder>,
    pub(super) documents: Documents,
}

impl CurrentSale {
    /// Reads the sale of the goal's order.
    pub(super) async fn read(
        session: &Session<'_>,
        goal: &Goal<'_>,
    ) -> Result<CurrentSale, Failure> {
        // A refund must not change the goods if its credit note cannot follow.
        if goal.credited_refund().is_some() {
            check_may_credit(session).await?;
        }

        let reference = &goal.message.reference;
        let id = lookup::sale_id(session, reference)
            .await?
            .ok_or_else(gone)?;
        let mut sale = CurrentSale::read_without_documents(session, id, reference).await?;
        sale.refresh_documents(session, goal).await?;
        Ok(sale)
    }

    async fn read_without_documents(
        session: &Session<'_>,
        id: i64,
        reference: &str,
    ) -> Result<CurrentSale, Failure> {
        let mut fields = [
            totals::SALE_FIELDS,
            CUSTOMER_FIELDS,
            read::FIELDS_FOR_DOCUMENTS,
        ]
        .concat();
        fields.sort_unstable();
        fields.dedup();

        let record = session
            .api
            .read(SALE, id, &fields)
            .await?
            .ok_or_else(gone)?;
        let lines = sold_line::read_all(session, id, reference).await?;
        let delivery_orders = delivery_order::read_all(session, id).await?;

        Ok(CurrentSale {
            id,
            record,
            lines,
            delivery_orders,
            documents: Documents::default(),
        })
    }

    /// Reads the sale again after a change, except for its documents.
    pub(super) async fn refresh(
        &mut self,
        session: &Session<'_>,
        goal: &Goal<'_>,
    ) -> Result<(), Failure> {
        let reference = &goal.message.reference;
        let fresh = CurrentSale::read_without_documents(session, self.id, reference).await?;

        self.record = fresh.record;
        self.lines = fresh.lines;
        self.delivery_orders = fresh.delivery_orders;
        Ok(())
    }

    pub(super) async fn refresh_delivery_orders(
        &mut self,
        session: &Session<'_>,
    ) -> Result<(), Failure> {
        self.delivery_orders = delivery_order::read_all(session, self.id).await?;
        Ok(())
    }

    pub(super) async fn refresh_documents(
        &mut self,
        session: &Session<'_>,
        goal: &Goal<'_>,
    ) -> Result<(), Failure> {
        let documents = read::documents(session, &self.record).await?;
        self.documents = Documents::judge(documents, goal);
        Ok(())
    }

    /// Odoo's number of the sale, such as `S00042`.
    pub(super) fn number(&self) -> &str {
        self.record.text("name").unwrap_or_default()
    }

    pub(super) fn is_quotation(&self) -> bool {
        is_draft(&self.record)
    }

    pub(super) fn is_confirmed(&self) -> bool {
        state(&self.record) == "sale"
    }

    pub(super) fn is_cancelled(&self) -> bool {
        state(&self.record) == "cancel"
    }

    /// Whether the sale is not going to be invoiced: it is cancelled, or it is a quotation whose
    /// order is fully refunded.
    pub(super) fn is_void(&self, goal: &Goal<'_>) -> bool {
        let is_fully_refunded = goal.ledger.stop() == Some(Stop::Refunded);
        self.is_cancelled() || (!self.is_confirmed() && is_fully_refunded)
    }

    pub(super) fn open_delivery_orders(&self) -> Vec<&DeliveryOrder> {
        let all = self.delivery_orders.iter();
        all.filter(|one| one.is_open()).collect()
    }

    pub(super) fn has_open_delivery_order(&self) -> bool {
        self.delivery_orders.iter().any(DeliveryOrder::is_open)
    }

    pub(super) fn has_done_delivery_order(&self) -> bool {
        self.delivery_orders.iter().any(DeliveryOrder::is_done)
    }

    /// Whether we have stopped a delivery order, and have not released its goods since.
    pub(super) fn is_stopped(&self) -> bool {
        self.delivery_orders
            .iter()
            .any(|one| Warning::Stopped.is_on(&one.record))
    }
}

/// Verifies that the API user may write credit notes.
pub(super) async fn check_may_credit(session: &Session<'_>) -> Result<(), Failure> {
    rights::check_accounting_right(session, DOCUMENT, "credit notes").await
}
