//! Greedy word wrapping. A word that is longer than a line is not split.

/// Wraps prose. The first line starts with `first`, and the others with `rest`.
pub(crate) fn paragraph(text: &str, first: &str, rest: &str, width: usize) -> String {
    fill(text.split_whitespace(), first, rest, width).join("\n")
}

/// Fills lines with words. Returns no line if there are no words.
pub(crate) fn fill<'a>(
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
pub(crate) fn columns(text: &str) -> usize {
    text.chars().count()
}
