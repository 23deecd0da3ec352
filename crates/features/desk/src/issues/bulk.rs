//! Retries or closes the selected issues: first a preview, then one command for each. The preview
//! rehearses those commands. Anything that could create a duplicate, lose an order or let stopped
//! goods ship is left for a decision of its own.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use askama::Template;
use model::money::Currency;
use order_service::commands::retry_operation::RetryOperation;
use order_service::commands::{Command, Forecast, if_unchanged};
use order_service::id::{OperationId, OrderId};
use order_service::issues::IssueCode;
use order_service::problem::{Code, Problem};
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::dead_letter_view::DeadLetterView;
use super::stored_view::StoredIssueView;
use crate::command::{self, Decision, is_already_resolved, is_done_or_unnecessary, key_for};
use crate::display::counted;
use crate::layout::{Layout, with_done};
use crate::request::{DeskContext, html, redirect};
use crate::{forecast, issues};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Retry,
    Close,
}

/// A selected issue.
struct Selected {
    /// Identifies it in the confirmation, as the preview shows it.
    token: String,
    order_id: Option<OrderId>,
    number: String,
    customer: String,
    summary: String,
    technical_text: Option<String>,
    target: Target,
    is_difference: bool,
    /// Why the action does not apply to it.
    obstacle: Option<String>,
    /// What the action would do besides, in sentences.
    consequences: Vec<String>,
    /// The [digest](Selected::digest) of the consequences that the operator has confirmed.
    confirmed: Option<String>,
}

impl Selected {
    fn digest(&self) -> String {
        hex::encode(&Sha256::digest(self.consequences.concat())[..4])
    }

    /// The ID of its operation or stored issue.
    fn id(&self) -> &str {
        match &self.target {
            Target::Operation { operation_id, .. } => operation_id.as_str(),
            Target::Issue { issue_id, .. } => issue_id,
        }
    }

    fn decision(&self, context: &DeskContext, action: Action) -> Decision {
        match (&self.target, action) {
            (
                Target::Operation {
                    operation_id,
                    since,
                },
                Action::Retry,
            ) => Decision::retry(context, operation_id, since),
            (Target::Operation { operation_id, .. }, Action::Close) => {
                Decision::resolve(context, operation_id, "abandoned")
            }
            (Target::Issue { issue_id, seen }, _) => {
                let outcome = match action {
                    Action::Retry => "again",
                    Action::Close if self.is_difference => "accept",
                    Action::Close => "done",
                };
                let seen = seen.as_deref().unwrap_or_default();
                Decision::resolve_issue(context, issue_id, outcome, seen)
            }
        }
    }
}

/// What a command is about.
enum Target {
    Operation {
        operation_id: OperationId,
        since: String,
    },
    Issue {
        issue_id: String,
        /// Its tag in the preview, if the action depends on that.
        seen: Option<String>,
    },
}

#[derive(Template)]
#[template(path = "issues/bulk.html")]
struct Preview {
    layout: Layout,
    is_retry: bool,
    /// What was typed here before the operator went back to the list.
    reason: String,
    included: Vec<Selected>,
    excluded: Vec<Selected>,
}

impl Preview {
    fn differences(&self) -> usize {
        self.included
            .iter()
            .filter(|issue| issue.is_difference)
            .count()
    }

    fn title(&self) -> String {
        if !self.is_retry && self.differences() > 0 && self.differences() == self.included.len() {
            return format!("Accept {}", counted(self.differences(), "difference"));
        }
        format!(
            "{} {}",
            if self.is_retry { "Retry" } else { "Close" },
            counted(self.included.len(), "issue")
        )
    }

    fn parts(&self) -> [(&'static str, &[Selected]); 2] {
        [("Included", &self.included), ("Left out", &self.excluded)]
    }
}

/// `POST /desk/issues`: the preview. It changes nothing, but 500 ids do not fit into a URL.
pub async fn preview(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (layout, action, selected) = selection(&context).await?;
    if selected.is_empty() {
        return Ok(redirect(&with_done("/desk/issues", "nothing")));
    }
    let (included, excluded) = selected
        .into_iter()
        .partition(|issue| issue.obstacle.is_none());
    Ok(html(&Preview {
        layout,
        is_retry: action == Action::Retry,
        reason: context.field("reason").to_owned(),
        included,
        excluded,
    }))
}

/// `POST /desk/issues/apply`. The issues are assessed again, because they may have changed since the
/// preview. One whose consequences are no longer those of the preview stays open.
pub async fn apply(context: DeskContext) -> Result<HttpResponse, Problem> {
    let (_, action, selected) = selection(&context).await?;
    if action == Action::Close && context.field("reason").is_empty() {
        return Err(Problem::new(
            Code::InvalidRequest,
            "A reason is required to close issues.",
        ));
    }
    let mut is_complete = true;
    // Oldest first, so that the ERP gets the orders in their sequence.
    for issue in selected.iter().rev() {
        let is_as_previewed = issue
            .confirmed
            .as_ref()
            .is_none_or(|seen| *seen == issue.digest());
        if issue.obstacle.is_some() || !is_as_previewed {
            is_complete = false;
            continue;
        }

        let key = key_for(&context, issue.id());
        let result = issue
            .decision(&context, action)
            .submit(&context, &key)
            .await;
        is_complete &= is_done_or_unnecessary(result)?;
    }
    let done = match action {
        _ if !is_complete => "partly",
        Action::Retry => "retries",
        Action::Close => "closed",
    };
    Ok(redirect(&with_done("/desk/issues", done)))
}

/// Finds the consequences of the action for each issue, or an obstacle to it.
async fn assess(
    context: &DeskContext,
    action: Action,
    selected: &mut [Selected],
) -> Result<(), Problem> {
    // Closing needs a reason, which is typed only after the preview.
    let context = &DeskContext {
        fields: vec![("reason".to_owned(), "Preview".to_owned())],
        ..context.clone()
    };

    // One decision can change what the next does, so those about one order are rehearsed together,
    // in the sequence in which they're submitted.
    let mut by_order: BTreeMap<Option<OrderId>, Vec<&mut Selected>> = BTreeMap::new();
    for issue in selected.iter_mut().rev() {
        by_order
            .entry(issue.order_id.clone())
            .or_default()
            .push(issue);
    }

    for (order_id, mut issues) in by_order {
        loop {
            issues.retain(|issue| issue.obstacle.is_none());
            if issues.is_empty() || rehearse(context, action, order_id.clone(), &mut issues).await?
            {
                break;
            }
        }
    }
    Ok(())
}

/// Notes what the action does to these issues of one order. Returns `false` if one of them has to be
/// left out after all, so that the rehearsal doesn't hold for the others.
async fn rehearse(
    context: &DeskContext,
    action: Action,
    order_id: Option<OrderId>,
    issues: &mut [&mut Selected],
) -> Result<bool, Problem> {
    let mut steps = Vec::new();
    for issue in issues.iter() {
        steps.push(issue.decision(context, action).step(context).await?);
    }
    let outcomes = command::rehearse(context, order_id, steps, Effects::of).await?;

    for (issue, outcome) in issues.iter_mut().zip(outcomes) {
        issue.consequences.clear();
        match outcome {
            Ok(Some(effects)) if action == Action::Close && effects.releases_goods => {
                issue.obstacle = Some(RELEASES_GOODS.to_owned());
                return Ok(false);
            }
            Ok(Some(effects)) => issue.consequences = effects.sentences,
            Ok(None) => {}
            Err(problem) if is_already_resolved(&problem) => issue.confirmed = None,
            Err(problem) => issue.obstacle = Some(problem.detail),
        }
    }
    Ok(true)
}

const RELEASES_GOODS: &str =
    "Closing this issue would let the goods ship. Resolve it on the order page.";

/// What one decision does to its order.
struct Effects {
    releases_goods: bool,
    sentences: Vec<String>,
}

impl Effects {
    fn of(forecast: &Forecast<'_>) -> Effects {
        let (old, new) = (forecast.before.balance(), forecast.after.balance());
        let currency = Currency::from_code(&forecast.after.order().currency);
        let changes = [
            (
                new.paid - old.paid,
                "counts as a payment that you've booked by hand. The service will never send it.",
            ),
            (
                new.refunded - old.refunded,
                "counts as a refund that you've booked by hand. The service will never send it.",
            ),
            (old.refunded - new.refunded, "no longer counts as refunded."),
        ];

        let mut sentences: Vec<String> = changes
            .into_iter()
            .filter(|(amount, _)| *amount > Decimal::ZERO)
            .filter_map(|(amount, rest)| {
                Some(format!("{} {rest}", currency?.format_amount(amount)))
            })
            .collect();
        sentences.extend(forecast::sentences(forecast));

        Effects {
            releases_goods: forecast::releases_goods(forecast),
            sentences,
        }
    }
}

/// The form's action, and those of its issues that are still open, each with its consequences.
async fn selection(context: &DeskContext) -> Result<(Layout, Action, Vec<Selected>), Problem> {
    context.who.require(RetryOperation::SPEC.scope)?;
    let action = match context.field("action") {
        "retry" => Action::Retry,
        "close" => Action::Close,
        _ => {
            return Err(Problem::new(
                Code::MalformedRequest,
                "The action must be 'retry' or 'close'.",
            ));
        }
    };
    let gateways = context.gateways();
    let read =
        context.read_with_layout(move |db, tenant_id| issues::newest(db, tenant_id, &gateways));
    let (layout, (dead_letters, stored_issues)) = read.await?;

    // The list selects a stored issue by its ID, and the preview by its tag. The preview also
    // appends the digest of the consequences to each token.
    let mut selected = Vec::new();
    let tokens: Vec<(&str, Option<&str>)> = context
        .values("issue")
        .map(|value| match value.split_once('~') {
            Some((token, digest)) => (token, Some(digest)),
            None => (value, None),
        })
        .collect();
    for issue in &dead_letters {
        let id = issue.dead_letter.operation_id.as_str();
        let found = tokens
            .iter()
            .find(|(token, _)| token.split('@').next() == Some(id));
        selected.extend(found.map(|&(token, digest)| of_dead_letter(issue, token, digest, action)));
    }
    for issue in &stored_issues {
        let id = issue.open.issue_id.as_str();
        let found = tokens
            .iter()
            .find(|(token, _)| token.rsplit(':').next() == Some(id));
        selected
            .extend(found.map(|&(token, digest)| of_stored_issue(issue, token, digest, action)));
    }

    assess(context, action, &mut selected).await?;
    Ok((layout, action, selected))
}

fn of_dead_letter(
    issue: &DeadLetterView,
    token: &str,
    digest: Option<&str>,
    action: Action,
) -> Selected {
    let obstacle = match action {
        _ if token != issue.token() => {
            Some("There has been another attempt since you selected it.")
        }
        Action::Retry if !issue.safety.is_safe() => Some(issue.safety.text()),
        Action::Close if issue.safety.may_have_arrived() => {
            Some("It may have arrived. Resolve it on the order page.")
        }
        Action::Close if issue.waits_for_order() => Some(issue.safety.text()),
        Action::Retry | Action::Close => None,
    };
    Selected {
        token: token.to_owned(),
        order_id: Some(issue.order.order_id.clone()),
        number: issue.order.number.clone(),
        customer: issue.order.customer.clone(),
        summary: issue.summary(),
        technical_text: Some(issue.dead_letter.detail.clone()),
        is_difference: false,
        target: Target::Operation {
            operation_id: issue.dead_letter.operation_id.clone(),
            since: issue.seen_at(),
        },
        obstacle: obstacle.map(str::to_owned),
        consequences: Vec::new(),
        confirmed: digest.map(str::to_owned),
    }
}

fn of_stored_issue(
    issue: &StoredIssueView,
    token: &str,
    digest: Option<&str>,
    action: Action,
) -> Selected {
    let obstacle = match action {
        Action::Retry if !issue.allows_recheck => {
            Some("There's nothing to retry. Close the issue once you've dealt with it.")
        }
        Action::Close if issue.is_being_retried() => {
            Some("It's being retried automatically. Closing the issue would discard it.")
        }
        Action::Close if issue.open.issue.code == IssueCode::WebhookFromOtherSite => {
            Some("Closing this issue would discard the waiting orders. Decide in the issue list.")
        }
        Action::Close if issue.is_question() && issue.open.order_id.is_none() => {
            Some("This issue is a question. Answer it in the issue list.")
        }
        Action::Close if issue.is_question() => {
            Some("This issue is a question. Answer it on the order page.")
        }
        Action::Close if issue.open.waits_for_refund => Some(
            "The payment will be sent automatically once the issue with its refund is resolved.",
        ),
        Action::Close if issue.is_unpaid() => Some(
            "Closing this issue would let the order ship unpaid. Resolve it on the order page.",
        ),
        Action::Retry | Action::Close => None,
    };
    Selected {
        token: if_unchanged::tag_of_issue(&issue.open),
        order_id: issue.open.order_id.clone(),
        number: if issue.number.is_empty() {
            issue.open.channel.clone()
        } else {
            issue.number.clone()
        },
        customer: issue.customer.clone(),
        summary: issue.open.issue.main_text(),
        technical_text: issue.open.issue.technical_text(),
        is_difference: issue.is_difference(),
        target: Target::Issue {
            issue_id: issue.open.issue_id.clone(),
            seen: (action == Action::Close && token.contains(':')).then(|| token.to_owned()),
        },
        obstacle: obstacle.map(str::to_owned),
        consequences: Vec::new(),
        confirmed: digest.map(str::to_owned),
    }
}
