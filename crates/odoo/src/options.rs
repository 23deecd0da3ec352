//! How a tenant's orders become sales orders of Odoo's: the options of a connection. Everything but the database has a default.

use clap::Args;
use connector::erp::options::{GatewayOptions, Named};
use connector::erp::sale_options::{SaleOptions, check_names};
use serde::{Deserialize, Serialize};

/// The options of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Options {
    /// The name of Odoo's database.
    #[arg(long, value_name = "NAME")]
    pub(super) database: String,
    /// A price list for a currency, such as EUR=1; may be repeated. Default: the only one in this currency.
    #[arg(long = "pricelist", value_name = "CURRENCY=ID")]
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "Named")]
    pub(super) pricelists: Vec<Named>,
    /// What every ERP with sales is told.
    #[command(flatten)]
    #[serde(flatten)]
    pub(super) sales: SaleOptions,
}

impl GatewayOptions for Options {
    fn check(&self) -> Result<(), String> {
        if self.database.is_empty() || !self.database.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the name of Odoo's database is one word of ASCII characters, and not empty".to_owned());
        }
        check_names("--pricelist", &self.pricelists)?;
        self.sales.check()
    }
}
