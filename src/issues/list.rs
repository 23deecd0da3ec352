//! The issues of one order, in memory, so that pure functions can raise and end them.

use super::{Issue, IssueCode, IssueState};

/// The issues of an order, including closed ones. Code and subject identify each issue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssueList(pub Vec<(Issue, IssueState)>);

impl IssueList {
    /// The open issues with this code.
    pub fn open(&self, code: IssueCode) -> impl Iterator<Item = &Issue> {
        self.0
            .iter()
            .filter(move |(issue, state)| issue.code == code && *state == IssueState::Open)
            .map(|(issue, _)| issue)
    }

    /// Whether an issue with one of these codes is open.
    #[must_use]
    pub fn has_open(&self, codes: &[IssueCode]) -> bool {
        self.0
            .iter()
            .any(|(issue, state)| *state == IssueState::Open && codes.contains(&issue.code))
    }

    /// Adds an issue, or updates its parameters if it is already open. An issue that an operator
    /// has closed stays as it is.
    pub fn raise(&mut self, issue: Issue) {
        let existing = self.0.iter_mut().find(|(known, _)| known.is(&issue));
        match existing {
            None => self.0.push((issue, IssueState::Open)),
            Some((known, IssueState::Open)) => *known = issue,
            Some((_, IssueState::Closed)) => {}
        }
    }

    /// Removes the open issues for which `is_over` returns `true`. Closed issues stay.
    pub fn end(&mut self, is_over: impl Fn(&Issue) -> bool) {
        self.0.retain(|(issue, state)| match state {
            IssueState::Open => !is_over(issue),
            IssueState::Closed => true,
        });
    }

    /// Raises each issue of `raised`, and ends every other open issue that has one of these codes.
    /// Closed issues stay.
    pub fn replace(&mut self, codes: &[IssueCode], raised: Vec<Issue>) {
        self.end(|issue| {
            let is_raised_again = raised.iter().any(|other| other.is(issue));
            codes.contains(&issue.code) && !is_raised_again
        });

        for issue in raised {
            self.raise(issue);
        }
    }

    /// Makes `raised` the only issue with this code, or removes all such issues if `raised` is
    /// `None`.
    ///
    /// Unlike [`replace`](IssueList::replace), this also removes closed issues that are not raised
    /// any more, so that a cause which comes back is reported again.
    pub fn set(&mut self, code: IssueCode, raised: Option<Issue>) {
        self.0.retain(|(issue, _)| {
            let is_raised_again = raised.as_ref().is_some_and(|raised| raised.is(issue));
            issue.code != code || is_raised_again
        });

        if let Some(issue) = raised {
            self.raise(issue);
        }
    }
}
