//! The language and the state of a contact. Odoo accepts only those that it has.

use connector::Failure;
use connector::erp::text::non_blank;
use connector::erp::value;
use model::order::{Address, Order};
use serde_json::json;

use super::region;
use crate::api::Api;
use crate::session::Session;

/// The code of the active language for the order's locale, or else for the connection's default.
pub(super) async fn language(
    session: &Session<'_>,
    order: &Order,
) -> Result<Option<String>, Failure> {
    let customer = order.customer.as_ref();
    let of_order = customer.and_then(|customer| customer.locale.as_deref());
    let default = session.options.default_language.as_deref();

    for locale in of_order.into_iter().chain(default) {
        if let Some(code) = active_language(&session.api, locale).await? {
            return Ok(Some(code));
        }
    }
    Ok(None)
}

/// The code of the active language that is closest to a locale, such as `de_DE` for `de-AT`.
pub(crate) async fn active_language(api: &Api, locale: &str) -> Result<Option<String>, Failure> {
    let active = api.search("res.lang", json!([]), &["code"]).await?;
    let codes: Vec<&str> = active.iter().filter_map(|row| row.text("code")).collect();
    Ok(closest(locale, &codes).map(str::to_owned))
}

/// The id of the state that an address names, by its name or its code.
pub(super) async fn state_of(api: &Api, address: &Address) -> Result<Option<i64>, Failure> {
    let region = address.region.as_deref().and_then(non_blank);
    let Some((region, country)) = region.zip(address.country.as_ref()) else {
        return Ok(None);
    };

    let domain = json!([["country_id.code", "=", country]]);
    let states = api
        .search("res.country.state", domain, &["code", "name"])
        .await?;

    let state = region::find(
        &states,
        |state| [state.text("code"), state.text("name")],
        country,
        region,
    );
    Ok(state.and_then(|state| value::id(state, &["id"])))
}

/// The locale itself, else the main variant of its language, else any.
fn closest<'a>(locale: &str, codes: &[&'a str]) -> Option<&'a str> {
    let locale = locale.replace('-', "_").to_lowercase();
    let language = locale.split('_').next()?;
    let main = format!("{language}_{language}");
    let variants = codes
        .iter()
        .copied()
        .filter(|code| code.split(['_', '@']).next() == Some(language));
    variants.min_by_key(|code| {
        (
            !code.eq_ignore_ascii_case(&locale),
            !code.eq_ignore_ascii_case(&main),
        )
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_locale_gets_the_closest_active_language() {
        let found = ["de-CH", "de-AT", "en", "fr-FR"]
            .map(|locale| super::closest(locale, &["de_CH", "de_DE", "en_US"]));
        assert_eq!(found, [Some("de_CH"), Some("de_DE"), Some("en_US"), None]);
    }
}
