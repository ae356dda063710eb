//! Reads the message column of a CSV export.
//!
//! Only that column is parsed, because another one may hold a tenant's text.

use super::parse::is_wrapper_key;

/// Returns the index of the column with the log lines, if `line` is the header of an export.
pub(super) fn message_column(line: &str) -> Option<usize> {
    let is_name = |character: char| character.is_alphanumeric() || "@_.-/ \",".contains(character);
    let header = Some(line.trim_end()).filter(|line| line.chars().all(is_name))?;
    cells(header).position(|name| is_wrapper_key(&name))
}

/// Iterates over the cells of a row. A quoted cell may end with the line, because a message may
/// include its line break.
pub(super) fn cells(row: &str) -> impl Iterator<Item = String> {
    let mut is_quoted = false;
    let cells = row.split(move |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });

    cells.map(|cell| match cell.trim_end().strip_prefix('"') {
        Some(quoted) => {
            let is_closed = quoted.matches('"').count() % 2 == 1;
            let inner = match quoted.strip_suffix('"') {
                Some(inner) if is_closed => inner,
                _ => quoted,
            };
            inner.replace("\"\"", "\"")
        }
        None => cell.to_owned(),
    })
}
