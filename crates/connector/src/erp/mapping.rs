//! Mappings: which of the ERP's products or taxes stands for something that an order names.
//!
//! Operators make them at the desk, after a delivery has failed with
//! [`Failure::Unmapped`](crate::Failure::Unmapped). They take precedence over the options of `erp
//! set`.

use std::collections::BTreeMap;
use std::fmt;

use model::order::{LineKind, OrderLine};

use super::options::Named;
use super::tax;
use crate::Failure;

/// The most [`Candidate`]s that a search returns.
pub const MAX_CANDIDATES: usize = 20;

/// What a mapping maps. Its stored form is `sku:MUG-01`, `line:fee` or `tax:DE:19`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A shop's SKU, to a product code.
    Sku(String),
    /// All lines of a kind other than goods, to a product code.
    Line(LineKind),
    /// A tax rate, named as in `--tax`, to the id of a tax.
    Tax(String),
}

impl Source {
    /// What selects the product of a line. `None` for goods without a SKU.
    #[must_use]
    pub fn of_line(line: &OrderLine) -> Option<Source> {
        match line.kind {
            LineKind::Product => line.sku.clone().map(Source::Sku),
            kind => Some(Source::Line(kind)),
        }
    }

    /// Parses the stored form.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Source> {
        let (kind, name) = text.split_once(':').filter(|(_, name)| !name.is_empty())?;
        match kind {
            "sku" => Some(Source::Sku(name.to_owned())),
            "line" => LineKind::from_text(name).filter(|kind| *kind != LineKind::Product).map(Source::Line),
            "tax" => tax::check(&[Named(name.to_owned(), 1)]).ok().map(|()| Source::Tax(name.to_owned())),
            _ => None,
        }
    }

    /// Whether `target` has the form of a product code or of a tax id, whichever this needs.
    #[must_use]
    pub fn accepts(&self, target: &str) -> bool {
        match self {
            Source::Sku(_) | Source::Line(_) => !target.trim().is_empty(),
            Source::Tax(_) => target.parse::<u32>().is_ok_and(|id| id > 0),
        }
    }

    /// A noun phrase for operators: `SKU MUG-01`, `fee lines`, `19 % tax (DE)`.
    #[must_use]
    pub fn label(&self) -> String {
        match self {
            Source::Sku(sku) => format!("SKU {sku}"),
            Source::Line(kind) => format!("{} lines", kind.as_str().replace('_', " ")),
            Source::Tax(name) => match tax::key(name) {
                (Some(scope), rate) => format!("{rate} % tax ({scope})"),
                (None, rate) => format!("{rate} % tax"),
            },
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Sku(sku) => write!(f, "sku:{sku}"),
            Source::Line(kind) => write!(f, "line:{kind}"),
            Source::Tax(name) => write!(f, "tax:{name}"),
        }
    }
}

/// The mappings of one connection. They are stored as a JSON object, from source to target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mappings(BTreeMap<String, String>);

impl Mappings {
    /// Parses the stored form.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`] if it is unreadable.
    pub fn read(stored: &str) -> Result<Mappings, Failure> {
        let all = serde_json::from_str(stored);
        all.map(Mappings).map_err(|error| Failure::Misconfigured(format!("invalid mappings: {error}")))
    }

    /// The stored form.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(&self.0).expect("a map of strings always serialises to JSON")
    }

    /// The target of a source.
    #[must_use]
    pub fn get(&self, source: &Source) -> Option<&str> {
        self.0.get(&source.to_string()).map(String::as_str)
    }

    /// Sets the target of a source, or removes its mapping.
    pub fn set(&mut self, source: &Source, target: Option<String>) {
        match target {
            Some(target) => self.0.insert(source.to_string(), target),
            None => self.0.remove(&source.to_string()),
        };
    }

    /// Every source with its target.
    pub fn all(&self) -> impl Iterator<Item = (Source, &str)> {
        self.0.iter().filter_map(|(source, target)| Some((Source::from_text(source)?, target.as_str())))
    }
}

/// A product or tax of the ERP that an operator can choose as a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The product's code, or the tax's id.
    pub target: String,
    /// Its name in the ERP.
    pub name: String,
}

#[cfg(test)]
mod tests {
    use super::Source;

    #[test]
    fn sources_round_trip() {
        for text in ["sku:MUG-01", "sku:a:b c", "line:gift_card", "tax:19", "tax:DE:5.5", "tax:EU:0"] {
            assert_eq!(Source::from_text(text).map(|source| source.to_string()).as_deref(), Some(text));
        }
        for text in ["", "sku:", "MUG-01", "line:product", "line:freight", "tax:high", "tax:XX:19", "unit:KGM"] {
            assert_eq!(Source::from_text(text), None, "{text}");
        }
    }
}
