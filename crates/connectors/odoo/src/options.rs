//! The options of an Odoo connection.

use clap::{Args, ValueEnum};
use connector::erp::bookkeeping::Bookkeeping;
use connector::erp::options::{GatewayOptions, Named};
use connector::erp::sale_options::{SaleOptions, check_names};
use model::money::exact;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// Only the database is required.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Options {
    /// The name of the Odoo database.
    #[arg(long, value_name = "NAME")]
    pub(crate) database: String,
    /// The login of the user who owns the API key. Required for Odoo 17 and 18, and ignored by
    /// later versions.
    #[arg(long, value_name = "LOGIN")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) login: Option<String>,
    /// The price list to use for a currency, such as EUR=1. Can be repeated. Default: the only
    /// price list in that currency.
    #[arg(long = "pricelist", value_name = "CURRENCY=ID")]
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub(crate) pricelists: Vec<Named>,
    /// The code of a service product for bundle lines that have a price but ship nothing: a kit's
    /// components, or a bundle that doesn't exist in Odoo.
    #[arg(long, value_name = "CODE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bundle_sku: Option<String>,
    /// The code of a bundle that's stocked ready-made, so its components aren't shipped separately.
    /// Can be repeated.
    #[arg(long = "set-sku", value_name = "CODE")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) set_skus: Vec<String>,
    /// The code of a bundle whose stock is only the box, so its components are shipped with it. Can
    /// be repeated.
    #[arg(long = "box-sku", value_name = "CODE")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) box_skus: Vec<String>,
    /// Which customers an order can be matched to by email address.
    #[arg(long, value_enum, default_value_t)]
    #[serde(default, skip_serializing_if = "EmailMatch::is_own")]
    pub(crate) match_email: EmailMatch,
    /// The language for new contacts, such as `de_DE`, if the order doesn't specify one that's
    /// installed in Odoo. Odoo uses it for invoices and emails. Default: Odoo's own default.
    #[arg(long, value_name = "CODE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default_language: Option<String>,
    /// The seller never charges tax, for example because of a small business exemption. Tax-free
    /// orders then don't need a 0% tax to explain why.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) seller_charges_no_tax: bool,
    /// Post revenue at a tax rate, such as 7, to any account, or revenue at any tax to one account,
    /// given by its code, name or ID, such as account:8400. Can be repeated.
    #[arg(
        long = "accept-revenue-account",
        value_name = "RATE|account:ACCOUNT",
        value_delimiter = ','
    )]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    accept_revenue_accounts: Vec<String>,
    /// Invoicing and payouts.
    #[command(flatten)]
    #[serde(default, skip_serializing_if = "Bookkeeping::is_off")]
    pub(crate) bookkeeping: Bookkeeping,
    /// Options shared by all ERPs that have sales.
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) sales: SaleOptions,
}

impl Options {
    /// Whether revenue at this rate may be posted on the account of another rate.
    pub(crate) fn accepts_any_account_for(&self, rate: Decimal) -> bool {
        let mut accepted = self.accept_revenue_accounts.iter();
        accepted.any(|text| exact(text) == Some(rate))
    }

    /// Whether the account with this id takes revenue at every tax.
    pub(crate) fn accepts_any_tax_on(&self, account: i64) -> bool {
        let mut accepted = self.accept_revenue_accounts.iter();
        accepted.any(|text| account_in(text) == Some(account))
    }

    fn check_on_account(&self) -> Result<(), String> {
        for method in &self.bookkeeping.on_account {
            if !self.bookkeeping.send_invoices {
                return Err(
                    "--on-account needs --send-invoices, because it only decides when invoices are \
                     sent"
                        .to_owned(),
                );
            }
            if self.sales.has_journal(method) {
                return Err(format!(
                    "'{method}' can't be on account and have a --journal, because the service \
                     would book a payment that the customer hasn't made yet"
                ));
            }
        }
        Ok(())
    }
}

/// The id in `account:26`.
fn account_in(text: &str) -> Option<i64> {
    let id: u32 = text.strip_prefix("account:")?.parse().ok()?;
    Some(id.into())
}

/// Shops do not verify a guest's e-mail address, so Odoo's own customers are excluded by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EmailMatch {
    /// Only customers that the service created.
    #[default]
    Own,
    /// Any customer in Odoo.
    All,
}

impl EmailMatch {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes a reference"
    )]
    fn is_own(&self) -> bool {
        *self == EmailMatch::Own
    }
}

impl GatewayOptions for Options {
    fn check(&self) -> Result<(), String> {
        if self.database.is_empty() || !self.database.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(
                "the name of Odoo's database must be non-empty ASCII without spaces".to_owned(),
            );
        }
        if self.bookkeeping.pay_out_refunds && self.sales.journals.is_empty() {
            return Err(
                "--pay-out-refunds needs a --journal, because only booked payments are paid back"
                    .to_owned(),
            );
        }
        if self.bookkeeping.send_invoices && self.bookkeeping.invoice.is_none() {
            return Err(
                "--send-invoices needs --invoice, because the service only sends documents that it \
                 has posted"
                    .to_owned(),
            );
        }
        self.check_on_account()?;
        let mut accepted = self.accept_revenue_accounts.iter();
        if let Some(text) =
            accepted.find(|text| exact(text).is_none() && account_in(text).is_none())
        {
            return Err(format!(
                "--accept-revenue-account needs a rate in percent, such as 7 or 5.5, or an \
                 account, such as account:8400, not '{text}'"
            ));
        }
        check_names("--pricelist", &self.pricelists)?;
        self.sales.check()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_method_on_account_needs_sent_invoices_and_no_journal() {
        for (journal, send_invoices, is_valid) in [
            ("stripe", true, true),
            ("stripe", false, false),
            ("cheque", true, false),
            ("USD:cheque", true, false),
        ] {
            let bookkeeping = json!({"invoice": "shipped", "sendInvoices": send_invoices, "onAccount": ["cheque"]});
            let options =
                json!({"database": "db", "journals": {journal: 6}, "bookkeeping": bookkeeping});
            let options: Options = serde_json::from_value(options).unwrap();

            assert_eq!(options.check().is_ok(), is_valid, "{options:?}");
        }
    }
}
