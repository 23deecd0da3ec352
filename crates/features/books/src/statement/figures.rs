//! What one order adds to each figure of a month. No I/O.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use chrono::NaiveDate;
use model::money::Currency;
use rust_decimal::Decimal;

use super::bridge::{self, Check, Explained, Gap, Item, Source};
use super::erp_side::{Compared, ErpEntry};
use super::shop_side::{ShopEntry, Unknown};
use super::{Kind, Month, OrderSides};

#[cfg(test)]
mod tests;

model::token_enum! {
    /// A line of the bridge. The lines before [`Line::Erp`] add up to it.
    #[derive(PartialOrd, Ord)]
    pub enum Line {
        /// The shop's entries of the month.
        Shop = "Shop",
        /// The ERP has yet to post it.
        NotPostedYet = "NotPostedYet",
        /// The ERP has posted it, or its correction, in another month.
        PostedInOtherMonth = "PostedInOtherMonth",
        /// The ERP has posted it in this month, and it belongs to another.
        FromOtherMonth = "FromOtherMonth",
        /// The ERP has posted a credit where the shop has lowered its turnover, or the reverse.
        Reclassified = "Reclassified",
        /// The shop has two amounts that cancel out, and the ERP never posts either. For example,
        /// an order that is refunded before its invoice gets no invoice and no credit note.
        SetOff = "SetOff",
        /// The two sides have rounded differently, within the tolerance of the order's check.
        Rounding = "Rounding",
        /// Nothing explains it.
        Difference = "Difference",
        /// The two sides haven't been compared as they are now.
        NotChecked = "NotChecked",
        /// The ERP's entries of the month.
        Erp = "Erp",
    }
}

/// What the figures leave out of an order, or count in an unusual way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caveat {
    /// The shop doesn't state this.
    Shop(Unknown),
    /// The ERP doesn't report the tax of a posted document.
    ErpTax,
    /// The order is [undated](OrderSides::is_undated).
    Undated,
}

/// The tax rate of some of the shop's turnover or credits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rate {
    /// No rate applies, as for a redeemed gift card.
    None,
    /// The rate in percent.
    Percent(Decimal),
    /// The shop doesn't state the rate, or the tax either.
    Unknown(Unknown),
}

/// A sum of the statement, within one currency.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Figure {
    /// A line of the bridge. Turnover and credits include their tax.
    Bridge(Kind, Line),
    /// The orders to which this applies. The amount counts them.
    Caveat(Caveat),
    /// The shop's turnover or credits, with their tax.
    ShopRate {
        /// Turnover or credits.
        kind: Kind,
        /// The country whose tax the shop has charged.
        country: Option<String>,
        /// The rate, as far as it's known.
        rate: Rate,
    },
    /// The shop's payments by one method, or the money that has gone back.
    ShopMethod {
        /// Whether this is the money that has gone back.
        is_outgoing: bool,
        /// The shop's name for the method.
        method: Option<String>,
    },
    /// The tax that the ERP has posted at a rate, in percent.
    ErpRate(Kind, Decimal),
    /// The revenue that the ERP has posted, without tax.
    ErpAccount {
        /// Turnover or credits.
        kind: Kind,
        /// The number and the name of the account.
        account: String,
        /// The name of the tax.
        tax: String,
    },
}

impl Figure {
    /// Whether it's on this line of the bridge.
    #[must_use]
    pub fn is_on(&self, line: Line) -> bool {
        matches!(self, Figure::Bridge(_, own) if *own == line)
    }

    /// Whether it's something that nothing explains.
    #[must_use]
    pub fn is_difference(&self) -> bool {
        self.is_on(Line::Difference)
    }
}

/// The value of a figure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    /// The figure itself.
    pub amount: Decimal,
    /// The tax in it. Only [`Figure::ShopRate`] has one.
    pub tax: Decimal,
    /// The amount on which that tax is charged.
    pub net: Decimal,
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Amounts) {
        self.amount += other.amount;
        self.tax += other.tax;
        self.net += other.net;
    }
}

/// The figures to which an order contributes in a month.
#[must_use]
pub fn of_order(order: &OrderSides, month: Month) -> BTreeMap<Figure, Amounts> {
    let mut figures = Figures {
        order,
        month,
        only_day: order
            .is_undated()
            .then(|| month.day_of(order.shop.ordered_at)),
        sums: BTreeMap::new(),
    };
    figures.add_shop_entries();
    figures.add_erp_entries();

    let erp = order.erp.as_ref();
    let net_sale = erp.and_then(|erp| erp.net_sale.as_ref());
    let net_paid = erp.and_then(|erp| erp.net_paid.as_ref());
    let documents = figures.explain(&[Kind::Turnover, Kind::Credits], net_sale);
    figures.add_lines(&documents);
    figures.add_lines(&figures.explain(&[Kind::Payments], net_paid));
    figures.sums.retain(|_, sum| *sum != Amounts::default());

    figures.add_difference_in_rates(&documents);
    figures.add_caveats();
    figures.sums
}

/// What an amount adds to the total after credits, or to the net amount paid.
fn signed(kind: Kind, amount: Decimal) -> Decimal {
    if kind == Kind::Credits {
        -amount
    } else {
        amount
    }
}

struct Figures<'a> {
    order: &'a OrderSides,
    month: Month,
    /// The day on which all entries count, if the order is undated.
    only_day: Option<NaiveDate>,
    sums: BTreeMap<Figure, Amounts>,
}

impl Figures<'_> {
    fn add(&mut self, figure: Figure, amount: Decimal) {
        if !amount.is_zero() {
            self.sums.entry(figure).or_default().amount += amount;
        }
    }

    fn day_in_shop(&self, entry: &ShopEntry) -> NaiveDate {
        self.only_day.unwrap_or_else(|| self.month.day_of(entry.at))
    }

    fn day_in_erp(&self, entry: &ErpEntry) -> NaiveDate {
        self.only_day.or(entry.day).unwrap_or_default()
    }

    /// Whether both sides state the tax of every entry. Otherwise no tax can be paired.
    fn is_tax_known(&self) -> bool {
        let mut in_shop = self.order.shop.entries.iter();
        in_shop.all(|entry| matches!(entry.unknown, None | Some(Unknown::Rates)))
            && self.order.erp.as_ref().is_none_or(|erp| !erp.lacks_tax)
    }

    fn add_shop_entries(&mut self) {
        let shop = &self.order.shop;
        let is_tax_known = self.is_tax_known();

        for entry in &shop.entries {
            if !self.month.has_day(self.day_in_shop(entry)) {
                continue;
            }
            let ShopEntry { kind, amount, .. } = *entry;
            let tax = signed(kind, entry.tax());
            self.add(Figure::Bridge(kind, Line::Shop), amount);
            self.add(Figure::Bridge(Kind::Tax, Line::Shop), tax);
            if !is_tax_known {
                self.add(Figure::Bridge(Kind::Tax, Line::NotChecked), -tax);
            }

            if kind == Kind::Payments {
                let figure = Figure::ShopMethod {
                    is_outgoing: amount < Decimal::ZERO,
                    method: entry.method.clone(),
                };
                self.add(figure, amount);
            }
            if entry.unknown == Some(Unknown::Total) {
                self.add(Figure::Caveat(Caveat::Shop(Unknown::Total)), Decimal::ONE);
            }
            for part in &entry.parts {
                let stated = part.rate.map_or(Rate::None, Rate::Percent);
                let figure = Figure::ShopRate {
                    kind,
                    country: shop.country.clone(),
                    rate: entry.unknown.map_or(stated, Rate::Unknown),
                };
                *self.sums.entry(figure).or_default() += Amounts {
                    amount: part.amount,
                    tax: part.tax,
                    net: part.net,
                };
            }
        }
    }

    fn add_erp_entries(&mut self) {
        let order = self.order;
        let is_tax_known = self.is_tax_known();

        for entry in order.erp_entries() {
            if !self.month.has_day(self.day_in_erp(entry)) {
                continue;
            }
            let kind = entry.kind;
            let tax = signed(kind, entry.tax());
            self.add(Figure::Bridge(kind, Line::Erp), entry.amount);
            self.add(Figure::Bridge(Kind::Tax, Line::Erp), tax);
            if !is_tax_known {
                self.add(Figure::Bridge(Kind::Tax, Line::NotChecked), tax);
            }

            for tax in &entry.taxes {
                self.add(Figure::ErpRate(kind, tax.rate), tax.tax);
            }
            for revenue in &entry.revenue {
                let (account, tax) = (revenue.account.clone(), revenue.tax.clone());
                self.add(Figure::ErpAccount { kind, account, tax }, revenue.net);
            }
        }
    }

    /// Explains the entries of the kinds that make up one `compared` sum, in all months.
    fn explain(&self, kinds: &[Kind], compared: Option<&Compared>) -> Vec<Explained> {
        let OrderSides { shop, erp, .. } = self.order;
        let is_tax_known = self.is_tax_known();
        let gap = |kind, amount, tax| Gap {
            amount: signed(kind, amount),
            tax: if is_tax_known {
                signed(kind, tax)
            } else {
                Decimal::ZERO
            },
        };

        let mut items = Vec::new();
        let mut in_shop = Decimal::ZERO;
        for entry in shop.entries.iter().filter(|one| kinds.contains(&one.kind)) {
            let gap = gap(entry.kind, entry.amount, entry.tax());
            in_shop += gap.amount;
            items.push(Item::new(
                Source::Shop,
                entry.kind,
                self.day_in_shop(entry),
                -gap,
            ));
        }
        for entry in self
            .order
            .erp_entries()
            .filter(|one| kinds.contains(&one.kind))
        {
            let gap = gap(entry.kind, entry.amount, entry.tax());
            items.push(Item::new(
                Source::Posted,
                entry.kind,
                self.day_in_erp(entry),
                gap,
            ));
        }

        // A check says nothing about an order that has changed since.
        let compared = compared.filter(|compared| compared.shop == in_shop);
        for &amount in compared.iter().flat_map(|compared| &compared.unposted) {
            let is_credit = amount < Decimal::ZERO && kinds.contains(&Kind::Credits);
            let kind = if is_credit { Kind::Credits } else { kinds[0] };
            let gap = Gap {
                amount,
                tax: Decimal::ZERO,
            };
            items.push(Item::new(Source::Unposted, kind, NaiveDate::MAX, gap));
        }

        let check = compared.map(|compared| Check {
            tolerance: Gap {
                amount: compared.tolerance,
                tax: compared.tolerance + shop.tax_tolerance,
            },
            tax_differs: erp.as_ref().is_some_and(|erp| erp.tax_difference.is_some()),
        });
        let minor_digits = Currency::from_code(&shop.currency).map_or(2, Currency::minor_digits);
        bridge::explain(items, check, minor_digits)
    }

    fn add_lines(&mut self, explained: &[Explained]) {
        for &Explained {
            kind,
            day,
            line,
            gap,
        } in explained
        {
            if self.month.has_day(day) {
                self.add(Figure::Bridge(kind, line), signed(kind, gap.amount));
                self.add(Figure::Bridge(Kind::Tax, line), gap.tax);
            }
        }
    }

    /// Taxes can differ by rate and still add up. Such a difference is listed at zero.
    fn add_difference_in_rates(&mut self, documents: &[Explained]) {
        let differs = self
            .order
            .erp
            .as_ref()
            .is_some_and(|erp| erp.tax_difference.is_some());
        let has_amount = |one: &Explained| one.line == Line::Difference && !one.gap.tax.is_zero();

        if differs && !documents.iter().any(has_amount) && self.has_documents() {
            let figure = Figure::Bridge(Kind::Tax, Line::Difference);
            self.sums.entry(figure).or_default();
        }
    }

    fn has_documents(&self) -> bool {
        let mut figures = self.sums.keys();
        figures.any(|figure| matches!(figure, Figure::Bridge(kind, _) if *kind != Kind::Payments))
    }

    fn add_caveats(&mut self) {
        let OrderSides { shop, erp, .. } = self.order;

        let mut caveats = Vec::new();
        if self.only_day.is_some() && !self.sums.is_empty() {
            caveats.push(Caveat::Undated);
        }
        if self.has_documents() {
            let unknown = shop.entries.iter().filter_map(|entry| entry.unknown);
            caveats.extend(
                unknown
                    .filter(|one| *one != Unknown::Total)
                    .map(Caveat::Shop),
            );
            if erp.as_ref().is_some_and(|erp| erp.lacks_tax) {
                caveats.push(Caveat::ErpTax);
            }
        }

        for caveat in caveats {
            self.sums.entry(Figure::Caveat(caveat)).or_default().amount = Decimal::ONE;
        }
    }
}
