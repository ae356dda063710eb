//! Reads the commands of a page with their output, and compares that output with a real one.

use super::{Markdown, read_page};

/// Returns the commands of a page, each with the output that the page displays.
pub(crate) fn steps(page: &Markdown) -> Vec<(String, String)> {
    let mut steps: Vec<(String, String)> = Vec::new();
    for (language, code) in page.all_blocks() {
        match (language, code.strip_prefix("# ")) {
            ("sh", _) if !code.starts_with("pip ") => steps.push((code.to_owned(), String::new())),
            ("yaml", Some(file)) => steps.push((format!("cat <<'END' >{file}END"), String::new())),
            ("console" | "text", _) if code.starts_with("$ ") => {
                for line in code.lines() {
                    match line.strip_prefix("$ ") {
                        Some(command) => steps.push((command.to_owned(), String::new())),
                        None => steps.last_mut().unwrap().1.extend([line, "\n"]),
                    }
                }
            }
            _ => {}
        }
    }
    steps
}

/// Returns the output that a page displays for a command.
pub(crate) fn documented_output(page: &str, command: &str) -> String {
    let (_, output) = steps(&read_page(page))
        .into_iter()
        .find(|(step, _)| step == command)
        .unwrap_or_else(|| panic!("{page} does not display `{command}`"));
    output
}

/// Returns whether a word is the same in every run, unlike a generated name, a time or a token.
fn is_stable(word: &&str) -> bool {
    let is_count = word.parse::<u8>().is_ok();
    let is_header = word
        .split('-')
        .all(|part| !part.is_empty() && part.chars().all(|letter| letter.is_ascii_uppercase()));
    let varies = word.contains(|letter: char| letter.is_ascii_digit() || letter == '-');
    is_count || is_header || !varies
}

/// Returns the sorted lines of an output, without generated names, times and tokens.
fn stable(output: &str) -> Vec<Vec<&str>> {
    let lines = output
        .lines()
        .map(|line| line.split_whitespace().filter(is_stable).collect());
    let mut lines: Vec<Vec<&str>> = lines.collect();
    lines.sort();
    lines
}

/// Returns whether an output has the documented shape. A last line `...` stands for further lines.
pub(crate) fn has_shape(output: &str, documented: &str) -> bool {
    let Some(excerpt) = documented.strip_suffix("...\n") else {
        return stable(output) == stable(documented);
    };
    let start: String = output
        .split_inclusive('\n')
        .take(excerpt.lines().count())
        .collect();
    stable(&start) == stable(excerpt)
}

#[test]
fn shape_ignores_generated_names_but_not_words_or_counts() {
    let documented = "pod a-x1 waits for 8s\n3 of 3 slots\n...\n";
    assert!(has_shape(
        "pod a-y2 waits for 20s\n3 of 3 slots\nmore\n",
        documented
    ));
    assert!(!has_shape(
        "pod a-y2 runs for 20s\n3 of 3 slots\n",
        documented
    ));
    assert!(!has_shape(
        "pod a-y2 waits for 20s\n2 of 3 slots\n",
        documented
    ));
    assert!(!has_shape("pod a-y2 waits for 20s\n", documented));
    assert!(!has_shape("3 slots\nmore\n", "3 slots\n"));
    assert!(!has_shape("NAME HELD-BY\n", "NAME IN-USE\n"));
}
