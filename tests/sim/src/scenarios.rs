//! Runs the pod, limit and lock scenarios from `tests/data/golden` in the simulation, several times
//! with different latencies.
//!
//! After each step, the cluster must reach the state in the transcript. Every change is also
//! checked against the invariants.

use std::collections::BTreeSet;
use std::path::Path;

use sluice::api::names;
use sluice::ledger::testing::scenario::{change, lock_spec, spec};
use sluice::ledger::{LimitKey, LimitKind, Uid};
use sluice_checker::{Held, Outcome, Scenario};

use crate::bugs::Bug;
use crate::check::Violation;
use crate::directed::{TIMES, fail, wait};
use crate::server::Pod;
use crate::simulation::Simulation;
use crate::simulation::plan::Plan;

/// The scenario directory.
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/golden");
/// The namespace of the scenarios. Nothing else is in it.
const NAMESPACE: &str = "story";
/// How long the cluster may take to reach the state after a step, in seconds.
const TIMEOUT_SECONDS: u64 = 60;
/// Keywords that the simulation does not support, with the reason. Scenarios that use them run only in the core and on a
/// control plane.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("claim", "claim-holding processes act autonomously"),
    ("job", "there is no Job controller"),
    (
        "refuse",
        "a kubelet's rejection is decided before it observes the pod",
    ),
    ("confirmed", "a pod with our finalizer does not vanish"),
    ("decay", "the refill depends on latencies"),
    ("deny-next-patch", "policies deny by object"),
    ("lose-next-response", "responses are lost at random"),
];

/// Reads a scenario file, if the simulation supports it.
pub fn named(file: &str) -> Option<Scenario> {
    let text = std::fs::read_to_string(Path::new(FOLDER).join(file)).ok()?;
    let scenario = Scenario::read(file, &text);
    let commands = scenario.steps.iter().flat_map(|step| &step.commands);
    let mut words = commands.flatten().filter_map(|word| word.split('=').next());
    let is_unknown = words.any(|word| UNSUPPORTED.iter().any(|it| it.0 == word));
    (!is_unknown).then_some(scenario)
}

/// Returns all scenarios that the simulation supports.
pub fn all() -> Vec<Scenario> {
    let files = std::fs::read_dir(FOLDER).into_iter().flatten().flatten();
    let names = files.map(|file| file.file_name().to_string_lossy().into_owned());
    let mut scenarios: Vec<_> = names.filter_map(|name| named(&name)).collect();
    scenarios.sort_by(|one, other| one.name.cmp(&other.name));
    scenarios
}

/// Runs a scenario with an optional bug.
pub fn run(scenario: &Scenario, bug: Option<&'static Bug>) -> Result<(), Violation> {
    for time in 0..TIMES {
        let plan = Plan {
            bug,
            ..Plan::quiet(time)
        };
        play(&mut Simulation::new(plan), scenario)?;
    }
    Ok(())
}

fn play(sim: &mut Simulation, scenario: &Scenario) -> Result<(), Violation> {
    // Scenarios contain writes that a guard would deny.
    sim.server.setup.guards = false;
    sim.server
        .set_namespace(&NAMESPACE.into(), Default::default());
    let mut ended = BTreeSet::new();
    pass(sim, 5, &ended)?;
    for (number, step) in scenario.steps.iter().enumerate() {
        for command in &step.commands {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            let seconds = execute(sim, &words, &mut ended);
            pass(sim, seconds, &ended)?;
        }
        let expected = step.outcome.without_tokens();
        let mut seconds = 0;
        while snapshot(sim) != expected {
            if seconds == TIMEOUT_SECONDS {
                let now = snapshot(sim);
                let step = format!("{}, step {}", scenario.name, number + 1);
                return fail(format!("{step}: found {now:?}, expected {expected:?}"));
            }
            pass(sim, 1, &ended)?;
            seconds += 1;
        }
    }
    Ok(())
}

/// Advances time. Pods keep running unless they are in `ended`.
fn pass(sim: &mut Simulation, seconds: u64, ended: &BTreeSet<Uid>) -> Result<(), Violation> {
    for _ in 0..seconds {
        sim.nodes.run_until_ended(ended);
        wait(sim, 1)?;
    }
    Ok(())
}

/// Executes a scenario command. Returns how many seconds must pass afterwards.
fn execute(sim: &mut Simulation, words: &[&str], ended: &mut BTreeSet<Uid>) -> u64 {
    let server = &mut sim.server;
    match words {
        ["advance", seconds] => return number(seconds),
        ["crash"] => {
            sim.crash(0, 0);
            return 0;
        }
        ["queue", _] => {}
        ["limit", name, slots, options @ ..] => {
            server.create_limit(&limit(name), spec(slots, options));
        }
        ["lock", name, options @ ..] => {
            let lock = LimitKey::new(LimitKind::Lock, NAMESPACE.into(), (*name).into());
            server.create_limit(&lock, lock_spec(options));
        }
        ["delete-limit", name] => {
            server.delete_limit(&limit(name));
        }
        [
            verb @ ("resize" | "mode" | "family" | "names" | "pause-name" | "resume-name"
            | "pause-worker" | "resume-worker"),
            name,
            to,
        ] => {
            server.edit_spec(&limit(name), |spec| change(spec, verb, to));
        }
        ["report", name, slots] => server.report(&limit(name), slots.parse().ok()),
        ["quarantine", name] => server.set_quarantine(&limit(name), true),
        ["end-quarantine", name] => server.set_quarantine(&limit(name), false),
        ["release", name, holder] => {
            let uid = uid(sim, holder);
            sim.server.touch_limit(&limit(name), [uid]);
        }
        ["pod", name, slots, options @ ..] => {
            server.create_pod(pod(name, slots, options), false);
        }
        [verb, name, rest @ ..] => change_pod(sim, verb, name, rest, ended),
        _ => crate::bug(&format!("no command {words:?}")),
    }
    1
}

fn change_pod(
    sim: &mut Simulation,
    verb: &str,
    name: &str,
    rest: &[&str],
    ended: &mut BTreeSet<Uid>,
) {
    let uid = uid(sim, name);
    let edit: &dyn Fn(&mut Pod) = match (verb, rest) {
        ("edit", [slots]) => &|pod| pod.annotate(names::SLOTS, slots),
        ("free-of-other-gates", _) => &|pod| pod.gates.retain(|gate| gate == names::GATE),
        ("strip-gate", _) => &|pod| pod.gates.clear(),
        ("unlabel", _) => &|pod| drop(pod.labels.remove(names::MANAGED)),
        // The simulated scheduler binds a pod as soon as it can.
        ("bind", _) => return,
        ("end", _) => {
            ended.insert(uid);
            return;
        }
        ("stop", [seconds]) => &|pod| {
            (pod.deleting, pod.grace_seconds) = (true, Some(number(seconds)));
        },
        ("end-by-gc", _) => return sim.server.edit_pod_as_node(&uid, Pod::end_by_gc),
        ("delete", _) => return sim.server.force_delete_pod(&uid),
        _ => crate::bug(&format!("no command {verb}")),
    };
    sim.server.edit_pod_as_user(&uid, edit);
}

fn uid(sim: &Simulation, name: &str) -> Uid {
    let mut pods = sim.server.pods().map(|seen| &seen.pod);
    match pods.find(|pod| pod.name == name.into()) {
        Some(pod) => pod.uid.clone(),
        None => crate::bug(&format!("there is no pod {name}")),
    }
}

fn number(text: &str) -> u64 {
    let number = text.parse();
    number.unwrap_or_else(|_| crate::bug(&format!("invalid number {text}")))
}

fn limit(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, NAMESPACE.into(), name.into())
}

fn pod(name: &str, slots: &str, options: &[&str]) -> Pod {
    let mut pod = Pod::new(NAMESPACE.into(), name.into());
    pod.annotate(names::SLOTS, slots);
    for option in options {
        match option.split_once('=').unwrap_or((option, "")) {
            ("lock", lock) => pod.annotate(names::LOCKS, lock),
            ("lock-shared", lock) => pod.annotate(names::LOCKS, &format!("{lock}:shared")),
            ("ignore-missing", _) => pod.annotate(names::IF_MISSING, "Ignore"),
            ("only-latest", name) => pod.annotate(names::ONLY_LATEST, name),
            ("timeout", seconds) => {
                pod.annotate(names::TIMEOUT, &format!("{seconds}s"));
                pod.annotate(names::ON_TIMEOUT, "Fail");
            }
            ("namespace", namespace) => {
                pod.namespace = namespace.into();
                pod.annotate(names::SLOTS, &format!("{NAMESPACE}/{slots}"));
            }
            ("priority", priority) => pod.priority = priority.parse().unwrap_or_default(),
            ("other-gate", _) => pod.gates.push("example.com/other".to_owned()),
            (label @ ("worker" | "team"), value) => {
                pod.labels.insert(label.to_owned(), value.to_owned());
            }
            _ => crate::bug(&format!("no option {option}")),
        }
    }
    pod
}

/// Returns the current state, without the scenario's token numbers.
fn snapshot(sim: &Simulation) -> Outcome {
    let mut now = Outcome::default();
    let limits = sim.server.limits();
    for limit in limits.filter(|limit| limit.key.namespace == NAMESPACE.into()) {
        let name = limit.key.name.to_string();
        let mut held = Held::default();
        if let Some(status) = limit.status.read() {
            held.in_use = status.in_use;
            for lease in status.entries() {
                held.holders.insert(lease.name.to_string(), 0);
            }
        }
        now.limits.insert(name, held);
    }
    let pods = sim.server.pods().map(|seen| &seen.pod);
    let open = pods.filter(|pod| !pod.is_gated());
    now.open.extend(open.map(|pod| pod.name.to_string()));
    now
}
