//! Compares the views of each lasting reason to wait with the manual, after its events have expired.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use sluice::api::names;
use sluice::ledger::Reason;

use super::Differences;
use crate::cli::output_json;
use crate::support::{Fixture, Output, read_repository_file, run_to_exit};

/// Rejects the writes that three of the cases need.
const POLICY: &str = "!object.metadata.name.startsWith('limitnotcreated--') \
    && (request.kind.kind != 'Pod' || request.operation == 'CREATE' || object.metadata.name != 'abortrefused' \
    && (object.metadata.name != 'revealrefused' || has(object.spec.schedulingGates)))";

/// A limit and a pod that waits for it. Both are named after the reason.
struct Case {
    reason: Reason,
    spec: Option<Value>,
    /// The slots and workers of the pods that arrive earlier. The first one starts.
    earlier: &'static [(u32, &'static str)],
    /// The value of `WAITING`, which counts the requests that the limit itself blocks.
    waiting: u64,
}

impl Case {
    fn of(reason: Reason) -> Option<Self> {
        let family = json!({"perWorker": {"maxWorkers": 1}});
        let (spec, earlier, waiting): (Value, &'static [_], _) = match reason {
            Reason::WaitingForSlots => (json!({}), &[(1, "w")], 1),
            Reason::SlotsReserved => (
                json!({"slots": 2, "order": "Strict"}),
                &[(1, "w"), (2, "w")],
                2,
            ),
            Reason::NamespaceFull => (
                json!({"slots": 2, "maxSlotsPerNamespace": 1}),
                &[(1, "w")],
                1,
            ),
            Reason::LimitNotFound => (Value::Null, &[], 0),
            Reason::ExceedsLimit => (json!({"slots": 0}), &[], 1),
            Reason::LimitPaused => (json!({"mode": "Paused"}), &[], 1),
            Reason::NamesPaused => (
                json!({"slotNames": ["x"], "pausedNames": {"x": ""}}),
                &[],
                1,
            ),
            Reason::NoDecay => (json!({}), &[], 1),
            Reason::TooManyWorkers => (family, &[(1, "other")], 1),
            Reason::WorkerUnknown | Reason::LimitNotCreated | Reason::NameTaken => (family, &[], 1),
            Reason::PodsOnly => (json!({"releasePolicy": "Confirmed"}), &[], 0),
            Reason::AbortRefused => (family, &[], 0),
            Reason::RevealRefused | Reason::OtherGates => (json!({}), &[], 0),

            // These last for seconds, or end the wait.
            Reason::Pending
            | Reason::LimitNotCounted
            | Reason::LimitPending
            | Reason::LimitDeleting
            | Reason::Deleting
            | Reason::SlotTimeout
            | Reason::Superseded => return None,
            // The CLI derives these from the same objects and code as the controller, and each
            // needs a setup that the test of its feature has. `explain/reason_tests.rs` skips none.
            Reason::BackingOff
            | Reason::BadAnnotation
            | Reason::LeasesFull
            | Reason::LimitQuarantined
            | Reason::NamesMissing
            | Reason::NamespaceNotAllowed
            | Reason::UnnamedHolders => return None,
            // These exist only in the controller's memory, so the CLI refers to its log.
            Reason::TooManyRequests | Reason::ControllerError => return None,
            // The controller never reports these.
            Reason::NoController
            | Reason::NamespaceNotServed
            | Reason::LimitNotReadable
            | Reason::AwaitingProof => return None,
            _ => panic!("add a case for {reason}"),
        };
        Some(Self {
            reason,
            spec: spec.is_object().then_some(spec),
            earlier,
            waiting,
        })
    }

    fn name(&self) -> String {
        self.reason.as_str().to_lowercase()
    }

    /// Returns the request in kubectl's notation.
    fn subject(&self) -> String {
        match self.reason {
            Reason::PodsOnly => format!("job/{}", self.name()),
            _ => format!("pod/{}", self.name()),
        }
    }

    /// Returns whether the manual lists the reason under "Action needed".
    fn needs_action(&self) -> bool {
        let page = read_repository_file("docs/troubleshooting.md");
        let (_, section) = page.split_once("## Action needed").unwrap();
        let (section, _) = section.split_once("\n## ").unwrap();
        section.contains(&format!("- `{}`:", self.reason))
    }

    async fn create(&self, fixture: &Fixture) {
        let name = self.name();
        if self.reason == Reason::NameTaken {
            fixture.create_ready_limit(&format!("{name}--w"), 1).await;
        }
        if let Some(spec) = &self.spec {
            fixture.create_limit(&name, spec.clone()).await;
            fixture
                .wait_for_limit(&name, "reconciled", |it| it.condition("Ready").is_some())
                .await;
        }
        for (index, (slots, worker)) in self.earlier.iter().enumerate() {
            let pod = fixture.pod(&format!("{name}-{index}")).worker(worker);
            pod.slots(&format!("{name}={slots}")).create().await;
            fixture.wait_for_granted(&format!("{name}-0")).await;
        }

        if self.reason == Reason::PodsOnly {
            let metadata = json!({"name": name, "labels": {names::MANAGED: "true"}, "annotations": {names::SLOTS: name}});
            let spec = json!({"suspend": true, "template": fixture.pod("").ungated().template()});
            let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
            return fixture.apply_json(job).await;
        }

        let pod = fixture.pod(&name);
        let pod = match self.reason {
            Reason::NoDecay => pod.annotation(names::RATE_LIMITS, &name),
            Reason::WorkerUnknown => pod.slots(&name),
            Reason::OtherGates => pod.slots(&name).foreign_gate("example.com/gate"),
            _ => pod.slots(&name).worker("w"),
        };
        let mut pod = pod.template();
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        pod["metadata"]["name"] = name.as_str().into();
        // A new leader would let a replica bypass a reservation.
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet",
            "name": name, "uid": name, "controller": true}]);
        fixture.apply_json(pod).await;
    }

    async fn compare(&self, fixture: &Fixture, found: &Differences) {
        let name = self.name();
        let reason = json!(self.reason.as_str());
        let why = output_json(fixture, &format!("why {}", self.subject()));
        found.equal(
            &format!("why {name}"),
            &[&why["state"], &why["reason"]],
            &[&json!("Waiting"), &reason],
        );
        let queue = output_json(fixture, &format!("queue {name}"));
        let row = queue["items"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["name"] == name);
        found.equal(
            &format!("queue {name}"),
            &row.map(|it| &it["reason"]),
            &Some(&reason),
        );

        let limit = fixture.get_limit_opt(&name).await;
        let waiting = limit.map_or(0, |it| it.number("waiting").unsigned_abs());
        found.equal(&format!("WAITING of {name}"), &waiting, &self.waiting);
        let waiting = metric(fixture, "sluice_waiting{", &format!("name=\"{name}"));
        found.equal(
            &format!("sluice_waiting of {name}"),
            &waiting,
            &self.waiting,
        );
        let stuck = metric(
            fixture,
            "sluice_stuck_requests{",
            &format!("reason={reason}"),
        );
        found.equal(
            &format!("sluice_stuck_requests of {name}"),
            &stuck,
            &self.needs_action().into(),
        );
    }
}

/// Sums the series of a metric that have a label.
fn metric(fixture: &Fixture, metric: &str, label: &str) -> u64 {
    let metrics = fixture.controllers()[0].metrics();
    let lines = metrics
        .lines()
        .filter(|it| it.starts_with(metric) && it.contains(label));
    lines
        .map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
        .sum()
}

/// Returns the pods that `sluice check` reports as blocked. It describes only a few at a time, so
/// this deletes those and repeats the command.
async fn reported_by_check(fixture: &Fixture, cases: &[Case]) -> BTreeSet<String> {
    let mut reported = BTreeSet::new();
    loop {
        let Output { stdout: output, .. } = run_to_exit(&mut fixture.bare_sluice_command("check"));
        let is_blocked = |case: &&Case| output.contains(&format!("/{} cannot start", case.name()));
        let blocked = Vec::from_iter(cases.iter().filter(is_blocked));
        if blocked.is_empty() {
            return reported;
        }
        for case in blocked {
            if case.reason == Reason::PodsOnly {
                fixture.run_kubectl(&format!("delete {}", case.subject()));
            } else {
                fixture.delete_pod(&case.name()).await;
            }
            assert!(reported.insert(case.name()), "{output}");
        }
    }
}

#[tokio::test]
async fn every_lasting_reason_is_visible_without_events() {
    // The CLI looks for the Lease where the chart puts it.
    let builder = Fixture::builder("sluice-system").without_suffix();
    let builder = builder.leader_election().flag("--lease-name=sluice");
    let fixture = builder.on_api_server().await.start().await;
    let rule = json!({"apiGroups": ["", "sluice.dev"], "apiVersions": ["*"],
        "resources": ["pods", "concurrencylimits"], "operations": ["CREATE", "UPDATE"]});
    fixture.create_policy(rule, POLICY, "rejected").await;
    let probe = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "limitnotcreated--w"}, "spec": {}});
    fixture
        .wait_for("the policy", async || {
            !fixture.may_create(probe.clone()).await
        })
        .await;
    fixture.wait_for_leader().await;

    let cases = Vec::from_iter(Reason::ALL.iter().copied().filter_map(Case::of));
    join_all(cases.iter().map(|case| case.create(&fixture))).await;
    let is_stuck = async || metric(&fixture, "sluice_stuck_holders{", "abortrefused") == 1;
    fixture
        .wait_at_most(
            Duration::from_secs(120),
            "the gated holder to be stuck",
            is_stuck,
        )
        .await;

    let found = Differences::default();
    found
        .eventually(async |found| {
            let events = format!("/api/v1/namespaces/{}/events", fixture.namespace());
            fixture.run_kubectl(&format!("delete --raw {events}"));
            for case in &cases {
                case.compare(&fixture, found).await;
            }
        })
        .await;
    let reported = reported_by_check(&fixture, &cases).await;
    for case in &cases {
        let is_expected = case.needs_action() || case.reason == Reason::NamesPaused;
        found.equal(
            &format!("check of {}", case.reason),
            &reported.contains(&case.name()),
            &is_expected,
        );
    }
    fixture.wait_for_holders("abortrefused--w", []).await;

    let differences = found.0.into_inner().unwrap();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
