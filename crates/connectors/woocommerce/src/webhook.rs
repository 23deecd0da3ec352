//! The headers of WooCommerce's webhooks, and their signature.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use url::Url;

/// The header with the signature.
pub(super) const SIGNATURE: &str = "x-wc-webhook-signature";

/// The header that names the event, such as `order.created`.
pub(super) const TOPIC: &str = "x-wc-webhook-topic";

/// The header with the home address of the site that sends.
pub(super) const SOURCE: &str = "x-wc-webhook-source";

/// Whether two URLs belong to different sites. A copy of a shop has another host or directory,
/// whereas a proxy changes scheme and port, and a language plugin adds `/en` or `/pt-br`.
pub(super) fn is_another_site(source: &str, shop: &str) -> bool {
    let site = |address: &str| {
        let url = Url::parse(address).ok()?;
        Some((
            url.host_str()?.trim_start_matches("www.").to_owned(),
            url.path().trim_end_matches('/').to_owned(),
        ))
    };
    let (Some((host, path)), Some((own_host, own_path))) = (site(source), site(shop)) else {
        return false;
    };
    let is_language = |directory: &str| directory.split('-').all(|part| part.len() == 2);
    let below = path.strip_prefix(&own_path);
    host != own_host
        || !below.is_some_and(|below| {
            below.is_empty() || below.strip_prefix('/').is_some_and(is_language)
        })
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
                "https://shop.example/staging/7/"
            ]
            .into_iter()
            .all(is_another)
        );
        assert!(
            ![
                "https://shop.example/",
                "https://shop.example/pt-br/",
                "http://WWW.shop.example:8080/",
                "no address"
            ]
            .into_iter()
            .any(is_another)
        );
    }
}
