//! How a tenant's orders become sales: the options of a connection to Tryton. Everything but the web shop has a default.

use clap::Args;
use connector::erp::options::GatewayOptions;
use connector::erp::sale_options::{SaleOptions, Target};
use serde::{Deserialize, Serialize};

/// The options of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Options {
    /// The id of the web shop in Tryton whose sales the orders become.
    // With `web_id` it is unique in Tryton, which is what makes one order one sale; without it nothing would.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) web_shop: u32,
    /// The id of the company that sells. Default: that of the web shop.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) company: Option<u32>,
    /// What every ERP with sales is told.
    #[command(flatten)]
    #[serde(flatten)]
    pub(super) sales: SaleOptions,
}

impl GatewayOptions for Options {
    fn check(&self) -> Result<(), String> {
        let ids = [("webShop", self.web_shop)].into_iter().chain(self.company.map(|id| ("company", id)));
        if let Some((name, _)) = ids.into_iter().find(|(_, id)| *id == 0) {
            return Err(format!("'{name}' is an id in the ERP, 1 or more, and not 0"));
        }
        if !self.sales.journals.is_empty() && self.sales.target != Target::Confirmed {
            return Err(
                "--journal needs --target confirmed: Tryton takes no payment of a draft, and confirms a paid quotation"
                    .to_owned(),
            );
        }
        self.sales.check()
    }
}
