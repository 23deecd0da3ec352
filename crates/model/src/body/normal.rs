//! Normalisation, version 1: what of a body is content and what is spelling. **Frozen.**
//!
//! Fingerprints of version 1 are stored with these rules in them; a change here would turn honest retries into
//! conflicts, so another rule is another version beside this one. The rules are total: they never fail, and treat a
//! valid and an invalid body alike, so that a change of a validation rule changes no fingerprint.

use super::{Kind, Object, decimal, instant};
use crate::json::Json;

impl Object {
    /// The body with every insignificant difference removed; two bodies are the same intent when the
    /// [`canonical`](Json::canonical) texts of their normal forms are equal.
    ///
    /// Of the members in the table: `null` is dropped, and so are a value equal to the default and an empty optional
    /// array. Decimals become canonical text, whether they came as number or as text. Codes become upper case, instants
    /// UTC. Everything else (text, members not in the table, values of a wrong kind, the inside of a bag) is kept as sent.
    #[must_use]
    pub fn normal(&self, body: &Json) -> Json {
        let Json::Object(sent) = body else {
            return body.clone();
        };
        let known = self.members.iter().filter_map(|member| {
            let value = normalise(&member.kind, body.get(member.name)?);
            (!member.counts_as_absent(&value)).then(|| (member.name.into(), value))
        });
        let unknown = sent.iter().filter(|(name, _)| self.member(name).is_none()).cloned();
        Json::Object(known.chain(unknown).collect())
    }
}

fn normalise(kind: &Kind, value: &Json) -> Json {
    let normal = match (kind, value) {
        (Kind::Decimal(_), value) => decimal::read(value).map(|number| Json::Text(number.as_str().to_owned())),
        // ASCII only: the mapping of other letters depends on the Unicode version of the day.
        (Kind::Currency | Kind::Country, Json::Text(code)) => Some(Json::Text(code.to_ascii_uppercase())),
        (Kind::Instant, Json::Text(text)) => instant::read(text).map(|moment| Json::Text(instant::write(moment))),
        (Kind::Object(table), value) => Some(table.normal(value)),
        (Kind::List { of, .. }, Json::Array(elements)) => {
            Some(Json::Array(elements.iter().map(|element| normalise(of, element)).collect()))
        }
        _ => None,
    };
    normal.unwrap_or_else(|| value.clone())
}
