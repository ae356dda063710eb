//! Part `status-writes`: what a status write of a limit costs the API server, against the same write of a kind without rules, and of one
//! without a schema.
//!
//! The kinds are copies of `ConcurrencyLimit` in separate API groups, so that all three are on one server and take turns.
//! In each write one holder is replaced. The result is the server's CPU time, because it depends least on
//! what else runs on the machine.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, PostParams};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, all_crds};

use super::Result;
use super::cluster::{BenchCluster, eventually};
use super::report::{Goal, Report, median};

/// Numbers of holders.
const LEASES: [usize; 3] = [1, 20, 200];
/// The kinds: what is removed from the schema, and the group of the copy.
const KINDS: [(&str, &str); 3] = [
    ("as shipped", "shipped.example.com"),
    ("without rules", "no-rules.example.com"),
    ("without a schema", "no-schema.example.com"),
];
/// Writes per turn, and turns per kind.
const WRITES: usize = 30;
const TURNS: usize = 7;
/// Slots of each limit.
const SLOTS: usize = 1_000;
/// The token of the first holder.
const FIRST_TOKEN: usize = 1_000_000;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (what, group) in KINDS {
        install(cluster, what, group).await?;
    }
    for leases in LEASES {
        let mut limits = Vec::new();
        for (_, group) in KINDS {
            let mut limit = Limit::create(cluster, group, leases).await?;
            // The first writes of a kind compile its rules.
            limit.write(WRITES).await?;
            limits.push(limit);
        }
        let mut costs = KINDS.map(|_| Vec::new());
        for turn in 0..TURNS {
            for offset in 0..KINDS.len() {
                let kind = (turn + offset) % KINDS.len();
                let cpu = cluster.server_cpu_seconds()?;
                limits[kind].write(WRITES).await?;
                let cpu = cluster.server_cpu_seconds()? - cpu;
                costs[kind].push(cpu * 1_000.0 / WRITES as f64);
            }
        }
        let costs = costs.map(median);
        for ((what, _), cost) in KINDS.into_iter().zip(costs) {
            let what = format!("{leases} leases: server CPU time per write, {what}");
            report.add(what, cost, "ms", Goal::None);
        }
        let [shipped, _, bare] = costs;
        let what = format!("{leases} leases: as shipped / without a schema");
        report.add(what, shipped / bare, "", Goal::AtMost(1.5));
    }
    Ok(())
}

/// Installs a copy of the kind, and waits until it is served.
async fn install(cluster: &BenchCluster, what: &str, group: &str) -> Result<()> {
    let crds = all_crds();
    let mut crd = serde_json::to_value(crds.first().ok_or("there are no CRDs")?)?;
    crd["metadata"]["name"] = format!("concurrencylimits.{group}").into();
    crd["spec"]["group"] = group.into();
    crd["spec"]["names"] = json!({"kind": "ConcurrencyLimit", "plural": "concurrencylimits"});
    let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    match what {
        "without rules" => remove_rules(schema),
        "without a schema" => {
            *schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        }
        _ => {}
    }
    let crd: CustomResourceDefinition = serde_json::from_value(crd)?;
    let crds = Api::<CustomResourceDefinition>::all(cluster.client.clone());
    crds.create(&PostParams::default(), &crd).await?;
    let objects = api(cluster, group);
    eventually("the copy of the CRD to be served", async || {
        Ok(objects.list(&Default::default()).await.is_ok())
    })
    .await
}

/// The recursion is only as deep as Sluice's schema.
fn remove_rules(schema: &mut Value) {
    if let Some(schema) = schema.as_object_mut() {
        schema.remove("x-kubernetes-validations");
        schema.values_mut().for_each(remove_rules);
    }
}

fn api(cluster: &BenchCluster, group: &str) -> Api<DynamicObject> {
    let original = ApiResource::erase::<ConcurrencyLimit>(&());
    let kind = GroupVersionKind::gvk(group, &original.version, &original.kind);
    let resource = ApiResource::from_gvk_with_plural(&kind, &original.plural);
    Api::namespaced_with(cluster.client.clone(), "default", &resource)
}

/// A limit of one of these kinds.
struct Limit {
    api: Api<DynamicObject>,
    object: DynamicObject,
    leases: usize,
    writes: usize,
}

impl Limit {
    async fn create(cluster: &BenchCluster, group: &str, leases: usize) -> Result<Self> {
        let api = api(cluster, group);
        let object: DynamicObject = serde_json::from_value(json!({
            "apiVersion": format!("{group}/v1alpha1"), "kind": "ConcurrencyLimit",
            "metadata": {"name": format!("limit-{leases}")}, "spec": {"slots": SLOTS},
        }))?;
        Ok(Self {
            object: api.create(&PostParams::default(), &object).await?,
            api,
            leases,
            writes: 0,
        })
    }

    /// Writes its status `times` times.
    async fn write(&mut self, times: usize) -> Result<()> {
        let name = self.object.metadata.name.clone().unwrap_or_default();
        for _ in 0..times {
            self.object.data["status"] = self.next_status();
            let written = self
                .api
                .replace_status(&name, &PostParams::default(), &self.object)
                .await?;
            self.object.metadata = written.metadata;
        }
        Ok(())
    }

    /// The next status as the controller would write it: a new holder replaces the oldest.
    fn next_status(&mut self) -> Value {
        let (before, first) = (self.writes, FIRST_TOKEN + self.writes);
        self.writes += 1;
        let lease = |token: usize| {
            json!({
                "uid": format!("8d3f4f0a-5b1c-4c1e-9a53-{token:012}"), "name": format!("render-{token}"), "slots": 1,
                "token": token, "grantedAt": "2026-11-21T10:00:00Z",
            })
        };
        let leases: Vec<Value> = (first..first + self.leases).map(lease).collect();
        let condition = |name: &str, status: &str| {
            json!({
                "type": name, "status": status, "reason": "Granting", "message": "slots are free", "observedGeneration": 1,
                "lastTransitionTime": "2026-11-21T10:00:00Z",
            })
        };
        json!({
            "schema": 1, "observedGeneration": 1, "lastToken": first + self.leases, "epoch": 1, "leader": "bench",
            "batch": format!("bench-{}", before + 1),
            "previousBatch": if before == 0 { String::new() } else { format!("bench-{before}") },
            "inUse": self.leases, "waiting": 10, "fenced": true, "open": false, "slots": SLOTS, "leases": leases,
            "adopted": [], "conditions": [condition("Ready", "True"), condition("Saturated", "False")],
        })
    }
}
