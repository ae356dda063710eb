//! The history log: one structured line per grant, adoption, release and ungranted request
//! (docs/monitoring.md).
//!
//! The reconciler numbers the lines and passes them through a bounded channel to a dedicated thread, so
//! a stalled log stream cannot block it. A line that does not fit is dropped and counted, and
//! leaves a gap in the sequence. The field names are a public interface, pinned by
//! `tests/it/scenarios/history_lines.rs`.

use std::sync::mpsc::{SyncSender, sync_channel};

use tokio::sync::oneshot;
use tracing::{Level, dispatcher, info, warn};

use super::config::{HISTORY_ALIVE_AFTER, HISTORY_FLUSH_TIMEOUT, HISTORY_LINES_MAX};
use super::history_quota::{Admission, HistoryQuota};
use super::metrics::Metrics;
use crate::client::convert::timestamp;
use crate::ledger::{
    Amount, HistoryEntry, Ledger, LimitKey, Micros, Name, Now, OmittedGroup, OmittedTotal,
    ReleaseCause, Span, Tick, Transition, TransitionKind, Ungranted, UngrantedCause,
};

/// The tracing target of history lines.
const TARGET: &str = "sluice::history";
/// Tells a reader that this log includes ungranted requests. Every line has it, because a log can
/// start anywhere.
const VERSION: u64 = 2;

/// One line of the history log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryLine {
    /// The leader's process ID. A process leads for at most one term.
    pub leader: Name,
    /// The number of the line in that term, from 1.
    pub sequence: u64,
    /// The contents.
    pub entry: HistoryEntry,
}

/// The reconciler's end of the channel.
pub(super) struct HistorySender {
    lines: SyncSender<HistoryLine>,
    leader: Name,
    /// The number of lines so far, including dropped ones.
    sequence: u64,
    last_line_at: Tick,
    quota: HistoryQuota,
    metrics: Metrics,
}

impl HistorySender {
    pub(super) fn new(lines: SyncSender<HistoryLine>, leader: Name, metrics: Metrics) -> Self {
        Self {
            lines,
            leader,
            sequence: 0,
            last_line_at: Tick(0),
            quota: HistoryQuota::default(),
            metrics,
        }
    }

    /// Sends the entries of one pass, and the markers of the term.
    pub(super) fn send_pass(&mut self, ledger: &mut Ledger, has_mandate: bool, now: Now) {
        if self.sequence == 0 && ledger.epoch().is_some() {
            self.send(HistoryEntry::Started(now.server), now);
        }
        self.send_entries(ledger.take_history(), now);
        let is_idle = now.tick.since(self.last_line_at) >= HISTORY_ALIVE_AFTER;
        if is_idle && has_mandate && ledger.leads() {
            self.send(HistoryEntry::Alive(now.server), now);
        }
    }

    /// Ends the term, if one has started.
    pub(super) fn stop(mut self, now: Now) {
        if self.sequence > 0 {
            self.send_omitted(now);
            self.send(HistoryEntry::Stopped(now.server), now);
        }
    }

    /// Sends the ledger's entries, as far as the quota of ungranted requests allows.
    fn send_entries(&mut self, entries: Vec<HistoryEntry>, now: Now) {
        if self.quota.is_window_over(now.tick) {
            self.send_omitted(now);
        }
        for entry in entries {
            let admission = match &entry {
                HistoryEntry::Ungranted(request) => self.quota.admit(request, now.tick),
                _ => Admission::Line,
            };
            match admission {
                Admission::Line => self.send(entry, now),
                Admission::Counted => {}
                Admission::Dropped => self.metrics.record_dropped_history_line(),
            }
        }
    }

    fn send_omitted(&mut self, now: Now) {
        for entry in self.quota.end_window(now.server) {
            self.send(entry, now);
        }
    }

    fn send(&mut self, entry: HistoryEntry, now: Now) {
        self.sequence += 1;
        self.last_line_at = now.tick;
        let line = HistoryLine {
            leader: self.leader.clone(),
            sequence: self.sequence,
            entry,
        };
        if self.lines.try_send(line).is_err() {
            self.metrics.record_dropped_history_line();
        }
    }
}

/// The thread that logs the lines. It exits when the sender is dropped.
pub(super) struct HistoryThread {
    exited: oneshot::Receiver<()>,
}

impl HistoryThread {
    /// Starts the thread, unless the log filter disables the history.
    pub(super) fn start() -> Option<(SyncSender<HistoryLine>, Self)> {
        if !tracing::event_enabled!(target: TARGET, Level::INFO) {
            return None;
        }
        let (sender, lines) = sync_channel(HISTORY_LINES_MAX);
        let (running, exited) = oneshot::channel();
        let subscriber = dispatcher::get_default(Clone::clone);
        let thread = std::thread::Builder::new().name("history".to_owned());
        let spawned = thread.spawn(move || {
            let _subscriber = dispatcher::set_default(&subscriber);
            for line in lines {
                log(&line);
            }
            drop(running);
        });
        if let Err(error) = spawned {
            warn!(%error, "failed to start the history thread; grants and releases will not be logged");
            return None;
        }
        Some((sender, Self { exited }))
    }

    /// Waits until the queued lines are logged, for at most [`HISTORY_FLUSH_TIMEOUT`].
    pub(super) async fn flush(self) {
        // A warning about a timeout would block on the same stalled stream.
        let _ = tokio::time::timeout(HISTORY_FLUSH_TIMEOUT, self.exited).await;
    }
}

/// Logs a line. Every string is passed as `&str`, which both formats quote and escape. `leader` is
/// last, so that a truncated line lacks its closing quote.
fn log(line: &HistoryLine) {
    let (event, at, limit) = match &line.entry {
        HistoryEntry::Lease(transition) => return log_transition(transition, line),
        HistoryEntry::Ungranted(request) => return log_ungranted(request, line),
        HistoryEntry::Omitted(at, group, total) => return log_omitted(*at, group, *total, line),
        HistoryEntry::Started(at) => ("started", at, None),
        HistoryEntry::Alive(at) => ("alive", at, None),
        HistoryEntry::Stopped(at) => ("stopped", at, None),
        HistoryEntry::Deleted(at, limit) => ("deleted", at, Some(limit)),
    };
    info!(
        target: TARGET,
        event,
        at = format!("{:.3}", timestamp(*at)).as_str(),
        kind = limit.map(|limit| limit.kind.word()),
        limit = limit.map(qualified).as_deref(),
        version = VERSION,
        sequence = line.sequence,
        leader = line.leader.as_str(),
    );
}

fn log_transition(transition: &Transition, line: &HistoryLine) {
    let (event, cause) = match transition.kind {
        TransitionKind::Granted => ("granted", None),
        TransitionKind::Adopted => ("adopted", None),
        TransitionKind::Held => ("held", None),
        TransitionKind::Released(ReleaseCause::Confirmed) => ("released", Some("confirmed")),
        TransitionKind::Released(ReleaseCause::Presumed) => ("released", Some("presumed")),
        TransitionKind::Released(ReleaseCause::Forced) => ("released", Some("forced")),
        TransitionKind::Released(ReleaseCause::Ready) => ("released", Some("ready")),
        TransitionKind::Released(ReleaseCause::Timeout) => ("released", Some("timeout")),
    };
    let lease = &transition.lease;
    let mode = match lease.amount {
        Amount::Exclusive => Some("exclusive"),
        Amount::Shared => Some("shared"),
        Amount::Slots(_) | Amount::Rate(_) => None,
    };

    let names: Vec<&str> = lease.names().iter().map(Name::as_str).collect();
    info!(
        target: TARGET,
        event,
        at = format!("{:.3}", timestamp(transition.at)).as_str(),
        kind = transition.limit.kind.word(),
        limit = qualified(&transition.limit).as_str(),
        holder = format!("{} {}/{}", lease.kind.word(), lease.namespace, lease.name).as_str(),
        uid = lease.uid.as_str(),
        user = transition.user.as_ref().map(Name::as_str),
        description = transition.description.as_ref().map(Name::as_str),
        slots = transition.slots(),
        slot_names = (!names.is_empty()).then(|| names.join(",")).as_deref(),
        mode,
        token = lease.token.0,
        granted_at = format!("{:.0}", timestamp(lease.granted_at)).as_str(),
        waited_seconds = transition.waited.map(|waited| waited.0 / 1000),
        cause,
        capacity = transition.capacity,
        paused = Some(transition.paused).filter(|slots| *slots > 0),
        in_use = transition.in_use,
        version = VERSION,
        sequence = line.sequence,
        leader = line.leader.as_str(),
    );
}

fn log_ungranted(request: &Ungranted, line: &HistoryLine) {
    info!(
        target: TARGET,
        event = "ungranted",
        at = format!("{:.3}", timestamp(request.at)).as_str(),
        kind = request.limit.kind.word(),
        limit = qualified(&request.limit).as_str(),
        holder = format!("{} {}/{}", request.kind.word(), request.namespace, request.name).as_str(),
        uid = request.uid.as_str(),
        user = request.user.as_ref().map(Name::as_str),
        description = request.description.as_ref().map(Name::as_str),
        waited_seconds = seconds(request.waited),
        cause = cause_word(request.cause),
        version = VERSION,
        sequence = line.sequence,
        leader = line.leader.as_str(),
    );
}

fn log_omitted(at: Micros, group: &OmittedGroup, total: OmittedTotal, line: &HistoryLine) {
    info!(
        target: TARGET,
        event = "omitted",
        at = format!("{:.3}", timestamp(at)).as_str(),
        kind = group.limit.kind.word(),
        limit = qualified(&group.limit).as_str(),
        holder_namespace = group.namespace.as_str(),
        count = total.count,
        waited_seconds = seconds(total.longest_wait),
        cause = cause_word(group.cause),
        version = VERSION,
        sequence = line.sequence,
        leader = line.leader.as_str(),
    );
}

/// Rounds to the nearest second, because a client's timeout starts just before its claim exists.
fn seconds(waited: Span) -> u64 {
    waited.0.saturating_add(500) / 1000
}

fn cause_word(cause: UngrantedCause) -> &'static str {
    match cause {
        UngrantedCause::Timeout => "timeout",
        UngrantedCause::Cancelled => "cancelled",
        UngrantedCause::Superseded => "superseded",
    }
}

fn qualified(limit: &LimitKey) -> String {
    format!("{}/{}", limit.namespace, limit.text())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::config::{OMITTED_GROUPS_MAX, UNGRANTED_LINES_MAX};
    use crate::ledger::{ClaimOptions, Command, Epoch, MemoryBounds, Options};
    use crate::ledger::{HolderKind, LimitKind};

    fn at(seconds: u64) -> Now {
        Now {
            tick: Tick(seconds * 1000),
            server: Micros(seconds * 1_000_000),
        }
    }

    #[test]
    fn log_filter_disables_the_history() {
        let starts = |filter: &str| {
            let subscriber = tracing_subscriber::fmt().with_env_filter(filter).finish();
            tracing::subscriber::with_default(subscriber, || HistoryThread::start().is_some())
        };
        assert!(starts("info"));
        assert!(starts("off,sluice::history=info"));
        assert!(!starts("info,sluice::history=off"));
    }

    #[tokio::test(start_paused = true)]
    async fn full_channel_drops_lines_and_leaves_sequence_gap() {
        let mut ledger = Ledger::new(Options {
            process: "p".into(),
            events: false,
            claims: ClaimOptions::default(),
            memory: MemoryBounds::default(),
            spares_etcd: false,
        });
        let (lines, received) = sync_channel(1);
        let metrics = Metrics::new();
        let mut sender = HistorySender::new(lines, "p".into(), metrics.clone());
        let next = || received.try_recv().ok().map(|it| (it.sequence, it.entry));
        sender.send_pass(&mut ledger, true, at(100));
        assert_eq!(next(), None, "a follower logs nothing");
        ledger.handle(at(101), Command::Lead { epoch: Epoch(1) });
        for seconds in [101, 160, 161] {
            sender.send_pass(&mut ledger, true, at(seconds));
        }
        assert_eq!(next(), Some((1, HistoryEntry::Started(at(101).server))));
        sender.send_pass(&mut ledger, false, at(221));
        sender.send_pass(&mut ledger, true, at(222));
        assert_eq!(next(), Some((3, HistoryEntry::Alive(at(222).server))));
        sender.stop(at(223));
        assert_eq!(next(), Some((4, HistoryEntry::Stopped(at(223).server))));
        let scraped = metrics.scrape().await;
        assert!(scraped.contains("sluice_history_lines_dropped_total 1\n"));
    }

    fn ungranted(namespace: &str, limit: &str, waited: u64) -> HistoryEntry {
        HistoryEntry::Ungranted(Box::new(Ungranted {
            at: Micros(0),
            limit: LimitKey::new(LimitKind::Limit, "pool".into(), limit.into()),
            kind: HolderKind::Pod,
            namespace: namespace.into(),
            name: "p".into(),
            uid: "u".into(),
            user: None,
            description: None,
            waited: Span::seconds(waited),
            cause: UngrantedCause::Timeout,
        }))
    }

    #[test]
    fn flood_of_one_namespace_is_counted_without_a_gap() {
        let (lines, received) = sync_channel(HISTORY_LINES_MAX);
        let mut sender = HistorySender::new(lines, "p".into(), Metrics::new());
        let mut sequence = 0;
        let mut next = || -> Vec<String> {
            let describe = |line: HistoryLine| {
                sequence += 1;
                assert_eq!(line.sequence, sequence);
                match line.entry {
                    HistoryEntry::Ungranted(it) => it.namespace.to_string(),
                    HistoryEntry::Omitted(_, group, total) => {
                        let (count, waited) = (total.count, seconds(total.longest_wait));
                        format!(
                            "{} {}: {count}, {waited} s",
                            group.namespace, group.limit.name
                        )
                    }
                    _ => "stopped".to_owned(),
                }
            };
            received.try_iter().map(describe).collect()
        };

        let mut flood = vec![ungranted("a", "x", 5); 50_000];
        flood.extend([
            ungranted("a", "x", 9),
            ungranted("a", "y", 3),
            ungranted("b", "x", 3),
        ]);
        sender.send_entries(flood, at(100));
        assert_eq!(next(), [vec!["a"; UNGRANTED_LINES_MAX], vec!["b"]].concat());
        sender.send_entries(Vec::new(), at(159));
        assert_eq!(next(), [""; 0]);
        sender.send_entries(vec![ungranted("a", "x", 5); 102], at(160));
        let counts = vec!["a x: 49901, 9 s", "a y: 1, 3 s"];
        assert_eq!(next(), [counts, vec!["a"; UNGRANTED_LINES_MAX]].concat());
        sender.stop(at(161));
        assert_eq!(next(), ["a x: 2, 5 s", "stopped"]);
    }

    #[tokio::test]
    async fn counts_of_one_namespace_are_bounded() {
        let (lines, received) = sync_channel(HISTORY_LINES_MAX);
        let metrics = Metrics::new();
        let mut sender = HistorySender::new(lines, "p".into(), metrics.clone());
        let logged = UNGRANTED_LINES_MAX + OMITTED_GROUPS_MAX;
        let distinct = (0..logged + 7).map(|it| ungranted("a", &format!("l{it}"), 5));
        sender.send_entries(distinct.collect(), at(100));
        sender.send_entries(Vec::new(), at(160));
        assert_eq!(received.try_iter().count(), logged);
        let scraped = metrics.scrape().await;
        assert!(scraped.contains("sluice_history_lines_dropped_total 7\n"));
    }
}
