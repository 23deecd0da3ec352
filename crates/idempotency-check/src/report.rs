//! The results. `Display` gives the text report and `Serialize` the JSON.

use std::fmt;

use serde::Serialize;

use crate::client::Credential;

/// Explains the likely causes. A released binary is used outside the repository, so the release
/// workflow compiles the page's URL in.
const GUIDE: &str = match option_env!("IDEMPOTENCY_GUIDE_URL") {
    Some(url) => url,
    None => "docs/adopting.md#common-mistakes",
};

/// A failure with more exchanges than this shows them only with `--verbose`.
const SHORT_EVIDENCE: usize = 4;

/// The results of one run.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The endpoint that was tested, without its query.
    pub url: String,
    /// Whether effects were counted with `--count`, rather than inferred from responses.
    pub effects_counted: bool,
    /// One for each rule.
    pub findings: Vec<Finding>,
}

/// The result of one rule.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// The rule's stable id, as `--only` takes it.
    pub id: &'static str,
    /// The rule's group.
    pub group: Group,
    /// What the rule demands.
    pub rule: &'static str,
    /// Whether the API meets it.
    pub verdict: Verdict,
    /// What was observed, or why the rule was not tested.
    pub detail: String,
    /// What goes wrong if an API breaks the rule.
    pub harm: &'static str,
    /// The usual mistake behind a failure of a safety rule.
    pub likely_cause: Option<&'static str>,
    /// Whether `--strict` accepts that the rule was not tested.
    pub optional: bool,
    /// The requests, in order.
    pub evidence: Vec<Exchange>,
}

/// Where a rule comes from. Only safety rules can fail a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Group {
    /// Breaking it duplicates, loses or leaks something.
    Safety,
    /// The IETF draft "The Idempotency-Key HTTP Header Field".
    Draft,
    /// What clients commonly expect.
    Convention,
}

/// Whether the API meets a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The checker tried to break the rule, and could not.
    Passed,
    /// The API broke a safety rule.
    Failed,
    /// The API differs from the draft or from a convention, as safe APIs do. Stripe's does too.
    Note,
    /// An option is missing, or the situation could not be provoked.
    NotTested,
    /// An option of the rule did not work, or the API stopped responding.
    Error,
}

/// A request and its response. It holds no header but the key, so that reports can be shared.
#[derive(Debug, Serialize)]
pub struct Exchange {
    /// The request's role in the rule, such as `retry`.
    pub step: &'static str,
    /// The method and the URL, without its query.
    pub request: String,
    /// The idempotency key.
    pub key: Option<String>,
    /// Which credential it carried.
    pub credential: Credential,
    /// The beginning of the request body.
    pub payload: String,
    /// The status code, or `None` without a response.
    pub status: Option<u16>,
    /// The beginning of the response body.
    pub response: Option<String>,
    /// How many times in a row this happened.
    pub times: u32,
}

impl Exchange {
    /// Whether this adds nothing to `earlier`. Error bodies may differ, as they often carry a trace
    /// id.
    pub(crate) fn repeats(&self, earlier: &Self) -> bool {
        let is_error = self.status.is_some_and(|status| status >= 400);
        (self.step, &self.key, &self.payload) == (earlier.step, &earlier.key, &earlier.payload)
            && self.request == earlier.request
            && self.status == earlier.status
            && (is_error || self.response == earlier.response)
    }
}

impl Report {
    /// Whether every safety rule that `--strict` demands has passed.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let mut safety = self
            .findings
            .iter()
            .filter(|finding| finding.group == Group::Safety);
        safety.all(|finding| finding.verdict == Verdict::Passed || finding.optional)
    }

    /// The ids of the safety rules with this verdict.
    #[must_use]
    pub fn safety_rules(&self, verdict: Verdict) -> Vec<&'static str> {
        let safety = self
            .findings
            .iter()
            .filter(|finding| finding.group == Group::Safety);
        safety
            .filter(|finding| finding.verdict == verdict)
            .map(|finding| finding.id)
            .collect()
    }
}

/// Explains failed safety rules briefly. The alternate form, `{:#}`, shows all evidence.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for findings in self.findings.chunk_by(|one, next| one.group == next.group) {
            let heading = match findings[0].group {
                Group::Safety => "Safety",
                Group::Draft => "IETF draft (reported only)",
                Group::Convention => "Conventions (reported only)",
            };
            writeln!(f, "{heading}")?;
            for finding in findings {
                finding.fmt(f)?;
            }
            writeln!(f)?;
        }
        if !self.effects_counted {
            writeln!(
                f,
                "Effects were inferred from responses. Pass --count to count them, or --id if replays vary."
            )?;
        }
        let [passed, failed, not_tested] = [Verdict::Passed, Verdict::Failed, Verdict::NotTested]
            .map(|verdict| self.safety_rules(verdict).len());
        write!(
            f,
            "Safety rules: {passed} passed, {failed} failed, {not_tested} not tested"
        )?;
        match self.safety_rules(Verdict::Error).len() {
            0 => writeln!(f, "."),
            errors => writeln!(f, ", {errors} with an error."),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_unsafe = self.verdict == Verdict::Failed;
        let verdict = match self.verdict {
            Verdict::Passed => "passed",
            Verdict::Failed => "FAILED",
            Verdict::Note => "note",
            Verdict::NotTested => "not tested",
            Verdict::Error => "ERROR",
        };
        writeln!(
            f,
            "  {verdict:<11} {:<20} {} ({})",
            self.id, self.rule, self.detail
        )?;
        if is_unsafe || f.alternate() {
            writeln!(f, "{:14}Harm: {}", "", self.harm)?;
        }
        if is_unsafe && let Some(cause) = self.likely_cause {
            writeln!(f, "{:14}Likely cause: {cause}", "")?;
            writeln!(f, "{:14}Guide: {GUIDE}", "")?;
        }
        if f.alternate() || (is_unsafe && self.evidence.len() <= SHORT_EVIDENCE) {
            self.evidence
                .iter()
                .try_for_each(|exchange| exchange.fmt(f))?;
        } else if is_unsafe {
            writeln!(
                f,
                "{:14}To see the requests: --verbose --only {}",
                "", self.id
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = if self.times > 1 {
            format!(", {} times", self.times)
        } else {
            String::new()
        };
        let key = self.key.as_deref().unwrap_or("none");
        writeln!(
            f,
            "{:14}> {}{times}: {}, key {key}, {}",
            "", self.step, self.request, self.payload
        )?;
        match self.status.zip(self.response.as_ref()) {
            Some((status, body)) => writeln!(f, "{:14}< {status} {body}", ""),
            None => writeln!(f, "{:14}< no response", ""),
        }
    }
}
