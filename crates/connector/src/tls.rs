//! TLS for outbound HTTP and SMTP: the configuration, the handshake, and what to do if it fails.

use std::error::Error;
use std::io;
use std::iter::successors;
use std::path::Path;
use std::sync::{Arc, LazyLock, OnceLock};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{AlertDescription, CertificateError};
use rustls_platform_verifier::Verifier;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Failure;
use crate::socket::{Endpoint, Stream};

static OWN_ROOTS: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();

/// Makes this process trust these certificates too. Call it once, before [`client_config`].
pub fn trust(certificates: Vec<CertificateDer<'static>>) {
    OWN_ROOTS.get_or_init(|| certificates);
}

/// The usable root certificates in a PEM file, however an editor has saved it.
///
/// # Errors
/// If the file can't be read, or has none.
pub fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = crate::text::read_file(path)?;
    let pem = text
        .split(['\r', '\n'])
        .map(str::trim)
        .collect::<Vec<_>>()
        .join("\n");

    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .flatten()
        .filter(|certificate| webpki::anchor_from_trusted_cert(certificate).is_ok())
        .collect();
    if certificates.is_empty() {
        return Err(io::Error::other("no certificate in PEM format"));
    }
    Ok(certificates)
}

/// The TLS configuration: rustls on AWS-LC, with the system's root certificates.
///
/// Reading the certificates is slow, so a process does it once and every copy shares them.
pub fn client_config() -> Result<rustls::ClientConfig, rustls::Error> {
    static CONFIG: LazyLock<Result<rustls::ClientConfig, rustls::Error>> = LazyLock::new(|| {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let own_roots = OWN_ROOTS.get().cloned().unwrap_or_default();
        let verifier = Verifier::new_with_extra_roots(own_roots, Arc::clone(&provider))?;

        // rustls calls every external verifier dangerous. This one is the operating system's.
        Ok(rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth())
    });
    let mut config = CONFIG.clone()?;
    // Sessions are cached by host name alone, and one host may serve both HTTP and SMTP.
    config.resumption = rustls::client::Resumption::default();
    Ok(config)
}

/// Performs the handshake with `server` over `stream`. The caller sets the timeout.
///
/// # Errors
/// [`Failure::Unreachable`] if TLS itself failed. [`Failure::NotDelivered`] if the handshake was
/// only interrupted, and may succeed next time.
pub async fn handshake<S: Stream>(
    connector: &TlsConnector,
    server: Endpoint<'_>,
    stream: S,
) -> Result<TlsStream<S>, Failure> {
    let name = ServerName::try_from(server.host.to_owned()).map_err(|_| {
        Failure::Unreachable(format!(
            "'{}' isn't a valid name for a TLS server; correct the hostname in the URL",
            server.host
        ))
    })?;

    connector.connect(name, stream).await.map_err(|error| {
        explain(server, &error)
            .map_or_else(|| server.not_connected(error.kind()), Failure::Unreachable)
    })
}

/// The cause and the remedy, if `error` or one of its sources is a TLS error.
#[must_use]
pub fn explain(server: Endpoint<'_>, error: &(dyn Error + 'static)) -> Option<String> {
    // `io::Error::source` skips the error that it wraps, so look inside as well.
    let error: &rustls::Error = successors(Some(error), |error| (*error).source())
        .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())?;

    Some(format!(
        "TLS failed with {server}: {}",
        advice(server, error)
    ))
}

fn advice(server: Endpoint<'_>, error: &rustls::Error) -> String {
    use AlertDescription as Alert;
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};

    let known = match error {
        InvalidCertificate(error) => certificate_advice(error),
        InvalidMessage(_) => {
            Some("the server didn't respond with TLS. Check the scheme and the port in the URL")
        }
        PeerIncompatible(_)
        | AlertReceived(Alert::ProtocolVersion | Alert::InsufficientSecurity) => Some(
            "the server's TLS version or ciphers are too old. Enable TLS 1.3 on it, or TLS 1.2 \
             with ECDHE and AES-GCM",
        ),
        // Servers send these alerts for any of the three causes.
        AlertReceived(Alert::HandshakeFailure | Alert::InternalError | Alert::UnrecognisedName) => {
            Some(
                "the server refused the handshake. Check that it has a certificate for this hostname, \
             supports TLS 1.3 or TLS 1.2 with ECDHE, and doesn't require a client certificate",
            )
        }
        AlertReceived(Alert::CertificateRequired) => Some(
            "the server requires a client certificate, which this service can't send. Turn that \
             requirement off for this service",
        ),
        _ => None,
    };

    // The library's wording is all that is known about any other error.
    known.map_or_else(
        || {
            format!(
                "{error}. Inspect the server with 'openssl s_client -connect {}'",
                server.authority()
            )
        },
        str::to_owned,
    )
}

fn certificate_advice(error: &CertificateError) -> Option<&'static str> {
    use CertificateError as Invalid;

    Some(match error {
        Invalid::UnknownIssuer => {
            "its certificate isn't from a trusted CA. For a private CA or a self-signed \
             certificate, add it to the system's certificates or to SSL_CERT_FILE, and restart \
             this service. Otherwise, check that the server sends its intermediate certificates"
        }
        Invalid::Expired | Invalid::ExpiredContext { .. } => {
            "its certificate has expired. Renew it, or check this machine's clock"
        }
        Invalid::NotValidYet | Invalid::NotValidYetContext { .. } => {
            "its certificate isn't valid yet. Check the clock of this machine, and of the one that \
             issued the certificate"
        }
        Invalid::NotValidForName | Invalid::NotValidForNameContext { .. } => {
            "its certificate isn't valid for this host. Use a hostname that the certificate lists \
             in subjectAltName, or reissue it with this one"
        }
        Invalid::BadSignature
        | Invalid::UnsupportedSignatureAlgorithmContext { .. }
        | Invalid::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its certificate's signature can't be verified. If the certificate or its CA was \
             replaced, update the trusted copy and restart this service. Otherwise, reissue it \
             with SHA-256 and a key such as RSA 2048"
        }
        Invalid::Other(other) => match other.0.downcast_ref()? {
            webpki::Error::CaUsedAsEndEntity => {
                "its certificate is marked as a CA, which is the default of 'openssl req -x509'. \
                 Reissue it with '-addext basicConstraints=critical,CA:FALSE', add it to \
                 SSL_CERT_FILE, and restart this service"
            }
            webpki::Error::UnsupportedCertVersion => {
                "its certificate has the obsolete X.509 version 1. Reissue it with a \
                 subjectAltName extension"
            }
            _ => return None,
        },
        _ => return None,
    })
}
