//! Invariant 6: a holder's grant record is written once, in the write that opens its gate, and
//! never changes.

use std::collections::BTreeSet;

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::violation::Invariant;

/// Remembers the pods whose gate was removed.
#[derive(Default)]
pub(super) struct Once {
    opened: BTreeSet<String>,
}

impl Rule for Once {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Pod(change) = change else { return };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };

        let opens = old.gated && !new.gated;
        if opens && !self.opened.insert(change.uid.clone()) {
            report.add(
                Invariant::OpenGateOnce,
                &change.object_ref,
                "its gate was removed a second time",
            );
        }

        if !old.gated && old.attempt != new.attempt {
            let message = "its attempt was changed after its gate was removed";
            report.add(Invariant::OpenGateOnce, &change.object_ref, message);
        }

        if old.granted != new.granted && !opens {
            let message = match (&old.granted, &new.granted) {
                (None, _) if new.gated => "its record was written while its gate stays",
                (None, _) => "its record was written after its gate was removed",
                (_, None) => "its record was removed",
                _ => "its record was changed",
            };
            report.add(Invariant::OpenGateOnce, &change.object_ref, message);
        }
    }
}
