//! Submits the commands of a plan, under keys that are derived from the shop's order.

use model::order::id::ORDER_ID;
use order_service::commands::amend_order::AmendOrder;
use order_service::commands::cancel_order::CancelOrder;
use order_service::commands::create_order::CreateOrder;
use order_service::commands::create_payment::CreatePayment;
use order_service::commands::create_refund::CreateRefund;
use order_service::commands::from_shop::FromShop;
use order_service::commands::fulfil_order::FulfilOrder;
use order_service::commands::hold_order::HoldOrder;
use order_service::commands::put_order::PutOrder;
use order_service::commands::reopen_order::ReopenOrder;
use order_service::commands::return_refund::{REFUND_ID, ReturnRefund};
use order_service::commands::withdraw_refund::WithdrawShopRefund;
use order_service::commands::{Command, CommandRequest};
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::Outcome;
use order_service::problem::Problem;

use super::EventJob;
use crate::plan::{CommandRejection, InboxCommand, OurOrder};

/// The most keys tried for one command. Each earlier one was rejected, or had another body.
const MAX_ATTEMPTS: u32 = 100;

impl EventJob<'_> {
    /// Submits a command as the shop's client, and returns its rejection if there is one.
    pub(super) async fn submit(
        &self,
        command: &InboxCommand,
        body: String,
        ours: Option<&OurOrder>,
    ) -> Result<Option<CommandRejection>, Problem> {
        let trace_id = self.event.trace_id().to_owned();
        let request = CommandRequest {
            body: body.into_bytes(),
            trace_id,
            event_id: Some(self.event.event_id.clone()),
            ..CommandRequest::default()
        };

        // Most commands name the order in their path. An edit also names the version that it is
        // for.
        let of_order = |request, version: Option<&i64>| CommandRequest {
            parameters: ours
                .iter()
                .map(|ours| (ORDER_ID.to_owned(), ours.order_id.to_string()))
                .collect(),
            if_match: version.map(|version| format!("\"{version}\"")),
            ..request
        };

        match command {
            InboxCommand::Create => {
                self.submit_as::<FromShop<CreateOrder>>(command, request)
                    .await
            }
            InboxCommand::Pay | InboxCommand::PayAgain(_) => {
                self.submit_as::<FromShop<CreatePayment>>(command, request)
                    .await
            }
            InboxCommand::Refund(_) => {
                self.submit_as::<FromShop<CreateRefund>>(command, request)
                    .await
            }
            InboxCommand::Replace(version) => {
                self.submit_as::<FromShop<PutOrder>>(command, of_order(request, Some(version)))
                    .await
            }
            InboxCommand::Amend(version) => {
                self.submit_as::<AmendOrder>(command, of_order(request, Some(version)))
                    .await
            }
            InboxCommand::Cancel(_) => {
                self.submit_as::<CancelOrder>(command, of_order(request, None))
                    .await
            }
            InboxCommand::Reopen(_) => {
                self.submit_as::<FromShop<ReopenOrder>>(command, of_order(request, None))
                    .await
            }
            InboxCommand::Fulfil(_) => {
                self.submit_as::<FulfilOrder>(command, of_order(request, None))
                    .await
            }
            InboxCommand::Hold(_) | InboxCommand::Release(_) => {
                self.submit_as::<FromShop<HoldOrder>>(command, of_order(request, None))
                    .await
            }
            InboxCommand::ReturnRefund(id) => {
                let request = CommandRequest {
                    parameters: [(REFUND_ID.to_owned(), id.clone())].into(),
                    ..request
                };
                self.submit_as::<ReturnRefund>(command, request).await
            }
            InboxCommand::WithdrawRefund(_) => {
                self.submit_as::<WithdrawShopRefund>(command, of_order(request, None))
                    .await
            }
        }
    }

    /// Submits a command under the key `channel:order:command:attempt`, a frozen format.
    ///
    /// A key that was rejected or used for another body is spent, and the next attempt is tried.
    /// That cannot duplicate an effect: orders, payments and refunds are unique by their ids in the
    /// shop.
    async fn submit_as<C: Command + Clone>(
        &self,
        command: &InboxCommand,
        request: CommandRequest,
    ) -> Result<Option<CommandRejection>, Problem> {
        let rejected = |problem: Problem| CommandRejection {
            code: Some(problem.code),
            detail: problem.detail,
        };
        let order_id = self.event.external_order_id.as_deref().unwrap_or_default();

        for attempt in 1..=MAX_ATTEMPTS {
            let key = format!("{}:{order_id}:{command}:{attempt}", self.shop.channel);
            let Ok(key) = IdempotencyKey::from_headers(&[key.as_bytes()]) else {
                let detail =
                    "Its ID in the shop is too long, or contains a space or a non-ASCII character."
                        .to_owned();
                return Ok(Some(CommandRejection { code: None, detail }));
            };

            let service = &self.inbox.service;
            let outcome = match service
                .submit::<C>(self.principal, &key, request.clone())
                .await
            {
                Ok(outcome) => outcome,
                Err(problem) if is_about_the_command(&problem) => {
                    return Ok(Some(rejected(problem)));
                }
                Err(problem) => return Err(problem),
            };

            match outcome {
                // The key was used for another body, or too long ago. Try the next one.
                Outcome::Conflict(_) | Outcome::Expired(_) => {}
                // The key was rejected earlier, but the reason may be gone. Try the next one.
                Outcome::Replay { response, .. } if response.rejection().is_some() => {}
                Outcome::First { response, .. } | Outcome::Replay { response, .. } => {
                    return Ok(response.rejection().map(rejected));
                }
                // The command may still commit or roll back. The event stays pending, and tries
                // this key again.
                Outcome::InProgress { .. } => {
                    let detail = format!("the command with the key {key} is still in progress");
                    return Err(Problem::unavailable(detail, 1));
                }
            }
        }

        Ok(Some(CommandRejection {
            code: None,
            detail: format!("It was rejected {MAX_ATTEMPTS} times."),
        }))
    }
}

/// Whether a problem that was not stored as a response is a rejection of the command itself, such
/// as a missing scope or a completed event. Any other problem is temporary, and worth a retry.
fn is_about_the_command(problem: &Problem) -> bool {
    let invites_retry = problem.after_seconds.is_some();
    !invites_retry && matches!(problem.status(), 400 | 403 | 412 | 413 | 422 | 428)
}
