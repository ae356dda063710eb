//! Checks that controllers leave finished pods alone, even after a recount has listed them.

use sluice::ledger::testing::server::{entries, limit};

use super::owners::plain;
use super::{SECOND, Simulation, main_namespace};
use crate::check::Violation;

const POD: &str = "history";
const RULE: &str = "finished pods cost nothing";
/// Longer than a recount, and than the interval at which a controller polls a pod.
const OBSERVED_FOR: u64 = 15 * SECOND;

impl Simulation {
    pub(super) fn check_finished_pods_cost_nothing(&mut self) -> Result<(), Violation> {
        self.server.create_limit(&limit(POD), plain(1));
        let Some(uid) = self.create_plain_pod(&main_namespace(), POD, POD) else {
            return Ok(());
        };

        self.pass(4 * OBSERVED_FOR)?;
        let is_finished = self
            .server
            .pod(&uid)
            .is_some_and(|it| it.pod.phase.is_terminal());
        let has_lease = self
            .server
            .limits()
            .flat_map(entries)
            .any(|it| it.uid == uid);
        if !is_finished || has_lease {
            return Ok(());
        }

        // A relist makes the next limit list all requests.
        for replica_id in 0..self.replicas.len() {
            self.disconnect_watches(replica_id);
        }

        self.pass(OBSERVED_FOR)?;
        self.server.create_limit(&limit("late"), plain(1));
        self.pass(OBSERVED_FOR)?;

        self.accessed_pods = Some(Vec::new());
        self.pass(OBSERVED_FOR)?;
        let accessed = self.accessed_pods.take().unwrap_or_default();
        if self.server.pod(&uid).is_some() {
            self.reach("recounted beside a finished pod");
        }

        if accessed.contains(&POD.into()) && self.plan.checks_rule(RULE) {
            return Err(Violation {
                rule: RULE,
                what: format!("pod {POD} has finished, but is still read or patched"),
                about: vec![POD.to_owned()],
            });
        }
        Ok(())
    }
}
