//! Reads the commands of a page with their output, and compares that output with a real one.

use crate::support::Markdown;

/// Returns the commands of a page, each with the output that the page displays.
pub(super) fn steps(page: &Markdown) -> Vec<(String, String)> {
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

/// Returns the sorted lines of an output, without generated names, times and tokens.
fn stable(output: &str) -> Vec<Vec<&str>> {
    let varies =
        |word: &str| word.contains(|letter: char| letter.is_ascii_digit() || letter == '-');
    let is_stable = |word: &&str| !varies(word) || word.parse::<u8>().is_ok();
    let lines = output
        .lines()
        .map(|line| line.split_whitespace().filter(is_stable).collect());
    let mut lines: Vec<Vec<&str>> = lines.collect();
    lines.sort();
    lines
}

/// Returns whether an output has the documented shape. A last line `...` stands for further lines.
pub(super) fn has_shape(output: &str, documented: &str) -> bool {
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
}
