//! Tests that `sharing: Fair` divides a saturated rate equally among namespaces.

use super::*;
use crate::testing::helpers::{edit, is_gate_open};

/// Returns a limit that refills 10 slots per second, and of which namespace `a` holds one slot.
fn fair_rate() -> Harness {
    let mut harness = harness(10, decay(10, 1));
    edit(&mut harness, "api", |spec| {
        (spec.sharing, spec.admits) = (Sharing::Fair, Admits::All);
    });
    let mut holder = pod("holder", "api=1");
    holder.namespace = "a".into();
    submit(&mut harness, holder);
    harness
}

/// Runs workers for ten seconds, each of which takes again after its previous take. `tenants` has
/// the namespace, number of workers and take size of each. Returns the slots that each was granted.
fn run<const N: usize>(harness: &mut Harness, tenants: [(&str, usize, u64); N]) -> [u64; N] {
    let mut pending = [const { Vec::new() }; N];
    let mut granted = [0; N];
    for _ in 0..200 {
        for (index, (namespace, workers, size)) in tenants.into_iter().enumerate() {
            let waiting = pending[index].len();
            pending[index].retain(|uid| !is_gate_open(harness, uid));
            granted[index] += (waiting - pending[index].len()) as u64 * size;
            while pending[index].len() < workers {
                let name = format!("take-{}", harness.server.version);
                let mut view = rate_pod(&name, &format!("api={size}"), "");
                view.namespace = namespace.into();
                pending[index].push(view.uid.clone());
                submit(harness, view);
            }
        }
        run_for(harness, 50);
    }
    granted
}

#[test]
fn shares_do_not_depend_on_held_slots_workers_take_sizes_or_earlier_use() {
    let mut harness = fair_rate();
    let [alone] = run(&mut harness, [("b", 1, 1)]);
    assert!(alone >= 100, "{alone}");
    let shares = run(&mut harness, [("a", 1, 1), ("b", 12, 1), ("c", 3, 4)]);
    assert!(shares.iter().all(|it| it.abs_diff(33) <= 4), "{shares:?}");
}
