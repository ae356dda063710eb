//! Tests every CRD validation rule against a real API server, on the newest version and the oldest
//! that it can emulate. `tests/testenv/older` covers earlier ones.
//!
//! The tests are table-driven, from `tests/data/cases/crd_rules.yaml`, `name_rules.yaml` and
//! `claim_rules.yaml`. Each case is a short sequence of writes to one object, and the last write
//! must be accepted or rejected. `every_rule_has_both_cases` checks that the tables are complete.

mod claim;
mod named;
mod table;

use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use sluice::api::rules::{self, SchemaRule};
use sluice::api::{ConcurrencyLimit, ConcurrencyLimitSpec, Lock, LockSpec, PerWorker, SlotClaim};
use sluice_testenv::{ControlPlane, Options};
use tokio::sync::OnceCell;

use self::table::{Case, Kind, Verdict, cases, merge, status};

use crate::support::{Output, run_to_exit};

/// The oldest version that the pinned server can emulate.
const OLDEST: &str = "1.35";

#[tokio::test]
async fn every_rule_on_the_newest_version() {
    check_all_cases(ControlPlane::shared().await).await;
}

/// Returns a shared server of the oldest version, with streaming lists disabled. It stops when this process exits.
pub(crate) async fn oldest() -> &'static ControlPlane {
    static PLANE: OnceCell<ControlPlane> = OnceCell::const_new();
    let start = async || {
        let options = Options::default().emulated_version(OLDEST);
        let options = options.apiserver_argument("--feature-gates=WatchList=false");
        let bare = options.without_scheduler().without_controller_manager();
        ControlPlane::start(bare).await.unwrap()
    };
    PLANE.get_or_init(start).await
}

#[test]
fn every_rule_has_both_cases() {
    let cases = cases();
    for kind in Kind::ALL {
        for rule in rules_of(kind) {
            for verdict in [Verdict::Accepted, Verdict::Refused] {
                let covers = |case: &Case| {
                    case.rule.as_deref() == Some(rule.name)
                        && case.kinds.contains(&kind)
                        && case.verdict == verdict
                };
                assert!(
                    cases.iter().any(covers),
                    "{kind:?}: no case of {} is {verdict:?}",
                    rule.name
                );
            }
        }
    }
    for case in cases {
        let known = |name: &String| rules::ALL.iter().any(|rule| rule.name == *name);
        assert!(
            case.rule.iter().all(known),
            "{:?} names an unknown rule",
            case.story
        );
        let explained = case.rule.is_some() || case.message.is_some();
        assert!(
            case.verdict == Verdict::Accepted || explained,
            "{:?} is rejected, but has neither a rule nor a message",
            case.story
        );
    }
}

#[tokio::test]
async fn server_defaults_match_the_rust_types() {
    let (_, client, namespace) = set_up("defaults").await;
    let limits = api(&client, &namespace, Kind::Limit);
    let family = json!({"slots": 1, "perWorker": {}});
    let limit = create(&limits, Kind::Limit, "gpu", &family).await.unwrap();
    let expected = ConcurrencyLimitSpec {
        per_worker: Some(PerWorker::default()),
        ..ConcurrencyLimitSpec::with_slots(1)
    };
    assert_eq!(limit.data["spec"], serde_json::to_value(expected).unwrap());
    let locks = api(&client, &namespace, Kind::Lock);
    let lock = create(&locks, Kind::Lock, "deploy", &json!({}))
        .await
        .unwrap();
    assert_eq!(
        lock.data["spec"],
        serde_json::to_value(LockSpec::default()).unwrap()
    );
}

/// A limit's manifest omits the slots if an autoscaler sets them. A lock has no required fields.
#[tokio::test]
async fn object_without_spec_gets_defaults() {
    let (_, client, namespace) = set_up("without").await;
    for (kind, slots) in [(Kind::Limit, json!(1)), (Kind::Lock, Value::Null)] {
        let object = DynamicObject::new("bare", &resource(kind)).data(json!({}));
        let api = api(&client, &namespace, kind);
        let created = api.create(&PostParams::default(), &object).await.unwrap();
        assert_eq!(created.data["spec"]["slots"], slots);
        assert_eq!(created.data["spec"]["mode"], "Active");
    }
}

/// Helm, Flux and `kubectl apply --server-side` reapply a manifest after an autoscaler has set the slots.
#[tokio::test]
async fn manifest_without_slots_keeps_autoscaled_value() {
    let (plane, client, namespace) = set_up("scaled").await;
    let api = api(&client, &namespace, Kind::Limit);
    let manifest =
        DynamicObject::new("db", &resource(Kind::Limit)).data(json!({"spec": {"order": "Strict"}}));
    let helm = PatchParams::apply("helm");
    api.patch("db", &helm, &Patch::Apply(&manifest))
        .await
        .unwrap();
    kubectl(plane, &namespace, "scale climit/db --replicas=8");
    let again = api
        .patch("db", &helm, &Patch::Apply(&manifest))
        .await
        .unwrap();
    assert_eq!(again.data["spec"]["slots"], 8);
}

// === running the cases ===

/// Returns the validation rules in a kind's CRD. Panics on a rule that is not in `rules::ALL`.
fn rules_of(kind: Kind) -> Vec<&'static SchemaRule> {
    let crds = sluice::api::all_crds();
    let kind = format!("{}.", resource(kind).plural);
    let crd = crds
        .iter()
        .find(|crd| crd.metadata.name.as_ref().unwrap().starts_with(&kind))
        .unwrap();
    let crd = serde_json::to_value(crd).unwrap();
    let mut found = Vec::new();
    collect_rules(
        &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"],
        &mut found,
    );
    found
}

/// Collects the rules of a schema and its nested properties.
fn collect_rules(schema: &Value, found: &mut Vec<&'static SchemaRule>) {
    for validation in schema["x-kubernetes-validations"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let is_match = |rule: &&&SchemaRule| {
            validation["rule"] == rule.cel && validation["message"] == rule.message
        };
        let rule = rules::ALL.iter().find(is_match);
        found.push(rule.unwrap_or_else(|| panic!("{validation} has no name")));
    }
    for property in schema["properties"].as_object().into_iter().flatten() {
        collect_rules(property.1, found);
    }
}

async fn check_all_cases(plane: &ControlPlane) {
    let client = plane.client();
    plane.install_crds().await.unwrap();
    let namespace = plane.namespace("crds").await.unwrap();
    for (index, case) in cases().iter().enumerate() {
        for kind in &case.kinds {
            let name = case.name.clone().unwrap_or_else(|| format!("case-{index}"));
            check_case(&api(&client, &namespace, *kind), *kind, case, &name).await;
        }
    }
}

/// Asserts that the case has the expected outcome, and that a rejected write changed nothing.
async fn check_case(api: &Api<DynamicObject>, kind: Kind, case: &Case, name: &str) {
    let context = format!("{kind:?}: {}", case.story);
    let (outcome, before) = run_steps(api, kind, case, name).await;
    match (case.verdict, outcome) {
        (Verdict::Accepted, Ok(_)) => {}
        (Verdict::Refused, Err(kube::Error::Api(status))) => {
            let by_rule = rules::ALL
                .iter()
                .find(|rule| Some(rule.name) == case.rule.as_deref());
            let expected = case
                .message
                .as_deref()
                .or(by_rule.map(|rule| rule.message))
                .unwrap();
            assert_eq!(status.code, 422, "{context}: {status:?}");
            assert!(
                status.message.contains(expected),
                "{context}: unexpected message: {}",
                status.message
            );
            let now = api.get_opt(name).await.unwrap();
            assert_eq!(
                now, before,
                "{context}: a rejected write changed the object"
            );
        }
        (verdict, outcome) => panic!("{context}: expected {verdict:?}, got {outcome:?}"),
    }
}

/// Runs the steps of a case. Returns the outcome of the last step, and the object before that step.
async fn run_steps(
    api: &Api<DynamicObject>,
    kind: Kind,
    case: &Case,
    name: &str,
) -> (kube::Result<DynamicObject>, Option<DynamicObject>) {
    let pp = PostParams::default();
    let default_spec = match kind {
        Kind::Limit => json!({"slots": 4}),
        Kind::Lock => json!({}),
        Kind::Claim => json!({"slots": [{"limit": "gpu"}]}),
    };
    let mut outcome = create(api, kind, name, case.spec.as_ref().unwrap_or(&default_spec)).await;
    let mut before = None;
    for step in &case.steps {
        let mut object = outcome.unwrap_or_else(|error| {
            panic!(
                "{kind:?}: {}: failed before the last step: {error}",
                case.story
            )
        });
        before = Some(object.clone());
        outcome = if let Some(spec) = step.get("spec") {
            match kind {
                Kind::Claim => merge(&mut object.data["spec"], spec),
                Kind::Limit | Kind::Lock => object.data["spec"] = spec.clone(),
            }
            api.replace(name, &pp, &object).await
        } else if kind == Kind::Claim {
            merge(&mut object.data["status"], &step["status"]);
            api.replace_status(name, &pp, &object).await
        } else {
            object.data["status"] = step
                .get("status")
                .cloned()
                .unwrap_or_else(|| with_batch(status(kind, step), &object.data["status"]));
            let written = object.data["status"].clone();
            let outcome = api.replace_status(name, &pp, &object).await;
            if let Ok(after) = &outcome {
                for list in ["leases", "adopted"] {
                    assert_eq!(
                        after.data["status"][list], written[list],
                        "{kind:?}: {}: {list}",
                        case.story
                    );
                }
            }
            outcome
        };
    }
    (outcome, before)
}

/// Fills in a missing `batch`: the previous status's batch, or a new one if the holders change.
fn with_batch(mut status: Value, before: &Value) -> Value {
    let holders = |status: &Value| {
        ["leases", "adopted"].map(|list| status[list].as_array().cloned().unwrap_or_default())
    };
    if status.get("batch").is_none() {
        let last = before["batch"].as_str().unwrap_or_default();
        if holders(&status) == holders(before) {
            status["batch"] = last.into();
        } else {
            status["previousBatch"] = last.into();
            status["batch"] = format!("{last}+").into();
        }
    }
    status
}

// === API helpers ===

async fn set_up(prefix: &str) -> (&'static ControlPlane, Client, String) {
    let plane = ControlPlane::shared().await;
    let client = plane.client();
    plane.install_crds().await.unwrap();
    let namespace = plane.namespace(prefix).await.unwrap();
    (plane, client, namespace)
}

fn resource(kind: Kind) -> ApiResource {
    match kind {
        Kind::Limit => ApiResource::erase::<ConcurrencyLimit>(&()),
        Kind::Lock => ApiResource::erase::<Lock>(&()),
        Kind::Claim => ApiResource::erase::<SlotClaim>(&()),
    }
}

fn api(client: &Client, namespace: &str, kind: Kind) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), namespace, &resource(kind))
}

async fn create(
    api: &Api<DynamicObject>,
    kind: Kind,
    name: &str,
    spec: &Value,
) -> kube::Result<DynamicObject> {
    let object = DynamicObject::new(name, &resource(kind)).data(json!({"spec": spec}));
    api.create(&PostParams::default(), &object).await
}

/// Runs kubectl with an empty discovery cache, because an existing cache may lack Sluice's kinds.
fn kubectl(plane: &ControlPlane, namespace: &str, line: &str) -> String {
    let cache = tempfile::tempdir().unwrap();
    let cache = format!("--cache-dir={}", cache.path().display());
    let mut kubectl = plane.kubectl(&["-n", namespace, &cache]).unwrap();
    let Output {
        code,
        stdout: printed,
        stderr,
    } = run_to_exit(kubectl.args(crate::support::words(line)));
    assert_eq!(code, Some(0), "kubectl {line}: {stderr}");
    printed
}

/// Splits kubectl's table output into rows of words.
fn words(text: &str) -> Vec<Vec<&str>> {
    text.lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.split_whitespace().collect())
        .collect()
}

mod long {
    use super::*;

    #[tokio::test]
    async fn every_rule_on_the_oldest_version() {
        check_all_cases(oldest().await).await;
    }
}
