//! Runs the pod, limit and lock scenarios from `tests/scenarios` in the simulation, several times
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
use crate::directed::{TIMES, wait, wrong};
use crate::server::Pod;
use crate::world::World;
use crate::world::plan::Plan;

/// Where the stories are.
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios");
/// The namespace of the stories. Nothing else is in it.
const PLACE: &str = "story";
/// How long the cluster may take to reach the state after a step, in seconds.
const PATIENCE_SECONDS: u64 = 60;
/// Words that the simulation does not support, with the reason. Stories that use them run only in the core and on a control
/// plane.
const NOT_HERE: [(&str, &str); 7] = [
    (
        "claim",
        "processes that hold claims live lives of their own",
    ),
    ("job", "there is no Job controller"),
    (
        "refuse",
        "a kubelet decides that before it hears of the pod",
    ),
    ("confirmed", "a pod with our finalizer does not vanish"),
    ("decay", "how much has come back depends on latencies"),
    ("deny-next-patch", "policies deny by object"),
    ("lose-next-answer", "answers get lost by chance"),
];

/// Reads the story of a file, if the simulation can play it.
pub fn named(file: &str) -> Option<Scenario> {
    let text = std::fs::read_to_string(Path::new(FOLDER).join(file)).ok()?;
    let scenario = Scenario::read(file, &text);
    let commands = scenario.steps.iter().flat_map(|step| &step.commands);
    let mut words = commands.flatten().filter_map(|word| word.split('=').next());
    let is_unknown = words.any(|word| NOT_HERE.iter().any(|it| it.0 == word));
    (!is_unknown).then_some(scenario)
}

/// All stories that the simulation can play.
pub fn all() -> Vec<Scenario> {
    let files = std::fs::read_dir(FOLDER).into_iter().flatten().flatten();
    let names = files.map(|file| file.file_name().to_string_lossy().into_owned());
    let mut stories: Vec<_> = names.filter_map(|name| named(&name)).collect();
    stories.sort_by(|one, other| one.name.cmp(&other.name));
    stories
}

/// Plays a story, with a bug or without.
pub fn run(scenario: &Scenario, bug: Option<&'static Bug>) -> Result<(), Violation> {
    for time in 0..TIMES {
        let plan = Plan {
            bug,
            ..Plan::quiet(time)
        };
        play(&mut World::new(plan), scenario)?;
    }
    Ok(())
}

fn play(world: &mut World, scenario: &Scenario) -> Result<(), Violation> {
    // In the stories people do things that a guard would refuse.
    world.server.setup.guards = false;
    world
        .server
        .set_namespace(&PLACE.into(), Default::default());
    let mut ended = BTreeSet::new();
    pass(world, 5, &ended)?;
    for (number, step) in scenario.steps.iter().enumerate() {
        for command in &step.commands {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            let seconds = carry_out(world, &words, &mut ended);
            pass(world, seconds, &ended)?;
        }
        let expected = step.outcome.without_tokens();
        let mut seconds = 0;
        while look(world) != expected {
            if seconds == PATIENCE_SECONDS {
                let now = look(world);
                let step = format!("{}, step {}", scenario.name, number + 1);
                return wrong(format!("{step}: it is {now:?} and was to be {expected:?}"));
            }
            pass(world, 1, &ended)?;
            seconds += 1;
        }
    }
    Ok(())
}

/// Lets time pass. Pods run until they are told to end.
fn pass(world: &mut World, seconds: u64, ended: &BTreeSet<Uid>) -> Result<(), Violation> {
    for _ in 0..seconds {
        world.nodes.run_until_told(ended);
        wait(world, 1)?;
    }
    Ok(())
}

/// Carries out a line of a story. Returns how many seconds have to pass afterwards.
fn carry_out(world: &mut World, words: &[&str], ended: &mut BTreeSet<Uid>) -> u64 {
    let server = &mut world.server;
    match words {
        ["advance", seconds] => return number(seconds),
        ["crash"] => {
            world.crash(0, 0);
            return 0;
        }
        ["queue", _] => {}
        ["limit", name, slots, options @ ..] => {
            server.create_limit(&limit(name), spec(slots, options));
        }
        ["lock", name, options @ ..] => {
            let lock = LimitKey::new(LimitKind::Lock, PLACE.into(), (*name).into());
            server.create_limit(&lock, lock_spec(options));
        }
        ["delete-limit", name] => {
            server.delete_limit(&limit(name));
        }
        [
            verb @ ("resize" | "mode" | "family" | "names" | "pause-name" | "resume-name"),
            name,
            to,
        ] => {
            server.edit_spec(&limit(name), |spec| change(spec, verb, to));
        }
        ["report", name, units] => server.report(&limit(name), units.parse().ok()),
        ["set-aside", name] => server.set_quarantine(&limit(name), true),
        ["end-quarantine", name] => server.set_quarantine(&limit(name), false),
        ["release", name, holder] => {
            let uid = uid(world, holder);
            world.server.touch_limit(&limit(name), [uid]);
        }
        ["pod", name, slots, options @ ..] => {
            server.create_pod(pod(name, slots, options), false);
        }
        [verb, name, rest @ ..] => change_pod(world, verb, name, rest, ended),
        _ => crate::bug(&format!("no command {words:?}")),
    }
    1
}

fn change_pod(world: &mut World, verb: &str, name: &str, rest: &[&str], ended: &mut BTreeSet<Uid>) {
    let uid = uid(world, name);
    let edit: &dyn Fn(&mut Pod) = match (verb, rest) {
        ("edit", [slots]) => &|pod| pod.note(names::SLOTS, slots),
        ("free-of-other-gates", _) => &|pod| pod.gates.retain(|gate| gate == names::GATE),
        ("strip-gate", _) => &|pod| pod.gates.clear(),
        ("unlabel", _) => &|pod| drop(pod.labels.remove(names::MANAGED)),
        // The simulated scheduler binds a pod as soon as it can.
        ("bind", _) => return,
        ("end", _) => {
            ended.insert(uid);
            return;
        }
        ("end-by-gc", _) => return world.server.node_writes(&uid, Pod::end_by_gc),
        ("delete", _) => return world.server.force_delete_pod(&uid),
        _ => crate::bug(&format!("no command {verb}")),
    };
    world.server.person_writes(&uid, edit);
}

fn uid(world: &World, name: &str) -> Uid {
    let mut pods = world.server.pods().map(|seen| &seen.pod);
    match pods.find(|pod| pod.name == name.into()) {
        Some(pod) => pod.uid.clone(),
        None => crate::bug(&format!("there is no pod {name}")),
    }
}

fn number(text: &str) -> u64 {
    let number = text.parse();
    number.unwrap_or_else(|_| crate::bug(&format!("{text} is no number")))
}

fn limit(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, PLACE.into(), name.into())
}

fn pod(name: &str, slots: &str, options: &[&str]) -> Pod {
    let mut pod = Pod::new(PLACE.into(), name.into());
    pod.note(names::SLOTS, slots);
    for option in options {
        match option.split_once('=').unwrap_or((option, "")) {
            ("lock", lock) => pod.note(names::LOCKS, lock),
            ("lock-shared", lock) => pod.note(names::LOCKS, &format!("{lock}:shared")),
            ("ignore-missing", _) => pod.note(names::IF_MISSING, "Ignore"),
            ("only-latest", name) => pod.note(names::ONLY_LATEST, name),
            ("timeout", seconds) => {
                pod.note(names::TIMEOUT, &format!("{seconds}s"));
                pod.note(names::ON_TIMEOUT, "Fail");
            }
            ("namespace", namespace) => {
                pod.namespace = namespace.into();
                pod.note(names::SLOTS, &format!("{PLACE}/{slots}"));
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

/// The present state, without the numbers that the story gives to tokens.
fn look(world: &World) -> Outcome {
    let mut now = Outcome::default();
    let limits = world.server.limits();
    for limit in limits.filter(|limit| limit.key.namespace == PLACE.into()) {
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
    let pods = world.server.pods().map(|seen| &seen.pod);
    let open = pods.filter(|pod| !pod.is_gated());
    now.open.extend(open.map(|pod| pod.name.to_string()));
    now
}
