//! Dumps the cluster state when a test fails.

use std::fmt::Write as _;
use std::path::Path;

use super::fixture::Shared;

/// The number of controller log lines to include.
const LOG_LINES: usize = 60;
/// The maximum length of a table, in characters.
const TABLE_CHARACTERS: usize = 12_000;

/// Returns the kubectl tables that help with debugging, and the tail of each controller's log.
pub(super) fn state(shared: &Shared) -> String {
    let mut text = String::new();
    for namespace in &shared.namespaces {
        for arguments in [
            &["get", "climit,lock,sclaim,pods,jobs", "-o", "wide"][..],
            &[
                "get",
                "climit,lock",
                "-o",
                "jsonpath={range .items[*]}{.metadata.name} {.status}{\"\\n\"}{end}",
            ],
            &[
                "get",
                "events",
                "--sort-by=.metadata.creationTimestamp",
                "-o",
                "jsonpath={range .items[*]}{.involvedObject.name} {.reason}: {.message}{\"\\n\"}{end}",
            ],
        ] {
            let all = [&["-n", namespace], arguments].concat();
            let table = match shared
                .cluster
                .plane()
                .kubectl(&all)
                .map(|mut it| it.output())
            {
                Ok(Ok(output)) => [output.stdout, output.stderr].concat(),
                _ => b"failed to run kubectl".to_vec(),
            };
            let table: String = String::from_utf8_lossy(&table)
                .chars()
                .take(TABLE_CHARACTERS)
                .collect();
            let _ = writeln!(
                text,
                "--- {namespace}: kubectl {} {}\n{table}",
                arguments[0], arguments[1]
            );
        }
    }

    for controller in shared.controllers.borrow_mut().iter_mut() {
        let status = controller
            .exit_status()
            .map_or_else(|| "running".to_owned(), |it| it.to_string());
        let log = controller.log();
        let _ = writeln!(
            text,
            "--- controller ({status}), end of {}:\n{}",
            log.display(),
            tail(log)
        );
    }
    text
}

fn tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}
