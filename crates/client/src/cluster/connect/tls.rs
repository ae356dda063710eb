//! The TLS configuration of a connection pool, which follows kubectl where rustls's defaults differ.
//!
//! `tests/it/cli/common/kubeconfig/tls.rs` compares the two.
//!
//! kube's `rustls_client_config` rejects the certificates of MicroK8s, Teleport and Freelens.

use std::sync::Arc;

use http::Uri;
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use kube::Config;
use kube::client::{ClientBuilder, ConfigExt as _, RustlsTlsError};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use super::static_credentials::Certificate;
use super::verifier::server_verifier;

/// Returns the process's default provider if the application has installed one, and otherwise ring.
///
/// If the application has enabled kube's feature `aws-lc-rs`, this installs that provider as the
/// default, as kube's own clients do.
///
/// rustls's own choice panics if Cargo has enabled two providers. Installing ring as the default
/// would make the application's later choice fail.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "ring lacks only post-quantum key exchange")]
    let ring = || Arc::new(rustls::crypto::ring::default_provider());
    if CryptoProvider::get_default().is_none() {
        install_provider_of_kube();
    }
    CryptoProvider::get_default().map_or_else(ring, Arc::clone)
}

/// Installs aws-lc-rs as the default provider if kube was compiled with that feature.
///
/// Only kube can read its features. Its builder installs the provider first and then rejects this
/// proxy, before it reaches rustls's own choice. `.ci/newest-dependencies` checks both steps.
fn install_provider_of_kube() {
    let unsupported = Uri::from_static("unsupported://invalid");
    let mut config = Config::new(unsupported.clone());
    config.proxy_url = Some(unsupported);
    drop(ClientBuilder::try_from(config));
}

/// The TLS settings for one server.
#[derive(Clone)]
pub(super) struct Tls {
    config: ClientConfig,
    server_name: Option<ServerName<'static>>,
}

impl Tls {
    /// Creates the settings without a client certificate.
    pub(super) fn new(server: &Config) -> kube::Result<Self> {
        let provider = crypto_provider();
        let verifier = server_verifier(server, &provider)
            .map_err(|error| kube::Error::RustlsTls(RustlsTlsError::AddRootCertificate(error)))?;
        let config = match verifier {
            Some(verifier) => ClientConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .map_err(|error| kube::Error::Service(error.into()))?
                .dangerous()
                .with_custom_certificate_verifier(verifier)
                .with_no_client_auth(),
            None => bundled_roots(server, &provider)?,
        };

        let server_name = server
            .tls_server_name
            .clone()
            .map(ServerName::try_from)
            .transpose()
            .map_err(|error| kube::Error::RustlsTls(RustlsTlsError::InvalidServerName(error)))?;
        Ok(Self {
            config,
            server_name,
        })
    }

    /// Returns these settings with a client certificate, if there is one.
    pub(super) fn with_certificate(&self, certificate: Option<&Certificate>) -> kube::Result<Self> {
        let mut tls = self.clone();
        if let Some(Certificate { certificate, key }) = certificate {
            let key = certified_key(certificate, key, tls.config.crypto_provider())
                .map_err(kube::Error::RustlsTls)?;
            tls.config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
            // Some servers forget the certificate in a resumed session. A token is sent with every request.
            tls.config.resumption = Resumption::disabled();
        }
        Ok(tls)
    }

    /// Adds TLS to the connections of `connector` whose URL has the scheme `https`.
    pub(super) fn wrap<C>(&self, connector: C) -> HttpsConnector<C> {
        let mut builder = HttpsConnectorBuilder::new()
            .with_tls_config(self.config.clone())
            .https_or_http();
        if let Some(name) = &self.server_name {
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name.clone()));
        }
        builder.enable_http1().wrap_connector(connector)
    }
}

/// Returns kube's own settings, for a system without certificate authorities. If the application has
/// enabled kube's feature `webpki-roots`, they trust the bundled ones. Otherwise this fails.
fn bundled_roots(server: &Config, provider: &CryptoProvider) -> kube::Result<ClientConfig> {
    // kube uses the default provider, and may panic without one. An installed provider is retained.
    provider.clone().install_default().ok();
    Config::new(server.cluster_url.clone()).rustls_client_config()
}

/// Loads a certificate chain and its key from PEM.
fn certified_key(
    chain: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
) -> Result<CertifiedKey, RustlsTlsError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
    let chain = chain.map_err(RustlsTlsError::InvalidIdentityPem)?;
    if chain.is_empty() {
        return Err(RustlsTlsError::MissingCertificate);
    }
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| RustlsTlsError::MissingPrivateKey)?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(RustlsTlsError::InvalidPrivateKey)?;

    // rustls cannot parse an X.509 version 1 certificate, but only the server needs to.
    let certified = CertifiedKey::new(chain, key);
    match certified.keys_match() {
        Err(error @ rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(RustlsTlsError::InvalidPrivateKey(error))
        }
        _ => Ok(certified),
    }
}
