//! Executes the commands of a golden scenario on a real control plane.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::REFUSE;

use super::Player;
use crate::support::PodFacts as _;

/// The pause after the creation of a pod or claim: the queue is ordered by age, which has whole seconds.
const NEXT: Duration = Duration::from_secs(1);
/// Longest time that the controller may take to catch up with a command.
const REST_WITHIN: Duration = Duration::from_secs(10);

impl Player<'_> {
    /// Does what a line says.
    pub(super) async fn command(&self, words: &[&str]) {
        let home = self.home;
        match words {
            ["nothing"] => {}
            ["crash"] => self.fixture.restart_controller().await,
            ["advance", seconds] => {
                tokio::time::sleep(Duration::from_secs(seconds.parse().unwrap())).await;
            }
            ["limit", name, slots, options @ ..] => {
                home.limit_with(name, limit(slots, options)).await
            }
            ["lock", name, options @ ..] => home.lock_with(name, lock(options)).await,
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
            ["family", name, "none"] => home.edit_limit(name, json!({"perWorker": null})).await,
            ["family", name, label] => {
                let family = json!({"perWorker": {"podLabel": label}});
                home.edit_limit(name, family).await;
            }
            ["release", limit, holder] => {
                let uid = self.uid(holder).await;
                self.note_on(limit, names::RELEASE, Some(&uid)).await;
            }
            ["report", limit, units] => {
                let counted = (*units != "none").then(|| format!("{units} {}", Timestamp::now()));
                self.note_on(limit, names::OUTSIDE, counted.as_deref())
                    .await;
            }
            ["set-aside", limit] => self.note_on(limit, names::QUARANTINE, Some("drill")).await,
            ["end-quarantine", limit] => self.note_on(limit, names::QUARANTINE, None).await,
            ["pod", name, slots, options @ ..] => self.pod(name, slots, options).await,
            ["claim", name, slots, options @ ..] => self.claim(name, slots, options).await,
            ["renew", name] => assert!(home.renew_claim(name, 1).await, "{name} is not renewed"),
            ["give-back", name] => home.release_claim(name).await,
            [verb, name, rest @ ..] => self.change_pod(verb, name, rest).await,
            _ => panic!("no command {words:?}"),
        }
    }

    async fn uid(&self, holder: &str) -> String {
        let claim = self.home.claims().get_opt(holder).await.unwrap();
        match claim {
            Some(claim) => claim.uid().unwrap(),
            None => self.home.get(holder).await.uid().unwrap(),
        }
    }

    async fn note_on(&self, limit: &str, name: &str, value: Option<&str>) {
        let note = json!({"metadata": {"annotations": {(name): value}}});
        self.home.patch_limit(limit, note).await;
    }

    async fn pod(&self, name: &str, slots: &str, options: &[&str]) {
        let away = options.contains(&"namespace=other");
        let space = self.guests.filter(|_| away).unwrap_or(self.home);
        let mut pod = space.pod(name);
        if slots != "-" {
            let place = if away {
                format!("{}/", self.home.namespace())
            } else {
                String::new()
            };
            pod = pod.slots(&format!("{place}{slots}"));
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
                (other, _) => panic!("no option {other}"),
            };
        }
        if !locks.is_empty() {
            pod = pod.locks(&locks.join(", "));
        }
        // The kubelet has to know beforehand that it will refuse the pod.
        let refuse = ["refuse".to_owned(), name.to_owned()];
        if self
            .story
            .steps
            .iter()
            .any(|it| it.commands.contains(&refuse.to_vec()))
        {
            pod = pod.annotation(REFUSE, "OutOfcpu");
        }
        pod.create().await;
        tokio::time::sleep(NEXT).await;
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
        tokio::time::sleep(NEXT).await;
    }

    /// Waits until the controller has caught up with the last command, as the core does after each command. Gives up after
    /// [`REST_WITHIN`], because some limits never come to rest, such as one in quarantine.
    pub(super) async fn come_to_rest(&self) {
        let deadline = Instant::now() + REST_WITHIN;
        while Instant::now() < deadline && !self.is_at_rest().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Whether all specs were seen, new limits have counted running pods, and no ended pod is counted.
    async fn is_at_rest(&self) -> bool {
        let pods = self.home.all_pods().await;
        let ended = pods.iter().filter(|pod| pod.is_terminal());
        let ended: Vec<String> = ended.map(kube::ResourceExt::name_any).collect();
        self.home.all_limits().await.iter().all(|limit| {
            let counts = limit.spec()["mode"] != "Disabled" && limit.spec()["perWorker"].is_null();
            limit.object().metadata.generation == Some(limit.number("observedGeneration"))
                && (limit.is_fenced() || !counts)
                && !limit.holders().iter().any(|holder| ended.contains(holder))
        })
    }

    async fn change_pod(&self, verb: &str, name: &str, rest: &[&str]) {
        let away = self.home.pods().get_opt(name).await.unwrap().is_none();
        let space = self.guests.filter(|_| away).unwrap_or(self.home);
        match verb {
            "bind" => {
                space.running(name).await;
            }
            "end" => {
                space.running(name).await;
                space.end(name).await;
                space.succeeded(name).await;
            }
            "refuse" => {
                space.pod_is(name, "refused", |pod| pod.is_terminal()).await;
            }
            "end-by-gc" => {
                let ended = space
                    .nodes()
                    .fail_like_pod_gc(space.namespace(), name)
                    .await;
                ended.unwrap();
            }
            "edit" => {
                space.annotate(name, names::SLOTS, Some(rest[0])).await;
            }
            "free-of-other-gates" => {
                space.keep_gates(name, &[names::GATE]).await;
            }
            "strip-gate" => {
                let revision = space.keep_gates(name, &[]).await;
                self.fixture.assume(|it| it.written_by_hand(revision));
            }
            "unlabel" => {
                let label = json!({"metadata": {"labels": {(names::MANAGED): null}}});
                space.edit(name, label).await;
                let is_labelled = |pod: &Pod| pod.labels().contains_key(names::MANAGED);
                space.pod_is(name, "labelled again", is_labelled).await;
            }
            "delete" if space.claims().get_opt(name).await.unwrap().is_some() => {
                space.delete_claim(name).await;
            }
            "delete" => {
                let deleted = space.nodes().force_delete(space.namespace(), name).await;
                deleted.unwrap();
            }
            other => panic!("no command {other}"),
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
            (other, _) => panic!("no option {other}"),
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
        _ => panic!("no options {options:?}"),
    }
}
