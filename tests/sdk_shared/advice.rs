//! Checks that the SDK recognizes the advice in the controller's real messages.

use sluice::client::Advice;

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
