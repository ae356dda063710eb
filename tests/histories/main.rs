//! Runs the long random histories, passing every change to the history checker.
//!
//! They need an optimised build. To replay a seed, run `SLUICE_SEED=n tests/run --test histories`.

mod limits;
mod liveness;
mod reference_model;
mod requests;

use std::collections::{BTreeMap, BTreeSet};

use sluice_checker::{Assumptions, HistoryChecker, Kind, ObjectRef, Scope, Write};
use sluice_core::testing::random;
use sluice_core::testing::server::{Change, Entry};
use sluice_core::{GrantedLease, Uid};

/// Returns a checker for the log of an in-memory server, which reports the first violation.
fn checker() -> random::EntryCheck {
    let assumptions = Assumptions::none().exact_times().watch_gaps();
    let mut checker = HistoryChecker::new(&Scope::Everything, assumptions);
    let mut revision = 1;
    // Without its Node, the checker would accept every release of a pod that is gone.
    let node = ObjectRef::new(Kind::Node, "", "node-1");
    checker.write(revision, node, Write::Node(true), 0);
    // The holders that each limit counts, and deleted Jobs whose pods may still be running.
    let (mut counted, mut jobs) = (BTreeMap::new(), BTreeSet::new());
    Box::new(move |entry: &Entry| {
        let (object_ref, write) = match &entry.change {
            Change::Limit { key, now, .. } => {
                let status = now.as_ref().and_then(|it| it.status.read());
                let entries = status.into_iter().flat_map(|it| it.entries());
                let holders: BTreeSet<Uid> = entries.map(|it| it.uid.clone()).collect();
                let before = counted.insert(key.clone(), holders).unwrap_or_default();
                if now.is_none() {
                    // A controller finds the pods of a deleted Job only through its lease, so the
                    // next limit with this name may miss them.
                    before
                        .intersection(&jobs)
                        .for_each(|it| checker.exempt(it.as_str()));
                }
                let limit = now.as_ref().map(limits::limit);
                (limits::object_ref(key), Write::Limit(limit))
            }
            Change::Pod { now, before } => {
                let Some(view) = now.as_ref().or(before.as_ref()) else {
                    return Ok(());
                };
                if before.as_ref().is_some_and(|it| it.managed) && !view.managed {
                    // A recount may miss a pod without our label.
                    checker.exempt(view.uid.as_str());
                }
                // The pods of a deleted Job may still be running. To the checker, a Job exists as
                // long as its pods do.
                let leaves_pods = now.is_none() && requests::is_started_job(view);
                if leaves_pods {
                    jobs.insert(view.uid.clone());
                    let misses = |it: &GrantedLease| {
                        let holders = counted.get(&it.limit);
                        !it.amount.is_rate() && holders.is_none_or(|it| !it.contains(&view.uid))
                    };
                    let mut leases = view.granted.iter().flat_map(|it| it.leases.iter());
                    if leases.any(misses) {
                        checker.exempt(view.uid.as_str());
                    }
                }
                let exists = now.is_some() || leaves_pods;
                (requests::object_ref(view), requests::write(view, exists))
            }
            Change::PodsLeftEnded(job) => (requests::object_ref(job), requests::write(job, false)),
        };
        revision += 1;
        let at_ms = limits::number(entry.at.0 / 1_000);
        let found = checker.write(revision, object_ref, write, at_ms);
        found.first().map_or(Ok(()), |it| Err(it.to_string()))
    })
}

#[test]
fn checker_detects_slots_freed_while_pods_of_a_deleted_job_run() {
    random::seeded_bugs_are_detected(checker);
}

#[test]
fn random_histories_are_safe_and_converge() {
    random::random_histories_are_safe_and_converge(checker);
}
