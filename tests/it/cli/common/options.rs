//! Tests that an option that is accepted but not fully effective causes a warning without failing
//! the command.

use serde_json::json;

use crate::cli::acquire::script;
use crate::support::{Fixture, Output, run_to_exit};

#[tokio::test]
async fn ineffective_options_cause_a_warning() {
    let fixture = Fixture::new("cli-options").await;
    let spec = json!({"slots": 9, "leaseDurationSeconds": 20});
    fixture.create_ready_limit_with("gpu", spec).await;
    let decay = json!({"slots": 1, "perSeconds": 1});
    fixture
        .create_ready_limit_with("api", json!({"slots": 9, "decay": decay}))
        .await;
    fixture.create_ready_lock("door").await;
    fixture.create_family("build", 1).await;
    let lease = "--lease is lowered from 60 s to 20 s";
    let worker = "--worker w1 has no effect";
    let create = "create new --slots 1 --dry-run";
    for (command, rest, warning) in [
        ("run", "--slots gpu --lease 1m -- true", lease),
        ("acquire --parent $$", "--slots gpu --lease 1m", lease),
        ("run", "--slots gpu --worker w1 -q -- true", worker),
        ("lock door", "--worker w1 -- true", worker),
        ("acquire --parent $$", "--slots gpu --worker w1", worker),
        ("rate-limit api", "--worker w1", worker),
        (
            "lock door",
            "--holder \"$(seq 500)\" -- true",
            "--holder is truncated",
        ),
        (
            "release",
            "claim/$(sluice acquire -n $NS --parent $$ --lock door) --force",
            "--force has no effect",
        ),
        (
            create,
            "--order Strict --reserve-after-seconds 5",
            "--reserve-after-seconds has no effect",
        ),
        (
            create,
            "--release-policy Confirmed --settle-seconds 5",
            "--settle-seconds has no effect",
        ),
        (
            create,
            "--per-worker --override w=1 --override w=2",
            "--override w=1 has no effect",
        ),
        (
            "run",
            "--slots gpu,build --worker w1 --lease 20s -- true",
            "",
        ),
        (create, "--reserve-after-seconds 5 --settle-seconds 5", ""),
    ] {
        let text = format!("sluice {command} -n $NS {rest}; exit");
        let Output { code, stderr, .. } = run_to_exit(&mut script(&fixture, &text));
        assert_eq!(code, Some(0), "{text}: {stderr}");
        let count = stderr.matches(&format!("warning: {warning}")).count();
        assert_eq!(count, usize::from(!warning.is_empty()), "{text}: {stderr}");
    }
    fixture.finish().await;
}
