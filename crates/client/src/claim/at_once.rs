//! Fast path for acquisitions from an in-process store.
//!
//! The store decides synchronously, so only a request that has to wait needs a task. Tested by
//! `tests/embedded.rs`.

use std::sync::Arc;

use super::begin::{AcquireRequest, PendingAcquire, follow};
use super::{Slots, go_on};
use crate::data::AcquireError;
use crate::engine::{Counted, Engine};
use crate::hold::{EventKind, Hold, Intent, Lent, Under};
use crate::store::{AtOnce, Direct, Holder, NewClaim};
use sluice_api::claim::{ClaimIfMissing, ClaimKind};

/// The user recorded on all claims in an in-process store.
const DIRECT_USER: &str = "embedded";

/// Starts an acquisition from an in-process store. Spawns a claim task only if the request has to
/// wait.
pub(crate) fn begin_at_once(
    engine: &Arc<Engine>,
    direct: &dyn Direct,
    mut request: AcquireRequest,
) -> Result<PendingAcquire, AcquireError> {
    let name = engine.direct_name();
    let since = engine.now();
    let hold = Arc::new(Hold::new(engine.clock(), Arc::clone(&name)));
    let task = engine.count(&hold)?;
    let takes = request.plan.spec.kind == ClaimKind::RateLimit;
    let is_tolerant = request.plan.spec.if_missing == ClaimIfMissing::Ignore;
    let ignores_missing = is_tolerant.then(|| request.plan.clone());
    let mut spec = request.plan.spec;
    engine.session().clone_into(&mut spec.session);
    spec.user = DIRECT_USER.to_owned();
    let holder: Arc<dyn Holder> = Arc::clone(&hold) as _;
    let claimed = match direct.claim(NewClaim { name, spec }, holder) {
        Ok(claimed) => claimed,
        Err(error) => {
            engine.uncount(task);
            let shown = &request.plan.shown;
            return Err(AcquireError::Invalid(format!("{shown}: {error}")));
        }
    };
    match claimed {
        AtOnce::Granted(id) => {
            if let Some(wanted) = ignores_missing {
                let granted = direct.tokens(&id);
                let missing = wanted.missing(&granted, engine.store().namespace());
                hold.grant(|it| it.missing = missing);
            }
            let (uid, shown) = (Some(id.as_str()), request.plan.shown);
            let event = engine.events().emit(hold.name(), uid, &shown, || {
                let waited = engine.now().at_most_since(since);
                EventKind::Acquired { waited }
            });
            // Slots taken from a rate limit have no `Released` event.
            hold.set_acquired_event(if takes { 0 } else { event });
            let lent = Lent {
                under: Under::Store(id.clone(), Arc::clone(engine.store())),
                shown,
                since,
                events: Arc::clone(engine.events()),
            };
            let counts = Arc::clone(engine);
            hold.begin_lent(lent, move |intent| {
                if let Some(store) = counts.store().direct() {
                    match intent {
                        Intent::Keep => {}
                        Intent::Release => store.give_back(&id),
                        Intent::Detach | Intent::Yield => drop(store.let_go(&id)),
                    }
                }
                counts.uncount(task);
            });
            if takes {
                // Slots taken from a rate limit are not held; they refill over time.
                hold.intend(Intent::Release);
            }
            let slots = Slots::of(hold, Arc::clone(engine));
            Ok(PendingAcquire::held_already(slots))
        }
        AtOnce::Waits(id, mut spec) => {
            spec.user.clear();
            spec.session.clear();
            request.plan.spec = spec;
            let counted = Counted::new(engine, task);
            Ok(follow(engine, counted, hold, |counted, hold, reply| {
                go_on(counted, hold, request, reply, id, since)
            }))
        }
    }
}
