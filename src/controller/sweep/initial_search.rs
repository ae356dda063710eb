//! Finds the pods and Jobs that run without Sluice's label, before this controller grants.
//!
//! They may have started while Sluice was uninstalled, or before it served their namespace. The
//! search only reads, because the ledger counts them with or without the label. Tested by
//! `tests/it/scenarios/past_admission.rs`.

use futures::{StreamExt as _, stream};
use tracing::{debug, warn};

use super::unlabelled::{Search, Target};
use crate::controller::transport::{Failure, PodMetadata};
use crate::controller::watches::context::{ReconcilerMessage, Scope, WatchContext};
use crate::ledger::Command;

const READS_IN_FLIGHT: usize = 16;

/// Passes every unlabelled request of a namespace, or of the cluster, to the ledger.
pub(in crate::controller) async fn run(context: &WatchContext, scope: &Scope) {
    for target in Target::all(std::slice::from_ref(&scope.namespace)) {
        while let Err(failure) = search(context, &target).await {
            if target.is_forbidden_by(&failure) {
                debug!(%failure, "failed to list unlabelled Jobs");
                break;
            }
            warn!(kind = ?target.kind, %failure, "failed to search for unlabelled objects; will retry");
        }
    }
}

async fn search(context: &WatchContext, target: &Target) -> Result<(), Failure> {
    let mut search = Search::new(&context.transport, target, context.searched_bytes.clone());
    while let Some(objects) = search.next_page().await? {
        stream::iter(objects)
            .map(|object| report(context, target, object))
            .buffered(READS_IN_FLIGHT)
            .count()
            .await;
    }
    Ok(())
}

/// Passes an object to the ledger. One that stays unreadable must not stop all grants.
async fn report(context: &WatchContext, target: &Target, object: PodMetadata) {
    match target.read(&context.transport, &object).await {
        Ok(Some(view)) => {
            let message = ReconcilerMessage::Command(Command::RequestFound(view));
            let _ = context.reconciler.send(message).await;
        }
        Ok(None) => {}
        Err(failure) => {
            warn!(namespace = %object.namespace, name = %object.name, %failure, "failed to read an object that admission missed; will retry on the next sweep");
        }
    }
}
