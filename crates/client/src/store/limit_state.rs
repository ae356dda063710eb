//! Reads the state of limits and locks, with the descriptions of their first holders.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::{NameStatus, Retry, Store, StoreError};
use crate::data::{HeldBy, LimitStatus, Lookup, Wanted};

/// Maximum number of holders listed in a message.
pub(super) const HOLDERS_LISTED_MAX: usize = 5;

/// Whether a read must include the latest writes.
#[derive(Clone, Copy)]
pub(super) enum Read {
    Consistent,
    Cached,
}

/// The state of the requested limits and locks.
#[derive(Default)]
pub(super) struct State {
    pub(super) limits: Vec<LimitStatus>,
    /// The state of each limit's slot names, in the same order.
    pub(super) names: Vec<NameStatus>,
    /// The end time of each listed hold, by the name of its claim.
    pub(super) hold_ends: BTreeMap<String, Timestamp>,
    /// The error that left each limit unread, in the same order.
    pub(super) errors: Vec<Option<StoreError>>,
}

impl State {
    /// Returns the limits with the end time of each hold appended to its description.
    pub(super) fn displayed(&self) -> Vec<LimitStatus> {
        let mut limits = self.limits.clone();
        let found = limits.iter_mut().filter_map(|limit| limit.found.as_mut());
        for held_by in found.flat_map(|found| &mut found.holders) {
            if let Some(end) = held_by
                .claim
                .as_ref()
                .and_then(|claim| self.hold_ends.get(claim))
            {
                let description = format!("{} until {end:.0}", held_by.holder);
                description.trim_start().clone_into(&mut held_by.holder);
            }
        }
        limits
    }
}

/// Reads the state of these limits and locks, and the descriptions of their first few holders.
pub(crate) async fn look_up(store: &dyn Store, wanted: &[Wanted]) -> Vec<Lookup> {
    let state = read_limits(
        store,
        wanted,
        Retry::SHORT.without_deadline(),
        Read::Consistent,
    )
    .await;
    let lookups = state
        .limits
        .into_iter()
        .zip(state.errors)
        .map(|(status, error)| Lookup {
            error: error.map(|error| error.for_request(&format!("failed to read {}", status.what))),
            status,
        });
    lookups.collect()
}

/// Like [`look_up`], but also returns the state of slot names and the end times of holds.
pub(super) async fn read_limits(
    store: &dyn Store,
    wanted: &[Wanted],
    retry: Retry,
    read: Read,
) -> State {
    let reads = wanted.iter().map(|wanted| {
        retry.send(store, move || match read {
            Read::Consistent => store.read_limit(wanted),
            Read::Cached => store.read_cached_limit(wanted),
        })
    });
    let reads = futures::future::join_all(reads).await;

    let errors = reads
        .iter()
        .map(|read| read.as_ref().err().cloned())
        .collect();
    let unread = |wanted| (LimitStatus::of(wanted), NameStatus::default());
    let (mut statuses, names): (Vec<LimitStatus>, _) = reads
        .into_iter()
        .zip(wanted)
        .map(|(read, wanted)| read.unwrap_or_else(|_| unread(wanted)))
        .unzip();

    let lookups = statuses
        .iter_mut()
        .filter_map(|status| status.found.as_mut())
        .flat_map(|found| found.holders.iter_mut().take(HOLDERS_LISTED_MAX))
        .map(|held_by| load_description(store, held_by, retry));
    let hold_ends = futures::future::join_all(lookups).await;

    State {
        limits: statuses,
        names,
        hold_ends: hold_ends.into_iter().flatten().collect(),
        errors,
    }
}

/// Fills in a holder's description from its claim, if the claim is readable. If it is a hold,
/// returns the claim's name and end time.
pub(crate) async fn load_description(
    store: &dyn Store,
    held_by: &mut HeldBy,
    retry: Retry,
) -> Option<(String, Timestamp)> {
    let name = held_by.claim.clone()?;
    if !held_by.holder.is_empty() {
        return None;
    }

    // If the claim is unreadable, the message still includes its name.
    let claim = retry.send(store, || store.get(&name)).await.ok()??;
    // A claim without a grant has only taken the name of a deleted holder.
    claim.status.grants.first()?;

    // The end time of an unconfirmed hold is a placeholder.
    let end = claim
        .spec
        .hold_until()
        .filter(|end| *end > Timestamp::UNIX_EPOCH);
    held_by.holder = claim.spec.holder;
    Some((name, end?))
}
