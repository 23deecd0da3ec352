//! The result of a command ([`CommandOutput`] or [`CommandError`]) and its [`Outcome`]. The service sends exactly the bytes that it records.

use std::time::Duration;

use serde_json::Value;

use crate::db::{self, DbError};
use crate::json::Json;
use crate::problem::{Code, Problem};

/// A command that was carried out.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    /// HTTP status: 201 when something was made, else 200.
    pub status: u16,
    /// The state of the resource, the member `status` of the answer.
    pub state: &'static str,
    /// The member that holds the resource's id: `orderId`.
    pub id_member: &'static str,
    /// The resource's id.
    pub id: String,
    /// The resource's path; also its `Location` when it was made.
    pub path: String,
    /// The order that the command is about, where there is one.
    pub order_id: Option<String>,
    /// Whether the command enqueued a message: its operation is then `processing`, else `succeeded`.
    pub has_message: bool,
}

impl CommandOutput {
    /// What is recorded and sent.
    #[must_use]
    pub fn recorded(&self, operation_id: &str) -> StoredResponse {
        StoredResponse {
            status: self.status,
            content_type: "application/json".to_owned(),
            location: (self.status == 201).then(|| self.path.clone()),
            body: self.body(operation_id),
        }
    }

    /// The JSON document of the answer.
    fn body(&self, operation_id: &str) -> String {
        let links = [("self", self.path.as_str().into()), ("operation", Json::Text(operation_path(operation_id)))];
        Json::object([
            ("status", self.state.into()),
            (self.id_member, self.id.as_str().into()),
            ("operationId", operation_id.into()),
            ("links", Json::object(links)),
        ])
        .to_string()
    }
}

/// The path of an operation.
#[must_use]
pub fn operation_path(operation_id: &str) -> String {
    format!("/v1/operations/{operation_id}")
}

/// Why a command was not carried out.
#[derive(Debug)]
pub enum CommandError {
    /// A deterministic no of the rules: recorded and replayed like a success.
    Rejected(Box<Problem>),
    /// A failure of ours: everything is undone, and the key is free.
    Db(DbError),
}

impl From<Problem> for CommandError {
    fn from(problem: Problem) -> CommandError {
        CommandError::Rejected(Box::new(problem))
    }
}

impl From<DbError> for CommandError {
    fn from(fault: DbError) -> CommandError {
        CommandError::Db(fault)
    }
}

impl From<diesel::result::Error> for CommandError {
    fn from(error: diesel::result::Error) -> CommandError {
        CommandError::Db(error.into())
    }
}

/// The bytes and headers that are recorded and sent, the first time and every time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResponse {
    /// HTTP status code.
    pub status: u16,
    /// `Content-Type`.
    pub content_type: String,
    /// `Location`, when something was made.
    pub location: Option<String>,
    /// The body.
    pub body: String,
}

impl StoredResponse {
    /// The refusal that was recorded, where it is one, with all that it says in its `detail`.
    #[must_use]
    pub fn refusal(&self) -> Option<Problem> {
        if self.status < 400 {
            return None;
        }
        let body: Value = serde_json::from_str(&self.body).unwrap_or_default();
        let code = body["error"].as_str().and_then(Code::named).unwrap_or(Code::InternalError);
        let faults = body["details"].as_array().into_iter().flatten().filter_map(|fault| fault["message"].as_str());
        let words: Vec<&str> = body["detail"].as_str().into_iter().chain(faults).collect();
        Some(Problem::new(code, words.join(" ")))
    }
}

/// What a client is told about its command.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// This very call carried the command out, or was refused by the rules.
    First {
        /// What was recorded.
        recorded: StoredResponse,
        /// The end of the replay window, as of now.
        expires: db::Timestamp,
        /// Whether the rules said no.
        refused: bool,
    },
    /// The recorded answer of an earlier call.
    Replay {
        /// What was recorded.
        recorded: StoredResponse,
        /// The end of the replay window, as of now.
        expires: db::Timestamp,
        /// How much of the replay window is left.
        left: Duration,
    },
    /// The key stands for another request.
    Conflict(Box<Problem>),
    /// The key is spent: the answer is no longer kept.
    Expired(Box<Problem>),
    /// A rival works on this key, and did not come to an end in time.
    InProgress {
        /// The operation that the key stands for.
        operation_id: String,
    },
}

impl Outcome {
    /// The recorded answer, for callers inside this program.
    ///
    /// # Errors
    /// The problem where nothing was recorded for this request; 503 while a rival is in progress.
    pub fn recorded(self) -> Result<StoredResponse, Problem> {
        match self {
            Outcome::First { recorded, .. } | Outcome::Replay { recorded, .. } => Ok(recorded),
            Outcome::Conflict(problem) | Outcome::Expired(problem) => Err(*problem),
            Outcome::InProgress { .. } => Err(Problem::unavailable("The same command is being carried out.", 1)),
        }
    }
}
