//! Builds a kube `Config` from a kubeconfig cluster and user, with kubectl's handling of proxies,
//! schemes and certificates.
//!
//! kube's own conversion rejects an empty entry in `NO_PROXY`, which `NO_PROXY=$NO_PROXY,x` produces.
//!
//! Never sends a request or runs a plugin; `credentials` obtains the credentials.

use std::net::IpAddr;
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::Uri;
use http::uri::Scheme;
use hyper_util::client::proxy::matcher::Matcher;
use kube::Config;
use kube::config::{AuthInfo, Cluster, ExecAuthCluster};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::static_credentials::impersonation;

/// Builds the configuration for a cluster and a user.
pub(super) fn configuration(cluster: &Cluster, user: AuthInfo) -> Result<Config, String> {
    let server = cluster
        .server
        .as_deref()
        .ok_or("the cluster has no server")?;
    // Like kubectl, default to http if the address has no scheme.
    let url = if server.contains("://") {
        server.to_owned()
    } else {
        format!("http://{server}")
    };
    let url = url
        .parse::<Uri>()
        .map_err(|why| format!("server {server}: {why}"))?;

    let mut config = Config::new(url.clone());
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.disable_compression = cluster.disable_compression.unwrap_or(false);
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    config.root_cert = authority(cluster)?;
    if cluster.certificate_authority_data.is_none() {
        // The file is reloaded when it is replaced.
        config.root_cert_file = cluster.certificate_authority.as_ref().map(PathBuf::from);
    }
    if config.root_cert.is_some() && config.accept_invalid_certs {
        return Err(
            "insecure-skip-tls-verify and a certificate authority are mutually exclusive"
                .to_owned(),
        );
    }

    config.proxy_url = match &cluster.proxy_url {
        Some(proxy) => Some(proxy_url("proxy-url", proxy)?),
        None => proxy_of_environment(&url, &|name| std::env::var(name).ok())?,
    };

    config.auth_info = if url.scheme() == Some(&Scheme::HTTPS) {
        user
    } else {
        // Never send credentials over plain http.
        impersonation(user)
    };

    if let Some(exec) = &mut config.auth_info.exec
        && exec.provide_cluster_info
    {
        let cluster_info = ExecAuthCluster::try_from(cluster).map_err(|error| error.to_string())?;
        exec.cluster = Some(cluster_info);
    }
    Ok(config)
}

/// Returns the certificates of the server's certificate authority, decoded from PEM.
fn authority(cluster: &Cluster) -> Result<Option<Vec<Vec<u8>>>, String> {
    let data = &cluster.certificate_authority_data;
    let file = &cluster.certificate_authority;
    let pem = match (data, file) {
        (Some(_), Some(_)) => {
            return Err(
                "certificate-authority and certificate-authority-data are mutually exclusive"
                    .to_owned(),
            );
        }
        (Some(data), None) => BASE64_STANDARD
            .decode(data)
            .map_err(|why| format!("certificate-authority-data: {why}"))?,
        (None, Some(file)) => {
            std::fs::read(file).map_err(|why| format!("certificate-authority {file}: {why}"))?
        }
        (None, None) => return Ok(None),
    };

    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let certificates =
        certificates.map_err(|why| format!("invalid certificate authority: {why}"))?;
    if certificates.is_empty() {
        return Err("the certificate authority contains no certificate in PEM format".to_owned());
    }

    Ok(Some(
        certificates
            .into_iter()
            .map(|certificate| certificate.to_vec())
            .collect(),
    ))
}

/// Parses the URL of a proxy. An error names its `source` instead of the URL, which can contain a password.
fn proxy_url(source: &str, text: &str) -> Result<Uri, String> {
    let url = text
        .parse::<Uri>()
        .map_err(|why| format!("invalid {source}: {why}"))?;
    // kubectl ends the password at the last `@`, and hyper-util at the first.
    let authority = url.authority().map_or("", |authority| authority.as_str());
    if authority.matches('@').count() > 1 {
        return Err(format!(
            "invalid {source}: the user or password contains `@`; write it as %40"
        ));
    }

    match url.scheme_str() {
        Some("http" | "https" | "socks5" | "socks5h") => Ok(url),
        _ => Err(format!(
            "invalid {source}: must start with http://, https://, socks5:// or socks5h://"
        )),
    }
}

/// Returns the proxy that the environment variables select for this server.
fn proxy_of_environment(
    server: &Uri,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, String> {
    let lookup = |name: &str| {
        // As in Go, an empty variable does not hide the lower-case one.
        let non_empty = |name: &str| variable(name).filter(|text| !text.is_empty());
        non_empty(name).or_else(|| non_empty(&name.to_lowercase()))
    };
    let source = match server.scheme_str() {
        Some("https") => "HTTPS_PROXY",
        _ => "HTTP_PROXY",
    };

    let host = server.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    if is_local {
        return Ok(None);
    }
    let Some(proxy) = lookup(source) else {
        return Ok(None);
    };

    let no_proxy = lookup("NO_PROXY").unwrap_or_default();
    let no_proxy = no_proxy
        .split(',')
        .filter_map(|entry| no_proxy_entry(entry.trim(), server));
    let no_proxy = no_proxy.collect::<Vec<_>>().join(",");
    let rules = Matcher::builder().all(proxy.as_str()).no(no_proxy);
    if rules.build_lossy().intercept(server).is_none() {
        return Ok(None);
    }

    if proxy.contains("://") {
        proxy_url(source, &proxy).map(Some)
    } else {
        proxy_url(source, &format!("http://{proxy}")).map(Some)
    }
}

/// Converts a `NO_PROXY` entry for the matcher by stripping a leading `*` and the port. Returns
/// `None` if the entry is for a port other than the server's.
fn no_proxy_entry<'a>(entry: &'a str, server: &Uri) -> Option<&'a str> {
    let domain = entry.strip_prefix('*').filter(|rest| rest.starts_with('.'));
    let entry = domain.unwrap_or(entry);

    // Colons in an IPv6 address do not introduce a port unless the address is in brackets.
    let is_address = entry.contains('/') || entry.parse::<IpAddr>().is_ok();
    if is_address {
        return Some(entry);
    }
    let Some((host, port)) = entry.rsplit_once(':') else {
        return Some(entry);
    };

    let default_port = if server.scheme_str() == Some("http") {
        80
    } else {
        443
    };
    let server_port = server.port_u16().unwrap_or(default_port);
    (port.parse() == Ok(server_port)).then(|| host.trim_matches(['[', ']']))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn build(cluster: Value, user: Value) -> Result<Config, String> {
        let cluster = serde_json::from_value(cluster).unwrap();
        configuration(&cluster, serde_json::from_value(user).unwrap())
    }

    #[test]
    fn invalid_cluster_is_rejected() {
        for (cluster, why) in [
            (json!({}), "no server"),
            (
                json!({"server": "https://a", "proxy-url": "ftp://b"}),
                "invalid proxy-url: must start with",
            ),
            (
                json!({"server": "https://a", "certificate-authority": "/none"}),
                "/none",
            ),
            (
                json!({"server": "https://a", "certificate-authority-data": "YQ=="}),
                "no certificate",
            ),
            (
                json!({"server": "https://a", "certificate-authority-data": "%"}),
                "certificate-authority-data",
            ),
        ] {
            let error = build(cluster, json!({})).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn no_credentials_are_sent_over_plain_http() {
        for server in ["http://127.0.0.1:8001", "127.0.0.1:8001"] {
            let config =
                build(json!({"server": server}), json!({"token": "a", "as": "b"})).unwrap();
            assert_eq!(config.cluster_url, "http://127.0.0.1:8001/");
            assert!(config.auth_info.token.is_none());
            assert_eq!(config.auth_info.impersonate.as_deref(), Some("b"));
        }
    }

    #[test]
    fn environment_proxy_honours_no_proxy() {
        let proxy = |server: &'static str, no_proxy: &str| {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy.example:3128".to_owned()),
                "NO_PROXY" => Some(no_proxy.to_owned()),
                _ => None,
            };
            let proxy = proxy_of_environment(&Uri::from_static(server), &variable).unwrap();
            proxy.map(|it| it.to_string())
        };
        let used = Some("http://proxy.example:3128/".to_owned());
        assert_eq!(proxy("https://api.example:6443", "proxy.example,"), used);
        assert_eq!(
            proxy("https://api.example:6443", "localhost,.example,"),
            None
        );
        assert_eq!(proxy("https://10.0.0.1:6443", "10.0.0.0/8"), None);
        assert_eq!(
            proxy("https://api.corp.example:6443", "*.corp.example"),
            None
        );
        assert_eq!(proxy("https://api.example:6443", "api.example:6443"), None);
        assert_eq!(proxy("https://api.example:6443", "api.example:443"), used);
        assert_eq!(proxy("https://api.example", "api.example:443"), None);
        assert_eq!(proxy("https://[fd00::1]:6443", "[fd00::1]:6443"), None);
        assert_eq!(proxy("https://[fd00::1]:6443", "fd00::/8"), None);
        assert_eq!(proxy("https://127.0.0.1:6443", ""), None);
        assert_eq!(proxy("http://api.example:8080", ""), None);
        assert_eq!(proxy("https://192.0.2.1", "*"), None);
        assert_eq!(proxy("https://[fd00::1]", "localhost, *"), None);
    }

    #[test]
    fn proxy_is_accepted_or_rejected_without_its_password() {
        let server = Uri::from_static("https://api.example");
        for scheme in ["http", "https", "socks5", "socks5h", "socks4"] {
            let url = format!("{scheme}://me:secret@proxy.example:1080/");
            let variable = |name: &str| (name == "HTTPS_PROXY").then(|| url.clone());
            let cluster = json!({"server": server.to_string(), "proxy-url": url});
            let from_kubeconfig = build(cluster, json!({})).map(|config| config.proxy_url);
            for proxy in [from_kubeconfig, proxy_of_environment(&server, &variable)] {
                if scheme == "socks4" {
                    assert!(!proxy.unwrap_err().contains("secret"));
                } else {
                    assert_eq!(proxy.unwrap().unwrap().to_string(), url);
                }
            }
        }

        let malformed = proxy_url("proxy-url", "http://me:a secret@proxy.example");
        assert!(!malformed.unwrap_err().contains("secret"));
    }

    #[test]
    fn unescaped_at_sign_in_proxy_credentials_is_rejected() {
        let server = Uri::from_static("https://api.example");
        for prefix in ["http://me:sec@ret", "socks5://me@corp:ret", "me:sec@ret"] {
            let url = format!("{prefix}@proxy.example:1080");
            let variable = |name: &str| (name == "HTTPS_PROXY").then(|| url.clone());
            let error = proxy_of_environment(&server, &variable).unwrap_err();
            assert!(error.contains("%40") && !error.contains("ret"), "{error}");
        }
        assert!(proxy_url("proxy-url", "http://me:sec@ret@proxy.example").is_err());
        assert!(proxy_url("proxy-url", "http://me:sec%40ret@proxy.example").is_ok());
    }

    #[test]
    fn empty_proxy_variable_does_not_hide_the_lower_case_one() {
        let variable = |name: &str| match name {
            "https_proxy" => Some("proxy.example:3128".to_owned()),
            "no_proxy" => Some("direct.example".to_owned()),
            _ => Some(String::new()),
        };
        let proxy = |server| proxy_of_environment(&Uri::from_static(server), &variable).unwrap();
        assert!(proxy("https://api.example").is_some());
        assert_eq!(proxy("https://direct.example"), None);
    }
}
