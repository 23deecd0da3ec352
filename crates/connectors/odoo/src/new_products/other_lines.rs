//! The services for shipping, fees, discounts and rounding.
//!
//! Shipping a book is taxed like the book, and belongs on the book's account. Odoo derives the
//! account from the product, so each domestic rate needs services of its own. Gift cards and
//! deposits aren't revenue, and only an accountant knows their accounts.

use std::collections::BTreeMap;

use connector::Failure;
use connector::erp::products::{LineOption, NewProduct, ProductKind, ShopProduct};
use connector::erp::tax::Tax;
use model::order::LineKind;
use rust_decimal::Decimal;
use serde_json::json;

use super::Planner;
use crate::record::PRODUCT;

/// Each kind of line with the name of its service, which in capitals is the code.
const SERVICES: [(LineKind, &str); 4] = [
    (LineKind::Shipping, "Shipping"),
    (LineKind::Fee, "Fee"),
    (LineKind::Discount, "Discount"),
    (LineKind::Rounding, "Rounding"),
];

/// A service that orders need.
struct Service {
    option: LineOption,
    name: String,
    tax: Option<Tax>,
    /// Whether an option has its code already.
    is_configured: bool,
}

impl Planner<'_> {
    /// Adds the services and the options that are missing. Call it after the shop's products.
    pub(super) async fn add_other_lines(&mut self, of_shop: &[ShopProduct]) -> Result<(), Failure> {
        let services = self.services().await?;
        let codes: Vec<&str> = services
            .iter()
            .map(|one| one.option.code.as_str())
            .collect();
        let existing = self.existing(&codes).await?;

        for service in services {
            let code = &service.option.code;
            let found = existing.get(code);
            let is_for_sale = of_shop.iter().any(|product| product.code == *code)
                || found.is_some_and(|found| found.iter().any(|one| !one.is_service));

            if is_for_sale && !service.is_configured {
                let kind = service.option.kind;
                let reason =
                    format!("another product has this code; choose a service with --{kind}-sku");
                self.skip(code, &reason);
                continue;
            }

            match found {
                Some(found) if !self.keep(code, found) => continue,
                None if !self.plan.provides(code) => self.add_service(&service).await?,
                // Two options can name one service.
                _ => {}
            }
            if service.option.rate.is_none() {
                self.plan
                    .line_codes
                    .push((service.option.kind, code.clone()));
            }
            if !service.is_configured {
                self.plan.options.push(service.option);
            }
        }
        Ok(())
    }

    async fn add_service(&mut self, service: &Service) -> Result<(), Failure> {
        let account = self.account(service.tax.as_ref(), false).await?;
        self.plan.new.push(NewProduct {
            code: service.option.code.clone(),
            name: service.name.clone(),
            kind: ProductKind::Service,
            price: Decimal::ZERO,
            currency: self.currency,
            tax: service.tax.clone(),
            account,
        });
        Ok(())
    }

    /// A general service of each kind at the standard rate, and one for each other rate.
    async fn services(&self) -> Result<Vec<Service>, Failure> {
        let options = self.session.options;
        let (mut standard, mut by_rate) = (None, BTreeMap::new());
        if !options.seller_charges_no_tax {
            by_rate = self.taxes_of_products().await?;
            let default = self.taxes.standard();
            standard = default.map(|tax| by_rate.remove(&tax.rate).unwrap_or_else(|| tax.clone()));
        }

        let mut services = Vec::new();
        for (kind, name) in SERVICES {
            let codes = options.sales.skus.of_kind(kind);
            let service = |rate: Option<Decimal>, tax: Option<&Tax>| {
                let configured = codes.iter().find(|(known, _)| *known == rate);
                let configured = configured.map(|(_, code)| *code);
                let suffix = rate.map_or_default(|rate| format!("-{rate}"));
                let code = configured.map_or_else(|| name.to_uppercase() + &suffix, str::to_owned);
                Service {
                    option: LineOption { kind, rate, code },
                    name: name.to_owned(),
                    tax: tax.cloned(),
                    is_configured: configured.is_some(),
                }
            };

            services.push(service(None, standard.as_ref()));
            if kind == LineKind::Rounding {
                continue;
            }
            for (rate, tax) in &by_rate {
                services.push(service(Some(*rate), Some(tax)));
            }
        }
        Ok(services)
    }

    /// For each domestic rate that products have or are about to get, the tax of its goods.
    async fn taxes_of_products(&self) -> Result<BTreeMap<Decimal, Tax>, Failure> {
        let api = &self.session.api;
        let mut by_rate = BTreeMap::new();

        for tax in self.taxes.charged() {
            let is_planned = self
                .plan
                .new
                .iter()
                .any(|new| new.tax.as_ref() == Some(tax));
            let for_sale = json!([
                ["taxes_id", "in", [tax.id]],
                ["sale_ok", "=", true],
                ["default_code", "!=", false]
            ]);

            if is_planned || api.first(PRODUCT, for_sale, &["id"]).await?.is_some() {
                by_rate.entry(tax.rate).or_insert_with(|| tax.clone());
            }
        }
        Ok(by_rate)
    }
}
