//! The limits that the manifests prescribe, and the limit that serves each entry of a request.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::request::{Amount, GUEST_LABEL, IfMissing, Key, LOCK_SLOTS, Namespace, Request};

/// The specs that administrators have applied, and the workers that they have scaled.
#[derive(Default)]
pub(crate) struct Manifests {
    specs: BTreeMap<Key, Value>,
    scaled: BTreeMap<Key, ManualSize>,
}

struct ManualSize {
    slots: u64,
    /// The worker's override when it was scaled.
    overridden: Option<u64>,
}

/// A lock, a plain limit, or one worker of a family.
#[derive(Clone, Copy)]
pub(crate) struct Limit<'a> {
    /// The spec of its manifest, which for a worker is the family's.
    pub(crate) spec: &'a Value,
    pub(crate) slots: u64,
    pub(crate) worker: Option<&'a str>,
}

/// The entries of a request that one limit serves. "Entries for the same limit are summed" (api.md).
#[derive(Clone)]
pub(crate) struct Demand {
    pub(crate) key: Key,
    pub(crate) slots: u64,
    pub(crate) is_rate: bool,
    /// The key of the manifest that provides the slots.
    pub(crate) manifest: Key,
    /// The `podLabel` that selected the worker, unless all entries name it in their key.
    pub(crate) pod_label: Option<String>,
}

/// The limits that serve a request.
#[derive(Default)]
pub(crate) struct Resolution {
    pub(crate) demands: Vec<Demand>,
    /// Why an entry has no limit, if the request must wait for one.
    pub(crate) problem: Option<&'static str>,
}

/// Returns the key of the family that a worker's key would belong to.
pub(crate) fn parent(key: &str) -> Option<&str> {
    key.rsplit_once(':').map(|(family, _)| family)
}

impl Manifests {
    pub(crate) fn spec(&self, key: &str) -> Option<&Value> {
        self.specs.get(key)
    }

    /// Returns the `podLabel` of a manifest, or `None` if it is not a family.
    pub(crate) fn pod_label(&self, key: &str) -> Option<&str> {
        self.spec(key)?["perWorker"]["podLabel"].as_str()
    }

    pub(crate) fn scaled_workers(&self) -> impl Iterator<Item = &Key> {
        self.scaled.keys()
    }

    /// Returns the limit with this key. A family has no slots itself, and a worker exists only while
    /// its manifest has `perWorker`.
    pub(crate) fn limit<'a>(&'a self, key: &'a str) -> Option<Limit<'a>> {
        if let Some(spec) = self.spec(key) {
            return self.pod_label(key).is_none().then(|| Limit {
                spec,
                slots: spec["slots"].as_u64().unwrap_or(LOCK_SLOTS),
                worker: None,
            });
        }

        let (family, worker) = key.rsplit_once(':')?;
        self.pod_label(family)?;
        let manual = self.scaled.get(key).map(|size| size.slots);
        Some(Limit {
            spec: self.spec(family)?,
            slots: manual.or(self.assigned_slots(key))?,
            worker: Some(worker),
        })
    }

    /// Returns the slots that a family assigns to a worker: its override, or else `slots`.
    fn assigned_slots(&self, key: &str) -> Option<u64> {
        let slots = self.spec(parent(key)?)?["slots"].as_u64();
        self.override_of(key).or(slots)
    }

    fn override_of(&self, key: &str) -> Option<u64> {
        let (family, worker) = key.rsplit_once(':')?;
        self.spec(family)?["perWorker"]["overrides"][worker].as_u64()
    }

    /// Applies a manifest. "A scaled worker retains its size until you add, change or remove its
    /// override" (workers.md).
    pub(crate) fn apply(&mut self, key: &str, spec: &Value) {
        self.specs.insert(key.to_owned(), spec.clone());
        if self.pod_label(key).is_none() {
            return;
        }

        let mut scaled = std::mem::take(&mut self.scaled);
        scaled.retain(|worker, size| {
            parent(worker) != Some(key) || self.override_of(worker) == size.overridden
        });
        self.scaled = scaled;
    }

    /// Scales a worker. Scaling it "to the family's current value" removes its manual size.
    pub(crate) fn scale(&mut self, key: &str, slots: u64) {
        if self.assigned_slots(key) == Some(slots) {
            self.scaled.remove(key);
            return;
        }
        let overridden = self.override_of(key);
        let size = ManualSize { slots, overridden };
        self.scaled.insert(key.to_owned(), size);
    }

    /// Deletes one object: a manifest, or a worker's limit with its manual size.
    pub(crate) fn delete(&mut self, key: &str) {
        self.specs.remove(key);
        self.scaled.remove(key);
    }

    /// Returns the worker of a family that a request's label selects.
    pub(crate) fn worker_by_label(&self, family: &str, request: &Request) -> Option<Key> {
        let worker = request.labels.get(self.pod_label(family)?)?;
        let key = format!("{family}:{worker}");
        // A family never takes over a user's limit of the same name.
        self.spec(&key).is_none().then_some(key)
    }

    /// Resolves each entry of a request to the limit that serves it now.
    pub(crate) fn resolve(&self, request: &Request) -> Resolution {
        let mut resolution = Resolution::default();
        for entry in &request.entries {
            match self.demand(&entry.key, entry.amount, request) {
                Ok(Some(demand)) => resolution.add(demand),
                Ok(None) => {}
                Err(problem) => resolution.problem = Some(problem),
            }
        }
        resolution
    }

    /// Resolves one entry. Returns `None` if the request runs without it.
    fn demand(
        &self,
        key: &str,
        amount: Amount,
        request: &Request,
    ) -> Result<Option<Demand>, &'static str> {
        let family = parent(key).filter(|family| self.pod_label(family).is_some());
        let mut manifests = [key].into_iter().chain(family);
        let Some((manifest, spec)) = manifests.find_map(|key| self.specs.get_key_value(key)) else {
            // "If a limit does not exist, the pod waits for it, or runs without it."
            return match request.if_missing {
                IfMissing::Ignore => Ok(None),
                IfMissing::Wait | IfMissing::Deny => Err("a limit is missing"),
            };
        };
        if !serves(spec, request.namespace) {
            return Err("a limit does not serve the namespace");
        }

        let mut demand = Demand {
            key: key.to_owned(),
            slots: amount.slots(),
            is_rate: matches!(amount, Amount::Rate(_)),
            manifest: manifest.clone(),
            pod_label: None,
        };
        // "A pod labelled `sluice.dev/worker: worker-1` that requests `build` gets a slot of
        // `build:worker-1`." A `Disabled` family also starts a pod that has no worker.
        if let Some(worker) = self.worker_by_label(key, request) {
            demand.key = worker;
            demand.pod_label = self.pod_label(key).map(str::to_owned);
        } else if self.pod_label(key).is_some() && spec["mode"] != "Disabled" {
            return Err("the labels select no worker");
        }
        Ok(Some(demand))
    }
}

impl Resolution {
    fn add(&mut self, demand: Demand) {
        let Some(same) = self.demands.iter_mut().find(|it| it.key == demand.key) else {
            self.demands.push(demand);
            return;
        };
        if same.is_rate != demand.is_rate {
            self.problem = Some("a limit is requested both for slots and for a rate");
        }
        same.slots += demand.slots;
        same.pod_label = same.pod_label.take().or(demand.pod_label);
    }
}

/// "By default, a limit serves only its own namespace."
pub(crate) fn serves(spec: &Value, namespace: Namespace) -> bool {
    let allowed = &spec["allowedNamespaces"];
    let [label, value] = GUEST_LABEL;
    let is_selected = allowed["selector"]["matchLabels"][label] == value;
    namespace == Namespace::Home
        || allowed["from"] == "All"
        || allowed["from"] == "Selector" && is_selected
}

impl<'a> Limit<'a> {
    pub(crate) fn is_disabled(self) -> bool {
        self.spec["mode"] == "Disabled"
    }

    /// Returns `true` if the manifest is paused, or lists this worker in `pausedWorkers`.
    pub(crate) fn is_paused(self) -> bool {
        self.spec["mode"] == "Paused" || self.is_paused_worker()
    }

    /// Returns `true` if `pausedWorkers` lists this worker. A `Disabled` family pauses none.
    pub(crate) fn is_paused_worker(self) -> bool {
        let is_listed = |worker| !self.spec["pausedWorkers"][worker].is_null();
        self.worker.is_some_and(is_listed) && !self.is_disabled()
    }

    pub(crate) fn has(self, field: &str) -> bool {
        !self.spec[field].is_null()
    }

    /// Returns the slots that refill in one second, if this is a rate limit.
    pub(crate) fn refill_rate(self) -> Option<f64> {
        let decay = &self.spec["decay"];
        Some(decay["slots"].as_f64()? / decay["perSeconds"].as_f64()?)
    }

    /// "Only the first `slots` names are in service" (workers.md).
    pub(crate) fn names_in_service(self) -> impl Iterator<Item = &'a str> {
        let names = self.spec["slotNames"].as_array().into_iter().flatten();
        let slots = usize::try_from(self.slots).unwrap_or(usize::MAX);
        names.filter_map(Value::as_str).take(slots)
    }

    /// "The key `WORKER:NAME` pauses a name for one worker, and `NAME` for all" (api.md).
    pub(crate) fn is_name_paused(self, name: &str) -> bool {
        let paused = &self.spec["pausedNames"];
        let is_paused_for = |worker| !paused[format!("{worker}:{name}")].is_null();
        !paused[name].is_null() || self.worker.is_some_and(is_paused_for)
    }
}
