//! kubectl-style tables and terminal-safe text.
//!
//! User-supplied text is escaped, so it cannot inject terminal control sequences.

use std::fmt::Write as _;

use crate::client::printable::is_control;
pub(crate) use crate::client::printable::printable;
use anstyle::{AnsiColor, Style};
use unicode_truncate::UnicodeTruncateStr as _;
use unicode_width::UnicodeWidthStr as _;

/// Number of spaces between columns.
const GAP: usize = 3;

/// The semantic style of a cell, displayed as a colour on terminals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Tone {
    #[default]
    Plain,
    Good,
    Notable,
    Bad,
    Faint,
}

/// A table cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Cell {
    text: String,
    tone: Tone,
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::toned(text, Tone::Plain)
    }
}

impl Cell {
    pub(crate) fn toned(text: impl Into<String>, tone: Tone) -> Self {
        Self {
            text: printable(&text.into()),
            tone,
        }
    }
}

/// Wraps `text` in the escape sequences for `tone`. They are stripped when the output is not a
/// terminal.
pub(crate) fn styled(text: &str, tone: Tone) -> String {
    let style = match tone {
        Tone::Plain => return text.to_owned(),
        Tone::Good => Style::new().fg_color(Some(AnsiColor::Green.into())),
        Tone::Notable => Style::new().fg_color(Some(AnsiColor::Yellow.into())),
        Tone::Bad => Style::new().fg_color(Some(AnsiColor::Red.into())),
        Tone::Faint => Style::new().dimmed(),
    };
    format!("{style}{text}{style:#}")
}

/// Truncates `text` to `columns` columns, marking the cut with `…`.
pub(crate) fn truncate(text: &str, columns: usize) -> String {
    let text = printable(text);
    if text.width() <= columns {
        return text;
    }

    match columns.checked_sub(1) {
        Some(remaining) => format!("{}…", text.unicode_truncate(remaining).0),
        None => String::new(),
    }
}

/// Escapes the characters that a terminal interprets, other than `except`. JSON parses to the same
/// value afterwards.
pub(crate) fn escape_controls(text: &str, except: Option<char>) -> String {
    let mut output = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) && Some(character) != except {
            // Writing to a String cannot fail.
            _ = write!(output, "\\u{:04x}", u32::from(character));
        } else {
            output.push(character)
        }
    }
    output
}

/// A table builder that declares each header together with the cells below it.
pub(crate) struct Columns<'a, R> {
    rows: &'a [R],
    /// The headers, then the cells of each row.
    lines: Vec<Vec<Cell>>,
}

impl<'a, R> Columns<'a, R> {
    pub(crate) fn new(rows: &'a [R]) -> Self {
        let lines = vec![Vec::new(); rows.len().saturating_add(1)];
        Self { rows, lines }
    }

    /// Appends a column that displays `cell` for each row.
    pub(crate) fn column<C: Into<Cell>>(mut self, header: &str, cell: impl Fn(&'a R) -> C) -> Self {
        let body = self.rows.iter().map(|row| cell(row).into());
        let cells = std::iter::once(Cell::from(header)).chain(body);
        for (line, cell) in self.lines.iter_mut().zip(cells) {
            line.push(cell);
        }
        self
    }

    /// Appends a column if `is_displayed` is set.
    pub(crate) fn column_if<C: Into<Cell>>(
        self,
        is_displayed: bool,
        header: &str,
        cell: impl Fn(&'a R) -> C,
    ) -> Self {
        if is_displayed {
            self.column(header, cell)
        } else {
            self
        }
    }

    /// Appends a column if any row has a value for it. The cells of the other rows are empty.
    pub(crate) fn optional_column<C: Into<Cell>>(
        self,
        header: &str,
        cell: impl Fn(&'a R) -> Option<C>,
    ) -> Self {
        let has_values = self.rows.iter().any(|row| cell(row).is_some());
        self.column_if(has_values, header, |row| {
            cell(row).map_or_else(|| Cell::from(""), Into::into)
        })
    }

    /// Removes columns in the order of `expendable` until the table fits `width`. Returns the headers
    /// of the removed columns.
    pub(crate) fn shrink<'h>(&mut self, width: usize, expendable: &[&'h str]) -> Vec<&'h str> {
        let mut removed = Vec::new();
        for header in expendable {
            if self.width() <= width {
                break;
            }
            let mut headers = self.lines.first().into_iter().flatten();
            if let Some(index) = headers.position(|cell| cell.text == *header) {
                for line in &mut self.lines {
                    line.remove(index);
                }
                removed.push(*header);
            }
        }
        removed
    }

    fn column_widths(&self) -> Vec<usize> {
        let mut widths = Vec::new();
        for line in &self.lines {
            widths.resize(line.len().max(widths.len()), 0);
            for (width, cell) in widths.iter_mut().zip(line) {
                *width = cell.text.width().max(*width);
            }
        }
        widths
    }

    /// Returns the number of terminal columns that the table needs.
    pub(crate) fn width(&self) -> usize {
        let with_gaps = self.column_widths().into_iter().map(|width| width + GAP);
        with_gaps.sum::<usize>().saturating_sub(GAP)
    }

    /// Renders the table with one line per row and no trailing whitespace.
    pub(crate) fn render(&self) -> String {
        let widths = self.column_widths();
        let mut out = String::new();
        for line in &self.lines {
            let last = line.iter().rposition(|cell| !cell.text.is_empty());
            let output = line.iter().take(last.map_or(0, |at| at.saturating_add(1)));
            for (at, (cell, width)) in output.zip(&widths).enumerate() {
                out.push_str(&styled(&cell.text, cell.tone));
                if Some(at) != last {
                    let padding = width.saturating_sub(cell.text.width());
                    out.push_str(&" ".repeat(padding.saturating_add(GAP)));
                }
            }
            out.push('\n');
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_does_not_affect_column_alignment() {
        let rows = [
            ("gpu", Cell::toned("Paused", Tone::Notable), "é"),
            ("lock/deploy", Cell::from("Active"), ""),
        ];
        let table = Columns::new(&rows)
            .column("KEY", |row| row.0)
            .column("MODE", |row| row.1.clone())
            .column("WHY", |row| row.2);
        let plain = anstream::adapter::strip_str(&table.render()).to_string();
        assert_eq!(
            plain,
            "KEY           MODE     WHY\ngpu           Paused   é\nlock/deploy   Active\n"
        );
        assert!(table.render().contains('\u{1b}'));
    }

    #[test]
    fn lines_are_truncated_to_terminal_width() {
        for (text, columns, line) in [
            ("waiting for gpu", 15, "waiting for gpu"),
            ("waiting for gpu", 14, "waiting for g…"),
            ("名前を待つ", 10, "名前を待つ"),
            ("名前を待つ", 9, "名前を待…"),
            ("名前を待つ", 8, "名前を…"),
            ("a\u{1b}[2Jb", 20, "a\\u{1b}[2Jb"),
            ("ab", 1, "…"),
            ("ab", 0, ""),
        ] {
            assert_eq!(truncate(text, columns), line);
            assert!(line.width() <= columns, "{line}");
        }
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let rows = [("名前", "a\nb"), ("gpu", "c")];
        let table = Columns::new(&rows)
            .column("WHO", |row| row.0)
            .column_if(false, "NONE", |_| "")
            .column_if(true, "WHY", |row| row.1);
        let plain = anstream::adapter::strip_str(&table.render()).to_string();
        assert_eq!(plain, "WHO    WHY\n名前   a\\nb\ngpu    c\n");
    }

    #[test]
    fn json_control_characters_are_escaped_losslessly() {
        let value = serde_json::json!(["a\u{9b}2J\u{7f}\u{202e}\nü"]);
        let json = escape_controls(&format!("{value:#}"), Some('\n'));
        assert_eq!(json, "[\n  \"a\\u009b2J\\u007f\\u202e\\nü\"\n]");
        assert_eq!(json.parse::<serde_json::Value>().unwrap(), value);
    }

    #[test]
    fn hidden_columns_do_not_shift_cells() {
        let text = Columns::new(&[("a", None), ("b", Some("ann"))])
            .column_if(false, "HIDDEN", |row| row.0)
            .optional_column("EMPTY", |_| None::<&str>)
            .optional_column("USER", |row| row.1)
            .column("NAME", |row| row.0)
            .render();
        assert_eq!(text, "USER   NAME\n       a\nann    b\n");
    }

    #[test]
    fn empty_table_renders_only_its_header() {
        let rows: [(&str, &str); 0] = [];
        let table = Columns::new(&rows)
            .column("A", |row| row.0)
            .column("B", |row| row.1);
        assert_eq!(table.render(), "A   B\n");
    }

    #[test]
    fn tenant_text_cannot_control_the_terminal() {
        assert_eq!(
            printable("a\u{1b}]0;title\u{7}\r\nb ü"),
            "a\\u{1b}]0;title\\u{7}\\r\\nb ü"
        );
        assert_eq!(printable("a\u{202e}b\u{200b}"), "a\\u{202e}b\\u{200b}");
        assert_eq!(printable("名前 👩\u{200d}💻"), "名前 👩\u{200d}💻");
    }
}
