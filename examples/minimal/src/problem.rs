//! The format for all errors: `application/problem+json` (RFC 9457) with a stable code.

use std::fmt::{self, Display};

use actix_web::http::StatusCode;
use actix_web::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use actix_web::{HttpResponse, ResponseError};
use serde::Serialize;
use utoipa::ToSchema;

use crate::idempotency::KeyError;

/// What went wrong. Clients should branch on this code, never on the accompanying text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub enum Code {
    MalformedRequest,
    InvalidRequest,
    IdempotencyKeyMissing,
    IdempotencyKeyInvalid,
    Unauthenticated,
    RouteNotFound,
    OperationNotFound,
    IdempotencyKeyConflict,
    IdempotencyKeyInProgress,
    IdempotencyKeyExpired,
    InsufficientStock,
    PayloadTooLarge,
    UnsupportedMediaType,
    InternalError,
    ServiceUnavailable,
}

impl Code {
    fn status(self) -> StatusCode {
        match self {
            Self::MalformedRequest
            | Self::InvalidRequest
            | Self::IdempotencyKeyMissing
            | Self::IdempotencyKeyInvalid => StatusCode::BAD_REQUEST,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::RouteNotFound | Self::OperationNotFound => StatusCode::NOT_FOUND,
            Self::IdempotencyKeyConflict
            | Self::IdempotencyKeyInProgress
            | Self::IdempotencyKeyExpired
            | Self::InsufficientStock => StatusCode::CONFLICT,
            Self::PayloadTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedMediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
            Self::ServiceUnavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The body of every error response.
#[derive(Debug, Serialize, ToSchema)]
pub struct Problem {
    status: u16,
    error: Code,
    /// A human-readable explanation of what happened and what to do.
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    links: Option<Links>,
}

/// Links to related resources.
#[derive(Debug, Serialize, ToSchema)]
pub struct Links {
    /// The path of the operation that holds the idempotency key.
    pub operation: String,
}

impl Links {
    pub fn to_operation(id: &str) -> Self {
        Self {
            operation: format!("/v1/operations/{id}"),
        }
    }
}

impl Problem {
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            status: code.status().as_u16(),
            error: code,
            detail: detail.into(),
            links: None,
        }
    }

    /// Logs the cause without revealing it to the client.
    pub fn internal(cause: impl Display) -> Self {
        log::error!("{cause}");

        let detail = "The request failed. Retry it with the same Idempotency-Key.";
        Self::new(Code::InternalError, detail)
    }

    /// Logs why the database is unavailable and asks the client to retry shortly.
    pub fn unavailable(cause: impl Display) -> Self {
        log::warn!("{cause}");

        let detail = "The service is busy. Retry the request with the same Idempotency-Key.";
        Self::new(Code::ServiceUnavailable, detail)
    }

    pub fn with_operation(mut self, id: &str) -> Self {
        self.links = Some(Links::to_operation(id));
        self
    }
}

impl ResponseError for Problem {
    fn status_code(&self) -> StatusCode {
        self.error.status()
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        response.content_type("application/problem+json");

        if let Code::IdempotencyKeyInProgress | Code::ServiceUnavailable = self.error {
            response.insert_header((RETRY_AFTER, "1"));
        }
        if self.error == Code::Unauthenticated {
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
        }

        response.json(self)
    }
}

impl Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.detail)
    }
}

impl From<KeyError> for Problem {
    fn from(error: KeyError) -> Self {
        let problem = |code| Self::new(code, error.to_string());

        match &error {
            KeyError::Missing => problem(Code::IdempotencyKeyMissing),
            KeyError::Invalid => problem(Code::IdempotencyKeyInvalid),
            KeyError::InProgress => problem(Code::IdempotencyKeyInProgress),
            KeyError::Conflict { operation_id } => {
                problem(Code::IdempotencyKeyConflict).with_operation(operation_id)
            }
            KeyError::Expired { operation_id } => {
                problem(Code::IdempotencyKeyExpired).with_operation(operation_id)
            }
        }
    }
}

impl From<diesel::result::Error> for Problem {
    fn from(error: diesel::result::Error) -> Self {
        // Diesel doesn't expose the SQLSTATE. If PostgreSQL's messages aren't in English, a lock
        // timeout becomes a 500, which clients retry too.
        if error.to_string() == "canceling statement due to lock timeout" {
            return Self::unavailable(error);
        }

        Self::internal(error)
    }
}

impl From<serde_json::Error> for Problem {
    fn from(error: serde_json::Error) -> Self {
        Self::internal(error)
    }
}
