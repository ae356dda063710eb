//! Hold scenario for an installed release: users who have only the claimer role, under the
//! admission policies.

use std::path::Path;

use super::helm::RELEASE;
use super::scenarios::TestNamespace;
use crate::support::run_async;

/// Runs `sluice` with this kubeconfig. Returns its exit code and all of its output.
async fn sluice(ns: &TestNamespace, kubeconfig: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = ns.sluice_command(line);
    command.env("KUBECONFIG", kubeconfig);
    let output = run_async(command).await;
    (output.code, output.text())
}

/// The two users are two logins of one role on EKS, where the session is part of the user name.
pub(super) async fn hold_belongs_to_its_user(ns: &TestNamespace) {
    ns.create_ready_limit("staging", 1).await;
    ns.run_kubectl(&format!(
        "create rolebinding developers --clusterrole={RELEASE}-claimer --group=developers"
    ));
    let login = |name| ns.plane().kubeconfig_as(name, &["developers"]).unwrap();
    let (first, second) = (login("dev-session-1"), login("dev-session-2"));
    let is_bound = async || sluice(ns, &first, "get staging").await.0 == Some(0);
    ns.wait_for("the role to be bound", is_bound).await;
    let hold = "hold staging --for 1h --id demo";
    for (user, line, code, text) in [
        (&first, hold, 0, "claim/demo holds staging until"),
        (&first, "hold claim/demo --for 2h", 0, "claim/demo holds"),
        (
            &second,
            "hold claim/demo --for 3h",
            123,
            "role_session_name",
        ),
        (&second, hold, 123, "belongs to \"dev-session-1\""),
        (
            &second,
            "release claim/demo",
            1,
            "belongs to \"dev-session-1\"",
        ),
        (&second, "hold staging --for 1h --timeout 1s", 124, "demo"),
        (
            &first,
            "hold lock/new --create --for 1h",
            123,
            "sluice-admin",
        ),
        (&first, "release claim/demo", 0, "its slots are free"),
    ] {
        let (found, output) = sluice(ns, user, line).await;
        assert!(
            found == Some(code) && output.contains(text),
            "{line}: {found:?}: {output}"
        );
    }
    ns.wait_for_holders("staging", []).await;
}
