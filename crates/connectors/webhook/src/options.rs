//! The options of a webhook connection: what the tenant's receiver guarantees, and what it needs.

use std::str::FromStr;

use clap::{Args, ValueEnum};
use connector::SECRET_PREFIX;
use connector::erp::options::GatewayOptions;
use connector::erp::time_zone::ZoneOption;
use connector::erp::{Capabilities, MessageType};
use connector::{Failure, Secrets};
use hyper::header::{HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

/// The types of message that a receiver gets only if its connection names them.
const OPTIONAL_TYPES: [MessageType; 6] = [
    MessageType::OrderAmended,
    MessageType::OrderHeld,
    MessageType::OrderReleased,
    MessageType::OrderReopened,
    MessageType::RefundWithdrawn,
    MessageType::PaymentReversed,
];

/// The headers that the service sets itself.
const OWN_HEADERS: [&str; 13] = [
    "cache-control",
    "connection",
    "content-length",
    "content-type",
    "cookie",
    "host",
    "idempotency-key",
    "traceparent",
    "transfer-encoding",
    "user-agent",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// What the tenant's receiver guarantees, and what it needs.
#[derive(Args, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Options {
    /// What to do when the service can't tell whether a message arrived.
    #[arg(long, value_enum, default_value_t)]
    pub unknown_outcome: UnknownOutcome,

    /// The optional message types that the receiver accepts, separated by commas, or "all":
    /// order.amended, order.held, order.released, order.reopened, refund.withdrawn,
    /// payment.reversed. The receiver must then apply the desired state in every message.
    #[arg(long, value_name = "TYPES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    accepts: Option<AcceptedTypes>,

    /// The receiver returns a report of the sales order in response to GET URL/REFERENCE.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reports_sales: bool,

    /// A header to send with every request, and the environment variable that holds its value, such
    /// as `X-Api-Key=ORDERS_SECRET_GATEWAY`. Can be repeated.
    #[arg(long = "header", value_name = "NAME=VARIABLE")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<ExtraHeader>,

    #[command(flatten)]
    #[serde(flatten)]
    zone: ZoneOption,
}

impl GatewayOptions for Options {
    fn check(&self) -> Result<(), String> {
        // A receiver that hears of a hold and never of its end would keep the goods for ever.
        if self.accepts(MessageType::OrderHeld) != self.accepts(MessageType::OrderReleased) {
            return Err(
                "--accepts needs both order.held and order.released, or neither".to_owned(),
            );
        }

        self.zone.check()
    }
}

impl Options {
    /// Whether the receiver gets messages of this type.
    #[must_use]
    pub fn accepts(&self, message_type: MessageType) -> bool {
        if !message_type.needs_capability() {
            return true;
        }

        let accepted = self.accepts.as_ref();
        accepted.is_some_and(|accepted| accepted.0.contains(&message_type))
    }

    /// What the receiver can do with an order after its export.
    pub(super) fn capabilities(&self) -> Capabilities {
        Capabilities {
            amends: self.accepts(MessageType::OrderAmended),
            holds: self.accepts(MessageType::OrderHeld),
            reopens: self.accepts(MessageType::OrderReopened),
            cancels_to_edit: false,
            withdraws_refunds: self.accepts(MessageType::RefundWithdrawn),
            reverses_payments: self.accepts(MessageType::PaymentReversed),
            validates_deliveries: false,
            ships_refunded_goods: false,
            reports_shipments: self.reports_sales,
            follows_desired_state: self.accepts.is_some(),
        }
    }

    /// The name and the value of each extra header.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`] if a variable is not set, or holds what no header can.
    pub(super) fn extra_headers(
        &self,
        secrets: &Secrets,
    ) -> Result<Vec<(String, String)>, Failure> {
        let mut headers = Vec::new();

        for ExtraHeader { name, variable } in &self.headers {
            let Some(value) = secrets.get(variable) else {
                let text = format!("the variable {variable} is not set");
                return Err(Failure::Misconfigured(text));
            };
            if HeaderValue::from_str(value).is_err() {
                let text = format!("{variable} has a character that no header can have");
                return Err(Failure::Misconfigured(text));
            }

            headers.push((name.clone(), value.to_owned()));
        }

        Ok(headers)
    }
}

/// What to do when the service can't tell whether a message arrived.
#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnknownOutcome {
    /// Look it up with GET URL/REFERENCE. 200 means found, and 404 is trusted only after the settle
    /// window.
    #[default]
    Lookup,
    /// Resend it: the receiver deduplicates by Idempotency-Key.
    Resend,
    /// Hold it for an operator.
    Hold,
}

/// The value of `--accepts`. "all" is stored as the types that it means today, so that a later
/// version sends the receiver no type that it has never seen.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct AcceptedTypes(Vec<MessageType>);

impl FromStr for AcceptedTypes {
    type Err = String;

    fn from_str(list: &str) -> Result<AcceptedTypes, String> {
        if list == "all" {
            return Ok(AcceptedTypes(OPTIONAL_TYPES.to_vec()));
        }

        let mut types = Vec::new();
        for name in list.split(',').map(str::trim) {
            let Some(known) = OPTIONAL_TYPES.iter().find(|known| known.as_str() == name) else {
                let all = String::from(AcceptedTypes(OPTIONAL_TYPES.to_vec()));
                return Err(format!(
                    "'{name}' is not one of {all}; name some of these, or 'all'"
                ));
            };
            types.push(*known);
        }

        Ok(AcceptedTypes(types))
    }
}

impl TryFrom<String> for AcceptedTypes {
    type Error = String;

    fn try_from(list: String) -> Result<AcceptedTypes, String> {
        list.parse()
    }
}

impl From<AcceptedTypes> for String {
    fn from(types: AcceptedTypes) -> String {
        let names: Vec<&str> = types.0.into_iter().map(MessageType::as_str).collect();
        names.join(",")
    }
}

/// One value of `--header`. Such a header usually holds a credential, so the connection stores only
/// the name of its variable.
#[derive(Clone, Serialize, Deserialize)]
struct ExtraHeader {
    name: String,
    variable: String,
}

impl FromStr for ExtraHeader {
    type Err = String;

    fn from_str(text: &str) -> Result<ExtraHeader, String> {
        let (name, variable) = text.split_once('=').unwrap_or((text, ""));

        if !variable.starts_with(SECRET_PREFIX) {
            return Err(format!(
                "expected NAME=VARIABLE, where the variable's name begins with {SECRET_PREFIX}"
            ));
        }
        let Ok(parsed) = HeaderName::from_str(name) else {
            return Err(format!("'{name}' is not the name of a header"));
        };
        if OWN_HEADERS.contains(&parsed.as_str()) {
            return Err(format!("the service sets the header {name} itself"));
        }

        Ok(ExtraHeader {
            name: name.to_owned(),
            variable: variable.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Command;
    use insta::assert_snapshot;

    use super::*;

    /// The options that `erp set` stores for these arguments, or its error.
    fn stored(arguments: &str) -> Result<String, String> {
        let command = Options::augment_args(Command::new("set").no_binary_name(true));
        let given = command
            .try_get_matches_from(arguments.split_whitespace())
            .map_err(|error| error.to_string())?;

        Options::write(&given).map_err(|failure| failure.to_string())
    }

    fn options(arguments: &str) -> Options {
        Options::read(&stored(arguments).unwrap()).unwrap()
    }

    #[test]
    fn a_connection_without_the_new_options_is_stored_and_read_as_before() {
        assert_eq!(stored("").unwrap(), r#"{"unknownOutcome":"lookup"}"#);
        assert_eq!(options("").capabilities(), Capabilities::default());
    }

    #[test]
    fn accepted_types_become_capabilities() {
        let follows = Capabilities {
            follows_desired_state: true,
            ..Capabilities::default()
        };

        assert_eq!(
            options("--accepts order.amended,refund.withdrawn").capabilities(),
            Capabilities {
                amends: true,
                withdraws_refunds: true,
                ..follows
            }
        );
        assert_eq!(
            options("--accepts all --reports-sales").capabilities(),
            Capabilities {
                follows_desired_state: true,
                ..Capabilities::ALL
            }
        );
        assert!(!stored("--accepts all").unwrap().contains("all"));
        assert!(!options("--accepts all").accepts(MessageType::BookkeepingDue));
    }

    #[test]
    fn a_bad_option_is_explained() {
        let mut errors = Vec::new();
        for arguments in [
            "--accepts order.edited",
            "--accepts order.held",
            "--header X-Api-Key=hunter2",
            "--header X:Key=ORDERS_SECRET_A",
            "--header Webhook-Id=ORDERS_SECRET_A",
        ] {
            errors.push(stored(arguments).expect_err(arguments));
        }
        assert_snapshot!(errors.join("\n"), @"
        error: invalid value 'order.edited' for '--accepts <TYPES>': 'order.edited' is not one of order.amended,order.held,order.released,order.reopened,refund.withdrawn,payment.reversed; name some of these, or 'all'

        For more information, try '--help'.

        --accepts needs both order.held and order.released, or neither
        error: invalid value 'X-Api-Key=hunter2' for '--header <NAME=VARIABLE>': expected NAME=VARIABLE, where the variable's name begins with ORDERS_SECRET_

        For more information, try '--help'.

        error: invalid value 'X:Key=ORDERS_SECRET_A' for '--header <NAME=VARIABLE>': 'X:Key' is not the name of a header

        For more information, try '--help'.

        error: invalid value 'Webhook-Id=ORDERS_SECRET_A' for '--header <NAME=VARIABLE>': the service sets the header Webhook-Id itself

        For more information, try '--help'.
        ");
    }

    #[test]
    fn an_extra_header_takes_its_value_from_the_variable() {
        let options = options("--header X-Api-Key=ORDERS_SECRET_A");
        let with = |value: &str| {
            let secrets = Secrets::from_iter([("ORDERS_SECRET_A".to_owned(), value.to_owned())]);
            options.extra_headers(&secrets)
        };

        assert_eq!(
            with("hunter2").unwrap(),
            [("X-Api-Key".to_owned(), "hunter2".to_owned())]
        );
        assert!(
            !with("hunter2\n")
                .unwrap_err()
                .to_string()
                .contains("hunter2")
        );
        assert!(options.extra_headers(&Secrets::default()).is_err());
    }
}
