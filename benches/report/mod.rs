//! The report at the end of all benchmarks: the figures, their goals, and the machine on which they were measured.
//!
//! A missed goal is reported, but is not an error, because figures depend on how busy the machine is.

use std::fmt;
use std::time::Duration;

/// The goal of a figure.
#[derive(Clone, Copy)]
pub(crate) enum Goal {
    AtLeast(f64),
    AtMost(f64),
    /// For information.
    None,
}

/// Figures, in the order in which they were added.
#[derive(Default)]
pub(crate) struct Report {
    lines: Vec<Line>,
}

struct Line {
    what: String,
    value: f64,
    unit: &'static str,
    goal: Goal,
}

impl Report {
    /// Adds a figure, and prints it immediately on stderr, because a benchmark takes minutes.
    pub(crate) fn add(
        &mut self,
        what: impl Into<String>,
        value: f64,
        unit: &'static str,
        goal: Goal,
    ) {
        let line = Line {
            what: what.into(),
            value,
            unit,
            goal,
        };
        eprintln!("{line}");
        self.lines.push(line);
    }

    /// Adds several figures about one subject. All their lines begin with `what`.
    pub(crate) fn about(&mut self, what: impl Into<String>) -> About<'_> {
        let what = what.into();
        About { report: self, what }
    }

    /// Prints all figures as a table, followed by a description of the machine.
    pub(crate) fn print(&self) {
        println!("\n{:72} {:>10} {:8} {:>9}", "", "measured", "", "goal");
        for line in &self.lines {
            println!("{line}");
        }
        println!("{}", machine());
    }
}

/// Figures about one subject.
pub(crate) struct About<'a> {
    report: &'a mut Report,
    what: String,
}

impl About<'_> {
    /// Adds a figure with a goal.
    pub(crate) fn add(&mut self, part: &str, value: f64, unit: &'static str, goal: Goal) {
        let what = format!("{}{part}", self.what);
        self.report.add(what, value, unit, goal);
    }

    /// Adds a figure for information.
    pub(crate) fn note(&mut self, part: &str, value: f64, unit: &'static str) {
        self.add(part, value, unit, Goal::None);
    }
}

impl fmt::Display for Line {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            what, value, unit, ..
        } = self;
        let decimals = match *value {
            value if value < 10.0 => 2,
            value if value < 100.0 => 1,
            _ => 0,
        };
        write!(formatter, "{what:72} {value:>10.decimals$} {unit:8}")?;
        match self.goal {
            Goal::AtLeast(goal) => write!(formatter, " >= {goal:<6} {}", verdict(*value >= goal)),
            Goal::AtMost(goal) => write!(formatter, " <= {goal:<6} {}", verdict(*value <= goal)),
            Goal::None => Ok(()),
        }
    }
}

fn verdict(reached: bool) -> &'static str {
    if reached { "reached" } else { "MISSED" }
}

/// The middle value. If the number of values is even, it is the upper one of the two in the middle.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    percentile(values, 0.5)
}

/// The value that this fraction of all values does not exceed. NaN if there are no values.
pub(crate) fn percentile(values: impl IntoIterator<Item = f64>, part: f64) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let index = (values.len() as f64 * part) as usize;
    let last = values.len().saturating_sub(1);
    values.get(index.min(last)).copied().unwrap_or(f64::NAN)
}

/// A time in milliseconds.
pub(crate) fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// The rate per second of `count` events in `time`.
pub(crate) fn rate(count: usize, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64()
}

/// The machine on which the benchmark ran, as Linux describes it.
fn machine() -> String {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let cpus = read("/proc/cpuinfo");
    let models: Vec<&str> = cpus
        .lines()
        .filter_map(|line| line.strip_prefix("model name")?.split(": ").nth(1))
        .collect();
    let model = models.first().copied().unwrap_or("unknown processor");
    let load = read("/proc/loadavg");
    format!(
        "{} cores ({model}), load average at the end {}",
        models.len(),
        load.split_whitespace()
            .take(3)
            .collect::<Vec<_>>()
            .join(" ")
    )
}
