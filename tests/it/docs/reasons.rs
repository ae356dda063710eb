//! Checks that the manual explains every reason, event and metric.

use sluice::ledger::Reason;

use crate::support::read_repository_file;

/// Returns the quoted names that follow `mark` in a source file.
fn names_after<'a>(text: &'a str, mark: &str) -> Vec<&'a str> {
    text.split(mark)
        .skip(1)
        .filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
        .filter(|name| !name.contains(' '))
        .collect()
}

#[test]
fn every_reason_and_metric_is_documented() {
    let explained = read_repository_file("docs/troubleshooting.md");
    assert!(Reason::ALL.len() >= 15, "only {:?}", Reason::ALL);
    for reason in Reason::ALL {
        assert!(
            explained.contains(&format!("`{reason}`")),
            "docs/troubleshooting.md does not explain {reason}"
        );
    }

    let metrics = ("docs/metrics.md", "`sluice_");
    for (source, mark, least, (document, prefix)) in [
        (
            "crates/core/src/messages/events.rs",
            "=> (",
            10,
            ("docs/troubleshooting.md", "`"),
        ),
        (
            "src/cli/change/release/record.rs",
            "\"reason\":",
            1,
            ("docs/troubleshooting.md", "`"),
        ),
        (
            "src/controller/metrics/mod.rs",
            "registry.register(",
            10,
            metrics,
        ),
        (
            "src/controller/metrics/mod.rs",
            " stat_counter(",
            15,
            metrics,
        ),
        ("src/controller/metrics/limits.rs", ".gauge(", 4, metrics),
    ] {
        let (text, explained) = (read_repository_file(source), read_repository_file(document));
        let names = names_after(&text, mark);
        assert!(names.len() >= least, "{source} has only {names:?}");
        let missing: Vec<&str> = names
            .into_iter()
            .filter(|name| !explained.contains(&format!("{prefix}{name}")))
            .collect();
        assert!(
            missing.is_empty(),
            "{document} does not explain {missing:#?} of {source}"
        );
    }
}
