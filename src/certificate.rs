//! Generates an in-memory key and self-signed certificate for one server.
//!
//! API servers trust the webhook's certificate because it is in `caBundle`. Scrapers do not verify
//! that of the metrics port. Neither can sign other certificates.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::{self, ServerConfig};

use crate::client::crypto_provider;

/// Certificate lifetime. Renewal happens well before expiry.
const LIFETIME: Duration = Duration::from_secs(3 * 24 * 3_600);
/// Certificate rotation interval: a third of the lifetime.
pub(crate) const RENEW_AFTER: Duration = Duration::from_secs(24 * 3_600);
/// How far `notBefore` is backdated, to tolerate API servers with slow clocks.
const BACKDATE: Duration = Duration::from_secs(3_600);

/// An error while creating a certificate. Not expected with a valid host name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    /// Generating the key or certificate failed.
    #[error("{0}")]
    Generate(#[from] rcgen::Error),
    /// rustls rejected the certificate.
    #[error("{0}")]
    Tls(#[from] rustls::Error),
    /// The current time is out of range.
    #[error("the time is out of range: {0}")]
    Time(#[from] k8s_openapi::jiff::Error),
}

/// A certificate and the TLS configuration that serves it.
pub(crate) struct Certificate {
    pub(crate) pem: String,
    pub(crate) until: Timestamp,
    pub(crate) server: Arc<ServerConfig>,
}

impl Certificate {
    /// Generates a certificate for `host`.
    pub(crate) fn new(host: &str, now: Timestamp) -> Result<Self, CertificateError> {
        let (from, until) = (
            now.checked_sub(BACKDATE)?,
            Timestamp::from_second(now.checked_add(LIFETIME)?.as_second())?,
        );
        let date = |time: Timestamp| {
            let seconds = u64::try_from(time.as_second()).unwrap_or(0);
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds)
        };
        let mut params = CertificateParams::new([host.to_owned()])?;
        (params.not_before, params.not_after) = (date(from), date(until));
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "sluice");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.self_signed(&key)?;
        let der = PrivatePkcs8KeyDer::from(key.serialize_der());
        let server = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], der.into())?;
        Ok(Self {
            pem: certificate.pem(),
            until,
            server: Arc::new(server),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_generated_with_expiry_and_unique_key() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let one = Certificate::new("sluice-webhook.sluice-system.svc", now).unwrap();
        assert_eq!(one.until.as_second() - now.as_second(), 259_200);
        assert!(one.pem.starts_with("-----BEGIN CERTIFICATE-----"));
        let other = Certificate::new("sluice-webhook.sluice-system.svc", now).unwrap();
        assert_ne!(one.pem, other.pem, "each certificate has a distinct key");
        assert!(Certificate::new("not a host ü", now).is_err());
    }
}
