//! Collects what could not be applied, so that the other steps can still run. No I/O.

use connector::Failure;

use crate::failure::is_lasting;

/// What could not be applied, in words for staff.
#[derive(Clone, Default)]
pub(super) struct Problems(Vec<String>);

impl Problems {
    pub(super) fn add(&mut self, problem: String) {
        if !self.0.contains(&problem) {
            self.0.push(problem);
        }
    }

    /// Records a failure that a retry would not mend, and returns `None` in its place. Any other
    /// failure is passed on, and ends the attempt.
    ///
    /// A conflict is recorded like a rejection, because it would hold up the order's later messages.
    pub(super) fn record_rejection<T>(
        &mut self,
        result: Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(failure) if is_lasting(&failure) => {
                self.add(failure.to_string());
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All problems in one text, if there are any.
    pub(super) fn text(&self) -> Option<String> {
        if self.is_empty() {
            return None;
        }
        Some(self.0.join(". Also, "))
    }
}
