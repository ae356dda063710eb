//! Estimates the memory that the ledger needs for a request.
//!
//! The estimate does not depend on the queues, which a follower lacks, so that a full follower can
//! become the leader. `cargo bench --bench gates -- old-cluster` checks it against a real process.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::{Footprint, Request};
use crate::data::bounds::REQUEST_KB;
use crate::data::{Mention, Name, RequestView};
use crate::limit::{Limit, Limits};
use crate::queue::workload_of;

/// The reference counts and average padding of one string.
const STRING_OVERHEAD_BYTES: usize = 24;
/// The request's structs, plus its small allocations and its entries in indexes and timers.
const REQUEST_BYTES: usize = size_of::<Request>() + size_of::<RequestView>() + 640;
/// One limit's key in the request, and the request's entry in that limit.
const MENTION_BYTES: usize = 128;
/// One lease, in the grant record, the status and the indexes of holders.
const LEASE_BYTES: usize = 1_536;
/// A queue, per limit. The limit has an entry in a half-full tree even if it does not exist.
const QUEUE_BYTES: usize = 2 * size_of::<Limit>() + 3_072;

impl Footprint {
    pub(crate) fn of(view: &RequestView, limits: &Limits) -> Self {
        let mentions: &[Mention] = match &view.parsed {
            Ok(wants) => &wants.mentions,
            Err(_) => &[],
        };
        let count = mentions.len().max(1);
        let leases = view
            .granted
            .as_ref()
            .map_or(0, |granted| granted.leases.len());
        let text = text_bytes(view);
        let names = [&view.namespace, &view.name]
            .into_iter()
            .chain(
                view.owner
                    .iter()
                    .flat_map(|owner| [&owner.kind, &owner.name]),
            )
            .chain(mentions.iter().map(|mention| &mention.limit.name));

        Self {
            nominal_kb: count.saturating_mul(REQUEST_KB).saturating_add(text / 1024),
            bytes: sum([
                REQUEST_BYTES,
                text,
                sum(names.map(string_bytes)),
                count.saturating_mul(MENTION_BYTES),
                leases.saturating_mul(LEASE_BYTES),
            ]),
            queue: queue_hash(view, mentions, limits),
            queue_bytes: count.saturating_mul(QUEUE_BYTES),
        }
    }
}

/// Returns the size of the labels, annotations and other text whose length users choose.
fn text_bytes(view: &RequestView) -> usize {
    let text = &view.text;
    let annotations = [&text.slots, &text.locks, &text.rates, &text.if_missing];
    let claim = view.claim.iter();
    let workers = view.worker_labels.as_deref();
    let strings = annotations
        .into_iter()
        .flatten()
        .chain(&view.unknown_annotation)
        .chain(view.finalizers.iter())
        .chain(claim.flat_map(|claim| claim.description.iter().chain(&claim.user)))
        .chain(workers.into_iter().flat_map(|workers| &workers.inherited));
    sum([
        view.labels.len_bytes(),
        workers.map_or(0, |workers| workers.segments.len_bytes()),
        sum(strings.map(string_bytes)),
    ])
}

fn queue_hash(view: &RequestView, mentions: &[Mention], limits: &Limits) -> u64 {
    // `new` has fixed keys, so the hash is deterministic.
    let mut hasher = DefaultHasher::new();
    view.namespace.hash(&mut hasher);
    view.reuse().map(|reuse| &reuse.program).hash(&mut hasher);
    workload_of(view).hash(&mut hasher);
    for mention in mentions {
        mention.hash(&mut hasher);
        if let Some(family) = limits.family(&mention.limit) {
            view.worker(family.label.as_str()).hash(&mut hasher);
        }
    }
    hasher.finish()
}

fn string_bytes(text: &Name) -> usize {
    text.as_str().len().saturating_add(STRING_OVERHEAD_BYTES)
}

fn sum(sizes: impl IntoIterator<Item = usize>) -> usize {
    sizes.into_iter().fold(0, usize::saturating_add)
}
