//! Line wrapping for the examples and explanations that follow the options in `--help`.
//!
//! clap wraps each source line separately. That leaves ragged paragraphs, and examples that fail
//! when pasted into a shell. This module produces lines that already fit, so clap leaves them alone.

use crate::cli::output::wrap::{columns, fill, paragraph};

/// The indentation of examples, list items and table rows.
const INDENT: &str = "  ";
/// The start of a list item.
const BULLET: &str = "  - ";
/// The indentation of the further lines of a list item or a command.
const CONTINUATION: &str = "    ";
/// The start of an example's description, which precedes its command because interactive zsh
/// passes a trailing comment as arguments.
pub(super) const DESCRIPTION: &str = "  # ";
/// The end of a line of a shell command that continues on the next line.
const BACKSLASH: &str = " \\";

/// A part of the text that is wrapped as a unit.
enum Block<'a> {
    Blank,
    /// Consecutive lines without indentation.
    Prose(String),
    /// A list item, without its bullet.
    Item(String),
    /// A row of the table of exit codes.
    ExitCode(&'a str),
    /// The description of the next command, without its `#`.
    Description(&'a str),
    /// A shell command, without its indentation.
    Command(&'a str),
}

/// Wraps `text` to `width` columns. A word that is longer than a line is not split.
pub(super) fn after_help(text: &str, width: usize) -> String {
    let render = |block| match block {
        Block::Blank => String::new(),
        Block::Prose(text) => paragraph(&text, "", "", width),
        Block::Item(text) => paragraph(&text, BULLET, CONTINUATION, width),
        Block::ExitCode(row) => exit_code(row, width),
        Block::Description(text) => paragraph(text, DESCRIPTION, DESCRIPTION, width),
        Block::Command(command) => shell_command(command, width),
    };
    let blocks: Vec<String> = blocks(text).into_iter().map(render).collect();
    blocks.join("\n")
}

fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    for line in text.lines() {
        match (blocks.last_mut(), block(line)) {
            (Some(Block::Prose(text)), Block::Prose(more)) => *text = format!("{text} {more}"),
            (Some(Block::Item(text)), _) if line.starts_with(CONTINUATION) => text.push_str(line),
            (_, block) => blocks.push(block),
        }
    }
    blocks
}

/// Returns the block that starts with `line`.
fn block(line: &str) -> Block<'_> {
    if line.is_empty() {
        return Block::Blank;
    }
    if let Some(item) = line.strip_prefix(BULLET) {
        return Block::Item(item.to_owned());
    }
    if let Some(text) = line.strip_prefix(DESCRIPTION) {
        return Block::Description(text);
    }
    match line.strip_prefix(INDENT) {
        None => Block::Prose(line.to_owned()),
        Some(row) if row.starts_with(|first: char| first.is_ascii_digit()) => Block::ExitCode(line),
        Some(command) => Block::Command(command),
    }
}

/// Wraps the meaning of an exit code within its column.
fn exit_code(row: &str, width: usize) -> String {
    let meaning = row
        .trim()
        .split_once("  ")
        .map_or("", |(_, meaning)| meaning.trim_start());
    let code = row.strip_suffix(meaning).unwrap_or(row);
    paragraph(meaning, code, &" ".repeat(code.len()), width)
}

/// Wraps a shell command with backslashes.
fn shell_command(command: &str, width: usize) -> String {
    if INDENT.len() + columns(command) <= width {
        return format!("{INDENT}{command}");
    }

    let width = width.saturating_sub(BACKSLASH.len());
    let lines = fill(shell_words(command), INDENT, CONTINUATION, width);
    lines.join(&format!("{BACKSLASH}\n"))
}

/// Splits a command at the spaces outside quotes.
pub(super) fn shell_words(command: &str) -> impl Iterator<Item = &str> {
    let mut open_quote = None;
    command.split(move |character| {
        match (open_quote, character) {
            (None, '\'' | '"') => open_quote = Some(character),
            (Some(quote), _) if quote == character => open_quote = None,
            _ => {}
        }
        character == ' ' && open_quote.is_none()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
Examples:
  # Show the settings and status of a limit
  sluice get gpu
  sluice hold gpu --holder 'a long demo' --for 4h

A paragraph that
was wrapped early, and has a long line.
  - An item with
    a second line that is long.

Exit codes:
  2    invalid arguments, or something else";

    #[test]
    fn narrow_text_keeps_commands_runnable_and_lists_aligned() {
        let expected = "\
Examples:
  # Show the settings and
  # status of a limit
  sluice get gpu
  sluice hold gpu --holder \\
    'a long demo' --for 4h

A paragraph that was wrapped
early, and has a long line.
  - An item with a second line
    that is long.

Exit codes:
  2    invalid arguments, or
       something else";
        assert_eq!(after_help(TEXT, 30), expected);
    }
}
