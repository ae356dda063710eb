//! Tests that the scripts in `release/` produce complete, consistent and installable artifacts,
//! using a stub binary.
//!
//! Requires Python 3 and Helm. `tests/repository` checks the other scripts.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::chart::helm::{Helm, documents};
use crate::chart::render::NEWEST;
use crate::support::{repository, stdout_of};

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
        stdout_of(tar.arg("-C").arg(files.path()).arg("sluice"));
    }
    let wheel = format!("kube_sluice-{VERSION}-cp314-abi3-any.whl");
    fs::write(dist.join(wheel), "wheel").unwrap();
    let helm = Helm::offline().await;
    let mut assemble = Command::new(repository().join("release/assemble"));
    assemble.args([REGISTRY, URL]).env("DIST", dist);
    // Set as in a GitHub workflow, so that no Git checkout is needed.
    assemble.envs([("GITHUB_SHA", "0123"), ("GITHUB_REF", "refs/tags/v0")]);
    stdout_of(assemble.env("HELM", helm.program()));

    stdout_of(
        Command::new("sha256sum")
            .args(["--check", "--strict", "SHA256SUMS"])
            .current_dir(dist),
    );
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

/// skopeo tries to chown the directories that it has to create to root, which fails for every other user.
fn image_archive_lists_its_directories(dist: &Path) {
    let mut tar = Command::new("tar");
    let listing = stdout_of(tar.arg("-tf").arg(dist.join("sluice-image.tar")));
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
        let plain = stdout_of(Command::new("gzip").arg("-dc").arg(&packed));
        let digest = format!("sha256:{}", sha256(&plain));
        assert_eq!(config["rootfs"]["diff_ids"], serde_json::json!([digest]));
        let files = unpacked(&packed);
        let names = fs::read_dir(files.path()).unwrap();
        let mut names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["LICENSE", "sluice"]);
        let stdout = stdout_of(&mut Command::new(files.path().join("sluice")));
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

fn unpacked(archive: &Path) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    stdout_of(tar.arg("-xf").arg(archive).arg("-C").arg(folder.path()));
    folder
}

fn sha256(content: &[u8]) -> String {
    Sha256::digest(content)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
