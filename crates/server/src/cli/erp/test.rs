//! `order-service erp test`: tries the rules of the webhook guide on a tenant's receiver.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use clap::builder::PossibleValuesParser;
use order_service::config::Config;
use order_service::connections::connection::{self, Destination};
use order_service::id::TenantId;
use receiver_test::{CHANNEL, OrderTemplate, RULES, ReceiverTest, StaffTask, Summary};
use url::Url;

use crate::cli::{CliError, hint, open_existing, printable, remote, report};

/// The exit code if the test could not be run to its end. A failed rule is 1.
const NO_VERDICT: u8 = 2;

#[derive(Args)]
pub(crate) struct Test {
    /// The tenant.
    #[arg(long)]
    tenant: TenantId,
    /// A file with a POST /v1/orders body that uses products, tax rates and a currency known to the
    /// ERP. Every test order is a copy of it. The default orders are in EUR and need the products
    /// MUG (19% tax) and BOOK (7%), plus shipping (19%). To start from one of them, run
    /// 'order-service docs gross.json'.
    #[arg(long, value_name = "FILE")]
    order: Option<PathBuf>,
    /// Test only these rules, separated by commas. The first rule is always tested.
    #[arg(long, value_name = "RULES", value_delimiter = ',', value_parser = rule_ids())]
    only: Vec<String>,
    /// Pause so that you can ship one test order in the ERP and invoice up to two others. Required
    /// for testing tax and cancellation after shipping.
    #[arg(long)]
    staff: bool,
    /// Confirm that the ERP is a staging system where the test can leave orders and payments
    /// behind.
    #[arg(long)]
    yes: bool,
}

fn rule_ids() -> PossibleValuesParser {
    PossibleValuesParser::new(RULES.iter().map(|rule| rule.id))
}

/// Exits with 0 if no rule has failed, 1 if one has, and 2 if the test could not be run to its end.
pub(super) fn run(config: &Config, args: &Test) -> ExitCode {
    match test(config, args) {
        Ok(code) => code,
        Err(error) => {
            hint(printable(&format!("order-service: {error}")));
            ExitCode::from(NO_VERDICT)
        }
    }
}

fn test(config: &Config, args: &Test) -> Result<ExitCode, CliError> {
    let tenant = &args.tenant;
    let mut db = open_existing(config)?;
    let Some(erp) = connection::find(&mut db, tenant, Destination::Erp)? else {
        return Err(
            format!("tenant '{tenant}' has no ERP; 'erp set' creates the connection").into(),
        );
    };
    let own_order = args.order.as_deref().map(read_order).transpose()?;
    let mut test = remote::receiver_test(config, &erp, own_order, db.now()?)?;

    // The rest of the URL may hold a credential.
    let url = Url::parse(erp.url.as_deref().unwrap_or_default())?;
    report(format!(
        "This test creates about 40 orders in the ERP at {}, with payments and refunds, and \
         doesn't remove them. Their references begin with '{CHANNEL}/'.\n",
        url.origin().ascii_serialization()
    ));
    if !args.yes {
        return Err("nothing was sent; if that ERP is a staging system, add --yes".into());
    }

    if args.staff {
        test.ask(Arc::new(ask_at_terminal));
    }

    let system = actix_web::rt::System::new();
    let mut findings = Vec::new();
    for rule in ReceiverTest::rules(&args.only) {
        let finding = system.block_on(test.check(rule))?;
        for line in finding.to_string().lines() {
            report(printable(line));
        }
        findings.push(finding);
    }

    let summary = Summary(&findings);
    report(format!("\n{summary}"));
    Ok(if summary.has_failure() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Asks whoever runs the test to do a task. Returns `false` if they skip it, or if the input has ended.
fn ask_at_terminal(task: StaffTask, reference: &str) -> bool {
    report(format!(
        "\n{} Then press Enter, or type 'skip'.",
        task.request(reference)
    ));

    let answer = io::stdin().lines().next();
    matches!(answer, Some(Ok(text)) if text.trim().is_empty())
}

fn read_order(path: &Path) -> Result<OrderTemplate, String> {
    let name = path.display();
    let body =
        connector::text::read_file(path).map_err(|error| format!("cannot read {name}: {error}"))?;
    OrderTemplate::parse(body.as_bytes()).map_err(|reason| format!("{name}: {reason}"))
}
