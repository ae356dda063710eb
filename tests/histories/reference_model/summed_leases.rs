//! A history that the generator rarely produces: a change of `podLabel` moves one of a holder's
//! leases to a worker that it already holds, while a pod is waiting for that worker.

use serde_json::{Value, json};
use sluice_reference_model::{Action, Amount, Entry, IfMissing, Kind, Namespace, Request};

use super::cluster::Cluster;

fn family(pod_label: &str) -> Value {
    let per_worker = json!({
        "podLabel": pod_label, "idleSeconds": 600, "maxWorkers": 3, "overrides": {"c": 1},
    });
    json!({"mode": "Active", "slots": 2, "perWorker": per_worker})
}

fn submit(name: &str, kind: Kind, keys: &[&str]) -> Action {
    let entry = |key: &&str| Entry {
        key: (*key).to_owned(),
        amount: Amount::Slots(1),
    };
    let labels = [("team", "c"), ("host", "a")];
    Action::Submit(Request {
        name: name.to_owned(),
        kind,
        namespace: Namespace::Home,
        labels: labels.map(|(key, value)| (key.into(), value.into())).into(),
        entries: keys.iter().map(entry).collect(),
        if_missing: IfMissing::Wait,
    })
}

/// Advances the clock, and returns the requests that have started.
fn started(cluster: &mut Cluster) -> Vec<String> {
    for _ in 0..10 {
        cluster.settle();
        cluster.advance(2);
    }
    cluster.settle().into_keys().collect()
}

#[test]
fn summed_lease_is_counted_before_the_next_grant() {
    for seed in 0..16 {
        let kind = [Kind::Pod, Kind::Job][seed % 2];
        let restarts = seed % 4 >= 2;
        let mut cluster = Cluster::new(seed as u64, None);
        cluster.apply(&Action::Create("f".into(), family("team")));
        cluster.apply(&submit("holder", kind, &["f", "f:a"]));
        assert_eq!(started(&mut cluster), ["holder"], "seed {seed}");
        cluster.apply(&submit("waiter", Kind::Pod, &["f"]));
        assert_eq!(started(&mut cluster), ["holder"], "seed {seed}");

        cluster.apply(&Action::Edit("f".into(), family("host")));
        if restarts {
            cluster.restart();
        }
        assert_eq!(started(&mut cluster), ["holder"], "seed {seed}");

        cluster.apply(&Action::Finish("holder".into()));
        let is_started = started(&mut cluster).contains(&"waiter".to_owned());
        assert!(is_started, "seed {seed}");
    }
}
