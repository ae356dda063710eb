//! Renders a history as a transcript for test failure messages, with one line per write that
//! changed something.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::change::Change;
use super::claim::Claim;
use super::cluster_state::ClusterState;
use super::grammar::Mention;
use super::limit::{Limit, Status};
use super::pod::Pod;
use super::resolve::{claim_wants, wants};
use super::version::{History, ObjectRef};

/// Maximum number of lines in a transcript. Earlier lines are omitted.
const LINES_MAX: usize = 400;

impl History {
    /// Renders the writes to every object with this name, and to every pod and claim that ever held or requested it.
    #[must_use]
    pub fn transcript(&self, name: &str) -> String {
        let related = self.related(name);
        let mut cluster = ClusterState::default();
        let mut lines = Vec::new();
        for version in self.versions() {
            let change = cluster.apply(version);
            let object_ref = version.object_ref();
            if !related.contains(&object_ref) {
                continue;
            }
            let line = match change {
                Change::Limit(change) => limit_line(change.old.as_deref(), change.new.as_deref()),
                Change::Pod(change) => pod_line(change.old.as_deref(), change.new.as_deref()),
                Change::Claim(change) => claim_line(change.old.as_deref(), change.new.as_deref()),
                Change::Node => "changed".into(),
            };
            if !line.is_empty() {
                lines.push(format!("{:>7}  {object_ref}: {line}", version.revision));
            }
        }

        let skipped = lines.len().saturating_sub(LINES_MAX);
        let mut transcript = String::new();
        if skipped > 0 {
            let _ = writeln!(transcript, "({skipped} earlier lines omitted)");
        }

        for line in lines.iter().skip(skipped) {
            let _ = writeln!(transcript, "{line}");
        }
        if transcript.is_empty() {
            transcript = format!("no object in this history is named {name:?}\n");
        }
        transcript
    }

    /// Objects of this name, and the pods and claims that they name or that name them.
    fn related(&self, name: &str) -> BTreeSet<ObjectRef> {
        let mut related = BTreeSet::new();
        let mut uids = BTreeSet::new();
        for version in self
            .versions()
            .iter()
            .filter(|version| version.name == name)
        {
            related.insert(version.object_ref());
            if let (true, Some(object)) = (version.kind.is_limit(), &version.object) {
                let status = Limit::read(version.kind, object).status;
                uids.extend(status.entries().map(|entry| entry.uid.clone()));
            }
        }

        let limits = related.clone();
        let mut cluster = ClusterState::default();
        for version in self.versions() {
            let (object_ref, uid, wants) = match cluster.apply(version) {
                Change::Pod(change) => {
                    let pod = change.new.or(change.old);
                    let wants = pod.as_deref().map(|pod| wants(&cluster, pod));
                    (change.object_ref, change.uid, wants)
                }
                Change::Claim(change) => {
                    let claim = change.new.or(change.old);
                    let wants = claim.as_deref().map(|claim| claim_wants(&cluster, claim));
                    (change.object_ref, change.uid, wants)
                }
                Change::Limit(_) | Change::Node => continue,
            };
            let wants = wants.and_then(Result::ok);
            let names = wants
                .is_some_and(|wants| wants.keys().any(|object_ref| limits.contains(object_ref)));
            if names || uids.contains(&uid) {
                related.insert(object_ref);
            }
        }
        related
    }
}

fn limit_line(old: Option<&Limit>, new: Option<&Limit>) -> String {
    let Some(new) = new else {
        return "deleted".into();
    };
    let mut parts = Vec::new();
    match old {
        None => parts.push(format!(
            "created ({}), {} slots, {:?}",
            new.uid, new.slots, new.mode
        )),
        Some(old) => {
            if old.slots != new.slots {
                parts.push(format!("slots {} → {}", old.slots, new.slots));
            }
            if old.mode != new.mode {
                parts.push(format!("mode {:?} → {:?}", old.mode, new.mode));
            }
            if old.slot_names != new.slot_names {
                parts.push(format!("slotNames {:?}", new.slot_names));
            }
            if old.paused_names != new.paused_names {
                parts.push(format!("pausedNames {:?}", new.paused_names));
            }
            if old.released != new.released {
                parts.push(format!("release annotation {:?}", new.released));
            }
        }
    }

    let nothing = Status::default();
    describe_status(
        old.map_or(&nothing, |old| &old.status),
        &new.status,
        &mut parts,
    );
    parts.join("; ")
}

fn describe_status(old: &Status, new: &Status, parts: &mut Vec<String>) {
    for (field, old, new) in [
        ("leases", &old.leases, &new.leases),
        ("adopted", &old.adopted, &new.adopted),
    ] {
        for entry in new.iter().filter(|entry| !old.contains(entry)) {
            let amount = entry.amount;
            let token = entry.token;
            let attempt = entry.attempt;
            let names = match entry.slot_names.as_slice() {
                [] => String::new(),
                names => format!(" named {}", names.join(",")),
            };
            parts.push(format!(
                "{field} + {} ({amount}{names}, token {token}, {attempt})",
                entry.name
            ));
        }
        for entry in old.iter().filter(|entry| !new.contains(entry)) {
            parts.push(format!("{field} - {} (token {})", entry.name, entry.token));
        }
    }

    for (field, old, new) in [
        ("fenced", old.fenced, new.fenced),
        ("open", old.open, new.open),
    ] {
        if old != new {
            parts.push(format!("{field} {new}"));
        }
    }

    if old.last_token != new.last_token {
        parts.push(format!("lastToken {}", new.last_token));
    }
    if let (Some(batch), true) = (&new.batch, old.batch != new.batch) {
        parts.push(format!("holds {}, batch {batch}", new.held()));
    }
}

fn pod_line(old: Option<&Pod>, new: Option<&Pod>) -> String {
    let Some(new) = new else {
        return format!(
            "gone (last phase {})",
            old.map_or("unknown", |old| old.phase.as_str())
        );
    };

    let mut parts = Vec::new();
    let Some(old) = old else {
        let gate = if new.gated {
            "gated"
        } else {
            "without our gate"
        };
        return format!("created ({}), {gate}, {}", new.uid, describe_request(new));
    };

    if old.attempt != new.attempt {
        parts.push(
            new.attempt
                .map_or_else(|| "unreadable attempt".into(), |it| it.to_string()),
        );
    }

    if (&old.mentions, &old.rates) != (&new.mentions, &new.rates) {
        parts.push(describe_request(new));
    }
    if old.gated && !new.gated {
        parts.push(format!(
            "STARTED with {}",
            new.granted.as_deref().unwrap_or("no record")
        ));
    } else if old.granted != new.granted {
        parts.push(format!("record now {:?}", new.granted));
    }

    if let (None, Some(node)) = (&old.node, &new.node) {
        parts.push(format!("bound to {node}"));
    }
    if old.phase != new.phase {
        parts.push(format!("{} → {}", old.phase, new.phase));
    }

    if !old.stopped && new.stopped {
        parts.push("all containers stopped".into());
    }
    if !old.deleting && new.deleting {
        parts.push("being deleted".into());
    }
    parts.join("; ")
}

fn describe_request(pod: &Pod) -> String {
    let holds = list(&pod.mentions);
    let takes = list(&pod.rates);
    format!("requests {holds}, for a rate {takes}")
}

/// Formats the entries of a request, or its parse error.
fn list(mentions: &Result<Vec<Mention>, String>) -> String {
    let mentions = match mentions {
        Ok(mentions) if mentions.is_empty() => return "nothing".to_owned(),
        Ok(mentions) => mentions.iter(),
        Err(why) => return why.clone(),
    };
    let mentions: Vec<_> = mentions
        .map(|(object_ref, amount)| format!("{amount} of {object_ref}"))
        .collect();
    mentions.join(", ")
}

fn claim_line(old: Option<&Claim>, new: Option<&Claim>) -> String {
    let Some(new) = new else {
        return format!(
            "gone (last {})",
            old.map_or("unknown".into(), |old| format!("{:?}", old.phase))
        );
    };

    let mut parts = Vec::new();
    let Some(old) = old else {
        return format!("created ({}), requests {}", new.uid, list(&new.mentions));
    };

    if old.phase != new.phase {
        let reason = &new.reason;
        parts.push(format!("{:?} → {:?} {reason}", old.phase, new.phase));
    }

    if let (None, Some(Ok(record))) = (&old.record, &new.record) {
        let leases = record.leases.iter();
        let leases: Vec<_> = leases
            .map(|it| format!("{} of {}, token {}", it.amount, it.limit, it.token))
            .collect();
        parts.push(format!("granted {}", leases.join("; ")));
    }

    if old.attempt != new.attempt {
        parts.push(
            new.attempt
                .map_or_else(|| "unreadable attempt".into(), |it| it.to_string()),
        );
    }

    if old.seq != new.seq {
        parts.push(format!("renewed, seq {}", new.seq));
    }
    if !old.release && new.release {
        parts.push("released by its holder".into());
    }
    parts.join("; ")
}
