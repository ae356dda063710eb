//! The output flags of the commands that list Kubernetes objects, as in `kubectl get`.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Format, Output, print, print_notes};
use crate::cli::error::CliError;

/// An output format of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ListFormat {
    /// Human-readable text.
    #[default]
    Table,
    /// The table with all columns, even on a narrow terminal.
    Wide,
    /// One KIND/NAME per line, for kubectl.
    Name,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

/// The `--output` and `--no-headers` flags.
#[derive(Debug, clap::Args)]
pub(crate) struct ListOutput {
    /// Output format.
    #[arg(
        short = 'o',
        long = "output",
        value_enum,
        value_name = "FORMAT",
        default_value_t
    )]
    format: ListFormat,
    /// Print only the rows of the table.
    #[arg(long)]
    no_headers: bool,
}

/// A listed object, as kubectl names it.
pub(crate) struct ObjectName<'a> {
    /// The lower-case kind with its API group, such as `job.batch`.
    pub(crate) kind: &'static str,
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
}

impl ListOutput {
    /// Returns whether the output is text, whose notes go to stderr, rather than JSON or YAML.
    pub(crate) fn is_text(&self) -> bool {
        !matches!(self.format, ListFormat::Json | ListFormat::Yaml)
    }

    /// Returns whether only names are printed.
    pub(crate) fn is_names(&self) -> bool {
        self.format == ListFormat::Name
    }

    /// Returns whether scripts expect exactly one line per object.
    pub(crate) fn is_rows_only(&self) -> bool {
        self.no_headers || self.is_names()
    }

    /// Returns whether every object needs a row, so that a table must not summarise any.
    pub(crate) fn lists_all(&self) -> bool {
        self.no_headers || self.format != ListFormat::Table
    }

    /// Returns the width that a table should fit. `None` for a pipe and for `-o wide`.
    pub(crate) fn width(&self) -> Option<usize> {
        let (width, _) = terminal_size::terminal_size_of(std::io::stdout())?;
        (self.format == ListFormat::Table).then_some(usize::from(width.0))
    }

    /// Reports that a list in a text format is empty.
    pub(crate) fn print_empty(&self, message: String) -> Result<(), CliError> {
        if self.is_rows_only() {
            print_notes(&[message]);
            Ok(())
        } else {
            print(&format!("{message}\n"))
        }
    }

    /// Prints a list as JSON, YAML or names, or else prints `table`, whose first line is the header.
    /// kubectl will resolve the names in `namespace`.
    pub(crate) fn print<'a>(
        &self,
        list: &impl Serialize,
        names: impl Iterator<Item = ObjectName<'a>>,
        namespace: &str,
        table: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        let structured = |format| Output { format }.one(list, String::new);
        match self.format {
            ListFormat::Table | ListFormat::Wide => {
                let table = table();
                match table.split_once('\n') {
                    Some((_header, rows)) if self.no_headers => print(rows),
                    _ => print(&table),
                }
            }
            ListFormat::Name => print_names(names, namespace),
            ListFormat::Json => structured(Format::Json),
            ListFormat::Yaml => structured(Format::Yaml),
        }
    }
}

/// Prints each object once, although it may have a row for each of several workers.
fn print_names<'a>(
    names: impl Iterator<Item = ObjectName<'a>>,
    current_namespace: &str,
) -> Result<(), CliError> {
    let mut printed = BTreeSet::new();
    let mut other_namespaces = BTreeSet::new();
    let mut lines = Vec::new();
    for ObjectName {
        kind,
        namespace,
        name,
    } in names
    {
        if printed.insert((kind, namespace, name)) {
            lines.push(super::printable(&format!("{kind}/{name}")) + "\n");
        }
        if namespace != current_namespace {
            other_namespaces.insert(namespace);
        }
    }

    if !other_namespaces.is_empty() {
        print_notes(&[format!(
            "the names omit their namespaces, and some objects are not in {current_namespace} but in {}; \
             use -o json to tell them apart",
            Vec::from_iter(other_namespaces).join(", ")
        )]);
    }
    print(&lines.concat())
}
