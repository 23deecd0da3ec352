//! `/desk/mappings`: maps a SKU, a kind of line or a tax rate to a product or tax of the ERP, and
//! resends everything that waited for it.

use actix_web::HttpResponse;
use askama::Template;
use connector::erp::mapping::{Candidate, MAX_CANDIDATES, Source};
use connector::erp::names::RecordKind;
use connector::erp::text::attributes;
use order_service::commands::Command;
use order_service::commands::set_mapping::SetMapping;
use order_service::connections::connection::erp_mappings;
use order_service::connections::connectors::Gateways;
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::issues::dead_letters;
use order_service::problem::{Code, Problem};

use super::command::{self, Decision, is_done_or_unnecessary, key_for};
use super::display::counted;
use super::issues::dead_letter_view::{self, DeadLetterView};
use super::layout::{Layout, with_done};
use super::request::{DeskContext, html, redirect};
use super::{queries, remote};

/// Issues per query.
const BATCH_SIZE: usize = 500;

#[derive(Template)]
#[template(path = "mappings.html")]
struct List {
    layout: Layout,
    mappings: Vec<(Source, String)>,
}

#[derive(Template)]
#[template(path = "mapping.html")]
struct Form {
    layout: Layout,
    source: Source,
    /// The name of a line with this SKU or kind, or empty.
    sold_as: String,
    /// What the customer chose on that line, such as the size.
    options: String,
    current: Option<String>,
    waiting: Vec<DeadLetterView>,
    search: String,
    /// The ERP's products or taxes, or why it could not be asked.
    candidates: Result<Vec<Candidate>, String>,
}

impl Form {
    fn is_tax(&self) -> bool {
        matches!(self.source, Source::Tax(_))
    }

    fn has_more(candidates: &[Candidate]) -> bool {
        candidates.len() >= MAX_CANDIDATES
    }

    fn button(&self) -> String {
        match self
            .waiting
            .iter()
            .filter(|issue| issue.safety.is_safe())
            .count()
        {
            0 => "Save mapping".to_owned(),
            count => format!("Save and resend {}", counted(count, "order")),
        }
    }
}

/// `GET /desk/mappings`.
pub async fn list(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (layout, stored) = context.read_with_layout(erp_mappings).await?;
    let mut mappings: Vec<(Source, String)> = stored
        .all()
        .map(|(source, target)| (source, target.to_owned()))
        .collect();

    // A tax is stored by its id, which is also what's shown while the ERP doesn't respond.
    let is_tax = |source: &Source| matches!(source, Source::Tax(_));
    if mappings.iter().any(|(source, _)| is_tax(source)) {
        let taxes = remote::ask_erp(&context, async |erp| {
            erp.named_records(RecordKind::Tax).await
        });
        let taxes = taxes.await?.unwrap_or_default();
        for (_, target) in mappings.iter_mut().filter(|(source, _)| is_tax(source)) {
            if let Some(tax) = taxes.iter().find(|tax| tax.id.to_string() == *target) {
                target.clone_from(&tax.name);
            }
        }
    }
    Ok(html(&List { layout, mappings }))
}

/// `GET /desk/mappings/edit?source=…`. It searches the ERP for `search`, or else for the name under
/// which the shop sold the product.
pub async fn edit(context: DeskContext) -> Result<HttpResponse, Problem> {
    context.who.require(SetMapping::SPEC.scope)?;
    let source = source_of(&context)?;
    let gateways = context.gateways();
    let wanted = source.clone();
    let read = context.read_with_layout(move |db, tenant_id| {
        let waiting = waiting_for(db, tenant_id, |one| *one == wanted, &gateways)?;
        let order = waiting
            .first()
            .map(|issue| queries::order(db, tenant_id, &issue.order.order_id))
            .transpose()?;
        let mut lines = order
            .flatten()
            .into_iter()
            .flat_map(|(_, order)| order.items);
        let line = lines.find(|line| Source::of_line(line).as_ref() == Some(&wanted));
        Ok((
            waiting,
            line,
            erp_mappings(db, tenant_id)?.get(&wanted).map(str::to_owned),
        ))
    });
    let (layout, (waiting, line, current)) = read.await?;
    let options = line
        .as_ref()
        .and_then(attributes)
        .unwrap_or_default()
        .replace('\n', ", ");
    let sold_as = line.and_then(|line| line.name).unwrap_or_default();

    let typed = context.values("search").next();
    // A shop appends the variant to the product's name, as in "Mug - blue".
    let mut search = typed
        .or_else(|| sold_as.split(" - ").next())
        .unwrap_or_default()
        .to_owned();
    let mut candidates = find_candidates(&context, &source, &search).await?;
    if typed.is_none() && !search.is_empty() && candidates.as_ref().is_ok_and(Vec::is_empty) {
        search.clear();
        candidates = find_candidates(&context, &source, &search).await?;
    }
    Ok(html(&Form {
        layout,
        source,
        sold_as,
        options,
        current,
        waiting,
        search,
        candidates,
    }))
}

async fn find_candidates(
    context: &DeskContext,
    source: &Source,
    search: &str,
) -> Result<Result<Vec<Candidate>, String>, Problem> {
    remote::ask_erp(context, async |gateway| {
        gateway.candidates(source, search).await
    })
    .await
}

/// `POST /desk/mappings`. Without a `target` it removes the mapping. Each waiting message is resent by
/// a command of its own, so repeating the form completes an interrupted one.
pub async fn save(context: DeskContext) -> Result<HttpResponse, Problem> {
    let source = source_of(&context)?;
    let target = context.field("target");
    let body = command::object(&[
        ("source", context.field("source")),
        ("target", target),
        ("reason", context.field("reason")),
    ]);
    command::submit::<SetMapping>(&context, context.field("key"), command::request(None, body))
        .await?;
    if target.is_empty() {
        return Ok(redirect(&with_done("/desk/mappings", "unmap")));
    }

    let gateways = context.gateways();
    let waiting = context
        .read(move |db, tenant_id| waiting_for(db, tenant_id, |one| *one == source, &gateways))
        .await?;
    if waiting.is_empty() {
        return Ok(redirect(&with_done("/desk/mappings", "saved")));
    }
    let is_complete = resend(&context, &waiting).await?;
    Ok(redirect(&with_done(
        "/desk/issues",
        if is_complete { "map" } else { "partly" },
    )))
}

fn source_of(context: &DeskContext) -> Result<Source, Problem> {
    let unknown = || {
        Problem::new(
            Code::InvalidParameter,
            "You can only map a SKU, a line type or a tax rate.",
        )
    };
    Source::from_text(context.field("source")).ok_or_else(unknown)
}

/// Every issue whose last attempt lacked one of these mappings, newest first.
pub fn waiting_for(
    db: &mut Db,
    tenant_id: &TenantId,
    is_meant: impl Fn(&Source) -> bool,
    gateways: &Gateways,
) -> Result<Vec<DeadLetterView>, DbError> {
    let mut found = dead_letters::unmapped(db, tenant_id)?;
    found.retain(|dead_letter| dead_letter.unmapped.as_ref().is_some_and(&is_meant));

    let mut waiting = Vec::new();
    for batch in found.chunks(BATCH_SIZE) {
        waiting.extend(dead_letter_view::read(
            db,
            tenant_id,
            batch.to_vec(),
            gateways,
        )?);
    }
    Ok(waiting)
}

/// Resends those of these issues for which that is safe. Returns whether that was all of them.
pub async fn resend(context: &DeskContext, waiting: &[DeadLetterView]) -> Result<bool, Problem> {
    let mut is_complete = true;
    // Oldest first, so that the ERP gets the orders in their sequence.
    for issue in waiting.iter().rev() {
        let id = &issue.dead_letter.operation_id;
        let since = issue.seen_at();
        is_complete &= issue.safety.is_safe()
            && is_done_or_unnecessary(
                Decision::retry(context, id, &since)
                    .submit(context, &key_for(context, id))
                    .await,
            )?;
    }
    Ok(is_complete)
}
