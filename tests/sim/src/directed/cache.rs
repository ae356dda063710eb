//! Directed runs in which a lagging watch leaves a controller's cache stale. Listed in
//! [`crate::directed`].

use sluice::api::names;
use sluice::controller::transport::Kind;
use sluice::ledger::Mode;
use sluice::ledger::testing::server::limit;

use crate::check::Violation;
use crate::directed::{create, pod, recreate, spec_of, wait, wrong};
use crate::server::Pod;
use crate::world::{SECOND, World};

/// Stops the controller that sees the change. Only the other one acts, whose watch does not show the change.
fn only_the_blind_one_acts(world: &mut World, seeing: usize) {
    world.freeze(seeing, 20 * SECOND);
}

/// `db` is Disabled for a while. When it blocks again, only one of two controllers sees that.
pub(crate) fn blocks_again(world: &mut World) -> Result<(), Violation> {
    let seeing = world.add_controller();
    wait(world, 5)?;
    let mode = |world: &mut World, mode| {
        world
            .server
            .edit_spec(&limit("db"), |spec| spec.mode = mode);
    };
    mode(world, Mode::Disabled);
    wait(world, 2)?;
    create(world, "first", "db");
    wait(world, 2)?;
    world.silence(0, Kind::Limit, 60 * SECOND);
    mode(world, Mode::Active);
    wait(world, 8)?;
    only_the_blind_one_acts(world, seeing);
    create(world, "second", "db");
    wait(world, 5)
}

/// A pod that ignores missing limits asks for `gpu`. Only one of two controllers sees that `gpu` exists again.
pub(crate) fn there_unseen(world: &mut World) -> Result<(), Violation> {
    let seeing = world.add_controller();
    wait(world, 5)?;
    let spec = spec_of(world, "gpu");
    world.server.delete_limit(&limit("gpu"));
    wait(world, 5)?;
    world.silence(0, Kind::Limit, 60 * SECOND);
    world.server.create_limit(&limit("gpu"), spec);
    wait(world, 8)?;
    only_the_blind_one_acts(world, seeing);
    let mut careless = pod("careless", "gpu");
    careless.note(names::IF_MISSING, "Ignore");
    world.server.create_pod(careless, false);
    wait(world, 5)
}

/// A limit is deleted and created again while a pod holds it. The controller that recounts it has seen neither that pod nor
/// the status that named it.
pub(crate) fn holder_unseen(world: &mut World) -> Result<(), Violation> {
    let seeing = world.add_controller();
    wait(world, 5)?;
    world.silence(0, Kind::Pod, 60 * SECOND);
    world.silence(0, Kind::Limit, 4 * SECOND);
    create(world, "one", "gpu");
    wait(world, 2)?;
    only_the_blind_one_acts(world, seeing);
    recreate(world, "gpu");
    world.strike_watches(0);
    wait(world, 10)
}

/// A holder of `db` is deleted and a pod that asks for nothing takes its name, while the watch begins anew.
pub(crate) fn replaced(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let first = create(world, "one", "db");
    wait(world, 2)?;
    world.server.force_delete_pod(&first);
    let other = Pod {
        gates: vec!["example.com/never".to_owned()],
        ..Pod::new("ns".into(), "one".into())
    };
    world.server.create_pod(other, false);
    world.strike_watches(0);
    let next = create(world, "two", "db");
    wait(world, 60)?;
    if world.server.is_gated(&next) {
        return wrong("the slot of a pod that is gone is not free".to_owned());
    }
    Ok(())
}
