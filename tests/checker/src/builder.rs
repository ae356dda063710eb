//! A small DSL for building histories in the checker's tests.
//!
//! Histories follow the protocol unless a test omits or repeats a step; the builder validates
//! nothing. A script is a list of commands separated by newlines or semicolons. Each command
//! produces one write or a few related writes.
//!
//! | command | effect |
//! |---|---|
//! | `at 30` | stamps subsequent writes with this offset from the start, in seconds |
//! | `limit gpu 2`, `lock db` | creates a two-slot limit, or a lock, and completes its recount |
//! | `create gpu 2`, `floor gpu` | only creates a limit; starts its recount with the token floor |
//! | `pod a gpu=2`, `ungated a gpu` | creates a pod that requests slots (`-` for none), with or without our gate |
//! | `claim a gpu` | creates a claim that requests a slot (`-` for none), with a 20 s lease and a 5 s lock delay |
//! | `write gpu -a +b` | one status write: removes the entry of `a` and gives `b` a one-slot or exclusive lease |
//! | `write gpu +a(slots=2,token=7)` | adds a lease with these fields |
//! | `write gpu leases=a,b` | sets the leases to the last ones `a` and `b` had there, with token 0 if they had none |
//! | `open_gate a gpu db` | opens the gate of `a` with a record of these leases; `gpu(token=7)` alters the record |
//! | `send a gpu`, `arrive a` | like `open_gate`, in two steps |
//! | `holder a gpu`, `claimant a gpu` | creates a pod, or a claim, and grants it one slot |
//! | `raise a`, `run a`, `finish a`, `fail a` | increments the attempt; runs the pod; terminates it; marks it Failed without proof |
//! | `renew a 3`, `release-claim a`, `revoke a Expired` | renews, releases or revokes a claim |
//! | `hold a gpu`, `extend a 1 90` | creates a claim with a 24 h lease and `until` = now; renews it with this `seq` and `until` |
//! | `linger gpu 30` | rewrites the `lingerSeconds` of the first lease |
//! | `release gpu a` | releases the slots of `a` as an operator |
//! | `ungate a`, `delete a` | removes the gate of `a` without a record; deletes `a` |
//! | `by-hand` | attributes the last write to the test, so it is not reported as a violation |
//!
//! `field=value` sets a spec field in `edit` and in commands that create an object, and a status
//! field in `write`. On a pod, it sets one of our annotations or the `worker` label. The names in
//! `slotNames` are separated by `+`, as in `slotNames=amber+birch`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::assumptions::Assumptions;
use super::scope::Scope;
use super::version::{History, Kind, ObjectRef};

/// Namespace of the objects in a script, except for names like `far/gpu`.
const NAMESPACE: &str = "ns";
/// Start time of a script, in seconds since 1970.
pub(super) const START_SECONDS: i64 = 1_800_000_000;

/// A history under construction.
#[derive(Clone, Default)]
pub(super) struct Script {
    pub(super) revision: i64,
    /// The test's manual interventions.
    pub(super) assumptions: Assumptions,
    writes: Vec<(i64, ObjectRef, Option<Value>)>,
    /// The objects that exist, by name. No two objects of a script have the same name.
    objects: BTreeMap<String, (Kind, Value)>,
    /// Grant records in flight to their holders.
    sent: BTreeMap<String, Value>,
    created: usize,
    batches: usize,
    token: i64,
    /// The server's clock, in seconds since the start. If 0, writes have no timestamp.
    seconds: i64,
}

impl From<&str> for Script {
    /// Runs these commands in a cluster with one node.
    fn from(commands: &str) -> Self {
        let mut script = Self {
            token: 100,
            ..Self::default()
        };
        script.create(Kind::Node, "node-1", json!({}), &[]);
        script.play(commands);
        script
    }
}

impl From<&Script> for Script {
    fn from(script: &Script) -> Self {
        script.clone()
    }
}

impl Script {
    pub(super) fn history(&self) -> History {
        let scope = Scope::namespaces([NAMESPACE, "far"]);
        History::from_writes(scope, self.revision, self.writes.clone())
    }

    pub(super) fn uid(&self, name: &str) -> String {
        let uid = self.objects[name].1["metadata"]["uid"].as_str();
        uid.unwrap().to_owned()
    }

    /// Runs more commands.
    pub(super) fn play(&mut self, commands: &str) {
        for command in commands.split([';', '\n']) {
            let words: Vec<&str> = command.split_whitespace().collect();
            match self.expand(&words) {
                Some(commands) => self.play(&commands),
                None => self.command(&words),
            }
        }
    }

    /// Expands a composite command into simpler ones.
    fn expand(&self, words: &[&str]) -> Option<String> {
        Some(match *words {
            ["limit", name, ref spec @ ..] => {
                let spec = spec.join(" ");
                format!("create {name} {spec}; floor {name}; write {name} fenced=true")
            }
            ["floor", name] => format!("write {name} lastToken={} fenced=false", self.token),
            ["open_gate", name, ref limits @ ..] => {
                format!("send {name} {}; arrive {name}", limits.join(" "))
            }
            ["holder", name, key] => {
                format!("pod {name} {key}; write {key} +{name}; open_gate {name} {key}")
            }
            ["claimant", name, key] => {
                format!("claim {name} {key}; write {key} +{name}; open_gate {name} {key}")
            }
            ["raise", name] => {
                let is_pod = self.objects[name].0 == Kind::Pod;
                let verb = if is_pod { "edit" } else { "write" };
                format!("{verb} {name} attempt={}", self.attempt(name) + 1)
            }
            ["renew", name, seq] => format!(r#"edit {name} renew={{"seq":{seq}}}"#),
            ["hold", name, key, ref spec @ ..] => {
                let until = time(self.seconds);
                let spec = spec.join(" ");
                let renew = json!({"seq": 0, "until": until});
                format!("claim {name} {key} leaseDurationSeconds=86400 renew={renew} {spec}")
            }
            ["extend", name, seq, until] => {
                let until = time(until.parse().unwrap());
                format!(r#"edit {name} renew={{"seq":{seq},"until":"{until}"}}"#)
            }
            ["release-claim", name] => format!("edit {name} release=true"),
            ["revoke", name, reason] => format!("write {name} phase=Revoked reason={reason}"),
            _ => return None,
        })
    }

    fn command(&mut self, words: &[&str]) {
        match *words {
            [] => {}
            ["at", seconds] => self.seconds = seconds.parse().unwrap(),
            ["by-hand"] => {
                let assumptions = std::mem::take(&mut self.assumptions);
                self.assumptions = assumptions.written_by_hand(self.revision);
            }
            ["create", name, slots, ref spec @ ..] => {
                let slots: i64 = slots.parse().unwrap();
                self.create(Kind::Limit, name, json!({"spec": {"slots": slots}}), spec);
            }
            ["lock", name] => {
                self.create(Kind::Lock, name, json!({"spec": {}}), &[]);
                self.play(&format!("floor {name}; write {name} fenced=true"));
            }
            ["pod", name, slots, ref others @ ..] => {
                let gates = json!([{"name": "sluice.dev/slots"}]);
                self.create(Kind::Pod, name, pod(slots, gates), others);
            }
            ["ungated", name, slots, ref others @ ..] => {
                self.create(Kind::Pod, name, pod(slots, json!([])), others);
            }
            ["claim", name, key, ref spec @ ..] => {
                let slots = match key {
                    "-" => json!([]),
                    key => json!([{"limit": key, "slots": 1}]),
                };
                let status = json!({"phase": "Pending", "attempt": 0});
                let claim = json!({"spec": {"slots": slots}, "status": status});
                self.create(Kind::Claim, name, claim, spec);
            }
            ["write", name, ref changes @ ..] => self.write_status(name, changes),
            ["edit", name, ref fields @ ..] => {
                let kind = self.objects[name].0;
                self.edit(name, |it| set(kind, it, fields));
            }
            ["send", name, ref limits @ ..] => {
                let record = self.record(name, limits);
                self.sent.insert(name.to_owned(), record);
            }
            ["arrive", name] => self.deliver_grant(name),
            ["run", name] => self.edit(name, |pod| {
                pod["spec"]["nodeName"] = json!("node-1");
                pod["status"] = status("Running", json!({"running": {}}));
            }),
            ["finish", name] => self.edit(name, |pod| {
                pod["status"] = status("Succeeded", json!({"terminated": {"exitCode": 0}}));
            }),
            // The pod garbage collector changes only the phase: the container is still reported as running.
            ["fail", name] => self.edit(name, |pod| pod["status"]["phase"] = json!("Failed")),
            ["linger", name, seconds] => {
                let (_, limit) = self.objects.get_mut(name).unwrap();
                limit["status"]["leases"][0]["lingerSeconds"] = seconds.parse().unwrap();
                self.write_status(name, &[]);
            }
            ["ungate", name] => self.edit(name, open_gate),
            ["release", name, holder] => {
                let released = format!("other, {}", self.uid(holder));
                let annotations = json!({"sluice.dev/release": released});
                self.edit(name, |it| it["metadata"]["annotations"] = annotations);
            }
            ["delete", name] => self.write(self.objects[name].0, name, None),
            ref other => panic!("unknown command {other:?}"),
        }
    }

    /// Creates an object with a unique UID and these fields.
    fn create(&mut self, kind: Kind, name: &str, mut object: Value, fields: &[&str]) {
        self.created += 1;
        let created = self.created;
        set(kind, &mut object, fields);
        object["metadata"]["uid"] = json!(format!("{name}-{created}"));
        object["metadata"]["creationTimestamp"] = json!(format!("2026-11-21T10:00:{created:02}Z"));
        self.write(kind, name, Some(object));
    }

    /// Writes a changed version of an object.
    pub(super) fn edit(&mut self, name: &str, change: impl FnOnce(&mut Value)) {
        let (kind, mut object) = self.objects[name].clone();
        change(&mut object);
        self.write(kind, name, Some(object));
    }

    /// Writes an object, or deletes it.
    pub(super) fn write(&mut self, kind: Kind, name: &str, mut object: Option<Value>) {
        self.revision += 1;
        if let (Some(object), 1..) = (&mut object, self.seconds) {
            object["metadata"]["managedFields"] = json!([{"time": time(self.seconds)}]);
        }
        match &object {
            Some(object) => self.objects.insert(name.to_owned(), (kind, object.clone())),
            None => self.objects.remove(name),
        };
        let own = if kind == Kind::Node { "" } else { NAMESPACE };
        let (namespace, name) = name.split_once('/').unwrap_or((own, name));
        let object_ref = ObjectRef::new(kind, namespace, name);
        self.writes.push((self.revision, object_ref, object));
    }

    /// Writes a changed status. A limit or lock also gets the next batch.
    fn write_status(&mut self, name: &str, changes: &[&str]) {
        let (kind, object) = &self.objects[name];
        let mut status = object["status"].clone();
        if kind.is_limit() {
            self.batches += 1;
            status["previousBatch"] = status["batch"].take();
            status["batch"] = json!(format!("b{}", self.batches));
            if object["spec"]["slotNames"].is_array() {
                status["schema"] = json!(3);
            }
        }

        for change in changes {
            if let Some(lease) = change.strip_prefix('+') {
                self.token += 1;
                let (holder, fields) = split(lease);
                let mut lease = self.lease(name, holder, self.token);
                fields.for_each(|field| put(&mut lease, field));
                add_lease(&mut status, lease);
            } else if let Some(holder) = change.strip_prefix('-') {
                drop_entry(&mut status, holder);
            } else if let Some((list @ ("leases" | "adopted"), holders)) = change.split_once('=') {
                let holders = holders.split(',').filter(|it| !it.is_empty());
                status[list] = holders.map(|it| self.last_lease(name, it)).collect();
            } else {
                put(&mut status, change);
            }
        }
        self.edit(name, |object| object["status"] = status);
    }

    /// Returns the holder's last lease on this limit, or a new one with token 0.
    fn last_lease(&self, limit: &str, holder: &str) -> Value {
        let uid = self.uid(holder);
        let versions = self.writes.iter().rev().filter(|it| it.1.name == limit);
        let leases = versions.filter_map(|it| it.2.as_ref()?["status"]["leases"].as_array());
        let last = leases.flatten().find(|it| it["uid"] == uid).cloned();
        last.unwrap_or_else(|| self.lease(limit, holder, 0))
    }

    /// A lease of one slot, or an exclusive one.
    fn lease(&self, limit: &str, holder: &str, token: i64) -> Value {
        let (kind, object) = &self.objects[holder];
        let annotations = &object["metadata"]["annotations"];
        let takes = object["spec"]["kind"] == "RateLimit"
            || annotations.get("sluice.dev/rate-limits").is_some();
        let mut lease = json!({
            "uid": self.uid(holder), "kind": "Pod", "name": holder, "token": token,
            "attempt": self.attempt(holder), "rate": takes,
        });
        if *kind == Kind::Claim {
            lease["kind"] = json!("Claim");
            lease["lingerSeconds"] = json!(self.lease_seconds(holder) * 21 / 20 + 5);
        }
        match self.objects[limit].0 {
            Kind::Lock => lease["mode"] = json!("Exclusive"),
            _ => lease["slots"] = json!(1),
        }
        lease
    }

    /// Returns the lease duration that a claim requests and is granted.
    fn lease_seconds(&self, claim: &str) -> u64 {
        let spec = &self.objects[claim].1["spec"];
        spec["leaseDurationSeconds"].as_u64().unwrap_or(20)
    }

    fn attempt(&self, holder: &str) -> u64 {
        let (kind, object) = &self.objects[holder];
        if *kind == Kind::Claim {
            return object["status"]["attempt"].as_u64().unwrap();
        }
        let annotation = &object["metadata"]["annotations"]["sluice.dev/attempt"];
        annotation.as_str().map_or(0, |it| it.parse().unwrap())
    }

    /// Builds a grant record from the current state of these limits and locks.
    fn record(&self, holder: &str, limits: &[&str]) -> Value {
        let lease = |limit: &&str| {
            let (limit, fields) = split(limit);
            let mut lease = self.last_lease(limit, holder);
            fields.for_each(|field| put(&mut lease, field));
            let is_lock = self.objects[limit].0 == Kind::Lock;
            lease["kind"] = json!(if is_lock { "Lock" } else { "ConcurrencyLimit" });
            lease["uid"] = json!(self.uid(limit));
            lease["key"] = json!(limit.replace("--", ":"));
            lease
        };
        let leases: Value = limits.iter().map(lease).collect();
        json!({"attempt": self.attempt(holder), "leases": leases})
    }

    /// Delivers the grant record to its holder and opens the gate.
    fn deliver_grant(&mut self, holder: &str) {
        let record = self.sent[holder].clone();
        if self.objects[holder].0 == Kind::Pod {
            self.edit(holder, |pod| {
                set(Kind::Pod, pod, &[&format!("granted={record}")]);
                open_gate(pod);
            });
        } else {
            let lease = self.lease_seconds(holder);
            let terms = format!("leaseDurationSeconds={lease} lockDelaySeconds=5");
            let grants = &record["leases"];
            self.play(&format!(
                "write {holder} phase=Granted {terms} grants={grants}"
            ));
        }
    }
}

/// Formats an offset from the start as an API timestamp.
fn time(seconds: i64) -> String {
    let time = jiff::Timestamp::from_second(START_SECONDS + seconds);
    time.unwrap().to_string()
}

fn pod(slots: &str, gates: Value) -> Value {
    let mut pod = json!({
        "metadata": {"annotations": {}, "labels": {"sluice.dev/managed": "true"}},
        "spec": {"containers": [{"name": "main"}], "schedulingGates": gates},
        "status": {"phase": "Pending"},
    });
    if slots != "-" {
        pod["metadata"]["annotations"]["sluice.dev/slots"] = json!(slots);
    }
    pod
}

fn status(phase: &str, container: Value) -> Value {
    json!({"phase": phase, "containerStatuses": [{"state": container}]})
}

fn open_gate(pod: &mut Value) {
    pod["spec"]["schedulingGates"] = json!([]);
}

fn add_lease(status: &mut Value, lease: Value) {
    let last = status["lastToken"].as_i64().max(lease["token"].as_i64());
    status["lastToken"] = json!(last);
    match status["leases"].as_array_mut() {
        Some(leases) => leases.push(lease),
        None => status["leases"] = json!([lease]),
    }
}

fn drop_entry(status: &mut Value, holder: &str) {
    for list in ["leases", "adopted"] {
        if let Some(entries) = status[list].as_array_mut() {
            entries.retain(|entry| entry["name"] != holder);
        }
    }
}

/// Splits `a(slots=2,token=7)` into the name and its fields.
fn split(text: &str) -> (&str, impl Iterator<Item = &str>) {
    let (name, fields) = text.split_once('(').unwrap_or((text, ""));
    let fields = fields.trim_end_matches(')').split(',');
    (name, fields.filter(|it| !it.is_empty()))
}

/// Sets fields of a spec. For a pod, it sets our annotations and the label `worker`.
fn set(kind: Kind, object: &mut Value, fields: &[&str]) {
    for field in fields {
        let (name, value) = field.split_once('=').unwrap();
        let key = format!("sluice.dev/{name}");
        match (kind, name) {
            (Kind::Pod, "worker") => object["metadata"]["labels"][key] = json!(value),
            (Kind::Pod, _) => object["metadata"]["annotations"][key] = json!(value),
            _ => put(&mut object["spec"], field),
        }
    }
}

/// Sets one field. A value that is not JSON is a string.
fn put(object: &mut Value, field: &str) {
    let (name, value) = field.split_once('=').unwrap();
    object[name] = match name {
        "slotNames" if value != "null" => value.split('+').collect(),
        _ => serde_json::from_str(value).unwrap_or_else(|_| json!(value)),
    };
}
