//! Checks the annotations from which containers read their slot names, and counts the situations
//! that named limits reach. The history checker verifies leases and grant records.

use std::collections::BTreeMap;

use sluice::ledger::{HolderKind, Lease, LimitObject, LimitSpec, LimitState, Name};

use super::{Checker, Violation, violation_of};
use crate::server::{Change, Entry, SeenClaim, SeenPod, Writer};
use crate::simulation::{Counts, reach};

/// The prefix of the annotation with a pod's names. The first segment of the limit's key follows.
pub(crate) const ANNOTATION_PREFIX: &str = "sluice.dev/slot-names.";

impl Checker {
    /// Checks and counts one write by a controller.
    pub(super) fn slot_names(&self, entry: &Entry, counts: &mut Counts) -> Result<(), Violation> {
        if !matches!(entry.by, Writer::Controller(_)) {
            return Ok(());
        }
        match &entry.change {
            Change::Limit {
                before: Some(before),
                now: Some(now),
                ..
            } => self.count_status(before, now, counts),
            Change::Claim {
                before: Some(before),
                now: Some(now),
            } => self.count_recall(before, now, counts),
            Change::Pod {
                before: Some(before),
                now: Some(now),
            } if before.pod.is_gated() && !now.pod.is_gated() => return check_annotations(now),
            _ => {}
        }
        Ok(())
    }

    fn count_status(&self, before: &LimitObject, now: &LimitObject, counts: &mut Counts) {
        let spec = now.spec.read().filter(|spec| spec.names.is_some());
        let (Some(spec), Some(old), Some(new)) = (spec, before.status.read(), now.status.read())
        else {
            return;
        };

        for lease in new.entries() {
            let previous = old.entries().find(|it| it.uid == lease.uid);
            let is_running = self.opened.contains(&lease.uid);
            match (previous.map(Lease::names), lease.names()) {
                (_, []) => reach(counts, "names: a holder without names blocked a limit"),
                (Some([]), _) if is_running => reach(counts, "names: a lease regained them"),
                (None, _) if is_running => reach(counts, "names: adopted with their holder"),
                (None, _) => count_grant(now, spec, lease, counts),
                (Some(_), _) => {}
            }
        }

        let has_conflict = |status: &LimitState| {
            let slots = spec.named_slots(status);
            slots.iter().any(|slot| slot.holders.len() > 1)
        };
        if has_conflict(new) && !has_conflict(old) {
            reach(counts, "names: a conflict was recorded");
        }
    }

    fn count_recall(&self, before: &SeenClaim, now: &SeenClaim, counts: &mut Counts) {
        let is_recalled = |seen: &SeenClaim| seen.claim.status.allowed_copies == Some(0);
        if is_recalled(before) || !is_recalled(now) {
            return;
        }
        for lease in now.view.granted.iter().flat_map(|it| it.leases.iter()) {
            let spec = self.limits.get(&lease.limit).and_then(|it| it.spec.read());
            let mut paused = spec.into_iter().flat_map(LimitSpec::paused_names);
            let names = lease.slot_names.as_deref().unwrap_or_default();
            if paused.any(|(name, _)| names.contains(name)) {
                reach(counts, "names: a claim with a paused one was recalled");
            }
        }
    }
}

fn count_grant(limit: &LimitObject, spec: &LimitSpec, lease: &Lease, counts: &mut Counts) {
    let situations = [
        (lease.kind == HolderKind::Pod, "names: granted to a pod"),
        (lease.kind == HolderKind::Claim, "names: granted to a claim"),
        (lease.names().len() > 1, "names: several in one lease"),
        (limit.owner.is_some(), "names: granted by a worker's limit"),
        (
            spec.paused_names().next().is_some(),
            "names: granted while another one is paused",
        ),
    ];
    for (_, what) in situations.into_iter().filter(|(applies, _)| *applies) {
        reach(counts, what);
    }
}

/// Checks that a pod whose gate was just opened has exactly the names of its record in its
/// annotations.
fn check_annotations(seen: &SeenPod) -> Result<(), Violation> {
    let mut recorded: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for lease in seen.view.granted.iter().flat_map(|it| it.leases.iter()) {
        let key = lease.limit.name.as_str();
        let segment = key.split_once("--").map_or(key, |(family, _)| family);
        for name in lease.slot_names.as_deref().unwrap_or_default() {
            recorded
                .entry(segment)
                .or_default()
                .push(Name::as_str(name));
        }
    }

    let annotations = seen.pod.annotations.iter();
    let annotated: BTreeMap<&str, Vec<&str>> = annotations
        .filter_map(|(key, names)| {
            let segment = key.strip_prefix(ANNOTATION_PREFIX)?;
            Some((segment, names.split(',').collect()))
        })
        .collect();
    if annotated == recorded {
        return Ok(());
    }

    let name = seen.pod.name.to_string();
    let what = format!("{name} is annotated with {annotated:?}, but its record has {recorded:?}");
    violation_of(
        "names: annotations differ from the record",
        what,
        vec![name],
    )
}
