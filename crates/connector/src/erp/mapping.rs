//! Mappings: which of the ERP's products or taxes stands for something that an order names.
//!
//! Operators make them at the desk, after a delivery has failed with
//! [`Failure::Unmapped`]. They take precedence over the options of `erp set`.

use std::collections::BTreeMap;

use model::order::{Order, OrderLine};

use super::tax::FirstRegions;
use crate::Failure;
pub use crate::source::Source;

/// The most [`Candidate`]s that a search returns.
pub const MAX_CANDIDATES: usize = 20;

/// The key under which [`FirstRegions`] are stored beside the mappings. It's no [`Source`].
const FIRST_REGIONS: &str = "first regions";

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
        all.map(Mappings)
            .map_err(|error| Failure::Misconfigured(format!("invalid mappings: {error}")))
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

    /// The ERP's product code of goods: their mapping, or else their SKU. A variant has no code while
    /// only its SKU is mapped: the SKU is known to be wrong, and its target may be another size.
    #[must_use]
    pub fn code_of<'a>(
        &'a self,
        sku: Option<&'a str>,
        variant_id: Option<&str>,
    ) -> Option<&'a str> {
        let unmapped_sku = || sku.filter(|sku| self.get(&Source::Sku((*sku).to_owned())).is_none());
        self.get(&Source::of_goods(sku, variant_id)?)
            .or_else(unmapped_sku)
    }

    /// [`Mappings::code_of`] a product line.
    #[must_use]
    pub fn code_of_line<'a>(&'a self, line: &'a OrderLine) -> Option<&'a str> {
        self.code_of(line.sku.as_deref(), line.variant_id.as_deref())
    }

    /// Sets the target of a source, or removes its mapping.
    pub fn set(&mut self, source: &Source, target: Option<String>) {
        match target {
            Some(target) => self.0.insert(source.to_string(), target),
            None => self.0.remove(&source.to_string()),
        };
    }

    /// The regional taxes for which the rates stand.
    #[must_use]
    pub fn first_regions(&self) -> FirstRegions {
        let stored = self.0.get(FIRST_REGIONS);
        stored.map_or_default(|stored| serde_json::from_str(stored).unwrap_or_default())
    }

    /// Notes the regional taxes of a new order. Returns whether that has changed anything.
    pub fn note_regions(&mut self, order: &Order) -> bool {
        let mut regions = self.first_regions();
        let has_changed = regions.note(order);
        if has_changed {
            let stored = serde_json::to_string(&regions).expect("it has only strings");
            self.0.insert(FIRST_REGIONS.to_owned(), stored);
        }
        has_changed
    }

    /// Every source with its target.
    pub fn all(&self) -> impl Iterator<Item = (Source, &str)> {
        self.0
            .iter()
            .filter_map(|(source, target)| Some((Source::from_text(source)?, target.as_str())))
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
