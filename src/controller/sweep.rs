//! Periodic sweep that labels pods and Jobs which request slots but lack the managed label.
//!
//! The controller only watches labelled objects, so it would otherwise never observe objects that
//! admission missed or that were edited manually.
//!
//! A Job's metadata does not reveal whether it requests slots as a whole, so each candidate Job is
//! read once in full. Only running Jobs are labelled: an unlabelled Job that is suspended was
//! suspended by its user. Tested by `tests/it/scenarios/{past_admission,unguarded}.rs`.

use std::collections::BTreeSet;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::config::{SWEEP_DELAY_FACTOR, SWEEP_INTERVAL, UNGUARDED_SWEEP_INTERVAL};
use super::kube_transport::SharedTransport;
use super::translate;
use super::transport::{Address, Object, PodMetadata};
use crate::election::{MandateSeen, changed};
use crate::ledger::{Ask, End, HolderKind, Name, RequestAction, RequestPatch, Uid};

/// Sweeps as soon as this process becomes leader, and periodically after that.
///
/// While `unguarded` is true, admission may miss pods, so the interval is short. Any change to
/// `unguarded` triggers a sweep immediately.
pub(super) async fn sweep(
    transport: SharedTransport,
    scopes: Vec<Option<Name>>,
    mut mandate: Option<MandateSeen>,
    mut unguarded: watch::Receiver<bool>,
) {
    if let Some(mandate) = &mut mandate {
        while mandate.epoch().is_none() {
            mandate.changed().await;
        }
    }

    let mut previously_skipped = BTreeSet::new();
    loop {
        let started = Instant::now();
        let is_unguarded = *unguarded.borrow_and_update();
        let mut skipped = BTreeSet::new();
        for scope in &scopes {
            for kind in [HolderKind::Pod, HolderKind::Job] {
                let scope = scope.as_ref();
                sweep_once(&transport, kind, scope, &previously_skipped, &mut skipped).await;
            }
        }

        previously_skipped = skipped;
        // Cap the delay so that one very slow sweep (on a suspended machine, for example) does not
        // postpone the next by hours.
        let delay = if is_unguarded {
            let delay = started.elapsed().saturating_mul(SWEEP_DELAY_FACTOR);
            delay.clamp(UNGUARDED_SWEEP_INTERVAL, SWEEP_INTERVAL)
        } else {
            SWEEP_INTERVAL
        };
        tokio::select! {
            biased;
            () = changed(&mut unguarded) => {}
            () = sleep(delay) => {}
        }
    }
}

/// Labels the unlabelled objects of one kind that request slots.
///
/// `previously_skipped` holds the Jobs that the previous sweep skipped; the Jobs that this sweep
/// skips are added to `skipped`.
async fn sweep_once(
    transport: &SharedTransport,
    kind: HolderKind,
    scope: Option<&Name>,
    previously_skipped: &BTreeSet<Uid>,
    skipped: &mut BTreeSet<Uid>,
) {
    let mut after = None;
    loop {
        let page = match kind {
            HolderKind::Job => transport.page_jobs(scope, after).await,
            HolderKind::Pod | HolderKind::Claim => transport.page_pods(scope, after).await,
        };
        let (found, next) = match page {
            Ok(page) => page,
            // The controller may not have permission to list Jobs.
            Err(failure) if kind == HolderKind::Job => {
                return debug!(%failure, "failed to list unlabelled Jobs");
            }
            Err(failure) => {
                return warn!(%failure, "failed to list unlabelled pods; will retry on the next sweep");
            }
        };

        let missed = |it: &&PodMetadata| it.asks && !it.managed && !it.mirror;
        for object in found.iter().filter(missed) {
            if kind != HolderKind::Job
                || !previously_skipped.contains(&object.uid)
                    && runs_as_a_whole(transport, object).await
            {
                label(transport, kind, object).await;
            } else {
                skipped.insert(object.uid.clone());
            }
        }

        match next {
            Some(token) => after = Some(token),
            None => return,
        }
    }
}

async fn runs_as_a_whole(transport: &SharedTransport, job: &PodMetadata) -> bool {
    let at = Address::of_request(HolderKind::Job, &job.namespace, &job.name);
    let Ok(Some(Object::Request(view))) = transport.get(&at).await else {
        return false;
    };
    let requests_slots = matches!(&view.ask, Ask::Wants(wants) if !wants.mentions.is_empty());
    requests_slots && view.is_gate_open() && view.end() == End::Live
}

async fn label(transport: &SharedTransport, kind: HolderKind, object: &PodMetadata) {
    let patch = RequestPatch {
        uid: object.uid.clone(),
        namespace: object.namespace.clone(),
        name: object.name.clone(),
        kind,
        action: RequestAction::Label {
            labelled: object.labelled,
        },
    };
    let at = Address::of_request(kind, &patch.namespace, &patch.name);
    let (subresource, operations) = translate::request_patch(&patch);
    match transport.patch(&at, subresource, &operations).await {
        Ok(_) => {
            info!(namespace = %patch.namespace, name = %patch.name, ?kind, "labelled an object that admission missed")
        }
        Err(failure) => {
            warn!(namespace = %patch.namespace, name = %patch.name, ?kind, %failure, "failed to label an object that admission missed")
        }
    }
}
