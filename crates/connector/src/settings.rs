//! What a connector is opened with.

use url::Url;

use crate::http::Client;
use crate::{Failure, Secrets};

/// The stored settings of one tenant's connection to an ERP, a shop or a mail server.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    /// The tenant that owns the connection.
    pub tenant_id: &'a str,
    /// Selects the connector, such as `odoo` or `smtp`.
    pub kind: &'a str,
    /// The address of the remote system, if the kind needs one.
    pub url: Option<&'a str>,
    /// The name of the environment variable that holds the secret.
    pub secret_name: Option<&'a str>,
    /// The connector's own options, as a JSON object.
    pub options: &'a str,
    /// The stored [`Mappings`](crate::erp::mapping::Mappings).
    pub mappings: &'a str,
    /// Whether this connection may use a private address, and an unencrypted protocol.
    pub allow_private: bool,
}

/// The resources that the HTTP connectors of a process share.
pub struct Access {
    /// The HTTP client.
    pub client: Client,
    /// The secrets of all connections.
    pub secrets: Secrets,
}

impl Access {
    /// Returns the validated URL of a connection, and the variable name and value of its secret.
    ///
    /// # Errors
    /// [`Failure::Misconfigured`] if either is missing, or the URL is not allowed.
    pub fn of<'a>(
        &'a self,
        settings: impl Into<Settings<'a>>,
    ) -> Result<(Url, (&'a str, &'a str)), Failure> {
        let settings = settings.into();
        let misconfigured = |text: &str| Failure::Misconfigured(text.to_owned());
        let url = settings
            .url
            .ok_or_else(|| misconfigured("the connection has no URL"))?;
        let name = settings
            .secret_name
            .ok_or_else(|| misconfigured("the connection has no secret"))?;
        let secret = self
            .secrets
            .get(name)
            .ok_or_else(|| misconfigured(&format!("the variable {name} is not set")))?;
        Ok((self.client.check(url)?, (name, secret)))
    }
}
