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

/// Maximum number of lines of a story. Of a longer story, only the end is told.
const LINES_MAX: usize = 400;

impl History {
    /// Tells what happened to everything of this name, and to every pod and claim that ever held or named it.
    #[must_use]
    pub fn transcript(&self, name: &str) -> String {
        let cast = self.cast(name);
        let mut world = ClusterState::default();
        let mut lines = Vec::new();
        for version in self.versions() {
            let change = world.take(version);
            let place = version.object_ref();
            if !cast.contains(&place) {
                continue;
            }
            let told = match change {
                Change::Limit(change) => limit_line(change.old.as_deref(), change.new.as_deref()),
                Change::Pod(change) => pod_line(change.old.as_deref(), change.new.as_deref()),
                Change::Claim(change) => claim_line(change.old.as_deref(), change.new.as_deref()),
                Change::Node => "changed".into(),
            };
            if !told.is_empty() {
                lines.push(format!("{:>7}  {place}: {told}", version.revision));
            }
        }
        let skipped = lines.len().saturating_sub(LINES_MAX);
        let mut transcript = String::new();
        if skipped > 0 {
            let _ = writeln!(transcript, "({skipped} earlier lines are left out)");
        }
        for line in lines.iter().skip(skipped) {
            let _ = writeln!(transcript, "{line}");
        }
        if transcript.is_empty() {
            transcript = format!("nothing of this history is called {name:?}\n");
        }
        transcript
    }

    /// Objects of this name, and the pods and claims that they name or that name them.
    fn cast(&self, name: &str) -> BTreeSet<ObjectRef> {
        let mut cast = BTreeSet::new();
        let mut uids = BTreeSet::new();
        for version in self
            .versions()
            .iter()
            .filter(|version| version.name == name)
        {
            cast.insert(version.object_ref());
            if let (true, Some(object)) = (version.kind.is_limit(), &version.object) {
                let status = Limit::read(version.kind, object).status;
                uids.extend(status.entries().map(|entry| entry.uid.clone()));
            }
        }
        let limits = cast.clone();
        let mut world = ClusterState::default();
        for version in self.versions() {
            let (place, uid, wants) = match world.take(version) {
                Change::Pod(change) => {
                    let pod = change.new.or(change.old);
                    let wants = pod.as_deref().map(|pod| wants(&world, pod));
                    (change.place, change.uid, wants)
                }
                Change::Claim(change) => {
                    let claim = change.new.or(change.old);
                    let wants = claim.as_deref().map(|claim| claim_wants(&world, claim));
                    (change.place, change.uid, wants)
                }
                Change::Limit(_) | Change::Node => continue,
            };
            let wants = wants.and_then(Result::ok);
            let names = wants.is_some_and(|wants| wants.keys().any(|place| limits.contains(place)));
            if names || uids.contains(&uid) {
                cast.insert(place);
            }
        }
        cast
    }
}

fn limit_line(old: Option<&Limit>, new: Option<&Limit>) -> String {
    let Some(new) = new else {
        return "deleted".into();
    };
    let mut told = Vec::new();
    match old {
        None => told.push(format!(
            "created ({}), {} slots, {:?}",
            new.uid, new.slots, new.mode
        )),
        Some(old) => {
            if old.slots != new.slots {
                told.push(format!("slots {} → {}", old.slots, new.slots));
            }
            if old.mode != new.mode {
                told.push(format!("mode {:?} → {:?}", old.mode, new.mode));
            }
            if old.slot_names != new.slot_names {
                told.push(format!("slotNames {:?}", new.slot_names));
            }
            if old.paused_names != new.paused_names {
                told.push(format!("pausedNames {:?}", new.paused_names));
            }
            if old.released != new.released {
                told.push(format!("release annotation {:?}", new.released));
            }
        }
    }
    let nothing = Status::default();
    status_words(
        old.map_or(&nothing, |old| &old.status),
        &new.status,
        &mut told,
    );
    told.join("; ")
}

fn status_words(old: &Status, new: &Status, told: &mut Vec<String>) {
    for (word, old, new) in [
        ("leases", &old.leases, &new.leases),
        ("adopted", &old.adopted, &new.adopted),
    ] {
        for entry in new.iter().filter(|entry| !old.contains(entry)) {
            let (amount, token, attempt) = (entry.amount, entry.token, entry.attempt);
            let names = match entry.slot_names.as_slice() {
                [] => String::new(),
                names => format!(" named {}", names.join(",")),
            };
            told.push(format!(
                "{word} + {} ({amount}{names}, token {token}, {attempt})",
                entry.name
            ));
        }
        for entry in old.iter().filter(|entry| !new.contains(entry)) {
            told.push(format!("{word} - {} (token {})", entry.name, entry.token));
        }
    }
    for (word, old, new) in [
        ("fenced", old.fenced, new.fenced),
        ("open", old.open, new.open),
    ] {
        if old != new {
            told.push(format!("{word} {new}"));
        }
    }
    if old.last_token != new.last_token {
        told.push(format!("lastToken {}", new.last_token));
    }
    if let (Some(batch), true) = (&new.batch, old.batch != new.batch) {
        told.push(format!("holds {}, batch {batch}", new.held()));
    }
}

fn pod_line(old: Option<&Pod>, new: Option<&Pod>) -> String {
    let Some(new) = new else {
        return format!(
            "gone (last phase {})",
            old.map_or("unknown", |old| old.phase.as_str())
        );
    };
    let mut told = Vec::new();
    let Some(old) = old else {
        let gate = if new.gated {
            "gated"
        } else {
            "without our gate"
        };
        return format!("created ({}), {gate}, {}", new.uid, pod_asks(new));
    };
    if old.attempt != new.attempt {
        told.push(
            new.attempt
                .map_or_else(|| "unreadable attempt".into(), |it| it.to_string()),
        );
    }
    if (&old.mentions, &old.rates) != (&new.mentions, &new.rates) {
        told.push(pod_asks(new));
    }
    if old.gated && !new.gated {
        told.push(format!(
            "STARTED with {}",
            new.granted.as_deref().unwrap_or("no record")
        ));
    } else if old.granted != new.granted {
        told.push(format!("record now {:?}", new.granted));
    }
    if let (None, Some(node)) = (&old.node, &new.node) {
        told.push(format!("bound to {node}"));
    }
    if old.phase != new.phase {
        told.push(format!("{} → {}", old.phase, new.phase));
    }
    if !old.stopped && new.stopped {
        told.push("all containers stopped".into());
    }
    if !old.deleting && new.deleting {
        told.push("being deleted".into());
    }
    told.join("; ")
}

fn pod_asks(pod: &Pod) -> String {
    let (holds, takes) = (list(&pod.mentions), list(&pod.rates));
    format!("asks for {holds}, for a rate {takes}")
}

/// What a request asks for, or why that cannot be read.
fn list(mentions: &Result<Vec<Mention>, String>) -> String {
    let mentions = match mentions {
        Ok(mentions) if mentions.is_empty() => return "nothing".to_owned(),
        Ok(mentions) => mentions.iter(),
        Err(why) => return why.clone(),
    };
    let mentions: Vec<_> = mentions
        .map(|(place, amount)| format!("{amount} of {place}"))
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
    let mut told = Vec::new();
    let Some(old) = old else {
        return format!("created ({}), asks for {}", new.uid, list(&new.mentions));
    };
    if old.phase != new.phase {
        let reason = &new.reason;
        told.push(format!("{:?} → {:?} {reason}", old.phase, new.phase));
    }
    if let (None, Some(Ok(record))) = (&old.record, &new.record) {
        let leases = record.leases.iter();
        let leases: Vec<_> = leases
            .map(|it| format!("{} of {}, token {}", it.amount, it.limit, it.token))
            .collect();
        told.push(format!("granted {}", leases.join("; ")));
    }
    if old.attempt != new.attempt {
        told.push(
            new.attempt
                .map_or_else(|| "unreadable attempt".into(), |it| it.to_string()),
        );
    }
    if old.seq != new.seq {
        told.push(format!("renewed, seq {}", new.seq));
    }
    if !old.release && new.release {
        told.push("released by its holder".into());
    }
    told.join("; ")
}
