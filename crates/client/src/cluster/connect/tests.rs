//! Tests of credential refresh, against a minimal HTTP server that serves only `/version`.

use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kube::config::AuthInfo;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A server that accepts one token at a time.
#[derive(Default)]
struct Server {
    token: Mutex<String>,
    rejected: AtomicUsize,
}

impl Server {
    async fn start(token: &str) -> (Arc<Self>, Config) {
        let server = Arc::new(Self {
            token: Mutex::new(token.to_owned()),
            rejected: AtomicUsize::new(0),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let here = Arc::clone(&server);
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&here).serve(connection));
            }
        });
        (server, Config::new(url.parse().unwrap()))
    }

    async fn serve(self: Arc<Self>, mut connection: tokio::net::TcpStream) {
        let mut request = Vec::new();
        while connection
            .read_buf(&mut request)
            .await
            .is_ok_and(|read| read > 0)
        {
            let text = String::from_utf8_lossy(&request).to_lowercase();
            if !text.ends_with("\r\n\r\n") {
                continue;
            }
            request.clear();
            let expected = format!("authorization: bearer {}\r\n", self.token.lock().unwrap());
            let (status, body) = if text.contains(&expected) {
                ("200 OK", r#"{"major": "1", "minor": "36"}"#.to_owned())
            } else {
                self.rejected.fetch_add(1, Ordering::Relaxed);
                let status = json!({"kind": "Status", "status": "Failure", "code": 401, "reason": "Unauthorized"});
                ("401 Unauthorized", status.to_string())
            };
            let length = body.len();
            let response = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
            if connection.write_all(response.as_bytes()).await.is_err() {
                return;
            }
        }
    }

    fn expect_token(&self, token: &str) {
        token.clone_into(&mut self.token.lock().unwrap());
    }

    fn rejected(&self) -> usize {
        self.rejected.load(Ordering::Relaxed)
    }
}

/// A plugin that returns token-1, token-2 and so on.
struct Plugin {
    folder: tempfile::TempDir,
}

impl Plugin {
    /// `status` is a command that prints extra status fields. `delay` is a command that runs before
    /// any output.
    fn new(status: &str, delay: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let script = format!(
            r#"echo >> "$1/runs"; {delay}; n=$(wc -l < "$1/runs" | tr -d ' '); printf '
apiVersion: client.authentication.k8s.io/v1
status:
  token: token-%s
' "$n"; {status}"#
        );
        std::fs::write(folder.path().join("plugin"), script).unwrap();
        Self { folder }
    }

    fn user(&self) -> AuthInfo {
        let path = |name: &str| self.folder.path().join(name).to_str().unwrap().to_owned();
        let folder = self.folder.path().to_str().unwrap();
        user(json!({"exec": {
            "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
            "command": "sh", "args": [path("plugin"), folder],
        }}))
    }

    fn runs(&self) -> usize {
        let runs = std::fs::read_to_string(self.folder.path().join("runs"));
        runs.unwrap_or_default().lines().count()
    }
}

fn user(value: Value) -> AuthInfo {
    serde_json::from_value(value).unwrap()
}

async fn get_version(client: &Client) -> Result<(), String> {
    let version = client.apiserver_version().await;
    version.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn plugin_credentials_are_shared_and_refreshed_on_rejection() {
    let (server, mut config) = Server::start("token-1").await;
    let plugin = Plugin::new("true", "true");
    config.auth_info = plugin.user();
    let (one, _) = connect_with(config.clone()).unwrap();
    let (other, clock) = connect_with(config).unwrap();
    for client in [&one, &other, &one] {
        get_version(client).await.unwrap();
    }
    assert_eq!(
        (plugin.runs(), server.rejected(), clock.micros()),
        (1, 0, 0)
    );

    server.expect_token("token-2");
    let requests = [&one, &other, &one, &other].map(get_version);
    let responses = futures::future::join_all(requests).await;
    assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    assert_eq!(plugin.runs(), 2);

    // A request fails if even fresh credentials are rejected, and the plugin is not rerun in a
    // loop.
    server.expect_token("another");
    assert!(get_version(&one).await.is_err());
    assert!(get_version(&one).await.is_err());
    assert!(plugin.runs() <= 4, "{}", plugin.runs());
}

#[tokio::test]
async fn replaced_token_file_is_reloaded() {
    let (server, mut config) = Server::start("first").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "first\n").unwrap();
    config.auth_info = user(json!({"tokenFile": file.path()}));
    let (client, _) = connect_with(config).unwrap();
    get_version(&client).await.unwrap();
    server.expect_token("second");
    std::fs::write(file.path(), "second\n").unwrap();
    get_version(&client).await.unwrap();
    assert_eq!(server.rejected(), 1);
}

#[tokio::test]
async fn connecting_fails_if_the_plugin_fails() {
    let (_, mut config) = Server::start("").await;
    let folder = tempfile::tempdir().unwrap();
    let missing: PathBuf = folder.path().join("none");
    config.auth_info = user(json!({"exec": {
        "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never", "command": missing,
    }}));
    let error = connect_with(config.clone()).err().unwrap().to_string();
    assert!(
        error.contains("credential plugin") && error.contains("none"),
        "{error}"
    );
    assert!(wait_for_credentials(&config, None).await.is_err());
}

#[test]
fn plugin_runs_without_a_caller_runtime() {
    let mut config = Config::new("https://127.0.0.1:1".parse().unwrap());
    let plugin = Plugin::new("true", "true");
    config.auth_info = plugin.user();
    let client = crate::Client::builder().config(config).connect();
    assert!(pollster::block_on(client).is_ok());
    assert_eq!(plugin.runs(), 1);
}

#[tokio::test]
async fn request_to_an_unresponsive_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let config = Config::new(url.parse().unwrap());
    let (client, _) = connect_within(config, Duration::from_millis(200))
        .await
        .unwrap();
    let error = tokio::time::timeout(TIMEOUT, get_version(&client))
        .await
        .unwrap()
        .unwrap_err();
    assert!(error.contains("did not respond within"), "{error}");
}

mod timed {
    use super::*;

    #[tokio::test]
    #[ignore = "asserts a latency; tests/run runs it"]
    async fn credentials_are_renewed_before_they_expire_without_blocking_requests() {
        let (server, mut config) = Server::start("token-1").await;
        let until = r#"date -u -d '+6 seconds' "+  expirationTimestamp: '%Y-%m-%dT%H:%M:%SZ'""#;
        // The second run takes a second, during which the first token stays in use.
        let plugin = Plugin::new(until, r#"[ $(wc -l < "$1/runs") = 1 ] || sleep 1"#);
        config.auth_info = plugin.user();
        let (client, _) = connect_with(config).unwrap();
        let started = Instant::now();
        while plugin.runs() < 2 {
            assert!(started.elapsed() < TIMEOUT);
            let sent_at = Instant::now();
            get_version(&client).await.unwrap();
            assert!(sent_at.elapsed() < Duration::from_millis(800));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!(started.elapsed() < Duration::from_secs(6));
        server.expect_token("token-2");
        get_version(&client).await.unwrap();
    }
}
