//! Tests that the server accepts the manifests in `examples/`.

use super::cluster::policy_cluster;
use crate::support::repository;

#[tokio::test]
#[ignore = "full"]
async fn server_accepts_every_example() {
    let cluster = policy_cluster("examples").await;
    let mut seen = 0;
    for entry in std::fs::read_dir(repository().join("examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        seen += 1;
        let path = path.display().to_string();
        let arguments = [
            "apply",
            "--dry-run=server",
            "--validate=strict",
            "-n",
            &cluster.namespace,
            "-f",
            &path,
        ];
        let output = tokio::process::Command::from(cluster.plane.kubectl(&arguments).unwrap())
            .output()
            .await
            .unwrap();
        assert!(
            output.status.success(),
            "{path}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    assert!(seen >= 4, "{seen} manifests");
}
