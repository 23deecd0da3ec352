//! What the ERP had posted for an order at its last check. Amounts are in the order's currency. No
//! I/O. The names of the fields are stored, so they are frozen.

use std::collections::BTreeMap;

use chrono::NaiveDate;
use ledger::comparison::{Comparison, DifferenceKind, Figure};
use ledger::sale::{Sale, SaleDocument, SaleMoney};
use ledger::tax::TaxByRate;
use ledger::{Books, Document, DocumentKind, TakenBack};
use model::body::{Date, List, SignedDecimal, Text};
use model::order::MAX_LINES;
use model::time::{Timestamp, is_impossible};
use rust_decimal::Decimal;

use super::Kind;

model::body! {
    /// The ERP's side of an order.
    pub struct ErpSide {
        /// Its posted documents and money, each oldest first.
        entries: List<ErpEntry, 0, MAX_LINES>,
        /// Present if the check has compared the total after credits.
        net_sale: Option<Compared>,
        /// Present if it has compared the net amount paid.
        net_paid: Option<Compared>,
        /// The ERP's tax less the shop's, if the tax differs at some rate.
        tax_difference: Option<SignedDecimal<15, 6>>,
        /// Whether a posted document doesn't state its tax.
        lacks_tax: bool,
    }

    /// What a check knew when it compared one sum.
    pub struct Compared {
        /// The shop's sum at that time.
        shop: SignedDecimal<15, 6>,
        /// What the ERP is still going to add to its sum, such as a draft.
        unposted: List<SignedDecimal<15, 6>, 0, MAX_LINES>,
        /// The largest gap that rounding explains.
        tolerance: SignedDecimal<15, 6>,
    }

    /// A posted document, or posted money.
    pub struct ErpEntry {
        /// What it counts as.
        kind: Kind,
        /// Its accounting date, if the ERP says.
        day: Option<Date>,
        /// The number of a document.
        number: Option<Text<1, 255>>,
        /// Its amount, including tax.
        amount: SignedDecimal<15, 6>,
        /// The tax of a document.
        taxes: List<PostedTax, 0, MAX_LINES>,
        /// The revenue of a document.
        revenue: List<AccountRevenue, 0, MAX_LINES>,
    }

    /// A document's tax at one rate.
    pub struct PostedTax {
        /// The rate in percent.
        rate: SignedDecimal<15, 6>,
        /// The tax.
        tax: SignedDecimal<15, 6>,
    }

    /// A document's revenue with one tax on one account.
    pub struct AccountRevenue {
        /// The number and the name of the account.
        account: Text<0, 1000>,
        /// The name of the tax.
        tax: Text<0, 1000>,
        /// The amount without tax.
        net: SignedDecimal<15, 6>,
    }
}

impl ErpSide {
    /// `sale` is `None` if the ERP doesn't show the sales order, and `earlier` is the stored side.
    /// The order's currency has `minor_digits` decimals.
    #[must_use]
    pub fn of(
        sale: Option<&Sale>,
        comparison: &Comparison,
        earlier: Option<&ErpSide>,
        minor_digits: u32,
    ) -> ErpSide {
        // Staff may delete the sales order of an order that sells nothing, and its entries stay in the
        // journal. Any other sales order is lost, as after a restore, and its entries with it.
        let sells_nothing = comparison.shop_net_sale == Some(Decimal::ZERO);
        let is_lost = comparison.has(DifferenceKind::MissingSale) && !sells_nothing;
        let (entries, lacks_tax) = match (sale, earlier) {
            (Some(sale), _) => (
                entries_of(sale, comparison),
                posted_documents(sale).any(|document| document.taxes.is_none()),
            ),
            (None, Some(earlier)) if !is_lost => (earlier.entries.clone(), earlier.lacks_tax),
            (None, _) => (Vec::new(), false),
        };

        let books = comparison.books.as_ref();
        let tolerance = books.map_or(Decimal::ZERO, |books| books.tolerance(minor_digits));
        let compared = |figure, shop: Option<Decimal>, unposted| {
            let compared = Compared {
                shop: shop?,
                unposted,
                tolerance,
            };
            comparison.covers(figure).then_some(compared)
        };

        let mut documents = Vec::new();
        if !is_lost {
            documents = unposted_documents(books, comparison.erp_net_sale.unwrap_or_default());
        }
        let money = comparison.not_booked_yet.iter().map(|money| money.amount);
        let tax_gaps = comparison
            .taxes
            .iter()
            .filter_map(|tax| Some(tax.erp? - tax.shop));

        ErpSide {
            entries,
            net_sale: compared(Figure::NetSale, comparison.shop_net_sale, documents),
            net_paid: compared(Figure::NetPaid, comparison.shop_net_paid, money.collect()),
            tax_difference: comparison.has(DifferenceKind::Tax).then(|| tax_gaps.sum()),
            lacks_tax,
        }
    }

    /// The same side without the dates that an ERP puts into an empty field, such as `0001-01-01`.
    #[must_use]
    pub fn without_placeholders(mut self, now: Timestamp) -> ErpSide {
        for entry in &mut self.entries {
            entry.day.take_if(|day| is_impossible((*day).into(), now));
        }
        self
    }
}

impl ErpEntry {
    /// Its tax at all rates.
    pub(super) fn tax(&self) -> Decimal {
        self.taxes.iter().map(|posted| posted.tax).sum()
    }
}

/// The drafts, and what the check expects the ERP to invoice beyond them. Credits are negative.
fn unposted_documents(books: Option<&Books>, erp_net_sale: Decimal) -> Vec<Decimal> {
    let documents = || books.into_iter().flat_map(|books| &books.documents);
    let signed = |document: &Document| match document.kind {
        DocumentKind::Invoice => document.total,
        DocumentKind::CreditNote => -document.total,
    };

    let to_invoice = erp_net_sale - documents().map(signed).sum::<Decimal>();
    let drafts = documents().filter(|document| !document.posted).map(signed);
    drafts
        .chain([to_invoice])
        .filter(|amount| !amount.is_zero())
        .collect()
}

fn posted_documents(sale: &Sale) -> impl Iterator<Item = &SaleDocument> {
    let documents = sale.books.iter().flat_map(|books| &books.documents);
    documents.filter(|document| document.is_posted())
}

fn entries_of(sale: &Sale, comparison: &Comparison) -> Vec<ErpEntry> {
    let mut entries: Vec<ErpEntry> = posted_documents(sale).map(entry_of_document).collect();

    // A receiver may list a withdrawn refund at zero. That is no entry, and needs no date.
    let bookings = sale.money.iter().flat_map(SaleMoney::posted);
    for booking in bookings.filter(|booking| !booking.amount.is_zero()) {
        entries.push(entry_of_money(booking.amount, booking.day));
    }
    for counted in &comparison.unassigned {
        let mut unassigned = sale.money.iter().flat_map(|money| &money.unassigned);
        let booking = unassigned.find(|booking| booking.number == counted.number);
        let day = booking.and_then(|booking| booking.day);
        entries.push(entry_of_money(counted.amount, day));
    }
    entries
}

fn entry_of_money(amount: Decimal, day: Option<NaiveDate>) -> ErpEntry {
    ErpEntry {
        kind: Kind::Payments,
        day,
        number: None,
        amount,
        taxes: Vec::new(),
        revenue: Vec::new(),
    }
}

fn entry_of_document(document: &SaleDocument) -> ErpEntry {
    let (kind, sign) = match (document.kind, document.takes_back()) {
        (DocumentKind::Invoice, Some(TakenBack::Credit)) => (Kind::Credits, Decimal::NEGATIVE_ONE),
        (DocumentKind::Invoice, _) => (Kind::Turnover, Decimal::ONE),
        (DocumentKind::CreditNote, Some(_)) => (Kind::Turnover, Decimal::NEGATIVE_ONE),
        (DocumentKind::CreditNote, None) => (Kind::Credits, Decimal::ONE),
    };

    let mut by_account = BTreeMap::<_, Decimal>::new();
    for row in &document.posting.revenue {
        *by_account.entry((&row.account, &row.tax)).or_default() += sign * row.net;
    }
    let revenue = by_account
        .into_iter()
        .map(|((account, tax), net)| AccountRevenue {
            account: account.clone(),
            tax: tax.clone(),
            net,
        });

    let taxes = document.taxes.iter().flat_map(TaxByRate::iter);
    let taxes = taxes.map(|(rate, tax)| PostedTax {
        rate,
        tax: sign * tax,
    });

    ErpEntry {
        kind,
        day: document.posting.day,
        number: document.number.clone(),
        amount: sign * document.total,
        taxes: taxes.collect(),
        revenue: revenue.collect(),
    }
}
