//! Tests each proxy fault against a real API server, checking the client's result and the effect on
//! the server.

use std::time::Duration;

use fastrand::Rng;
use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, PostParams, WatchEvent, WatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, ResourceExt as _};
use serde_json::json;
use sluice_testenv::{ControlPlane, Options};

use super::fault::Fault;
use super::{LinkState, Proxy};
use crate::fault_log::{FaultKind, FaultLog};

/// The timeout for any operation.
const TIMEOUT: Duration = Duration::from_secs(30);

struct Harness {
    plane: ControlPlane,
    proxy: Proxy,
    fault_log: FaultLog,
    proxied: Api<ConfigMap>,
    direct: Api<ConfigMap>,
}

impl Harness {
    async fn new() -> Self {
        let bare = Options::default()
            .without_scheduler()
            .without_controller_manager();
        let plane = ControlPlane::start(bare).await.unwrap();
        let fault_log = FaultLog::new(plane.directory()).unwrap();
        let rng = Rng::with_seed(1);
        let proxy = Proxy::start(&plane, "tester", fault_log.clone(), rng)
            .await
            .unwrap();
        let kubeconfig = Kubeconfig::read_from(proxy.kubeconfig()).unwrap();
        let options = KubeConfigOptions::default();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &options)
            .await
            .unwrap();
        config.default_retry = false;
        config.proxy_url = None;
        let client = Client::try_from(config).unwrap();
        Self {
            proxied: Api::namespaced(client, "default"),
            direct: Api::namespaced(plane.client(), "default"),
            plane,
            proxy,
            fault_log,
        }
    }

    fn script(&self, faults: impl IntoIterator<Item = Option<Fault>>) {
        self.proxy.state.script.lock().unwrap().extend(faults);
    }

    async fn create(&self, name: &str) -> kube::Result<ConfigMap> {
        let map = json!({"metadata": {"name": name}, "data": {"text": "x".repeat(2_000)}});
        let map = serde_json::from_value(map).unwrap();
        self.proxied.create(&PostParams::default(), &map).await
    }

    async fn exists(&self, name: &str) -> bool {
        self.direct.get_opt(name).await.unwrap().is_some()
    }

    async fn wait_for(&self, name: &str) {
        let created = async {
            while !self.exists(name).await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, created).await.unwrap();
    }
}

fn code(result: kube::Result<ConfigMap>) -> Option<u16> {
    match result {
        Err(kube::Error::Api(status)) => Some(status.code),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_dropped_duplicated_delayed_and_rejected() {
    let harness = Harness::new().await;
    harness.script([None, None]);
    harness.create("passed").await.unwrap();
    assert_eq!(
        harness.proxied.get("passed").await.unwrap().name_any(),
        "passed"
    );

    harness.script([
        Some(Fault::DropBefore),
        Some(Fault::DropAfter),
        Some(Fault::Truncate),
    ]);
    assert!(harness.create("before").await.is_err());
    assert!(!harness.exists("before").await);
    assert!(harness.create("after").await.is_err());
    assert!(harness.exists("after").await);
    assert!(harness.create("truncated").await.is_err());
    assert!(harness.exists("truncated").await);

    let late = Duration::from_millis(200);
    harness.script([Some(Fault::Late(late)), Some(Fault::Late(TIMEOUT))]);
    assert!(harness.create("late").await.is_err());
    harness.wait_for("late").await;

    harness.script([]);
    assert!(harness.create("never").await.is_err());
    harness.proxy.new_generation();
    harness.script([
        Some(Fault::Duplicate { second: true }),
        Some(Fault::Duplicate { second: false }),
    ]);
    assert_eq!(code(harness.create("second").await), Some(409));
    assert!(harness.exists("second").await);
    harness.create("first").await.unwrap();

    for rejected in [409, 410, 422, 429, 500, 503, 504] {
        harness.script([Some(Fault::Reject(rejected))]);
        assert_eq!(code(harness.create("refused").await), Some(rejected));
    }
    assert!(!harness.exists("refused").await && !harness.exists("never").await);
    let counts = harness.fault_log.counts();
    assert_eq!(counts.of(FaultKind::Duplicated), 2);
    assert_eq!(counts.of(FaultKind::ExecutedLate), 1);
    assert_eq!(counts.request_faults(), 13);
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_is_cut_and_restored() {
    let harness = Harness::new().await;
    harness.proxy.set_link(LinkState::Cut);
    assert!(harness.create("cut").await.is_err());
    harness.proxy.set_link(LinkState::Silent);
    let silence = tokio::time::timeout(Duration::from_millis(300), harness.create("silent")).await;
    assert!(silence.is_err(), "the request got a response");
    harness.proxy.set_link(LinkState::Open);
    harness.script([None]);
    harness.create("mended").await.unwrap();
    assert!(!harness.exists("cut").await && !harness.exists("silent").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_that_missed_an_event_relists_after_heal() {
    let harness = Harness::new().await;
    harness.script([None]);
    let begin = harness.proxied.list(&Default::default()).await.unwrap();
    let version = begin.metadata.resource_version.unwrap();
    harness.script([None]);
    let watch = harness
        .proxied
        .watch(&WatchParams::default(), &version)
        .await
        .unwrap();
    harness
        .proxy
        .state
        .record_missed_event("/api/v1/namespaces/default/configmaps");
    let map = json!({"metadata": {"name": "seen"}});
    let map: ConfigMap = serde_json::from_value(map).unwrap();
    harness
        .direct
        .create(&PostParams::default(), &map)
        .await
        .unwrap();
    harness.proxy.heal();
    let events = tokio::time::timeout(TIMEOUT, watch.try_collect::<Vec<_>>())
        .await
        .unwrap();
    let events = events.unwrap();
    let last = events.last().unwrap();
    assert!(
        matches!(last, WatchEvent::Error(status) if status.code == 410),
        "{events:?}"
    );
    // The 410 is sent only once. From then on there are no faults.
    let watch = harness
        .proxied
        .watch(&WatchParams::default().timeout(1), &version)
        .await
        .unwrap();
    let events: Vec<_> = watch.try_collect().await.unwrap();
    assert!(
        events
            .iter()
            .any(|it| matches!(it, WatchEvent::Added(map) if map.name_any() == "seen")),
        "{events:?}"
    );
    for number in 0..50 {
        let patch = json!({"data": {"number": number.to_string()}});
        harness
            .proxied
            .patch("seen", &PatchParams::default(), &Patch::Merge(patch))
            .await
            .unwrap();
    }
    drop(harness.plane);
}
