//! The headers of WooCommerce's webhooks, and their signature.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use connector::shop::SignatureCheck;
use hmac::{Hmac, KeyInit, Mac};
use regex::Regex;
use sha2::Sha256;
use url::Url;

/// The header with the signature.
pub(super) const SIGNATURE: &str = "x-wc-webhook-signature";

/// The header that names the event, such as `order.created`.
pub(super) const TOPIC: &str = "x-wc-webhook-topic";

/// The header with the home address of the site that sends.
pub(super) const SOURCE: &str = "x-wc-webhook-source";

/// The host and the directory of a URL. A copy of a shop differs in one of them, whereas a proxy
/// changes only the scheme and the port.
pub(super) fn site(address: &str) -> Option<(String, String)> {
    let url = Url::parse(address).ok()?;
    Some((
        url.host_str()?.trim_start_matches("www.").to_owned(),
        url.path().trim_end_matches('/').to_owned(),
    ))
}

/// Whether two URLs belong to different [sites](site).
pub(super) fn is_another_site(source: &str, shop: &str) -> bool {
    site(source)
        .zip(site(shop))
        .is_some_and(|(source, shop)| source != shop)
}

/// The id with which the JSON of every order begins.
pub(super) fn order_id_in_head(head: &[u8]) -> Option<String> {
    static ID: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"^\{\s*"id":\s*([0-9]+)\s*,"#).expect("the pattern is valid")
    });
    Some(ID.captures(&String::from_utf8_lossy(head))?[1].to_owned())
}

/// Whether this is the unsigned request that a shop sends when a webhook is saved.
pub(super) fn is_ping(body: &[u8]) -> bool {
    let number = body.strip_prefix(b"webhook_id=");
    number.is_some_and(|number| !number.is_empty() && number.iter().all(u8::is_ascii_digit))
}

/// Verifies a signature, the Base64 of the body's HMAC-SHA256, in constant time.
pub(super) fn is_signed(secret: &str, body: &[u8], signature: &str) -> bool {
    STANDARD
        .decode(signature)
        .is_ok_and(|signature| mac(secret, body).verify_slice(&signature).is_ok())
}

/// Like [`is_signed`], for a body that arrives in parts.
pub(super) struct Signature {
    mac: Hmac<Sha256>,
    stated: Vec<u8>,
}

impl Signature {
    /// `None` if the signature is not Base64.
    pub(super) fn new(secret: &str, signature: &str) -> Option<Signature> {
        Some(Signature {
            mac: mac(secret, &[]),
            stated: STANDARD.decode(signature).ok()?,
        })
    }
}

impl SignatureCheck for Signature {
    fn update(&mut self, part: &[u8]) {
        self.mac.update(part);
    }

    fn is_valid(self: Box<Self>) -> bool {
        self.mac.verify_slice(&self.stated).is_ok()
    }
}

/// The signature that a shop gives this body.
pub(super) fn sign(secret: &str, body: &[u8]) -> String {
    STANDARD.encode(mac(secret, body).finalize().into_bytes())
}

fn mac(secret: &str, body: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(without_markup(secret).as_bytes())
        .expect("HMAC takes a key of any length");
    mac.update(body);
    mac
}

/// WordPress stores the secret with HTML entities, and decodes them before it signs.
fn without_markup(secret: &str) -> String {
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#039;", "'"),
        ("&amp;", "&"),
    ];
    entities
        .into_iter()
        .fold(secret.trim().to_owned(), |text, (entity, letter)| {
            text.replace(entity, letter)
        })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_copy_has_another_host_or_directory() {
        let is_another = |source| super::is_another_site(source, "https://shop.example");
        assert!(
            [
                "https://staging.shop.example/",
                "https://shop.example/qa/",
                "https://shop.example/pt-br/",
                "https://shop.example/staging/7/"
            ]
            .into_iter()
            .all(is_another)
        );
        assert!(
            ![
                "https://shop.example/",
                "http://WWW.shop.example:8080/",
                "no address"
            ]
            .into_iter()
            .any(is_another)
        );
    }
}
