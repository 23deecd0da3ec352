//! The Unicode and ASCII forms of an email address: `jana@müller.example` and
//! `jana@xn--mller-kva.example` (RFC 5890).

use std::collections::BTreeSet;

use url::quirks::{domain_to_ascii, domain_to_unicode};

/// The address with its domain in ASCII form. An invalid address is returned unchanged.
#[must_use]
pub fn in_ascii(address: &str) -> String {
    with_domain(address, domain_to_ascii).unwrap_or_else(|| address.to_owned())
}

/// The lower-case address in both forms, which are usually the same.
#[must_use]
pub fn spellings(address: &str) -> BTreeSet<String> {
    let address = address.to_lowercase();
    let others = [
        with_domain(&address, domain_to_ascii),
        with_domain(&address, domain_to_unicode),
    ];
    others.into_iter().flatten().chain([address]).collect()
}

fn with_domain(address: &str, write: impl Fn(&str) -> String) -> Option<String> {
    let (user, domain) = address.rsplit_once('@')?;
    let domain = write(domain);
    (!domain.is_empty()).then(|| format!("{user}@{domain}"))
}

#[cfg(test)]
mod tests {
    use super::{in_ascii, spellings};

    #[test]
    fn international_domain_has_two_spellings() {
        let both = ["jana@müller.example", "jana@xn--mller-kva.example"];
        for address in [
            "Jana@Müller.example",
            "jana@MÜLLER.example",
            "jana@xn--mller-kva.example",
        ] {
            assert_eq!(
                spellings(address),
                both.map(str::to_owned).into(),
                "{address}"
            );
        }
        assert_eq!(
            spellings("Jana@Shop.example"),
            ["jana@shop.example".to_owned()].into()
        );
        assert_eq!(spellings("nobody"), ["nobody".to_owned()].into());
    }

    #[test]
    fn domain_is_converted_to_ascii() {
        assert_eq!(
            in_ascii("Jürgen@müller.example"),
            "Jürgen@xn--mller-kva.example"
        );
        for address in ["Jana@shop.example", "nobody", "a@"] {
            assert_eq!(in_ascii(address), address);
        }
    }
}
