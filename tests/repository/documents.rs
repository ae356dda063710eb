//! Checks the documents' links, examples and citations.

use std::path::{Path, PathBuf};

use crate::files::{files, read_repository_file, repository};
use crate::markdown::Markdown;

fn defines(file: &Path, function: &str) -> bool {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.contains(&format!("fn {function}("))
}

/// Returns the tests that a document cites by file, as in `crates/core/src/request/termination.rs::termination_is_classified_by_the_truth_table`.
fn tests_by_file(text: &str) -> Vec<(&str, &str)> {
    text.split('`')
        .skip(1)
        .step_by(2)
        .filter_map(|word| word.split_once(".rs::"))
        .collect()
}

/// Returns the cited tests that do not exist in the cited file.
fn unknown_tests(text: &str, root: &Path) -> Vec<String> {
    tests_by_file(text)
        .into_iter()
        .filter(|(file, test)| !defines(&root.join(format!("{file}.rs")), test))
        .map(|(file, test)| format!("{file}.rs::{test}"))
        .collect()
}

#[test]
fn tests_cited_in_prefect_mapping_exist() {
    let text = read_repository_file("tests/prefect.md");
    assert!(!tests_by_file(&text).is_empty());
    let unknown = unknown_tests(&text, repository());
    assert!(
        unknown.is_empty(),
        "tests/prefect.md names tests that do not exist: {unknown:#?}"
    );
}

#[test]
fn missing_cited_test_is_detected() {
    let text = "| a | `crates/core/src/request/termination.rs::termination_is_classified_by_the_truth_table`, \
                `crates/core/src/request/termination.rs::termination_is_classified` and \
                `crates/core/src/request/terminations.rs::termination_is_classified_by_the_truth_table` | `test_of_prefect` |";
    assert_eq!(
        unknown_tests(text, repository()),
        [
            "crates/core/src/request/termination.rs::termination_is_classified",
            "crates/core/src/request/terminations.rs::termination_is_classified_by_the_truth_table"
        ]
    );
}

/// Returns the paths of all documentation: everything in `docs/`, and the files in other directories.
fn documents() -> Vec<PathBuf> {
    let mut documents = Vec::new();
    files(&repository().join("docs"), "md", &mut documents);
    for name in [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "tests/README.md",
        "CHANGELOG.md",
        "SECURITY.md",
        "benches/README.md",
        "charts/sluice/README.md",
        "crates/bridge/README.md",
        "crates/client/README.md",
        "python/PACKAGE.md",
        "release/README.md",
        "tests/protocol-models/README.md",
        "tests/prefect.md",
        "tests/testenv/README.md",
    ] {
        documents.push(repository().join(name));
    }
    documents
}

/// Documents cite chart values in the form `admission.policy: disabled`.
#[test]
fn documented_chart_values_exist() {
    let values = read_repository_file("charts/sluice/values.yaml");
    let values: serde_json::Value = serde_yaml::from_str(&values).unwrap();
    let (mut known, mut unknown) = (0, Vec::new());
    for document in documents() {
        for word in parse(&document).spans() {
            let path = word.split([':', '=', ' ']).next().unwrap_or_default();
            let Some((section, key)) = path.split_once('.') else {
                continue;
            };
            let file = ["md", "rs", "yaml"].contains(&key);
            match values.get(section).and_then(serde_json::Value::as_object) {
                Some(section) if section.contains_key(key) => known += 1,
                Some(_) if !file => unknown.push(format!("{}: {path}", document.display())),
                _ => {}
            }
        }
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
    assert!(known > 15, "only {known} values are named");
}

/// A connected render contains the uninstall Job.
#[test]
fn documented_renders_omit_hooks() {
    let mut texts = vec![read_repository_file("release/install-yaml")];
    texts.extend(
        documents()
            .iter()
            .map(|path| std::fs::read_to_string(path).unwrap()),
    );
    let text = texts.concat().replace("\\\n", "");
    let command = regex::Regex::new(r"helm (template|diff) [^`\n]+").unwrap();

    assert!(command.is_match(&text));
    for found in command.find_iter(&text) {
        assert!(found.as_str().contains("--no-hooks"), "{found:?}");
    }
}

/// Interactive zsh, the default shell of macOS, passes a comment to the command as arguments, and
/// reads a letter after `$NAME:` as a modifier.
#[test]
fn shell_blocks_have_no_comments_or_zsh_modifiers() {
    let modifier = regex::Regex::new(r"\$\w+:[A-Za-z]").unwrap();
    let quoted = regex::Regex::new(r#"'[^']*'|"[^"]*""#).unwrap();
    let comment = regex::Regex::new(r"(?m)(^|\s)#.*").unwrap();
    let (mut checked, mut found) = (0, Vec::new());
    for document in documents() {
        for (language, code) in parse(&document).all_blocks() {
            let typed = match language {
                "sh" | "bash" | "shell" | "zsh" => code.to_owned(),
                "console" => code
                    .split_inclusive('\n')
                    .filter(|line| line.starts_with("$ "))
                    .collect(),
                _ => continue,
            };
            checked += 1;
            if let Some(variable) = modifier.find(&typed) {
                found.push(format!("{}: {}", document.display(), variable.as_str()));
            }
            if let Some(comment) = comment.find(&quoted.replace_all(&typed, "''")) {
                found.push(format!("{}: {}", document.display(), comment.as_str()));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
    assert!(checked > 100, "only {checked} blocks");
}

/// If a user adds `, db` to an unquoted value between braces, YAML reads a separate key.
#[test]
fn annotations_in_flow_style_are_quoted() {
    let unquoted = r#"[aA]nnotations: \{[^}\n]*sluice\.dev/[a-z.-]+: [^"'][^}\n]*"#;
    let unquoted = regex::Regex::new(unquoted).unwrap();
    let mut paths = documents();
    files(&repository().join("examples"), "yaml", &mut paths);
    paths.push(repository().join("charts/sluice/templates/NOTES.txt"));

    let mut found = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        let lines = unquoted.find_iter(&text);
        found.extend(lines.map(|line| format!("{}: {}", path.display(), line.as_str())));
    }
    assert!(found.is_empty(), "{found:#?}");
}

/// Without a version, every pod contacts the registry, and some platforms deny the pod.
#[test]
fn images_of_examples_have_a_version() {
    let image = regex::Regex::new(r#"(?:image: "?|--image=)([\w./-]+)(:[\w.-]+)?"#).unwrap();
    let mut paths = vec![
        repository().join("README.md"),
        repository().join("charts/sluice/templates/NOTES.txt"),
    ];
    files(&repository().join("examples"), "yaml", &mut paths);

    let mut checked = 0;
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        for found in image.captures_iter(&text) {
            let has_version = found.get(2).is_some_and(|tag| tag.as_str() != ":latest");
            assert!(has_version, "{}: {}", path.display(), &found[0]);
            checked += 1;
        }
    }
    assert!(checked > 10, "only {checked} images");
}

/// The tests run the files, so the first pages must display the same objects.
#[test]
fn first_pages_display_the_example_files() {
    let objects = |text: &str| -> Vec<serde_json::Value> {
        text.split("\n---\n")
            .map(|object| serde_yaml::from_str(object).unwrap())
            .collect()
    };
    let displayed = |page: &str| -> Vec<serde_json::Value> {
        parse(&repository().join(page))
            .blocks("yaml")
            .flat_map(objects)
            .collect()
    };
    let limit = objects(&read_repository_file("examples/limits.yaml")).remove(0);
    let job = objects(&read_repository_file("examples/job.yaml")).remove(0);
    let annotation = job["spec"]["template"]["metadata"].clone();

    assert_eq!(displayed("README.md")[..2], [limit.clone(), annotation]);
    assert_eq!(displayed("docs/quick-start.md"), [limit, job]);
}

fn parse(document: &Path) -> Markdown {
    Markdown::parse(&std::fs::read_to_string(document).unwrap())
}

/// Returns whether a link in `document` resolves to a file and, if it has an anchor, to a heading.
fn link_resolves(link: &str, document: &Path) -> bool {
    if link.contains("://") {
        return true;
    }
    let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match target {
        "" => document.to_owned(),
        _ => document.parent().unwrap().join(target),
    };
    let has_heading = || parse(&target).anchors().contains(anchor);
    // mdBook renders the manual's README.md as index.html, but does not rewrite links to it.
    let manual = repository().join("docs");
    let is_broken_on_site = document.starts_with(&manual)
        && target.canonicalize().ok() == manual.join("README.md").canonicalize().ok()
        && !document.ends_with("SUMMARY.md");
    target.exists() && !is_broken_on_site && (anchor.is_empty() || has_heading())
}

#[test]
fn every_link_resolves() {
    let mut broken = Vec::new();
    for document in documents() {
        for link in parse(&document).links() {
            if !link_resolves(link, &document) {
                broken.push(format!("{} -> {link}", document.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// The pages and sections that released binaries, alerts and package metadata link to. GitHub cannot
/// redirect them, so never remove an entry.
const RELEASED_LINKS: &[&str] = &[
    "README.md",
    "python.md",
    "queueing.md#long-running-workloads",
    "runbook.md#a-lock-is-stuck",
    "runbook.md#release-a-dead-holder",
    "runbook.md#sluicedisabledforaday",
    "runbook.md#sluiceholderstuck",
    "runbook.md#sluicenoleader",
    "runbook.md#sluicepausedforaday",
    "runbook.md#sluicepodscannotstart",
    "runbook.md#sluicepresumedreleases",
    "runbook.md#sluicequarantined",
    "runbook.md#sluicerefusedbypolicy",
    "runbook.md#sluicereportold",
    "runbook.md#sluicerequestsbeyondbound",
    "runbook.md#sluicestartuptimeouts",
    "runbook.md#sluiceunguarded",
    "runbook.md#sluicewaitsforaday",
    "runbook.md#sluicewritesrefused",
    "workloads.md#daemonsets",
    "workloads.md#deleting-waiting-pods",
    "workloads.md#deployments-rolling-updates-can-deadlock",
    "workloads.md#jobs",
    "workloads.md#more-replicas-than-slots",
    "workloads.md#statefulsets",
];

#[test]
fn released_links_resolve() {
    let outside_the_manual = repository().join("README.md");
    for link in RELEASED_LINKS {
        assert!(
            link_resolves(&format!("docs/{link}"), &outside_the_manual),
            "installed versions link to docs/{link}; restore that page and heading"
        );
    }
}

#[test]
fn every_link_of_the_product_is_listed_as_released() {
    let mut sources = vec![repository().join("charts/sluice/files/alerts.yaml")];
    for folder in ["src", "crates", "python/src"] {
        files(&repository().join(folder), "rs", &mut sources);
    }
    files(&repository().join("python/sluice"), "py", &mut sources);
    let section = regex::Regex::new(r#"(?:"|/blob/main/docs/)([a-z-]+\.md#[a-z-]+)"#).unwrap();

    let mut found = 0;
    for source in sources {
        let text = std::fs::read_to_string(&source).unwrap();
        for link in section.captures_iter(&text) {
            assert!(
                RELEASED_LINKS.contains(&&link[1]),
                "{} links to {}; add it to RELEASED_LINKS",
                source.display(),
                &link[1]
            );
            found += 1;
        }
    }
    assert!(found > 20, "only {found} links");
}

#[test]
fn site_lists_every_page() {
    let (root, mut pages) = (repository().join("docs"), Vec::new());
    files(&root, "md", &mut pages);
    let summary = read_repository_file("docs/SUMMARY.md");
    let paths = pages.iter().map(|it| it.strip_prefix(&root).unwrap());
    for page in paths.filter(|it| *it != Path::new("SUMMARY.md")) {
        let link = format!("]({})", page.display());
        assert!(summary.contains(&link), "docs/SUMMARY.md lacks {link}");
    }
}

#[test]
fn broken_link_is_detected() {
    let document = repository().join("docs/troubleshooting.md");
    assert!(link_resolves("../CONTRIBUTING.md#add-a-rule", &document));
    assert!(!link_resolves("../CONTRIBUTING.md#add-no-rule", &document));
    assert!(!link_resolves("no-such-page.md", &document));
    assert!(!link_resolves("README.md", &document));
    assert!(link_resolves("../README.md", &document));
}
