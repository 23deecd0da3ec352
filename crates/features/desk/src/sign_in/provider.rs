//! The identity provider, reached by OpenID Connect: the authorisation code flow with PKCE.
//!
//! Only this file uses the crate `openidconnect`. Nothing is fetched at the start and nothing is
//! cached, so a provider that is down affects only sign-ins, and its new keys count at once.

use std::error::Error;
use std::time::Duration;

use connector::Failure;
use connector::http::{self, Peer};
use futures_util::future::LocalBoxFuture;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreIdTokenClaims, CoreProviderMetadata, CoreUserInfoClaims,
};
use openidconnect::http::StatusCode;
use openidconnect::{
    AccessToken, AsyncHttpClient, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    EndUserEmail, EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest, HttpResponse,
    IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, SubjectIdentifier, TokenResponse,
};
use order_service::access::api_key::person::Identity;
use order_service::config::{Config, is_safe_for_secrets};
use serde::{Deserialize, Serialize};
use url::Url;

/// The variable that holds the client secret. A public client has none.
const CLIENT_SECRET: &str = "ORDERS_SECRET_OIDC";

/// The timeout of one request to the provider.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum size of a response, in bytes. A key set with certificates can exceed the default.
const MAX_RESPONSE: usize = 1 << 20;

/// A client as discovery makes it: the endpoints for tokens and for user info may be missing.
type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// The configured identity provider. It has no `Debug`, because it holds the client secret.
pub struct Provider {
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    transport: Transport,
}

/// The random values of one sign-in, which tie the provider's answer to the browser that asked.
#[derive(Serialize, Deserialize)]
pub(super) struct Challenge {
    /// Comes back in the URL, so that nobody can slip their own answer to this browser.
    pub state: String,
    /// Comes back in the ID token, so that no token of another sign-in can be used.
    nonce: String,
    /// Is needed to redeem the code, so that a stolen code is worthless.
    pkce_verifier: String,
}

/// Why the provider has not named a person. The texts are for the log.
pub(super) enum ProviderError {
    /// The provider cannot be reached, or what responds is not the configured provider.
    Unavailable(String),
    /// The provider has rejected the code, or its ID token is not valid.
    Rejected(String),
}

impl Provider {
    /// The provider of these settings, if single sign-on is on. It is not contacted.
    #[must_use]
    pub fn of(config: &Config) -> Option<Provider> {
        let issuer = config.oidc_issuer.clone()?;
        let client_secret = config.secrets.get(CLIENT_SECRET).map(str::trim);

        // A company's provider often has a private address, and only the settings can name it.
        let client = http::Client::new(TIMEOUT, true)
            .with_proxy(config.proxy.clone())
            .redacting(&config.secrets)
            .with_peer(Peer::IdentityProvider);
        Some(Provider {
            issuer,
            client_id: config.oidc_client_id.clone(),
            client_secret: client_secret
                .filter(|secret| !secret.is_empty())
                .map(str::to_owned),
            transport: Transport(client),
        })
    }

    /// Begins a sign-in. Returns where to send the browser, and what the browser must keep.
    pub(super) async fn begin(&self, callback: Url) -> Result<(Url, Challenge), ProviderError> {
        let client = self.discover(callback).await?;

        let (pkce_challenge, pkce_verifier) = PkceCodeChallenge::new_random_sha256();
        let (url, state, nonce) = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scope(Scope::new("email".to_owned()))
            .set_pkce_challenge(pkce_challenge)
            .url();

        let challenge = Challenge {
            state: state.secret().clone(),
            nonce: nonce.secret().clone(),
            pkce_verifier: pkce_verifier.secret().clone(),
        };
        Ok((url, challenge))
    }

    /// Redeems a code, and verifies the ID token's signature, issuer, audience, expiry and nonce.
    /// The caller has compared the state.
    pub(super) async fn identify(
        &self,
        callback: Url,
        code: &str,
        challenge: &Challenge,
    ) -> Result<Identity, ProviderError> {
        let client = self.discover(callback).await?;

        let response = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .map_err(|error| self.unavailable(&error))?
            .set_pkce_verifier(PkceCodeVerifier::new(challenge.pkce_verifier.clone()))
            .request_async(&self.transport)
            .await;
        let tokens = match response {
            Ok(tokens) => tokens,
            Err(error @ RequestTokenError::ServerResponse(_)) => return Err(self.rejected(&error)),
            Err(error) => return Err(self.unavailable(&error)),
        };

        let Some(id_token) = tokens.id_token() else {
            let cause = "the response has no ID token".to_owned();
            return Err(ProviderError::Rejected(cause));
        };
        // The library checks that our client is among the audiences. We judge the others.
        let verifier = client
            .id_token_verifier()
            .set_other_audience_verifier_fn(|_| true);
        let claims = id_token
            .claims(&verifier, &Nonce::new(challenge.nonce.clone()))
            .map_err(|error| self.rejected(&error))?;
        self.require_issued_to_us(claims)?;

        // The standard lets a provider keep the address out of the ID token. If the token is silent
        // and the second question fails, a person who is known by subject still gets in.
        let verified_email = if claims.email_verified().is_some() {
            if_verified(claims.email(), claims.email_verified())
        } else {
            self.ask_for_email(&client, tokens.access_token(), claims.subject())
                .await
                .unwrap_or_else(|error| {
                    log::warn!(error:%; "the identity provider did not return the user's email address");
                    None
                })
        };

        Ok(Identity {
            issuer: self.issuer.clone(),
            subject: claims.subject().as_str().to_owned(),
            verified_email,
        })
    }

    /// Some providers, such as Zitadel, name their project as a further audience. Such a token
    /// counts only if its authorised party, `azp`, is our client (OpenID Connect Core 1.0, section
    /// 3.1.3.7).
    fn require_issued_to_us(&self, claims: &CoreIdTokenClaims) -> Result<(), ProviderError> {
        let has_further_audience = claims
            .audiences()
            .iter()
            .any(|audience| audience.as_str() != self.client_id);
        let is_issued_to_us = claims
            .authorized_party()
            .is_some_and(|party| party.as_str() == self.client_id);

        if has_further_audience && !is_issued_to_us {
            let cause = "the ID token has an additional audience, and its 'azp' is not our client";
            return Err(ProviderError::Rejected(cause.to_owned()));
        }
        Ok(())
    }

    /// Fetches the provider's endpoints and keys, and checks that it calls itself by our issuer.
    async fn discover(&self, callback: Url) -> Result<Client, ProviderError> {
        let issuer =
            IssuerUrl::new(self.issuer.clone()).map_err(|error| self.unavailable(&error))?;
        let metadata = CoreProviderMetadata::discover_async(issuer, &self.transport)
            .await
            .map_err(|error| self.unavailable(&error))?;

        let client = CoreClient::from_provider_metadata(
            metadata,
            ClientId::new(self.client_id.clone()),
            self.client_secret.clone().map(ClientSecret::new),
        );
        Ok(client.set_redirect_uri(RedirectUrl::from_url(callback)))
    }

    /// The verified address of `subject`, according to the provider's endpoint for user info.
    async fn ask_for_email(
        &self,
        client: &Client,
        access_token: &AccessToken,
        subject: &SubjectIdentifier,
    ) -> Result<Option<String>, String> {
        let claims: CoreUserInfoClaims = client
            .user_info(access_token.clone(), Some(subject.clone()))
            .map_err(|error| self.describe(&error))?
            .request_async(&self.transport)
            .await
            .map_err(|error| self.describe(&error))?;
        Ok(if_verified(claims.email(), claims.email_verified()))
    }

    fn unavailable(&self, error: &dyn Error) -> ProviderError {
        ProviderError::Unavailable(self.describe(error))
    }

    fn rejected(&self, error: &dyn Error) -> ProviderError {
        ProviderError::Rejected(self.describe(error))
    }

    /// An error for the log. It may quote the provider, who knows the client's secret.
    fn describe(&self, error: &dyn Error) -> String {
        let Transport(client) = &self.transport;
        client.redactor().redact(&with_causes(error))
    }
}

/// Some providers let a user type any address. Silence about its verification therefore means no.
fn if_verified(email: Option<&EndUserEmail>, is_verified: Option<bool>) -> Option<String> {
    if is_verified != Some(true) {
        return None;
    }
    Some(email?.as_str().to_owned())
}

/// The library's own messages are as short as "Request failed".
fn with_causes(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

/// Lets the library use the service's HTTP client, which follows no redirects.
struct Transport(http::Client);

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = Failure;
    type Future = LocalBoxFuture<'c, Result<HttpResponse, Failure>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (head, body) = request.into_parts();
        let url = self.0.check(&head.uri.to_string())?;
        if !is_safe_for_secrets(&url) {
            let problem = format!("the identity provider lists {url}, which doesn't use HTTPS");
            return Err(Failure::Misconfigured(problem));
        }

        // The library sends only forms and headers in ASCII.
        let mut request = http::Request::new(head.method.as_str(), url)
            .max_response(MAX_RESPONSE)
            .body(String::from_utf8_lossy_owned(body));
        for (name, value) in &head.headers {
            request = request.header(name.as_str(), String::from_utf8_lossy(value.as_bytes()));
        }
        let received = self.0.send(request).await?;

        let mut response = HttpResponse::new(received.body.into_bytes());
        *response.status_mut() =
            StatusCode::from_u16(received.status).expect("the client has parsed the status");
        *response.headers_mut() = received.headers;
        Ok(response)
    }
}
