//! Pairs the sale's lines with the order's, and decides their quantities.
//!
//! Credited goods that the customer does not have are *taken off* their line. That alone would also
//! take them off the invoice, and with the credit note they would be credited twice. So the credit
//! note's row is linked to the line. Odoo counts it as a negative invoiced quantity, and the
//! documents add up whenever they are made, and under either invoicing policy.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::MessageType;
use connector::erp::text::attributes;
use model::ledger::{Goods, RefundEntry};
use model::order::{LineKind, Order, OrderLine};
use model::refund::RefundedLine;
use rust_decimal::Decimal;

use super::Goal;
use super::books::{Kind, SaleDocuments, Status};
use super::snapshot::{Origin, Sale, SaleLine, Stock};
use crate::Session;
use crate::bundle::{Role, Roles};
use crate::catalogue::{self, Catalogue, Product, Units};
use crate::options::Options;
use crate::sale::{Mapping, has_name};

/// A line of the sale with what the ledger says of it. Quantities are in Odoo's unit.
pub(super) struct Position<'a> {
    pub(super) sold: &'a SaleLine,
    /// `None` if the order does not have it, or no longer.
    pub(super) line: Option<&'a OrderLine>,
    /// Whether this message may change it.
    pub(super) is_followed: bool,
    /// Whether an amendment leaves it alone, because staff have lowered it.
    pub(super) is_struck: bool,
    pub(super) ordered: Decimal,
    goal: &'a Goal<'a>,
    books: &'a SaleDocuments,
}

impl Position<'_> {
    fn qty_in<'i>(&self, items: impl IntoIterator<Item = &'i RefundedLine>) -> Decimal {
        let Some(line) = self.line.filter(|line| line.kind == LineKind::Product) else {
            return Decimal::ZERO;
        };
        let own = items
            .into_iter()
            .filter(|item| line.line_id.as_ref() == Some(&item.line_id));
        self.converted(line, own.map(|item| item.qty).sum())
    }

    fn converted(&self, line: &OrderLine, qty: Decimal) -> Decimal {
        (qty * self.ordered / line.qty).round_dp(6)
    }

    /// The quantity that a refund's credit note links to this line, or could once it is made. Goods
    /// that are refunded for nothing get no row, and what was booked by hand is not linked.
    pub(super) fn linkable(&self, entry: &RefundEntry) -> Decimal {
        // Free goods cannot be credited twice.
        if self.sold.price.unit.is_zero() {
            return self.qty_in(&entry.split.items);
        }
        let qty = self.qty_in(
            entry
                .split
                .items
                .iter()
                .filter(|item| item.amount != Some(Decimal::ZERO)),
        );
        match self.books.note_of(entry) {
            Some(note) => {
                qty.min(note.qty_of(self.sold.id) + self.books.credited_by_staff(self.sold.id))
            }
            None if entry.id.is_some() => qty,
            None => Decimal::ZERO,
        }
    }

    pub(super) fn taken_off(&self) -> Decimal {
        let linkable: Decimal = self
            .goal
            .ledger
            .refunds()
            .iter()
            .map(|entry| self.linkable(entry))
            .sum();
        linkable
            .min(self.ordered - self.sold.kept())
            .max(Decimal::ZERO)
    }

    /// The quantity that the line is to have, and that Odoo invoices by.
    pub(super) fn quantity(&self) -> Decimal {
        let wanted = (self.ordered - self.taken_off()).max(self.sold.kept());
        if self.is_half_written() {
            wanted
        } else if !self.is_followed {
            self.sold.qty
        } else if self.goal.is(MessageType::RefundCreated) {
            wanted.min(self.sold.qty)
        } else {
            wanted
        }
    }

    /// Whether an earlier attempt has ended after the first of its two
    /// [writes](Session::write_quantities), and left the line with the quantity to deliver.
    fn is_half_written(&self) -> bool {
        let is_retry = self.goal.delivery.number > 1;
        if !is_retry {
            return false;
        }

        let Some(stock) = self.sold.stock else {
            return false;
        };
        let open = self.goods(stock, self.ordered).open();
        self.line.is_some()
            && self.sold.qty == stock.kept + (open - stock.returning).max(Decimal::ZERO)
    }

    fn goods(&self, stock: Stock, ordered: Decimal) -> Goods {
        let credited_returns =
            |line| self.converted(line, self.goal.ledger.goods_of(line).credited_returns);
        Goods {
            ordered,
            credited: self.qty_in(
                self.goal
                    .ledger
                    .refunds()
                    .iter()
                    .flat_map(|entry| &entry.split.items),
            ),
            credited_returns: self.line.map(credited_returns).unwrap_or_default(),
            shipped: stock.shipped,
            returned: stock.shipped - stock.kept + stock.returning,
        }
    }

    /// Whether the line has less than refunds explain, and the amendment does not change its quantity.
    fn is_struck_by_staff(&self) -> bool {
        let Some((line, previous)) = self.line.zip(self.goal.previous.as_ref()) else {
            return false;
        };
        let is_unchanged = |old: &OrderLine| {
            old.line_id == line.line_id && old.name == line.name && old.qty == line.qty
        };
        // The credit note of a deleted refund explains it until that is withdrawn.
        let notes = self.books.0.iter().filter(|note| {
            matches!(note.kind, Kind::Refund(_)) && note.status != Status::Cancelled
        });
        let linked: Decimal = notes.map(|note| note.qty_of(self.sold.id)).sum();
        previous.items.iter().any(is_unchanged)
            && self.sold.qty < self.ordered - linked.max(self.taken_off())
    }

    /// The quantity that the open deliveries are to hold. What staff have decided not to ship stays
    /// off them, unless the sale `resumes` after a stop or a cancellation.
    pub(super) fn open(&self, resumes: bool) -> Decimal {
        let Some(stock) = self.sold.stock else {
            return Decimal::ZERO;
        };
        let quantity = self.quantity();
        let goods = self.goods(stock, self.ordered.max(quantity + self.taken_off()));
        let given_up = if stock.is_closed && !resumes {
            self.sold.qty - stock.shipped
        } else {
            Decimal::ZERO
        };
        (goods.open().min(quantity - goods.kept()) - given_up.max(Decimal::ZERO)).max(Decimal::ZERO)
    }

    /// What Odoo will invoice for a quantity of the line, including tax.
    pub(super) fn value(&self, qty: Decimal) -> Decimal {
        let ordered = |line: &OrderLine| {
            self.goal
                .order
                .price_of(line, (qty * line.qty).checked_div(self.ordered)?)
        };
        // A removed line has no total any more, so take the tax from one of its documents.
        let as_booked = || {
            let row = self
                .books
                .counted()
                .flat_map(|document| document.rows_of(self.sold.id))
                .next()?;
            Some(
                row.total.checked_div(row.qty * row.price.discounted())?
                    * self.sold.price.discounted()
                    * qty,
            )
        };
        self.line
            .and_then(ordered)
            .or_else(as_booked)
            .unwrap_or_default()
    }
}

/// The master data to map an order, in which each line keeps the product that it was sold with.
pub(super) struct MasterData {
    products: HashMap<String, Vec<Product>>,
    roles: Roles,
    units: Units,
    catalogue: Catalogue,
}

impl MasterData {
    pub(super) fn mapping<'a>(&'a self, order: &'a Order, options: &'a Options) -> Mapping<'a> {
        Mapping {
            order,
            products: &self.products,
            roles: &self.roles,
            units: &self.units,
            catalogue: &self.catalogue,
            options,
        }
    }
}

/// Whether a variant has an option that the text of its sale line lacks. A variation for any size
/// has one name for all sizes.
fn has_other_choice(line: &OrderLine, sold_text: &str) -> bool {
    let is_sold = |option: &str| sold_text.lines().any(|sold| sold.trim() == option.trim());
    line.variant_id.is_some()
        && attributes(line).is_some_and(|options| !options.lines().all(is_sold))
}

impl Session<'_> {
    /// The sale's line for each of the order's. Those without an external id are matched by product
    /// code and occurrence, or by name if the code has changed.
    pub(super) fn pair<'s>(&self, order: &Order, sale: &'s Sale) -> Vec<Option<&'s SaleLine>> {
        let mut unnamed: Vec<&SaleLine> = sale
            .lines
            .iter()
            .filter(|sold| sold.origin == Origin::Unknown)
            .collect();
        let codes: Vec<&str> = order
            .items
            .iter()
            .filter_map(|line| self.options.sales.skus.code_of(line))
            .collect();
        let sold = |line: &OrderLine| {
            let origin = line.line_id.clone().map(Origin::Line);
            sale.lines
                .iter()
                .find(|sold| Some(&sold.origin) == origin.as_ref())
                .or_else(|| {
                    let code = self.options.sales.skus.code_of(line);
                    let by_code = unnamed
                        .iter()
                        .position(|sold| code.is_some_and(|code| sold.has_code(code)));
                    let is_ordered = |sold: &SaleLine| codes.iter().any(|code| sold.has_code(code));
                    let name = line.name.as_deref().or(line.sku.as_deref());
                    let is_same = |title: &str| {
                        name.is_some_and(|name| has_name(title, name) && has_name(name, title))
                    };
                    let by_name = || {
                        unnamed
                            .iter()
                            .position(|sold| is_same(sold.title()) && !is_ordered(sold))
                    };
                    by_code.or_else(by_name).map(|place| unnamed.remove(place))
                })
        };
        order.items.iter().map(sold).collect()
    }

    /// Whether a line now sells something else. Another code alone is a renamed product.
    pub(super) fn is_other_product(&self, line: &OrderLine, sold: &SaleLine) -> bool {
        let has_other_code = self
            .options
            .sales
            .skus
            .code_of(line)
            .is_some_and(|code| !sold.has_code(code));
        let has_other_name = line
            .name
            .as_ref()
            .or(line.sku.as_ref())
            .is_some_and(|name| !has_name(&sold.text, name));
        line.kind == LineKind::Product
            && has_other_code
            && (has_other_name || has_other_choice(line, &sold.text))
    }

    /// `order` is the goal's, or a credit note for it.
    pub(super) async fn master_data(
        &self,
        goal: &Goal<'_>,
        sale: &Sale,
        order: &Order,
    ) -> Result<MasterData, Failure> {
        let mut products = catalogue::products(&self.api, order, self.options).await?;
        let mut roles = self.bundle_roles(order, &products).await?;
        let pairs: Vec<_> = goal
            .order
            .items
            .iter()
            .zip(self.pair(&goal.order, sale))
            .collect();
        for &(line, sold) in &pairs {
            let Some(sold) = sold else { continue };
            let code = self.options.sales.skus.code_of(line).map(str::to_owned);
            let line_id = line.line_id.clone().unwrap_or_default();
            if self.is_bundle_service(sold) {
                roles.insert(line_id, Role::Covered);
                // A refund of money alone takes the line's code, and not its id.
                let unknown = code.filter(|code| !products.contains_key(code));
                products.extend(unknown.map(|code| (code, vec![sold.product.clone()])));
            } else {
                // A line that was sold as goods stays so, but an edit has to fit the kit again.
                let is_unfit = matches!(roles.get(&line_id), Some(Role::Unfit(_)));
                if !is_unfit || self.covered_parts(line, &pairs).is_empty() {
                    roles.remove(&line_id);
                }
                products.extend(code.map(|code| (code, vec![sold.product.clone()])));
            }
        }
        let units = Units::fetch(&self.api, order, &products, self.options).await?;
        Ok(MasterData {
            products,
            roles,
            units,
            catalogue: Catalogue::fetch(&self.api).await?,
        })
    }

    /// A position for each line of the sale.
    pub(super) async fn positions<'a>(
        &self,
        goal: &'a Goal<'a>,
        sale: &'a Sale,
    ) -> Result<Vec<Position<'a>>, Failure> {
        let products = sale
            .lines
            .iter()
            .map(|sold| (sold.id.to_string(), vec![sold.product.clone()]))
            .collect();
        let units = Units::fetch(&self.api, &goal.order, &products, self.options).await?;
        let paired = self.pair(&goal.order, sale);
        let paired_before = goal
            .previous
            .as_ref()
            .map(|previous| self.pair(previous, sale))
            .unwrap_or_default();
        let position = |sold: &'a SaleLine| {
            let is_it = |other: &Option<&SaleLine>| other.is_some_and(|other| other.id == sold.id);
            let line = paired
                .iter()
                .position(is_it)
                .map(|place| &goal.order.items[place]);
            let ordered = match line {
                Some(line) => units.quantity(line.qty, &line.unit, &sold.product).ok(),
                None if matches!(sold.origin, Origin::Line(_))
                    || paired_before.iter().any(is_it) =>
                {
                    Some(Decimal::ZERO)
                }
                None => None,
            };
            let books = &sale.books;
            let position = Position {
                sold,
                line,
                is_followed: false,
                is_struck: false,
                ordered: ordered.unwrap_or(sold.qty),
                goal,
                books,
            };
            let named = position.qty_in(
                goal.delivery
                    .content
                    .refund
                    .iter()
                    .flat_map(|refund| &refund.items),
            );
            let is_struck = position.is_struck_by_staff() && !position.is_half_written();
            let is_meant = goal.covers_all_lines() || !named.is_zero();
            Position {
                is_followed: ordered.is_some() && is_meant && !is_struck,
                is_struck,
                ..position
            }
        };
        Ok(sale.lines.iter().map(position).collect())
    }
}

#[cfg(test)]
mod tests {
    use model::body::Body;
    use model::json;
    use model::order::Order;

    #[test]
    fn another_size_under_the_same_name_is_another_choice() {
        let order = br#"{"externalOrderId":"1","customerId":"7","currency":"EUR","items":[
            {"sku":"TEE","variantId":"web#22","qty":1,"attributes":[{"name":"Size","value":"4"}]}]}"#;
        let order =
            Order::parse(&json::parse(order).expect("it is JSON")).expect("the order is valid");
        assert!(super::has_other_choice(&order.items[0], "Tee\nSize: 42"));
        assert!(!super::has_other_choice(&order.items[0], "Tee\nSize: 4"));
    }
}
