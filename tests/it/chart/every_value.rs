//! Sets every value in `values.yaml` to null, to empty and to a number. The chart must either render manifests that the API
//! server accepts, or fail with an error that names the value.

use std::collections::{BTreeMap, HashSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Error, Resource as _};
use serde::Deserialize as _;
use serde_json::{Value, json};
use sluice_testenv::ControlPlane;
use tempfile::NamedTempFile;

use super::helm::{Helm, LOOKUPS, NAMESPACE, RELEASE, chart, documents};
use super::render::{NEWEST, OLDEST};
use crate::support::read_repository_file;

/// Signs of a wrongly formatted value: nil, a wrong printf verb, and a large number as a float.
const GARBLED: [&str; 3] = ["<nil>", "%!", "e+07"];

/// One value on Helm's command line.
#[derive(Clone, Debug)]
struct Case {
    /// The value's path in `values.yaml`.
    path: String,
    /// `--set` passes a number as an integer. `--set-json` passes it as a float, as a values file does.
    flag: &'static str,
    assignment: String,
}

/// All cases, in batches whose paths do not overlap: the same input at the same depth.
fn batches() -> Vec<Vec<Case>> {
    let values: Value =
        serde_yaml::from_str(&read_repository_file("charts/sluice/values.yaml")).unwrap();
    let mut batches = BTreeMap::<_, Vec<Case>>::new();
    let mut pending = vec![(String::new(), &values)];
    while let Some((prefix, section)) = pending.pop() {
        for (key, default) in section.as_object().into_iter().flatten() {
            let path = format!("{prefix}{key}");
            // A map of labels has no fixed keys, even if it has a default.
            let is_free_form = default
                .as_object()
                .is_some_and(|it| it.keys().all(|key| key.contains('/')));
            let (empty, entry) = match default {
                Value::Object(_) => ("={}", is_free_form.then_some(".key")),
                Value::Array(_) => ("=[]", Some("[0]")),
                _ => ("=[]", None),
            };
            let mut inputs = vec![
                ("--set-json", "=null".to_owned()),
                ("--set", "=".to_owned()),
                ("--set-json", empty.to_owned()),
                ("--set", "=7".to_owned()),
                ("--set-json", "=20260301".to_owned()),
            ];
            if let Some(entry) = entry {
                inputs.extend([
                    ("--set-json", format!("{entry}=null")),
                    ("--set", format!("{entry}=")),
                    ("--set", format!("{entry}=7")),
                    ("--set-json", format!("{entry}=20260301")),
                ]);
            }
            for (index, (flag, input)) in inputs.into_iter().enumerate() {
                let batch = batches.entry((index, path.matches('.').count()));
                batch.or_default().push(Case {
                    path: path.clone(),
                    flag,
                    assignment: format!("{path}{input}"),
                });
            }
            pending.extend((!is_free_form).then(|| (format!("{path}."), default)));
        }
    }
    batches.into_values().collect()
}

/// Returns whether this is a deliberate rejection, by the schema or by `fail`, that names the value.
fn names(error: &str, path: &str) -> bool {
    let pointer = format!("/{}", path.replace('.', "/"));
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    error.lines().any(|line| {
        let missing = line.contains(&format!("at '{parent}': missing propert"));
        (missing && line.contains(&format!("'{key}'")))
            || line.contains(&format!("at '{pointer}'"))
            || line.contains(&format!("at '{pointer}/"))
            || (line.contains("execution error at") && line.contains(&format!("): {path}")))
    })
}

fn contains_null(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(contains_null),
        Value::Object(map) => map.values().any(contains_null),
        other => other.is_null(),
    }
}

struct Checker {
    helm: Helm,
    /// Values that enable every optional template.
    base: NamedTempFile,
    plane: &'static ControlPlane,
    namespace: String,
    /// Objects without their labels, and label sets, that the API server has already accepted.
    accepted: HashSet<String>,
}

impl Checker {
    async fn new() -> Self {
        let base = NamedTempFile::new().unwrap();
        let values = json!({"image": {"registry": "registry.invalid"}, "networkPolicy": {"enabled": true},
            "metrics": {"serviceMonitor": true, "alerts": true, "dashboard": true}});
        std::fs::write(base.path(), values.to_string()).unwrap();
        let plane = ControlPlane::shared().await;
        Self {
            helm: Helm::connected().await,
            base,
            plane,
            namespace: plane.namespace("values").await.unwrap(),
            accepted: HashSet::new(),
        }
    }

    /// Renders the cases together. Drops those that an error names, and repeats with the rest.
    async fn check(&mut self, version: &str, mut cases: Vec<Case>) {
        let (chart, base) = (chart(), self.base.path().display().to_string());
        while !cases.is_empty() {
            let mut arguments = vec!["template", RELEASE, &chart, "-n", NAMESPACE];
            arguments.extend(["--kube-version", version, "-f", &base, LOOKUPS]);
            arguments.extend(cases.iter().flat_map(|it| [it.flag, &it.assignment]));
            let context = arguments[10..].join(" ");
            match self.helm.run(&arguments).await {
                Ok(manifest) => return self.validate(&manifest, &context).await,
                Err(error) => {
                    let before = cases.len();
                    cases.retain(|case| !names(&error, &case.path));
                    assert!(cases.len() < before, "{context}: {error}");
                }
            }
        }
    }

    async fn validate(&mut self, manifest: &str, context: &str) {
        for sign in GARBLED {
            assert!(!manifest.contains(sign), "{context}: renders {sign}");
        }
        for mut object in documents(manifest) {
            let context = format!("{context}: {} {}", object["kind"], object["metadata"]);
            assert!(!contains_null(&object), "{context}: has a null field");
            let metadata = ObjectMeta::deserialize(&object["metadata"]).expect(&context);
            let arguments = &object["spec"]["template"]["spec"]["containers"][0]["args"];
            let mut arguments = arguments.as_array().into_iter().flatten();
            let is_complete = |it: &Value| it.as_str().is_some_and(|it| !it.ends_with('='));
            assert!(arguments.all(is_complete), "{context}: has an empty flag");
            let mut unlabelled = object.clone();
            let labels = unlabelled["metadata"]["labels"].take();
            // The test cluster does not have the Prometheus operator's CRDs.
            if object["apiVersion"] == "monitoring.coreos.com/v1" {
                continue;
            }
            let new = [unlabelled, labels].map(|it| self.accepted.insert(it.to_string()));
            if new.contains(&true) {
                let namespace = metadata.namespace.map(|_| self.namespace.as_str());
                if let Some(namespace) = namespace {
                    object["metadata"]["namespace"] = namespace.into();
                }
                self.dry_run(&object, namespace).await.expect(&context);
            }
        }
    }

    async fn dry_run(&self, object: &Value, namespace: Option<&str>) -> Result<(), Error> {
        let types = DynamicObject::deserialize(object).unwrap().types.unwrap();
        let resource = ApiResource::from_gvk(&GroupVersionKind::try_from(&types).unwrap());
        let path = DynamicObject::url_path(&resource, namespace);
        let request = http::Request::post(format!("{path}?dryRun=All&fieldValidation=Strict"))
            .header("content-type", "application/json")
            .body(object.to_string().into_bytes());
        match self.plane.client().request_text(request.unwrap()).await {
            // The CRDs are already installed. The server validates an object before it reports that.
            Err(Error::Api(status)) if status.code == 409 => Ok(()),
            result => result.map(drop),
        }
    }
}

#[tokio::test]
async fn in_batches() {
    let batches = batches();
    assert!(batches.concat().len() > 400);
    let mut checker = Checker::new().await;
    for batch in batches {
        checker.check(OLDEST, batch).await;
    }
}

mod long {
    use super::*;

    /// In a batch, one value can hide the effect of another.
    #[tokio::test]
    async fn one_at_a_time() {
        let mut checker = Checker::new().await;
        for batch in batches() {
            for case in &batch {
                checker.check(OLDEST, vec![case.clone()]).await;
            }
            checker.check(NEWEST, batch).await;
        }
    }
}
