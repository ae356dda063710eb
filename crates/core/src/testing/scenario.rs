//! Golden-file tests for the scenarios in `tests/data/golden`: readable scripts, each with its
//! expected transcript.
//!
//! A block consists of commands, a `----` line, and the resulting writes and events. After an
//! intentional change in behaviour, regenerate the transcripts with `SLUICE_BLESS=1 cargo test
//! --lib testing::scenario` and review the diff.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use super::super::*;
use super::harness::Harness;
use super::helpers::{SUSPENDED, add_mention, create, edit, edited, operator_release, terminate};
use super::server::limit;
use super::{claim, limit_spec, lock, pod, set_names, set_paused, set_worker_paused};

mod transcript;

/// A harness that runs scenario commands and records a transcript.
struct ScenarioRunner {
    harness: Harness,
    events_written: usize,
    /// Tokens numbered in order of appearance, so that transcripts do not depend on a clock.
    tokens: BTreeMap<Token, usize>,
}

impl ScenarioRunner {
    fn new() -> Self {
        Self {
            harness: Harness::new(1, 0, 1),
            events_written: 0,
            tokens: BTreeMap::new(),
        }
    }

    /// Runs one command, drains all messages, and appends the transcript to `out`.
    fn run_line(&mut self, line: &str, out: &mut String) {
        let mut words = line.split_whitespace();
        let Some(verb) = words.next() else { return };
        let words: Vec<&str> = words.collect();
        self.command(verb, &words);
        let from = self.harness.server.log.len();
        match verb {
            "advance" => self.harness.settle_seconds(words[0].parse().unwrap()),
            _ => self.harness.drain(),
        }
        self.write_transcript(from, out);
        if verb == "queue" {
            let waiters = self.harness.controllers[0].ledger.waiters(&limit(words[0]));
            let names: Vec<&str> = waiters.iter().map(|it| it.name.as_str()).collect();
            writeln!(out, "  queue of {}: {}", words[0], names.join(", ")).unwrap();
        }
    }

    fn command(&mut self, verb: &str, words: &[&str]) {
        match verb {
            "limit" => {
                let spec = spec(words[1], &words[2..]);
                self.harness.server.create_limit(limit(words[0]), spec);
            }
            "lock" => {
                let spec = lock_spec(&words[1..]);
                self.harness.server.create_limit(lock(words[0]), spec);
            }
            "delete-limit" => {
                self.harness.server.delete_limit(&limit(words[0]));
            }
            "resize" | "mode" | "family" | "names" | "pause-name" | "resume-name"
            | "pause-worker" | "resume-worker" => {
                edit(&mut self.harness, words[0], |spec| {
                    change(spec, verb, words[1])
                });
            }
            "release" => operator_release(&mut self.harness, words[0], &uid(words[1])),
            "report" => {
                let slots = words[1].parse().ok();
                self.harness.server.report(&limit(words[0]), slots);
            }
            "quarantine" => self.harness.server.set_quarantine(&limit(words[0]), true),
            "end-quarantine" => self.harness.server.set_quarantine(&limit(words[0]), false),
            "pod" | "job" => self.pod(words, verb == "job"),
            "pods-end" => self.harness.server.terminate_orphaned_pods(&uid(words[0])),
            "claim" => self.claim(words),
            "renew" => self.harness.server.renew_claim(&uid(words[0]), 1),
            "release-claim" => self.harness.server.release_claim(&uid(words[0])),
            "crash" => self.harness.crash(0),
            "lose-next-response" => self.harness.lose_next = true,
            "deny-next-patch" => self.harness.deny_next = true,
            "advance" | "nothing" | "queue" => {}
            _ => self.change_pod(verb, words),
        }
    }

    fn pod(&mut self, words: &[&str], is_job: bool) {
        let slots = if words[1] == "-" { "" } else { words[1] };
        let mut view = pod(words[0], slots);
        view.job = is_job.then_some(SUSPENDED);
        for option in &words[2..] {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let Ok(wants) = &mut view.parsed else {
                panic!()
            };
            match key {
                "lock" => add_mention(wants, lock(value), Amount::Exclusive),
                "lock-shared" => add_mention(wants, lock(value), Amount::Shared),
                "rate" => {
                    let (name, slots) = value.split_once('*').unwrap_or((value, "1"));
                    add_mention(wants, limit(name), Amount::Rate(slots.parse().unwrap()));
                    Arc::make_mut(&mut view.text).rates = Some(value.into());
                }
                "priority" => view.priority = value.parse().unwrap(),
                "namespace" => view.namespace = value.into(),
                "worker" | "team" => {
                    Arc::make_mut(&mut view.labels).insert(key.into(), value.into());
                }
                "ignore-missing" => wants.ignore_missing = true,
                "only-latest" => wants.only_latest = Some(value.into()),
                "timeout" => {
                    wants.timeout = Some(seconds(value));
                    wants.fail_on_timeout = true;
                }
                "other-gate" => view.gates.others = true,
                other => panic!("unknown option {other}"),
            }
        }
        create(&mut self.harness, view);
    }

    fn claim(&mut self, words: &[&str]) {
        let mut view = claim(words[0], words[1]);
        for option in &words[2..] {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let (Ok(wants), Some(claim)) = (&mut view.parsed, &mut view.claim) else {
                panic!()
            };
            match key {
                "lease" => claim.lease = Some(seconds(value)),
                "hold" => claim.hold_max = Some(seconds(value)),
                "timeout" => wants.timeout = Some(seconds(value)),
                "or-deny" => wants.deny_missing = true,
                "program" => claim.reuse = Some(Reuse::new(value.into(), ReusePurpose::Hold)),
                other => panic!("unknown option {other}"),
            }
        }
        create(&mut self.harness, view);
    }

    fn change_pod(&mut self, verb: &str, words: &[&str]) {
        let Some(mut view) = self.harness.server.pods.get(&uid(words[0])).cloned() else {
            panic!("unknown pod {}", words[0])
        };
        match verb {
            "bind" => {
                view.node = Some("node-1".into());
                view.progress.containers = Containers::SomeNotTerminated;
            }
            "end" => {
                terminate(&mut self.harness, &view.uid);
                return;
            }
            "stop" => {
                let grace_seconds = words[1].parse().unwrap();
                return self.harness.server.stop_pod(&view.uid, grace_seconds);
            }
            "refuse" => {
                view.node = Some("node-1".into());
                view.progress.phase = PodPhase::Terminal;
                view.progress.containers = Containers::Refused;
            }
            "end-by-gc" => {
                view.progress.phase = PodPhase::Terminal;
                view.progress.by_pod_gc = true;
            }
            "edit" => view = edited(view, words[1]),
            "free-of-other-gates" => view.gates.others = false,
            "strip-gate" => view.gates.ours = None,
            "suspend" => view.job = Some(SUSPENDED),
            "unlabel" => view.managed = false,
            "delete" => {
                self.harness.server.delete_pod(&view.uid);
                return;
            }
            other => panic!("unknown command {other}"),
        }
        self.harness.server.put_pod(view);
    }
}

fn seconds(text: &str) -> Span {
    Span::seconds(text.parse().unwrap())
}

/// Parses the arguments of a scenario's `limit` command.
pub fn spec(slots: &str, options: &[&str]) -> LimitSpec {
    let mut spec = limit_spec(slots.parse().unwrap());
    for option in options {
        match option.split_once('=').unwrap_or((option, "")) {
            ("strict", _) => spec.order = Order::Strict,
            ("reserve", after) => {
                let reserve_after = seconds(after);
                spec.order = Order::Backfill { reserve_after };
            }
            ("decay", rate) => {
                let (slots, period) = rate.split_once('/').unwrap();
                spec.decay = Some(Decay {
                    slots: slots.parse().unwrap(),
                    period: seconds(period),
                });
            }
            ("max", slots) => {
                spec.namespace_max = Some(slots.parse().unwrap());
                spec.admits = Admits::All;
            }
            (field @ ("weight" | "max-of"), entry) => {
                let (namespace, value) = entry.split_once(':').unwrap();
                let share = spec.namespace_shares.entry(namespace.into()).or_default();
                match field {
                    "weight" => share.weight = value.parse().ok(),
                    _ => share.max = value.parse().ok(),
                }
            }
            ("fair", _) => {
                spec.sharing = Sharing::Fair;
                spec.admits = Admits::All;
            }
            ("lease", lasts) => spec.lease = Some(seconds(lasts)),
            ("confirmed", _) => spec.release = ReleasePolicy::Confirmed,
            ("lock-delay", lasts) => spec.lock_delay = seconds(lasts),
            ("names", names) => set_names(&mut spec, names),
            ("disabled", _) => spec.mode = Mode::Disabled,
            ("family", label) => {
                spec.family = Some(FamilySpec {
                    label: label.into(),
                    overrides: [("big".into(), 5)].into(),
                    paused: Default::default(),
                    workers_max: 2,
                    idle: Span::seconds(10),
                });
            }
            (other, _) => panic!("unknown option {other}"),
        }
    }
    spec
}

/// Parses the arguments of a scenario's `lock` command.
pub fn lock_spec(options: &[&str]) -> LimitSpec {
    let idle = match options {
        [] => None,
        [option] if option.starts_with("idle=") => option.strip_prefix("idle="),
        _ => panic!("unknown lock options {options:?}"),
    };
    LimitSpec {
        idle: idle.map(seconds),
        ..limit_spec(LOCK_SLOTS)
    }
}

/// Applies a scenario's `resize`, `mode`, `family`, `names`, `pause-` or `resume-` command to a
/// spec.
pub fn change(spec: &mut LimitSpec, verb: &str, to: &str) {
    match (verb, to) {
        ("resize", slots) => spec.capacity = slots.parse().unwrap(),
        ("mode", "Active") => spec.mode = Mode::Active,
        ("mode", "Paused") => spec.mode = Mode::Paused,
        ("mode", "Disabled") => spec.mode = Mode::Disabled,
        ("mode", other) => panic!("unknown mode {other}"),
        ("names", names) => set_names(spec, names),
        ("pause-name", key) => set_paused(spec, key, Some("maintenance")),
        ("resume-name", key) => set_paused(spec, key, None),
        ("pause-worker", worker) => set_worker_paused(spec, worker, Some("maintenance")),
        ("resume-worker", worker) => set_worker_paused(spec, worker, None),
        (_, "none") => spec.family = None,
        (_, label) => {
            if let Some(family) = &mut spec.family {
                family.label = label.into();
            }
        }
    }
}

fn uid(name: &str) -> Uid {
    format!("uid-{name}").into()
}

/// Runs a script and returns it with the actual transcript.
fn run_script(script: &str) -> String {
    let mut runner = ScenarioRunner::new();
    let mut out = String::new();
    let mut in_transcript = false;
    let mut block = String::new();
    for line in script.lines() {
        if line == "----" {
            writeln!(out, "----\n{block}").unwrap();
            block.clear();
            in_transcript = true;
        } else if in_transcript {
            in_transcript = !line.is_empty();
        } else {
            writeln!(out, "{line}").unwrap();
            if !line.starts_with('#') {
                runner.run_line(line, &mut block);
            }
        }
    }
    out
}

#[test]
fn scenarios_match_their_golden_transcripts() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/golden");
    let bless = std::env::var_os("SLUICE_BLESS").is_some();
    let mut failures = Vec::new();
    let mut count = 0;
    let mut files: Vec<PathBuf> = std::fs::read_dir(&folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    for path in files {
        count += 1;
        let script = std::fs::read_to_string(&path).unwrap();
        let actual = run_script(&script);
        if bless {
            std::fs::write(&path, &actual).unwrap();
        } else if actual != script {
            let first = actual
                .lines()
                .zip(script.lines())
                .find(|(actual, expected)| actual != expected);
            failures.push(format!(
                "{}: first difference (actual, expected): {first:#?}",
                path.display()
            ));
        }
    }
    assert!(
        failures.is_empty(),
        "transcripts differ; set SLUICE_BLESS=1 to regenerate them:\n{}",
        failures.join("\n")
    );
    assert!(
        count >= 15,
        "only {count} scenarios found in {}",
        folder.display()
    );
}
