//! What is checked of a draft besides its figures: its buyer, its untaxed rows and its revenue
//! accounts. No I/O.

use connector::erp::tax::tax_free_scopes;
use connector::erp::value::text;
use ledger::sale::{Addressee, DocumentDetails, MailStatus, MisplacedRevenue, UntaxedRevenue};
use model::json::Json;
use model::order::LineKind;

use super::documents::{DocumentRow, OdooDocument, Repair};
use super::head::erp_id;
use crate::options::Options;
use crate::record::{is_set, linked_id};
use crate::revenue::{Remedy, RevenueProduct};

/// The details of a draft that was made from the sale. Any other document is either not the
/// service's to post, or follows its invoice.
pub(super) fn of(document: &OdooDocument, options: &Options) -> DocumentDetails {
    if !document.is_new_draft_of_sale() {
        let has_failed = document.mail == Some(MailStatus::Failed);
        return DocumentDetails {
            failed_address: if has_failed {
                document.email.clone()
            } else {
                None
            },
            ..DocumentDetails::default()
        };
    }

    let rows = &document.rows;
    let has_untaxed_row = rows.iter().any(|row| row.lacks_tax(options));
    let untaxed = has_untaxed_row.then(|| UntaxedRevenue {
        chosen_scopes: tax_free_scopes(&options.sales.taxes),
        seller_country: document.seller_country.clone(),
    });

    DocumentDetails {
        addressee: document.addressee.clone(),
        untaxed,
        misplaced: rows
            .iter()
            .filter_map(|row| row.misplaced(options))
            .collect(),
        has_cash_rounding: document.has_cash_rounding,
        exempt: document.findings.exempt.clone(),
        unfit_exemption: document.findings.unfit_exemption.clone(),
        has_unclear_position: document.findings.has_unclear_position,
        lacks_exchange_rate: document.findings.lacks_exchange_rate,
        failed_address: None,
    }
}

/// The names that Odoo prints: that of the customer, and then that of its child contact.
pub(super) fn addressee(document: &Json) -> Option<Addressee> {
    let customer = document.get("commercial_partner_id")?;

    let is_for_child_contact =
        linked_id(document, "partner_id") != linked_id(document, "commercial_partner_id");
    let contact = if is_for_child_contact {
        text(document, &["partner_id", "name"])
    } else {
        None
    };

    Some(Addressee {
        name: text(customer, &["name"])?.to_owned(),
        is_company: is_set(customer, "is_company"),
        vat_number: text(customer, &["vat"]).map(str::to_owned),
        contact: contact.map(str::to_owned),
    })
}

impl DocumentRow {
    /// Whether the row charges for something taxable, and has not even a tax of 0 %.
    pub(crate) fn lacks_tax(&self, options: &Options) -> bool {
        if options.seller_charges_no_tax || !self.is_revenue() || !self.price.taxes.is_empty() {
            return false;
        }
        let Some(product) = &self.revenue.product else {
            return false;
        };

        // A gift card is a payment, and rounding is no turnover.
        let code = product.code.as_deref().unwrap_or_default();
        let mut kinds = options.sales.skus.kinds_with(code);
        let is_no_sale = kinds.any(|kind| matches!(kind, LineKind::GiftCard | LineKind::Rounding));

        !is_no_sale && !product.default_taxes.is_empty()
    }

    /// The row's revenue, if it is misplaced on its account.
    fn misplaced(&self, options: &Options) -> Option<MisplacedRevenue> {
        if !self.is_revenue() {
            return None;
        }

        let remedy = match self.repair() {
            Some(Repair::Advise(remedy)) => remedy,
            _ => &Remedy::CorrectDraft,
        };

        let revenue = &self.revenue;
        let account = revenue.account.as_ref()?;
        let rate = match &self.misplacement {
            Some(misplacement) => misplacement.rate,
            None => account.other_rate(revenue.rates.as_ref()?, options)?,
        };

        let product = revenue.product.as_ref().map(RevenueProduct::label);
        Some(MisplacedRevenue {
            rate,
            account: account.name.clone(),
            product: product.unwrap_or("a row without a product").to_owned(),
            can_be_moved: matches!(self.repair(), Some(Repair::Move(_))),
            remedy: remedy.to_string(),
            unverified_account: (!account.has_default_taxes()).then(|| erp_id(account.id)),
        })
    }

    /// What would fix the row's revenue, if that is misplaced on a draft.
    pub(crate) fn repair(&self) -> Option<&Repair> {
        self.misplacement.as_ref().map(|found| &found.repair)
    }

    pub(super) fn is_revenue(&self) -> bool {
        !self.total.is_zero() && !self.is_down_payment
    }
}
