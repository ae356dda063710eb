//! A fleet of short-lived workers that passes through one family, with failovers.
//!
//! The checks after every event report an excess holder.

use std::collections::BTreeSet;

use sluice::api::limit::{DEFAULT_IDLE_SECONDS, DEFAULT_MAX_WORKERS};
use sluice::api::names;
use sluice::ledger::testing::server::limit;
use sluice::ledger::{FamilySpec, Span, Uid};

use super::{fail, pod, wait};
use crate::check::Violation;
use crate::server::Writer;
use crate::simulation::plan::Plan;
use crate::simulation::{SECOND, Simulation};

const WORKERS_MAX: usize = DEFAULT_MAX_WORKERS as usize;
/// The number of unfinished pods. Each worker has two pods and one slot, so the family stays full.
const BACKLOG: usize = 3 * WORKERS_MAX;
const CRASH_INTERVAL_SECONDS: usize = 15;

/// Runs this many workers through a family with the default settings. Returns the seconds taken.
pub fn pass_through(workers: usize) -> Result<usize, Violation> {
    let mut sim = Simulation::new(Plan {
        controllers: 2,
        elects: true,
        ..Plan::quiet(3)
    });
    sim.server.edit_spec(&limit("fam"), |spec| {
        spec.family = Some(FamilySpec {
            label: names::WORKER.into(),
            overrides: [].into(),
            paused: Default::default(),
            workers_max: WORKERS_MAX,
            idle: Span::seconds(DEFAULT_IDLE_SECONDS.unsigned_abs().into()),
        });
    });

    let mut arrivals = 0..2 * workers;
    let mut unfinished = BTreeSet::<Uid>::new();
    // The idle timeout alone would admit only one worker in six seconds.
    for second in 1..=workers {
        for number in arrivals.by_ref().take(BACKLOG - unfinished.len()) {
            let mut pod = pod(&format!("task-{number}"), "fam");
            let worker = format!("Customer_{}", number / 2);
            pod.labels.insert(names::WORKER.to_owned(), worker);
            unfinished.extend(sim.server.create_pod(pod, false));
        }

        if unfinished.is_empty() {
            return Ok(second);
        }
        if second % CRASH_INTERVAL_SECONDS == 0 {
            sim.crash(second / CRASH_INTERVAL_SECONDS % 2, 5 * SECOND);
        }

        wait(&mut sim, 1)?;
        sim.nodes.run_until_ended(&unfinished);
        for uid in sim.server.pods_that(|pod| pod.phase.is_terminal()) {
            sim.server.remove_pod(Writer::Node, &uid);
            unfinished.remove(&uid);
        }

        let existing = sim.server.limits_that(|it| it.owner.is_some()).len();
        if existing > WORKERS_MAX {
            fail(format!("{existing} workers have a limit"))?;
        }
    }
    let remaining = unfinished.len() + arrivals.len();
    fail(format!("{remaining} pods have not finished")).map(|()| workers)
}
