//! Checks the published packages, the Docker context, and the scripts in `release/` that need no Helm.
//!
//! `release/binary` gets a stub for Cargo, because its build takes minutes.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::files::{files, read_repository_file, repository, stdout_of};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const REGISTRY: &str = "registry.invalid/team";

/// Runs `release/binary` for a build whose result is this shell script. Returns whether it wrote an archive.
fn try_pack(target: &str, script: &str) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let binary = folder.path().join(format!("{target}/shipped/sluice"));
    fs::create_dir_all(binary.parent().unwrap()).unwrap();
    fs::write(
        folder.path().join("script"),
        format!("#!/bin/sh\n{script}\n"),
    )
    .unwrap();
    let stubs = format!("install script {target}/shipped/sluice && ln -s /bin/true cargo");
    run_in(&folder, &stubs);

    let dist = folder.path().join("dist");
    let path = format!(
        "{}:{}",
        folder.path().display(),
        std::env::var("PATH").unwrap()
    );
    let output = Command::new(repository().join("release/binary"))
        .arg(target)
        .env("PATH", path)
        .env("CARGO_TARGET_DIR", folder.path())
        .env("DIST", &dist)
        .output()
        .unwrap();
    let has_archive = fs::read_dir(dist).unwrap().next().is_some();
    assert_eq!(output.status.success(), has_archive, "{output:?}");
    has_archive
}

#[test]
fn binary_is_run_where_the_host_can() {
    let native = format!("{ARCH}-unknown-linux-musl");
    assert!(try_pack(&native, &format!("echo sluice {VERSION}")));
    assert!(!try_pack(
        &native,
        &format!("echo sluice {VERSION}; exit 1")
    ));
    assert!(!try_pack(&native, "echo sluice 0.0.0"));

    let other = if ARCH == "x86_64" {
        "aarch64"
    } else {
        "x86_64"
    };
    assert!(try_pack(&format!("{other}-unknown-linux-musl"), "exit 1"));
    assert!(try_pack(&format!("{ARCH}-apple-darwin"), "exit 1"));
}

/// The published packages, each with its folder.
const PACKAGES: [(&str, &str); 5] = [
    ("kube-sluice", "."),
    ("kube-sluice-api", "crates/api"),
    ("kube-sluice-client", "crates/client"),
    ("kube-sluice-core", "crates/core"),
    ("sluice-bridge", "crates/bridge"),
];

/// An application can have only one of a crate's compatible versions, so an upper bound would block its updates.
#[test]
fn published_packages_accept_every_compatible_dependency() {
    let mut metadata = Command::new(env!("CARGO"));
    metadata.args(["metadata", "--no-deps", "--format-version=1"]);
    let metadata: Value =
        serde_json::from_slice(&stdout_of(metadata.current_dir(repository()))).unwrap();
    let packages = metadata["packages"].as_array().unwrap();

    for (name, _) in PACKAGES {
        let package = packages.iter().find(|it| it["name"] == name).unwrap();
        for dependency in package["dependencies"].as_array().unwrap() {
            let is_ours = dependency["path"].is_string();
            let is_compatible_range = dependency["req"].as_str().unwrap().starts_with('^');
            assert!(is_ours || is_compatible_range, "{name}: {dependency}");
        }
    }
}

/// Approximates `docker build` without Docker: Cargo can load the workspace from the build context, and every included file is
/// present. The Dockerfile copies the whole context, so that it does not have to list directories.
#[test]
fn docker_context_has_all_build_inputs() {
    let dockerfile = read_repository_file("Dockerfile");
    let copies = dockerfile.lines().filter(|it| it.starts_with("COPY "));
    let first = copies.collect::<Vec<_>>()[0];
    assert_eq!(first, "COPY . .");
    let ignored = read_repository_file(".dockerignore");
    let ignored = ignored.lines().filter(|it| !it.starts_with('#'));
    let ignored: Vec<&str> = ignored.collect();
    let (context, root) = (tempfile::tempdir().unwrap(), repository());
    copy(root, root, context.path(), &ignored);

    let mut metadata = Command::new(env!("CARGO"));
    metadata.args(["metadata", "--locked", "--format-version=1"]);
    stdout_of(metadata.current_dir(context.path()));
    for (_, folder) in PACKAGES {
        for (source, path) in included(&root.join(folder)) {
            let path = path.strip_prefix(root.canonicalize().unwrap()).unwrap();
            let is_there = context.path().join(path).is_file();
            assert!(is_there, "{} includes {path:?}", source.display());
        }
    }
}

/// Docker before version 23, or without the buildx plugin, rejects flags of `RUN` such as `--mount`.
#[test]
fn dockerfile_does_not_need_buildkit() {
    let dockerfile = read_repository_file("Dockerfile");
    for syntax in ["RUN --", "--link", "--chmod", "<<", "# syntax"] {
        assert!(!dockerfile.contains(syntax), "{syntax} needs BuildKit");
    }
}

/// Copies a directory as Docker does, skipping the paths that match these `.dockerignore` lines.
fn copy(root: &Path, from: &Path, to: &Path, ignored: &[&str]) {
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (path, name) = (entry.path(), entry.file_name());
        let is_ignored = ignored.iter().any(|line| match line.strip_prefix("**/") {
            Some(anywhere) => name == anywhere,
            None => {
                assert!(
                    !line.contains(['*', '!', '?', '[']),
                    "{line:?}: this test does not support the pattern"
                );
                path == root.join(line)
            }
        });
        if is_ignored {
            continue;
        }
        let to = to.join(name);
        if entry.file_type().unwrap().is_dir() {
            fs::create_dir(&to).unwrap();
            copy(root, &path, &to, ignored);
        } else if path.is_file() {
            fs::copy(&path, &to).unwrap();
        }
    }
}

/// Finds the files that `cargo package` would omit, without its build, which takes minutes.
#[test]
fn packages_contain_all_included_files() {
    let mut found = 0;
    for (package, folder) in PACKAGES {
        let mut list = Command::new(env!("CARGO"));
        list.args(["package", "--list", "--allow-dirty", "--offline"]);
        list.args(["--package", package]);
        let packaged = String::from_utf8(stdout_of(list.current_dir(repository()))).unwrap();
        let packaged: Vec<&str> = packaged.lines().collect();
        assert!(packaged.contains(&"LICENSE"), "{package} lacks LICENSE");
        let folder = repository().join(folder).canonicalize().unwrap();
        for (source, path) in included(&folder) {
            let path = path.strip_prefix(&folder).unwrap_or(&path);
            let is_there = packaged.contains(&path.to_str().unwrap());
            assert!(is_there, "{} lacks {path:?}", source.display());
            found += 1;
        }
    }
    assert!(found >= 3, "only {found} were found");
}

/// Returns each `include_str!` in a package's non-test code, as the source file and the included file.
fn included(folder: &Path) -> Vec<(PathBuf, PathBuf)> {
    let mut sources = Vec::new();
    files(&folder.join("src"), "rs", &mut sources);
    sources.retain(|it| !it.to_str().unwrap().ends_with("_tests.rs"));
    let mut found = Vec::new();
    for source in sources {
        let text = fs::read_to_string(&source).unwrap();
        let code = text.split("#[cfg(test)]\nmod ").next().unwrap();
        for rest in code.split("include_str!(\"").skip(1) {
            let path = source.with_file_name(rest.split('"').next().unwrap());
            found.push((source.clone(), path.canonicalize().unwrap()));
        }
    }
    found
}

#[test]
fn release_check_rejects_mismatched_tag() {
    let mut check = Command::new(repository().join("release/check"));
    let output = check.args(["v0.0.0", REGISTRY]).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success());
    let expected = format!("the tag is v0.0.0, but Cargo.toml has version {VERSION}");
    assert!(stderr.contains(&expected), "{stderr}");
}

/// Returns a Git repository with a copy of the sources, and no advisories.
fn checkout() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let ignored = [
        ".ci",
        ".git",
        "dist",
        "sluice",
        "**/target",
        "**/.venv",
        "**/__pycache__",
    ];
    copy(repository(), repository(), folder.path(), &ignored);
    run_in(&folder, "mkdir .ci && ln -s /bin/true .ci/advisories");
    run_in(&folder, "git init && git add .");
    folder
}

fn run_in(folder: &TempDir, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(folder.path());
    String::from_utf8(stdout_of(shell.env_remove("REGISTRY"))).unwrap()
}

#[test]
fn release_check_prints_the_fix_for_another_repository() {
    let folder = checkout();
    let fix_and_check = |name: &str, wrong_file: &str| {
        let check = format!("GITHUB_REPOSITORY={name} release/check v{VERSION}");
        let error = run_in(&folder, &format!("! {check} 2>&1"));
        let expected = format!("the repository is {name}, but {wrong_file} names");
        assert!(error.contains(&expected), "{error}");

        run_in(&folder, error.lines().last().unwrap());
        run_in(&folder, &format!("{check} && git add ."));
        let signer = format!("'https://github.com/{name}/.github/workflows/release.yml@");
        assert!(run_in(&folder, "cat release/README.md").contains(&signer));
    };
    // This name is long enough to change where rustfmt wraps a line.
    fix_and_check("Big-Co/concurrency-limits-operator", "Cargo.toml");
    run_in(&folder, "cargo fmt --all --check");

    // A manual rename missed some files, and its new name starts with the old one.
    run_in(
        &folder,
        "sed -i 's|Big-Co/concurrency-limits-operator|&-2|' Cargo.toml",
    );
    fix_and_check(
        "Big-Co/concurrency-limits-operator-2",
        "charts/sluice/Chart.yaml",
    );
}

#[test]
fn registry_defaults_to_the_lower_case_owner() {
    let folder = checkout();
    let registry = "GITHUB_REPOSITORY=Big-Co/Sluice release/registry";
    for (variable, expected) in [("", "ghcr.io/big-co"), (REGISTRY, REGISTRY)] {
        let printed = run_in(&folder, &format!("REGISTRY={variable} {registry}"));
        assert_eq!(printed.trim_end(), expected);
    }

    let check = format!("! REGISTRY=ghcr.io/Big-Co release/check v{VERSION} 2>&1");
    assert!(run_in(&folder, &check).contains("has capitals in its path"));
}

#[test]
fn docs_check_passes_only_for_published_documents() {
    let folder = tempfile::tempdir().unwrap();
    let mut copy = Command::new("cp");
    copy.args(["-R", "Cargo.toml", "release"]);
    stdout_of(copy.arg(folder.path()).current_dir(repository()));
    run_in(
        &folder,
        "mkdir docs && touch docs/install.md && git init && git add .",
    );
    let write = |text: &str| fs::write(folder.path().join("docs/install.md"), text).unwrap();
    let check = format!("release/check-docs {REGISTRY} 2>&1");
    let published = format!(
        "oci://{REGISTRY}/charts/sluice --version {VERSION} /releases/download/v{VERSION}/\n\
         The tests are not published. These slots are not released yet.\n"
    );

    write(&published);
    run_in(&folder, &check);

    for stale in [
        "No image is published yet.",
        "No version is published\nyet.",
        "These commands work once a release exists.",
        "## 0.1.0 (not released yet)",
    ] {
        write(&format!("{published}{stale}"));
        let error = run_in(&folder, &format!("! {check}"));
        assert!(error.contains("\ndocs/install.md:3: "), "{stale}: {error}");
    }
    for (ours, other) in [(REGISTRY, "ghcr.io/other"), (VERSION, "0.0.0")] {
        write(&published.replace(ours, other));
        let error = run_in(&folder, &format!("! {check}"));
        assert!(error.contains("does not install this release"), "{error}");
    }
}
