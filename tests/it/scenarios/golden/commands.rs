//! Executes the commands of a golden scenario on a real control plane.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::{REFUSE, STOP_AFTER};

use super::Runner;
use crate::support::PodFacts as _;

/// Delay after creating a pod or claim, because the queue is ordered by creation time in whole seconds.
const CREATION_DELAY: Duration = Duration::from_secs(1);
/// Longest time that the controller may take to catch up with a command.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

impl Runner<'_> {
    /// Executes one command.
    pub(super) async fn command(&self, words: &[&str]) {
        let home = self.home;
        match words {
            ["nothing"] => {}
            ["crash"] => self.fixture.restart_controller().await,
            ["advance", seconds] => {
                tokio::time::sleep(Duration::from_secs(seconds.parse().unwrap())).await;
            }
            ["limit", name, slots, options @ ..] => {
                home.create_limit_with_api_defaults(name, limit(slots, options))
                    .await
            }
            ["lock", name, options @ ..] => home.create_lock(name, lock(options)).await,
            ["delete-limit", name] => home.delete_limit(name).await,
            ["resize", name, slots] => {
                let slots: u32 = slots.parse().unwrap();
                home.edit_limit(name, json!({"slots": slots})).await;
            }
            ["mode", name, mode] => home.edit_limit(name, json!({"mode": mode})).await,
            ["names", name, names] => {
                let names = json!({"slotNames": slot_names(names)});
                home.edit_limit(name, names).await;
            }
            [verb @ ("pause-name" | "resume-name"), name, key] => {
                let reason = (*verb == "pause-name").then_some("maintenance");
                let paused = json!({"pausedNames": {(*key): reason}});
                home.edit_limit(name, paused).await;
            }
            [verb @ ("pause-worker" | "resume-worker"), name, worker] => {
                let reason = (*verb == "pause-worker").then_some("maintenance");
                let paused = json!({"pausedWorkers": {(*worker): reason}});
                home.edit_limit(name, paused).await;
            }
            ["family", name, "none"] => home.edit_limit(name, json!({"perWorker": null})).await,
            ["family", name, label] => {
                let family = json!({"perWorker": {"podLabel": label}});
                home.edit_limit(name, family).await;
            }
            ["release", limit, holder] => {
                let uid = self.uid(holder).await;
                self.annotate_limit(limit, names::RELEASE, Some(&uid)).await;
            }
            ["report", limit, units] => {
                let counted = (*units != "none").then(|| format!("{units} {}", Timestamp::now()));
                self.annotate_limit(limit, names::OUTSIDE, counted.as_deref())
                    .await;
            }
            ["quarantine", limit] => {
                self.annotate_limit(limit, names::QUARANTINE, Some("drill"))
                    .await
            }
            ["end-quarantine", limit] => self.annotate_limit(limit, names::QUARANTINE, None).await,
            ["pod", name, slots, options @ ..] => self.pod(name, slots, options).await,
            ["claim", name, slots, options @ ..] => self.claim(name, slots, options).await,
            ["renew", name] => assert!(home.renew_claim(name, 1).await, "{name} is not renewed"),
            ["release-claim", name] => home.release_claim(name).await,
            [verb, name, rest @ ..] => self.change_pod(verb, name, rest).await,
            _ => panic!("unknown command {words:?}"),
        }
    }

    async fn uid(&self, holder: &str) -> String {
        let claim = self.home.claims().get_opt(holder).await.unwrap();
        match claim {
            Some(claim) => claim.uid().unwrap(),
            None => self.home.get_pod(holder).await.uid().unwrap(),
        }
    }

    async fn annotate_limit(&self, limit: &str, name: &str, value: Option<&str>) {
        let patch = json!({"metadata": {"annotations": {(name): value}}});
        self.home.patch_limit(limit, patch).await;
    }

    async fn pod(&self, name: &str, slots: &str, options: &[&str]) {
        let is_guest = options.contains(&"namespace=other");
        let namespace = self.guests.filter(|_| is_guest).unwrap_or(self.home);
        let mut pod = namespace.pod(name);
        if slots != "-" {
            let prefix = if is_guest {
                format!("{}/", self.home.namespace())
            } else {
                String::new()
            };
            pod = pod.slots(&format!("{prefix}{slots}"));
        }
        let mut locks = Vec::new();
        for option in options {
            pod = match option.split_once('=').unwrap_or((option, "")) {
                ("lock", lock) => {
                    locks.push(lock.to_owned());
                    pod
                }
                ("lock-shared", lock) => {
                    locks.push(format!("{lock}:shared"));
                    pod
                }
                ("rate", rate) => pod.annotation(names::RATE_LIMITS, &rate.replace('*', "=")),
                ("priority", priority) => pod.annotation(names::PRIORITY, priority),
                ("worker" | "team", _) => {
                    let (label, value) = option.split_once('=').unwrap();
                    pod.label(label, value)
                }
                ("ignore-missing", _) => pod.annotation(names::IF_MISSING, "Ignore"),
                ("only-latest", name) => pod.annotation(names::ONLY_LATEST, name),
                ("timeout", seconds) => pod.waits_at_most(&format!("{seconds}s")),
                ("other-gate", _) => pod.foreign_gate("example.com/other"),
                ("namespace", _) => pod,
                (other, _) => panic!("unknown option {other}"),
            };
        }
        if !locks.is_empty() {
            pod = pod.locks(&locks.join(", "));
        }
        // The kubelet must know in advance that it will reject the pod.
        let refuse = ["refuse".to_owned(), name.to_owned()];
        if self
            .scenario
            .steps
            .iter()
            .any(|it| it.commands.contains(&refuse.to_vec()))
        {
            pod = pod.annotation(REFUSE, "OutOfcpu");
        }
        pod.create().await;
        tokio::time::sleep(CREATION_DELAY).await;
    }

    async fn claim(&self, name: &str, slots: &str, options: &[&str]) {
        let (limit, slots) = slots.split_once('=').unwrap();
        let mut claim = self.home.claim(name).slots(limit, slots.parse().unwrap());
        claim = claim.with("leaseDurationSeconds", 20);
        if !options.contains(&"or-deny") {
            claim = claim.with("ifMissing", "Wait");
        }
        for option in options {
            let (key, value) = option.split_once('=').unwrap_or((option, "0"));
            let field = match key {
                "lease" => "leaseDurationSeconds",
                "hold" => "maxHoldSeconds",
                "timeout" => "timeoutSeconds",
                _ => continue,
            };
            claim = claim.with(field, value.parse::<u32>().unwrap());
        }
        claim.create().await;
        tokio::time::sleep(CREATION_DELAY).await;
    }

    /// Waits until the controller has caught up with the last command, as the core does after each command. Gives up after
    /// [`SETTLE_TIMEOUT`], because some limits, such as quarantined ones, never settle.
    pub(super) async fn wait_until_settled(&self) {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while Instant::now() < deadline && !self.is_settled().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns whether all specs were observed, new limits have counted running pods, and no terminated pod is counted.
    async fn is_settled(&self) -> bool {
        let pods = self.home.list_pods().await;
        let terminated = pods.iter().filter(|pod| pod.is_terminal());
        let terminated: Vec<String> = terminated.map(kube::ResourceExt::name_any).collect();
        self.home.list_limits().await.iter().all(|limit| {
            let counts = limit.spec()["mode"] != "Disabled" && limit.spec()["perWorker"].is_null();
            limit.object().metadata.generation == Some(limit.number("observedGeneration"))
                && (limit.is_fenced() || !counts)
                && !limit
                    .holders()
                    .iter()
                    .any(|holder| terminated.contains(holder))
        })
    }

    async fn change_pod(&self, verb: &str, name: &str, rest: &[&str]) {
        let is_guest = self.home.pods().get_opt(name).await.unwrap().is_none();
        let namespace = self.guests.filter(|_| is_guest).unwrap_or(self.home);
        match verb {
            "bind" => {
                namespace.wait_for_running(name).await;
            }
            "end" => {
                namespace.wait_for_running(name).await;
                namespace.terminate_pod(name).await;
                namespace.wait_for_succeeded(name).await;
            }
            "stop" => {
                namespace.annotate_pod(name, STOP_AFTER, Some("1h")).await;
                let params = DeleteParams::default().grace_period(rest[0].parse().unwrap());
                namespace.pods().delete(name, &params).await.unwrap();
            }
            "refuse" => {
                namespace
                    .wait_for_pod(name, "refused", |pod| pod.is_terminal())
                    .await;
            }
            "end-by-gc" => {
                let terminated = namespace
                    .nodes()
                    .fail_like_pod_gc(namespace.namespace(), name)
                    .await;
                terminated.unwrap();
            }
            "edit" => {
                namespace
                    .annotate_pod(name, names::SLOTS, Some(rest[0]))
                    .await;
            }
            "free-of-other-gates" => {
                namespace.remove_gates_except(name, &[names::GATE]).await;
            }
            "strip-gate" => {
                let revision = namespace.remove_gates_except(name, &[]).await;
                self.fixture.assume(|it| it.written_by_hand(revision));
            }
            "unlabel" => {
                let label = json!({"metadata": {"labels": {(names::MANAGED): null}}});
                namespace.patch_pod(name, label).await;
                let is_labelled = |pod: &Pod| pod.labels().contains_key(names::MANAGED);
                namespace
                    .wait_for_pod(name, "labelled again", is_labelled)
                    .await;
            }
            "delete" if namespace.claims().get_opt(name).await.unwrap().is_some() => {
                namespace.delete_claim(name).await;
            }
            "delete" => {
                let deleted = namespace
                    .nodes()
                    .force_delete(namespace.namespace(), name)
                    .await;
                deleted.unwrap();
            }
            other => panic!("unknown command {other}"),
        }
    }
}

fn limit(slots: &str, options: &[&str]) -> Value {
    let number = |text: &str| text.parse::<u32>().unwrap();
    let mut spec = json!({"slots": number(slots)});
    for option in options {
        let (field, value) = match option.split_once('=').unwrap_or((option, "")) {
            ("strict", _) => ("order", json!("Strict")),
            ("reserve", seconds) => ("reserveAfterSeconds", number(seconds).into()),
            ("decay", rate) => {
                let (slots, seconds) = rate.split_once('/').unwrap();
                let decay = json!({"slots": number(slots), "perSeconds": number(seconds)});
                ("decay", decay)
            }
            ("max", slots) => {
                spec["allowedNamespaces"] = json!({"from": "All"});
                ("maxSlotsPerNamespace", number(slots).into())
            }
            ("lease", seconds) => ("leaseDurationSeconds", number(seconds).into()),
            ("confirmed", _) => ("releasePolicy", json!("Confirmed")),
            ("lock-delay", seconds) => ("lockDelaySeconds", number(seconds).into()),
            ("names", names) => ("slotNames", slot_names(names)),
            ("disabled", _) => ("mode", json!("Disabled")),
            ("family", label) => {
                let family = json!({"podLabel": label, "overrides": {"big": 5}, "maxWorkers": 2, "idleSeconds": 10});
                ("perWorker", family)
            }
            (other, _) => panic!("unknown option {other}"),
        };
        spec[field] = value;
    }
    spec
}

fn slot_names(list: &str) -> Value {
    list.split(',').collect()
}

fn lock(options: &[&str]) -> Value {
    match options {
        [] => json!({}),
        [idle] => {
            let idle: u32 = idle.strip_prefix("idle=").unwrap().parse().unwrap();
            json!({"idleSeconds": idle})
        }
        _ => panic!("unknown options {options:?}"),
    }
}
