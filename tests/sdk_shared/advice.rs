//! Checks the advice and the escaping of errors, with the controller's real statuses.

use std::time::Duration;

use sluice::client::{Advice, Explanation, LockManager as _};

use super::Backend;

pub(crate) async fn advice_follows_from_the_cause(backend: &impl Backend) {
    backend.create_limit("warehouse", 2).await;
    backend.create_family("disk", 1).await;
    backend.create_lock("nightly").await;
    let client = backend.client().await;
    let mut errors = Vec::new();
    for (request, advice) in [
        (client.concurrency("other"), Some(Advice::CreateOrIgnore)),
        (client.concurrency("nightly"), Some(Advice::RequestAsLock)),
        (
            client.request().lock("warehouse"),
            Some(Advice::RequestAsLimit),
        ),
        (client.concurrency("disk"), Some(Advice::NameWorker)),
        (client.concurrency("warehous"), None),
        (client.concurrency("warehouse=3"), None),
    ] {
        errors.push((request.acquire().await.unwrap_err(), advice));
    }
    let no_decay = client.rate_limit("warehouse").acquire().await.unwrap_err();
    errors.push((no_decay, Some(Advice::HoldSlots)));
    for (error, advice) in errors {
        assert_eq!(error.advice(), advice, "{error}");
        let problem = error.problem();
        for for_pods in ["sluice.dev/", "if-missing", "pod", "under"] {
            assert!(!problem.contains(for_pods), "{problem}");
        }
    }
}

pub(crate) async fn another_holders_description_is_escaped_in_errors(backend: &impl Backend) {
    const WRITTEN: &str = "a\u{1b}[2J\nb\u{202e} \\ ü";
    const DISPLAYED: &str = r"(a\u{1b}[2J\nb\u{202e} \ ü)";
    backend.create_lock("report").await;
    let client = backend.client().await;
    let request = || client.request().lock("report");
    let held = request().holder(WRITTEN).acquire().await.unwrap();

    let explanation = Explanation::default();
    let full = request().explain(&explanation).try_acquire().await;
    let timed_out = request().timeout(Duration::from_millis(1)).acquire().await;
    let not_holder = client.lock_manager().release("report", "other").await;
    for message in [
        full.unwrap_err().to_string(),
        timed_out.unwrap_err().to_string(),
        not_holder.unwrap_err().to_string(),
    ] {
        assert!(message.contains(DISPLAYED), "{message:?}");
    }

    let found = explanation.obstacles().limits.remove(0).found.unwrap();
    assert_eq!(found.holders[0].holder, WRITTEN);
    held.release().await.unwrap();
}
