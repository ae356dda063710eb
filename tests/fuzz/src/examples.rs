//! The seed corpus: valid inputs for the tests to mutate.

/// For [`crate::input`]: the number of a parser, and text that it accepts.
pub const INPUT: [(u8, &str); 8] = [
    (
        0,
        "gpu=2, team/db, gpu:worker-1=3\nprinter=shared, team/door\nmail=5\n10m\nFail\n-5\nIgnore",
    ),
    (1, "gpu:a100:worker-1"),
    (1, "10.0.0.1"),
    (
        2,
        r#"{"attempt":3,"leases":[{"kind":"ConcurrencyLimit","namespace":"team","key":"gpu","uid":"u","slots":2,"token":17}]}"#,
    ),
    (3, "1h30m5s"),
    (
        4,
        r#"{"metadata":{"name":"p","namespace":"team","uid":"u","resourceVersion":"7","creationTimestamp":"2026-01-01T00:00:00Z","labels":{"sluice.dev/managed":"true","sluice.dev/worker":"w1"},"annotations":{"sluice.dev/slots":"gpu=2","sluice.dev/attempt":"4","sluice.dev/timeout":"10m"},"finalizers":["sluice.dev/slots"]},"spec":{"nodeName":"n","priority":5,"schedulingGates":[{"name":"sluice.dev/slots"}]},"status":{"phase":"Failed","conditions":[{"type":"DisruptionTarget","status":"True","reason":"DeletionByPodGC"}],"containerStatuses":[{"state":{"terminated":{"exitCode":1}}}]}}"#,
    ),
    (
        5,
        r#"{"apiVersion":"sluice.dev/v1alpha1","kind":"SlotClaim","metadata":{"name":"c","namespace":"team","uid":"u","resourceVersion":"8","creationTimestamp":"2026-01-01T00:00:00Z"},"spec":{"user":"me","slots":[{"limit":"gpu","slots":2}],"locks":[{"lock":"door","mode":"Shared"}],"leaseDurationSeconds":30,"renew":{"seq":4,"time":"2026-01-01T00:00:05Z"}},"status":{"phase":"Granted","attempt":1,"leaseDurationSeconds":30,"grants":[{"kind":"ConcurrencyLimit","namespace":"team","key":"gpu","uid":"v","slots":2,"token":9}]}}"#,
    ),
    (
        6,
        r#"{"apiVersion":"sluice.dev/v1alpha1","kind":"ConcurrencyLimit","metadata":{"name":"gpu","namespace":"team","uid":"v","resourceVersion":"9","generation":2,"annotations":{"sluice.dev/release":"a,b","sluice.dev/quarantine":"drill"}},"spec":{"slots":3,"decay":{"slots":1,"perSeconds":60},"perWorker":{"overrides":{"w1":2}},"allowedNamespaces":{"from":"Selector","selector":{"matchLabels":{"a":"b"},"matchExpressions":[{"key":"c","operator":"In","values":["d"]}]}}},"status":{"schema":1,"lastToken":9,"epoch":1,"fenced":true,"batch":"p-1","leases":[{"uid":"u","kind":"Pod","name":"p","slots":1,"token":9,"attempt":"0","grantedAt":"2026-01-01T00:00:00Z"}]}}"#,
    ),
];
