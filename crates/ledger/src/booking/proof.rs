//! The one check before a draft is posted.
//!
//! An order of 119 includes 19 of tax. Staff change the tax on its sale to 7 %, and the draft
//! invoice still comes to 119, but with 7.79 of tax. The total is right and the tax is not, so the
//! invoice stays a draft.
//!
//! - An invoice passes if all documents together give the net sale and the tax of each rate. It must
//!   also name the buyer, have a valid reason if it is free of tax, have an exchange rate, and keep
//!   revenue off the accounts of other taxes. If credits take the whole sale back, the invoices
//!   alone must have the order's tax.
//! - The credit note of a refund passes if it equals its credit, and the order says what tax that
//!   has. It follows its invoice in all else.
//! - Any credit note passes if all documents together give the net sale and the tax. That covers a
//!   correction, and a refund of which staff have already credited a part. It does not cover a note
//!   that lacks a tax which the shop has stated apart from the refund's lines.
//!
//! A figure that the order or the sale lacks is not checked.

use model::order::{LineKind, Order};
use rust_decimal::Decimal;

use crate::ledger::Ledger;
use crate::name::is_same_name;
use crate::sale::{
    Addressee, DocumentOrigin, ErpId, ExemptSupply, SaleBooks, SaleDocument, UntaxedRevenue,
};
use crate::tax::{self, ExpectedTax, TaxByRate, tax_of_documents};
use crate::tolerance;

/// Why a draft may not be posted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// The total is wrong: that of a refund's credit note, or else that of all documents together.
    Total {
        /// The refund's credit, or the net sale.
        expected: Decimal,
        /// What the ERP has.
        found: Decimal,
    },
    /// The tax at one rate is wrong, in the same documents as for [`Flaw::Total`].
    Tax {
        /// The rate in percent.
        rate: Decimal,
        /// The tax of the refund's credit, or of the order.
        expected: Decimal,
        /// What the ERP has.
        found: Decimal,
    },
    /// The invoice is addressed to somebody else than the buyer.
    OtherBuyer {
        /// The customer whom it names.
        addressee: String,
    },
    /// The order is free of tax and goes to another state of the EU, but has no VAT number.
    NoVatNumber {
        /// Where the order goes.
        country: String,
    },
    /// The invoice claims an intra-EU supply, and its customer has no VAT number in the ERP.
    VatNumberNotInErp {
        /// The order's number, which the ERP may have refused.
        of_order: Option<String>,
    },
    /// The invoice claims an intra-EU supply or an export, and the goods don't leave the country.
    StaysInCountry {
        /// Whether the customer collects them.
        is_collected: bool,
    },
    /// The invoice claims an intra-EU supply for an export, or the reverse.
    OtherExemption {
        /// Where the order goes.
        country: String,
    },
    /// The invoice claims an intra-EU supply or an export of goods for a service.
    ServiceAsGoods {
        /// The service.
        product: String,
    },
    /// None of the fiscal positions of a tax of 0 % covers the delivery address.
    UnfitExemption {
        /// The name of that tax.
        tax: String,
    },
    /// Several fiscal positions have the invoice's taxes, and none of them is the domestic one.
    UnclearPosition,
    /// The connection lacks a setting, which other orders are going to need as well.
    MissingSetting(MissingSetting),
}

/// What an operator has to decide once for the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingSetting {
    /// No tax is chosen for tax-free orders, and the seller is not known to charge none.
    TaxFreeReason {
        /// The narrowest scope whose tax would cover the order: `EU`, `EXPORT` or a country. It is
        /// empty for an order without an address.
        scope: String,
    },
    /// Revenue at this rate would land on the account of another one.
    RevenueAccount {
        /// The rate in percent.
        rate: Decimal,
        /// The product whose account that is.
        product: String,
        /// The name of the account.
        account: String,
        /// See [`MisplacedRevenue::remedy`](crate::sale::MisplacedRevenue::remedy).
        remedy: String,
        /// The account's id, if the chart doesn't state its tax.
        unverified_account: Option<ErpId>,
    },
    /// The ERP would book a foreign currency at 1:1.
    ExchangeRate {
        /// The order's currency.
        currency: String,
    },
}

/// The result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The draft may be posted.
    Proven,
    /// The draft does not follow the connection's settings yet. It is older than one of them, or it
    /// has a default of the ERP.
    PredatesSetting,
    /// The draft stays a draft.
    Flawed(Flaw),
}

/// What the drafts of a sale are checked against.
pub(super) struct Proof<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) books: &'a SaleBooks,
    /// The documents that are posted, or are drafts that are meant to be.
    pub(super) documents: &'a [&'a SaleDocument],
}

impl Proof<'_> {
    /// Checks a draft.
    pub(super) fn check(&self, draft: &SaleDocument) -> Finding {
        let flaw = match &draft.origin {
            DocumentOrigin::Sale => return self.check_invoice(draft),
            DocumentOrigin::Refund { refund_id, .. } => self.flaw_of_credit_note(draft, refund_id),
            _ => self.flaw_of_correction(),
        };

        flaw.map_or(Finding::Proven, Finding::Flawed)
    }

    /// Checks a document that the ERP has made from the sale.
    fn check_invoice(&self, draft: &SaleDocument) -> Finding {
        let order = self.ledger.order();
        let details = &draft.details;

        // The draft's figures mean nothing until a default of the ERP no longer rounds them.
        if details.has_cash_rounding {
            return Finding::PredatesSetting;
        }

        // Wrong tax often causes a wrong total, but a missing document causes both. Only the total
        // describes both cases truly, so it comes first.
        if let Some(flaw) = self.flaw_in_net_sale(Decimal::ZERO, self.tolerance()) {
            return Finding::Flawed(flaw);
        }
        if let Some(flaw) = self.flaw_in_tax_of_sale() {
            return Finding::Flawed(flaw);
        }
        if let Some(flaw) = self.flaw_in_tax_of_refunded_sale() {
            return Finding::Flawed(flaw);
        }

        if let Some(addressee) = &details.addressee
            && !names_buyer(addressee, order)
        {
            let addressee = addressee.name.clone();
            return Finding::Flawed(Flaw::OtherBuyer { addressee });
        }

        if let Some(untaxed) = &details.untaxed
            && needs_reason_for_no_tax(order)
        {
            return reason_for_no_tax(untaxed, order);
        }

        if let Some(exempt) = &details.exempt
            && let Some(flaw) = flaw_in_exemption(exempt, details.addressee.as_ref(), order)
        {
            return Finding::Flawed(flaw);
        }
        if let Some(tax) = details.unfit_exemption.clone() {
            return Finding::Flawed(Flaw::UnfitExemption { tax });
        }
        if details.has_unclear_position {
            return Finding::Flawed(Flaw::UnclearPosition);
        }
        if details.lacks_exchange_rate {
            let currency = order.currency.clone();
            return Finding::Flawed(Flaw::MissingSetting(MissingSetting::ExchangeRate {
                currency,
            }));
        }

        if details.misplaced.iter().any(|row| row.can_be_moved) {
            return Finding::PredatesSetting;
        }
        if let Some(row) = details.misplaced.first() {
            return Finding::Flawed(Flaw::MissingSetting(MissingSetting::RevenueAccount {
                rate: row.rate.normalize(),
                product: row.product.clone(),
                account: row.account.clone(),
                remedy: row.remedy.clone(),
                unverified_account: row.unverified_account.clone(),
            }));
        }

        Finding::Proven
    }

    fn flaw_of_credit_note(&self, note: &SaleDocument, refund_id: &str) -> Option<Flaw> {
        let Some(flaw) = self.difference_to_credit(note, refund_id) else {
            // Without a tax to compare it with, the note is right only if the whole sale is.
            let is_tax_unknown = tax::of_order(self.ledger.order()).is_some()
                && self.ledger.credit_taxes().is_none();
            return is_tax_unknown.then(|| self.flaw_of_correction()).flatten();
        };

        // Errors of other documents can happen to make up for a wrong tax. The customer would still
        // get a credit note that contradicts the shop.
        if matches!(flaw, Flaw::Tax { .. }) && self.has_tax_of_its_own(refund_id) {
            return Some(flaw);
        }

        let are_documents_right =
            self.has_total() && self.is_all_invoiced() && self.flaw_of_correction().is_none();
        if are_documents_right {
            return None;
        }

        Some(flaw)
    }

    /// Whether the shop states a tax for a refund that its lines do not explain, as for a refund of
    /// only the tax. That no longer matters once the whole sale is taken back.
    fn has_tax_of_its_own(&self, refund_id: &str) -> bool {
        let expected = ExpectedTax::of(self.ledger, self.books);
        let credit = expected.as_ref().and_then(|tax| tax.credit(refund_id));

        credit.is_some_and(|credit| credit.is_unexplained)
            && !self.ledger.balance().is_fully_refunded()
    }

    /// In what the credit note of a refund differs from that refund's credit.
    fn difference_to_credit(&self, note: &SaleDocument, refund_id: &str) -> Option<Flaw> {
        let credit = self.ledger.refund(refund_id)?.credited();
        if (note.total - credit).abs() > self.tolerance() {
            return Some(Flaw::Total {
                expected: credit,
                found: note.total,
            });
        }

        let found = note.taxes.as_ref()?;
        let expected = ExpectedTax::of(self.ledger, self.books)?;
        flaw_in_tax(&expected.credit(refund_id)?.tax, found, expected.tolerance)
    }

    /// A correction has no figures of its own. It is right if it makes the whole sale right.
    fn flaw_of_correction(&self) -> Option<Flaw> {
        let tolerance = self.tolerance_of_sale();
        let Some(flaw) = self.flaw_in_net_sale(Decimal::ZERO, tolerance) else {
            return self.flaw_in_tax_of_sale();
        };
        if self.is_all_invoiced() {
            return Some(flaw);
        }

        // An invoice is still to come, and the ERP states only its total.
        self.flaw_in_net_sale(self.books.to_invoice, tolerance)
    }

    /// Sets the documents, and `still_to_invoice`, against the net sale.
    fn flaw_in_net_sale(&self, still_to_invoice: Decimal, tolerance: Decimal) -> Option<Flaw> {
        let expected = self.ledger.balance().net_sale()?;
        let booked: Decimal = self.documents.iter().map(|one| one.signed_total()).sum();
        let found = booked + still_to_invoice;

        ((expected - found).abs() > tolerance).then_some(Flaw::Total { expected, found })
    }

    /// Sets the tax of the documents against the order's, once they give the net sale.
    fn flaw_in_tax_of_sale(&self) -> Option<Flaw> {
        // Without a total, only the ERP can say that the documents are complete.
        if !self.has_total() && !self.is_all_invoiced() {
            return None;
        }

        let found = tax_of_documents(self.documents.iter().copied())?;
        let expected = ExpectedTax::of(self.ledger, self.books)?;

        flaw_in_tax(&expected.of_sale, &found, expected.tolerance)
    }

    /// Sets the tax of the invoices against that of the order's lines, if credits take the whole
    /// sale back. What the credits leave then proves nothing about an invoice.
    ///
    /// An unpaid order is credited with 50, and then reduced to 40. No line says what tax the net
    /// sale of -10 has, but an invoice of 40 must still have the tax that the shop charges on 40.
    fn flaw_in_tax_of_refunded_sale(&self) -> Option<Flaw> {
        let balance = self.ledger.balance();
        if !balance.is_fully_refunded() {
            return None;
        }

        let documents = self.documents.iter().copied();
        let invoices = documents.filter(|document| document.origin == DocumentOrigin::Sale);

        // The order's lines state the tax only of the whole order.
        let billed: Decimal = invoices.clone().map(SaleDocument::signed_total).sum();
        if (balance.total? - billed).abs() > self.tolerance_of_sale() {
            return None;
        }

        let order = self.ledger.order();
        let expected = tax::of_order(order)?;
        let found = tax_of_documents(invoices)?;
        let tolerance =
            tolerance::tax_of_rate(order.minor_unit(), order.items.len(), self.documents.len());

        flaw_in_tax(&expected, &found, tolerance)
    }

    fn has_total(&self) -> bool {
        self.ledger.balance().net_sale().is_some()
    }

    fn is_all_invoiced(&self) -> bool {
        self.books.to_invoice.abs() <= self.tolerance_of_sale()
    }

    /// How far one document may be off.
    fn tolerance(&self) -> Decimal {
        tolerance::booking(self.ledger.order().minor_unit())
    }

    /// How far all documents together may be off, with one that is still to come.
    fn tolerance_of_sale(&self) -> Decimal {
        tolerance::net_sale(self.ledger.order().minor_unit(), self.documents.len() + 1)
    }
}

fn flaw_in_tax(expected: &TaxByRate, found: &TaxByRate, tolerance: Decimal) -> Option<Flaw> {
    // The highest rate is the one that the order most likely has.
    let rate = *expected.rates_that_differ(found, tolerance).last()?;

    Some(Flaw::Tax {
        rate,
        expected: expected.at(rate),
        found: found.at(rate),
    })
}

/// Whether a document is addressed to the order's buyer, or the order does not say who that is.
///
/// A contact proves that only under a company. Under another person, the document would print a
/// stranger's name, and that stranger would owe the money.
fn names_buyer(addressee: &Addressee, order: &Order) -> bool {
    let customer = order.customer.as_ref();
    let business = customer.and_then(|customer| customer.business.as_ref());

    let vat_number = business.and_then(|business| business.vat_number.as_deref());
    if let (Some(ours), Some(printed)) = (vat_number, &addressee.vat_number)
        && is_same_vat_number(ours, printed)
    {
        return true;
    }

    let mut printed = vec![addressee.name.as_str()];
    if addressee.is_company {
        printed.extend(addressee.contact.as_deref());
    }

    let names = names_of_buyer(order);
    let is_printed = |name: &String| printed.iter().any(|other| is_same_name(name, other));
    names.is_empty() || names.iter().any(is_printed)
}

/// The buyer's own names and those of the buyer's company, from the customer and the billing address.
fn names_of_buyer(order: &Order) -> Vec<String> {
    let mut names = Vec::new();

    if let Some(customer) = &order.customer {
        names.extend(customer.name.clone());
        names.push(full_name([&customer.first_name, &customer.last_name]));
        names.extend(customer.business.as_ref().and_then(|one| one.name.clone()));
    }
    if let Some(address) = &order.billing_address {
        names.push(full_name([&address.first_name, &address.last_name]));
        names.extend(address.company.clone());
    }

    names.retain(|name| !name.trim().is_empty());
    names
}

fn full_name(parts: [&Option<String>; 2]) -> String {
    let given: Vec<&str> = parts.into_iter().flatten().map(String::as_str).collect();
    given.join(" ")
}

/// People write a VAT number with spaces, dots and either case.
fn is_same_vat_number(one: &str, other: &str) -> bool {
    let plain = |number: &str| {
        let characters = number.chars().filter(char::is_ascii_alphanumeric);
        characters.collect::<String>().to_ascii_uppercase()
    };

    !plain(one).is_empty() && plain(one) == plain(other)
}

/// Why a draft may not claim an intra-EU supply or an export.
fn flaw_in_exemption(
    exempt: &ExemptSupply,
    addressee: Option<&Addressee>,
    order: &Order,
) -> Option<Flaw> {
    let is_collected = tax::is_collected(order);
    let destination = tax::country(order).unwrap_or(&exempt.seller_country);
    if is_collected || destination == exempt.seller_country {
        return Some(Flaw::StaysInCountry { is_collected });
    }

    let is_in_eu = tax::is_in_eu(destination);
    let unfit = if is_in_eu { tax::EXPORT } else { tax::INTRA_EU };
    if exempt.claims.contains(&unfit) {
        let country = destination.to_owned();
        return Some(Flaw::OtherExemption { country });
    }

    let has_vat_number = addressee.is_some_and(|customer| customer.vat_number.is_some());
    if is_in_eu && !has_vat_number {
        let business = order
            .customer
            .as_ref()
            .and_then(|one| one.business.as_ref());
        let of_order = business.and_then(|business| business.vat_number.clone());
        return Some(Flaw::VatNumberNotInErp { of_order });
    }

    let product = exempt.service.clone()?;
    Some(Flaw::ServiceAsGoods { product })
}

/// Whether the whole order is free of tax, although it sells something for money.
fn needs_reason_for_no_tax(order: &Order) -> bool {
    let sells_something = order.items.iter().any(|line| {
        !matches!(line.kind, LineKind::GiftCard | LineKind::Rounding)
            && tax::line_amount(line).is_none_or(|amount| amount > Decimal::ZERO)
    });

    sells_something && tax::is_tax_free(order)
}

/// What is to happen to a draft of a tax-free order whose rows have no tax at all.
fn reason_for_no_tax(untaxed: &UntaxedRevenue, order: &Order) -> Finding {
    let country = tax::country(order);
    let exemption = match tax::exemption(order) {
        Some(tax::INTRA_EU) => Some("EU"),
        Some(tax::EXPORT) => Some("EXPORT"),
        _ => None,
    };

    let mut scopes = [country, exemption, Some("")].into_iter().flatten();
    if scopes.any(|scope| untaxed.chosen_scopes.iter().any(|chosen| chosen == scope)) {
        return Finding::PredatesSetting;
    }

    // A tax for that whole country would also give the next private buyer a reason, so this is no
    // matter for the connection. Most likely the shop has a VAT number that the order lacks.
    let seller_country = untaxed.seller_country.as_deref();
    if let (Some(country), Some(seller_country)) = (country, seller_country)
        && country != seller_country
        && tax::is_in_eu(seller_country)
        && exemption.is_none()
    {
        let country = country.to_owned();
        return Finding::Flawed(Flaw::NoVatNumber { country });
    }

    let is_domestic = country == seller_country;
    let scope = if is_domestic {
        country
    } else {
        exemption.or(country)
    };
    Finding::Flawed(Flaw::MissingSetting(MissingSetting::TaxFreeReason {
        scope: scope.unwrap_or_default().to_owned(),
    }))
}
