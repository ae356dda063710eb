//! A simulated controller process: the real `controller::run` on a dedicated runtime whose clock
//! the simulation advances.
//!
//! A process executes only inside [`Process::run`], which returns once it is idle at the current
//! instant. Killing a process drops the runtime, which cancels all of its tasks wherever they are
//! suspended.

use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures::future::{FutureExt, poll_fn};
use sluice::controller::{Config, Election, HistoryLine, run_with_history};
use sluice::election::Timing;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::bugs::{Bug, FaultyTransport};
use crate::transport::{MailboxConnection, ModelTransport};

/// Capacity of the channel for history lines, which the simulation drains after every step.
const HISTORY_LINES_MAX: usize = 1_024;

/// Detects when a runtime becomes idle.
#[derive(Default)]
struct Idle(Mutex<(bool, Option<Waker>)>);

impl Idle {
    /// The runtime is about to park.
    fn parked(&self) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(waker) = state.1.take() {
            state.0 = true;
            waker.wake();
        }
    }

    async fn wait(&self) {
        poll_fn(|context| {
            let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if std::mem::take(&mut state.0) {
                return Poll::Ready(());
            }
            state.1 = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

/// A running controller.
pub struct Process {
    runtime: Runtime,
    idle: Arc<Idle>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    /// The process's connection to the server.
    pub connection: MailboxConnection,
    /// The history lines that the process logs.
    pub history: Receiver<HistoryLine>,
    /// Its clock, in milliseconds since it started.
    clock_ms: u64,
}

impl Process {
    /// Starts a controller with this id, for these namespaces (none: all), and with this bug.
    pub fn start(id: &str, namespaces: &[String], elects: bool, bug: Option<&'static Bug>) -> Self {
        let idle = Arc::new(Idle::default());
        let hook = Arc::clone(&idle);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .on_thread_park(move || hook.parked())
            .build()
            .unwrap_or_else(|error| crate::bug(&format!("no runtime: {error}")));
        let connection = MailboxConnection::default();
        let (stop, stopped) = watch::channel(false);
        let config = Config {
            namespaces: namespaces.to_vec(),
            metrics_address: None,
            metrics_access: None,
            health_address: None,
            priority_max: None,
            events: true,
            claims: sluice::ledger::ClaimOptions::default(),
            memory: sluice::ledger::MemoryBounds::default(),
            guards: vec!["sluice-guard".to_owned()],
            process: Some(id.to_owned()),
            election: elects.then(|| Election {
                namespace: "sluice-system".to_owned(),
                name: "sluice".to_owned(),
                host: None,
                timing: Timing::default(),
            }),
            also_ready: None,
        };

        let transport = ModelTransport(FaultyTransport::new(connection.clone(), bug));
        let (lines, history) = sync_channel(HISTORY_LINES_MAX);
        let task = runtime.spawn(async move {
            let _ = run_with_history(config, transport, stopped, Some(lines)).await;
        });
        Self {
            runtime,
            idle,
            stop,
            task,
            connection,
            history,
            clock_ms: 0,
        }
    }

    /// Advances the clock to `clock_ms` and runs the process until it is idle.
    pub fn run(&mut self, clock_ms: u64) {
        let ahead = clock_ms.saturating_sub(self.clock_ms);
        self.clock_ms = self.clock_ms.max(clock_ms);
        let idle = Arc::clone(&self.idle);
        self.runtime.block_on(async {
            if ahead > 0 {
                tokio::time::advance(Duration::from_millis(ahead)).await;
            }
            idle.wait().await;
        });
    }

    /// The clock of the process, in milliseconds since it started.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// Requests a graceful shutdown, as SIGTERM does.
    pub fn request_stop(&self) {
        self.stop.send_replace(true);
    }

    /// Returns the result of the process if it has exited: `Ok`, or its panic message.
    pub fn take_exit(&mut self) -> Option<Result<(), String>> {
        if !self.task.is_finished() {
            return None;
        }
        let ended = (&mut self.task).now_or_never()?;
        Some(ended.map_err(|error| error.to_string()))
    }
}
