//! A fake OpenID provider, which issues whatever ID token a test wants. It signs with the client
//! secret (HS256), so that it needs no key pair. The browser test covers RS256.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use support::erp::{Request, http_response};
use support::scripted::{Behaviour, Scripted};

pub const CLIENT_ID: &str = "desk";
pub const CLIENT_SECRET: &str = "s3cret-of-the-client";
pub const CODE: &str = "s3cret-code";

pub type FakeProvider = Scripted<Provider>;

#[derive(Default)]
pub struct Provider {
    /// The PKCE challenge of the sign-in that is under way.
    pub pkce_challenge: String,
    /// The ID token that its code is redeemed for.
    pub id_token: String,
    /// What the endpoint for user info says.
    pub user_info: Value,
}

/// An ID token with these claims, signed with `secret`. Without a secret it has the algorithm
/// `none`.
pub fn id_token(claims: &Value, secret: Option<&str>) -> String {
    let header = json!({"alg": if secret.is_some() { "HS256" } else { "none" }});
    let content = [&header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let Some(secret) = secret else {
        return format!("{content}.");
    };

    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("any length will do");
    mac.update(content.as_bytes());
    let signature = URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes());
    format!("{content}.{signature}")
}

fn respond(status: u16, body: &Value) -> String {
    let content_type = "content-type: application/json\r\n";
    http_response(status, content_type, &body.to_string())
}

impl Provider {
    fn redeem(&self, request: &Request) -> String {
        let form: HashMap<_, _> = url::form_urlencoded::parse(request.body.as_bytes()).collect();
        let credentials = STANDARD.encode(format!("{CLIENT_ID}:{CLIENT_SECRET}"));
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(form["code_verifier"].as_bytes()));

        let is_client = request.header("authorization") == format!("Basic {credentials}");
        if !is_client || form["code"] != CODE || challenge != self.pkce_challenge {
            return Self::rejection("/token");
        }
        let tokens = json!({
            "token_type": "Bearer", "access_token": "s3cret-token", "id_token": self.id_token,
        });
        respond(200, &tokens)
    }
}

impl Behaviour for Provider {
    fn name(request: &Request) -> String {
        request.path.clone()
    }

    fn execute(&mut self, request: &Request) -> String {
        let issuer = format!("http://{}", request.header("host"));
        let metadata = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/user-info"),
            "jwks_uri": format!("{issuer}/keys"),
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["HS256", "none"],
        });

        match request.path.as_str() {
            "/.well-known/openid-configuration" => respond(200, &metadata),
            "/keys" => respond(200, &json!({"keys": []})),
            "/token" => self.redeem(request),
            "/user-info" => respond(200, &self.user_info),
            _ => Self::not_found(),
        }
    }

    fn rejection(_: &str) -> String {
        respond(400, &json!({"error": "invalid_grant"}))
    }

    fn not_found() -> String {
        respond(404, &json!({}))
    }
}
