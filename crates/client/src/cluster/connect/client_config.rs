//! Builds a kube `Config` from a kubeconfig cluster and user, with kubectl's validation and its
//! handling of proxies, schemes and certificates.
//!
//! Never sends a request or runs a plugin; `credentials` obtains the credentials.

use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;
use http::uri::Scheme;
use hyper_util::client::proxy::matcher::Matcher;
use k8s_openapi::ByteString;
use kube::Config;
use kube::config::{AuthInfo, Cluster, ExecAuthCluster, ExecConfig};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::static_credentials::impersonation;

/// Supported API versions of credential plugins.
const PLUGIN_VERSIONS: [&str; 2] = [
    "client.authentication.k8s.io/v1",
    "client.authentication.k8s.io/v1beta1",
];

/// Validates a cluster and a user, and builds their configuration.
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

    check(&user)?;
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
        (Some(data), None) => {
            let decoded = serde_json::from_value(data.as_str().into());
            let decoded: ByteString =
                decoded.map_err(|why| format!("certificate-authority-data: {why}"))?;
            decoded.0
        }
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
    // The matcher applies `*` to host names only; Go applies it to IP addresses too.
    if no_proxy.split(',').any(|entry| entry.trim() == "*") {
        return Ok(None);
    }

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

/// Rejects a user that kubectl would reject.
fn check(user: &AuthInfo) -> Result<(), String> {
    let reject = |why: &str| Err(why.to_owned());
    let certificate = &user.client_certificate;
    let key = &user.client_key;
    let certificate_data = &user.client_certificate_data;
    let key_data = &user.client_key_data;
    let has_certificate = certificate.is_some() || certificate_data.is_some();
    let groups = user.impersonate_groups.iter().flatten().count();
    let extra = user.impersonate_user_extra.iter().flatten().count();
    let has_impersonation_details = user.impersonate_uid.is_some() || groups > 0 || extra > 0;

    if has_certificate && key.is_none() && key_data.is_none() {
        return reject("the user has a client certificate without a key");
    }
    if certificate.is_some() && certificate_data.is_some() {
        return reject("client-certificate and client-certificate-data are mutually exclusive");
    }
    if has_certificate && key.is_some() && key_data.is_some() {
        return reject("client-key and client-key-data are mutually exclusive");
    }
    if user.token.is_some() && (user.username.is_some() || user.password.is_some()) {
        return reject("the user has both a token and a password");
    }
    if has_impersonation_details && user.impersonate.is_none() {
        return reject("as-uid, as-groups and as-user-extra require `as`");
    }
    if user.exec.is_some() && user.auth_provider.is_some() {
        return reject("exec and auth-provider are mutually exclusive");
    }
    user.exec.as_ref().map_or(Ok(()), check_plugin)
}

fn check_plugin(exec: &ExecConfig) -> Result<(), String> {
    let version = exec.api_version.as_deref().unwrap_or_default();
    if exec.command.is_none() {
        return Err("the credential plugin (exec) has no command".to_owned());
    }
    if !PLUGIN_VERSIONS.contains(&version) {
        return Err(format!(
            "the credential plugin (exec) has apiVersion \"{version}\", expected one of {}",
            PLUGIN_VERSIONS.join(", ")
        ));
    }
    if exec.interactive_mode.is_none() && version == PLUGIN_VERSIONS[0] {
        return Err(
            "the credential plugin (exec) must set interactiveMode, such as Never".to_owned(),
        );
    }

    let variables = exec.env.iter().flatten();
    for variable in variables {
        if variable.get("name").is_none_or(String::is_empty) {
            return Err(
                "an environment variable of the credential plugin (exec.env) has no name"
                    .to_owned(),
            );
        }
    }
    Ok(())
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
    fn configurations_rejected_by_kubectl_are_rejected() {
        let server = json!({"server": "https://127.0.0.1:1"});
        let plugin = |version: &str, more: Value| {
            let mut exec = json!({"apiVersion": format!("client.authentication.k8s.io/{version}"), "command": "p"});
            exec.as_object_mut()
                .unwrap()
                .extend(more.as_object().unwrap().clone());
            json!({"exec": exec})
        };
        for (user, why) in [
            (json!({"client-certificate-data": "YQ=="}), "without a key"),
            (
                json!({"token": "a", "username": "b"}),
                "a token and a password",
            ),
            (json!({"as-groups": ["a"]}), "require `as`"),
            (json!({"exec": {"command": "p"}}), "apiVersion \"\""),
            (plugin("v1alpha1", json!({})), "v1alpha1"),
            (plugin("v1", json!({})), "interactiveMode"),
            (
                plugin("v1beta1", json!({"env": [{"value": "a"}]})),
                "has no name",
            ),
        ] {
            let error = build(server.clone(), user).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        assert!(build(server.clone(), plugin("v1beta1", json!({}))).is_ok());
        assert!(build(server, plugin("v1", json!({"interactiveMode": "Never"}))).is_ok());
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
