//! Architecture tests: the core is pure, and its package has no dependencies.
//!
//! Lints in `crates/core/src/lib.rs` ban the standard library's clocks, randomness, I/O and
//! hash-ordered maps. Dependencies between the core's modules are acyclic, and each module keeps
//! its state private.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files::{files, read_repository_file, repository};

/// Runs Cargo in the repository, and returns its stdout.
fn cargo<'a>(arguments: impl IntoIterator<Item = &'a str>) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo
        .args(arguments)
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the dependency tree of a package, one crate per line.
fn crates_of(package: &str, arguments: &[&str]) -> String {
    let tree = "tree --locked --edges normal,build --prefix none --package".split(' ');
    cargo(tree.chain([package]).chain(arguments.iter().copied()))
}

#[test]
fn core_has_no_dependencies() {
    let tree = crates_of("kube-sluice-core", &["--all-features"]);
    assert_eq!(tree.lines().count(), 1, "{tree}");
}

/// The core forbids the `disallowed_*` lints, which check only what `clippy.toml` lists.
#[test]
fn ledger_forbids_clocks_randomness_and_hash_maps() {
    let config = read_repository_file("clippy.toml");
    let paths = "std::time::Instant::now std::time::SystemTime::now fastrand::u64 std::env::var \
        std::thread::spawn std::collections::HashMap std::collections::HashSet std::time::Instant \
        std::time::SystemTime std::fs::File std::print std::println std::eprint std::eprintln";
    for path in paths.split(' ') {
        let entry = format!("{{ path = \"{path}\"");
        let is_listed = config.lines().any(|line| line.trim().starts_with(&entry));
        assert!(is_listed, "clippy.toml does not disallow {path}");
    }

    // Clippy reads only the configuration that is nearest to a package.
    for folder in ["crates", "crates/core"] {
        for name in ["clippy.toml", ".clippy.toml"] {
            let path = repository().join(folder).join(name);
            assert!(!path.exists(), "{path:?} overrides the root's clippy.toml");
        }
    }
}

/// Source folders, each with its modules from the lowest layer to the highest. A module may use only
/// earlier ones. Unlisted modules form the top layer.
const LAYERS: [(&str, &str); 11] = [
    (
        "crates/api/src",
        "duration key worker names slot_names rules spec request status via granted limit claim lock",
    ),
    (
        "crates/core/src",
        "data messages limit queue request ledger",
    ),
    (
        "crates/client/src",
        "data rate_account convert store cluster embedded holder engine claim reuse client",
    ),
    (
        "src",
        "certificate listener election controller webhook cli",
    ),
    (
        "src/cli",
        "command_line exit api_error error objects output poll args query live acquire history inspect change admin completion",
    ),
    ("src/webhook", "patch apply pod_group mutate mutate_job"),
    ("src/cli/acquire", "process acquisition"),
    ("src/cli/acquire/acquisition", "keys"),
    ("src/cli/query", "model read report"),
    (
        "crates/bridge/src",
        "error sync context cancel portal inbox engine cancelled shared call io waiter worker",
    ),
    (
        "python/src",
        "util fork_local exception site limit_status errors time spec request_args pending_state loop_waker \
         gevent wait logs ready pending held cancel_on_loss stop_on_loss own_blocks slots with_blocks \
         exit guard locks connection options client default_client request lock client_methods",
    ),
];
/// Folders of the ledger that have state.
const WITH_STATE: [&str; 3] = ["limit", "queue", "request"];

/// Returns the path and code of each file of a module, without tests.
fn module(folder: &Path, name: &str) -> Vec<(String, String)> {
    let file = folder.join(format!("{name}.rs"));
    let mut found: Vec<PathBuf> = Some(file).into_iter().filter(|it| it.is_file()).collect();
    if folder.join(name).is_dir() {
        files(&folder.join(name), "rs", &mut found);
    }
    assert!(!found.is_empty(), "there is no module {name}");
    let is_code = |path: &PathBuf| {
        let path = path.to_string_lossy();
        path.ends_with(".rs")
            && !path.contains("_tests")
            && !path.contains("/tests/")
            && !path.ends_with("/tests.rs")
    };
    found.retain(is_code);
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).unwrap();
        (path.display().to_string(), without_test_items(&text))
    };
    found.into_iter().map(read).collect()
}

/// Removes the items that have `#[cfg(test)]`. Their ends are found by rustfmt's indentation.
fn without_test_items(text: &str) -> String {
    let mut code = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(indent) = line.strip_suffix("#[cfg(test)]") {
            let mut item = lines.by_ref().filter_map(|it| it.strip_prefix(indent));
            item.find(|it| !it.starts_with([' ', '/']) && it.ends_with([';', '}', ',']));
        } else {
            code.extend([line, "\n"]);
        }
    }
    code
}

#[test]
fn code_after_a_test_item_is_checked() {
    let text = "#[cfg(test)]\nmod a;\nuse b;\n#[cfg(test)]\nmod c {\n    use d;\n}\nuse e;\n";
    assert_eq!(without_test_items(text), "use b;\nuse e;\n");
}

/// Returns the import prefix of the modules in a source folder, such as `crate::cli::`.
fn path_of(folder: &str) -> String {
    let inside = folder.rsplit_once("src").map_or("", |(_, inside)| inside);
    format!("crate{}::", inside.replace('/', "::"))
}

/// Returns the modules that `code` references through the prefix `path`.
fn named_in(code: &str, path: &str) -> Vec<String> {
    let parts = code.split(path).skip(1);
    let word = |rest: &str| {
        let word = rest.chars();
        word.take_while(|it| it.is_alphanumeric() || *it == '_')
            .collect()
    };
    parts.map(word).collect()
}

/// Returns the imported types to which `code` adds `pub(crate)` methods. Lower layers could call those methods without
/// importing this module.
fn hidden_methods(code: &str, path: &str) -> Vec<String> {
    let uses = code.split("use ").skip(1);
    let uses = uses.filter_map(|it| it.split(';').next()?.strip_prefix(path));
    let used: Vec<&str> = uses
        .flat_map(|it| it.split(|letter: char| !letter.is_alphanumeric()))
        .collect();
    let blocks = code.split("\nimpl ").skip(1);
    let added = blocks.filter_map(|block| {
        let of = block.split([' ', '<']).next()?;
        let methods = block.split("\n}\n").next()?;
        (used.contains(&of) && methods.contains("pub(crate)")).then(|| of.to_owned())
    });
    added.collect()
}

/// Returns the path and code of each file in a folder of the core, without tests.
fn sources(folder: &str) -> Vec<(String, String)> {
    let root = repository().join("crates/core/src");
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root.join(folder)).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() || name.ends_with("_tests.rs") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        found.push((format!("{folder}/{name}"), without_test_items(&text)));
    }
    assert!(!found.is_empty(), "{folder} is empty");
    found
}

#[test]
fn modules_import_only_lower_layers() {
    for (folder, order) in LAYERS {
        let (root, path) = (repository().join(folder), path_of(folder));
        let order: Vec<&str> = order.split(' ').collect();
        let is_module =
            |name: &str| root.join(name).is_dir() || root.join(format!("{name}.rs")).is_file();
        for (layer, name) in order.iter().enumerate() {
            let may_use = &order[..=layer];
            for (file, code) in module(&root, name) {
                assert!(
                    !code.contains(&format!("use {path}{{")),
                    "{file}: `use {path}{{` hides names from this test; import each module separately"
                );
                let hidden = hidden_methods(&code, &path);
                assert!(
                    hidden.is_empty(),
                    "{file} adds methods to {hidden:?} of another module: use free functions instead"
                );
                let is_root = file.ends_with(&format!("/{name}.rs"))
                    || file.ends_with(&format!("/{name}/mod.rs"));
                assert!(
                    !(is_root && code.contains("use super::")),
                    "{file} leaves its module by `super::`: use `crate::…`"
                );
                for used in named_in(&code, &path) {
                    assert!(
                        may_use.contains(&used.as_str()) || !is_module(&used),
                        "{file} uses `{used}`, which is in a higher layer than {name}"
                    );
                }
            }
        }
    }
}

/// Returns the names that `code` imports through `prefix`, including those in a list such as `super::{a, b}`.
fn imported_through(code: &str, prefix: &str) -> Vec<String> {
    let lists = code.split(prefix).skip(1);
    let lists = lists.filter_map(|rest| rest.strip_prefix('{')?.split(';').next());
    let listed = lists.flat_map(|list| {
        list.split(',')
            .map(|name| format!("{prefix}{}", name.trim()))
    });
    let paths: String = listed.map(|path| path + " ").collect();
    named_in(&format!("{code}{paths}"), prefix)
}

/// These folders have no fixed layers, and their modules import each other through `super::`.
#[test]
fn sibling_modules_have_no_import_cycles() {
    for folder in ["src/cli/live", "src/cli/query/read"] {
        let root = repository().join(folder);
        let mut imports: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (file, code) in module(root.parent().unwrap(), folder.rsplit('/').next().unwrap()) {
            let path = Path::new(&file).strip_prefix(&root).unwrap();
            let name = Path::new(path.iter().next().unwrap()).with_extension("");
            let lines = code.lines().filter(|line| !line.trim().starts_with("//"));
            let code: String = lines.collect();

            let used = imports.entry(name.display().to_string()).or_default();
            used.extend(imported_through(&code, &path_of(folder)));
            let depth = path.iter().count();
            used.extend(imported_through(&code, &"super::".repeat(depth)));
        }

        while let Some((lowest, _)) = imports.iter().find(|(name, used)| {
            used.iter()
                .all(|other| other == *name || !imports.contains_key(other))
        }) {
            imports.remove(&lowest.clone());
        }
        let remaining = imports.keys();
        assert!(
            imports.is_empty(),
            "{folder} has an import cycle among {remaining:?}"
        );
    }
}

/// kube's helpers take any 404 for a missing object, including a proxy's.
#[test]
fn only_one_module_decides_absence() {
    for folder in ["src", "crates/client/src"] {
        let (parent, name) = folder.rsplit_once('/').unwrap_or(("", folder));
        for (path, code) in module(&repository().join(parent), name) {
            for pattern in [".get_opt(", ".get_metadata_opt(", "status.is_not_found()"] {
                assert!(
                    !code.contains(pattern),
                    "{path} calls {pattern}; use apiserver::get_opt or apiserver::optional"
                );
            }
        }
    }
}

#[test]
fn ledger_folders_use_absolute_paths() {
    let (folder, order) = LAYERS[1];
    for name in order.split(' ') {
        for (file, code) in module(&repository().join(folder), name) {
            assert!(
                !code.contains("super::super"),
                "{file} leaves its folder by `super::super`: use `crate::…`"
            );
        }
    }
}

/// A relative path would hide an import from `modules_import_only_lower_layers`.
#[test]
fn query_layers_use_absolute_paths() {
    for (file, code) in module(&repository().join("src/cli"), "query") {
        assert!(
            !code.contains("super::super"),
            "{file} leaves its folder by `super::super`: use `crate::…`"
        );
    }
}

/// A re-export or a relative path would hide an import from `modules_import_only_lower_layers`.
#[test]
fn bridge_imports_name_their_module() {
    let root = repository().join("crates/bridge");
    for (file, code) in module(&root, "src") {
        let lines = code.lines().filter(|line| !line.trim().starts_with("//"));
        let code: String = lines.collect();
        assert!(!code.contains("super::"), "{file}: use `crate::…`");
        for name in named_in(&code, "crate::") {
            let is_module = root.join(format!("src/{name}.rs")).is_file();
            assert!(is_module, "{file} uses the re-export `{name}`");
        }
    }
}

/// State is private to its folder. Folders exchange only plain values, from `values.rs` and `context.rs`.
#[test]
fn ledger_state_is_private_to_its_folder() {
    for folder in WITH_STATE {
        for (file, code) in sources(folder) {
            if file.ends_with("/values.rs") || file.ends_with("/context.rs") {
                assert!(!code.contains("&mut self"), "{file} has mutating methods");
                continue;
            }
            let is_root = file.ends_with("/mod.rs");
            for line in code.lines().map(str::trim) {
                let item = line.strip_prefix("pub(crate) ");
                let item = item.or_else(|| line.strip_prefix("pub(super) ").filter(|_| is_root));
                let field = item.and_then(|item| item.split_once(": "));
                let is_field = field.is_some_and(|(name, _)| {
                    name.chars().all(|it| it.is_ascii_lowercase() || it == '_')
                });
                assert!(!is_field, "{file} exposes a field: {line}");
            }
        }
    }
}

#[test]
fn client_feature_excludes_controller_and_cli() {
    let features = ["--no-default-features", "--features", "client"];
    let tree = crates_of("kube-sluice", &features);
    assert!(tree.contains("kube-client"), "{tree}");
    for absent in [
        "kube-runtime",
        "clap",
        "crossterm",
        "json-patch",
        "prometheus-client",
        "ratatui",
        "tracing-subscriber",
    ] {
        let found = tree
            .lines()
            .any(|line| line.starts_with(&format!("{absent} ")));
        assert!(!found, "feature client depends on {absent}:\n{tree}");
    }
}

/// k8s-openapi builds with exactly one version feature, which a library must leave to its application.
#[test]
fn only_final_artifacts_and_tests_select_a_kubernetes_version() {
    let versions = |package, arguments: &str| {
        let mut arguments = Vec::from_iter(arguments.split_whitespace());
        arguments.extend(["--format", "{p} {f}"]);
        let tree = crates_of(package, &arguments);
        let line = tree.lines().find(|line| line.starts_with("k8s-openapi "));
        line.unwrap().matches("v1_").count()
    };
    for (package, arguments, expected) in [
        ("kube-sluice", "--no-default-features --features client", 0),
        (
            "kube-sluice",
            "--no-default-features --features controller",
            1,
        ),
        ("kube-sluice", "--no-default-features --edges dev", 1),
        ("kube-sluice-api", "--all-features", 0),
        ("kube-sluice-api", "--edges dev", 1),
        ("kube-sluice-client", "--all-features", 0),
        ("kube-sluice-client", "--edges dev", 1),
        ("sluice-python", "", 1),
        ("sluice-testenv", "", 1),
    ] {
        assert_eq!(
            versions(package, arguments),
            expected,
            "{package} {arguments}"
        );
    }
}

/// A change to the controller or the CLI must not rebuild these.
#[test]
fn sdks_and_testenv_do_not_depend_on_root_package() {
    for (package, edges) in [
        ("sluice-python", "normal"),
        ("kube-sluice-client", "dev"),
        ("sluice-testenv", "dev"),
    ] {
        let tree = crates_of(package, &["--edges", edges]);
        assert!(tree.contains("kube-client "), "{package}:\n{tree}");
        let found = tree.lines().any(|line| line.starts_with("kube-sluice "));
        assert!(!found, "{package}:\n{tree}");
    }
}

fn cargo_metadata() -> serde_json::Value {
    let metadata = cargo("metadata --offline --no-deps --format-version 1".split(' '));
    serde_json::from_str(&metadata).unwrap()
}

/// `cargo test` runs the suites of the default members. Nothing would run another suite that no script lists.
#[test]
fn every_suite_is_run() {
    let metadata = cargo_metadata();
    let defaults = metadata["workspace_default_members"].as_array().unwrap();
    let scripts = ["tests/run", ".ci/lint", ".ci/long"]
        .map(read_repository_file)
        .concat();
    let listed: Vec<&str> = scripts.split([' ', '(', ')', '\n']).collect();
    for package in metadata["packages"].as_array().unwrap() {
        let targets = package["targets"].as_array().unwrap().iter();
        for suite in targets.filter(|target| target["kind"][0] == "test") {
            let option = format!("--test={}", suite["name"].as_str().unwrap());
            let is_default = defaults.contains(&package["id"]);
            assert_ne!(listed.contains(&option.as_str()), is_default, "{option}");
        }
    }
}

/// Targets without tests set `test = false` and `doctest = false`, to save an executable. Cargo would silently skip a test
/// that is added to one.
#[test]
fn targets_with_tests_are_tested() {
    let metadata = cargo_metadata();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let mut checked = 0;
    for target in packages.flat_map(|it| it["targets"].as_array().unwrap()) {
        let root = PathBuf::from(target["src_path"].as_str().unwrap());
        let mut sources = Vec::new();
        match target["kind"][0].as_str().unwrap() {
            "bin" => sources.push(root),
            "lib" | "cdylib" => files(root.parent().unwrap(), "rs", &mut sources),
            _ => continue,
        }
        for source in sources {
            let text = std::fs::read_to_string(&source).unwrap();
            let has_test = text.contains("#[test]") || text.contains("#[tokio::test");
            assert!(target["test"] == true || !has_test, "{source:?} has a test");
            let fences = text
                .lines()
                .filter_map(|it| it.trim().get(3..)?.strip_prefix(" ```"));
            let has_doctest = fences
                .step_by(2)
                .any(|it| ["", "rust", "no_run"].contains(&it));
            assert!(
                target["doctest"] == true || !has_doctest,
                "{source:?} has a doctest"
            );
            checked += usize::from(target["test"] == false);
        }
    }
    assert!(
        checked > 100,
        "only {checked} files are in untested targets"
    );
}
