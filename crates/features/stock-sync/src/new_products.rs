//! Which of a shop's products need a product in the ERP, for `erp create-products` and the desk.
//! It reads them as the syncs do, so that those find nothing to change afterwards.

use connector::erp::mapping::Mappings;
use connector::erp::products::{HomeTax, ProductKind, ShopProduct};
use connector::price_sync::{PriceBasis, PriceSettings, ShopPrice, TaxRates};
use connector::shop::{ShopApi, ShopResult};
use connector::stock::{Product, ShopStock, SkuOrigin};

use crate::codes;
use crate::prices::plan::rate_in_shop;

/// The products of a shop, sorted by what the ERP needs for them.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Those that need a product with their SKU. Translations repeat a SKU.
    pub wanted: Vec<ShopProduct>,
    /// Those whose orders the ERP would reject, each by its SKU or `#id` with the reason.
    pub skipped: Vec<(String, String)>,
}

/// Selects from these products of a shop. One that is mapped, or that is sold only as its
/// variations or parts, needs nothing.
pub async fn select(
    api: &dyn ShopApi,
    channel: &str,
    mappings: &Mappings,
    products: Vec<Product>,
) -> ShopResult<Selection> {
    let settings = api.price_settings().await?;
    let mut rates = TaxRates::new();
    if settings.basis != PriceBasis::Untaxed {
        rates = api.tax_rates().await?;
    }

    let mut with_codes = products.clone();
    codes::assign(&mut with_codes, channel, mappings);

    let mut selection = Selection::default();
    for (product, with_code) in products.into_iter().zip(with_codes) {
        let is_mapped = product.sku_origin == SkuOrigin::Setting
            || with_code.sku != product.sku
            || with_code.is_unmapped;
        if is_mapped || product.price == ShopPrice::Derived {
            continue;
        }

        match &product.sku {
            Some(sku) if product.sku_origin == SkuOrigin::Own => {
                selection
                    .wanted
                    .push(describe(&product, sku, settings, &rates));
            }
            _ => {
                let title = product.title.as_deref().unwrap_or_default();
                let reason = format!("'{title}' has no SKU of its own; give it one in the shop");
                selection
                    .skipped
                    .push((format!("#{}", product.id.id), reason));
            }
        }
    }
    Ok(selection)
}

fn describe(
    product: &Product,
    sku: &str,
    settings: PriceSettings,
    rates: &TaxRates,
) -> ShopProduct {
    let kind = match product.stock {
        _ if product.is_virtual => ProductKind::Service,
        ShopStock::Quantity(_) => ProductKind::StockedGoods,
        ShopStock::Unmanaged | ShopStock::Shared => ProductKind::Goods,
    };
    let price = match product.price {
        ShopPrice::Own { regular, .. } => regular,
        ShopPrice::Derived | ShopPrice::Unreadable => None,
    };
    let tax = match product.tax_class {
        None => HomeTax::NotTaxable,
        Some(_) => rate_in_shop(product, rates).map_or(HomeTax::Unknown, HomeTax::Rate),
    };

    ShopProduct {
        code: sku.to_owned(),
        name: product.title.as_deref().unwrap_or(sku).to_owned(),
        kind,
        price,
        settings,
        tax,
    }
}
