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

use crate::fleet::Fleet;
use crate::plan::Quake;
use crate::raw_clients::wall_micros;
use crate::tally::{Deed, Tally};

/// How often to try to start a component that does not start the first time.
const STARTS: usize = 3;
/// The nodes of the cluster.
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// A part of the history, from the first revision to its end, or to the moment when a backup was restored.
pub(crate) struct Segment {
    pub(crate) history: History,
    /// The revision at which it branched off from the segment before it.
    pub(crate) branched_at: Option<i64>,
}

/// How often the store was restored, and when each era before ended, by the wall clock in microseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct Era {
    /// The number of the present segment.
    pub(crate) number: usize,
    /// When each segment before it ended.
    pub(crate) ends: Vec<i64>,
}

/// The control plane, its nodes, and the record of its history.
pub(crate) struct Store {
    pub(crate) plane: Arc<ControlPlane>,
    nodes: Option<FakeNodes>,
    recording: Recording,
    branched_at: Option<i64>,
    backup: Option<Snapshot>,
    /// The revision of the last compaction.
    compacted: i64,
    past: Vec<Segment>,
    tally: Tally,
}

impl Store {
    pub(crate) async fn new(
        plane: Arc<ControlPlane>,
        namespace: &str,
        tally: &Tally,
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
            tally: tally.clone(),
        })
    }

    /// Carries out the planned faults of the control plane, one after the other. During a restore `world` is locked, and
    /// users pause.
    pub(crate) async fn suffer(
        &mut self,
        begun: Instant,
        quakes: Vec<(Duration, Quake)>,
        fleet: &Fleet,
        world: &RwLock<Era>,
    ) -> Result<()> {
        for (at, quake) in quakes {
            sleep_until(begun + at).await;
            match quake {
                Quake::ServerRestart => {
                    self.did(Deed::ServerRestart, "SIGKILL");
                    self.plane.kill(Component::ApiServer)?;
                    self.back(Component::ApiServer).await?;
                }
                Quake::EtcdKill => {
                    self.did(Deed::EtcdKill, "SIGKILL");
                    self.plane.kill(Component::Etcd)?;
                    self.back(Component::Etcd).await?;
                }
                Quake::Compaction => {
                    let revision = self.recording.catch_up().await?;
                    if revision > self.compacted {
                        self.plane.compact(revision).await?;
                        self.compacted = revision;
                        self.did(Deed::Compaction, &format!("at {revision}"));
                    }
                }
                Quake::Backup => {
                    if let Some(old) = self.backup.replace(self.plane.snapshot()?) {
                        old.discard();
                    }
                    self.tally.note("store: a backup was taken");
                }
                Quake::Restore => {
                    let mut era = world.write().await;
                    let began = wall_micros();
                    self.restore(fleet).await?;
                    if era.number < self.past.len() {
                        era.number = self.past.len();
                        era.ends.push(began);
                    }
                    drop(era);
                }
            }
        }
        Ok(())
    }

    /// Kills the API server, and starts it again after this time.
    pub(crate) async fn outage(&self, time: Duration) -> Result<()> {
        self.did(Deed::ServerRestart, &format!("SIGKILL, for {time:?}"));
        self.plane.kill(Component::ApiServer)?;
        tokio::time::sleep(time).await;
        self.back(Component::ApiServer).await
    }

    /// Starts a killed component again, and other components that have ended because of that.
    async fn back(&self, component: Component) -> Result<()> {
        for _ in 0..STARTS {
            match self.plane.start_component(component).await {
                Err(Error::Died {
                    component: other, ..
                }) => {
                    self.tally.note(&format!("store: {other} ended by itself"));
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

    /// Restores the backup as the manual says: all controllers are stopped before, and started after. A controller that runs
    /// during a restore may learn of it too late, so that cannot be made safe.
    async fn restore(&mut self, fleet: &Fleet) -> Result<()> {
        let Some(backup) = self.backup.take() else {
            return Ok(());
        };
        let away = fleet.away().await;
        // The stand-ins of the kubelets also know writes that the backup does not have.
        self.nodes = None;
        self.plane.kill(Component::ApiServer)?;
        let read = self.recording.catch_up().await?;
        let revision = self.plane.restore(&backup).await?;
        backup.discard();
        self.compacted = revision;
        let branch = self.recording.branch(revision);
        let taken_back = std::mem::replace(&mut self.recording, branch);
        self.past.push(Segment {
            history: taken_back.into_history(),
            branched_at: self.branched_at.replace(revision),
        });
        self.nodes = Some(FakeNodes::take_over(
            &self.plane,
            &NODES,
            NodeOptions::default(),
        )?);
        self.did(Deed::Restore, &format!("from {read} to {revision}"));
        away.over()
    }

    /// Brings the record up to date, and returns the present segment.
    pub(crate) async fn present(&mut self) -> Result<Segment> {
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

    fn did(&self, deed: Deed, detail: &str) {
        self.tally.did(deed, "store", detail);
    }
}
