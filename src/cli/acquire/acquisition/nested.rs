//! Self-deadlock detection: warns if a request cannot be granted until the caller of this command
//! releases its own claim.
//!
//! The callers' claims are the values of `SLUICE_CLAIM` in this process and its ancestors. The
//! request still waits, because a caller that started it in the background does release its claim.
//! Tested in `tests/it/cli/common/spellings.rs`.

use std::collections::BTreeSet;

use super::request_args::{ValidatedRequest, limit_key};
use crate::api::request::Amount as Requested;
use crate::cli::acquire::process::processes;
use crate::cli::args::Server;
use crate::cli::output::table::printable;
use crate::cli::query::model::{leases, request};
use crate::cli::query::read::{limits, lookup};
use crate::controller::translate;
use crate::ledger::{Amount, HolderKind, Lease};

/// The environment variable that names a caller's claim.
const VARIABLE: &str = "SLUICE_CLAIM";

/// Returns the claims of this command's callers.
fn inherited_claims() -> BTreeSet<String> {
    let Ok(nearest) = std::env::var(VARIABLE) else {
        return BTreeSet::new();
    };

    // Each level of nesting overwrites the variable.
    let outer = processes::ancestors()
        .into_iter()
        .flat_map(processes::environment)
        .filter_map(|entry| {
            let entry = String::from_utf8(entry).ok()?;
            let (name, value) = entry.split_once('=')?;
            (name == VARIABLE).then(|| value.to_owned())
        });
    outer.chain([nearest]).collect()
}

/// Returns a warning if the claim of a caller blocks the request.
pub(super) async fn warning(server: &Server, request: &ValidatedRequest) -> Option<String> {
    let mut claims = inherited_claims();
    // Repeating `sluice hold --id` extends that claim.
    claims.retain(|claim| request.id.as_deref() != Some(claim.as_str()));
    if claims.is_empty() {
        return None;
    }

    for mention in &request.mentions {
        let target = limit_key(mention, &server.namespace);
        let Ok(Some(object)) = limits::find(server, &target).await else {
            continue;
        };

        let capacity = object.data["spec"]["slots"].as_u64().unwrap_or(0);
        let limit = translate::limit(target.kind, object);
        let mut leases: Vec<&Lease> = leases::entries(&limit).map(|(lease, _)| lease).collect();
        leases.retain(|lease| {
            lease.kind == HolderKind::Claim && claims.contains(lease.name.as_str())
        });

        // A lease outlives the release of its claim for a moment.
        let keys = request::keys(leases.iter().copied());
        let holders = lookup::by_uid(&server.client, HolderKind::Claim, &keys).await;
        leases.retain(|lease| {
            holders
                .get(&lease.uid)
                .and_then(Option::as_ref)
                .is_some_and(|holder| holder.phase == "Granted")
        });

        let held: Vec<Amount> = leases.iter().map(|lease| lease.amount).collect();
        if let Some(lease) = leases.first()
            && blocks(&held, mention.amount, capacity)
        {
            return Some(printable(&format!(
                "this command waits for its own caller, which holds {target} as claim {} \
                 ({VARIABLE}). If the caller waits for this command, neither can continue; \
                 acquire it in only one of them",
                lease.name
            )));
        }
    }
    None
}

/// Returns whether `requested` cannot be granted beside `held`, even if all other holders release.
fn blocks(held: &[Amount], requested: Requested, capacity: u64) -> bool {
    match requested {
        Requested::Exclusive => !held.is_empty(),
        Requested::Shared => held.contains(&Amount::Exclusive),
        Requested::Slots(slots) | Requested::Rate(slots) => {
            let held = held.iter().map(|amount| match amount {
                Amount::Slots(slots) => u64::from(*slots),
                _ => 0,
            });
            let slots = u64::from(slots);
            slots <= capacity && held.sum::<u64>() + slots > capacity
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_definite_conflicts_block() {
        for (held, requested, capacity, expected) in [
            (Amount::Exclusive, Requested::Shared, 0, true),
            (Amount::Shared, Requested::Exclusive, 0, true),
            (Amount::Shared, Requested::Shared, 0, false),
            (Amount::Slots(2), Requested::Slots(1), 2, true),
            (Amount::Slots(2), Requested::Slots(1), 3, false),
            (Amount::Slots(1), Requested::Slots(4), 3, false),
        ] {
            let found = blocks(&[held], requested, capacity);
            assert_eq!(found, expected, "{held:?} {requested:?} {capacity}");
        }
    }
}
