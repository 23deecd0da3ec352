//! The end of a run: a verdict for each step of the guide, and how much is still unknown.

use std::fmt;

use super::{Finding, RULES, Step, Verdict};

/// What a run has shown. A rule that it has left out counts as not tested.
pub struct Summary<'a>(pub &'a [Finding]);

/// How many rules have each verdict.
struct Counts {
    passed: usize,
    failed: usize,
    not_tested: usize,
}

impl Summary<'_> {
    /// Whether the receiver has broken a rule.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        self.counts(&Step::ALL).failed > 0
    }

    fn counts(&self, steps: &[Step]) -> Counts {
        let mut counts = Counts {
            passed: 0,
            failed: 0,
            not_tested: 0,
        };

        for rule in RULES.iter().filter(|rule| steps.contains(&rule.step)) {
            let finding = self.0.iter().find(|finding| finding.rule.id == rule.id);
            match finding.map(|finding| &finding.verdict) {
                Some(Verdict::Passed) => counts.passed += 1,
                Some(Verdict::Failed(_)) => counts.failed += 1,
                Some(Verdict::NotTested(_)) | None => counts.not_tested += 1,
            }
        }

        counts
    }
}

impl Counts {
    /// A step has passed only if every one of its rules has.
    fn verdict(&self) -> &'static str {
        if self.failed > 0 {
            "FAILED"
        } else if self.passed == 0 {
            "NOT TESTED"
        } else if self.not_tested > 0 {
            "INCOMPLETE"
        } else {
            "passed"
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} passed, {} failed, {} not tested",
            self.passed, self.failed, self.not_tested
        )
    }
}

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in Step::ALL {
            let counts = self.counts(&[step]);
            writeln!(f, "{:<11} {:<24} {counts}", counts.verdict(), step.title())?;
        }

        let total = self.counts(&Step::ALL);
        write!(f, "\n{total}.")?;

        if total.not_tested > 0 {
            write!(
                f,
                "\nWARNING: {} of the {} rules are NOT TESTED. The receiver may break any of them.",
                total.not_tested,
                RULES.len()
            )?;
        }
        Ok(())
    }
}
