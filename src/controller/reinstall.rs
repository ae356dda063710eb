//! Finds the pods that started while Sluice was uninstalled, before this controller can lead.
//!
//! If admission is newer than the Lease's last renewal, pods may have bypassed it while no leader
//! was sweeping. The search then counts as one of the initial lists, so the Lease stays unrenewed
//! until it is complete, and a controller that restarts meanwhile repeats it. It only reads: the
//! ledger counts the pods with or without their label. Tested by
//! `tests/it/scenarios/past_admission.rs`.

use std::time::Duration;

use futures::{StreamExt as _, future, stream};
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::kube_transport::SharedTransport;
use super::policy_check::expected_policies;
use super::transport::{Address, ByteCount, Failure, Installation, Kind, PodMetadata};
use super::unlabelled::{Search, Target};
use super::watch_context::ReconcilerMessage;
use crate::ledger::{Command, Micros, Name};

/// How long to retry reading the Lease and the policies. After that, a reinstall is assumed.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(10);
const EVIDENCE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The resolution of `creationTimestamp`.
const CREATION_RESOLUTION: Duration = Duration::from_secs(1);
/// API servers load policies once per second, and creation times are rounded down.
const ADMISSION_ACTIVE_AFTER: Duration = Duration::from_secs(3);
/// If the age of admission is unknown, a longer time without a leader is treated as a reinstall.
const FAILOVER_MAX: Duration = Duration::from_secs(60);
const READS_IN_FLIGHT: usize = 16;

/// The check that a candidate runs once, at startup.
pub(super) struct ReinstallCheck {
    pub(super) transport: SharedTransport,
    pub(super) reconciler: Sender<ReconcilerMessage>,
    pub(super) scopes: Vec<Option<Name>>,
    pub(super) lease: Address,
    /// The expected admission policies.
    pub(super) policies: Vec<Name>,
}

/// Times on the API server's clock that distinguish a reinstall from a failover.
#[derive(Default)]
struct Evidence {
    now: Micros,
    /// The Lease's last renewal, if it exists.
    renewed: Option<Micros>,
    /// The objects that add or require the gate. Empty if they cannot be read.
    gates: Vec<Installation>,
}

impl ReinstallCheck {
    pub(super) async fn run(self) {
        let evidence = self.evidence().await;
        if evidence.suggests_reinstall() {
            info!("searching for pods that started without Sluice before joining the election");
            sleep(evidence.time_until_active()).await;
            for target in Target::all(&self.scopes) {
                self.search_until_complete(&target).await;
            }
        }
        let _ = self
            .reconciler
            .send(ReconcilerMessage::InitialListDone)
            .await;
    }

    async fn evidence(&self) -> Evidence {
        let deadline = Instant::now() + EVIDENCE_TIMEOUT;
        loop {
            let lease = self.transport.get_lease(&self.lease);
            match future::try_join(lease, self.read_gates()).await {
                Ok((lease, gates)) => {
                    let renewed = lease.map(|it| it.record.renewed_micros);
                    return Evidence {
                        now: Micros(self.transport.server_micros()),
                        renewed: renewed.map(|it| Micros(it.try_into().unwrap_or_default())),
                        gates,
                    };
                }
                Err(failure) if Instant::now() >= deadline => {
                    warn!(%failure, "failed to check for a reinstall; assuming one");
                    return Evidence::default();
                }
                Err(_) => sleep(EVIDENCE_RETRY_DELAY).await,
            }
        }
    }

    async fn read_gates(&self) -> Result<Vec<Installation>, Failure> {
        let mut gates = Vec::from_iter(self.transport.webhook_installation().await?);
        let is_gate = |name: &Name| name.as_str().ends_with("-gate");
        // With the webhook or beta policies, only the policies that require the gate are listed.
        let is_relevant = |name: &&Name| is_gate(name) || name.as_str().ends_with("-request");
        let names: Vec<Name> = self.policies.iter().filter(is_relevant).cloned().collect();
        if names.is_empty() {
            return Ok(gates);
        }

        let enforced = match self.transport.list(Kind::Policy, None).await {
            Ok(found) => expected_policies(&names, found),
            Err(Failure::Refused(_)) => return Ok(gates),
            Err(failure) => return Err(failure),
        };
        gates.extend(enforced.iter().map(|it| Installation::Since(it.created)));
        for name in &names {
            if is_gate(name) && !enforced.iter().any(|it| it.name == *name) {
                gates.push(Installation::Missing);
            }
        }
        Ok(gates)
    }

    async fn search_until_complete(&self, target: &Target) {
        while let Err(failure) = self.search(target).await {
            if target.is_forbidden_by(&failure) {
                return debug!(%failure, "failed to list unlabelled Jobs");
            }
            warn!(kind = ?target.kind, %failure, "failed to search for unlabelled objects; will retry");
        }
    }

    async fn search(&self, target: &Target) -> Result<(), Failure> {
        let mut search = Search::new(&self.transport, target, ByteCount::default());
        while let Some(objects) = search.next_page().await? {
            let reads = stream::iter(objects).map(|object| self.report(target, object));
            reads.buffered(READS_IN_FLIGHT).count().await;
        }
        Ok(())
    }

    /// Passes an object to the ledger. One that stays unreadable must not stop all grants.
    async fn report(&self, target: &Target, object: PodMetadata) {
        match target.read(&self.transport, &object).await {
            Ok(Some(view)) => {
                let message = ReconcilerMessage::Command(Command::RequestFound(view));
                let _ = self.reconciler.send(message).await;
            }
            Ok(None) => {}
            Err(failure) => {
                warn!(namespace = %object.namespace, name = %object.name, %failure, "failed to read an object that admission missed; will retry on the first sweep");
            }
        }
    }
}

impl Evidence {
    fn suggests_reinstall(&self) -> bool {
        let Some(renewed) = self.renewed else {
            return true;
        };
        if self.gates.is_empty() {
            return Duration::from_micros(self.now.0.abs_diff(renewed.0)) > FAILOVER_MAX;
        }

        self.gates.iter().any(|gate| match gate {
            // An install creates the policies after the Deployment.
            Installation::Missing => true,
            Installation::Since(created) => elapsed(*created, renewed) < CREATION_RESOLUTION,
        })
    }

    /// Returns the time until every API server applies the newest gate.
    fn time_until_active(&self) -> Duration {
        let delays = self.gates.iter().map(|gate| match gate {
            Installation::Missing => Duration::ZERO,
            Installation::Since(created) => {
                ADMISSION_ACTIVE_AFTER.saturating_sub(elapsed(*created, self.now))
            }
        });
        delays.max().unwrap_or_default()
    }
}

/// Returns zero if `to` precedes `from`.
fn elapsed(from: Micros, to: Micros) -> Duration {
    Duration::from_micros(to.0.saturating_sub(from.0))
}

#[cfg(test)]
mod tests {
    use super::Installation::Missing;
    use super::*;

    fn second(second: u64) -> Micros {
        Micros(second * 1_000_000)
    }

    #[test]
    fn only_admission_that_may_be_newer_than_the_lease_suggests_a_reinstall() {
        let since = |created| Installation::Since(second(created));
        for (case, renewed, gates, expected) in [
            ("failover", Some(997), vec![since(10)], false),
            ("long outage", Some(100), vec![since(10)], false),
            ("reinstall", Some(100), vec![since(10), since(990)], true),
            ("within one second", Some(990), vec![since(990)], true),
            ("install in progress", Some(997), vec![Missing], true),
            ("another namespace", None, vec![since(10)], true),
            ("unreadable, failover", Some(997), vec![], false),
            ("unreadable, long outage", Some(100), vec![], true),
        ] {
            let evidence = Evidence {
                now: second(1_000),
                renewed: renewed.map(second),
                gates,
            };
            assert_eq!(evidence.suggests_reinstall(), expected, "{case}");
        }
    }
}
