//! A controller replica. It runs a succession of processes, each identified by its `incarnation`
//! number.

use std::time::{Duration, Instant};

use sluice::client::ServerClock;

use super::nemesis::TIME_AGREED;
use super::network::Sender;
use super::persistent_faults::PersistentFault;
use super::watches::Watch;
use super::{Event, SECOND, Simulation, trace_kind};
use crate::process::Process;

/// The minimum and maximum interval between clock ticks of an idle process, in microseconds.
const CLOCK_EVERY_US: (u64, u64) = (200_000, 1_000_000);
/// A larger error in a process's estimate of the server's clock means that it trusts a wrong `Date`. In microseconds.
const MISLED_BY: u64 = 3_600 * SECOND;
/// A larger error means that the process has not accepted a new server time yet. In microseconds.
const OUTDATED_BY: u64 = 20 * SECOND;

/// A controller replica.
pub(super) struct Replica {
    pub(super) process: Option<Process>,
    /// The number of its current process. Events for an earlier process are dropped.
    pub(super) incarnation: u64,
    /// When it started.
    pub(super) started_at: u64,
    /// Speed of its clock, in millionths of true time.
    pub(super) rate: u64,
    /// How long its clock has stood still, in microseconds of true time.
    pub(super) suspended_us: u64,
    /// Its process's estimate of the server's clock.
    server_clock: ServerClock,
    /// The real moment that stands for 0 on the clock of its machine. Any moment will do.
    origin: Instant,
    /// Its process is stopped (as by SIGSTOP) until then.
    pub(super) frozen_until: u64,
    /// The network between it and the server is down until then.
    pub(super) cut_until: u64,
    /// When each freeze and partition ends. An event that was deferred before a freeze was extended
    /// waits for the earlier end.
    pub(super) interruption_ends: Vec<u64>,
    pub(super) watches: Vec<Watch>,
}

impl Default for Replica {
    fn default() -> Self {
        Self {
            process: None,
            incarnation: 0,
            started_at: 0,
            rate: 1_000_000,
            suspended_us: 0,
            server_clock: ServerClock::default(),
            origin: Instant::now(),
            frozen_until: 0,
            cut_until: 0,
            interruption_ends: Vec::new(),
            watches: Vec::new(),
        }
    }
}

impl Replica {
    /// Returns the uptime of its process, in microseconds of true time, excluding machine suspensions.
    fn uptime(&self, now: u64) -> u64 {
        now.saturating_sub(self.started_at)
            .saturating_sub(self.suspended_us)
    }

    /// Reads the clock of its process, in milliseconds.
    fn clock_ms(&self, now: u64) -> u64 {
        let uptime = u128::from(self.uptime(now));
        let reading = uptime.saturating_mul(u128::from(self.rate)) / 1_000_000_000;
        u64::try_from(reading).unwrap_or(u64::MAX)
    }
}

impl Simulation {
    /// Starts a process in a replica that has none.
    pub(super) fn start(&mut self, replica_id: usize) {
        self.starts = self.starts.saturating_add(1);
        let id = format!("p{}", self.starts);
        let scopes = if self.plan.scoped {
            let own = ["ns".to_owned(), "other".to_owned()];
            own.into_iter()
                .chain(self.tenants().map(|it| it.to_string()))
                .collect()
        } else {
            Vec::new()
        };
        let elects = self.plan.elects;
        let bug = self.plan.bug;

        // Clocks of machines differ by less than one in twenty.
        let rate = if self.calm {
            1_000_000
        } else {
            self.rng.between(950_000, 1_050_000)
        };
        let incarnation = self.replicas[replica_id].incarnation + 1;
        self.replicas[replica_id] = Replica {
            process: Some(Process::start(&id, &scopes, elects, bug)),
            incarnation,
            started_at: self.now,
            rate,
            ..Replica::default()
        };
        self.trace_event(trace_kind::REPLICA, replica_id as u64);
        self.run_process(replica_id);
        self.schedule(1_000, Event::Clock(replica_id, incarnation));
    }

    /// Adds a controller. Returns its replica index.
    pub(crate) fn add_controller(&mut self) -> usize {
        self.replicas.push(Replica::default());
        let replica_id = self.replicas.len().saturating_sub(1);
        self.schedule(0, Event::Start(replica_id));
        replica_id
    }

    /// A controller is stopped for a while.
    pub(crate) fn freeze(&mut self, replica_id: usize, lasts: u64) {
        let replica = &mut self.replicas[replica_id];
        replica.frozen_until = self.now.saturating_add(lasts);
        replica.interruption_ends.push(replica.frozen_until);
    }

    /// Kills a process. Requests that it has sent still arrive.
    pub(super) fn kill(&mut self, replica_id: usize) {
        self.replicas[replica_id].process = None;
        self.replicas[replica_id].watches.clear();
    }

    /// Describes the controllers and their requests in flight, one per line.
    pub fn describe_replicas(&self) -> String {
        let line = |(replica_id, replica): (usize, &Replica)| {
            let in_flight = self
                .in_flight
                .values()
                .filter(|it| it.from == Sender::Controller(replica_id, replica.incarnation))
                .count();
            let watches: Vec<String> = replica.watches.iter().map(Watch::describe).collect();
            format!(
                "controller {replica_id}, incarnation {}: {}, {in_flight} requests in flight, watches [{}] of {}",
                replica.incarnation,
                if replica.process.is_some() {
                    "running"
                } else {
                    "dead"
                },
                watches.join(", "),
                self.server.log.len()
            )
        };
        let lines: Vec<String> = self.replicas.iter().enumerate().map(line).collect();
        lines.join("\n")
    }

    pub(super) fn is_alive(&self, replica_id: usize, incarnation: u64) -> bool {
        let replica = &self.replicas[replica_id];
        replica.incarnation == incarnation && replica.process.is_some()
    }

    /// Until when a process is stopped; `None` when it runs.
    pub(super) fn frozen_until(&self, replica_id: usize) -> Option<u64> {
        let until = self.replicas[replica_id].frozen_until;
        (until > self.now).then_some(until)
    }

    pub(super) fn move_clock(&mut self, replica_id: usize, incarnation: u64) {
        if !self.is_alive(replica_id, incarnation) {
            return;
        }
        if let Some(until) = self.frozen_until(replica_id) {
            // Polls every second, because healing may end the freeze early.
            let next = until.min(self.now.saturating_add(SECOND));
            self.schedule_at(next, Event::Clock(replica_id, incarnation));
            return;
        }
        self.run_process(replica_id);
        let (least, most) = CLOCK_EVERY_US;
        let delay = self.rng.between(least, most);
        self.schedule(delay, Event::Clock(replica_id, incarnation));
    }

    /// Runs a process until it is idle, and sends its messages.
    pub(super) fn run_process(&mut self, replica_id: usize) {
        let now = self.now;
        let date = self.server.clock().0.saturating_add_signed(self.date_ahead);
        let replica = &mut self.replicas[replica_id];
        // Real clocks hardly drift apart. The speed of the simulated clock is exaggerated, so it is left out here.
        let observed_at = replica.origin + Duration::from_micros(replica.uptime(now));
        let server_micros = replica.server_clock.hear_at(date, observed_at);
        let is_off_by = server_micros.abs_diff(self.server.clock().0);
        if is_off_by > MISLED_BY && self.plan.has(PersistentFault::Dates) {
            self.checker.suspend_token_check(u64::MAX);
        }

        if is_off_by > OUTDATED_BY {
            // The server's clock has jumped while this process was stopped, maybe long ago.
            self.checker
                .suspend_token_check(now.saturating_add(TIME_AGREED));
        }

        if server_micros > self.server.clock().0.saturating_add(1_000) {
            self.checker.clock_misread(now);
        }
        let clock_ms = replica.clock_ms(now);
        let incarnation = replica.incarnation;
        let Some(process) = &mut replica.process else {
            return;
        };

        if server_micros > 0 && is_off_by > SECOND || clock_ms < process.clock_ms() {
            self.disturbed_at = Some(now);
        }
        process.connection.mailbox().server_micros = server_micros;
        process.run(clock_ms);
        self.history.extend(process.history.try_iter());
        let (calls, watches) = {
            let mut mailbox = process.connection.mailbox();
            (
                std::mem::take(&mut mailbox.calls),
                std::mem::take(&mut mailbox.watches),
            )
        };
        let end = process.take_exit();

        for opened in watches {
            self.open_watch(replica_id, incarnation, opened);
        }
        for outgoing in calls {
            self.send(replica_id, incarnation, outgoing);
        }

        if let Some(Err(panic)) = &end {
            self.panicked = Some(panic.clone());
        }
        if end.is_some() && self.is_alive(replica_id, incarnation) {
            self.kill(replica_id);
            self.reach("process: exited");
            let delay = self.about_ms(1_000);
            self.schedule(delay, Event::Start(replica_id));
        }
    }
}
