//! API access to the three kinds of request: pods, claims and Jobs.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use crate::api::SlotClaim;
use crate::cli::args::connection;
use crate::ledger::HolderKind;

/// The maximum number of concurrent reads.
pub(super) const READS_MAX: usize = 8;

/// Returns the API handle for pods, claims or Jobs, in a namespace or cluster-wide.
pub(crate) fn api(
    client: &Client,
    kind: HolderKind,
    namespace: Option<&str>,
) -> Api<DynamicObject> {
    let resource = match kind {
        HolderKind::Pod => ApiResource::erase::<Pod>(&()),
        HolderKind::Claim => ApiResource::erase::<SlotClaim>(&()),
        HolderKind::Job => ApiResource::erase::<Job>(&()),
    };
    connection::api(client, &resource, namespace)
}
