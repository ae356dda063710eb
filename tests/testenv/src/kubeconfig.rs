//! Builds kubeconfigs for any user, and client configurations for tests.

use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::Config;
use kube::config::{
    AuthInfo, Cluster, Context, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use crate::error::{Error, Result};
use crate::pki::Identity;

/// The read timeout of test clients, in seconds. For a watch, it applies to the gap between events or bookmarks.
const READ_SECONDS: u64 = 90;

/// Returns client certificate credentials.
pub(crate) fn by_certificate(identity: &Identity) -> AuthInfo {
    AuthInfo {
        client_certificate_data: Some(STANDARD.encode(&identity.certificate)),
        client_key_data: Some(STANDARD.encode(&identity.key).into()),
        ..AuthInfo::default()
    }
}

/// Returns bearer token credentials.
pub(crate) fn by_token(token: String) -> AuthInfo {
    AuthInfo {
        token: Some(token.into()),
        ..AuthInfo::default()
    }
}

/// Returns a self-contained kubeconfig with one cluster and one user.
pub(crate) fn kubeconfig(server: &str, ca_certificate: &str, user: AuthInfo) -> Kubeconfig {
    const NAME: &str = "sluice-testenv";
    let cluster = Cluster {
        server: Some(server.to_owned()),
        certificate_authority_data: Some(STANDARD.encode(ca_certificate)),
        ..Cluster::default()
    };
    let context = Context {
        cluster: NAME.into(),
        user: Some(NAME.into()),
        ..Context::default()
    };
    Kubeconfig {
        kind: Some("Config".into()),
        api_version: Some("v1".into()),
        current_context: Some(NAME.into()),
        clusters: vec![NamedCluster {
            name: NAME.into(),
            cluster: Some(cluster),
            ..NamedCluster::default()
        }],
        auth_infos: vec![NamedAuthInfo {
            name: NAME.into(),
            auth_info: Some(user),
            ..NamedAuthInfo::default()
        }],
        contexts: vec![NamedContext {
            name: NAME.into(),
            context: Some(context),
            ..NamedContext::default()
        }],
        ..Kubeconfig::default()
    }
}

/// Writes a kubeconfig to a file.
pub(crate) fn write(path: &Path, kubeconfig: &Kubeconfig) -> Result<()> {
    let text = serde_yaml::to_string(kubeconfig).map_err(|error| Error::Kubeconfig {
        user: path.display().to_string(),
        reason: error.to_string(),
    })?;
    std::fs::write(path, text).map_err(Error::io(format!("write {}", path.display())))
}

/// Returns a client configuration without automatic retries, so that a test observes every response.
pub(crate) fn config(user: &str, kubeconfig: Kubeconfig) -> Result<Config> {
    let mut config = direct_config(kubeconfig).ok_or_else(|| Error::Kubeconfig {
        user: user.to_owned(),
        reason: "expected a server, a certificate authority and a user".to_owned(),
    })?;
    config.default_retry = false;
    config.read_timeout = Some(Duration::from_secs(READ_SECONDS));
    config.reset_reader_on_write = true;
    Ok(config)
}

/// Converts a result of [`kubeconfig`]. kube's own conversion applies `HTTPS_PROXY` even to loopback addresses, and rejects
/// common forms of `NO_PROXY`.
fn direct_config(mut kubeconfig: Kubeconfig) -> Option<Config> {
    let cluster = kubeconfig.clusters.pop()?.cluster?;
    let pem = STANDARD.decode(cluster.certificate_authority_data?).ok()?;
    let authority = CertificateDer::from_pem_slice(&pem).ok()?;

    let mut config = Config::new(cluster.server?.parse().ok()?);
    config.root_cert = Some(vec![authority.to_vec()]);
    config.auth_info = kubeconfig.auth_infos.pop()?.auth_info?;
    Some(config)
}
