//! A real Kubernetes control plane for tests. Runs etcd, kube-apiserver, kube-controller-manager
//! and kube-scheduler as child processes, with fake nodes for the scheduled pods.
//!
//! Only the kubelets are simulated. Tests are never skipped: if no control plane can be started,
//! the test fails with a message that explains how to get one.
//!
//! # API overview
//!
//! ```no_run
//! use sluice_testenv::{Component, ControlPlane, FakeNodes, NodeOptions, Options, RUN_FOR};
//!
//! # async fn page() -> sluice_testenv::Result<()> {
//! // One control plane serves all tests of a process; each test has its own namespace.
//! let plane = ControlPlane::shared().await;
//! let (plane, nodes) = ControlPlane::shared_with_nodes().await; // node-1, node-2, node-3
//! let namespace = plane.namespace("queue").await?;
//!
//! // Clients are tied to the runtime that created them, and never retry automatically.
//! let admin: kube::Client = plane.client();
//! let alice = plane.client_as("alice", &["developers"])?;
//! let robot = plane.client_for_service_account(&namespace, "default").await?;
//!
//! // Kubeconfigs for subprocesses. kubectl matches the server version and runs as the admin.
//! let path = plane.kubeconfig();
//! let path = plane.kubeconfig_as("alice", &["developers"])?;
//! let path = plane.kubeconfig_for_service_account(&namespace, "default").await?;
//! let output = plane.kubectl(&["get", "pods", "-n", &namespace])?.output();
//! let helm = sluice_testenv::assets::helm().await?;
//! plane.install_crds().await?; // the CRDs in this tree
//!
//! // Server metrics, and etcd, which retains every revision as JSON under /registry.
//! let requests = plane.api_requests().await?; // (verb, resource, subresource) -> number
//! let text = plane.metrics(Component::Scheduler).await?;
//! let etcd = plane.etcd_url();
//!
//! // Pods run until deleted, unless annotated with RUN_FOR ("500ms"). See `kubelet`.
//! nodes.fail_like_pod_gc(&namespace, "pod").await?; // Failed, containers still reported running
//! nodes.force_delete(&namespace, "pod").await?; // removed immediately; its process would survive
//!
//! // To inject faults or use another version, start a dedicated control plane. It shuts down on
//! // drop or when the test process exits, even on SIGKILL.
//! let own = ControlPlane::start(Options::default().emulated_version("1.35")).await?;
//! let nodes = FakeNodes::start(&own, &["node-1"], NodeOptions::default()).await?;
//! own.kill(Component::ApiServer)?; // SIGKILL
//! own.start_component(Component::ApiServer).await?; // the same port, data and certificates
//! own.restart(Component::ControllerManager).await?;
//! own.pause(Component::Etcd)?; // SIGSTOP
//! own.resume(Component::Etcd)?;
//! own.compact(own.revision().await?).await?; // catch up any `history::Recording` first
//! let backup = own.snapshot()?;
//! own.restore(&backup).await?; // kills all components and restarts them from the backup
//! nodes.stop_responding("node-1").await?; // and resume, delete, add, mark_out_of_service
//! # Ok(())
//! # }
//! ```
//!
//! [`ControllerProcess`] runs a controller binary against a control plane, and [`eventually`] polls for a condition.
//!
//! Logs are in [`ControlPlane::directory`]. If a test panics, the directory is retained and its
//! path is printed.

pub mod assets;
pub mod history;
pub mod http_client;
pub mod http_proxy;
pub mod kubelet;

mod component;
mod control_plane;
mod controller_process;
mod error;
mod kubeconfig;
mod listener;
mod metrics;
mod page;
mod pki;
mod policy_barrier;
mod ports;
mod process;
mod proxy;
mod run_dir;
mod script;
mod wait;

pub use crate::component::Component;
pub use crate::control_plane::{ControlPlane, Options, Replica, Replicas, Scheduler, Snapshot};
pub use crate::controller_process::{Addresses, ControllerProcess};
pub use crate::error::{Error, Result};
pub use crate::kubelet::{
    EXIT_CODE, FakeNodes, INIT_EXIT_CODE, INIT_FOR, NodeOptions, REFUSE, RUN_FOR, STOP_AFTER,
};
pub use crate::listener::Listener;
pub use crate::metrics::RequestKind;
pub use crate::page::Page;
pub use crate::policy_barrier::wait_for_validating_policies;
pub use crate::ports::Ports;
pub use crate::process::tail;
pub use crate::proxy::{Link, Proxy};
pub use crate::script::write_script;
pub use crate::wait::{TimedOut, eventually};
