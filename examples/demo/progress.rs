//! Progress display: redraws in place on a terminal, and otherwise prints one line per change.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use super::snapshot::{Row, Snapshot};

/// The terminal colour and character for each pod state. Each pod is drawn as one character.
const DONE: (&str, char) = ("2", '·');
const RUNNING: (&str, char) = ("32", '█');
const WAITING: (&str, char) = ("33", '░');
const FAILED: (&str, char) = ("31", '×');
/// Width of the progress bar: the number of pods in the largest Job.
const BAR_WIDTH: usize = 24;
const NAME_WIDTH: usize = 16;
/// Width of the name of a pod that holds a named slot.
const POD_WIDTH: usize = 9;

/// The display state, including the last rows printed.
pub(super) struct ProgressDisplay {
    is_terminal: bool,
    lines_on_screen: usize,
    last: BTreeMap<String, Row>,
}

impl ProgressDisplay {
    pub(super) fn new() -> Self {
        Self {
            is_terminal: io::stdout().is_terminal(),
            lines_on_screen: 0,
            last: BTreeMap::new(),
        }
    }

    /// Displays a snapshot taken `elapsed` after the start.
    pub(super) fn show(&mut self, snapshot: &Snapshot, elapsed: Duration) -> io::Result<()> {
        if self.is_terminal {
            self.draw(snapshot, elapsed)
        } else {
            self.print_changes(snapshot, elapsed)
        }
    }

    fn draw(&mut self, snapshot: &Snapshot, elapsed: Duration) -> io::Result<()> {
        let mut lines = vec![format!(
            "  {:NAME_WIDTH$}{}  {} s",
            "",
            legend(),
            elapsed.as_secs()
        )];
        for (key, row) in &snapshot.rows {
            lines.push(format!("  {key:NAME_WIDTH$}{}  {}", bar(row), figures(row)));
            if !row.names.is_empty() {
                lines.push(format!("  {:NAME_WIDTH$}{}", "", holders(row)));
            }
        }
        let mut out = io::stdout().lock();
        // Move the cursor to the top of the previous frame. Each line is cleared before it is
        // written.
        if self.lines_on_screen > 0 {
            write!(out, "\x1b[{}A", self.lines_on_screen)?;
        }
        for line in &lines {
            writeln!(out, "\x1b[2K{line}")?;
        }
        self.lines_on_screen = lines.len();
        out.flush()
    }

    fn print_changes(&mut self, snapshot: &Snapshot, elapsed: Duration) -> io::Result<()> {
        let mut out = io::stdout().lock();
        for (key, row) in &snapshot.rows {
            if self.last.get(key) != Some(row) {
                let seconds = elapsed.as_secs_f64();
                let line = format!("{key:NAME_WIDTH$}{}  {}", figures(row), holders(row));
                writeln!(out, "{seconds:5.1} s  {}", line.trim_end())?;
            }
        }
        self.last.clone_from(&snapshot.rows);
        Ok(())
    }
}

fn bar(row: &Row) -> String {
    let pods = row.succeeded + row.failed + row.running + row.waiting;
    [
        (DONE, row.succeeded),
        (FAILED, row.failed),
        (RUNNING, row.running),
        (WAITING, row.waiting),
    ]
    .into_iter()
    .map(|(style, count)| painted(style, count))
    .chain([" ".repeat(BAR_WIDTH.saturating_sub(pods))])
    .collect()
}

fn painted((colour, character): (&str, char), count: usize) -> String {
    format!(
        "\x1b[{colour}m{}\x1b[0m",
        character.to_string().repeat(count)
    )
}

fn legend() -> String {
    [(DONE, "done"), (RUNNING, "running"), (WAITING, "waiting")]
        .map(|(style, word)| format!("{} {word}", painted(style, 1)))
        .join("  ")
}

/// Formats each slot name with its holder. Returns an empty string for an unnamed limit.
fn holders(row: &Row) -> String {
    let format = |(name, pod): (&String, &Option<String>)| {
        format!("{name}: {:POD_WIDTH$}", pod.as_deref().unwrap_or("free"))
    };
    row.names.iter().map(format).collect::<Vec<_>>().join("  ")
}

/// Formats the counts of a row. Together with the bar, they fit in 80 columns.
fn figures(row: &Row) -> String {
    let Row {
        slots,
        held,
        waiting,
        succeeded,
        failed,
        ..
    } = row;
    let failed = match failed {
        0 => String::new(),
        some => format!(", {some} failed"),
    };
    format!("{held} of {slots} held, {waiting:2} waiting, {succeeded:2} done{failed}")
}
