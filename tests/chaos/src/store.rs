//! API server and etcd faults, and the recording of the store's history.
//!
//! The recording catches up before every compaction. Restoring a backup starts a new segment, which
//! shares the previous segment's writes up to the backup and has none of the later ones.

use std::sync::Arc;
use std::time::Duration;

use sluice_checker::{History, Scope};
use sluice_testenv::history::Recording;
use sluice_testenv::{Component, ControlPlane, Error, FakeNodes, NodeOptions, Result, Snapshot};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep_until};

use crate::fault_log::{FaultKind, FaultLog};
use crate::fleet::Fleet;
use crate::plan::StoreFault;
use crate::raw_clients::wall_micros;

/// Number of attempts to start a component.
const STARTS: usize = 3;
/// The nodes of the cluster.
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// A part of the history, from the first revision to its end, or to the moment when a backup was restored.
pub(crate) struct Segment {
    pub(crate) history: History,
    /// The revision at which it branched off from the segment before it.
    pub(crate) branched_at: Option<i64>,
}

/// The store's generations. Each restore starts a new one.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The number of the current segment.
    pub(crate) number: usize,
    /// When each earlier segment ended, in wall-clock microseconds since 1970.
    pub(crate) ends: Vec<i64>,
}

/// The control plane, its nodes, and the recording of its history.
pub(crate) struct Store {
    pub(crate) plane: Arc<ControlPlane>,
    nodes: Option<FakeNodes>,
    recording: Recording,
    branched_at: Option<i64>,
    backup: Option<Snapshot>,
    /// The revision of the last compaction.
    compacted: i64,
    past: Vec<Segment>,
    fault_log: FaultLog,
}

impl Store {
    pub(crate) async fn new(
        plane: Arc<ControlPlane>,
        namespace: &str,
        fault_log: &FaultLog,
    ) -> Result<Self> {
        let nodes = FakeNodes::start(&plane, &NODES, NodeOptions::default()).await?;
        let recording = Recording::new(&plane.etcd_url(), Scope::namespace(namespace));
        Ok(Self {
            plane,
            nodes: Some(nodes),
            recording,
            branched_at: None,
            backup: None,
            compacted: 0,
            past: Vec::new(),
            fault_log: fault_log.clone(),
        })
    }

    /// Injects the planned control plane faults in sequence. During a restore, `timeline` is locked and users pause.
    pub(crate) async fn inject(
        &mut self,
        started: Instant,
        store_faults: Vec<(Duration, StoreFault)>,
        fleet: &Fleet,
        timeline: &RwLock<Timeline>,
    ) -> Result<()> {
        for (at, fault) in store_faults {
            sleep_until(started + at).await;
            match fault {
                StoreFault::ServerRestart => {
                    self.record(FaultKind::ServerRestart, "SIGKILL");
                    self.plane.kill(Component::ApiServer)?;
                    self.restart(Component::ApiServer).await?;
                }
                StoreFault::EtcdKill => {
                    self.record(FaultKind::EtcdKill, "SIGKILL");
                    self.plane.kill(Component::Etcd)?;
                    self.restart(Component::Etcd).await?;
                }
                StoreFault::Compaction => {
                    let revision = self.recording.catch_up().await?;
                    if revision > self.compacted {
                        self.plane.compact(revision).await?;
                        self.compacted = revision;
                        self.record(FaultKind::Compaction, &format!("at {revision}"));
                    }
                }
                StoreFault::Backup => {
                    if let Some(old) = self.backup.replace(self.plane.snapshot()?) {
                        old.discard();
                    }
                    self.fault_log.message("store: a backup was taken");
                }
                StoreFault::Restore => {
                    let mut timeline = timeline.write().await;
                    let began = wall_micros();
                    self.restore(fleet).await?;
                    if timeline.number < self.past.len() {
                        timeline.number = self.past.len();
                        timeline.ends.push(began);
                    }
                    drop(timeline);
                }
            }
        }
        Ok(())
    }

    /// Kills the API server, and starts it again after this time.
    pub(crate) async fn outage(&self, time: Duration) -> Result<()> {
        self.record(FaultKind::ServerRestart, &format!("SIGKILL, for {time:?}"));
        self.plane.kill(Component::ApiServer)?;
        tokio::time::sleep(time).await;
        self.restart(Component::ApiServer).await
    }

    /// Restarts a killed component, and any others that exited as a result.
    async fn restart(&self, component: Component) -> Result<()> {
        for _ in 0..STARTS {
            match self.plane.start_component(component).await {
                Err(Error::Died {
                    component: other, ..
                }) => {
                    self.fault_log
                        .message(&format!("store: {other} exited unexpectedly"));
                    self.plane.kill(other)?;
                    if other != component {
                        self.plane.start_component(other).await?;
                    }
                }
                result => return result,
            }
        }
        self.plane.start_component(component).await
    }

    /// Restores the backup as the manual prescribes: all controllers are stopped before and started after. A controller
    /// that runs during a restore may detect it too late, so that cannot be made safe.
    async fn restore(&mut self, fleet: &Fleet) -> Result<()> {
        let Some(backup) = self.backup.take() else {
            return Ok(());
        };
        let killed = fleet.kill_all().await;
        // The fake kubelets have also observed writes that the backup lacks.
        self.nodes = None;
        self.plane.kill(Component::ApiServer)?;
        let read = self.recording.catch_up().await?;
        let revision = self.plane.restore(&backup).await?;
        backup.discard();
        self.compacted = revision;
        let branch = self.recording.branch(revision);
        let previous = std::mem::replace(&mut self.recording, branch);
        self.past.push(Segment {
            history: previous.into_history(),
            branched_at: self.branched_at.replace(revision),
        });
        self.nodes = Some(FakeNodes::take_over(
            &self.plane,
            &NODES,
            NodeOptions::default(),
        )?);
        self.record(FaultKind::Restore, &format!("from {read} to {revision}"));
        killed.restart()
    }

    /// Brings the recording up to date and returns the current segment.
    pub(crate) async fn current(&mut self) -> Result<Segment> {
        self.recording.catch_up().await?;
        Ok(Segment {
            history: self.recording.clone().into_history(),
            branched_at: self.branched_at,
        })
    }

    /// The segments that a restore has ended, in order.
    pub(crate) fn past(&self) -> &[Segment] {
        &self.past
    }

    fn record(&self, kind: FaultKind, detail: &str) {
        self.fault_log.record(kind, "store", detail);
    }
}
