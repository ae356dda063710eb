//! Detects installed CRDs that are older than this controller.
//!
//! With outdated CRDs, the API server drops or rejects some of the fields that this version writes.
//! The controller reports this in its log and in the `Unguarded` condition of every limit, but
//! never modifies the CRDs. The comparison itself is in `crates/api/src/served.rs`. Tested by
//! `tests/it/recovery/crds.rs`.

use tokio::sync::mpsc;
use tracing::{debug, info, warn};

use crate::controller::config::{CRD_CHECK_INTERVAL, OUTDATED_CRD_CHECK_INTERVAL};
use crate::controller::kube_transport::SharedTransport;
use crate::controller::watches::context::ReconcilerMessage;
use crate::ledger::Command;

/// Checks the CRDs periodically and reports missing fields to the ledger.
pub(in crate::controller) async fn check_periodically(
    transport: SharedTransport,
    reconciler: mpsc::Sender<ReconcilerMessage>,
) {
    let mut reported = String::new();
    loop {
        match transport.crds_lacking().await {
            Ok(lacking) if lacking != reported => {
                if lacking.is_empty() {
                    info!("the CRDs are up to date again");
                } else {
                    warn!(%lacking, "the CRDs are older than this controller; apply the CRDs for this version");
                }
                let command = Command::CrdsSeen {
                    lacking: lacking.as_str().into(),
                };
                if reconciler
                    .send(ReconcilerMessage::Command(command))
                    .await
                    .is_err()
                {
                    return;
                }
                reported = lacking;
            }
            Ok(_) => {}
            Err(failure) => debug!(%failure, "failed to read CRD schemas"),
        }

        tokio::time::sleep(if reported.is_empty() {
            CRD_CHECK_INTERVAL
        } else {
            OUTDATED_CRD_CHECK_INTERVAL
        })
        .await;
    }
}
