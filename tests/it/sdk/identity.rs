//! Tests a user whose name includes a session that changes with each login, as on EKS.

use serde_json::json;

use super::helpers::{builder, finish_empty};
use crate::support::Fixture;

/// Number of prepared logins. The test takes less than a minute, and needs a new login about every six seconds.
const LOGINS: usize = 20;

/// A credential plugin: it returns the certificate of the next login, which is valid for nine seconds.
const PLUGIN: &str = r#"
echo >> "$1/logins"
n=$(wc -l < "$1/logins" | tr -d ' ')
sed "s/UNTIL/$(date -u -d '+9 seconds' +%Y-%m-%dT%H:%M:%SZ)/" "$1/$n.json"
"#;

#[tokio::test]
async fn claim_follows_its_holder_to_the_next_login() {
    let fixture = Fixture::with_limit("sdk-login", "gpu", 1).await;
    let folder = tempfile::tempdir().unwrap();
    for login in 1..=LOGINS {
        let user = format!("dev/session-{login}");
        let issued = fixture.plane().client_certificate(&user, "system:masters");
        let (certificate, key) = issued.unwrap();
        let status = json!({"clientCertificateData": certificate, "clientKeyData": key, "expirationTimestamp": "UNTIL"});
        let credential = json!({"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": status});
        std::fs::write(
            folder.path().join(format!("{login}.json")),
            credential.to_string(),
        )
        .unwrap();
    }
    let mut config = fixture.plane().config();
    config.auth_info = serde_json::from_value(json!({"exec": {
        "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
        "command": "sh", "args": ["-c", PLUGIN, "plugin", folder.path()],
    }}))
    .unwrap();
    let client = builder(&fixture).config(config).connect().await.unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    // This takes longer than a lease. Each renewal uses the login that the holder has at that time.
    for login in 1..=4 {
        let user = format!("dev/session-{login}");
        fixture
            .wait_for(&format!("claim of {user}"), async || {
                fixture
                    .list_claims()
                    .await
                    .iter()
                    .all(|claim| claim.spec.user == user)
            })
            .await;
        assert_eq!(slots.check(), Ok(()), "{user}");
    }
    slots.release().await.unwrap();
    // The next claim belongs to the newest login.
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    slots.release().await.unwrap();
    drop(client);
    finish_empty(fixture, "gpu").await;
}
