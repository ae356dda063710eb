//! Generates random claim requests: slots from one or two limits and sometimes a lock, or units of
//! a rate.

use fastrand::Rng;
use serde_json::{Value, json};

use crate::fixture::{CALLS, FAMILY, LOCKS, PROOF, RATED, RECREATED, TOOL};
use crate::raw_clients::LEASE;

/// The spec of a claim.
pub(crate) struct RandomRequest {
    pub(crate) spec: Value,
    /// The claim takes units for a rate, and holds nothing.
    pub(crate) rate: bool,
}

impl RandomRequest {
    pub(crate) fn draw(rng: &mut Rng, client: usize, session: &str) -> Self {
        let missing = ["Wait", "Deny", "Ignore"].get(rng.usize(..3)).copied();
        let mut spec = json!({
            "holder": format!("program {client}"), "user": "chaos", "session": session, "ifMissing": missing,
        });
        let rate = rng.u32(..6) == 0;
        if rate {
            spec["kind"] = "RateLimit".into();
            spec["slots"] = json!([{"limit": RATED, "slots": rng.u32(1..4)}]);
        } else {
            spec["slots"] = slots(rng);
            spec["locks"] = locks(rng);
            spec["leaseDurationSeconds"] = LEASE.as_secs().into();
            if rng.u32(..12) == 0 {
                spec["maxHoldSeconds"] = rng.u32(2..6).into();
            }
        }
        if rng.u32(..6) == 0 {
            spec["timeoutSeconds"] = rng.u32(..10).into();
        }
        Self { spec, rate }
    }
}

fn slots(rng: &mut Rng) -> Value {
    let mut slots = Vec::new();
    if rng.u32(..5) < 3 {
        slots.push(json!({"limit": TOOL, "slots": rng.u32(1..3)}));
    }
    while slots.is_empty() || slots.len() < 2 && rng.u32(..4) == 0 {
        slots.push(match rng.u32(..14) {
            0..3 => json!({"limit": "gpu", "slots": rng.u32(1..3)}),
            3..6 => json!({"limit": "db", "slots": rng.u32(1..3)}),
            6..8 => json!({"limit": "net"}),
            8 | 9 => json!({"limit": RECREATED}),
            10 => json!({"limit": FAMILY, "worker": format!("w{}", rng.u32(..3))}),
            11 => json!({"limit": RATED, "slots": rng.u32(1..3)}),
            12 => json!({"limit": CALLS}),
            _ => json!({"limit": PROOF}),
        });
    }
    slots.into()
}

fn locks(rng: &mut Rng) -> Value {
    if rng.u32(..6) > 0 {
        return json!([]);
    }
    let (lock, is_exclusive) = lock(rng);
    let mode = if is_exclusive { "Exclusive" } else { "Shared" };
    json!([{"lock": lock, "mode": mode}])
}

/// Returns a random lock, and whether to request it exclusively.
pub(crate) fn lock(rng: &mut Rng) -> (&'static str, bool) {
    let name = LOCKS.get(rng.usize(..LOCKS.len())).copied();
    (name.unwrap_or("door"), rng.u32(..3) == 0)
}
