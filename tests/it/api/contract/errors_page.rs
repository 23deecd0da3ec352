//! `docs/errors.md` is generated from the error catalogue.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use model::body::code;
use order_service::problem::{CATALOGUE, Retry, Storage};

use super::stored;

const HEAD: &str = "# Errors

Every error is `application/problem+json` (RFC 9457). Branch on `error`, display `detail` and `message`, and quote `traceId`
when you report a problem. A code's meaning and status never change; later releases may add codes.

- **Retry: same key.** Send the same request with the same idempotency key, after `Retry-After` if present.
- **Stored: yes.** A command's response is stored under its key and replayed until the TTL ends (7 days by default), so a
  corrected request needs a new key. Reads store nothing.

| `error` | status | retry | stored | meaning | what to do |
|---|---|---|---|---|---|
";

const DETAILS: &str = "
## Validation errors

`InvalidRequest` lists every violation in `details`, each with a JSON Pointer (RFC 6901), a code and a message. The codes
are: ";

fn page() -> String {
    let mut page = HEAD.to_owned();
    for entry in CATALOGUE {
        let retry = match entry.retry {
            Retry::SameKey => "same key",
            Retry::No => "no",
        };
        let recorded = match entry.storage {
            Storage::Stored => "yes",
            Storage::NotStored => "no",
        };
        let (name, status, title, advice) = (entry.name, entry.status, entry.title, entry.advice);
        writeln!(
            page,
            "| `{name}` | {status} | {retry} | {recorded} | {title} | {advice} |"
        )
        .expect("writing to a String cannot fail");
    }
    let codes = code::ALL
        .iter()
        .map(|code| format!("`{code}`"))
        .collect::<Vec<_>>()
        .join(", ");
    page + DETAILS + codes.as_str() + ".\n"
}

#[test]
fn the_errors_page_matches_the_catalogue() {
    let page = page();
    if stored("docs/errors.md") != page {
        let right = Path::new(env!("CARGO_TARGET_TMPDIR")).join("errors.md");
        fs::write(&right, page).expect("the target directory is writable");
        panic!(
            "docs/errors.md is out of date: copy {} over it and review the diff",
            right.display()
        );
    }
}
