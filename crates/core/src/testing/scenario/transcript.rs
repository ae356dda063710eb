//! Formats server changes and events as the lines of a scenario transcript.

use std::fmt::Write as _;

use super::super::super::*;
use super::super::describe::slot_names;
use super::super::server::Change;
use super::ScenarioRunner;

impl ScenarioRunner {
    pub(super) fn write_transcript(&mut self, from: usize, out: &mut String) {
        let entries = self.harness.server.log[from..].to_vec();
        for entry in entries {
            self.write_change(&entry.change, out);
        }
        for event in &self.harness.events[self.events_written..] {
            writeln!(out, "  event: {event}").unwrap();
        }
        self.events_written = self.harness.events.len();
    }

    fn write_change(&mut self, change: &Change, out: &mut String) {
        match change {
            Change::Limit {
                key,
                now: Some(now),
                before,
            } => {
                let line = self.limit_line(key, now, before.as_ref());
                writeln!(out, "  {line}").unwrap();
            }
            Change::Limit { key, now: None, .. } => writeln!(out, "  deletes {key}").unwrap(),
            Change::Pod {
                now: Some(now),
                before: Some(before),
            } => {
                let line = self.pod_line(now, before);
                writeln!(out, "  {line}").unwrap();
            }
            Change::Pod {
                now: None,
                before: Some(before),
            } => {
                writeln!(out, "  {} is gone", before.name).unwrap();
            }
            Change::Pod { .. } | Change::PodsLeftEnded(_) => {}
        }
    }

    fn limit_line(
        &mut self,
        key: &LimitKey,
        now: &LimitObject,
        before: Option<&LimitObject>,
    ) -> String {
        let Some(before) = before else {
            return format!("creates {key}");
        };
        let (old, new) = (before.status.read().unwrap(), now.status.read().unwrap());
        let mut parts = Vec::new();
        for lease in &new.leases {
            let known = old
                .leases
                .iter()
                .any(|it| it.uid == lease.uid && it.token == lease.token);
            if !known {
                let token = self.token(lease.token);
                parts.push(format!(
                    "+{} {:?} {token}{} attempt {}",
                    lease.name,
                    lease.amount,
                    slot_names(lease.slot_names.as_ref()),
                    lease.attempt
                ));
            }
        }
        for lease in new.adopted.iter().filter(|it| !old.adopted.contains(it)) {
            parts.push(format!("counts {}", lease.name));
        }
        for lease in old
            .entries()
            .filter(|it| !new.entries().any(|other| other.uid == it.uid))
        {
            parts.push(format!("-{}", lease.name));
        }
        for lease in new.entries() {
            let was = old.entries().find(|it| it.uid == lease.uid);
            if let Some(left) = lease.linger
                && was.is_some_and(|it| it.linger != lease.linger)
            {
                parts.push(format!("{} is released in {} s", lease.name, left.0 / 1000));
            }
        }
        for worker in new.workers.difference(&old.workers) {
            parts.push(format!("reserves worker {worker}"));
        }
        for worker in old.workers.difference(&new.workers) {
            parts.push(format!("drops worker {worker}"));
        }
        for (verb, these, others) in [("pauses", new, old), ("resumes", old, new)] {
            for worker in these.paused_workers.keys() {
                if !others.paused_workers.contains_key(worker) {
                    parts.push(format!("{verb} worker {worker}"));
                }
            }
        }
        for (word, was, is) in [
            ("fenced", old.fenced, new.fenced),
            ("open", old.open, new.open),
        ] {
            if was != is {
                parts.push(format!("{word}: {is}"));
            }
        }
        if old.level != new.level {
            let slots = new.level.map_or(0, Level::slots);
            parts.push(format!("level: {slots}"));
        }
        parts.push(format!("{} in use, {} waiting", new.in_use, new.waiting));
        format!("writes {key}: {}", parts.join("; "))
    }

    fn claim_line(&mut self, now: &RequestView, was: &ClaimView, is: &ClaimView) -> String {
        let name = &now.name;
        if is.phase != was.phase {
            return match (is.phase, is.terms) {
                (ClaimPhase::Granted, Some(terms)) => format!(
                    "grants {name}: {} for {} s, lock delay {} s",
                    self.leases(now),
                    terms.lease.0 / 1000,
                    terms.lock_delay.0 / 1000
                ),
                (ClaimPhase::Revoked, _) if is.expired => format!("revokes {name}: expired"),
                (ClaimPhase::Revoked, _) => {
                    format!("revokes {name}: its holder may still be running")
                }
                (phase, _) => format!("status of {name}: {}", phase.word()),
            };
        }
        if is.seq != was.seq {
            return format!("{name} renews: {}", is.seq);
        }
        if is.release != was.release {
            return format!("{name} is released");
        }
        if is.explained != was.explained {
            return format!("status of {name}: waiting");
        }
        if let Some(reuse) = is.reuse.as_ref().filter(|_| is.reuse != was.reuse) {
            return format!("sends client {} a recall of {name}", reuse.program);
        }
        format!("raises {name} to attempt {:?}", now.attempt)
    }

    fn pod_line(&mut self, now: &RequestView, before: &RequestView) -> String {
        if let (Some(was), Some(is)) = (&before.claim, &now.claim) {
            if was == is && before.attempt == now.attempt {
                return format!("status of {}: waiting", now.name);
            }
            return self.claim_line(now, was, is);
        }
        if before.gates.ours.is_some() && now.gates.ours.is_none() {
            return format!("opens the gate of {}: {}", now.name, self.leases(now));
        }
        if before.attempt != now.attempt {
            let attempt = now
                .text
                .attempt
                .as_ref()
                .map(Name::as_str)
                .unwrap_or_default();
            return format!("raises {} to attempt {attempt}", now.name);
        }
        if before.managed != now.managed {
            return format!("labels {}", now.name);
        }
        if before.finalizer != now.finalizer {
            return format!("removes the finalizer of {}", now.name);
        }
        if before.progress != now.progress {
            return format!("fails {}", now.name);
        }
        format!("changes {}", now.name)
    }

    /// Formats the leases in a request's grant record.
    fn leases(&mut self, view: &RequestView) -> String {
        let leases = view.granted.iter().flat_map(|it| it.leases.iter());
        let leases = leases.map(|it| {
            let (token, names) = (self.token(it.token), slot_names(it.slot_names.as_ref()));
            format!("{} {token}{names}", it.limit.text())
        });
        leases.collect::<Vec<_>>().join(", ")
    }

    fn token(&mut self, token: Token) -> String {
        if token == Token(0) {
            return "uncounted".to_owned();
        }
        let next = self.tokens.len() + 1;
        format!("t{}", *self.tokens.entry(token).or_insert(next))
    }
}
