//! Removes secrets from the errors of remote systems.
//!
//! An ERP may answer `invalid key 4f9c…`, or quote the whole request. That text would be stored with
//! the attempt, logged, and shown at the desk. So the HTTP client and the mail client pass each
//! error through [`Secrets::redact`] before any connector reads it.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

use super::Secrets;

/// Stands in place of a secret.
const PLACEHOLDER: &str = "[redacted]";

/// A shorter value is left alone, because it also occurs by chance. Replacing the password `odoo`
/// would destroy `odoo.exceptions.UserError`, by which a connector classifies the error.
const MIN_LENGTH: usize = 8;

impl Secrets {
    /// Replaces each secret in `text` with `[redacted]`, also where it is URL-encoded, escaped for
    /// JSON, or inside the Base64 of a login. Values below eight bytes are not replaced.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        let mut forms: Vec<String> = Vec::new();
        for part in self.0.values().flat_map(|value| secret_parts(value)) {
            forms.extend(base64_forms(&part));
            forms.push(part);
        }
        // The longest form goes first, so that a whole value is not cut up by one of its parts.
        forms.sort_by_key(|form| std::cmp::Reverse(form.len()));

        let mut redacted = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            if let Some(after) = forms.iter().find_map(|form| strip_secret(rest, form)) {
                redacted.push_str(PLACEHOLDER);
                rest = after;
            } else {
                redacted.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        redacted
    }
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
        parts.extend([user, password]);
    }

    parts.retain(|part| part.len() >= MIN_LENGTH);
    parts.sort_unstable();
    parts.dedup();
    parts.into_iter().map(str::to_owned).collect()
}

/// The `user:password` in a header value such as `Basic dXNlcjpwYXNzd29yZA==`.
fn basic_login(value: &str) -> Option<String> {
    let decoded = STANDARD.decode(value.strip_prefix("Basic ")?).ok()?;
    String::from_utf8(decoded).ok()
}

/// The Base64 of a secret, alone and inside a longer text such as `user:secret`.
///
/// Base64 encodes groups of three bytes, so the secret has one form for each position in a group.
/// The characters at the edges also depend on the neighbouring bytes, and are left out.
fn base64_forms(secret: &str) -> Vec<String> {
    let mut forms = vec![STANDARD.encode(secret)];

    for bytes_before in 0..3_usize {
        let shifted = format!("{}{secret}", " ".repeat(bytes_before));
        let encoded = STANDARD_NO_PAD.encode(&shifted);
        let start = (bytes_before * 8).div_ceil(6);
        let end = shifted.len() * 8 / 6;
        forms.push(encoded[start..end].to_owned());
    }
    forms
}

/// The rest of `text`, if it begins with the secret. Encoders disagree about which characters they
/// escape, so each character may be escaped or not.
fn strip_secret<'a>(text: &'a str, secret: &str) -> Option<&'a str> {
    if let Some(rest) = text.strip_prefix(secret) {
        return Some(rest);
    }

    let mut rest = text;
    for character in secret.chars() {
        rest = strip_escaped(rest, character).or_else(|| rest.strip_prefix(character))?;
    }
    Some(rest)
}

/// The rest of `text`, if it begins with the character as a URL or a JSON string escapes it.
fn strip_escaped(text: &str, character: char) -> Option<&str> {
    if character.is_ascii_alphanumeric() {
        return None;
    }

    match text.chars().next()? {
        '+' if character == ' ' => text.strip_prefix('+'),
        '%' => {
            let mut rest = text;
            for byte in character.to_string().bytes() {
                rest = strip_ignoring_case(rest, &format!("%{byte:02x}"))?;
            }
            Some(rest)
        }
        '\\' => strip_ignoring_case(text, &format!("\\u{:04x}", u32::from(character)))
            .or_else(|| text[1..].strip_prefix(character)),
        _ => None,
    }
}

fn strip_ignoring_case<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::Secrets;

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
            (
                "odoo",
                "odoo.exceptions.UserError",
                "odoo.exceptions.UserError",
            ),
            ("", "ľ 😀 %", "ľ 😀 %"),
        ] {
            let secrets = Secrets::from_iter([("ORDERS_SECRET_A".to_owned(), secret.to_owned())]);
            assert_eq!(secrets.redact(text), expected, "{secret}");
        }
    }
}
