//! The API under test, and how to call it.

use std::path::PathBuf;
use std::time::Duration;

use url::Url;

/// clap turns `{n}` into a line break and has no escape, so an invisible style code splits it.
const BODY_HELP: &str =
    "A valid request body. Each {{n\x1b[0m}} in it becomes a number, to make payloads differ";

/// Describes the API under test.
#[derive(clap::Parser)]
pub struct Options {
    /// The endpoint to test. Each new key must create something there
    pub url: Url,

    /// A valid request body, with `{{n}}` where payloads may differ
    #[arg(long, value_name = "FILE", help = BODY_HELP)]
    pub body: PathBuf,

    /// A header for every request, as 'Name: value'. Content-Type defaults to application/json
    #[arg(short = 'H', long = "header", value_name = "HEADER")]
    pub headers: Vec<String>,

    /// The HTTP method
    #[arg(short = 'X', long, default_value = "POST", value_parser = ["POST", "PUT", "PATCH", "DELETE"])]
    pub method: String,

    /// The credential of a second client, as 'Name: value'
    #[arg(long, value_name = "HEADER")]
    pub other_auth: Option<String>,

    /// Another endpoint that accepts the same body. If there is none, or it rejects a used key,
    /// pass this twice, for one route with two ids
    #[arg(long = "other-url", value_name = "URL")]
    pub other_urls: Vec<Url>,

    /// The request body for a pair of --other-url, instead of --body
    #[arg(long, value_name = "FILE")]
    pub other_body: Option<PathBuf>,

    /// The same endpoint on a second process that shares the first one's database
    #[arg(long, value_name = "URL")]
    pub second_instance: Option<Url>,

    /// The status with which the API deliberately answers a retry, instead of the first result
    #[arg(long, value_name = "STATUS", value_parser = clap::value_parser!(u16).range(200..500))]
    pub already_done: Option<u16>,

    /// The header that carries the idempotency key
    #[arg(long, value_name = "NAME", default_value = "Idempotency-Key")]
    pub key_header: String,

    /// The header that carries the credential
    #[arg(long, value_name = "NAME", default_value = "Authorization")]
    pub auth_header: String,

    /// The response header that marks a replay
    #[arg(long, value_name = "NAME", default_value = "Idempotent-Replayed")]
    pub replay_header: String,

    /// A JSON pointer to the id in a response, such as /data/id. Without it, bodies are compared
    #[arg(long, value_name = "POINTER")]
    pub id: Option<String>,

    /// Run only the control and these rules
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    pub only: Vec<String>,

    /// The number of concurrent requests
    #[arg(long, value_name = "N", default_value_t = 12, value_parser = clap::value_parser!(u32).range(2..=256))]
    pub concurrency: u32,

    /// How long to wait for a response, a command or a restart
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = humantime::parse_duration)]
    pub timeout: Duration,

    /// How long a key may stay locked after a disconnect, an error or a crash
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = humantime::parse_duration)]
    pub lock_timeout: Duration,

    /// Certificates to trust in addition to the system's, in PEM format
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,

    /// Print only the size of request and response bodies
    #[arg(long)]
    pub redact: bool,

    /// Allow an address other than loopback. The checker makes real writes
    #[arg(long)]
    pub allow_remote: bool,
}
