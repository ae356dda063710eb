//! Tests that every annotation, in every place, takes effect, or gets a denial or a warning whose advice works.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::cluster::{PolicyCluster, annotated, create, create_dry, is_gated, pod, workload};
use crate::chart::helm::wait_for;

const REQUESTS: [(&str, &str); 3] = [
    ("sluice.dev/slots", "db"),
    ("sluice.dev/locks", "repo"),
    ("sluice.dev/rate-limits", "api"),
];
const ONLY_LATEST: &str = "sluice.dev/only-latest";
/// What a user may write besides a request.
const ADDITIONS: [&[(&str, &str)]; 9] = [
    &[("sluice.dev/slots", "db")],
    &[("sluice.dev/slots", "gpu")],
    &[("sluice.dev/locks", "schema")],
    &[("sluice.dev/rate-limits", "mail")],
    &[
        ("sluice.dev/timeout", "1h"),
        ("sluice.dev/on-timeout", "Wait"),
    ],
    &[("sluice.dev/if-missing", "Ignore")],
    &[("sluice.dev/priority", "-1")],
    &[("sluice.dev/priority", "10")],
    &[(ONLY_LATEST, "main")],
];
/// The places for annotations in each kind, from the outermost to the pod.
const KINDS: [(&str, &[&str]); 4] = [
    ("Pod", &["metadata"]),
    ("Deployment", &["metadata", "spec.template.metadata"]),
    ("Job", &["metadata", "spec.template.metadata"]),
    (
        "CronJob",
        &[
            "metadata",
            "spec.jobTemplate.metadata",
            "spec.jobTemplate.spec.template.metadata",
        ],
    ),
];

#[derive(Clone, Debug)]
struct Annotation {
    place: &'static str,
    key: &'static str,
    value: &'static str,
}

impl Annotation {
    fn is_request(&self) -> bool {
        REQUESTS.iter().any(|(key, _)| *key == self.key)
    }
}

#[derive(Clone, Debug)]
struct Manifest {
    kind: &'static str,
    places: &'static [&'static str],
    annotations: Vec<Annotation>,
}

impl Manifest {
    fn with(&self, place: &'static str, annotations: &[(&'static str, &'static str)]) -> Self {
        let mut manifest = self.clone();
        let annotations = annotations
            .iter()
            .map(|&(key, value)| Annotation { place, key, value });
        manifest.annotations.extend(annotations);
        manifest
    }

    /// Returns the annotations in one place. Different values of a key form a list.
    fn at(&self, place: &str) -> BTreeMap<&str, String> {
        let mut merged = BTreeMap::new();
        for annotation in self.annotations.iter().filter(|it| it.place == place) {
            let value = merged
                .entry(annotation.key)
                .or_insert(annotation.value.to_owned());
            if value != annotation.value {
                *value = format!("{value}, {}", annotation.value);
            }
        }
        merged
    }

    fn object(&self) -> Value {
        let mut object = match self.kind {
            "Pod" => pod("work", json!({})),
            kind => workload(kind, "work", &json!({})),
        };
        // A rolling update with a lock is denied for a reason that does not concern placement.
        if self.kind == "Deployment" {
            object["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        for place in self.places {
            let metadata = place
                .split('.')
                .fold(&mut object, |it, field| &mut it[field]);
            metadata["annotations"] = json!(self.at(place));
        }
        object
    }

    /// A pod's request counts, or else a Job's (docs/pods.md).
    fn effective_place(&self) -> Option<&'static str> {
        let count = if self.kind.ends_with("Job") { 2 } else { 1 };
        let mut places = self.places.iter().copied().rev().take(count);
        places.find(|place| {
            self.annotations
                .iter()
                .any(|it| it.place == *place && it.is_request())
        })
    }

    fn takes_effect(&self) -> bool {
        let effective = self
            .effective_place()
            .map(|it| self.at(it))
            .unwrap_or_default();
        let mut all = self.places.iter().flat_map(|place| self.at(place));
        // By default, an annotation cannot raise the priority (docs/concepts.md).
        all.all(|(key, value)| effective.get(key) == Some(&value) && value != "10")
    }

    /// A manifest proves a mistake if it has a request, and an annotation whose value is not the one in effect
    /// (docs/workloads.md).
    fn proves_mistake(&self) -> bool {
        let pod = self.places.last().unwrap();
        let effective = self.at(self.effective_place().unwrap_or(pod));
        let mut all = self.places.iter().flat_map(|place| self.at(place));
        let is_misplaced = all.any(|(key, value)| effective.get(key) != Some(&value));
        is_misplaced && self.annotations.iter().any(Annotation::is_request)
    }

    /// Edits the manifest as a denial or a warning advises.
    fn follow(&mut self, warning: &str) {
        let is_named = |it: &Annotation| warning.contains(&format!("annotation {} ", it.key));
        if warning.contains(": remove it") {
            self.annotations.retain(|it| !is_named(it));
            return;
        }
        let mut places = self.places.iter();
        let place = places.find(|place| warning.contains(&format!(" to {place}.annotations")));
        let moves_request = warning.contains("move the request");
        for annotation in &mut self.annotations {
            if moves_request && annotation.is_request() || !moves_request && is_named(annotation) {
                annotation.place = place.expect(warning);
            }
        }
    }
}

fn manifests() -> Vec<Manifest> {
    let mut all = Vec::new();
    for (kind, places) in KINDS {
        let empty = Manifest {
            kind,
            places,
            annotations: Vec::new(),
        };
        let mut requests = vec![empty.clone()];
        for place in places {
            requests.extend(REQUESTS.map(|request| empty.with(place, &[request])));
        }
        for request in requests {
            for place in places {
                all.extend(ADDITIONS.map(|addition| request.with(place, addition)));
            }
        }
    }
    // The "template" policy denies these.
    all.retain(|it| {
        it.kind == "Pod" || !it.at(it.places.last().unwrap()).contains_key(ONLY_LATEST)
    });
    all
}

/// What the API server reports about a write.
#[derive(Debug)]
struct Response {
    denial: Option<String>,
    warnings: Vec<String>,
}

impl PolicyCluster {
    /// Sends a request as an administrator.
    async fn send(&self, request: http::request::Builder, body: &Value) -> Response {
        let request = request.body(body.to_string().into_bytes().into()).unwrap();
        let (head, response) = self
            .plane
            .client()
            .send(request)
            .await
            .unwrap()
            .into_parts();
        let response = response.collect_bytes().await.unwrap();
        let response: Value = serde_json::from_slice(&response).unwrap();
        let denial = (!head.status.is_success()).then(|| {
            let message = response["message"].as_str().unwrap();
            let (_, denial) = message.split_once("denied request: ").expect(message);
            denial.to_owned()
        });
        let warnings = head.headers.get_all("warning").iter();
        let warnings = warnings.map(|it| it.to_str().unwrap().to_owned()).collect();
        Response { denial, warnings }
    }

    async fn send_creation(&self, manifest: &Manifest) -> Response {
        let object = manifest.object();
        let root = if manifest.kind == "Pod" {
            "api"
        } else {
            "apis"
        };
        let path = format!(
            "/{root}/{}/namespaces/{}/{}s?dryRun=All",
            object["apiVersion"].as_str().unwrap(),
            self.namespace,
            manifest.kind.to_lowercase()
        );
        let request = http::Request::post(path).header("content-type", "application/json");
        self.send(request, &object).await
    }
}

#[tokio::test]
async fn every_annotation_takes_effect_or_gets_advice_that_works() {
    let cluster = PolicyCluster::with_warnings("placement").await;
    for original in manifests() {
        let mut manifest = original.clone();
        for step in 0.. {
            let Response { denial, warnings } = cluster.send_creation(&manifest).await;
            let context = format!("{manifest:?}: {denial:?} {warnings:?}");
            assert_eq!(denial.is_some(), manifest.proves_mistake(), "{context}");
            let repeats_denial =
                |warning: &String| denial.as_ref().is_some_and(|text| warning.contains(text));
            assert!(!warnings.iter().any(repeats_denial), "{context}");

            let advice = denial.as_ref().or(warnings.first());
            assert_eq!(advice.is_none(), manifest.takes_effect(), "{context}");
            let Some(warning) = advice else {
                break;
            };
            assert!(
                step < 5,
                "the advice for {original:?} does not end: {warning}"
            );
            manifest.follow(warning);
        }

        let requests = |it: &Manifest| it.annotations.iter().filter(|it| it.is_request()).count();
        assert_eq!(requests(&manifest), requests(&original), "{original:?}");
        if ["Pod", "Job"].contains(&manifest.kind) {
            let created = create_dry(
                &cluster.plane.client(),
                &cluster.namespace,
                &manifest.object(),
            )
            .await
            .unwrap();
            let waits = is_gated(&created) || created.data["spec"]["suspend"] == true;
            assert_eq!(
                waits,
                manifest.effective_place() == Some("metadata"),
                "{manifest:?}"
            );
        }
    }
}

#[tokio::test]
async fn key_from_an_unescaped_helm_value_is_denied_in_every_place() {
    let cluster = PolicyCluster::with_warnings("placement-helm").await;
    for (kind, places) in KINDS {
        let empty = Manifest {
            kind,
            places,
            annotations: Vec::new(),
        };
        for place in places {
            let manifest = empty.with(place, &[("sluice", "map[dev/slots:gpu]")]);
            let denial = cluster.send_creation(&manifest).await.denial.unwrap();
            assert!(denial.contains("helm --set"), "{manifest:?}: {denial}");
        }
    }
}

#[tokio::test]
async fn edit_of_a_whole_job_gets_a_warning_only_after_its_grant() {
    let cluster = PolicyCluster::with_warnings("placement-edit").await;
    let admin = cluster.plane.client();
    let mut job = workload("Job", "work", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu=2"});
    create(&admin, &cluster.namespace, &job).await.unwrap();
    let patch = async |query: &str, body: Value| {
        let path = format!(
            "/apis/batch/v1/namespaces/{}/jobs/work{query}",
            cluster.namespace
        );
        let request =
            http::Request::patch(path).header("content-type", "application/merge-patch+json");
        let response = cluster.send(request, &body).await;
        assert_eq!(response.denial, None, "{body}");
        response.warnings
    };
    let grow = || patch("?dryRun=All", annotated("sluice.dev/slots", "gpu=6"));
    assert_eq!(grow().await, [""; 0]);

    patch(
        "?fieldManager=sluice",
        annotated("sluice.dev/granted", "{}"),
    )
    .await;
    wait_for("the warning", async || match &grow().await[..] {
        [warning] if warning.contains("already has its slots") => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}
