//! The baseline: a bare loop that opens gates with the same patch as the controller, with no logic.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use sluice::controller::translate::request_patch;
use sluice::ledger::{
    Amount, Attempt, GrantedLease, HolderKind, LimitKey, LimitKind, OpenGate, RequestAction,
    RequestPatch, RequestText, Token,
};

use super::Result;
use super::cluster::{BenchCluster, BenchPod, LIMIT};

/// Opens gates, one request each.
pub(super) struct BareLoop {
    client: kube::Client,
    namespace: String,
}

impl BareLoop {
    /// A client whose connections are open, as a running controller's are.
    pub(super) async fn warm(
        cluster: &BenchCluster,
        namespace: &str,
        connections: usize,
    ) -> Result<Self> {
        let client = cluster.plane.client();
        stream::iter(0..connections)
            .map(async |_| {
                let request = http::Request::get("/version").body(Vec::new())?;
                client.request_text(request).await?;
                Ok::<(), super::Error>(())
            })
            .buffer_unordered(connections)
            .try_collect::<()>()
            .await?;
        Ok(Self {
            client,
            namespace: namespace.to_owned(),
        })
    }

    /// Opens one gate.
    pub(super) async fn open(&self, pod: &BenchPod) -> Result<()> {
        self.open_for(pod, LIMIT).await
    }

    /// Opens the gate of a pod that waits for this limit.
    pub(super) async fn open_for(&self, pod: &BenchPod, limit: &str) -> Result<()> {
        let namespace = &self.namespace;
        let (_, operations) = request_patch(&open_gate(namespace, pod, limit));
        let path = format!("/api/v1/namespaces/{namespace}/pods/{}", pod.name);
        let request = http::Request::patch(path)
            .header("content-type", "application/json-patch+json")
            .header("accept", "application/json")
            .body(serde_json::to_vec(&operations)?)?;
        self.client.request_text(request).await?;
        Ok(())
    }
}

/// The patch that the ledger would request.
fn open_gate(namespace: &str, pod: &BenchPod, limit: &str) -> RequestPatch {
    let lease = GrantedLease {
        limit: LimitKey::new(LimitKind::Limit, namespace.into(), limit.into()),
        limit_uid: "b2b7b1b6-8a50-4d6c-9f0e-3f2f6a2d9c11".into(),
        amount: Amount::Slots(1),
        token: Token(1_795_219_200_000_000),
        slot_names: None,
        via: None,
    };
    RequestPatch {
        uid: pod.uid.as_str().into(),
        namespace: namespace.into(),
        name: pod.name.as_str().into(),
        kind: HolderKind::Pod,
        action: RequestAction::OpenGate(Box::new(OpenGate {
            inherited_labels: Vec::new(),
            job_size: None,
            text: Arc::new(RequestText {
                slots: Some(limit.into()),
                ..RequestText::default()
            }),
            labels: Vec::new(),
            attempt: Attempt::Number(0),
            leases: vec![lease],
            finalizers: None,
            is_confirmed_by_kubelet: false,
        })),
    }
}
