//! Command output: human-readable tables, and JSON and YAML with stable field names.
//!
//! Stdout carries only the result. Notes about data that could not be read go to stderr in table
//! format, and into the `notes` field otherwise. A closed stdout (`| head`) and a failed write to
//! stderr are not errors. Colours are used only on terminals, and `NO_COLOR` disables them.
//!
//! Users' text is escaped at the output: by the functions that print a line, a note, a diagnostic, JSON
//! or YAML, and by table cells. A command that composes several lines for [`print`] escapes each one.
//! `tests/it/cli/common/users_text.rs` checks every command that displays such text.

pub(super) mod format;
pub(super) mod list;
pub(super) mod local_time;
pub(super) mod table;
pub(super) mod wrap;
mod yaml;

use std::io::{ErrorKind, Write as _};

use serde::Serialize;

use crate::cli::command_line::with_cluster_flags;
use crate::cli::error::{CliError, render_error};
use table::{escape_controls, printable, truncate};

/// An output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// Human-readable text.
    #[default]
    Table,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

/// The `--output` flag.
#[derive(Debug, clap::Args)]
pub(super) struct Output {
    /// Output format.
    #[arg(
        short = 'o',
        long = "output",
        value_enum,
        value_name = "FORMAT",
        default_value_t
    )]
    pub(super) format: Format,
}

/// The JSON and YAML representation of a list.
#[derive(Serialize)]
pub(super) struct List<'a, T> {
    pub(super) items: &'a [T],
    pub(super) notes: &'a [String],
}

impl Output {
    /// Prints a list, with notes about data that could not be read.
    pub(super) fn list<T: Serialize>(
        &self,
        items: &[T],
        notes: &[String],
        table: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        self.one(&List { items, notes }, || {
            print_notes(notes);
            table()
        })
    }

    /// Prints a single object.
    pub(super) fn one<T: Serialize>(
        &self,
        item: &T,
        text: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        let rendered = match self.format {
            Format::Table => text(),
            Format::Json => {
                let json = serde_json::to_string_pretty(item).map_err(render_error)?;
                escape_controls(&json, Some('\n')) + "\n"
            }
            Format::Yaml => yaml::to_yaml(item)?,
        };
        print(&rendered)
    }
}

/// Returns `true` if the terminal supports redrawing a line. Editor shells and serial consoles set
/// `TERM=dumb` to indicate that they do not support escape sequences.
pub(super) fn can_redraw() -> bool {
    std::env::var_os("TERM").is_some_and(|term| !term.is_empty() && term != "dumb")
}

/// Width assumed for a terminal that does not report one.
const DEFAULT_COLUMNS: u16 = 80;

/// Truncates a line so that it can be redrawn in place. The last column stays empty, because
/// writing to it makes terminals wrap.
pub(super) fn fit_to_terminal(line: &str) -> String {
    let columns =
        ratatui::crossterm::terminal::size().map_or(
            DEFAULT_COLUMNS,
            |(columns, _)| match columns {
                0 => DEFAULT_COLUMNS,
                columns => columns,
            },
        );
    truncate(line, usize::from(columns.saturating_sub(1)))
}

/// Prints notes to stderr.
pub(super) fn print_notes(notes: &[String]) {
    for note in notes {
        // A closed stderr must not prevent printing the result.
        let _ = writeln!(anstream::stderr(), "note: {}", printable(note));
    }
}

/// Prints a `sluice:` diagnostic to stderr. Unlike `eprintln!`, this ignores write errors such as a
/// full disk or a closed log pipe.
pub(super) fn print_stderr(message: impl std::fmt::Display) {
    let message = with_cluster_flags(&message.to_string());
    let lines: Vec<String> = message.lines().map(printable).collect();
    let message = lines.join("\n");
    // Use a single write so that output from concurrent processes does not interleave.
    let _ = std::io::stderr().write_all(format!("sluice: {message}\n").as_bytes());
}

/// Prints to stdout, ignoring a broken pipe.
pub(super) fn print(text: &str) -> Result<(), CliError> {
    let mut out = anstream::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        printed => printed.map_err(stdout_error),
    }
}

/// Wraps a stdout write error.
pub(super) fn stdout_error(source: std::io::Error) -> CliError {
    CliError::Write {
        path: "standard output".to_owned(),
        source,
    }
}

/// Prints a line to stdout, with its control characters escaped.
pub(super) fn print_line(line: &str) -> Result<(), CliError> {
    print(&(printable(line) + "\n"))
}
