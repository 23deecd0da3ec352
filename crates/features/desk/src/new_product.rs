//! `/desk/products`: creates a shop's product in the ERP, and resends the orders that lacked it.

use std::slice;

use actix_web::HttpResponse;
use askama::Template;
use connector::erp::mapping::Source;
use connector::erp::products::{NewProduct, ProductRequest, RENAMED};
use inbox::ShopApis;
use order_service::access::api_key::Scope;
use order_service::access::audit_log::security::{self, Action, Event};
use order_service::connections::connection::erp_mappings;
use order_service::connections::shop::{self, Shop};
use order_service::problem::{Code, Problem};
use stock_sync::new_products;

use super::display::counted;
use super::issues::dead_letter_view::DeadLetterView;
use super::layout::{Layout, with_done};
use super::request::{DeskContext, html, redirect};
use super::{mapping, remote};

/// The longest reason that the audit log takes.
const MAX_REASON: usize = 500;

/// The product to create, or `None` if the service has created it before. The error says why
/// neither is so.
type Proposal = Result<Option<NewProduct>, String>;

#[derive(Template)]
#[template(path = "new_product.html")]
struct Form {
    layout: Layout,
    source: Source,
    sku: String,
    channel: String,
    proposal: Proposal,
    waiting: Vec<DeadLetterView>,
    /// How many of those are safe to resend.
    resendable: usize,
}

impl Form {
    fn orders(&self) -> String {
        counted(self.resendable, "order")
    }
}

/// `GET /desk/products/new?source=…&channel=…`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (source, sku) = requested(&context)?;
    let proposal = propose(&context, &sku).await?;
    let waiting = waiting_for(&context, &sku).await?;
    let (layout, ()) = context.read_with_layout(|_, _| Ok(())).await?;

    Ok(html(&Form {
        layout,
        source,
        sku,
        channel: context.field("channel").to_owned(),
        proposal,
        resendable: waiting
            .iter()
            .filter(|issue| issue.safety.is_safe())
            .count(),
        waiting,
    }))
}

/// `POST /desk/products`. Repeating the form completes an interrupted one.
pub async fn create(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (_, sku) = requested(&context)?;
    let refused = |reason: &str| {
        Problem::new(
            Code::InvalidRequest,
            format!("The product can't be created: {reason}."),
        )
    };

    if let Some(product) = propose(&context, &sku)
        .await?
        .map_err(|reason| refused(&reason))?
    {
        let created = remote::ask_erp(&context, async |erp| {
            erp.create_products(slice::from_ref(&product)).await
        });
        match created.await? {
            Ok(lacking) if lacking.is_empty() => record_in_audit_log(&context, &sku).await?,
            Ok(_) => return Err(refused(RENAMED)),
            // The product may exist now, so this is no refusal. Its page finds that out.
            Err(error) => {
                log::warn!(error = error.as_str(); "the ERP did not confirm a new product");
                return Ok(context.back("unconfirmed"));
            }
        }
    }

    let mut done = "created";
    if context.field("action") == "resend" {
        let waiting = waiting_for(&context, &sku).await?;
        let is_complete = mapping::resend(&context, &waiting).await?;
        done = if is_complete { "resent" } else { "partly" };
    }
    Ok(redirect(&with_done("/desk/issues", done)))
}

/// What the issue lacks, and its SKU.
fn requested(context: &DeskContext) -> Result<(Source, String), Problem> {
    context.who.require(Scope::OperationsManage)?;

    let source = Source::from_text(context.field("source"));
    let sku = source.as_ref().and_then(Source::sku).map(str::to_owned);
    source
        .zip(sku)
        .ok_or_else(|| Problem::new(Code::InvalidParameter, "A new product needs a SKU."))
}

/// Reads the product from the shop, and asks the ERP what it would make of it.
async fn propose(context: &DeskContext, sku: &str) -> Result<Proposal, Problem> {
    let channel = context.field("channel").to_owned();
    let (shop, mappings) = context
        .read(move |db, tenant_id| {
            Ok((
                shop::find(db, tenant_id, &channel)?,
                erp_mappings(db, tenant_id)?,
            ))
        })
        .await?;
    let Some(shop) = shop.filter(Shop::has_api) else {
        return Ok(Err("the service has no API key for this shop".to_owned()));
    };

    let selection = remote::call(async {
        let api = ShopApis::new(&context.state.config).open(&shop)?;
        let products = api.products_with_sku(sku).await?;
        new_products::select(&*api, &shop.channel, &mappings, products).await
    });
    let wanted = match selection.await {
        Ok(selection) => selection.wanted,
        Err(error) => return Ok(Err(error)),
    };
    let Some(product) = wanted.first() else {
        let reason =
            "the SKU is mapped, or no single product or variation in the shop has it as its own";
        return Ok(Err(reason.to_owned()));
    };

    let request = ProductRequest {
        products: slice::from_ref(product),
        includes_other_lines: false,
    };
    let plan = remote::ask_erp(context, async |erp| erp.plan_products(request).await).await?;

    Ok(plan.and_then(|mut plan| match plan.skipped.pop() {
        Some((_, reason)) => Err(reason),
        None if plan.provides(sku) => Ok(plan.new.pop()),
        None => Err(
            "the ERP has it now. Resend each order unless staff have entered it by hand".to_owned(),
        ),
    }))
}

async fn waiting_for(context: &DeskContext, sku: &str) -> Result<Vec<DeadLetterView>, Problem> {
    let (sku, gateways) = (sku.to_owned(), context.gateways());
    let has_sku = move |source: &Source| source.sku() == Some(&sku);
    context
        .read(move |db, tenant_id| mapping::waiting_for(db, tenant_id, has_sku, &gateways))
        .await
}

async fn record_in_audit_log(context: &DeskContext, sku: &str) -> Result<(), Problem> {
    let (who, sku, trace_id) = (
        context.who.client_id.clone(),
        sku.to_owned(),
        context.trace_id(),
    );
    let reason = model::text::truncated(context.field("reason"), MAX_REASON);

    let recorded = context
        .state
        .write(&context.who.tenant_id, move |db, tenant_id| {
            let event = Event {
                tenant_id,
                who: &who,
                action: Action::ProductsCreated,
                subject: &sku,
                detail: &reason,
                trace_id: Some(&trace_id),
            };
            security::record(db, &event)
        });
    recorded
        .await
        .map_err(|error| error.problem(&context.trace_id()))
}
