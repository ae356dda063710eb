//! Compares what `why` and `queue` read and report with a snapshot of the whole cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::*;
use crate::cli::fixtures;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::explain::explain;
use crate::client::ServerClock;
use crate::mock_api_server::mock_client;

fn within(namespace: &str, mut object: DynamicObject) -> DynamicObject {
    object.metadata.namespace = Some(namespace.to_owned());
    object
}

fn limit(name: &str, slots: u32, holders: &[(&str, u32)]) -> DynamicObject {
    fixtures::limit(name, json!({"slots": slots}), holders)
}

fn shared(name: &str, slots: u32, holders: &[(&str, u32)]) -> DynamicObject {
    let spec = json!({"slots": slots, "allowedNamespaces": {"from": "All"}});
    fixtures::limit(name, spec, holders)
}

fn pod(name: &str, minute: u32, slots: &str) -> DynamicObject {
    fixtures::waiting(name, minute, json!({"sluice.dev/slots": slots}))
}

/// Returns a server that lists these objects, and the number of bytes that it has sent.
fn server(objects: Vec<DynamicObject>) -> (Server, Arc<AtomicUsize>) {
    server_with(objects, true)
}

/// Like [`server`], for a user who may lack permission to list cluster-wide.
fn server_with(objects: Vec<DynamicObject>, is_administrator: bool) -> (Server, Arc<AtomicUsize>) {
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&sent);
    let client = mock_client(move |request| {
        let segments: Vec<&str> = request.uri().path().rsplit('/').collect();
        let namespace = (segments[2] == "namespaces").then_some(segments[1]);
        if namespace.is_none() && !is_administrator {
            return (403, json!({"kind": "Status", "code": 403}).to_string());
        }
        let name = request.uri().query().and_then(|query| {
            let (_, rest) = query.split_once("metadata.name%3D")?;
            rest.split('&').next()
        });
        let is_listed = |object: &&DynamicObject| {
            let kind = object.types.as_ref().unwrap().kind.to_lowercase();
            format!("{kind}s") == segments[0]
                && name.is_none_or(|name| object.metadata.name.as_deref() == Some(name))
                && namespace.is_none_or(|name| object.metadata.namespace.as_deref() == Some(name))
        };
        let items: Vec<_> = objects.iter().filter(is_listed).collect();
        let body = json!({"metadata": {}, "items": items}).to_string();
        counter.fetch_add(body.len(), Ordering::Relaxed);
        (200, body)
    });
    let server = Server {
        client,
        clock: ServerClock::default(),
        namespace: "team".to_owned(),
    };
    (server, sent)
}

/// Returns the explanation of `subject` and the queues of its limits, and the bytes read for them.
async fn report(
    objects: &[DynamicObject],
    subject: &DynamicObject,
    reach: Reach,
) -> (Value, usize) {
    let (server, sent) = server([objects, std::slice::from_ref(subject)].concat());
    let subject = fixtures::pod(subject);
    let keys: BTreeSet<LimitKey> = subject.limit_keys().cloned().collect();
    let query = Query {
        server: &server,
        keys: &keys,
        priority_max: None,
    };
    let snapshot = Snapshot::read_with(query, reach, Vec::new()).await.unwrap();

    let queue = |key| {
        let waiters = snapshot.waiters(key).into_iter();
        Vec::from_iter(waiters.map(|waiter| (waiter.name.to_string(), waiter.position)))
    };
    let queues: Vec<_> = keys.iter().map(queue).collect();
    let report = json!({"why": explain(&subject, &snapshot), "queues": queues});
    (report, sent.load(Ordering::Relaxed))
}

/// Returns limits and pods of another namespace, of which one limit is shared.
fn elsewhere(count: usize) -> Vec<DynamicObject> {
    let limits = (0..count).map(|index| limit(&format!("limit-{index}"), 0, &[]));
    let pods = (0..3 * count).map(|index| pod(&format!("pod-{index}"), 1, "licence"));
    let all = limits.chain(pods).chain([shared("licence", 0, &[])]);
    all.map(|object| within("elsewhere", object)).collect()
}

#[tokio::test]
async fn objects_elsewhere_cost_nothing_unless_a_shared_limit_is_involved() {
    let family = json!({"slots": 0, "perWorker": {"podLabel": "sluice.dev/worker"}});
    let own = [
        limit("db", 1, &[("holder", 1)]),
        fixtures::limit("gpu", family, &[]),
        pod("both", 1, "db, gpu:worker-1"),
        // These are in the same namespace, but not connected to `db`.
        shared("unrelated", 0, &[]),
        pod("guest", 1, "elsewhere/licence"),
        pod("typo", 1, "missing"),
    ];

    for request in ["db", "gpu:worker-2"] {
        let subject = pod("subject", 2, request);
        let mut bytes = Vec::new();
        for count in [10, 100] {
            let objects = [&own[..], &elsewhere(count)].concat();
            bytes.push(report(&objects, &subject, Reach::Namespaces).await.1);
        }
        assert_eq!(bytes[0], bytes[1], "{request}");
    }
}

#[tokio::test]
async fn reports_equal_those_of_a_full_snapshot() {
    let full = || limit("db", 1, &[("holder", 1)]);
    let other = |object| within("other", object);
    let strict = json!({"slots": 2, "order": "Strict"});
    let shared_family = json!({"slots": 0, "perWorker": {"podLabel": "sluice.dev/worker"},
        "allowedNamespaces": {"from": "All"}});

    // Each row has the subject's request, the other objects, and a part of its report.
    #[rustfmt::skip]
    let table = [
        ("db", vec![full(), pod("first", 1, "db")], "1 ahead"),
        ("db", vec![shared("db", 1, &[("holder", 1)]), other(pod("first", 1, "team/db"))], "1 ahead"),
        ("other/db", vec![other(shared("db", 1, &[("holder", 1)])), within("third", pod("first", 1, "other/db"))], "1 ahead"),
        ("other/db", vec![other(full())], "NamespaceNotAllowed"),
        ("db, cache", vec![limit("db", 1, &[]), limit("cache", 1, &[("holder", 1)]), pod("first", 1, "cache")], "1 ahead"),
        ("db", vec![fixtures::limit("db", strict, &[("holder", 1)]), pod("large", 1, "db=2")], "SlotsReserved"),
        // A neighbour has a position only because its other limit exists.
        ("db", vec![full(), other(shared("licence", 1, &[])), pod("first", 1, "db, other/licence")], "1 ahead"),
        // A request elsewhere takes the neighbour's other limit, so the neighbour leaves `db` free.
        ("db", vec![limit("db", 1, &[]), other(shared("licence", 1, &[])), other(pod("rival", 0, "licence")),
            pod("first", 1, "db, other/licence")], "Granting"),
        ("db", vec![full(), limit("cache", 1, &[]), other(shared("licence", 1, &[])), pod("first", 1, "db, cache"),
            pod("second", 1, "cache, other/licence")], "1 ahead"),
        ("gpu:w", vec![fixtures::limit("gpu", shared_family, &[]), other(pod("first", 1, "team/gpu:w"))], "first"),
        ("licence", vec![], "write elsewhere/licence to use it"),
    ];

    for (request, objects, expected) in table {
        let objects = [objects, elsewhere(2)].concat();
        let subject = pod("subject", 2, request);
        let (scoped, _) = report(&objects, &subject, Reach::Namespaces).await;
        let (complete, _) = report(&objects, &subject, Reach::Cluster).await;
        assert_eq!(scoped, complete, "{request}");
        assert!(scoped.to_string().contains(expected), "{request}: {scoped}");
    }
}

#[tokio::test]
async fn members_check_lists_events_once_and_reads_a_bounded_number_of_namespaces() {
    let pods: Vec<DynamicObject> = (0..100)
        .map(|index| pod(&format!("pod-{index}"), 1, &format!("ns-{}/db", index % 20)))
        .collect();
    let (sent, received) = std::sync::mpsc::channel();
    let client = mock_client(move |request| {
        let path = request.uri().path().to_owned();
        let is_own = path.contains("/namespaces/team/");
        let items = if path.ends_with("/pods") {
            &pods[..]
        } else {
            &[]
        };
        sent.send(path).unwrap();
        if is_own {
            (200, json!({"metadata": {}, "items": items}))
        } else {
            (403, json!({"kind": "Status", "code": 403}))
        }
    });
    let server = Server {
        client,
        clock: ServerClock::default(),
        namespace: "team".to_owned(),
    };

    Snapshot::read_cluster(&server, Vec::new()).await.unwrap();
    let paths: Vec<String> = received.try_iter().collect();
    let count = |part: &str| paths.iter().filter(|path| path.contains(part)).count();
    assert_eq!(
        (count("/events"), count("/namespaces/ns-")),
        (1, 8),
        "{paths:?}"
    );
}

#[tokio::test]
async fn unrelated_locks_beside_a_shared_limit_cost_a_team_nothing() {
    let everyone = json!({"allowedNamespaces": {"from": "All"}});
    let requested = json!({"sluice.dev/slots": "other/db", "sluice.dev/locks": "other/deploy"});
    let subject = fixtures::waiting("subject", 2, requested);

    let mut bytes = Vec::new();
    for count in [0, 100] {
        let locks = (0..count).map(|index| fixtures::lock(&format!("id-{index}"), json!({}), &[]));
        let deploy = fixtures::lock("deploy", everyone.clone(), &[("holder", "Exclusive")]);
        let objects = locks
            .chain([deploy, shared("db", 1, &[])])
            .map(|object| within("other", object))
            .chain([subject.clone()]);
        let (server, sent) = server_with(objects.collect(), false);

        let subject = fixtures::pod(&subject);
        let snapshot = Snapshot::read_request(&server, &subject, None, None)
            .await
            .unwrap();
        let message = explain(&subject, &snapshot).message;
        assert!(message.starts_with("lock other/deploy"), "{message}");
        Snapshot::read_cluster(&server, Vec::new()).await.unwrap();
        bytes.push(sent.load(Ordering::Relaxed));
    }
    assert_eq!(bytes[0], bytes[1]);
}
