//! The service's own error type. Its responses are plain text, unlike the example's.

use std::fmt;

use actix_web::error::BlockingError;
use actix_web::http::StatusCode;
use actix_web::{HttpResponse, ResponseError};
use diesel::r2d2::PoolError;

#[derive(Debug)]
pub enum AppError {
    BadRequest(String),
    Unauthenticated,
    NotFound,
    Conflict(String),
    TryAgain(String),
    /// An error that the command itself returns.
    Refused(StatusCode),
    Internal,
}

impl fmt::Display for AppError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadRequest(text) | Self::Conflict(text) | Self::TryAgain(text) => {
                text.fmt(formatter)
            }
            _ => self.status_code().fmt(formatter),
        }
    }
}

impl ResponseError for AppError {
    fn status_code(&self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Conflict(_) | Self::TryAgain(_) => StatusCode::CONFLICT,
            Self::Refused(status) => *status,
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        if let Self::TryAgain(_) = self {
            response.insert_header(("Retry-After", "1"));
        }

        response.content_type("text/plain").body(self.to_string())
    }
}

impl From<diesel::result::Error> for AppError {
    fn from(_: diesel::result::Error) -> Self {
        Self::Internal
    }
}

impl From<PoolError> for AppError {
    fn from(_: PoolError) -> Self {
        Self::Internal
    }
}

impl From<BlockingError> for AppError {
    fn from(_: BlockingError) -> Self {
        Self::Internal
    }
}
