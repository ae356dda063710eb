//! The nemesis: injects named faults into machines, clocks, connections and the server's disk.

use sluice::ledger::Uid;

use super::{Event, SECOND, Simulation, nodes, trace_kind};
use crate::server::{Pod, Snapshot};

/// Enough time for a controller to accept a new server time: all responses must agree on it for ten seconds.
pub(super) const TIME_AGREED: u64 = 60 * SECOND;

impl Simulation {
    pub(super) fn nemesis_acts(&mut self) {
        if self.calm {
            return;
        }
        self.trace_event(trace_kind::FAULT, 0);
        let replica_id = self.rng.index(self.replicas.len());
        match self.rng.roll(22) {
            0..=2 => self.inject_crash(replica_id),
            3 | 4 => self.inject_freeze(replica_id),
            5 | 6 => self.inject_partition(replica_id),
            7 => self.inject_clock_fault(replica_id),
            8 => self.disconnect_watches(replica_id),
            9 => self.inject_watch_stall(replica_id),
            10 => self.inject_lost_event(replica_id),
            11 => self.inject_stop(replica_id),
            12 => self.inject_policy_denial(),
            13 => self.inject_node_failure(),
            14 => self.inject_pod_gc(),
            15 => self.take_snapshot(),
            16 => {
                self.server.delete_lease();
                self.fault("server: the Lease is deleted", String::new);
            }
            17 => self.inject_restore(),
            _ => self.inject_holder_fault(),
        }

        let delay = self.about_ms(self.plan.nemesis_interval_ms);
        self.schedule(delay, Event::Nemesis);
    }

    /// Kills a controller. A replacement starts after `delay`.
    pub(crate) fn crash(&mut self, replica_id: usize, delay: u64) {
        self.kill(replica_id);
        self.schedule(delay, Event::Start(replica_id));
    }

    fn inject_crash(&mut self, replica_id: usize) {
        if self.replicas[replica_id].process.is_some() {
            let delay = self.rng.between(0, 20 * SECOND);
            self.fault("crash", || {
                format!("controller {replica_id}, restarts after {delay} us")
            });
            self.crash(replica_id, delay);
        }
    }

    fn inject_stop(&mut self, replica_id: usize) {
        let Some(process) = &self.replicas[replica_id].process else {
            return;
        };
        process.request_stop();
        self.fault("stop", || {
            format!("controller {replica_id} receives SIGTERM")
        });
        if self.frozen_until(replica_id).is_none() {
            self.run_process(replica_id);
        }
    }

    fn inject_freeze(&mut self, replica_id: usize) {
        let lasts = self.rng.between(SECOND, 300 * SECOND);
        let until = self.now.saturating_add(lasts);
        let replica = &mut self.replicas[replica_id];
        replica.frozen_until = replica.frozen_until.max(until);
        replica.interruption_ends.push(until);
        self.fault("freeze", || {
            format!("controller {replica_id} for {lasts} us")
        });
    }

    fn inject_partition(&mut self, replica_id: usize) {
        let lasts = self.rng.between(SECOND, 90 * SECOND);
        let until = self.now.saturating_add(lasts);
        let replica = &mut self.replicas[replica_id];
        replica.cut_until = replica.cut_until.max(until);
        replica.interruption_ends.push(until);
        self.fault("partition", || {
            format!("controller {replica_id} for {lasts} us")
        });
    }

    /// The server's wall clock jumps ahead, or a machine is suspended and its monotonic clock stands still.
    fn inject_clock_fault(&mut self, replica_id: usize) {
        if self.rng.one_in(2) {
            let jump = self.rng.between(SECOND, 600 * SECOND);
            self.jump_server_clock(jump);
            return;
        }
        let lasts = self.rng.between(SECOND, 300 * SECOND);
        let until = self.now.saturating_add(lasts);
        self.checker
            .suspend_token_check(until.saturating_add(TIME_AGREED));
        let replica = &mut self.replicas[replica_id];
        replica.frozen_until = replica.frozen_until.max(until);
        replica.interruption_ends.push(until);
        replica.suspended_us = replica.suspended_us.saturating_add(lasts);
        self.fault("clock: stopped during suspension", || {
            format!("controller {replica_id} for {lasts} us")
        });
    }

    /// Moves the server's wall clock ahead by this many microseconds.
    pub(crate) fn jump_server_clock(&mut self, jump: u64) {
        self.server.clock_ahead = self.server.clock_ahead.saturating_add(jump);
        self.checker
            .suspend_token_check(self.now.saturating_add(TIME_AGREED));
        self.fault("clock: the server's jumps ahead", || format!("{jump} us"));
    }

    /// Disconnects a controller's watches, which then relist.
    pub(crate) fn disconnect_watches(&mut self, replica_id: usize) {
        for watch in &mut self.replicas[replica_id].watches {
            watch.disconnect();
        }
        self.fault("watch: compacted, relists", || {
            format!("controller {replica_id}")
        });
    }

    fn inject_watch_stall(&mut self, replica_id: usize) {
        let lasts = self.rng.between(SECOND, 60 * SECOND);
        let until = self.now.saturating_add(lasts);
        let watches = &mut self.replicas[replica_id].watches;
        let index = self.rng.index(watches.len());
        if let Some(watch) = watches.get_mut(index) {
            watch.silent_until = until;
            self.fault("watch: silent", || {
                format!("watch {index} of controller {replica_id} for {lasts} us")
            });
        }
    }

    fn inject_lost_event(&mut self, replica_id: usize) {
        let watches = &mut self.replicas[replica_id].watches;
        let index = self.rng.index(watches.len());
        if let Some(watch) = watches.get_mut(index) {
            watch.skips_next = true;
            self.fault("watch: loses an event", || {
                format!("watch {index} of controller {replica_id}")
            });
        }
    }

    /// A policy denies every controller write to one pod or limit.
    fn inject_policy_denial(&mut self) {
        let until = self
            .now
            .saturating_add(self.rng.between(SECOND, 200 * SECOND));
        if self.rng.one_in(3) {
            let keys = self.server.limits_that(|_| true);
            if let Some(key) = self.rng.pick(&keys).cloned() {
                self.fault("policy: denies writes of a limit", || key.to_string());
                self.denied_limits.insert(key, until);
            }
        } else {
            let mut uids = self.server.pods_that(|_| true);
            uids.extend(self.server.claims().map(|seen| seen.claim.uid.clone()));
            if let Some(uid) = self.rng.pick(&uids).cloned() {
                self.fault("policy: denies writes of a pod", || uid.to_string());
                self.denied_pods.insert(uid, until);
            }
        }
    }

    /// A machine is off. An operator marks its node as out of service with a taint, or removes the node.
    fn inject_node_failure(&mut self) {
        let node = nodes::node_name(self.rng.any());
        if self.server.node(&node) == Some(false) {
            self.nodes.power_off(&node);
            if self.rng.one_in(2) {
                self.server.set_node(&node, true);
                self.fault("node: out of service", || node.to_string());
            } else {
                self.server.delete_node(&node);
                self.fault("node: gone", || node.to_string());
            }
        } else {
            self.server.set_node(&node, false);
        }
    }

    /// The pod garbage collector fails a running pod without a report from its kubelet.
    fn inject_pod_gc(&mut self) {
        let running: Vec<Uid> = self.nodes.running().map(|(uid, _)| uid.clone()).collect();
        if let Some(uid) = self.rng.pick(&running).cloned() {
            self.server.edit_pod_as_node(&uid, Pod::end_by_gc);
            self.fault("node: PodGC failed a running pod", || uid.to_string());
        }
    }

    fn take_snapshot(&mut self) {
        self.snapshots.push(self.server.snapshot());
        self.reach("server: snapshot");
    }

    /// The server's disk is restored from an earlier snapshot. Kubelets stop pods that the snapshot does not have.
    fn inject_restore(&mut self) {
        if self.snapshots.is_empty() || !self.rng.one_in(3) {
            return;
        }
        let index = self.rng.index(self.snapshots.len());
        let snapshot = self.snapshots.swap_remove(index);
        // Without `bump` the server reuses versions. Only the batch rule detects that, so without this rule `bump` is always
        // set.
        let bump = self.server.setup.rules != crate::server::Rules::All || self.rng.one_in(2);
        self.restore(snapshot, bump);
        self.snapshots.clear();
        self.fault("server: restored from a snapshot", || {
            format!("bump {bump}")
        });
    }

    /// Restores the server from a snapshot, and makes all watches relist.
    pub(crate) fn restore(&mut self, snapshot: Snapshot, bump: bool) {
        self.server.restore(snapshot, bump);
        let unknown: Vec<Uid> = self
            .nodes
            .running()
            .map(|(uid, _)| uid.clone())
            .filter(|uid| {
                self.server
                    .pod(uid)
                    .is_none_or(|seen| seen.pod.node.is_none())
            })
            .collect();

        for uid in unknown {
            self.nodes.end(&uid);
        }
        for replica in &mut self.replicas {
            for watch in &mut replica.watches {
                watch.disconnect();
            }
        }
    }
}
