//! The JSON form of the stored objects, for reads, lists and watches.

use serde_json::{Value, json};
use sluice::api::names;
use sluice::controller::translate::{child_manifest, spec_json, status_json};
use sluice::controller::transport::Failure;
use sluice::election::LeaseObject;
use sluice::ledger::{FamilyRef, LimitKey, LimitKind, LimitObject, LimitState};

use super::ApiRequest;
use crate::server::{Change, Entry, SeenClaim, Server};

impl Server {
    /// Starts a watch. Returns its initial events, and the position in the log at which it continues.
    pub fn start_watch(&self, request: &ApiRequest) -> (Vec<String>, usize) {
        if request.verb() == "WATCH" {
            let after = request
                .parameter("resourceVersion")
                .parse()
                .unwrap_or(u128::MAX);
            return (
                Vec::new(),
                self.log.partition_point(|entry| entry.version <= after),
            );
        }

        let bookmark = json!({"apiVersion": "v1", "kind": "Bookmark", "metadata": {
            "resourceVersion": self.version().to_string(), "annotations": {"k8s.io/initial-events-end": "true"}}});
        let objects = self.manifests(request);
        let added = objects.iter().map(|object| event("ADDED", object));
        (
            added.chain([event("BOOKMARK", &bookmark)]).collect(),
            self.log.len(),
        )
    }

    /// Like [`Self::manifest`], but serialised.
    pub(super) fn body(&self, request: &ApiRequest, name: &str) -> Result<String, Failure> {
        match self.claim_at(&request.namespace.as_str().into(), &name.into()) {
            Some(seen) if request.plural == "slotclaims" => Ok(seen.json.clone()),
            _ => Ok(self.manifest(request, name)?.to_string()),
        }
    }

    /// Returns the object with this name in the request's collection.
    pub(super) fn manifest(&self, request: &ApiRequest, name: &str) -> Result<Value, Failure> {
        let found = if let Some(key) = request.limit_key(name) {
            self.limit(&key).map(limit_manifest)
        } else if request.plural == "slotclaims" {
            let seen = self.claim_at(&request.namespace.as_str().into(), &name.into());
            seen.map(|seen| seen.claim.manifest())
        } else {
            self.manifests(request)
                .into_iter()
                .find(|object| object["metadata"]["name"] == name)
        };
        found.ok_or_else(|| Failure::NotFound(name.to_owned()))
    }

    /// Returns the objects that the request selects.
    pub(super) fn manifests(&self, request: &ApiRequest) -> Vec<Value> {
        let mut objects: Vec<Value> = match request.plural.as_str() {
            "concurrencylimits" | "locks" => self
                .limits()
                .filter(|limit| Some(limit.key.kind) == request.limit_kind())
                .map(limit_manifest)
                .collect(),
            "slotclaims" => self
                .claims()
                .filter(|seen| request.selects_claim(seen))
                .map(|seen| seen.claim.manifest())
                .collect(),
            "pods" => self.pods().map(|seen| seen.pod.manifest()).collect(),
            "jobs" => self.jobs().cloned().collect(),
            "leases" => self.lease().map(lease_manifest).into_iter().collect(),
            "namespaces" => self
                .namespaces()
                .keys()
                .map(|name| named(name.as_str()))
                .collect(),
            "nodes" => self
                .nodes()
                .keys()
                .map(|name| named(name.as_str()))
                .collect(),
            "validatingadmissionpolicies" | "validatingadmissionpolicybindings"
                if self.setup.guards =>
            {
                let mut policy = named("sluice-guard");
                policy["spec"] =
                    json!({"policyName": "sluice-guard", "validationActions": ["Deny"]});
                vec![policy]
            }
            _ => Vec::new(),
        };
        objects.retain(|object| request.selects(object));
        objects
    }
}

impl ApiRequest {
    /// Returns the event that this watch receives for a log entry. An object that it no longer selects
    /// is reported as deleted.
    pub fn watch_event(&self, entry: &Entry) -> Option<String> {
        match (&entry.change, self.plural.as_str()) {
            (Change::Limit { key, before, now }, _) if Some(key.kind) == self.limit_kind() => {
                self.event_of(entry, [before, now], |limit| limit_manifest(limit))
            }
            (Change::Claim { before, now }, "slotclaims") => {
                if let Some(seen) = now.as_ref().filter(|seen| self.selects_claim(seen)) {
                    return Some(event("MODIFIED", &seen.json));
                }
                let last = before.as_ref().filter(|seen| self.selects_claim(seen))?;
                Some(event("DELETED", &last.at_version(entry.version).json))
            }
            (Change::Pod { before, now }, "pods") => {
                self.event_of(entry, [before, now], |seen| seen.pod.manifest())
            }
            (Change::Job { before, now }, "jobs") => {
                self.event_of(entry, [before, now], Value::clone)
            }
            (Change::Lease(Some(lease)), "leases") => {
                Some(event("MODIFIED", &lease_manifest(lease)))
            }
            _ => None,
        }
    }

    /// No client distinguishes `ADDED` from `MODIFIED`, so the previous version is converted only for a deletion.
    fn event_of<T>(
        &self,
        entry: &Entry,
        [before, now]: [&Option<T>; 2],
        manifest: impl Fn(&T) -> Value,
    ) -> Option<String> {
        let selected = |version: &Option<T>| {
            version
                .as_ref()
                .map(&manifest)
                .filter(|it| self.selects(it))
        };
        if let Some(object) = selected(now) {
            return Some(event("MODIFIED", &object));
        }

        let mut last = selected(before)?;
        last["metadata"]["resourceVersion"] = json!(entry.version.to_string());
        Some(event("DELETED", &last))
    }

    /// No client selects claims by a field.
    fn selects_claim(&self, SeenClaim { claim, .. }: &SeenClaim) -> bool {
        (self.namespace.is_empty() || claim.namespace.as_str() == self.namespace)
            && self.selects_labels(|key| claim.labels.get(key).map(String::as_str))
    }

    fn limit_kind(&self) -> Option<LimitKind> {
        match self.plural.as_str() {
            "concurrencylimits" => Some(LimitKind::Limit),
            "locks" => Some(LimitKind::Lock),
            _ => None,
        }
    }

    pub(super) fn limit_key(&self, name: &str) -> Option<LimitKey> {
        Some(LimitKey::new(
            self.limit_kind()?,
            self.namespace.as_str().into(),
            name.into(),
        ))
    }
}

fn event(kind: &str, object: &impl std::fmt::Display) -> String {
    format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n")
}

/// Returns a cluster-scoped object that never changes.
fn named(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Object", "metadata": {"name": name, "uid": name, "resourceVersion": "1"}})
}

fn lease_manifest(lease: &LeaseObject) -> Value {
    let mut object =
        sluice::election::manifest("default", "sluice", Some(lease), &lease.record, None);
    object["metadata"]["uid"] = json!("lease");
    object
}

fn limit_manifest(limit: &LimitObject) -> Value {
    let key = &limit.key;
    let (Some(spec), Some(status)) = (limit.spec.read(), limit.status.read()) else {
        crate::bug("an invalid limit has no JSON form");
    };

    let kind = if key.kind == LimitKind::Lock {
        "Lock"
    } else {
        "ConcurrencyLimit"
    };
    let mut object = match family_of(limit) {
        Some(family) => child_manifest(key, &family, spec),
        None => json!({"apiVersion": names::API_VERSION, "kind": kind, "spec": spec_json(spec),
            "metadata": {"namespace": key.namespace.as_str(), "name": key.name.as_str()}}),
    };
    object["metadata"]["uid"] = json!(limit.uid.as_str());
    object["metadata"]["resourceVersion"] = json!(limit.version.0.to_string());
    object["metadata"]["generation"] = json!(limit.generation);
    if let Some(family) = &spec.family {
        object["spec"]["perWorker"] = json!({"podLabel": family.label.as_str(),
            "maxWorkers": family.workers_max, "idleSeconds": family.idle.0 / 1_000});
        for (worker, reason) in &family.paused {
            object["spec"]["pausedWorkers"][worker.as_str()] = json!(&**reason);
        }
    }
    if **status != LimitState::default() {
        object["status"] = status_json(key.kind, status, &key.namespace);
    }
    object
}

/// Returns the family from which a worker's limit was derived.
pub(super) fn family_of(limit: &LimitObject) -> Option<FamilyRef> {
    let owner = limit.owner.as_ref()?;
    Some(FamilyRef {
        name: limit.key.parent()?.0.name.clone(),
        uid: owner.uid.clone(),
        generation: owner.generation,
        slots: owner.slots?,
        manual_slots: owner.manual_slots,
        is_overridden: owner.is_overridden?,
    })
}
