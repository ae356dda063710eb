//! Compares every command that takes a key with the truth.
//!
//! A test reads the list of commands from docs/cli.md, which is generated from the parser, and
//! fails until a new one is added to [`WITH_KEY`] or [`WITHOUT_KEY`].

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::Differences;
use super::shapes::{Kind, LOST_POD, MISSING_LIMIT, STATES, Shape, State};
use crate::support::{Fixture, Output, SLUICE, read_repository_file, run_to_exit, words};

type Comparison = fn(&Cli<'_>, Shape);

/// The commands that take a key, in the order in which they run. Those that change nothing come
/// first.
const WITH_KEY: [(&str, Comparison); 18] = [
    ("get", get),
    ("holders", holders),
    ("queue", queue),
    ("why", why),
    ("history", history),
    ("release", release),
    ("create", create),
    ("report", report),
    ("run", run),
    ("lock", lock),
    ("acquire", acquire),
    ("hold", hold),
    ("rate-limit", rate_limit),
    ("set slots", set_slots),
    ("pause", pause),
    ("set names", set_names),
    ("quarantine", quarantine),
    ("resume", resume),
];

const WITHOUT_KEY: [&str; 10] = [
    "limits",
    "check",
    "top",
    "ui",
    "switch-off",
    "ungate-all",
    "controller",
    "crds",
    "completion",
    "version",
];

#[test]
fn every_command_that_takes_a_key_is_compared() {
    let manual = read_repository_file("docs/cli.md");
    let sections: Vec<&str> = manual.split("\n## sluice ").skip(1).collect();
    assert!(
        sections.len() >= WITH_KEY.len(),
        "docs/cli.md has a new format"
    );

    for section in sections {
        let mut lines = section.lines();
        let name = lines.next().unwrap();
        let usage = lines.find(|it| it.starts_with("`sluice ")).unwrap();
        let is_compared = WITH_KEY.iter().any(|(command, _)| *command == name);
        let is_exempt = WITHOUT_KEY.contains(&name) && !usage.contains("KEY");
        assert!(
            is_compared || is_exempt,
            "add `sluice {name}` to WITH_KEY, or to WITHOUT_KEY"
        );
    }
}

/// Runs commands from any thread, and records their differences from the truth.
struct Cli<'a> {
    kubeconfig: PathBuf,
    namespace: &'a str,
    controller_log: PathBuf,
    found: &'a Differences,
}

/// The result of a command.
struct Checked<'a> {
    line: String,
    code: Option<i32>,
    stdout: String,
    /// Standard output, followed by standard error.
    text: String,
    found: &'a Differences,
}

impl Cli<'_> {
    fn run(&self, line: &str) -> Checked<'_> {
        self.run_in(&["-n", self.namespace], line)
    }

    fn run_in(&self, scope: &[&str], line: &str) -> Checked<'_> {
        let (options, program) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
        let mut command = Command::new(&*SLUICE);
        command
            .args(words(options))
            .args(scope)
            .args(words(program))
            .env("KUBECONFIG", &self.kubeconfig)
            .stdin(Stdio::null());
        let Output {
            code,
            stdout,
            stderr,
        } = run_to_exit(&mut command);
        Checked {
            line: line.to_owned(),
            code,
            text: format!("{stdout}{stderr}"),
            stdout,
            found: self.found,
        }
    }
}

impl Checked<'_> {
    fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_default()
    }

    fn contains(&self, part: &str) {
        self.mentions(part, true);
    }

    fn mentions(&self, part: &str, is_expected: bool) {
        self.found
            .mentions(&self.line, &self.text, part, is_expected);
    }

    fn exits_with(&self, codes: &[i32]) {
        if !self.code.is_some_and(|it| codes.contains(&it)) {
            let Self {
                line, code, text, ..
            } = self;
            self.found.add(format!(
                "{line}: exit code {code:?}, expected {codes:?}: {text}"
            ));
        }
    }

    /// Requires that the JSON items have exactly these names, in any order.
    fn lists(&self, expected: &[String]) {
        self.exits_with(&[0]);
        let list = self.json();
        let items = list["items"].as_array().into_iter().flatten();
        let mut names: Vec<String> = items
            .map(|it| it["name"].as_str().unwrap().to_owned())
            .collect();
        names.sort();
        self.found.equal(&self.line, &names, &expected.to_vec());
    }

    /// Requires the time of the mode and the command that resumes, unless the shape is active.
    fn explains_mode(&self, shape: Shape, namespace: &str) {
        let is_inactive = shape.mode() != "Active";
        self.mentions("(since 20", is_inactive);
        self.mentions(&shape.resume_command(namespace), is_inactive);
    }
}

pub(super) fn compare(fixture: &Fixture, shapes: &[Shape], found: &Differences) {
    let cli = &Cli {
        kubeconfig: fixture.plane().kubeconfig(),
        namespace: fixture.namespace(),
        controller_log: fixture.controllers()[0].log().to_owned(),
        found,
    };
    limits(cli, shapes);
    check(cli, shapes);

    // Shapes in different states share no object.
    std::thread::scope(|scope| {
        for state in STATES {
            scope.spawn(move || {
                for (_, comparison) in WITH_KEY {
                    for shape in shapes.iter().filter(|it| it.state == state) {
                        comparison(cli, *shape);
                    }
                }
            });
        }
    });
}

fn compare_row(cli: &Cli<'_>, command: &str, row: &Value, shape: Shape) {
    let view = format!("{command} of {}", shape.key());
    let actual = ["inUse", "waiting"].map(|it| row[it].as_u64());
    cli.found.equal(
        &view,
        &actual,
        &[Some(shape.in_use()), Some(shape.waiting())],
    );
    cli.found
        .equal(&view, &row["mode"].as_str(), &Some(shape.mode()));
}

fn limits(cli: &Cli<'_>, shapes: &[Shape]) {
    let list = cli.run("limits -o json").json();
    for shape in shapes {
        let mut rows = list["items"].as_array().unwrap().iter();
        let row = rows.find(|it| it["name"] == shape.object_name());
        compare_row(cli, "limits", row.unwrap_or(&Value::Null), *shape);
    }
}

fn check(cli: &Cli<'_>, shapes: &[Shape]) {
    let output = cli.run_in(&[], "check");
    output.contains(&format!(
        "pod {0}/{LOST_POD} cannot start: limit {0}/{MISSING_LIMIT} does not exist",
        cli.namespace
    ));

    // Five of the six pauses are described.
    let paused = shapes
        .iter()
        .filter(|it| it.state == State::Paused && it.kind != Kind::Worker);
    let described = paused.filter(|it| output.text.contains(&it.resume_command(cli.namespace)));
    cli.found.equal("pauses in check", &described.count(), &5);
    let is_rest = |line: &str| {
        line.split_whitespace()
            .take(5)
            .eq(["warning", "paused", "and", "1", "more:"])
    };
    cli.found.equal(
        "other pauses in check",
        &output.text.lines().any(is_rest),
        &true,
    );
}

fn get(cli: &Cli<'_>, shape: Shape) {
    let row = cli.run(&format!("get {} -o json", shape.key())).json();
    compare_row(cli, "get", &row, shape);
    if shape.mode() != "Active" {
        cli.run(&format!("get {}", shape.key()))
            .explains_mode(shape, cli.namespace);
    }
}

fn holders(cli: &Cli<'_>, shape: Shape) {
    cli.run(&format!("holders {} -o json", shape.key()))
        .lists(&shape.holders());
}

fn queue(cli: &Cli<'_>, shape: Shape) {
    let output = cli.run(&format!("queue {} -o json", shape.key()));
    output.lists(&shape.waiters());
    if shape.state == State::Paused {
        output.explains_mode(shape, cli.namespace);
    }
}

fn why(cli: &Cli<'_>, shape: Shape) {
    let output = match shape.kind {
        Kind::Lock => cli.run(&format!("why {}", shape.key())),
        _ => cli.run(&format!("why climit/{}", shape.key())),
    };
    let heading = match (shape.state, shape.kind) {
        (State::Paused | State::Disabled, _) => shape.mode(),
        (State::Drained, Kind::Family | Kind::Rate) => "Drained",
        (State::Drained, _) => "AboveCapacity",
        (State::Active, Kind::Family) => "Family",
        (State::Active, Kind::Lock) => "Held",
        (State::Active, _) => "Full",
    };
    let holders = shape.holders();
    output.contains(&format!(
        ": {heading}\n{} holders, {} waiting\n",
        holders.len(),
        shape.waiting()
    ));
    for holder in holders {
        output.contains(&holder);
    }
    output.explains_mode(shape, cli.namespace);

    if shape.state == State::Paused && shape.kind != Kind::Shared {
        cli.run(&format!("why {}", shape.pod("w")))
            .explains_mode(shape, cli.namespace);
    }
}

fn history(cli: &Cli<'_>, shape: Shape) {
    let log = cli.controller_log.display();
    let output = cli.run(&format!("history {} '{log}' -o json", shape.key()));
    // A rate limit has no holders, and the history of its grants is not a view of the present.
    if shape.kind != Kind::Rate {
        output.lists(&shape.holders());
    }
}

/// Without `--force`, the command finds the holder and releases nothing.
fn release(cli: &Cli<'_>, shape: Shape) {
    let holder = shape.pod("a");
    let output = cli.run(&format!(
        "release {} --holder {holder} --reason test",
        shape.key()
    ));
    let is_holder = shape.holders().contains(&holder);
    output.mentions("add --force", is_holder);
    output.mentions("is not a holder", !is_holder);
    output.mentions("from the NAME column", !is_holder);
}

fn create(cli: &Cli<'_>, shape: Shape) {
    let size = if shape.kind == Kind::Lock {
        ""
    } else {
        "--slots 9"
    };
    let output = cli.run(&format!("create {} {size}", shape.key()));
    output.contains(match shape.kind {
        Kind::Worker => "is a per-worker limit",
        _ => "already exists",
    });
}

fn report(cli: &Cli<'_>, shape: Shape) {
    let output = cli.run(&format!("report {} -- true", shape.key()));
    match shape.kind {
        Kind::Plain | Kind::Shared | Kind::Worker => output.contains("0 used outside Sluice"),
        Kind::Family | Kind::Named | Kind::Rate | Kind::Lock => output.exits_with(&[2]),
    }
}

/// Tries to acquire once, which succeeds only on a disabled limit or lock.
fn try_once(cli: &Cli<'_>, shape: Shape, command: &str, program: &str) {
    let worker = if shape.kind == Kind::Family {
        "--worker one"
    } else {
        ""
    };
    let output = cli.run(&format!("{command} {worker} --timeout 0 {program}"));
    output.exits_with(match shape.state {
        State::Disabled => &[0],
        State::Active | State::Paused | State::Drained => &[124],
    });
}

/// Returns the option that requests a shape.
fn request(shape: Shape) -> String {
    match shape.kind {
        Kind::Lock => format!("--lock {}", shape.name()),
        _ => format!("--slots {}", shape.key()),
    }
}

fn run(cli: &Cli<'_>, shape: Shape) {
    try_once(cli, shape, &format!("run {}", request(shape)), "-- true");
}

fn lock(cli: &Cli<'_>, shape: Shape) {
    if shape.kind == Kind::Lock {
        try_once(cli, shape, &format!("lock {}", shape.name()), "-- true");
    }
}

fn acquire(cli: &Cli<'_>, shape: Shape) {
    // A successful command would leave a process behind until the test binary exits.
    if shape.state != State::Disabled {
        let command = format!("acquire --parent {} {}", std::process::id(), request(shape));
        try_once(cli, shape, &command, "");
    }
}

fn hold(cli: &Cli<'_>, shape: Shape) {
    try_once(cli, shape, &format!("hold {} --for 1m", shape.key()), "");
}

fn rate_limit(cli: &Cli<'_>, shape: Shape) {
    if shape.kind == Kind::Rate {
        try_once(cli, shape, &format!("rate-limit {}", shape.key()), "");
    }
}

/// Sets the limit to one slot, which is below its usage. A worker's override comes before its
/// family, where worker `two` fits.
fn set_slots(cli: &Cli<'_>, shape: Shape) {
    let output = cli.run(&format!("set slots {} 1", shape.key()));
    if shape.kind == Kind::Lock {
        return output.exits_with(&[2]);
    }
    output.contains("now has 1 slot");
    output.mentions("usage is 3", shape.held() == 3);
    output.mentions("is Disabled", shape.state == State::Disabled);
    output.explains_mode(shape, cli.namespace);

    if shape.kind == Kind::Family && shape.state != State::Disabled {
        let output = cli.run(&format!("set slots {} 0", shape.key()));
        output.contains(&format!("usage is 1 in {}:two,", shape.name()));
    }
}

fn pause(cli: &Cli<'_>, shape: Shape) {
    let output = cli.run(&format!("pause {}", shape.key()));
    match (shape.kind, shape.state) {
        (Kind::Worker, State::Disabled) => output.contains("the family is Disabled"),
        (Kind::Worker, _) => output.contains(&format!("({} held)", shape.held())),
        (_, State::Paused) => output.contains("is already paused"),
        // A limit that is no longer disabled starts to count its running pods.
        (_, State::Disabled) => output.contains("is paused"),
        _ => output.contains(&format!("({} held)", shape.held())),
    }
}

fn set_names(cli: &Cli<'_>, shape: Shape) {
    if shape.state == State::Disabled {
        return;
    }
    let output = cli.run(&format!("set names {} x,y", shape.key()));
    match shape.kind {
        Kind::Plain | Kind::Shared | Kind::Family => {
            output.contains(&format!(
                "has {} holders without a name",
                shape.holders().len()
            ));
        }
        Kind::Named => output.contains("stay in use until their holders finish: z"),
        Kind::Worker => output.contains("has the names of its family"),
        Kind::Rate | Kind::Lock => output.exits_with(&[2]),
    }
}

fn quarantine(cli: &Cli<'_>, shape: Shape) {
    cli.run(&format!("quarantine {}", shape.key()))
        .contains("1 object quarantined");
}

fn resume(cli: &Cli<'_>, shape: Shape) {
    let output = cli.run(&format!("resume {}", shape.key()));
    match shape.kind {
        Kind::Worker => output.contains(&shape.resume_command(cli.namespace)),
        _ => {
            output.contains("is active (was Paused)");
            output.contains("is also quarantined");
        }
    }
}
