//! Normalisation, version 1: which differences between bodies are significant. **Frozen.**
//!
//! Stored fingerprints depend on these rules, so a change would turn retries into conflicts; add a
//! new version instead. Normalisation never fails and treats invalid bodies like valid ones, so
//! changing a validation rule changes no fingerprint.

use super::{Kind, Object, decimal, instant};
use crate::json::Json;

impl Object {
    /// Removes insignificant differences. Two bodies are the same request if the
    /// [`canonical`](Json::canonical) texts of their normal forms are equal.
    ///
    /// In declared fields, `null`, default values and empty optional arrays are dropped. Decimals
    /// become canonical strings, codes upper case, and timestamps UTC. Everything else (text,
    /// unknown fields, values of the wrong type, free-form objects) is kept as sent.
    #[must_use]
    pub fn normal(&self, body: &Json) -> Json {
        let Json::Object(sent) = body else {
            return body.clone();
        };
        let known = self.fields.iter().filter_map(|field| {
            let value = normalise(&field.kind, body.get(field.name)?);
            (!field.counts_as_absent(&value)).then(|| (field.name.into(), value))
        });
        let unknown = sent
            .iter()
            .filter(|(name, _)| self.field(name).is_none())
            .cloned();
        Json::Object(known.chain(unknown).collect())
    }
}

fn normalise(kind: &Kind, value: &Json) -> Json {
    let normal = match (kind, value) {
        (Kind::Decimal(_), value) => {
            decimal::read(value).map(|number| Json::Text(number.as_str().to_owned()))
        }
        // ASCII only, because other case mappings depend on the Unicode version.
        (Kind::Currency | Kind::Country, Json::Text(code)) => {
            Some(Json::Text(code.to_ascii_uppercase()))
        }
        (Kind::Instant, Json::Text(text)) => {
            instant::read(text).map(|moment| Json::Text(instant::write(moment)))
        }
        (Kind::Object(schema), value) => Some(schema.normal(value)),
        (Kind::List { of, .. }, Json::Array(elements)) => Some(Json::Array(
            elements
                .iter()
                .map(|element| normalise(of, element))
                .collect(),
        )),
        _ => None,
    };
    normal.unwrap_or_else(|| value.clone())
}
