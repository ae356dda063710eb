//! Directed runs in which a lagging watch leaves a controller's cache stale. Listed in
//! [`crate::directed`].

use sluice::api::names;
use sluice::controller::transport::Kind;
use sluice::ledger::Mode;
use sluice::ledger::testing::server::limit;

use crate::check::Violation;
use crate::directed::{create, fail, pod, recreate, spec_of, wait};
use crate::server::Pod;
use crate::simulation::{SECOND, Simulation};

/// Freezes the controller that observed the change, so that only the one with the stale watch acts.
fn freeze_up_to_date_controller(sim: &mut Simulation, up_to_date: usize) {
    sim.freeze(up_to_date, 20 * SECOND);
}

/// `db` is Disabled for a while. When it becomes Active again, only one of two controllers observes that.
pub(crate) fn reactivated(sim: &mut Simulation) -> Result<(), Violation> {
    let up_to_date = sim.add_controller();
    wait(sim, 5)?;
    let mode = |sim: &mut Simulation, mode| {
        sim.server.edit_spec(&limit("db"), |spec| spec.mode = mode);
    };
    mode(sim, Mode::Disabled);
    wait(sim, 2)?;
    create(sim, "first", "db");
    wait(sim, 2)?;
    sim.silence(0, Kind::Limit, 60 * SECOND);
    mode(sim, Mode::Active);
    wait(sim, 8)?;
    freeze_up_to_date_controller(sim, up_to_date);
    create(sim, "second", "db");
    wait(sim, 5)
}

/// A pod that ignores missing limits requests `gpu`. Only one of two controllers observes that `gpu` exists again.
pub(crate) fn stale_absence(sim: &mut Simulation) -> Result<(), Violation> {
    let up_to_date = sim.add_controller();
    wait(sim, 5)?;
    let spec = spec_of(sim, "gpu");
    sim.server.delete_limit(&limit("gpu"));
    wait(sim, 5)?;
    sim.silence(0, Kind::Limit, 60 * SECOND);
    sim.server.create_limit(&limit("gpu"), spec);
    wait(sim, 8)?;
    freeze_up_to_date_controller(sim, up_to_date);
    let mut careless = pod("careless", "gpu");
    careless.annotate(names::IF_MISSING, "Ignore");
    sim.server.create_pod(careless, false);
    wait(sim, 5)
}

/// A limit is re-created while a pod holds it. The controller that recounts it has observed neither that pod nor the status
/// with its lease.
pub(crate) fn unobserved_holder(sim: &mut Simulation) -> Result<(), Violation> {
    let up_to_date = sim.add_controller();
    wait(sim, 5)?;
    sim.silence(0, Kind::Pod, 60 * SECOND);
    sim.silence(0, Kind::Limit, 4 * SECOND);
    create(sim, "one", "gpu");
    wait(sim, 2)?;
    freeze_up_to_date_controller(sim, up_to_date);
    recreate(sim, "gpu");
    sim.disconnect_watches(0);
    wait(sim, 10)
}

/// During a relist, a holder of `db` is deleted and a pod without a request takes its name.
pub(crate) fn replaced(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let first = create(sim, "one", "db");
    wait(sim, 2)?;
    sim.server.force_delete_pod(&first);
    let other = Pod {
        gates: vec!["example.com/never".to_owned()],
        ..Pod::new("ns".into(), "one".into())
    };
    sim.server.create_pod(other, false);
    sim.disconnect_watches(0);
    let next = create(sim, "two", "db");
    wait(sim, 60)?;
    if sim.server.is_gated(&next) {
        return fail("the slot of a deleted pod was not freed".to_owned());
    }
    Ok(())
}
