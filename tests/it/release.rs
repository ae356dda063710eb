//! Tests that the scripts in `release/` produce complete, consistent and installable artifacts,
//! using a stub binary.
//!
//! Requires Python 3. `release/binary` gets a stub for Cargo, because its build takes minutes.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::chart::helm::{Helm, documents};
use crate::chart::render::NEWEST;
use crate::support::files;
use crate::support::{read_repository_file, repository};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const REGISTRY: &str = "registry.invalid/team";
const URL: &str = "https://example.invalid/download";
/// A stub for the binary.
const BINARY: &str = "#!/bin/sh\necho sluice\n";
/// The platforms for which this test creates archives.
const PLATFORMS: [(&str, &str); 3] = [("darwin", "arm64"), ("linux", "amd64"), ("linux", "arm64")];

#[tokio::test]
async fn release_artifacts_are_complete_and_consistent() {
    let dist = tempfile::tempdir().unwrap();
    let dist = dist.path();
    for (os, arch) in PLATFORMS {
        let files = tempfile::tempdir().unwrap();
        fs::write(files.path().join("sluice"), BINARY).unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-czf")
            .arg(dist.join(format!("sluice-{os}-{arch}.tar.gz")));
        run(tar.arg("-C").arg(files.path()).arg("sluice"));
    }
    let wheel = format!("kube_sluice-{VERSION}-cp314-abi3-any.whl");
    fs::write(dist.join(wheel), "wheel").unwrap();
    let helm = Helm::offline().await;
    let mut assemble = Command::new(repository().join("release/assemble"));
    assemble.args([REGISTRY, URL]).env("DIST", dist);
    // Set as in a GitHub workflow, so that no Git checkout is needed.
    assemble.envs([("GITHUB_SHA", "0123"), ("GITHUB_REF", "refs/tags/v0")]);
    run(assemble.env("HELM", helm.program()));

    run(Command::new("sha256sum")
        .args(["--check", "--strict", "SHA256SUMS"])
        .current_dir(dist));
    image_has_only_binary_and_license(dist);
    image_archive_lists_its_directories(dist);
    krew_manifest_matches_archives(dist);
    let chart = dist.join(format!("sluice-{VERSION}.tgz"));
    let chart = chart.to_str().unwrap();
    let readme = helm.run(&["show", "readme", chart]).await.unwrap();
    let install =
        format!("```sh\nhelm install sluice oci://{REGISTRY}/charts/sluice --version {VERSION} \\");
    assert!(readme.contains(&install), "{readme}");
    let template = ["template", "sluice", chart, "--kube-version", NEWEST];
    let rendered = helm.run(&template).await.unwrap();
    let manifest = |file| fs::read_to_string(dist.join(file)).unwrap();
    let older = manifest("install-before-1.36.yaml");
    for text in [rendered, manifest("install.yaml"), older] {
        let objects = documents(&text);
        let mut deployments = objects.iter().filter(|it| it["kind"] == "Deployment");
        let pod = &deployments.next().unwrap()["spec"]["template"]["spec"];
        let image = format!("{REGISTRY}/sluice:{VERSION}");
        assert_eq!(pod["containers"][0]["image"], image);
    }
    sbom_and_provenance_match_artifacts(dist);
}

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
    let metadata: Value = serde_json::from_slice(&run(metadata.current_dir(repository()))).unwrap();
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
    run(metadata.current_dir(context.path()));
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
        let packaged = String::from_utf8(run(list.current_dir(repository()))).unwrap();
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

/// skopeo tries to chown the directories that it has to create to root, which fails for every other user.
fn image_archive_lists_its_directories(dist: &Path) {
    let mut tar = Command::new("tar");
    let listing = run(tar.arg("-tf").arg(dist.join("sluice-image.tar")));
    let listing = String::from_utf8(listing).unwrap();
    assert!(listing.starts_with("blobs/\nblobs/sha256/\n"), "{listing}");
}

fn image_has_only_binary_and_license(dist: &Path) {
    let layout = unpacked(&dist.join("sluice-image.tar"));
    let layout = layout.path();
    let blob = |descriptor: &Value| -> Vec<u8> {
        let digest = descriptor["digest"].as_str().unwrap();
        let (_, hex) = digest.split_once("sha256:").unwrap();
        let content = fs::read(layout.join("blobs/sha256").join(hex)).unwrap();
        assert_eq!(sha256(&content), hex);
        assert_eq!(descriptor["size"], content.len());
        content
    };
    let json = |text: &[u8]| -> Value { serde_json::from_slice(text).unwrap() };
    let top = json(&fs::read(layout.join("index.json")).unwrap());
    let index = json(&blob(&top["manifests"][0]));
    let mut platforms = Vec::new();
    for variant in index["manifests"].as_array().unwrap() {
        let manifest = json(&blob(variant));
        let config = json(&blob(&manifest["config"]));
        assert_eq!(config["config"]["Entrypoint"][0], "/sluice");
        let source = &config["config"]["Labels"]["org.opencontainers.image.source"];
        assert_eq!(source, "https://github.com/sluice-dev/sluice");
        assert_eq!(config["architecture"], variant["platform"]["architecture"]);
        platforms.push(config["architecture"].as_str().unwrap().to_owned());
        let [layer] = &manifest["layers"].as_array().unwrap()[..] else {
            panic!("{manifest}");
        };
        let packed = layout.join("layer.tar.gz");
        fs::write(&packed, blob(layer)).unwrap();
        let plain = run(Command::new("gzip").arg("-dc").arg(&packed));
        let digest = format!("sha256:{}", sha256(&plain));
        assert_eq!(config["rootfs"]["diff_ids"], serde_json::json!([digest]));
        let files = unpacked(&packed);
        let names = fs::read_dir(files.path()).unwrap();
        let mut names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["LICENSE", "sluice"]);
        let stdout = run(&mut Command::new(files.path().join("sluice")));
        assert_eq!(
            stdout, b"sluice\n",
            "failed to run the binary from the image"
        );
    }
    assert_eq!(platforms, ["amd64", "arm64"]);
}

fn krew_manifest_matches_archives(dist: &Path) {
    let text = fs::read_to_string(dist.join("krew.yaml")).unwrap();
    let plugin: Value = serde_yaml::from_str(&text).unwrap();
    assert_eq!(plugin["spec"]["version"], format!("v{VERSION}"));
    let listed = plugin["spec"]["platforms"].as_array().unwrap();
    assert_eq!(listed.len(), PLATFORMS.len());
    for (listed, (os, arch)) in listed.iter().zip(PLATFORMS) {
        let archive = format!("sluice-{os}-{arch}.tar.gz");
        let labels = serde_json::json!({"os": os, "arch": arch});
        assert_eq!(listed["selector"]["matchLabels"], labels);
        assert_eq!(listed["uri"], format!("{URL}/{archive}"));
        assert_eq!(
            listed["sha256"],
            sha256(&fs::read(dist.join(archive)).unwrap())
        );
    }
}

/// Checks the SBOM and the provenance statement.
fn sbom_and_provenance_match_artifacts(dist: &Path) {
    let read = |name: &str| -> Value {
        serde_json::from_slice(&fs::read(dist.join(name)).unwrap()).unwrap()
    };
    let crates = read("sluice.cdx.json");
    let crates = crates["components"].as_array().unwrap();
    let has = |name: &str| crates.iter().any(|it| it["name"] == name);
    assert!(has("kube") && has("clap") && has("ring"));
    assert!(
        !has("proptest") && !has("sluice-testenv"),
        "the SBOM lists test-only dependencies"
    );
    let provenance = read("provenance.json");
    let subjects = provenance["subject"].as_array().unwrap();
    // The archives, the wheel, the image, the chart and two manifests.
    assert_eq!(subjects.len(), PLATFORMS.len() + 5);
    for subject in subjects {
        let file = dist.join(subject["name"].as_str().unwrap());
        assert_eq!(
            subject["digest"]["sha256"],
            sha256(&fs::read(file).unwrap())
        );
    }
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
    String::from_utf8(run(shell.env_remove("REGISTRY"))).unwrap()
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
    run(copy.arg(folder.path()).current_dir(repository()));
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

fn unpacked(archive: &Path) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    run(tar.arg("-xf").arg(archive).arg("-C").arg(folder.path()));
    folder
}

fn sha256(content: &[u8]) -> String {
    Sha256::digest(content)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Runs a command, asserts that it succeeds, and returns its stdout.
fn run(command: &mut Command) -> Vec<u8> {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}");
    output.stdout
}
