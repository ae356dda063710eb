//! Uses the API server's audit log to verify that `sluice ui` and `sluice top` are read-only, even
//! for administrators.

use std::io::{Read, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{Api, PostParams};
use serde_json::json;
use sluice_testenv::Page;

use super::helm::NAMESPACE;
use super::running_release::RunningRelease;
use crate::support::SLUICE;
use crate::support::tools::{Process, tool};

/// Timeout for the expected output to appear.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(60);

impl RunningRelease {
    /// Checks that both commands display a waiting pod and make only read requests.
    pub(super) async fn ui_and_top_are_read_only(&self, namespace: &str, pod: &str) {
        let kubeconfig = self.admin_kubeconfig("looks-at-ui").await;
        let mut ui = Command::new(&*SLUICE);
        let page = Page::open(ui.arg("ui").env("KUBECONFIG", kubeconfig)).unwrap();
        let mut stream = TcpStream::connect(page.address).unwrap();
        let request = format!("GET /view/pod/{namespace}/{pod} HTTP/1.1\r\nHost: localhost");
        write!(
            stream,
            "{request}\r\nAuthorization: Bearer {}\r\n\r\n",
            page.token
        )
        .unwrap();
        self.wait_for_pod_watch("looks-at-ui").await;
        wait_for_output(stream, "has been waiting for").await;
        drop(page);

        let kubeconfig = self.admin_kubeconfig("looks-at-top").await;
        let terminal = format!("stty rows 40 cols 120; exec {} top -A", SLUICE.display());
        let mut top = Command::new(tool("script", "bsdutils"));
        top.args(["-qec", &terminal, "/dev/null"]);
        top.env("KUBECONFIG", kubeconfig).env("TERM", "xterm");
        let mut top = Process::start(top.stdin(Stdio::piped()).stdout(Stdio::piped()));
        self.wait_for_pod_watch("looks-at-top").await;
        wait_for_output(top.child().stdout.take().unwrap(), "gpu").await;
        drop(top);

        for account in ["looks-at-ui", "looks-at-top"] {
            self.audit.assert_nothing_denied(account);
            let requests = self.audit.requests_by(account);
            let is_read = |verb: &str| ["get", "list", "watch"].contains(&verb);
            let written: Vec<_> = requests.iter().filter(|it| !is_read(&it.verb)).collect();
            assert!(written.is_empty(), "{account}: {written:#?}");
        }
    }

    /// Waits until the account watches pods. A command displays its first list before that.
    async fn wait_for_pod_watch(&self, account: &str) {
        let deadline = Instant::now() + OUTPUT_TIMEOUT;
        loop {
            let requests = self.audit.requests_by(account);
            if requests.iter().any(|it| it.permission() == "/pods watch") {
                return;
            }
            assert!(Instant::now() < deadline, "{account}: {requests:#?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Creates a ServiceAccount with `cluster-admin`, and returns its kubeconfig.
    async fn admin_kubeconfig(&self, name: &str) -> PathBuf {
        let client = self.fixture.client();
        let account = json!({"metadata": {"name": name}});
        let account: ServiceAccount = serde_json::from_value(account).unwrap();
        let accounts = Api::namespaced(client.clone(), NAMESPACE);
        accounts
            .create(&PostParams::default(), &account)
            .await
            .unwrap();
        let binding = json!({"metadata": {"name": name},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}]});
        let binding: ClusterRoleBinding = serde_json::from_value(binding).unwrap();
        let bindings = Api::all(client);
        bindings
            .create(&PostParams::default(), &binding)
            .await
            .unwrap();
        let plane = self.fixture.plane();
        let kubeconfig = plane.kubeconfig_for_service_account(NAMESPACE, name);
        kubeconfig.await.unwrap()
    }
}

/// Waits until `output` contains `text`.
async fn wait_for_output(mut output: impl Read + Send + 'static, text: &'static str) {
    let seen = tokio::task::spawn_blocking(move || {
        let (mut seen, mut buffer) = (String::new(), vec![0; 1 << 16]);
        while !seen.contains(text) {
            match output.read(&mut buffer) {
                Ok(read) if read > 0 => seen += &String::from_utf8_lossy(&buffer[..read]),
                _ => return Err(seen),
            }
        }
        Ok(())
    });
    let seen = tokio::time::timeout(OUTPUT_TIMEOUT, seen).await;
    let seen =
        seen.unwrap_or_else(|_| panic!("timed out after {OUTPUT_TIMEOUT:?} waiting for {text:?}"));
    seen.unwrap().unwrap();
}
