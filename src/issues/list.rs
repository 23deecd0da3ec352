//! The issues of one order, in memory.

use super::{Issue, IssueCode, State};

/// The issues of an order, including closed ones. Code and subject identify each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssueList(pub Vec<(Issue, State)>);

impl IssueList {
    /// The open issues with this code.
    pub fn open(&self, code: IssueCode) -> impl Iterator<Item = &Issue> {
        self.0
            .iter()
            .filter(move |(issue, state)| issue.code == code && *state == State::Open)
            .map(|(issue, _)| issue)
    }

    /// Whether an issue with one of these codes is open.
    #[must_use]
    pub fn has_open(&self, codes: &[IssueCode]) -> bool {
        self.0
            .iter()
            .any(|(issue, state)| *state == State::Open && codes.contains(&issue.code))
    }

    /// Adds or updates an issue. One that an operator has closed stays closed.
    pub fn raise(&mut self, issue: Issue) {
        match self.0.iter_mut().find(|(known, _)| known.is(&issue)) {
            Some((known, State::Open)) => *known = issue,
            Some((_, State::Closed)) => {}
            None => self.0.push((issue, State::Open)),
        }
    }

    /// Removes the open issues whose cause is gone.
    pub fn end(&mut self, is_over: impl Fn(&Issue) -> bool) {
        self.0
            .retain(|(issue, state)| *state == State::Closed || !is_over(issue));
    }

    /// Raises `raised`, and ends the other open issues with one of these codes.
    pub fn replace(&mut self, codes: &[IssueCode], raised: Vec<Issue>) {
        self.end(|issue| {
            codes.contains(&issue.code) && !raised.iter().any(|other| other.is(issue))
        });
        for issue in raised {
            self.raise(issue);
        }
    }

    /// Makes `raised` the only issue with this code. Closed ones go too, so that a cause which comes
    /// back is reported again.
    pub fn set(&mut self, code: IssueCode, raised: Option<Issue>) {
        self.0.retain(|(issue, _)| {
            issue.code != code || raised.as_ref().is_some_and(|raised| raised.is(issue))
        });
        if let Some(issue) = raised {
            self.raise(issue);
        }
    }
}
