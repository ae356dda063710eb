//! The control plane for a test: either shared by the whole process, or dedicated.

use std::rc::Rc;
use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client};
use sluice::api::{ConcurrencyLimit, Lock, SlotClaim};
use sluice_checker::Scope;
use sluice_testenv::history::Recording;
use sluice_testenv::{ControlPlane, FakeNodes, eventually};
use tokio::sync::OnceCell;

use super::{POLL_MILLIS, TIMEOUT_SECONDS};

/// The recorded node history of the shared control plane. It is set once the CRDs are served.
static SHARED_NODES: OnceCell<Recording> = OnceCell::const_new();

/// Returns Sluice's kinds.
fn resources() -> [ApiResource; 3] {
    [
        ApiResource::erase::<ConcurrencyLimit>(&()),
        ApiResource::erase::<Lock>(&()),
        ApiResource::erase::<SlotClaim>(&()),
    ]
}

/// A control plane with Sluice's CRDs.
#[derive(Clone)]
pub(crate) enum TestCluster {
    /// The process's shared control plane, with nodes.
    Shared(&'static ControlPlane, &'static FakeNodes),
    /// A dedicated control plane that stops with its last fixture. It has nodes if pods need to run.
    Own(Rc<(ControlPlane, Option<FakeNodes>)>),
}

impl TestCluster {
    pub(super) async fn shared() -> Self {
        let (plane, nodes) = ControlPlane::shared_with_nodes().await;
        SHARED_NODES
            .get_or_init(async || {
                plane.install_crds().await.unwrap();
                let mut nodes = Recording::new(&plane.etcd_url(), Scope::namespaces([""; 0]));
                nodes.catch_up().await.unwrap();
                nodes
            })
            .await;
        Self::Shared(plane, nodes)
    }

    /// On the shared control plane, returns a recording for new namespaces that skips the earlier revisions.
    pub(super) async fn recording(&self, namespaces: Scope) -> Option<Recording> {
        let Self::Shared(plane, _) = self else {
            return None;
        };
        let revision = plane.revision().await.unwrap();
        Some(SHARED_NODES.get()?.of_new(namespaces, revision))
    }

    pub(crate) fn plane(&self) -> &ControlPlane {
        match self {
            Self::Shared(plane, _) => plane,
            Self::Own(own) => &own.0,
        }
    }

    pub(crate) fn nodes(&self) -> &FakeNodes {
        match self {
            Self::Shared(_, nodes) => nodes,
            Self::Own(own) => own.1.as_ref().unwrap(),
        }
    }
}

/// Waits until the server serves Sluice's kinds, which takes a moment after a CRD is installed or the server restarts.
pub(crate) async fn wait_for_crds(client: &Client) {
    let timeout = Duration::from_secs(TIMEOUT_SECONDS);
    let interval = Duration::from_millis(POLL_MILLIS);
    for resource in resources() {
        let objects: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
        let what = format!("the server to serve {}", resource.plural);
        let served = async || objects.list(&ListParams::default().limit(1)).await.ok();
        eventually(&what, timeout, interval, served).await.unwrap();
    }
}
