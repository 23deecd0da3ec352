//! Certificates that no client trusts by default.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
    date_time_ymd,
};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tempfile::TempDir;

/// A certificate for localhost, with its key.
pub struct Identity {
    server: Arc<ServerConfig>,
    home: TempDir,
}

impl Identity {
    /// Generates a self-signed one.
    pub fn self_signed() -> Self {
        Self::self_signed_for("127.0.0.1")
    }

    /// Generates a self-signed one for another host.
    pub fn self_signed_for(host: &str) -> Self {
        Self::self_signed_with(host, |_| ())
    }

    /// Generates a self-signed one that expired long ago.
    pub fn expired() -> Self {
        Self::self_signed_with("127.0.0.1", |params| {
            params.not_after = date_time_ymd(2001, 1, 1);
        })
    }

    /// Generates a self-signed one that is marked as a CA, as `openssl req -x509` does.
    pub fn marked_as_ca() -> Self {
        Self::self_signed_with("127.0.0.1", |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        })
    }

    fn self_signed_with(host: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new([host.to_owned()]).expect("a valid host");
        change(&mut params);

        let key = KeyPair::generate().expect("a key can be generated");
        let certificate = params.self_signed(&key).expect("the parameters are valid");
        Self::new(&certificate, &key, &certificate)
    }

    /// Generates a CA, and a certificate that it has signed.
    pub fn with_private_ca() -> Self {
        let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().expect("a key can be generated"));
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(
            DnType::CommonName,
            format!("Test CA {}", uuid::Uuid::new_v4()),
        );
        let ca = CertifiedIssuer::self_signed(ca, ca_key).expect("the parameters are valid");
        let server =
            CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address can be certified");
        Self::new(
            &server
                .signed_by(&key, &ca)
                .expect("the parameters are valid"),
            &key,
            ca.as_ref(),
        )
    }

    fn new(certificate: &Certificate, key: &KeyPair, root: &Certificate) -> Self {
        let der = PrivateKeyDer::try_from(key.serialize_der()).expect("rcgen writes PKCS #8");
        let server = ServerConfig::builder_with_provider(Arc::new(
            rustls::crypto::aws_lc_rs::default_provider(),
        ))
        .with_safe_default_protocol_versions()
        .expect("the provider has TLS 1.2 and 1.3")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], der);
        let home = tempfile::Builder::new()
            .prefix("orders-tls-")
            .tempdir()
            .expect("a directory for the certificate");
        let identity = Self {
            server: Arc::new(server.expect("the key is the certificate's")),
            home,
        };
        for (path, pem) in [
            (identity.certificate(), certificate.pem()),
            (identity.key(), key.serialize_pem()),
            (identity.root(), root.pem()),
        ] {
            fs::write(path, pem).expect("the directory is writable");
        }
        identity
    }

    /// The certificate file. If it is self-signed, it can be used as a trusted root.
    pub fn certificate(&self) -> PathBuf {
        self.home.path().join("certificate.pem")
    }

    /// The private key file.
    pub fn key(&self) -> PathBuf {
        self.home.path().join("key.pem")
    }

    /// The certificate file of the issuer.
    pub fn root(&self) -> PathBuf {
        self.home.path().join("root.pem")
    }

    /// The TLS configuration of a server.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }
}
