//! A pod, claim or Job as commands show it: the request for the ledger, and more facts for people. [`pods`], [`claims`]
//! and [`jobs`] read these objects.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use super::events::Word;
use super::health::Health;
use super::kind::is_meant;
use super::workload::Workload;
use super::{claims, jobs, pods, server, words};
use crate::api::{SlotClaim, names};
use crate::ledger::{HolderKind, Lease, Name, RequestView, Uid};

/// Most objects that are read at the same time.
pub(super) const READS_MAX: usize = 8;

/// A pod, claim or Job as commands show it.
#[derive(Clone, Debug)]
pub(in crate::cli) struct RequestRead {
    pub(in crate::cli) view: RequestView,
    /// The phase or state, in one word.
    pub(in crate::cli) phase: String,
    /// The request asks for a higher priority than it has by itself. Only its controller knows whether it may.
    pub(in crate::cli) asks_above: bool,
    /// The object asks for slots, locks or rate limits.
    pub(in crate::cli) asks: bool,
    /// The holder's own description, from a claim.
    pub(in crate::cli) holder: Option<String>,
    /// The workload of a pod.
    pub(in crate::cli) workload: Option<Workload>,
    /// What the pod or Job belongs to, as text for people.
    pub(in crate::cli) owner: Option<String>,
    /// The version of a Deployment's template that the pod was made from.
    pub(in crate::cli) template: Option<String>,
    /// Reason and message in the status of a claim, or of a pod or Job that has failed.
    pub(in crate::cli) said: Option<Word>,
    /// Why the scheduler has found no node for the pod.
    pub(in crate::cli) unscheduled: Option<String>,
    /// The scheduling gates that other controllers have put on the pod.
    pub(in crate::cli) other_gates: Vec<String>,
    /// Symptoms of a pod that is not doing its work. Only [`pods::read`] fills them in.
    pub(in crate::cli) health: Health,
}

/// Namespace and name of each request that is looked up.
pub(in crate::cli) type Places = BTreeMap<Uid, (Name, Name)>;

/// What was read about each holder. `None` if no object with that uid exists.
pub(in crate::cli) type Facts = BTreeMap<Uid, Option<RequestRead>>;

/// Namespace and name of the holders of these leases.
pub(in crate::cli) fn places<'a>(leases: impl Iterator<Item = &'a Lease>) -> Places {
    let place = |it: &Lease| (it.uid.clone(), (it.namespace.clone(), it.name.clone()));
    leases.map(place).collect()
}

/// The pods, claims or Jobs of a namespace, or of all.
pub(in crate::cli) fn api(
    client: &Client,
    kind: HolderKind,
    namespace: Option<&str>,
) -> Api<DynamicObject> {
    let resource = match kind {
        HolderKind::Pod => ApiResource::erase::<Pod>(&()),
        HolderKind::Claim => ApiResource::erase::<SlotClaim>(&()),
        HolderKind::Job => ApiResource::erase::<Job>(&()),
    };
    server::api(client, &resource, namespace)
}

/// Reads an object as the controller does, except for the priority that a PriorityClass gives to a Job.
pub(in crate::cli) fn read(
    kind: HolderKind,
    object: &DynamicObject,
) -> Result<RequestRead, String> {
    match kind {
        HolderKind::Pod => pods::read(object, None),
        HolderKind::Claim => Ok(claims::read(object.clone(), None)),
        HolderKind::Job => jobs::read(object, &jobs::Classes::new(), None),
    }
}

/// Looks up these pods, claims or Jobs. An object that is gone has the value `None`. One that cannot be read is left
/// out.
pub(in crate::cli) async fn facts(client: &Client, kind: HolderKind, places: &Places) -> Facts {
    let mut found = match kind {
        HolderKind::Pod => pods::listed(client, places).await,
        HolderKind::Claim | HolderKind::Job => Facts::new(),
    };
    let rest = places.iter().filter(|it| !found.contains_key(it.0));
    // These are copies, so that the future can move between threads.
    let rest = rest.map(|(uid, place)| (uid.clone(), place.clone()));
    let rest: Vec<(Uid, (Name, Name))> = rest.collect();
    let reads = rest.into_iter().map(|(uid, (namespace, name))| async move {
        let api = api(client, kind, Some(namespace.as_str()));
        let object = api.get_opt(name.as_str()).await.ok()?;
        let read = object.and_then(|it| read(kind, &it).ok());
        let read = read.filter(|it| it.view.uid == uid);
        Some((uid, read))
    });
    let read: Vec<_> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    found.extend(read.into_iter().flatten());
    found
}

/// The kind, as in the field `kind` of objects.
pub(in crate::cli) fn kind(kind: HolderKind) -> &'static str {
    match kind {
        HolderKind::Pod => "Pod",
        HolderKind::Claim => "SlotClaim",
        HolderKind::Job => "Job",
    }
}

/// The name of a request as commands take it: `a` for a pod, `claim/a` for a claim.
pub(in crate::cli) fn short(kind: HolderKind, name: &str) -> String {
    words::short(kind.word(), name)
}

/// Reads NAME or KIND/NAME. `None` if the kind is unknown or the name is missing.
pub(in crate::cli) fn spelled(text: &str) -> Option<(Option<HolderKind>, &str)> {
    let Some((kind, name)) = text.split_once('/') else {
        return (!text.is_empty()).then_some((None, text));
    };
    let kinds = [
        ("Pod", "", "po", HolderKind::Pod),
        ("SlotClaim", names::GROUP, "sclaim", HolderKind::Claim),
        ("Claim", names::GROUP, "claim", HolderKind::Claim),
        ("Job", "batch", "job", HolderKind::Job),
    ];
    let mut kinds = kinds.into_iter();
    let (.., kind) = kinds.find(|(name, group, short, _)| is_meant(kind, name, group, short))?;
    (!name.is_empty() && !name.contains('/')).then_some((Some(kind), name))
}

/// Whether a request in this phase has ended, so that it needs no slots any more.
pub(in crate::cli) fn is_over(phase: &str) -> bool {
    matches!(
        phase,
        "Succeeded" | "Complete" | "Failed" | "Denied" | "TimedOut" | "Revoked" | "Released"
    )
}
