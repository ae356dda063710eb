//! Explains why an acquisition is still waiting, for its timeout error and for the log.
//!
//! Acquisitions without a dedicated claim share one set of reads, because there can be thousands of
//! them.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join3};

use crate::data::{Obstacles, Plan};
use crate::engine::{Diagnosis, Engine};
use crate::holder::HolderState;
use crate::store::explain;
use crate::store::probe_server::{OutageEvidence, check_responds};

/// The explanation given when too many different requests need one at the same time.
const SKIPPED: &str = "the cause was not queried, because many requests of this process are waiting; `sluice queue` \
                       shows the queue";

/// Reads what blocks an acquisition. With `probe`, also checks that the API server responds.
pub(super) fn diagnose(
    engine: &Engine,
    holder_state: &HolderState,
    plan: &Plan,
    waited: Duration,
    probe: Option<OutageEvidence>,
) -> BoxFuture<'static, Diagnosis> {
    let wanted = plan.wanted();
    let on_demand = plan.on_demand.clone();
    let has_id = plan.id.is_some();
    let store = Arc::clone(engine.store());
    let name = holder_state.name().to_owned();
    let has_claim = !holder_state.uid().is_empty();
    let claim = if has_claim {
        Some(name.clone())
    } else {
        engine.claim_for(&wanted)
    };
    let waited = engine.waited_for_controller(waited);
    let key = (wanted.clone(), waited.duration.as_secs(), probe);

    let read = async move {
        let store = store.as_ref();
        let responds = async {
            match probe {
                Some(evidence) => check_responds(store, &name, has_claim, evidence).await,
                None => Ok(()),
            }
        };
        let cause = explain::explain(store, &wanted, &on_demand, waited, claim.as_deref()).map(Ok);
        let occupant = async {
            if has_id {
                Ok(explain::occupant(store, &name).await)
            } else {
                Ok(None)
            }
        };
        let ((cause, obstacles), occupant, ()) = try_join3(cause, occupant, responds).await?;
        Ok((occupant.unwrap_or(cause), obstacles))
    };

    if has_claim || has_id {
        return read.boxed();
    }
    match engine.diagnoses.join(key, read) {
        Some(shared) => shared.boxed(),
        None => std::future::ready(Ok((SKIPPED.to_owned(), Obstacles::default()))).boxed(),
    }
}
