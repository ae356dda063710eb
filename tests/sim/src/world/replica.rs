//! A controller replica. It runs a succession of processes, each identified by its `life` number.

use std::time::{Duration, Instant};

use sluice::client::ServerClock;

use super::nemesis::TIME_AGREED;
use super::network::Sender;
use super::persistent_faults::PersistentFault;
use super::watches::Watching;
use super::{SECOND, What, World};
use crate::process::Process;

/// The shortest and the longest time until the clock of an idle process moves on, in microseconds.
const CLOCK_EVERY_US: (u64, u64) = (200_000, 1_000_000);
/// If a process's reading of the server's clock is wrong by more than this, it believes a wrong `Date`. In microseconds.
const MISLED_BY: u64 = 3_600 * SECOND;
/// If the reading is wrong by more than this, the process has not accepted a new time of the server yet. In microseconds.
const OUTDATED_BY: u64 = 20 * SECOND;

/// A place for a controller.
pub(super) struct Replica {
    pub(super) process: Option<Process>,
    /// The number of the process in it. Events for an earlier process are dropped.
    pub(super) life: u64,
    /// When it started.
    pub(super) born: u64,
    /// Speed of its clock, in millionths of true time.
    pub(super) rate: u64,
    /// How long its clock has stood still, in microseconds of true time.
    pub(super) suspended_us: u64,
    /// What its process believes about the server's clock.
    heard: ServerClock,
    /// The real moment that stands for 0 on the clock of its machine. Any moment will do.
    origin: Instant,
    /// Its process is stopped (as by SIGSTOP) until then.
    pub(super) frozen_until: u64,
    /// The network between it and the server is down until then.
    pub(super) cut_until: u64,
    pub(super) watches: Vec<Watching>,
}

impl Default for Replica {
    fn default() -> Self {
        Self {
            process: None,
            life: 0,
            born: 0,
            rate: 1_000_000,
            suspended_us: 0,
            heard: ServerClock::default(),
            origin: Instant::now(),
            frozen_until: 0,
            cut_until: 0,
            watches: Vec::new(),
        }
    }
}

impl Replica {
    /// How long its process has lived, in microseconds of true time, without the time in which its machine was suspended.
    fn lived(&self, now: u64) -> u64 {
        now.saturating_sub(self.born)
            .saturating_sub(self.suspended_us)
    }

    /// What the clock of its process shows, in milliseconds.
    fn clock_ms(&self, now: u64) -> u64 {
        let lived = u128::from(self.lived(now));
        let shown = lived.saturating_mul(u128::from(self.rate)) / 1_000_000_000;
        u64::try_from(shown).unwrap_or(u64::MAX)
    }
}

impl World {
    /// A process starts in an empty seat.
    pub(super) fn start(&mut self, place: usize) {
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
        let (elects, bug) = (self.plan.elects, self.plan.bug);
        // Clocks of machines differ by less than one in twenty.
        let rate = if self.calm {
            1_000_000
        } else {
            self.rng.between(950_000, 1_050_000)
        };
        let life = self.replicas[place].life + 1;
        self.replicas[place] = Replica {
            process: Some(Process::start(&id, &scopes, elects, bug)),
            life,
            born: self.now,
            rate,
            ..Replica::default()
        };
        self.note(1, place as u64);
        self.run_process(place);
        self.schedule(1_000, What::Clock(place, life));
    }

    /// Adds a controller. Returns its place.
    pub(crate) fn add_controller(&mut self) -> usize {
        self.replicas.push(Replica::default());
        let place = self.replicas.len().saturating_sub(1);
        self.schedule(0, What::Start(place));
        place
    }

    /// A controller is stopped for a while.
    pub(crate) fn freeze(&mut self, place: usize, lasts: u64) {
        self.replicas[place].frozen_until = self.now.saturating_add(lasts);
    }

    /// Kills a process. Requests that it has sent still arrive.
    pub(super) fn kill(&mut self, place: usize) {
        self.replicas[place].process = None;
        self.replicas[place].watches.clear();
    }

    /// The controllers and their requests on the way, a line each.
    pub fn describe_replicas(&self) -> String {
        let line = |(place, replica): (usize, &Replica)| {
            let travelling = self
                .travelling
                .values()
                .filter(|it| it.from == Sender::Controller(place, replica.life))
                .count();
            let watches: Vec<String> = replica.watches.iter().map(Watching::tell).collect();
            format!(
                "controller {place}, life {}: {}, {travelling} requests under way, watches [{}] of {}",
                replica.life,
                if replica.process.is_some() {
                    "lives"
                } else {
                    "is dead"
                },
                watches.join(", "),
                self.server.log.len()
            )
        };
        let lines: Vec<String> = self.replicas.iter().enumerate().map(line).collect();
        lines.join("\n")
    }

    pub(super) fn is_alive(&self, place: usize, life: u64) -> bool {
        let replica = &self.replicas[place];
        replica.life == life && replica.process.is_some()
    }

    /// Until when a process is stopped; `None` when it runs.
    pub(super) fn frozen_until(&self, place: usize) -> Option<u64> {
        let until = self.replicas[place].frozen_until;
        (until > self.now).then_some(until)
    }

    pub(super) fn move_clock(&mut self, place: usize, life: u64) {
        if !self.is_alive(place, life) {
            return;
        }
        if let Some(until) = self.frozen_until(place) {
            // Looks again every second, because healing may end the freeze earlier.
            let next = until.min(self.now.saturating_add(SECOND));
            self.schedule_at(next, What::Clock(place, life));
            return;
        }
        self.run_process(place);
        let (least, most) = CLOCK_EVERY_US;
        let pause = self.rng.between(least, most);
        self.schedule(pause, What::Clock(place, life));
    }

    /// Lets a process do all it can do now, and sends its messages.
    pub(super) fn run_process(&mut self, place: usize) {
        let now = self.now;
        let date = self.server.clock().0.saturating_add_signed(self.date_ahead);
        let replica = &mut self.replicas[place];
        // Real clocks hardly drift apart. The speed of the simulated clock is exaggerated, so it is left out here.
        let heard_at = replica.origin + Duration::from_micros(replica.lived(now));
        let server_micros = replica.heard.hear_at(date, heard_at);
        let is_off_by = server_micros.abs_diff(self.server.clock().0);
        if is_off_by > MISLED_BY && self.plan.has(PersistentFault::Dates) {
            self.checker.doubt_tokens(u64::MAX);
        }
        if is_off_by > OUTDATED_BY {
            // The server's clock has jumped while this process was stopped, maybe long ago.
            self.checker.doubt_tokens(now.saturating_add(TIME_AGREED));
        }
        if server_micros > self.server.clock().0.saturating_add(1_000) {
            self.checker.clock_misread(now);
        }
        let (clock_ms, life) = (replica.clock_ms(now), replica.life);
        let Some(process) = &mut replica.process else {
            return;
        };
        if server_micros > 0 && is_off_by > SECOND || clock_ms < process.clock_ms() {
            self.disturbed_at = Some(now);
        }
        process.post.mailbox().server_micros = server_micros;
        process.run(clock_ms);
        self.history.extend(process.history.try_iter());
        let (calls, watches) = {
            let mut mailbox = process.post.mailbox();
            (
                std::mem::take(&mut mailbox.calls),
                std::mem::take(&mut mailbox.watches),
            )
        };
        let end = process.take_end();
        for opened in watches {
            self.open_watch(place, life, opened);
        }
        for outgoing in calls {
            self.send(place, life, outgoing);
        }
        if let Some(Err(panic)) = &end {
            self.panicked = Some(panic.clone());
        }
        if end.is_some() && self.is_alive(place, life) {
            self.kill(place);
            self.reach("process: ended by itself");
            let pause = self.about_ms(1_000);
            self.schedule(pause, What::Start(place));
        }
    }
}
