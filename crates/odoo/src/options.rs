//! The options of an Odoo connection.

use clap::Args;
use connector::erp::options::{GatewayOptions, Named};
use connector::erp::sale_options::{SaleOptions, check_names};
use serde::{Deserialize, Serialize};

/// Only the database is required.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Options {
    /// The name of Odoo's database.
    #[arg(long, value_name = "NAME")]
    pub(super) database: String,
    /// A price list for a currency, such as EUR=1; may be repeated. Default: the only one in this
    /// currency.
    #[arg(long = "pricelist", value_name = "CURRENCY=ID")]
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub(super) pricelists: Vec<Named>,
    /// Options shared by all ERPs that have sales.
    #[command(flatten)]
    #[serde(flatten)]
    pub(super) sales: SaleOptions,
}

impl GatewayOptions for Options {
    fn check(&self) -> Result<(), String> {
        if self.database.is_empty() || !self.database.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the name of Odoo's database must be non-empty ASCII without spaces".to_owned());
        }
        check_names("--pricelist", &self.pricelists)?;
        self.sales.check()
    }
}
