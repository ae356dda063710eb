//! Line wrapping for the examples and explanations that follow the options in `--help`.
//!
//! clap wraps each source line separately. That leaves ragged paragraphs, and examples that fail
//! when pasted into a shell. This module produces lines that already fit, so clap leaves them alone.

/// The indentation of examples, list items and table rows.
const INDENT: &str = "  ";
/// The start of a list item.
const BULLET: &str = "  - ";
/// The indentation of the further lines of a list item or a command.
const CONTINUATION: &str = "    ";
/// The start of a line of an example's comment.
const COMMENT: &str = "  # ";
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
    /// Consecutive lines of shell commands, with their indentation.
    Examples(Vec<&'a str>),
}

/// Wraps `text` to `width` columns. A word that is longer than a line is not split.
pub(super) fn after_help(text: &str, width: usize) -> String {
    let render = |block| match block {
        Block::Blank => String::new(),
        Block::Prose(text) => paragraph(&text, "", "", width),
        Block::Item(text) => paragraph(&text, BULLET, CONTINUATION, width),
        Block::ExitCode(row) => exit_code(row, width),
        Block::Examples(lines) => examples(&lines, width),
    };
    let blocks: Vec<String> = blocks(text).into_iter().map(render).collect();
    blocks.join("\n")
}

/// Wraps prose. The first line starts with `first`, and the others with `rest`.
pub(super) fn paragraph(text: &str, first: &str, rest: &str, width: usize) -> String {
    fill(text.split_whitespace(), first, rest, width).join("\n")
}

fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    for line in text.lines() {
        match (blocks.last_mut(), block(line)) {
            (Some(Block::Prose(text)), Block::Prose(more)) => *text = format!("{text} {more}"),
            (Some(Block::Item(text)), _) if line.starts_with(CONTINUATION) => text.push_str(line),
            (Some(Block::Examples(lines)), Block::Examples(more)) => lines.extend(more),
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
    match line.strip_prefix(INDENT) {
        None => Block::Prose(line.to_owned()),
        Some(row) if row.starts_with(|first: char| first.is_ascii_digit()) => Block::ExitCode(line),
        Some(_) => Block::Examples(vec![line]),
    }
}

/// Wraps the meaning of an exit code within its column.
fn exit_code(row: &str, width: usize) -> String {
    let (_, meaning) = split_columns(row);
    let code = row.strip_suffix(meaning).unwrap_or(row);
    paragraph(meaning, code, &" ".repeat(code.len()), width)
}

/// Wraps shell commands. If one does not fit, all comments move above their commands.
fn examples(lines: &[&str], width: usize) -> String {
    if lines.iter().all(|line| columns(line) <= width) {
        return lines.join("\n");
    }

    let mut out = Vec::new();
    for line in lines {
        let (command, comment) = if line.starts_with(COMMENT) {
            ("", line.trim())
        } else {
            split_columns(line)
        };
        let comment = comment.trim_start_matches('#').split_whitespace();
        out.extend(fill(comment, COMMENT, COMMENT, width));
        out.extend(shell_command(command, width));
    }
    out.join("\n")
}

/// Splits a line at the first gap of two or more spaces, and trims both parts.
fn split_columns(line: &str) -> (&str, &str) {
    let line = line.trim();
    let (left, right) = line.split_once("  ").unwrap_or((line, ""));
    (left, right.trim_start())
}

/// Wraps a command with backslashes.
fn shell_command(command: &str, width: usize) -> Option<String> {
    if command.is_empty() {
        return None;
    }
    if INDENT.len() + columns(command) <= width {
        return Some(format!("{INDENT}{command}"));
    }

    let width = width.saturating_sub(BACKSLASH.len());
    let lines = fill(shell_words(command), INDENT, CONTINUATION, width);
    Some(lines.join(&format!("{BACKSLASH}\n")))
}

/// Splits a command at the spaces outside quotes.
fn shell_words(command: &str) -> impl Iterator<Item = &str> {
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

/// Fills lines with words. Returns no line if there are no words.
fn fill<'a>(
    words: impl Iterator<Item = &'a str>,
    first: &str,
    rest: &str,
    width: usize,
) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if columns(line) + 1 + columns(word) <= width => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("{rest}{word}")),
            None => lines.push(format!("{first}{word}")),
        }
    }
    lines
}

/// Returns the width of a line, as clap counts it.
fn columns(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
Examples:
  sluice get gpu    # one limit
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
  # one limit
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

    #[test]
    fn examples_that_fit_are_unchanged() {
        let (examples, _) = TEXT.split_once("\n\n").unwrap();
        assert_eq!(after_help(examples, 80), examples);
    }
}
