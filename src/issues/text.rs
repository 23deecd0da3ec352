//! Renders the text of an issue from its code and its parameters. An issue is identified by its code
//! and its subject, so its text can be reworded freely.
//!
//! The reader is a shop's clerk. The first sentence says what is wrong, with the figures. The rest
//! says what to do, in the order of doing it, and names buttons by their labels. Commands, options
//! and error messages belong into the technical text, which the desk shows as "Details".

use super::declaration::Detail;
use super::{Choice, Issue, IssueCode};
use model::text::sentence;

/// In an issue's advice, stands for the sales order together with its number.
pub(crate) const SALES_ORDER: &str = "{sales order}";

const CHECK_PAYMENT_FIRST: &str = "Before you return any money, check that the customer has paid: \
                                   this order is on account, and the ERP doesn't show its payment.";

/// What a clerk reads of an issue, apart from its choices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wording {
    /// One sentence.
    pub what_is_wrong: String,
    /// What else is known, and then the steps, or a question.
    pub what_to_do: String,
}

impl IssueCode {
    /// The heading under which the issues with this code are listed.
    #[must_use]
    pub fn heading(self) -> &'static str {
        self.declaration().heading
    }
}

impl Issue {
    /// The [main text](Issue::main_text), followed by the [technical one](Issue::technical_text).
    #[must_use]
    pub fn text(&self) -> String {
        let main_text = self.main_text();
        match self.technical_text() {
            Some(technical_text) => format!("{main_text} {technical_text}"),
            None => main_text,
        }
    }

    /// The [wording](Issue::wording) as one paragraph, followed by each of the choices.
    #[must_use]
    pub fn main_text(&self) -> String {
        let wording = self.wording();

        let mut parts = vec![wording.what_is_wrong, wording.what_to_do];
        for Choice { answer, step } in self.offered_choices() {
            parts.push(format!("{answer}: {step}."));
        }

        paragraph(parts)
    }

    /// Says what is wrong, and what to do.
    #[must_use]
    pub fn wording(&self) -> Wording {
        if let Some(wording) = self.wording_of_whole_text() {
            return wording;
        }

        let declared = self.code.declaration();
        let mut what_is_wrong = self.fill_in(declared.problem);

        // A detail that is an error message goes into the technical text instead.
        let mut detail = match &self.params.detail {
            Some(detail) if declared.detail != Detail::Error => sentence(detail),
            _ => String::new(),
        };

        if declared.detail == Detail::BeginsWithProblem
            && let Some((first, rest)) = split_first_sentence(&detail)
        {
            (what_is_wrong, detail) = (first.to_owned(), rest.to_owned());
        }

        // The value of a declined cancellation is the ERP's reason, which says more than the detail.
        if self.code == IssueCode::CancelRejected
            && let Some(reason) = &self.params.value
        {
            what_is_wrong = sentence(&format!("the order could not be cancelled: {reason}"));
            detail.clear();
        }

        let advice = self.params.advice.as_deref().unwrap_or(declared.advice);
        let sales_order = match &self.params.erp_reference {
            Some(number) => format!("sales order {number}"),
            None => "the sales order".to_owned(),
        };
        let mut parts = vec![detail, advice.replace(SALES_ORDER, &sales_order)];

        if let Some(erp_reference) = &self.params.erp_reference
            && !advice.contains(SALES_ORDER)
        {
            // A question has to stay next to its answers.
            let has_answers = self.code.is_question() || !self.offered_choices().is_empty();
            let place = if has_answers { 0 } else { parts.len() };
            parts.insert(
                place,
                format!("Its sales order in the ERP is {erp_reference}."),
            );
        }

        if self.params.may_be_unpaid {
            parts.insert(0, CHECK_PAYMENT_FIRST.to_owned());
        }

        Wording {
            what_is_wrong,
            what_to_do: paragraph(parts),
        }
    }

    /// What an administrator needs beyond the main text: the original error, and a hint.
    #[must_use]
    pub fn technical_text(&self) -> Option<String> {
        if self.is_whole_text() {
            return None;
        }

        let declared = self.code.declaration();

        let mut parts = Vec::new();
        if declared.detail == Detail::Error {
            parts.extend(self.params.detail.as_deref().map(sentence));
        }
        if !declared.hint.is_empty() {
            parts.push(sentence(&self.fill_in(declared.hint)));
        }
        parts.extend(self.params.hint.as_deref().map(sentence));

        (!parts.is_empty()).then(|| paragraph(parts))
    }

    /// Replaces the placeholders of a template. `{amount}` becomes " (5.00 EUR)", or nothing if the
    /// issue has no amount. `{value}` becomes the value, or "?" if the issue has none.
    fn fill_in(&self, template: &str) -> String {
        let amount = match (&self.params.amount, &self.params.currency) {
            (Some(amount), Some(currency)) => format!(" ({amount} {currency})"),
            _ => String::new(),
        };
        let value = self.params.value.as_deref().unwrap_or("?");

        template
            .replace("{amount}", &amount)
            .replace("{value}", value)
    }
}

/// Joins sentences, and leaves out empty ones.
fn paragraph(mut parts: Vec<String>) -> String {
    parts.retain(|part| !part.is_empty());
    parts.join(" ")
}

/// The first sentence with its full stop, and the rest. `None` if no sentence follows a full stop.
pub(super) fn split_first_sentence(text: &str) -> Option<(&str, &str)> {
    let full_stop = text.find(". ")?;
    let (first, rest) = text.split_at(full_stop + 1);
    Some((first, rest.trim_start()))
}

#[cfg(test)]
mod tests {

    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn an_error_is_not_in_the_main_text() {
        let issue = Issue::new(IssueCode::ChangeRejected)
            .value("a new line")
            .detail("psycopg2 error");

        assert_snapshot!(issue.main_text(), @"The ERP did not apply a change: a new line. Make the change in the ERP by hand, then choose Done.");
        assert_eq!(issue.technical_text().unwrap(), "Psycopg2 error.");
    }

    #[test]
    fn the_figures_of_a_difference_are_its_first_sentence() {
        let issue = Issue::new(IssueCode::NetSaleDiffers)
            .detail("the net sale is 5.00 EUR in the shop and 4.00 EUR in the ERP. Why?")
            .choices(&[("By mistake", "undo it")])
            .erp_reference(Some("S1"));

        let wording = issue.wording();
        assert_snapshot!(wording.what_is_wrong, @"The net sale is 5.00 EUR in the shop and 4.00 EUR in the ERP.");
        assert_snapshot!(wording.what_to_do, @"Its sales order in the ERP is S1. Why?");
    }

    #[test]
    fn an_issues_own_advice_replaces_that_of_its_code() {
        let euro = model::money::Currency::from_code("EUR").unwrap();
        let issue = Issue::new(IssueCode::RefundNotSent)
            .amount(5.into(), euro)
            .advice("Wait.");

        assert_snapshot!(issue.text(), @"The shop has a refund (5.00 EUR) that was not sent to the ERP. Wait.");
    }
}
