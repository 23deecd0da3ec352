//! `order-service erp create-products`: creates the products that the ERP lacks, sets the options
//! that need them, and resends the orders that were waiting.
//!
//! Each run works out all three steps anew, so it completes one that was interrupted.

use std::collections::BTreeSet;
use std::io::{IsTerminal, stdin};

use actix_web::rt::System;
use clap::Args;
use connector::erp::mapping::Source;
use connector::erp::products::{LineOption, ProductPlan, ProductRequest, RENAMED};
use connector::erp::text::customer_name;
use inbox::ShopApis;
use order_service::access::api_key::{Scope, internal};
use order_service::access::audit_log::security::{Action, COMMAND_LINE};
use order_service::commands::resolution::OPERATION_ID;
use order_service::commands::retry_operation::RetryOperation;
use order_service::commands::{CommandRequest, Service};
use order_service::config::Config;
use order_service::connections::connection::{Connection, Destination};
use order_service::connections::{connectors, shop};
use order_service::db::{Db, Pools, rfc3339};
use order_service::id::TenantId;
use order_service::idempotency::key::IdempotencyKey;
use order_service::issues::dead_letters::{self, DeadLetter};
use order_service::orders::rows::order;
use order_service::problem::Problem;
use serde_json::json;
use stock_sync::new_products::{self, Selection};
use uuid::Uuid;

use super::change::Changes;
use super::given::GivenOption;
use crate::cli::stock::show_shop_progress;
use crate::cli::{CliError, ask, audit, connection, hint, printable, remote, report};

#[derive(Args)]
pub(crate) struct CreateProducts {
    /// The tenant.
    #[arg(long)]
    tenant: TenantId,
    /// Create the products and set the options without asking. Without a terminal, the command
    /// otherwise only lists them.
    #[arg(long)]
    yes: bool,
    /// Resend the listed orders without asking. Make sure that nobody has entered them in the ERP
    /// by hand.
    #[arg(long, requires = "yes")]
    resend: bool,
}

pub(super) fn run(config: &Config, db: &mut Db, args: &CreateProducts) -> Result<(), CliError> {
    let tenant = &args.tenant;
    let erp = connection::existing(db, tenant, Destination::Erp)?;
    if !connectors::driver(&erp.kind).is_some_and(|driver| driver.creates_products()) {
        return Err("products can be created only in Odoo, which isn't this tenant's ERP".into());
    }

    let mut plan = plan(config, db, &erp)?;
    print_plan(&plan);
    let mut waiting = dead_letters::unmapped(db, tenant)?;
    waiting.retain(|one| is_unblocked(one, &plan));
    waiting.reverse();
    print_orders(db, tenant, &waiting)?;
    hint(format!(
        "Products: {} to create, {} already in the ERP, {} skipped.",
        plan.new.len(),
        plan.existing,
        plan.skipped.len()
    ));

    let can_ask = !args.yes && stdin().is_terminal();
    if !plan.new.is_empty() || !plan.options.is_empty() {
        let is_confirmed = args.yes || (can_ask && ask("Create them, and set the options?")?);
        if !is_confirmed {
            hint("Nothing was changed. To go ahead without being asked, add --yes.");
            return Ok(());
        }

        create(config, db, &erp, &mut plan)?;
        set_options(config, db, tenant, &plan.options)?;
        waiting.retain(|one| is_unblocked(one, &plan));
    }

    if waiting.is_empty() {
        return Ok(());
    }
    let question = "Resend the listed orders? Don't if staff have entered them in the ERP by hand.";
    if args.resend || (can_ask && ask(question)?) {
        return resend(config, db, tenant, &waiting);
    }
    hint("No order was resent. To resend those listed, run this again with --yes --resend.");
    Ok(())
}

fn plan(config: &Config, db: &mut Db, erp: &Connection) -> Result<ProductPlan, CliError> {
    let Selection { wanted, skipped } = read_shops(config, db, erp)?;
    let request = ProductRequest {
        products: &wanted,
        includes_other_lines: true,
    };

    let gateway = remote::gateway(config, erp)?;
    let plan = System::new().block_on(gateway.plan_products(request));
    let mut plan = plan.map_err(|failure| printable(&failure.to_string()))?;
    plan.skipped.extend(skipped);
    Ok(plan)
}

/// The products of all shops that have an API. Of several with one SKU, the first counts.
fn read_shops(config: &Config, db: &mut Db, erp: &Connection) -> Result<Selection, CliError> {
    let mappings = erp.read_mappings()?;
    let apis = ShopApis::new(config).waiting_for_rate_limits();

    let mut shops = shop::of_tenant(db, &erp.tenant_id)?;
    shops.retain(shop::Shop::has_api);
    if shops.is_empty() {
        hint("No shop with an API key is connected, so no shop's products are listed.");
    }

    let mut all = Selection::default();
    for shop in shops {
        let read = System::new().block_on(async {
            let api = apis.open(&shop)?;
            let catalogue = api.products(&show_shop_progress).await?;
            let unreadable = catalogue.unreadable.into_iter();
            all.skipped
                .extend(unreadable.map(|name| (name, "unreadable in the shop".to_owned())));
            new_products::select(&*api, &shop.channel, &mappings, catalogue.products).await
        });
        let selection = read.map_err(|error| {
            printable(&format!(
                "cannot read the products of shop '{}': {error}",
                shop.channel
            ))
        })?;
        all.wanted.extend(selection.wanted);
        all.skipped.extend(selection.skipped);
    }

    let mut codes = BTreeSet::new();
    all.wanted
        .retain(|product| codes.insert(product.code.clone()));
    Ok(all)
}

fn print_plan(plan: &ProductPlan) {
    for product in &plan.new {
        let (kind, terms) = (product.kind.text(), product.terms());
        print_line(&["create", &product.code, &product.name, kind, &terms]);
    }
    for option in &plan.options {
        report(format!("set\t{}", as_given(option)));
    }
    for (code, reason) in &plan.skipped {
        print_line(&["skip", code, reason]);
    }
}

fn print_line(cells: &[&str]) {
    let cells: Vec<String> = cells.iter().map(|cell| printable(cell)).collect();
    report(cells.join("\t"));
}

fn as_given(LineOption { kind, rate, code }: &LineOption) -> GivenOption {
    let rate = rate.map_or_default(|rate| format!("{rate}="));
    GivenOption {
        name: format!("{kind}-sku"),
        value: Some(format!("{rate}{code}")),
    }
}

/// Whether a message certainly isn't in the ERP, and waits for a product that the plan provides.
fn is_unblocked(message: &DeadLetter, plan: &ProductPlan) -> bool {
    let code = match &message.unmapped {
        Some(Source::Line(kind)) => plan
            .line_codes
            .iter()
            .find(|(of, _)| of == kind)
            .map(|(_, code)| code.as_str()),
        other => other.as_ref().and_then(Source::sku),
    };
    message.unknown_since.is_none() && code.is_some_and(|code| plan.provides(code))
}

fn print_orders(db: &mut Db, tenant: &TenantId, waiting: &[DeadLetter]) -> Result<(), CliError> {
    for DeadLetter {
        order_id, unmapped, ..
    } in waiting
    {
        let Some(row) = order::find(db, tenant, order_id)? else {
            continue;
        };
        let order = order::whole(db, tenant, &row)?;

        let number = order
            .external_order_number
            .as_deref()
            .or(order.external_order_id.as_deref());
        let number = number.unwrap_or(order_id.as_str());
        let cause = format!(
            "waits for {}",
            unmapped.as_ref().map_or_default(Source::label)
        );
        print_line(&["resend", number, &customer_name(&order), &cause]);
    }
    Ok(())
}

/// Creates the new products, and takes those that are still missing out of the plan.
fn create(
    config: &Config,
    db: &mut Db,
    erp: &Connection,
    plan: &mut ProductPlan,
) -> Result<(), CliError> {
    if plan.new.is_empty() {
        return Ok(());
    }

    let gateway = remote::gateway(config, erp)?;
    let lacking = System::new().block_on(gateway.create_products(&plan.new));
    let lacking = lacking.map_err(|failure| {
        printable(&format!(
            "{failure}; some products may exist now, and it's safe to run this again"
        ))
    })?;

    let count = plan.new.len() - lacking.len();
    audit(
        db,
        &erp.tenant_id,
        Action::ProductsCreated,
        &format!("{count} in all"),
        "",
    )?;

    for code in &lacking {
        print_line(&["skip", code, RENAMED]);
    }
    plan.new.retain(|product| !lacking.contains(&product.code));
    plan.options
        .retain(|option| !lacking.contains(&option.code));
    report(format!("products created: {count}"));
    Ok(())
}

fn set_options(
    config: &Config,
    db: &mut Db,
    tenant: &TenantId,
    options: &[LineOption],
) -> Result<(), CliError> {
    if options.is_empty() {
        return Ok(());
    }
    super::change(
        config,
        db,
        tenant,
        &Changes::adding(options.iter().map(as_given).collect()),
    )
}

/// Retries each message as the desk does. One that someone has dealt with meanwhile is left alone.
fn resend(
    config: &Config,
    db: &mut Db,
    tenant: &TenantId,
    waiting: &[DeadLetter],
) -> Result<(), CliError> {
    let scopes = [Scope::OperationsManage];
    internal::renew(db, tenant, COMMAND_LINE, &scopes)?;
    let who = internal::of_client(db, tenant, COMMAND_LINE, &scopes)?;
    let service = Service::for_workers(
        config,
        &Pools::single(&config.database, config.pool_timeout)?,
    );

    let retry = async |one: &DeadLetter| -> Result<(), Problem> {
        let id = Uuid::new_v4().simple().to_string();
        let body = json!({"reason": "Its product was created", "since": rfc3339(one.since)});
        let request = CommandRequest {
            parameters: vec![(OPERATION_ID.to_owned(), one.operation_id.to_string())],
            body: body.to_string().into(),
            trace_id: id.clone(),
            ..CommandRequest::default()
        };

        let key = IdempotencyKey::from_headers(&[id.as_bytes()])?;
        let outcome = service
            .submit::<RetryOperation>(&who, &key, request)
            .await?;
        outcome
            .into_stored_response()?
            .rejection()
            .map_or(Ok(()), Err)
    };

    let mut count = 0;
    System::new().block_on(async {
        for one in waiting {
            match retry(one).await {
                Ok(()) => count += 1,
                Err(problem) => print_line(&["not resent", one.order_id.as_str(), &problem.detail]),
            }
        }
    });
    report(format!("orders resent: {count}"));
    Ok(())
}
