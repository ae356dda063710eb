//! Uses the API server's audit log to verify that `sluice ui` and `sluice top` are read-only, even
//! for administrators.

use std::io::{Read, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{Api, PostParams};
use serde_json::json;
use sluice_testenv::Page;

use super::helm::NAMESPACE;
use super::site::Site;
use crate::support::SLUICE;
use crate::support::tools::{Process, tool};

/// How long something may take to be shown.
const PATIENCE: Duration = Duration::from_secs(60);

impl Site {
    /// Both show a pod that waits, and ask for nothing but reads.
    pub(super) async fn looking_changes_nothing(&self, namespace: &str, pod: &str) {
        let kubeconfig = self.administrator("looks-at-ui").await;
        let mut ui = Command::new(&*SLUICE);
        let page = Page::open(ui.arg("ui").env("KUBECONFIG", kubeconfig)).unwrap();
        let mut stream = TcpStream::connect(page.address).unwrap();
        let asked = format!("GET /view/pod/{namespace}/{pod} HTTP/1.1\r\nHost: localhost");
        write!(
            stream,
            "{asked}\r\nAuthorization: Bearer {}\r\n\r\n",
            page.token
        )
        .unwrap();
        shows(stream, "has been waiting for").await;
        drop(page);

        let kubeconfig = self.administrator("looks-at-top").await;
        let terminal = format!("stty rows 40 cols 120; exec {} top -A", SLUICE.display());
        let mut top = Command::new(tool("script", "bsdutils"));
        top.args(["-qec", &terminal, "/dev/null"]);
        top.env("KUBECONFIG", kubeconfig).env("TERM", "xterm");
        let mut top = Process::start(top.stdin(Stdio::piped()).stdout(Stdio::piped()));
        shows(top.child().stdout.take().unwrap(), "gpu").await;
        drop(top);

        for account in ["looks-at-ui", "looks-at-top"] {
            self.audit.nothing_was_forbidden_to(account);
            let asked = self.audit.of(account);
            let is_read = |verb: &str| ["get", "list", "watch"].contains(&verb);
            let written: Vec<_> = asked.iter().filter(|it| !is_read(&it.verb)).collect();
            assert!(written.is_empty(), "{account}: {written:#?}");
            let watches = asked.iter().any(|it| it.right() == "/pods watch");
            assert!(watches, "{account}: {asked:#?}");
        }
    }

    /// Makes an account that may do anything; gives its kubeconfig.
    async fn administrator(&self, name: &str) -> PathBuf {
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

/// Waits until this text is written there.
async fn shows(mut output: impl Read + Send + 'static, text: &'static str) {
    let shown = tokio::task::spawn_blocking(move || {
        let (mut shown, mut piece) = (String::new(), vec![0; 1 << 16]);
        while !shown.contains(text) {
            match output.read(&mut piece) {
                Ok(read) if read > 0 => shown += &String::from_utf8_lossy(&piece[..read]),
                _ => return Err(shown),
            }
        }
        Ok(())
    });
    let shown = tokio::time::timeout(PATIENCE, shown).await;
    let shown = shown.unwrap_or_else(|_| panic!("waited {PATIENCE:?} in vain for {text:?}"));
    shown.unwrap().unwrap();
}
