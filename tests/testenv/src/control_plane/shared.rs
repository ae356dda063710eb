//! A control plane shared by all tests in a process, because each one takes seconds to start and
//! uses 700 MB.

use tokio::sync::OnceCell;

use crate::component::Component;
use crate::control_plane::{ControlPlane, Options};
use crate::error::Result;
use crate::kubelet::{FakeNodes, NodeOptions};

static PLANE: OnceCell<Result<ControlPlane, String>> = OnceCell::const_new();
static NODES: OnceCell<Result<FakeNodes, String>> = OnceCell::const_new();

impl ControlPlane {
    /// Returns this process's shared control plane, starting it on first use.
    ///
    /// It is never dropped: its processes exit with this one. Tests that inject faults start a dedicated control plane.
    ///
    /// # Panics
    /// When startup fails, with a one-line reason. Later callers panic immediately with the same message.
    pub async fn shared() -> &'static Self {
        let started = PLANE
            .get_or_init(|| async {
                Self::start(Options::default())
                    .await
                    .map_err(|error| error.to_string())
            })
            .await;
        or_fail(started)
    }

    /// Returns the shared control plane with nodes `node-1`, `node-2` and `node-3`, so that pods can run.
    ///
    /// # Panics
    /// When startup fails, with a one-line reason.
    pub async fn shared_with_nodes() -> (&'static Self, &'static FakeNodes) {
        let plane = Self::shared().await;
        let started = NODES
            .get_or_init(|| async { nodes(plane).await.map_err(|error| error.to_string()) })
            .await;
        (plane, or_fail(started))
    }
}

async fn nodes(plane: &ControlPlane) -> Result<FakeNodes> {
    // Without these components no pod would be bound, and every test would time out.
    for component in [Component::ControllerManager, Component::Scheduler] {
        plane.process(component)?;
    }
    let names = ["node-1", "node-2", "node-3"];
    FakeNodes::start(plane, &names, NodeOptions::default()).await
}

fn or_fail<T>(started: &'static Result<T, String>) -> &'static T {
    match started {
        Ok(value) => value,
        Err(message) => panic!("{message}"),
    }
}
