//! `messages.send`: queues an email to an order's customer. It is rendered here and not by the
//! relay, so that every attempt sends the same content.

use model::body::{Body, Text};
use model::json::Json;
use model::money::exact;

use super::{Command, Method, Spec, cause, check_message_limit, lock_order};
use crate::access::api_key::Scope;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::mail::recipient::{self, Recipient};
use crate::mail::template::{self, Locale, Template, TemplateInput};
use crate::mail::{self, Message, Status};
use crate::orders::rows::order;
use crate::outbox;
use crate::problem::{Code, Problem};

/// The message to send.
#[derive(Clone, Debug)]
pub(crate) struct SendMessage(MessageRequest);

model::body! {
    /// The body of the command.
    struct MessageRequest {
        /// The order whose customer receives the email.
        order_id: Text<1, 64>,
        /// The template.
        template: Template,
        /// The language. Defaults to the order's `customer.locale` if that is supported, otherwise
        /// `en`.
        locale: Option<Locale>,
    }
}

impl Command for SendMessage {
    const SPEC: Spec = Spec {
        name: "messages.send",
        method: Method::Post,
        route: "/v1/messages",
        scope: Scope::MessagesWrite,
        body: MessageRequest::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<SendMessage, Problem> {
        intent.parse().map(SendMessage)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // The lock keeps the order unchanged while the email is rendered.
        let order = lock_order(tx, &OrderId::from(&self.0.order_id))?;
        check_message_limit(tx, &order)?;
        let content = order::whole(tx.db, &tx.request.tenant_id, &order)?;
        let Some(recipient) = recipient::of_order(&content) else {
            let detail = "The order's customer.email is missing or invalid.";
            return Err(Problem::about_order(Code::NoRecipient, detail, &order.order_id).into());
        };
        let nothing_paid = exact(&order.paid_amount).is_none_or(|paid| paid.is_zero());
        if self.0.template == Template::PaymentReceived && nothing_paid {
            let detail = "The order's paidAmount is 0, so there is no payment to confirm.";
            return Err(Problem::about_order(Code::NothingPaid, detail, &order.order_id).into());
        }
        let locale = self.0.locale.unwrap_or_else(|| Locale::of_order(&content));
        let input = TemplateInput {
            order_id: &order.order_id,
            order: &content,
            paid_amount: &order.paid_amount,
        };
        let mail = mail(&recipient, template::fill(self.0.template, locale, input)?);
        let message_id = outbox::enqueue_mail(tx.db, cause(tx), &order, mail)?;
        let row = Message {
            tenant_id: tx.request.tenant_id.clone(),
            message_id: message_id.clone(),
            order_id: order.order_id.clone(),
            client_id: tx.request.client_id.clone(),
            operation_id: tx.request.operation_id.clone(),
            template: self.0.template.to_string(),
            locale: locale.to_string(),
            status: Status::Processing,
            created_at: tx.now,
            updated_at: tx.now,
        };
        mail::insert(tx.db, &row)?;
        Ok(CommandOutput {
            status: 201,
            state: Status::Processing.as_str(),
            id_field: "messageId",
            path: mail::message_path(&message_id),
            id: message_id.into(),
            order_id: Some(order.order_id),
            // Queued even without a mail server: the operation completes only once the email is
            // sent.
            has_message: true,
        })
    }
}

/// The outbox payload of an email.
fn mail(recipient: &Recipient, text: template::Text) -> Json {
    let name = recipient.name.clone().map(|name| ("name", name));
    let fields = [
        ("address", recipient.address.clone()),
        ("subject", text.subject),
        ("text", text.body),
    ];
    let fields = name
        .into_iter()
        .chain(fields)
        .map(|(name, value)| (name.into(), Json::Text(value)));
    Json::Object(fields.collect())
}
