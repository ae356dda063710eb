//! The nemesis: injects named faults into machines, clocks, connections and the server's disk.

use sluice::ledger::Uid;

use super::{SECOND, What, World, nodes};
use crate::server::{Pod, Snapshot};

/// Enough time for a controller to accept a new time of the server: all answers have to agree on it for ten seconds.
pub(super) const TIME_AGREED: u64 = 60 * SECOND;

impl World {
    pub(super) fn nemesis_acts(&mut self) {
        if self.calm {
            return;
        }
        self.note(8, 0);
        let place = self.rng.index(self.replicas.len());
        match self.rng.roll(22) {
            0..=2 => self.strike_crash(place),
            3 | 4 => self.strike_freeze(place),
            5 | 6 => self.strike_cut(place),
            7 => self.strike_clock(place),
            8 => self.strike_watches(place),
            9 => self.strike_silence(place),
            10 => self.strike_skip(place),
            11 => self.strike_stop(place),
            12 => self.strike_policy(),
            13 => self.strike_node(),
            14 => self.strike_collection(),
            15 => self.take_snapshot(),
            16 => {
                self.server.delete_lease();
                self.fault("server: the Lease is deleted", String::new);
            }
            17 => self.strike_restore(),
            _ => self.strike_holder(),
        }
        let pause = self.about_ms(self.plan.nemesis_every_ms);
        self.schedule(pause, What::Nemesis);
    }

    /// Kills a controller. Another one starts in its place after `pause`.
    pub(crate) fn crash(&mut self, place: usize, pause: u64) {
        self.kill(place);
        self.schedule(pause, What::Start(place));
    }

    fn strike_crash(&mut self, place: usize) {
        if self.replicas[place].process.is_some() {
            let pause = self.rng.between(0, 20 * SECOND);
            self.fault("crash", || {
                format!("controller {place}, back after {pause} us")
            });
            self.crash(place, pause);
        }
    }

    fn strike_stop(&mut self, place: usize) {
        let Some(process) = &self.replicas[place].process else {
            return;
        };
        process.tell_to_stop();
        self.fault("stop", || format!("controller {place} is told to stop"));
        if self.frozen_until(place).is_none() {
            self.run_process(place);
        }
    }

    fn strike_freeze(&mut self, place: usize) {
        let lasts = self.rng.between(SECOND, 300 * SECOND);
        let until = self.now.saturating_add(lasts);
        let replica = &mut self.replicas[place];
        replica.frozen_until = replica.frozen_until.max(until);
        self.fault("freeze", || format!("controller {place} for {lasts} us"));
    }

    fn strike_cut(&mut self, place: usize) {
        let lasts = self.rng.between(SECOND, 90 * SECOND);
        let until = self.now.saturating_add(lasts);
        let replica = &mut self.replicas[place];
        replica.cut_until = replica.cut_until.max(until);
        self.fault("partition", || format!("controller {place} for {lasts} us"));
    }

    /// The server's wall clock jumps ahead, or a machine is suspended and its monotonic clock stands still.
    fn strike_clock(&mut self, place: usize) {
        if self.rng.one_in(2) {
            let jump = self.rng.between(SECOND, 600 * SECOND);
            self.jump_server_clock(jump);
            return;
        }
        let lasts = self.rng.between(SECOND, 300 * SECOND);
        let until = self.now.saturating_add(lasts);
        self.checker.doubt_tokens(until.saturating_add(TIME_AGREED));
        let replica = &mut self.replicas[place];
        replica.frozen_until = replica.frozen_until.max(until);
        replica.suspended_us = replica.suspended_us.saturating_add(lasts);
        self.fault("clock: stands still in suspension", || {
            format!("controller {place} for {lasts} us")
        });
    }

    /// Moves the server's wall clock ahead by this many microseconds.
    pub(crate) fn jump_server_clock(&mut self, jump: u64) {
        self.server.clock_ahead = self.server.clock_ahead.saturating_add(jump);
        self.checker
            .doubt_tokens(self.now.saturating_add(TIME_AGREED));
        self.fault("clock: the server's jumps ahead", || format!("{jump} us"));
    }

    /// The watches of a controller break, and begin anew with lists.
    pub(crate) fn strike_watches(&mut self, place: usize) {
        for watch in &mut self.replicas[place].watches {
            watch.break_off();
        }
        self.fault("watch: compacted, lists anew", || {
            format!("controller {place}")
        });
    }

    fn strike_silence(&mut self, place: usize) {
        let lasts = self.rng.between(SECOND, 60 * SECOND);
        let until = self.now.saturating_add(lasts);
        let watches = &mut self.replicas[place].watches;
        let index = self.rng.index(watches.len());
        if let Some(watch) = watches.get_mut(index) {
            watch.silent_until = until;
            self.fault("watch: silent", || {
                format!("watch {index} of controller {place} for {lasts} us")
            });
        }
    }

    fn strike_skip(&mut self, place: usize) {
        let watches = &mut self.replicas[place].watches;
        let index = self.rng.index(watches.len());
        if let Some(watch) = watches.get_mut(index) {
            watch.skips_next = true;
            self.fault("watch: loses an event", || {
                format!("watch {index} of controller {place}")
            });
        }
    }

    /// A policy refuses every write of controllers to a pod, or to a limit.
    fn strike_policy(&mut self) {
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
    fn strike_node(&mut self) {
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

    /// The pod garbage collector ends a pod although its kubelet said nothing.
    fn strike_collection(&mut self) {
        let running: Vec<Uid> = self.nodes.running().map(|(uid, _)| uid.clone()).collect();
        if let Some(uid) = self.rng.pick(&running).cloned() {
            self.server.node_writes(&uid, Pod::end_by_gc);
            self.fault("node: PodGC ended a pod that runs", || uid.to_string());
        }
    }

    fn take_snapshot(&mut self) {
        self.snapshots.push(self.server.snapshot());
        self.reach("server: snapshot");
    }

    /// The server's disk is restored from an earlier snapshot. Kubelets stop pods that the snapshot does not have.
    fn strike_restore(&mut self) {
        if self.snapshots.is_empty() || !self.rng.one_in(3) {
            return;
        }
        let index = self.rng.index(self.snapshots.len());
        let snapshot = self.snapshots.swap_remove(index);
        // Without `bump` the server gives versions twice. Only the rule about batches notices that, so without this rule
        // `bump` is always set.
        let bump = self.server.setup.rules != crate::server::Rules::All || self.rng.one_in(2);
        self.restore(snapshot, bump);
        self.snapshots.clear();
        self.fault("server: restored from a snapshot", || {
            format!("bump {bump}")
        });
    }

    /// The server goes on from a snapshot, and all watches begin anew.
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
                watch.break_off();
            }
        }
    }
}
