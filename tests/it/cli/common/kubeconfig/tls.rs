//! Differential test of TLS against kubectl, on loopback servers. kubectl's result is the expected one.

mod pki;
mod servers;

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::SupportedProtocolVersion;
use tokio_rustls::rustls::version::{TLS12, TLS13};

use crate::support::{Fixture, Listener, SLUICE, run_to_exit};
use pki::{Identity, authority, leaf, valid};
use servers::{Behaviour, acceptor, start_plain_server, start_proxy, start_server};

const HOST: &str = "127.0.0.1";
/// The timeout for a server that stalls.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A server, and the kubeconfig for it.
#[derive(Clone)]
struct Setup {
    /// The kubeconfig's `certificate-authority`.
    trusted: Option<Identity>,
    presented: Identity,
    /// The certificate that the kubeconfig has and the server requires.
    client: Option<Identity>,
    /// Further fields of the kubeconfig's cluster.
    cluster: Value,
    /// The start of `proxy-url`, up to the address.
    proxy: Option<&'static str>,
    /// The `user:password` that the proxy requires.
    proxy_login: Option<&'static [u8]>,
    version: &'static SupportedProtocolVersion,
    behaviour: Behaviour,
}

/// Returns each row: its name, its setup, and a part of Sluice's error if kubectl rejects it.
#[rustfmt::skip]
fn table() -> Vec<(&'static str, Setup, Option<&'static str>)> {
    let ca = Identity::self_signed(authority(HOST));
    let other_ca = Identity::self_signed(authority(HOST));
    let base = Setup::new(&ca, ca.issue(leaf(HOST)));
    let presents = |presented| Setup::new(&ca, presented);
    let pinned = |identity: Identity| Setup::new(&identity, identity.clone());
    let self_signed = |params| pinned(Identity::self_signed(params));
    let with = |cluster, setup| Setup { cluster, ..setup };
    let client = |client| Setup { client: Some(client), ..base.clone() };
    let open_proxy = |url| Setup { proxy: Some(url), ..base.clone() };
    let proxy_for = |login: &'static [u8], url| Setup { proxy_login: Some(login), ..open_proxy(url) };
    let proxy = |url| proxy_for(b"me:p@ss", url);
    let server = |behaviour| Setup { behaviour, ..client(ca.issue(leaf("user"))) };
    let tls12 = |setup| Setup { version: &TLS12, ..setup };
    let no_authority = Setup { trusted: None, ..base.clone() };
    let api_name = || json!({"tls-server-name": "api.test"});

    vec![
        ("an ordinary server", base.clone(), None),
        ("TLS 1.2", tls12(base.clone()), None),
        ("a client certificate", client(ca.issue(leaf("user"))), None),
        ("a version 1 client certificate", client(Identity::version_1()), None),
        ("a server that forgets a resumed client", server(Behaviour::ForgetsClient), None),
        ("exactly the configured authority", pinned(ca.clone()), None),
        ("exactly the configured authority, TLS 1.2", tls12(pinned(ca.clone())), None),
        ("exactly the configured self-signed leaf", self_signed(leaf(HOST)), None),
        ("exactly the configured leaf of an unknown issuer", pinned(ca.issue(leaf(HOST))), None),
        ("verification disabled", with(json!({"insecure-skip-tls-verify": true}), no_authority.clone()), None),

        ("another self-signed authority", presents(other_ca.clone()), Some("invalid peer certificate")),
        ("another self-signed leaf", presents(Identity::self_signed(leaf(HOST))), Some("UnknownIssuer")),
        ("a leaf of another authority", presents(other_ca.issue(leaf(HOST))), Some("BadSignature")),
        ("only the system's authorities", no_authority, Some("certificate")),
        ("a wrong name", presents(ca.issue(leaf("api.test"))), Some("not valid for name")),
        ("the configured authority with a wrong name", self_signed(authority("api.test")), Some("not valid for name")),
        ("an expired certificate", presents(ca.issue(valid(2000, 2001, leaf(HOST)))), Some("expired")),
        ("the configured authority, expired", self_signed(valid(2000, 2001, authority(HOST))), Some("expired")),
        ("the configured leaf, expired", pinned(ca.issue(valid(2000, 2001, leaf(HOST)))), Some("expired")),
        ("the configured authority, not valid yet", self_signed(valid(3000, 3001, authority(HOST))), Some("not valid yet")),
        ("a server without the key", presents(base.presented.with_wrong_key()), Some("BadSignature")),
        ("the configured authority without its key", presents(ca.with_wrong_key()), Some("BadSignature")),
        ("the configured authority without its key, TLS 1.2", tls12(presents(ca.with_wrong_key())), Some("BadSignature")),
        ("a client certificate with a wrong key", client(ca.issue(leaf("user")).with_wrong_key()), Some("KeyMismatch")),

        ("tls-server-name", with(api_name(), presents(ca.issue(leaf("api.test")))), None),
        ("tls-server-name of the configured authority", with(api_name(), self_signed(authority("api.test"))), None),
        ("a wrong tls-server-name", with(api_name(), base.clone()), Some("not valid for name")),
        ("an HTTP proxy", proxy("http://me:p%40ss@"), None),
        ("an HTTPS proxy", proxy("https://me:p%40ss@"), None),
        ("a wrong password for the proxy", proxy("http://me:wrong@"), Some("proxy authorization required")),
        ("an HTTP proxy without a password", open_proxy("http://"), None),
        ("an HTTP proxy with only a user", proxy_for(b"me:", "http://me@"), None),
        ("a SOCKS proxy", open_proxy("socks5://"), None),
        ("a SOCKS proxy with a password", proxy("socks5://me:p%40ss@"), None),
        ("a wrong password for a SOCKS proxy", proxy("socks5://me:wrong@"), Some("credentials not accepted")),
        ("no password for a SOCKS proxy", proxy("socks5://"), Some("user and password in the proxy's URL")),
        ("a handshake that stalls", server(Behaviour::StallsHandshake), Some("deadline has elapsed")),
        ("a response that stalls", server(Behaviour::StallsResponse), Some("timed out")),
    ]
}

impl Setup {
    fn new(trusted: &Identity, presented: Identity) -> Self {
        Self {
            trusted: Some(trusted.clone()),
            presented,
            client: None,
            cluster: json!({}),
            proxy: None,
            proxy_login: None,
            version: &TLS13,
            behaviour: Behaviour::Healthy,
        }
    }

    fn start(&self) -> Running {
        let tls = acceptor(&self.presented, self.client.as_ref(), self.version);
        let acceptor = Arc::new(Mutex::new(tls.clone()));
        let mut listeners = vec![start_server(Arc::clone(&acceptor), self.behaviour)];
        let address = listeners[0].address();

        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            fs::write(folder.path().join(name), text).unwrap();
            json!(name)
        };
        let tunnels = Arc::default();
        let mut cluster = self.cluster.clone();
        cluster["server"] = json!(format!("https://{address}"));
        if let Some(trusted) = &self.trusted {
            cluster["certificate-authority"] = write("ca.crt", trusted.pem());
        }
        if let Some(url) = self.proxy {
            let proxy = start_proxy(url, self.proxy_login, tls, address, Arc::clone(&tunnels));
            cluster["proxy-url"] = json!(format!("{url}{}", proxy.address()));
            listeners.push(proxy);
        }
        let mut user = json!({"token": "mock"});
        if let Some(client) = &self.client {
            user["client-certificate"] = write("user.crt", client.pem());
            user["client-key"] = write("user.key", client.key.serialize_pem());
        }
        let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}]});
        write("config", config.to_string());

        Running {
            folder,
            stalls: matches!(
                self.behaviour,
                Behaviour::StallsHandshake | Behaviour::StallsResponse
            ),
            acceptor,
            tunnels,
            _listeners: listeners,
        }
    }
}

struct Running {
    folder: TempDir,
    stalls: bool,
    acceptor: Arc<Mutex<TlsAcceptor>>,
    /// The number of connections through the proxy.
    tunnels: Arc<AtomicUsize>,
    _listeners: Vec<Listener>,
}

impl Running {
    fn kubectl(&self, fixture: &Fixture) -> Result<(), String> {
        let mut kubectl = fixture
            .plane()
            .kubectl(&["get", "--raw", "/version"])
            .unwrap();
        kubectl
            .arg("--kubeconfig")
            .arg(self.folder.path().join("config"));
        if self.stalls {
            kubectl.arg(format!("--request-timeout={SHORT_TIMEOUT:?}"));
        }
        let output = run_to_exit(kubectl.env("HOME", self.folder.path()));
        (output.code == Some(0)).then_some(()).ok_or(output.stderr)
    }

    async fn connect(&self) -> Result<kube::Client, String> {
        let file = self.folder.path().join("config");
        let mut config = sluice::client::configuration_of(Some(&file), None)
            .await
            .unwrap();
        if self.stalls {
            config.connect_timeout = Some(SHORT_TIMEOUT * 4);
            config.read_timeout = Some(SHORT_TIMEOUT);
        }
        let (client, _) =
            sluice::client::connect_with(config).map_err(|error| error.to_string())?;
        Ok(client)
    }
}

/// Sends three requests. Each needs a new connection, which could resume a session.
async fn get(client: &kube::Client) -> Result<(), String> {
    for _ in 0..3 {
        let request = http::Request::get("/version").body(Vec::new()).unwrap();
        client
            .request_text(request)
            .await
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

#[tokio::test]
async fn kubectl_and_sluice_agree_on_tls() {
    let fixture = Fixture::builder("cli-tls").controllers(0).start().await;
    let mut failures = Vec::new();
    for (name, setup, cause) in table() {
        let running = setup.start();
        let expected = running.kubectl(&fixture);
        assert_eq!(
            expected.is_ok(),
            cause.is_none(),
            "kubectl, {name}: {expected:?}"
        );

        running.tunnels.store(0, Ordering::Relaxed);
        let actual = async { get(&running.connect().await?).await }.await;
        let is_proxied = running.tunnels.load(Ordering::Relaxed) > 0;
        match (&actual, cause) {
            (Ok(()), None) if is_proxied == setup.proxy.is_some() => {}
            (Err(error), Some(cause)) if error.contains(cause) => {}
            _ => failures.push(format!("{name}: {actual:?}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn only_tls_needs_the_authorities_of_the_system() {
    let server = start_plain_server();
    let address = server.address();
    let list_limits = |cluster: Value| {
        let folder = tempfile::tempdir().unwrap();
        let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": cluster}],
            "contexts": [{"name": "c", "context": {"cluster": "c"}}]});
        let file = folder.path().join("config");
        fs::write(&file, config.to_string()).unwrap();
        run_to_exit(
            Command::new(&*SLUICE)
                .arg("limits")
                .env("KUBECONFIG", file)
                .env("SSL_CERT_FILE", "/dev/null")
                .env("SSL_CERT_DIR", folder.path()),
        )
    };

    let plain = format!("http://{address}");
    let secure = format!("https://{address}");
    list_limits(json!({"server": plain})).expect_success("sluice limits");
    for cluster in [
        json!({"server": secure}),
        json!({"server": plain, "proxy-url": secure}),
    ] {
        let error = list_limits(cluster).stderr;
        assert!(error.contains("No CA certificates"), "{error}");
    }
}

#[tokio::test]
async fn connected_client_follows_a_rotated_authority() {
    let [old, new] = [(); 2].map(|()| Identity::self_signed(authority(HOST)));
    let running = Setup::new(&old, old.issue(leaf(HOST))).start();
    let present = |ca: &Identity| {
        *running.acceptor.lock().unwrap() = acceptor(&ca.issue(leaf(HOST)), None, &TLS13)
    };
    let file = running.folder.path().join("ca.crt");
    let client = running.connect().await.unwrap();
    assert_eq!(get(&client).await, Ok(()));

    present(&new);
    assert!(get(&client).await.is_err());
    fs::write(&file, new.pem()).unwrap();
    assert_eq!(get(&client).await, Ok(()));

    // A file that is being replaced must not cause an outage, or restore the previous authority.
    fs::write(&file, "").unwrap();
    present(&new);
    assert_eq!(get(&client).await, Ok(()));
    present(&old);
    assert!(get(&client).await.is_err());
}
