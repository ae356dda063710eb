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

const SOON: Duration = Duration::from_secs(30);

/// A server that accepts one token at a time.
#[derive(Default)]
struct Server {
    token: Mutex<String>,
    refused: AtomicUsize,
}

impl Server {
    async fn start(token: &str) -> (Arc<Self>, Config) {
        let server = Arc::new(Self {
            token: Mutex::new(token.to_owned()),
            refused: AtomicUsize::new(0),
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
        let mut asked = Vec::new();
        while connection
            .read_buf(&mut asked)
            .await
            .is_ok_and(|read| read > 0)
        {
            let text = String::from_utf8_lossy(&asked).to_lowercase();
            if !text.ends_with("\r\n\r\n") {
                continue;
            }
            asked.clear();
            let expected = format!("authorization: bearer {}\r\n", self.token.lock().unwrap());
            let (status, body) = match text.contains(&expected) {
                true => ("200 OK", r#"{"major": "1", "minor": "36"}"#.to_owned()),
                false => {
                    self.refused.fetch_add(1, Ordering::Relaxed);
                    let status = json!({"kind": "Status", "status": "Failure", "code": 401, "reason": "Unauthorized"});
                    ("401 Unauthorized", status.to_string())
                }
            };
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
            if connection.write_all(answer.as_bytes()).await.is_err() {
                return;
            }
        }
    }

    fn wants(&self, token: &str) {
        token.clone_into(&mut self.token.lock().unwrap());
    }

    fn refused(&self) -> usize {
        self.refused.load(Ordering::Relaxed)
    }
}

/// A plugin that returns token-1, token-2 and so on.
struct Plugin {
    folder: tempfile::TempDir,
}

impl Plugin {
    /// `status` is a command that prints extra status fields. `delay` is a command that runs before
    /// any output.
    fn new(status: &str, pause: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let script = format!(
            r#"echo >> "$1/runs"; {pause}; n=$(wc -l < "$1/runs" | tr -d ' '); printf '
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

fn user(said: Value) -> AuthInfo {
    serde_json::from_value(said).unwrap()
}

async fn ask(client: &Client) -> Result<(), String> {
    let version = client.apiserver_version().await;
    version.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_plugin_runs_once_for_all_connections_and_again_when_its_answer_is_refused() {
    let (server, mut config) = Server::start("token-1").await;
    let plugin = Plugin::new("true", "true");
    config.auth_info = plugin.user();
    let (one, _) = connect_with(config.clone()).unwrap();
    let (other, clock) = connect_with(config).unwrap();
    for client in [&one, &other, &one] {
        ask(client).await.unwrap();
    }
    assert_eq!((plugin.runs(), server.refused(), clock.micros()), (1, 0, 0));

    server.wants("token-2");
    let asked = [&one, &other, &one, &other].map(ask);
    let answers = futures::future::join_all(asked).await;
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    assert_eq!(plugin.runs(), 2);

    // A request fails if even fresh credentials are rejected, and the plugin is not rerun in a
    // loop.
    server.wants("another");
    assert!(ask(&one).await.is_err());
    assert!(ask(&one).await.is_err());
    assert!(plugin.runs() <= 4, "{}", plugin.runs());
}

#[tokio::test]
async fn credentials_are_renewed_before_they_expire_without_blocking_requests() {
    let (server, mut config) = Server::start("token-1").await;
    let until = r#"date -u -d '+6 seconds' "+  expirationTimestamp: '%Y-%m-%dT%H:%M:%SZ'""#;
    // The second run takes a second, during which the first token stays in use.
    let plugin = Plugin::new(until, r#"[ $(wc -l < "$1/runs") = 1 ] || sleep 1"#);
    config.auth_info = plugin.user();
    let (client, _) = connect_with(config).unwrap();
    let begun = Instant::now();
    while plugin.runs() < 2 {
        assert!(begun.elapsed() < SOON);
        let asked = Instant::now();
        ask(&client).await.unwrap();
        assert!(asked.elapsed() < Duration::from_millis(800));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(begun.elapsed() < Duration::from_secs(6));
    server.wants("token-2");
    ask(&client).await.unwrap();
}

#[tokio::test]
async fn a_token_file_that_was_replaced_is_read_again() {
    let (server, mut config) = Server::start("first").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "first\n").unwrap();
    config.auth_info = user(json!({"tokenFile": file.path()}));
    let (client, _) = connect_with(config).unwrap();
    ask(&client).await.unwrap();
    server.wants("second");
    std::fs::write(file.path(), "second\n").unwrap();
    ask(&client).await.unwrap();
    assert_eq!(server.refused(), 1);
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
    assert!(obtained(&config).await.is_err());
}

#[test]
fn a_plugin_needs_no_runtime_of_the_caller() {
    let mut config = Config::new("https://127.0.0.1:1".parse().unwrap());
    let plugin = Plugin::new("true", "true");
    config.auth_info = plugin.user();
    let client = crate::Client::builder().config(config).connect();
    assert!(pollster::block_on(client).is_ok());
    assert_eq!(plugin.runs(), 1);
}

#[tokio::test]
async fn a_request_fails_in_time_if_the_server_does_not_answer() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let config = Config::new(url.parse().unwrap());
    let (client, _) = connect_within(config, Duration::from_millis(200))
        .await
        .unwrap();
    let error = tokio::time::timeout(SOON, ask(&client))
        .await
        .unwrap()
        .unwrap_err();
    assert!(error.contains("did not respond within"), "{error}");
}
