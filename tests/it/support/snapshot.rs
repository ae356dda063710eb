//! Prepares the output of commands for snapshots, which `just generate` updates.

use regex::Regex;

use super::{TestNamespace, run_to_exit};

/// The parts of an output that differ between runs, and their placeholders.
const MASKS: [(&str, &str); 4] = [
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "[UID]"),
    (
        r"[0-9]{4}-[0-9-]{5}[T ][0-9:]+(Z| [A-Z]{3,4}| ?[+-][0-9:]+)?",
        "[TIME]",
    ),
    (r"[0-9]{16}", "[TOKEN]"),
    // The width of an age determines the padding after it.
    (r"\b([0-9]+m)?[0-9]+[sm]\b( ?) *", "[AGE]$2"),
];

impl TestNamespace {
    /// Runs `sluice`, and returns its exit code and its output with the variable parts masked.
    pub(crate) fn run_masked(&self, line: &str) -> String {
        let output = run_to_exit(&mut self.sluice_command(line));
        let mut text = output.to_string().replace(self.namespace(), "[NS]");
        for (pattern, placeholder) in MASKS {
            text = Regex::new(pattern)
                .unwrap()
                .replace_all(&text, placeholder)
                .into_owned();
        }
        text
    }
}
