//! The monthly statement: the shop's turnover, credits, payments and tax beside what the ERP has posted.
//!
//! Each order has one stored row with two sides. A check stores the [`erp_side`], and a
//! [sweep](refresh) the [`shop_side`]. A statement reads the rows that touch its month, and adds up
//! the [`figures`] of each. It decides no booking.

use std::collections::BTreeMap;

use order_service::db::{Db, DbError, Timestamp};
use order_service::id::{OrderId, TenantId};
use order_service::orders::verdicts::{self, Checking};

mod bridge;
pub mod erp_side;
pub mod figures;
mod month;
pub mod refresh;
pub(crate) mod rows;
pub mod shop_side;

use erp_side::{ErpEntry, ErpSide};
use figures::{Amounts, Caveat, Figure, Line};
pub use month::Month;
use shop_side::ShopSide;

/// The orders that are read at a time.
const BATCH: usize = 1_000;

/// How many orders with a difference a statement keeps for each currency.
const MAX_DIFFERING: usize = 20;

model::token_enum! {
    /// What an entry counts as.
    #[derive(PartialOrd, Ord)]
    pub enum Kind {
        /// An order or an invoice. A credit note that corrects an invoice lowers it.
        Turnover = "turnover",
        /// The credit of a refund, or its credit note.
        Credits = "credits",
        /// Money from the customer. Money that has gone back lowers it.
        Payments = "payments",
        /// The tax on turnover less that on credits. It has a bridge, but no entries of its own.
        Tax = "tax",
    }
}

/// An order with both its sides.
#[derive(Clone, Debug)]
pub struct OrderSides {
    /// Its id.
    pub order_id: OrderId,
    /// The shop's side.
    pub shop: ShopSide,
    /// `None` if no check has stored it.
    pub erp: Option<ErpSide>,
}

impl OrderSides {
    /// Whether the ERP has an entry without a date. All entries then count in the order's month.
    #[must_use]
    pub fn is_undated(&self) -> bool {
        self.erp_entries().any(|entry| entry.day.is_none())
    }

    /// The ERP's entries, in any month.
    pub fn erp_entries(&self) -> impl Iterator<Item = &ErpEntry> {
        self.erp.iter().flat_map(|erp| &erp.entries)
    }
}

/// An order that contributes to a month.
#[derive(Clone, Debug)]
pub struct Contribution {
    /// The order.
    pub order: OrderSides,
    /// What it adds to each figure.
    pub figures: BTreeMap<Figure, Amounts>,
}

/// Some of the orders of a month.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Those that contribute to it.
    pub contributions: Vec<Contribution>,
    /// Those that may, but whose stored data can't be read.
    pub unreadable: Vec<OrderId>,
}

/// Reads the orders of a month in batches, sorted by id. Each is read once, so the sums of what it
/// returns always add up, even while orders change.
#[derive(Debug)]
pub struct MonthReader {
    month: Month,
    opened_at: Timestamp,
    /// Whether the ERP reports its books. Otherwise, stored facts would be about a previous ERP.
    counts_erp: bool,
    /// The orders that are left to read, the next one last.
    remaining: Vec<OrderId>,
}

impl MonthReader {
    /// Finds the orders that may contribute. Call [`refresh::catch_up`] first.
    pub fn open(db: &mut Db, tenant_id: &TenantId, month: Month) -> Result<MonthReader, DbError> {
        let mut remaining = rows::orders_in(db, tenant_id, month.with_margin())?;
        remaining.sort_unstable_by(|one, other| other.cmp(one));

        Ok(MonthReader {
            month,
            opened_at: db.now()?,
            counts_erp: verdicts::checking(db, tenant_id)? != Checking::Unsupported,
            remaining,
        })
    }

    /// When it began to read.
    #[must_use]
    pub fn opened_at(&self) -> Timestamp {
        self.opened_at
    }

    /// Leaves out the orders up to this one.
    pub fn skip_past(&mut self, order_id: &str) {
        self.remaining.retain(|later| later.as_str() > order_id);
    }

    /// Whether every order has been read.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.remaining.is_empty()
    }

    /// The next orders. A batch can be empty although more follow.
    pub fn next_batch(&mut self, db: &mut Db, tenant_id: &TenantId) -> Result<Batch, DbError> {
        let rest = self.remaining.len().saturating_sub(BATCH);
        let order_ids = self.remaining.split_off(rest);

        let mut batch = Batch::default();
        for sides in rows::sides_of(db, tenant_id, &order_ids)? {
            let mut order = match sides {
                Ok(order) => order,
                Err(order_id) => {
                    batch.unreadable.push(order_id);
                    continue;
                }
            };

            if !self.counts_erp {
                order.erp = None;
            }
            order.erp = order
                .erp
                .map(|erp| erp.without_placeholders(self.opened_at));

            let figures = figures::of_order(&order, self.month);
            if !figures.is_empty() {
                batch.contributions.push(Contribution { order, figures });
            }
        }
        Ok(batch)
    }
}

/// The sums of a month.
#[derive(Clone, Debug, Default)]
pub struct Statement {
    /// The sums of each currency.
    pub currencies: BTreeMap<String, Sums>,
    /// The orders that are left out, because their stored data can't be read.
    pub unreadable: Vec<OrderId>,
    /// Whether the ERP's side lacks orders of the months before, which it may have posted in this one.
    pub lacks_earlier_orders: bool,
    /// When the oldest order was placed of which something isn't checked.
    pub unchecked_since: Option<Timestamp>,
}

/// The sums of a month in one currency.
#[derive(Clone, Debug, Default)]
pub struct Sums {
    /// Each figure to which an order contributes, even if the orders cancel out.
    pub figures: BTreeMap<Figure, Amounts>,
    /// How many orders have a difference.
    pub differing_orders: usize,
    /// The first of them.
    pub differing: Vec<Contribution>,
}

impl Statement {
    /// The statement before any order of `reader` is [added](Statement::add).
    pub fn begin(
        db: &mut Db,
        tenant_id: &TenantId,
        reader: &MonthReader,
    ) -> Result<Statement, DbError> {
        let mut unchecked_since = None;
        if reader.counts_erp {
            let period = reader.month.quarter_before();
            unchecked_since = rows::first_without_erp_side(db, tenant_id, period)?;
        }

        Ok(Statement {
            lacks_earlier_orders: unchecked_since.is_some(),
            unchecked_since,
            ..Statement::default()
        })
    }

    /// Adds up a month. Call [`refresh::catch_up`] first.
    pub fn compute(db: &mut Db, tenant_id: &TenantId, month: Month) -> Result<Statement, DbError> {
        let mut reader = MonthReader::open(db, tenant_id, month)?;
        let mut statement = Statement::begin(db, tenant_id, &reader)?;

        while !reader.is_done() {
            statement.add(reader.next_batch(db, tenant_id)?);
        }
        Ok(statement)
    }

    /// Counts the orders of a batch.
    pub fn add(&mut self, batch: Batch) {
        self.unreadable.extend(batch.unreadable);
        for contribution in batch.contributions {
            self.add_order(contribution);
        }
    }

    /// Whether these sums of the statement are known to cover every order, on both sides.
    #[must_use]
    pub fn is_complete(&self, sums: &Sums) -> bool {
        let is_left_out = |figure: &Figure| match figure {
            Figure::Caveat(caveat) => *caveat != Caveat::Undated,
            _ => figure.is_on(Line::NotChecked),
        };
        !self.lacks_earlier_orders
            && self.unreadable.is_empty()
            && !sums.figures.keys().any(is_left_out)
    }

    fn add_order(&mut self, contribution: Contribution) {
        let Contribution { order, figures } = &contribution;

        if figures.keys().any(|figure| figure.is_on(Line::NotChecked)) {
            let since = self.unchecked_since.get_or_insert(order.shop.ordered_at);
            *since = order.shop.ordered_at.min(*since);
        }

        let sums = self.currencies.entry(order.shop.currency.clone());
        let sums = sums.or_default();
        for (figure, amounts) in figures {
            *sums.figures.entry(figure.clone()).or_default() += *amounts;
        }

        if figures.keys().any(Figure::is_difference) {
            sums.differing_orders += 1;
            if sums.differing.len() < MAX_DIFFERING {
                sums.differing.push(contribution);
            }
        }
    }
}
