//! `ORDERS_CORS_ORIGINS`: the origins that may call the API from a browser.

use url::Url;

/// Allowed origins (RFC 6454). API keys travel in a header, never in a cookie, so `*` exposes
/// nothing to a page that has no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CorsOrigins {
    /// Every origin.
    Any,
    /// Only these origins, as browsers serialize them. May be empty.
    These(Vec<String>),
}

impl CorsOrigins {
    pub(super) fn parse(text: &str) -> Option<CorsOrigins> {
        match text {
            "*" => Some(CorsOrigins::Any),
            "" => Some(CorsOrigins::These(Vec::new())),
            list => list
                .split(',')
                .map(|origin| parse_origin(origin.trim()))
                .collect::<Option<_>>()
                .map(Self::These),
        }
    }
}

/// Accepts an origin only as a browser sends it. `https://Shop.example/` or
/// `https://shop.example:443` would silently never match.
fn parse_origin(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.origin().ascii_serialization() == text)
        .then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::CorsOrigins;

    #[test]
    fn parses_a_list_of_origins() {
        let origins = CorsOrigins::parse("https://shop.example, http://localhost:3000");
        let expected = vec![
            "https://shop.example".to_owned(),
            "http://localhost:3000".to_owned(),
        ];
        assert_eq!(origins, Some(CorsOrigins::These(expected)));
        assert_eq!(CorsOrigins::parse(""), Some(CorsOrigins::These(vec![])));
        assert_eq!(CorsOrigins::parse("*"), Some(CorsOrigins::Any));
    }

    #[test]
    fn rejects_origins_that_no_browser_sends() {
        for text in [
            "shop.example",
            "https://shop.example/",
            "https://shop.example:443",
            "https://Shop.example",
            "https://a.example,",
            "https://a.example,*",
            "null",
            "ftp://a.example",
            "https://u@a.example",
        ] {
            assert_eq!(CorsOrigins::parse(text), None, "{text}");
        }
    }
}
