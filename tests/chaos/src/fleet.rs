//! Controller processes, each behind a proxy, and process-level fault injection.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use sluice_testenv::{ControlPlane, ControllerProcess, Result, tail};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, sleep_until};

use crate::fault_log::{FaultKind, FaultLog};
use crate::flags::{self, Election};
use crate::plan::{CONTROLLERS, ProcessFault};
use crate::proxy::{LinkState, Proxy};

/// The interval between checks for controllers that have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A controller that is running or waiting to be restarted.
struct Member {
    name: String,
    proxy: Proxy,
    log: PathBuf,
    process: Option<ControllerProcess>,
}

/// All controllers.
pub(crate) struct Fleet {
    members: Vec<Mutex<Member>>,
    /// The binary and arguments of every controller.
    program: PathBuf,
    arguments: Vec<String>,
    election: Election,
    fault_log: FaultLog,
    findings: Mutex<Vec<String>>,
}

impl Fleet {
    /// Starts the proxies, and the controllers behind them.
    pub(crate) async fn start(
        plane: &ControlPlane,
        program: &Path,
        namespace: &str,
        election: Election,
        fault_log: &FaultLog,
        rng: &mut Rng,
    ) -> Result<Self> {
        let mut members = Vec::new();
        for index in 1..=CONTROLLERS {
            let name = format!("controller-{index}");
            let proxy = Proxy::start(plane, &name, fault_log.clone(), rng.fork()).await?;
            members.push(Mutex::new(Member {
                log: plane.directory().join(format!("{name}.log")),
                name,
                proxy,
                process: None,
            }));
        }
        let fleet = Self {
            members,
            program: program.to_owned(),
            arguments: flags::arguments(namespace, election),
            election,
            fault_log: fault_log.clone(),
            findings: Mutex::default(),
        };
        fleet.start_all().await?;
        Ok(fleet)
    }

    /// Starts the controllers that are not running.
    pub(crate) async fn start_all(&self) -> Result<()> {
        for member in &self.members {
            self.start_member(&mut *member.lock().await)?;
        }
        Ok(())
    }

    fn start_member(&self, member: &mut Member) -> Result<()> {
        if member.process.is_none() {
            member.proxy.new_client();
            let mut command = Command::new(&self.program);
            command
                .args(&self.arguments)
                .env("KUBECONFIG", member.proxy.kubeconfig())
                .env("SLUICE_LOG", flags::LOG)
                .env("RUST_BACKTRACE", "1");
            // These controllers serve neither health checks nor metrics.
            member.process = Some(ControllerProcess::spawn(&member.log, |_| command)?);
        }
        Ok(())
    }

    /// Injects the planned faults. Each starts at its scheduled time, or once the same controller's previous fault is over.
    pub(crate) async fn inject(
        self: Arc<Self>,
        started: Instant,
        faults: Vec<(Duration, usize, ProcessFault)>,
    ) -> Result<()> {
        let mut lanes: Vec<Vec<(Duration, ProcessFault)>> = vec![Vec::new(); CONTROLLERS];
        for (at, index, fault) in faults {
            if let Some(lane) = lanes.get_mut(index) {
                lane.push((at, fault));
            }
        }
        let lanes = self.members.iter().zip(lanes).map(async |(member, lane)| {
            for (at, fault) in lane {
                sleep_until(started + at).await;
                self.inject_one(&mut *member.lock().await, fault).await?;
            }
            Ok(())
        });
        futures::future::try_join_all(lanes).await.map(drop)
    }

    async fn inject_one(&self, member: &mut Member, fault: ProcessFault) -> Result<()> {
        let record = |kind, detail: &str| self.fault_log.record(kind, &member.name, detail);
        match fault {
            ProcessFault::Kill { downtime } => {
                record(FaultKind::Kill, &format!("for {downtime:?}"));
                member.process = None;
                sleep(downtime).await;
                self.start_member(member)?;
            }
            ProcessFault::Stop { time } => {
                if let Some(process) = &member.process {
                    record(FaultKind::Stop, &format!("for {time:?}"));
                    // If the process has already exited, `supervise` detects that later.
                    let _ = process.pause();
                    sleep(time).await;
                    let _ = process.resume();
                }
            }
            ProcessFault::Partition { time, silent } => {
                let link = if silent {
                    LinkState::Silent
                } else {
                    LinkState::Cut
                };
                record(FaultKind::Partition, &format!("{link:?} for {time:?}"));
                member.proxy.set_link(link);
                sleep(time).await;
                member.proxy.set_link(LinkState::Open);
            }
        }
        Ok(())
    }

    /// Restarts controllers that exited unexpectedly. An exit is a finding, unless a leader may have lost its lease.
    pub(crate) async fn supervise(&self) -> Result<()> {
        loop {
            sleep(POLL_INTERVAL).await;
            for member in &self.members {
                // A fault is being injected into this controller. It is checked later.
                let Ok(mut member) = member.try_lock() else {
                    continue;
                };
                let Some(status) = member
                    .process
                    .as_mut()
                    .and_then(ControllerProcess::exit_status)
                else {
                    continue;
                };
                let message = format!("{} exited unexpectedly ({status})", member.name);
                self.fault_log.message(&message);
                if self.election == Election::Off
                    || status.code() != Some(0) && status.code() != Some(1)
                {
                    let tail = tail(&member.log);
                    self.findings
                        .lock()
                        .await
                        .push(format!("{message}, its log ends with:\n{tail}"));
                }
                member.process = None;
                self.start_member(&mut member)?;
            }
        }
    }

    /// Returns the failures of the controller processes themselves.
    pub(crate) async fn findings(&self) -> Vec<String> {
        self.findings.lock().await.clone()
    }

    /// Kills all controllers, and starts none until the result is dropped. Their in-flight requests are discarded.
    pub(crate) async fn kill_all(&self) -> Downtime<'_> {
        let mut members = Vec::new();
        for member in &self.members {
            let mut member = member.lock().await;
            member.process = None;
            member.proxy.new_generation();
            members.push(member);
        }
        Downtime {
            fleet: self,
            members,
        }
    }

    /// Stops all faults, and starts the controllers that are missing.
    pub(crate) async fn heal(&self) -> Result<()> {
        for member in &self.members {
            member.lock().await.proxy.heal();
        }
        self.start_all().await
    }
}

/// A guard that keeps all controllers down.
pub(crate) struct Downtime<'a> {
    fleet: &'a Fleet,
    members: Vec<MutexGuard<'a, Member>>,
}

impl Downtime<'_> {
    /// Restarts all controllers.
    pub(crate) fn restart(mut self) -> Result<()> {
        for member in &mut self.members {
            self.fleet.start_member(member)?;
        }
        Ok(())
    }
}
