//! The four control plane components and their command-line flags.
//!
//! The flags are the minimum needed to run real Jobs and Deployments on fake nodes. They never
//! enable non-default APIs or feature gates, so results carry over to a default cluster.

use std::fmt;
use std::path::{Path, PathBuf};

/// Requests per second, and burst, for the scheduler and the controller manager: enough never to throttle a test.
const RAISED_CLIENT_RATE: u32 = 1_000;

/// A process of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Component {
    /// The etcd server.
    Etcd,
    /// The API server.
    ApiServer,
    /// kube-controller-manager, which runs the controllers for Jobs, Deployments, namespaces, garbage collection and so on.
    ControllerManager,
    /// The scheduler.
    Scheduler,
}

impl Component {
    /// All components, in the order in which they start.
    pub const ALL: [Self; 4] = [
        Self::Etcd,
        Self::ApiServer,
        Self::ControllerManager,
        Self::Scheduler,
    ];

    /// Returns the binary's name, which is also the first argument of the multi-call binary.
    #[must_use]
    pub fn program(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
        }
    }
}

impl fmt::Display for Component {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.program())
    }
}

/// The directory, ports and settings of a run, from which the component flags are derived.
#[derive(Clone)]
pub(crate) struct Layout {
    pub(crate) directory: PathBuf,
    pub(crate) etcd_port: u16,
    pub(crate) etcd_peer_port: u16,
    pub(crate) apiserver_port: u16,
    pub(crate) controller_manager_port: u16,
    pub(crate) scheduler_port: u16,
    pub(crate) emulated_version: Option<String>,
    /// Whether the scheduler and the controller manager keep Kubernetes' default client rate limits.
    pub(crate) default_client_rates: bool,
    /// Whether etcd syncs its writes to disk.
    pub(crate) fsync: bool,
}

impl Layout {
    pub(crate) fn file(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    pub(crate) fn etcd_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.etcd_port)
    }

    pub(crate) fn apiserver_url(&self) -> String {
        format!("https://127.0.0.1:{}", self.apiserver_port)
    }

    /// Returns the port on which a component listens.
    pub(crate) fn port(&self, component: Component) -> u16 {
        match component {
            Component::Etcd => self.etcd_port,
            Component::ApiServer => self.apiserver_port,
            Component::ControllerManager => self.controller_manager_port,
            Component::Scheduler => self.scheduler_port,
        }
    }

    fn emulation(&self) -> Option<String> {
        self.emulated_version
            .as_ref()
            .map(|version| format!("--emulated-version={version}"))
    }

    /// Flags of the multi-call binary's own `etcd` command.
    pub(crate) fn embedded_etcd(&self) -> Vec<String> {
        vec![
            format!("--data-dir={}", self.file("etcd")),
            format!("--listen-client-url={}", self.etcd_url()),
            format!("--listen-peer-url=http://127.0.0.1:{}", self.etcd_peer_port),
            format!("--fsync={}", self.fsync),
        ]
    }

    /// Flags of an etcd binary from setup-envtest.
    pub(crate) fn stock_etcd(&self) -> Vec<String> {
        let peer = format!("http://127.0.0.1:{}", self.etcd_peer_port);
        vec![
            format!("--data-dir={}", self.file("etcd")),
            format!("--listen-client-urls={}", self.etcd_url()),
            format!("--advertise-client-urls={}", self.etcd_url()),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
            format!("--unsafe-no-fsync={}", !self.fsync),
            "--quota-backend-bytes=8589934592".into(),
        ]
    }

    /// Flags of the API server. History stays readable in etcd: JSON, and no compaction.
    pub(crate) fn apiserver(&self, extra: &[String]) -> Vec<String> {
        let mut flags = vec![
            format!("--etcd-servers={}", self.etcd_url()),
            "--etcd-compaction-interval=0".into(),
            "--storage-media-type=application/json".into(),
            "--bind-address=127.0.0.1".into(),
            "--advertise-address=127.0.0.1".into(),
            format!("--secure-port={}", self.apiserver_port),
            format!("--tls-cert-file={}", self.file("serving.crt")),
            format!("--tls-private-key-file={}", self.file("serving.key")),
            format!("--client-ca-file={}", self.file("ca.crt")),
            "--service-account-issuer=https://sluice-testenv.invalid".into(),
            format!(
                "--service-account-key-file={}",
                self.file("service-account.pub")
            ),
            format!(
                "--service-account-signing-key-file={}",
                self.file("service-account.key")
            ),
            // A loopback range, so that traffic sent to a Service never leaves this machine.
            "--service-cluster-ip-range=127.10.0.0/24".into(),
            "--authorization-mode=Node,RBAC".into(),
            "--allow-privileged=true".into(),
            "--endpoint-reconciler-type=none".into(),
        ];
        flags.extend(self.emulation());
        flags.extend(extra.iter().cloned());
        flags
    }

    /// Flags of the controller manager. Without the node lifecycle controller fake nodes need no heartbeat.
    pub(crate) fn controller_manager(&self, type_checks: bool) -> Vec<String> {
        let kubeconfig = self.file("controller-manager.kubeconfig");
        let mut controllers =
            "--controllers=*,-node-ipam-controller,-node-lifecycle-controller".to_owned();
        if !type_checks {
            controllers.push_str(",-validatingadmissionpolicy-status-controller");
        }
        let mut flags = vec![
            controllers,
            "--leader-elect=false".into(),
            // Every 15 seconds by default.
            "--horizontal-pod-autoscaler-sync-period=1s".into(),
            "--use-service-account-credentials=true".into(),
            format!(
                "--service-account-private-key-file={}",
                self.file("service-account.key")
            ),
            format!("--root-ca-file={}", self.file("ca.crt")),
            "--profiling=false".into(),
            format!("--kubeconfig={kubeconfig}"),
        ];
        if !self.default_client_rates {
            flags.push(format!("--kube-api-qps={RAISED_CLIENT_RATE}"));
            flags.push(format!("--kube-api-burst={RAISED_CLIENT_RATE}"));
        }
        flags.extend(self.serving(self.controller_manager_port, &kubeconfig));
        flags.extend(self.emulation());
        flags
    }

    /// Flags of the scheduler; the rest is in its configuration file.
    pub(crate) fn scheduler(&self) -> Vec<String> {
        let kubeconfig = self.file("scheduler.kubeconfig");
        let mut flags = vec![format!("--config={}", self.file("scheduler.yaml"))];
        flags.extend(self.serving(self.scheduler_port, &kubeconfig));
        flags.extend(self.emulation());
        flags
    }

    /// Returns the scheduler's configuration, with a short backoff for pods that did not fit.
    pub(crate) fn scheduler_configuration(&self) -> String {
        let rates = if self.default_client_rates {
            String::new()
        } else {
            format!("  qps: {RAISED_CLIENT_RATE}\n  burst: {RAISED_CLIENT_RATE}\n")
        };
        format!(
            "apiVersion: kubescheduler.config.k8s.io/v1\n\
             kind: KubeSchedulerConfiguration\n\
             clientConnection:\n  kubeconfig: {}\n{rates}\
             leaderElection:\n  leaderElect: false\n\
             podInitialBackoffSeconds: 1\npodMaxBackoffSeconds: 2\n",
            self.file("scheduler.kubeconfig")
        )
    }

    fn serving(&self, port: u16, kubeconfig: &str) -> Vec<String> {
        vec![
            "--bind-address=127.0.0.1".into(),
            format!("--secure-port={port}"),
            format!("--tls-cert-file={}", self.file("serving.crt")),
            format!("--tls-private-key-file={}", self.file("serving.key")),
            format!("--authentication-kubeconfig={kubeconfig}"),
            format!("--authorization-kubeconfig={kubeconfig}"),
        ]
    }
}

/// Returns the log file of a component in a run's directory.
pub(crate) fn log_path(directory: &Path, component: Component) -> PathBuf {
    directory.join(format!("{component}.log"))
}
