//! Remembers master data and rights for a minute, so that not every order reads them again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use model::json::Json;

const TTL: Duration = Duration::from_mins(1);

/// Products are not among them: few orders have the same, and a code can move to another product.
const MASTER_DATA: &[&str] = &[
    "account.fiscal.position",
    "account.fiscal.position.account",
    "account.fiscal.position.tax",
    "account.journal",
    "account.payment.term",
    "account.tax",
    "delivery.carrier",
    "product.pricelist",
    "res.company",
    "res.country.state",
    "res.lang",
    "uom.uom",
];

/// Whether the result of a call may be reused. That of `has_group` may not, because it vouches for
/// a complete list of sales.
pub(super) fn is_cacheable(model: &str, method: &str) -> bool {
    match method {
        "context_get" | "default_get" | "fields_get" | "has_access" => true,
        "get_external_id" | "read" | "search_read" | "web_search_read" => {
            MASTER_DATA.contains(&model)
        }
        _ => false,
    }
}

type Entries = HashMap<String, (Instant, Json)>;

/// The cache of one connection. Clones share its entries.
#[derive(Clone, Default)]
pub(crate) struct Cache {
    entries: Arc<Mutex<Entries>>,
    /// Earlier entries are ignored.
    not_before: Option<Instant>,
}

impl Cache {
    /// A view that has only what is stored from now on.
    pub(crate) fn fresh(&self) -> Cache {
        Cache {
            not_before: Some(Instant::now()),
            ..self.clone()
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<Json> {
        self.entries()
            .get(key)
            .filter(|(stored, _)| self.is_valid(*stored))
            .map(|(_, value)| value.clone())
    }

    /// Like [`Cache::get`], for an entry that may be used only once.
    pub(crate) fn take(&self, key: &str) -> Option<Json> {
        self.entries()
            .remove(key)
            .filter(|(stored, _)| self.is_valid(*stored))
            .map(|(_, value)| value)
    }

    pub(crate) fn put(&self, key: String, value: Json) {
        let mut entries = self.entries();
        entries.retain(|_, (stored, _)| stored.elapsed() < TTL);
        entries.insert(key, (Instant::now(), value));
    }

    fn is_valid(&self, stored: Instant) -> bool {
        stored.elapsed() < TTL && self.not_before.is_none_or(|start| stored >= start)
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
