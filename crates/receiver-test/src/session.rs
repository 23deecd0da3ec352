//! What the rules are written with: sending messages, reading reports, and keeping the evidence.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use connector::erp::{Outgoing, Report};
use connector::http::{Peer, Response};
use connector::outcome::storable;
use connector::{Access, Failure, Receipt, Settings};
use futures_util::future::join_all;
use ledger::sale::{Sale, is_other_sale};
use model::time::Timestamp;
use webhook::Webhook;
use webhook::options::{Options, UnknownOutcome};
use webhook::reports::{CHECK_ID, MAX_REPORT, report_in};
use webhook::signature::SigningKey;

use super::Exchange;
use super::expected::{Section, difference};
use super::rules::REPORT;
use super::staff::{Staff, StaffTask};
use super::template::OrderTemplate;
use super::test_order::TestOrder;

/// How often a message is sent to a receiver that asks for a later retry.
const MAX_ATTEMPTS: u32 = 10;

/// The pause before such a retry, unless the receiver names one.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest pause that a receiver can ask for.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// How many copies of a message are sent at once.
const COPIES: usize = 4;

/// Twice the age up to which a receiver accepts a signature.
const TOO_OLD: Duration = Duration::from_mins(10);

/// A valid secret that no receiver has.
const FOREIGN_SECRET: &str = "dGhpcyBpcyBub3QgdGhlIHJlY2VpdmVyJ3Mgc2VjcmV0";

/// Why a rule ends before its last step.
pub(super) enum Interrupt {
    Failed(String),
    NotTested(String),
    Unreachable(Failure),
}

pub(super) fn failed<T>(how: impl Into<String>) -> Result<T, Interrupt> {
    Err(Interrupt::Failed(how.into()))
}

pub(super) fn not_tested<T>(why: impl Into<String>) -> Result<T, Interrupt> {
    Err(Interrupt::NotTested(why.into()))
}

/// How a request is signed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Signing {
    /// With the connection's secret.
    Right,
    /// With another secret.
    Wrong,
    /// With the connection's secret, ten minutes ago.
    Old,
    /// With both secrets, as during a rotation. The receiver has only the new one.
    RightThenWrong,
    /// With both secrets. The receiver has only the previous one.
    WrongThenRight,
}

/// The connection to the receiver, and what the current rule has seen of it.
pub(super) struct Session {
    webhook: Webhook,
    wrong: Webhook,
    right_then_wrong: Webhook,
    wrong_then_right: Webhook,
    /// What each new order is a copy of.
    pub(super) template: OrderTemplate,
    run_id: u64,
    orders: u16,
    began: (Timestamp, Instant),
    /// Who ships and invoices, if anybody does.
    pub(super) staff: Option<Staff>,
    /// The number with which the receiver has accepted each order, by the order's reference.
    numbers: HashMap<String, String>,
    trusts_reports: bool,
    exchanges: Vec<Exchange>,
    /// Why the current rule could not see the effect of a message.
    unseen: Option<String>,
}

impl Session {
    pub(super) fn open(
        settings: Settings<'_>,
        access: &Access,
        template: OrderTemplate,
        run_id: u64,
        now: Timestamp,
    ) -> Result<Session, Failure> {
        let open = || Webhook::open(settings, access, Peer::Erp);
        let foreign_key = || SigningKey::read(FOREIGN_SECRET).expect("the constant is a secret");

        let mut wrong = open()?;
        wrong.keys = vec![foreign_key()];
        let mut right_then_wrong = open()?;
        right_then_wrong.keys.push(foreign_key());
        let mut wrong_then_right = open()?;
        wrong_then_right.keys.insert(0, foreign_key());

        Ok(Session {
            webhook: open()?,
            wrong,
            right_then_wrong,
            wrong_then_right,
            template,
            run_id,
            orders: 0,
            began: (now, Instant::now()),
            staff: None,
            numbers: HashMap::new(),
            trusts_reports: true,
            exchanges: Vec::new(),
            unseen: None,
        })
    }

    /// What the connection says about its receiver.
    pub(super) fn options(&self) -> &Options {
        &self.webhook.options
    }

    /// Whether the service ever looks an order up at this receiver.
    pub(super) fn looks_up(&self) -> bool {
        self.options().reports_sales || self.options().unknown_outcome == UnknownOutcome::Lookup
    }

    /// An order that the receiver has not heard of.
    pub(super) fn new_order(&mut self) -> TestOrder {
        self.order(false)
    }

    /// Likewise, with `holdUntilPaid`.
    pub(super) fn new_order_that_waits(&mut self) -> TestOrder {
        self.order(true)
    }

    fn order(&mut self, waits_for_payment: bool) -> TestOrder {
        self.orders += 1;
        let id = (self.run_id, self.orders);
        TestOrder::new(&self.template, id, waits_for_payment, self.now())
    }

    /// Sends a message that the receiver must accept.
    pub(super) async fn deliver(
        &mut self,
        step: &'static str,
        message: &Outgoing,
    ) -> Result<Receipt, Interrupt> {
        self.deliver_signed(step, message, Signing::Right).await
    }

    /// Like [`Session::deliver`], with this signature.
    pub(super) async fn deliver_signed(
        &mut self,
        step: &'static str,
        message: &Outgoing,
        signing: Signing,
    ) -> Result<Receipt, Interrupt> {
        let result = self.send(step, message, signing).await;
        result.map_err(|failure| not_accepted(step, failure))
    }

    /// Sends a message that the receiver must accept or reject. Returns the reason of a rejection.
    pub(super) async fn offer(
        &mut self,
        step: &'static str,
        message: &Outgoing,
    ) -> Result<Option<String>, Interrupt> {
        match self.send(step, message, Signing::Right).await {
            Ok(_) => Ok(None),
            Err(Failure::Rejected(reason)) => Ok(Some(reason)),
            Err(failure) => Err(not_accepted(step, failure)),
        }
    }

    /// Like the relay, this repeats a message for as long as the receiver asks for that.
    async fn send(
        &mut self,
        step: &'static str,
        message: &Outgoing,
        signing: Signing,
    ) -> Result<Receipt, Failure> {
        let mut attempts = 0;

        loop {
            let (response, result) = self.attempt(message, signing).await;
            self.record_post(step, message, &response);
            attempts += 1;

            // A proxy's 404 also counts as unavailable, but waiting does not mend a wrong path.
            let is_busy = response.is_ok_and(|response| matches!(response.status, 429 | 503));
            match result {
                Ok(receipt) => {
                    self.remember_number(message, &receipt);
                    return Ok(receipt);
                }
                Err(Failure::Unavailable { retry_after, .. })
                    if is_busy && attempts < MAX_ATTEMPTS =>
                {
                    tokio::time::sleep(retry_after.unwrap_or(PAUSE).min(MAX_PAUSE)).await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Like the service, this keeps the number from the response to an order, and from no other.
    fn remember_number(&mut self, message: &Outgoing, receipt: &Receipt) {
        if message.message_type.is_export()
            && let Some(number) = &receipt.erp_reference
        {
            let reference = message.reference.clone();
            self.numbers.entry(reference).or_insert(number.clone());
        }
    }

    /// Waits until staff have done a task for the order's sale.
    pub(super) async fn ask_staff(
        &mut self,
        task: StaffTask,
        order: &TestOrder,
    ) -> Result<(), Interrupt> {
        // A person can take minutes, in which the idle connections must still be looked after.
        let (staff, reference) = (self.staff.clone(), order.reference.clone());
        let work = move || staff.is_some_and(|staff| staff(task, &reference));
        let is_done = tokio::task::spawn_blocking(work).await.unwrap_or(false);

        if !is_done {
            return not_tested("Your staff have skipped their task.");
        }
        Ok(())
    }

    /// Sends copies of a message at once, and then one more. Returns the receipts of those that were
    /// accepted. A copy may meet a lock or an error, because the service would send it again.
    pub(super) async fn deliver_at_once(
        &mut self,
        message: &Outgoing,
    ) -> Result<Vec<Receipt>, Interrupt> {
        const STEP: &str = "one of several copies at once";

        let copies = (0..COPIES).map(|_| self.attempt(message, Signing::Right));
        let attempts = join_all(copies).await;
        for (response, _) in &attempts {
            self.record_post(STEP, message, response);
        }

        let mut receipts = Vec::new();
        for (_, result) in attempts {
            match result {
                Ok(receipt) => receipts.push(receipt),
                Err(failure @ (Failure::Rejected(_) | Failure::Unauthorized(_))) => {
                    return Err(not_accepted(STEP, failure));
                }
                Err(_) => {}
            }
        }

        receipts.push(self.deliver("one more copy afterwards", message).await?);
        Ok(receipts)
    }

    /// Sends a message once, and returns the status of the response, whatever it is.
    pub(super) async fn status_of(
        &mut self,
        step: &'static str,
        message: &Outgoing,
        signing: Signing,
    ) -> Result<u16, Interrupt> {
        let (response, _) = self.attempt(message, signing).await;
        self.record_post(step, message, &response);

        match response {
            Ok(response) => Ok(response.status),
            Err(failure) => Err(not_accepted(step, failure)),
        }
    }

    /// The response to one request, and what the gateway makes of it.
    async fn attempt(
        &self,
        message: &Outgoing,
        signing: Signing,
    ) -> (Result<Response, Failure>, Result<Receipt, Failure>) {
        let (webhook, now) = self.signer(signing);
        let mut envelope = webhook.envelope(message);
        envelope.now = now;

        let response = webhook.post(&envelope).await;
        let result = match &response {
            Ok(response) => webhook.interpret(response, &envelope).await,
            Err(failure) => Err(failure.clone()),
        };
        (response, result)
    }

    /// Sends `GET <url>/<reference>`, and returns the response, whatever it is.
    pub(super) async fn look_up(
        &mut self,
        step: &'static str,
        order: &TestOrder,
        signing: Signing,
    ) -> Result<Response, Interrupt> {
        let (webhook, now) = self.signer(signing);
        let url = webhook.lookup_url(&order.reference);
        let request = webhook.lookup_request(&order.reference, CHECK_ID, now);
        let url = url.map_err(Interrupt::Unreachable)?;
        let request = request.map_err(Interrupt::Unreachable)?;

        let response = webhook.client.send(request.max_response(MAX_REPORT)).await;
        self.exchanges.push(Exchange {
            step,
            target: format!("GET {}", url.path()),
            body: String::new(),
            response: describe(&response),
        });

        response.map_err(|failure| not_accepted(step, failure))
    }

    /// Fails if the receiver's report differs from the order. Returns `None` without reports.
    pub(super) async fn compare(&mut self, order: &TestOrder) -> Result<Option<Sale>, Interrupt> {
        let sale = self.report(order).await?;

        match sale.as_ref().and_then(|sale| difference(sale, order)) {
            Some(sentence) => failed(sentence),
            None => Ok(sale),
        }
    }

    /// Fails unless the receiver describes the order's sale validly. Returns `None` without reports.
    pub(super) async fn report(&mut self, order: &TestOrder) -> Result<Option<Sale>, Interrupt> {
        if !self.options().reports_sales || !self.trusts_reports {
            return Ok(None);
        }

        let response = self.look_up("the report", order, Signing::Right).await?;
        if response.status != 200 {
            return failed(format!(
                "The lookup of a sales order returned {} instead of 200.",
                response.status
            ));
        }

        let sale = match report_in(&response, &order.reference) {
            Report::Sale(sale) => *sale,
            Report::Invalid(why) => return failed(format!("The report is invalid. {why}")),
            Report::NoSale | Report::NotReported | Report::NotFound => {
                return failed("The response to the lookup has no `sale`.");
            }
        };

        let accepted_as = self.numbers.get(&order.reference).map(String::as_str);
        if is_other_sale(accepted_as, sale.number.as_deref()) {
            return failed(format!(
                "The order was accepted as {}, but the report is about {}.",
                accepted_as.unwrap_or_default(),
                sale.number.unwrap_or_default()
            ));
        }

        Ok(Some(sale))
    }

    /// Like [`Session::compare`], for a rule that proves nothing without this section of the report.
    pub(super) async fn verify(
        &mut self,
        order: &TestOrder,
        section: Section,
    ) -> Result<(), Interrupt> {
        let sale = self.compare(order).await?;

        if !self.trusts_reports {
            self.cannot_see(&format!("the rule '{REPORT}' has failed"));
        } else if !sale.is_some_and(|sale| section.is_in(&sale, order)) {
            let fields = section.fields();
            let reason = if self.options().reports_sales {
                format!("the report needs {fields}")
            } else {
                format!("that needs --reports-sales, with {fields}")
            };
            self.cannot_see(&reason);
        }

        Ok(())
    }

    /// Fails unless the receipts of an order's copies are all about one sale.
    pub(super) fn expect_one_sale(&mut self, receipts: &[Receipt]) -> Result<(), Interrupt> {
        let mut numbers = receipts.iter().filter_map(|one| one.erp_reference.as_ref());
        if let Some(first) = numbers.next()
            && let Some(other) = numbers.find(|number| *number != first)
        {
            return failed(format!(
                "One order has become two sales orders: {first} and {other}."
            ));
        }

        // A copy that the receiver has proven to be a duplicate needs no number.
        let mut new_sales = receipts.iter().filter(|receipt| !receipt.before);
        let is_only_one = new_sales.clone().count() == 1;
        if !is_only_one && new_sales.any(|receipt| receipt.erp_reference.is_none()) {
            self.cannot_see("that needs `erpReference` in each response");
        }

        Ok(())
    }

    /// Lets the rule go on, because a later step can still fail, but keeps it from passing.
    fn cannot_see(&mut self, reason: &str) {
        self.unseen = Some(format!(
            "The receiver has accepted the messages, but their effect is unknown: {reason}."
        ));
    }

    /// Forgets the requests of a round that has shown nothing wrong.
    pub(super) fn forget_exchanges(&mut self) {
        self.exchanges.clear();
    }

    /// Returns the requests of the rule that has ended, and why it could not see an effect.
    pub(super) fn finish_rule(&mut self) -> (Vec<Exchange>, Option<String>) {
        (std::mem::take(&mut self.exchanges), self.unseen.take())
    }

    /// Lets the remaining rules do without reports.
    pub(super) fn distrust_reports(&mut self) {
        self.trusts_reports = false;
    }

    fn now(&self) -> Timestamp {
        let (began_at, began) = self.began;
        began_at + began.elapsed()
    }

    /// The gateway that signs in this way, and the time that it is to sign.
    fn signer(&self, signing: Signing) -> (&Webhook, Timestamp) {
        let now = self.now();

        match signing {
            Signing::Right => (&self.webhook, now),
            Signing::Wrong => (&self.wrong, now),
            Signing::Old => (&self.webhook, now - TOO_OLD),
            Signing::RightThenWrong => (&self.right_then_wrong, now),
            Signing::WrongThenRight => (&self.wrong_then_right, now),
        }
    }

    fn record_post(
        &mut self,
        step: &'static str,
        message: &Outgoing,
        response: &Result<Response, Failure>,
    ) {
        self.exchanges.push(Exchange {
            step,
            target: format!("POST {}", self.webhook.url.path()),
            body: message.payload.clone(),
            response: describe(response),
        });
    }
}

/// A receiver that is down has broken no rule. Any other failure is its response to this step.
fn not_accepted(step: &str, failure: Failure) -> Interrupt {
    match failure {
        Failure::NotDelivered(_) | Failure::Unreachable(_) | Failure::Misconfigured(_) => {
            Interrupt::Unreachable(failure)
        }
        _ => Interrupt::Failed(format!("The step '{step}' has failed: {failure}")),
    }
}

/// A response on one line.
fn describe(response: &Result<Response, Failure>) -> String {
    match response {
        Ok(response) => {
            let body = response.redactor.redact(&response.body);
            let words: Vec<&str> = body.split_whitespace().collect();
            format!("{} {}", response.status, storable(&words.join(" ")))
        }
        Err(failure) => format!("no response: {failure}"),
    }
}
