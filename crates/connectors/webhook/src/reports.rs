//! Reads the sale that a receiver describes in its response to `GET <url>/<reference>`.

use std::time::{Duration, Instant};

use connector::erp::report::identity_of_money;
use connector::erp::{MessageType, Outgoing, Report, ReportRequest};
use connector::http::Response;
use connector::{Failure, Receipt};
use ledger::sale::is_other_sale;
use ledger::sale::report::SaleReport;
use model::json::{self, Json};
use model::time::Timestamp;

use super::{Webhook, classify, erp_reference};

/// The `code` of a 404 by which a receiver says that it has no sale. Any proxy can respond 404, so
/// the status alone proves nothing.
pub const SALE_NOT_FOUND: &str = "sale_not_found";

/// The `webhook-id` of a check, which belongs to no message.
pub const CHECK_ID: &str = "msg_check";

/// The size limit of a receiver's response, in bytes. Any response may repeat a long sales order.
pub const MAX_REPORT: usize = 8 * 1024 * 1024;

/// `Age` counts whole seconds, and each proxy may round it up.
const AGE_ROUNDING: Duration = Duration::from_secs(2);

/// If a response has no `sale`, a field with one of these names was probably meant as a report.
const NAMES_OF_A_REPORT: [&str; 7] = [
    "sale",
    "sales",
    "lines",
    "shipments",
    "documents",
    "toinvoice",
    "payments",
];

impl Webhook {
    /// Asks the receiver about one sale.
    pub(super) async fn read_report(&self, request: ReportRequest<'_>) -> Result<Report, Failure> {
        let response = self
            .fetch_report(request.reference, CHECK_ID, request.now)
            .await?;

        Ok(report_in(&response, request.reference))
    }

    /// Looks for a payment, a refund or a reversal in the report of its sale.
    ///
    /// # Errors
    /// [`Failure::NotListed`] if the report has no list in which to look.
    pub(super) async fn find_money(&self, message: &Outgoing) -> Result<Option<Receipt>, Failure> {
        let response = self
            .fetch_report(&message.reference, &message.message_id, message.now)
            .await?;

        match lists_money(&response, message) {
            Some(true) => Ok(Some(Receipt::already_there(None))),
            Some(false) => Ok(None),
            // A receiver that accepts reversals applies each of them once, so it can get one again.
            None if message.message_type == MessageType::PaymentReversed => Ok(None),
            None => Err(Failure::NotListed),
        }
    }

    /// Whether the receiver reports the sale of a message as cancelled.
    pub(super) async fn reports_cancelled(&self, message: &Outgoing) -> bool {
        let (reference, id) = (&message.reference, &message.message_id);
        let Ok(response) = self.fetch_report(reference, id, message.now).await else {
            return false;
        };
        let Report::Sale(sale) = report_in(&response, reference) else {
            return false;
        };

        let is_other = is_other_sale(message.erp_reference.as_deref(), sale.number.as_deref());
        sale.is_cancelled() && !is_other
    }

    /// Returns a response with the status 200 or 404 that was made for this request.
    async fn fetch_report(
        &self,
        reference: &str,
        id: &str,
        now: Timestamp,
    ) -> Result<Response, Failure> {
        let request = self.lookup_request(reference, id, now)?;
        let began = Instant::now();
        let response = self.client.send(request.max_response(MAX_REPORT)).await?;

        // A cached report can be older than our last message, and would then differ from the order.
        if age_of(&response) > began.elapsed() + AGE_ROUNDING {
            return Err(Failure::StaleLookup);
        }

        let is_report = response.status == 200 && !response.is_html();
        if is_report || response.status == 404 {
            return Ok(response);
        }

        Err(match classify(self.client.peer(), &response, now) {
            // The receiver is up, and may well report other sales.
            Failure::Rejected(detail)
            | Failure::TurnedAway {
                detail,
                retry_after: None,
            } => Failure::Crashed(detail),
            Failure::TurnedAway {
                detail,
                retry_after,
            } => Failure::Unavailable {
                detail,
                retry_after,
            },
            // A 429 asks for fewer lookups, even if it doesn't say for how long.
            Failure::Unavailable {
                detail,
                retry_after: None,
            } if response.status == 429 => Failure::Unavailable {
                detail,
                retry_after: Some(Duration::ZERO),
            },
            Failure::Unknown(detail) if response.status == 500 => Failure::Crashed(detail),
            // A lookup has no effect, so its outcome is never in doubt.
            Failure::Unknown(detail) => Failure::Unavailable {
                detail,
                retry_after: None,
            },
            other => other,
        })
    }
}

fn age_of(response: &Response) -> Duration {
    let seconds = response
        .headers
        .get("age")
        .and_then(|value| value.to_str().ok()?.parse().ok());

    Duration::from_secs(seconds.unwrap_or(0))
}

/// Whether a 404 has the code by which the receiver says that it has no such sale.
#[must_use]
pub fn says_sale_not_found(response: &Response) -> bool {
    let body = json::parse(response.body.as_bytes());
    body.is_ok_and(|body| body.text("code") == Some(SALE_NOT_FOUND))
}

/// The report in a receiver's successful response to the lookup of `reference`.
#[must_use]
pub fn report_in(response: &Response, reference: &str) -> Report {
    if response.status == 404 {
        return if says_sale_not_found(response) {
            Report::NoSale
        } else {
            Report::NotFound
        };
    }

    // The lookup of a receiver that describes no sale may have no body at all.
    if response.body.trim().is_empty() {
        return Report::NotReported;
    }
    if let Some(too_large) = response.cut_off() {
        return Report::Invalid(format!("The response is {too_large}."));
    }
    let body = match json::parse(response.body.as_bytes()) {
        Ok(body) => body,
        Err(malformed) => return Report::Invalid(format!("The response is not JSON. {malformed}")),
    };

    let Some(sale) = body.get("sale").filter(|sale| !sale.is_null()) else {
        return without_sale(&body);
    };

    let report = SaleReport::from_json(sale);
    Report::of(report.and_then(|report| report.to_sale(reference, erp_reference(response))))
}

/// Beside `sale`, a receiver may return fields of its own. But a misspelt `sale`, or a section that
/// is outside it, must not leave the order unchecked in silence.
fn without_sale(body: &Json) -> Report {
    let Some(fields) = body.as_object() else {
        return Report::Invalid("The response must be a JSON object.".to_owned());
    };

    let misplaced = fields.iter().find(|(name, value)| {
        !value.is_null() && NAMES_OF_A_REPORT.contains(&name.to_lowercase().as_str())
    });
    match misplaced {
        Some((name, _)) => Report::Invalid(format!(
            "/{name}: Unknown field. The report belongs in the field `sale`."
        )),
        None => Report::NotReported,
    }
}

/// Whether the response lists the money of a message. `None` if it has no valid list of that kind,
/// or describes another sale.
fn lists_money(response: &Response, message: &Outgoing) -> Option<bool> {
    if response.status == 404 {
        return says_sale_not_found(response).then_some(false);
    }

    let number = erp_reference(response);
    if is_other_sale(message.erp_reference.as_deref(), number.as_deref()) {
        return None;
    }

    let identity = identity_of_money(message)?;
    let body = json::parse(response.body.as_bytes()).ok()?;
    let report = SaleReport::from_json(body.get("sale")?).ok()?;
    let list = match message.message_type {
        MessageType::PaymentReceived => report.payments,
        MessageType::RefundCreated => report.refunds,
        _ => report.reversals,
    }?;

    if list
        .iter()
        .any(|one| one.reference.as_deref() == Some(identity))
    {
        return Some(true);
    }

    // An entry without a reference may be this very money.
    if list.iter().any(|one| one.reference.is_none()) {
        return None;
    }
    Some(false)
}
