//! A form never loses what was typed. When a page is shown again in response to one of its forms,
//! that form has its input back.
//!
//! A template gets a [`Typed`] from the layout for each form that has input, prints it inside the
//! form, and takes each field's value from it. `desk.js` does the same for the browser's own Back
//! button, which sends no form.

use std::fmt::Display;

use askama::Template;

/// The fields that are worth repeating if their form is gone, each with its label.
const LABELS: [(&str, &str); 6] = [
    ("amount", "Amount"),
    ("date", "Date"),
    ("method", "Method"),
    ("reference", "Reference"),
    ("erpReference", "ERP reference"),
    ("reason", "Reason"),
];

/// The fields of the form that has led back to its page. Empty for any other page.
#[derive(Clone, Default)]
pub struct SentForm(pub Vec<(String, String)>);

impl SentForm {
    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.0.iter().filter(move |(known, _)| known == name);
        named.map(|(_, value)| value.as_str())
    }

    /// The input of the form with this name. `subject` tells apart a page's forms that share one.
    pub fn typed(&self, name: &str, subject: impl Display) -> Typed<'_> {
        let id = format!("{name}:{subject}");
        let is_this_form = self.values("formId").any(|sent| sent == id);
        Typed {
            id,
            sent: is_this_form.then_some(self),
        }
    }

    /// What was entered, with labels.
    pub fn entries(&self) -> Vec<(&'static str, &str)> {
        LABELS
            .into_iter()
            .filter_map(|(name, label)| Some((label, self.values(name).next()?)))
            .filter(|(_, value)| !value.trim().is_empty())
            .collect()
    }
}

/// The input of one form. It prints as the hidden field that identifies the form.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<input type="hidden" name="formId" value="{{ id }}"{% if self.is_returned() %} data-returned{% endif %}>"#
)]
pub struct Typed<'a> {
    id: String,
    sent: Option<&'a SentForm>,
}

impl askama::filters::HtmlSafe for Typed<'_> {}

impl Typed<'_> {
    /// Whether this is the form that was sent.
    pub fn is_returned(&self) -> bool {
        self.sent.is_some()
    }

    /// What was typed into a field, or else its usual value.
    pub fn or(&self, name: &str, usual: &str) -> String {
        let typed = self.sent.and_then(|sent| sent.values(name).next());
        typed.unwrap_or(usual).to_owned()
    }

    /// What was typed into a field that starts empty.
    pub fn text(&self, name: &str) -> String {
        self.or(name, "")
    }

    /// Whether the issue with this ID was selected. A preview sends its ID as part of a token.
    pub fn has_selected(&self, id: &str) -> bool {
        self.sent.is_some_and(|sent| {
            let mut tokens = sent.values("issue").chain(sent.values("leftOut"));
            tokens.any(|token| token.contains(id))
        })
    }
}
