//! Validates a connection's URL before it is stored. A hostname is checked again when it is
//! resolved.

use std::net::IpAddr;

use url::{Host, Url};

use super::outcome::Failure;
use super::public_address::is_public;

/// The maximum length of a hostname and of each label (RFC 1035, section 2.3.4).
const MAX_HOSTNAME: usize = 253;
const MAX_LABEL: usize = 63;

/// The host to resolve: an ASCII hostname, or an IP address without brackets.
///
/// # Errors
/// [`Failure::Misconfigured`]. The message never quotes the URL, which may contain a secret.
pub fn host(url: &Url, allow_private: bool) -> Result<String, Failure> {
    let misconfigured = |text: &str| Err(Failure::Misconfigured(text.to_owned()));
    if !url.username().is_empty() || url.password().is_some() {
        return misconfigured("the URL must not contain a username or password; use --secret-env");
    }
    if url.fragment().is_some() {
        return misconfigured("the URL must not contain a fragment ('#')");
    }
    if url.port() == Some(0) {
        return misconfigured("the URL must not use port 0");
    }
    let Some(host) = url.host_str().filter(|host| !host.is_empty()) else {
        return misconfigured("the URL has no host");
    };
    // `Url` normalises the host only for web schemes.
    match Host::parse(host) {
        Ok(Host::Ipv4(address)) => reachable(IpAddr::V4(address), allow_private),
        Ok(Host::Ipv6(address)) => reachable(IpAddr::V6(address), allow_private),
        Ok(Host::Domain(name)) if is_hostname(&name) => Ok(name),
        Ok(Host::Domain(_)) | Err(_) => {
            misconfigured("the URL has an invalid hostname or IP address")
        }
    }
}

/// The error message for a host in a private network.
pub(crate) fn private_network_error(host: &str) -> String {
    format!("'{host}' is in a private network; connect it with --allow-private to allow that")
}

fn reachable(address: IpAddr, allow_private: bool) -> Result<String, Failure> {
    let host = address.to_string();
    if allow_private || is_public(address) {
        Ok(host)
    } else {
        Err(Failure::Misconfigured(private_network_error(&host)))
    }
}

/// RFC 1123, section 2.1, also allowing underscores and a trailing dot.
fn is_hostname(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    let is_label =
        |label: &str| (1..=MAX_LABEL).contains(&label.len()) && label.bytes().all(is_letter);
    name.len() <= MAX_HOSTNAME && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;
    use url::Url;

    use super::host;
    use crate::Failure;

    fn read(url: &str, allow_private: bool) -> Result<String, String> {
        host(&Url::parse(url).expect("a valid URL"), allow_private).map_err(|failure| match failure
        {
            Failure::Misconfigured(text) => text,
            other => panic!("{url}: {other:?}"),
        })
    }

    #[test]
    fn host_is_normalised() {
        for (url, found) in [
            ("https://erp.example:8443/o?x=1", "erp.example"),
            ("https://ERP.example./o", "erp.example."),
            ("https://erp_1.example", "erp_1.example"),
            ("smtp://mail:587", "mail"),
            ("smtp://Müller.example", "xn--mller-kva.example"),
            ("smtps://[2606:4700::1111]:465", "2606:4700::1111"),
            ("smtp://8.8.8.8", "8.8.8.8"),
        ] {
            assert_eq!(read(url, false).as_deref(), Ok(found), "{url}");
        }
        assert_eq!(
            read("smtp://127.0.0.1:25", true).as_deref(),
            Ok("127.0.0.1")
        );
    }

    #[test]
    fn an_invalid_url_is_rejected_without_quoting_it() {
        let long = format!("https://{}.example", "a".repeat(64));
        let mut messages = Vec::new();
        for url in [
            "https://user:topsecret@erp.example/o",
            "https://topsecret@erp.example/o",
            "smtp://:topsecret@mail.example",
            "https://erp.example/o#topsecret",
            "smtp://mail.example#",
            "https://erp.example:0/o",
            "smtp://mail.example:0",
            "smtp://",
            "https://a..b/",
            "https://.example/",
            "smtps://..",
            "smtp://%20",
            "smtp://host_%0d%0aX",
            "smtp://a!b.example",
            &long,
        ] {
            let message = read(url, true).expect_err(url);
            assert!(!message.contains("topsecret"), "{url}: {message}");
            messages.push(message);
        }
        assert_snapshot!(messages.join("\n"), @"
        the URL must not contain a username or password; use --secret-env
        the URL must not contain a username or password; use --secret-env
        the URL must not contain a username or password; use --secret-env
        the URL must not contain a fragment ('#')
        the URL must not contain a fragment ('#')
        the URL must not use port 0
        the URL must not use port 0
        the URL has no host
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        the URL has an invalid hostname or IP address
        ");

        let private = [
            "smtp://127.0.0.1:25",
            "smtp://[::1]",
            "smtp://169.254.169.254",
            "smtp://%31%32%37.0.0.1",
            "smtp://2130706433",
        ]
        .map(|url| read(url, false).expect_err(url));
        assert_snapshot!(private.join("\n"), @"
        '127.0.0.1' is in a private network; connect it with --allow-private to allow that
        '::1' is in a private network; connect it with --allow-private to allow that
        '169.254.169.254' is in a private network; connect it with --allow-private to allow that
        '127.0.0.1' is in a private network; connect it with --allow-private to allow that
        '127.0.0.1' is in a private network; connect it with --allow-private to allow that
        ");
    }
}
