//! Refunds as sales that give back: Tryton makes the credit note of such a sale by itself, as a draft, with its own accounts. The sale
//! names that of the order as its origin. The web shop has each refund once, as it has each order once, and who may sell may do this.

use connector::erp::Outgoing;
use connector::erp::refund::{self, CreditNote};
use connector::{Failure, Receipt};
use model::json::Json;
use model::order::{LineKind, Order, OrderLine, Totals};

use super::advance::next_step;
use super::rest::Said;
use super::sale::{self, Buyer, Mapping};
use super::{SALE, Session, no_id, value};

impl Session<'_> {
    /// The sale of a refund, once it is driven as far as it is wanted.
    pub(super) async fn find_refund(&self, delivery: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let credit = refund::read(delivery)?;
        let sale = self.find(&refund::reference(&credit.refund_id)).await?;
        let Some(sale) = sale else { return Ok(None) };
        let is_done = next_step(&sale, self.options.sales.target)?.is_none();
        Ok(is_done.then(|| Receipt::already_there(sale::name(&sale))))
    }

    pub(super) async fn refund(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let credit = refund::read(delivery)?;
        let (reference, order) = (refund::reference(&credit.refund_id), negative(&credit));
        let before = self.find(&reference).await?.is_some();
        if !before {
            self.give_back(delivery, &reference, &order).await?;
        }
        let name = self.advance(&reference, &order, delivery.number).await?;
        Ok(if before { Receipt::already_there(name) } else { Receipt::created(name) })
    }

    async fn give_back(&self, delivery: &Outgoing, reference: &str, order: &Order) -> Result<(), Failure> {
        let gone = || Failure::Refused("the ERP has no sale of this order any more".to_owned());
        let origin = self.find(&delivery.reference).await?.ok_or_else(gone)?;
        let origin = value::id(&origin, &["id"]).ok_or_else(no_id)?;
        let fields = ["party", "invoice_address", "shipment_address"];
        let sold = self.rest.record(SALE, origin, &fields).await?.ok_or_else(super::not_shown)?;
        let linked = |field| value::id(&sold, &[field]).or_else(|| value::id(&sold, &[field, "id"]));
        let [party, invoice_address, shipment_address] = fields.map(linked);
        let buyer = Buyer {
            party: party.ok_or_else(no_id)?,
            invoice_address: invoice_address.ok_or_else(no_id)?,
            shipment_address: shipment_address.or(invoice_address).ok_or_else(no_id)?,
        };
        let catalogue = self.catalogue_for(order).await?;
        let mapping = Mapping { order, catalogue: &catalogue, options: self.options, shop: &self.shop };
        let mut sale = mapping.sale(reference, delivery.document.text("occurredAt"), &buyer)?;
        if let Json::Object(members) = &mut sale {
            members.push(("origin".into(), Json::from(format!("{SALE},{origin}"))));
        }
        match self.rest.create(SALE, &sale, &["web_id"]).await? {
            Said::Done(_) => Ok(()),
            // It may be refused because it is there: an earlier request has been faster.
            Said::Refused(text) => match self.find(reference).await? {
                Some(_) => Ok(()),
                None => Err(Failure::Refused(text)),
            },
            Said::Missing => Err(Failure::Unreachable("the ERP has no sales at this address".to_owned())),
        }
    }
}

/// What is given back, as a sale has it: with amounts below zero, and without products, which would come back into the stock.
fn negative(credit: &CreditNote) -> Order {
    let line = |line: &OrderLine| OrderLine {
        kind: LineKind::Product,
        sku: None,
        total: line.total.map(|total| -total),
        ..line.clone()
    };
    Order {
        items: credit.order.items.iter().map(line).collect(),
        totals: Some(Totals { gross: Some(-credit.refund.amount), net: None, tax: None, rounding: None }),
        ..credit.order.clone()
    }
}
