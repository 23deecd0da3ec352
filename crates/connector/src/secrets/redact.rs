//! Removes secrets from what is quoted of a remote system.
//!
//! An ERP may answer `invalid key 4f9c…`, or repeat the whole request. That text would be stored with
//! the attempt, logged, and shown at the desk. So a connector first parses the response as it has
//! arrived, and then passes the words that it quotes through [`Redactor::quote`].

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use url::{Url, form_urlencoded};

use super::Secrets;
use crate::outcome::shortened;

/// Stands in place of a secret.
const PLACEHOLDER: &str = "[redacted]";

/// A shorter text also occurs by chance, so it's replaced only where it [stands alone](stands_alone).
/// Replacing the password `odoo` everywhere would garble `odoo.exceptions.UserError`.
const MIN_LENGTH: usize = 8;

/// Finds secrets in a text, in a time that is linear in the text's length, however many secrets
/// there are. The default knows no secret. Cheap to clone.
#[derive(Clone, Default)]
pub struct Redactor(Vec<Arc<SecretList>>);

impl Redactor {
    /// A redactor for the values of these variables.
    #[must_use]
    pub fn new(secrets: &Secrets) -> Redactor {
        let parts = secrets.0.values().flat_map(|value| secret_parts(value));
        Redactor(vec![SecretList::new(parts)])
    }

    /// The same redactor, which also knows the tokens in a connection's URL.
    #[must_use]
    pub fn with_url(&self, url: &Url) -> Redactor {
        let mut lists = self.0.clone();
        lists.push(SecretList::new(tokens_in(url)));
        Redactor(lists)
    }

    /// A remote system's words, fit for an error message: without secrets, and [`shortened`]. The
    /// secrets go first, because half of a secret would no longer be found.
    #[must_use]
    pub fn quote(&self, text: &str) -> String {
        shortened(&self.redact(text))
    }

    /// Replaces each secret in `text` with `[redacted]`, even if it's URL-encoded, escaped for JSON
    /// or HTML, or inside the Base64 of a login.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        // Encoders disagree about which characters they escape, so the text is unescaped instead of
        // the secrets being escaped. It is searched as it is too, for a secret with a `%` in it.
        let unescaped = Unescaped::of(text);
        let mut places = Vec::new();
        for list in &self.0 {
            places.extend(list.find_in(text.as_bytes()));

            let found = list.find_in(&unescaped.bytes);
            places.extend(found.iter().map(|place| unescaped.origin_of(place)));
        }
        places.sort_unstable_by_key(|place| place.start);

        // Places that overlap, such as a whole value and one of its parts, share one placeholder.
        let mut redacted = String::with_capacity(text.len());
        let mut done = 0;
        for place in places {
            if place.start >= done {
                redacted.push_str(&text[done..place.start]);
                redacted.push_str(PLACEHOLDER);
            }
            done = done.max(place.end);
        }

        redacted + &text[done..]
    }
}

impl fmt::Debug for Redactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redactor").finish_non_exhaustive()
    }
}

/// Some secrets, and the automaton that finds all of them in one pass.
struct SecretList {
    secrets: Vec<String>,
    /// Built for the first error, because most connections never quote one.
    automaton: OnceLock<AhoCorasick>,
}

impl SecretList {
    fn new(secrets: impl IntoIterator<Item = String>) -> Arc<SecretList> {
        let secrets = secrets.into_iter().filter(|secret| !secret.is_empty());

        Arc::new(SecretList {
            secrets: secrets.collect(),
            automaton: OnceLock::new(),
        })
    }

    /// The byte ranges of `text` that hold a secret. They may overlap.
    fn find_in(&self, text: &[u8]) -> Vec<Range<usize>> {
        let automaton = self.automaton.get_or_init(|| {
            let forms = self.secrets.iter().flat_map(|secret| forms_of(secret));

            // The other kinds search faster, but take longer to build than an error takes to search.
            AhoCorasick::builder()
                .kind(Some(AhoCorasickKind::NoncontiguousNFA))
                .build(forms)
                .expect("an environment is far too small to overflow the automaton")
        });

        let matches = automaton.find_overlapping_iter(text);
        matches
            .map(|found| found.range())
            .filter(|place| place.len() >= MIN_LENGTH || stands_alone(text, place))
            .collect()
    }
}

/// Whether this place in `text` is no part of a longer word, or of a dotted name.
fn stands_alone(text: &[u8], place: &Range<usize>) -> bool {
    fn goes_on<'a>(mut neighbours: impl Iterator<Item = &'a u8>) -> bool {
        match neighbours.next() {
            Some(b'.') => neighbours.next().is_some_and(u8::is_ascii_alphanumeric),
            next => next.is_some_and(u8::is_ascii_alphanumeric),
        }
    }

    !goes_on(text[..place.start].iter().rev()) && !goes_on(text[place.end..].iter())
}

/// A text whose URL escapes (`%2F`), JSON escapes (`\/`, `\u002f`) and HTML character references
/// (`&amp;`, `&#x2F;`) are replaced by what they stand for.
struct Unescaped {
    bytes: Vec<u8>,
    /// Where each of the bytes begins in the original text, followed by that text's length.
    origins: Vec<usize>,
}

impl Unescaped {
    fn of(text: &str) -> Unescaped {
        let text = text.as_bytes();
        let mut bytes = Vec::with_capacity(text.len());
        let mut origins = Vec::with_capacity(text.len() + 1);

        let mut position = 0;
        while position < text.len() {
            let length = unescape_first(&text[position..], &mut bytes);
            origins.resize(bytes.len(), position);
            position += length;
        }
        origins.push(text.len());

        Unescaped { bytes, origins }
    }

    /// The range of the original text that a range of the bytes has come from.
    fn origin_of(&self, place: &Range<usize>) -> Range<usize> {
        self.origins[place.start]..self.origins[place.end]
    }
}

/// Appends what the first byte or escape of `text` stands for, and returns its length in `text`.
fn unescape_first(text: &[u8], bytes: &mut Vec<u8>) -> usize {
    if let [b'%', high, low, ..] = *text
        && let Some([byte]) = from_hex::<1>(&[high, low])
    {
        bytes.push(byte);
        return 3;
    }

    if let Some(digits) = text.strip_prefix(br"\u").and_then(|rest| rest.get(..4))
        && let Some(code) = from_hex(digits).map(u16::from_be_bytes)
        && let Some(character) = char::from_u32(code.into())
    {
        bytes.extend(character.to_string().bytes());
        return 6;
    }

    if let [b'\\', escaped @ (b'"' | b'/' | b'\\'), ..] = *text {
        bytes.push(escaped);
        return 2;
    }

    if let Some(reference) = leading_html_reference(text) {
        let decoded = html_escape::decode_html_entities(reference);
        if decoded != reference {
            bytes.extend(decoded.bytes());
            return reference.len();
        }
    }

    bytes.push(text[0]);
    1
}

/// The start of `text`, if it has the shape of an HTML character reference such as `&amp;`.
fn leading_html_reference(text: &[u8]) -> Option<&str> {
    let name = text.strip_prefix(b"&")?;
    let length = name
        .iter()
        .position(|byte| !byte.is_ascii_alphanumeric() && *byte != b'#')?;
    if name[length] != b';' {
        return None;
    }
    str::from_utf8(&text[..length + 2]).ok()
}

fn from_hex<const LENGTH: usize>(digits: &[u8]) -> Option<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Some(bytes)
}

/// The parts of a URL that may be a token: its password, each value of its query, and what is not
/// an ordinary word in its path. Of `https://hooks.example/orders/7f3k9q2m?code=4f9c2e71`, those are
/// `7f3k9q2m` and `4f9c2e71`.
fn tokens_in(url: &Url) -> Vec<String> {
    let mut tokens = Vec::new();

    // A query can be nothing but a token, without a name.
    let parameters = url.query().unwrap_or_default().split('&');
    tokens.extend(parameters.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value)));

    if !is_words(url.path()) {
        tokens.extend(url.path().split('/').filter(|segment| !is_words(segment)));

        // Some platforms spread a token over several segments, each too short to count.
        tokens.push(url.path());
    }

    // Nothing but its length tells a token from a value such as `v=2`. A password is always one.
    tokens.retain(|token| token.len() >= MIN_LENGTH);
    tokens.extend(url.password());

    // A framework may quote the URL as it has arrived, or decoded.
    let both_spellings = |token: &str| {
        let decoded = String::from_utf8_lossy_owned(Unescaped::of(token).bytes);
        [token.to_owned(), decoded]
    };
    tokens.into_iter().flat_map(both_spellings).collect()
}

/// Whether a path, or one of its segments, has only lower-case words and versions, like
/// `/api/v1/sales-orders`.
fn is_words(path: &str) -> bool {
    path.split(['/', '-', '_', '.']).all(|word| {
        let is_version = matches!(word.as_bytes(), [b'v', b'0'..=b'9']);
        is_version || word.bytes().all(|byte| byte.is_ascii_lowercase())
    })
}

/// A variable's value, and each part of it that a remote system may quote alone: the token of
/// `Bearer token`, the key of `whsec_key`, and both halves of `user:password`.
fn secret_parts(value: &str) -> Vec<String> {
    let value = value.trim();
    let token = value.split_once(' ').map_or(value, |(_, token)| token);
    let login = basic_login(value).unwrap_or_else(|| token.to_owned());

    let mut parts = vec![value, token, login.as_str()];
    parts.extend(value.strip_prefix("whsec_"));
    if let Some((user, password)) = login.split_once(':') {
        parts.push(password);

        // A short name such as `admin` is no secret, unlike the key in WooCommerce's `key:secret`.
        if user.len() >= MIN_LENGTH || password.is_empty() {
            parts.push(user);
        }
    }

    parts.sort_unstable();
    parts.dedup();
    parts.into_iter().map(str::to_owned).collect()
}

/// The `user:password` in a header value such as `Basic dXNlcjpwYXNzd29yZA==`.
fn basic_login(value: &str) -> Option<String> {
    let decoded = STANDARD.decode(value.strip_prefix("Basic ")?).ok()?;
    String::from_utf8(decoded).ok()
}

/// A secret as it is, with the `+` that a query has for a space, and in Base64.
fn forms_of(secret: &str) -> Vec<String> {
    let mut forms = vec![secret.to_owned(), secret.replace(' ', "+")];
    forms.extend(base64_forms_of(secret));

    // OAuth URL-encodes a client secret before it builds the Basic header (RFC 6749, section 2.3.1).
    let url_encoded: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
    if url_encoded != secret {
        forms.extend(base64_forms_of(&url_encoded));
    }
    forms
}

/// A secret in Base64: alone, and inside a longer text such as `user:secret`.
///
/// Base64 encodes groups of three bytes, so the secret has one form for each position in a group.
/// The characters at the edges also depend on the neighbouring bytes, and are left out.
fn base64_forms_of(secret: &str) -> Vec<String> {
    let mut forms = vec![STANDARD.encode(secret)];

    for bytes_before in 0..3_usize {
        let shifted = format!("{}{secret}", " ".repeat(bytes_before));
        let encoded = STANDARD_NO_PAD.encode(&shifted);
        let start = (bytes_before * 8).div_ceil(6);
        let end = shifted.len() * 8 / 6;
        if end >= start + MIN_LENGTH {
            forms.push(encoded[start..end].to_owned());
        }
    }
    forms
}

#[cfg(test)]
mod tests {
    use super::{Redactor, Secrets};

    fn redactor_of(secret: &str) -> Redactor {
        let variable = ("ORDERS_SECRET_A".to_owned(), secret.to_owned());
        Redactor::new(&Secrets::from_iter([variable]))
    }

    #[test]
    fn a_secret_is_redacted_in_each_form() {
        for (secret, text, expected) in [
            (
                "hunter2hunter2\n",
                "bad key hunter2hunter2.",
                "bad key [redacted].",
            ),
            (
                "a+b/c d=ü!",
                "?key=a%2Bb%2fc+d%3D%C3%BC!&x",
                "?key=[redacted]&x",
            ),
            (
                "a+b/c\"d=ü",
                r#""a\u002Bb\/c\"d=\u00fc""#,
                r#""[redacted]""#,
            ),
            (
                "a&b<c>'d\"/+ü",
                "<p>a&amp;b&lt;c&gt;&#039;d&quot;&#x2F;&#43;&uuml;</p>",
                "<p>[redacted]</p>",
            ),
            // What only looks like a reference stays, and doesn't hide the escape after it.
            (
                "a&nope;b&c/d",
                r"a&nope;b&c\/d &amp; &",
                "[redacted] &amp; &",
            ),
            (
                "100%25 sure",
                "100%25 sure, 100%2525%20sure",
                "[redacted], [redacted]",
            ),
            (
                "Bearer gateway-key",
                "unknown: gateway-key",
                "unknown: [redacted]",
            ),
            ("whsec_MfKQ9r8GKYqr", "not MfKQ9r8GKYqr", "not [redacted]"),
            ("ck_12345:cs_67890", "secret=cs_67890", "secret=[redacted]"),
            (
                "ck_12345:cs_67890",
                "Basic Y2tfMTIzNDU6Y3NfNjc4OTA=",
                "Basic [redacted]",
            ),
            (
                "Basic dXNlcjpwYXNzd29yZA==",
                "user/password",
                "user/[redacted]",
            ),
            // The logins `ab:password`, `abc:password` and `abcd:password`.
            ("password", "YWI6cGFzc3dvcmQ=", "YWI6[redacted]"),
            ("password", "YWJjOnBhc3N3b3Jk", "YWJjOn[redacted]"),
            ("password", "YWJjZDpwYXNzd29yZA==", "YWJjZDp[redacted]A=="),
            // The login `ab:abc8Q%7Esecret`.
            ("abc8Q~secret", "YWI6YWJjOFElN0VzZWNyZXQ=", "YWI6[redacted]"),
            (
                "odoo",
                "odoo.exceptions.UserError",
                "odoo.exceptions.UserError",
            ),
            ("k7Qx2mZ", "k7Qx2mZ", "[redacted]"),
            ("k7Qx2mZ", "bad key k7Qx2mZ.", "bad key [redacted]."),
            (
                "Bearer k7",
                r#"{"x-api-key":"k7"}"#,
                r#"{"x-api-key":"[redacted]"}"#,
            ),
            ("a/b", "?key=a%2Fb&v=2", "?key=[redacted]&v=2"),
            ("admin:pw", "admin sent pw", "admin sent [redacted]"),
            ("a:b", "Basic YTpi", "Basic [redacted]"),
            ("key", "monkey keys", "monkey keys"),
            ("", "ľ 😀 %", "ľ 😀 %"),
        ] {
            assert_eq!(redactor_of(secret).redact(text), expected, "{secret}");
        }
    }

    #[test]
    fn a_token_in_a_url_is_a_secret_and_its_words_are_not() {
        for (url, text, expected) in [
            (
                "https://erp.example/orders?code=token-4f9c2e71d0&v=2",
                "Cannot POST /orders?code=token-4f9c2e71d0&v=2",
                "Cannot POST /orders?code=[redacted]&v=2",
            ),
            (
                "https://erp.example/?sig=a%2Fb%2Bc1234%3D",
                "not a/b+c1234=, nor a%252Fb%252Bc1234%253D",
                "not [redacted], nor [redacted]",
            ),
            (
                "https://erp.example/?4f9c2e71d0",
                "unknown: 4f9c2e71d0",
                "unknown: [redacted]",
            ),
            (
                "https://erp.example/integrations/7f3k9q2m",
                "integrations has no hook 7f3k9q2m",
                "integrations has no hook [redacted]",
            ),
            (
                "https://shop:pw@erp.example/orders?v=2",
                "pw is wrong in version 2",
                "[redacted] is wrong in version 2",
            ),
            (
                "https://erp.example/api/v1/orders",
                "Cannot POST /api/v1/orders",
                "Cannot POST /api/v1/orders",
            ),
            (
                "https://erp.example/catch/1234567/ab1cdef",
                "Cannot POST /catch/1234567/ab1cdef",
                "Cannot POST [redacted]",
            ),
            (
                "https://shop:hunter2hunter2@erp.example/sales-orders",
                "hunter2hunter2 may not write /sales-orders",
                "[redacted] may not write /sales-orders",
            ),
        ] {
            let redactor = Redactor::default().with_url(&url.parse().expect("a URL"));
            assert_eq!(redactor.redact(text), expected, "{url}");
        }
    }

    #[test]
    fn a_quote_does_not_end_in_half_a_secret() {
        let filler = "x".repeat(240);

        let quote = redactor_of("hunter2hunter2").quote(&format!("{filler}hunter2hunter2 is bad"));
        assert_eq!(quote, format!("{filler}[redacted]"));
    }

    /// A search that begins anew at each byte would compare 10,000,000,000 bytes here.
    #[test]
    fn a_text_that_almost_has_a_secret_everywhere_is_read_once() {
        let secret = format!("{}b", "a".repeat(20_000));
        let filler = "a".repeat(500_000);

        let redacted = redactor_of(&secret).redact(&format!("{filler}{secret}."));
        assert_eq!(redacted.strip_prefix(&filler), Some("[redacted]."));
    }
}
