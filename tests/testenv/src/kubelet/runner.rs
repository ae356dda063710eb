//! The kubelet thread for all fake nodes: watches bound pods and spawns a task for each.
//!
//! The thread has a dedicated runtime, because nodes outlive the runtime of the test that started
//! them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client};
use tokio::sync::{oneshot, watch};

use super::binder::bind_pods;
use super::lifecycle::simulate;
use super::nodes::Connectivity;
use super::view::{Observed, PodView};
use super::writer::Writer;
use crate::component::Component;
use crate::control_plane::ControlPlane;
use crate::error::{Error, Result};

/// The delay before restarting a failed watch.
const RETRY: Duration = Duration::from_millis(200);

/// The kubelet thread, which stops on drop.
pub(super) struct Runner {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Runner {
    /// Starts the thread for pods on any of the nodes in `connectivity`.
    pub(super) fn start(plane: &ControlPlane, connectivity: Connectivity) -> Result<Self> {
        let binds_pods = !plane.is_available(Component::Scheduler);
        let mut config = plane.config();
        // The watcher detects dead connections itself, and must not time out while the API server is paused.
        config.read_timeout = None;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::io("start the runtime of the fake nodes"))?;
        let (stop, stopped) = oneshot::channel();
        let client = {
            let _inside = runtime.enter();
            Client::try_from(config)
                .map_err(Error::request("create a client for the fake nodes"))?
        };
        let thread = std::thread::Builder::new()
            .name("fake-nodes".into())
            .spawn(move || {
                runtime.block_on(async {
                    tokio::select! {
                        _ = stopped => {}
                        () = bind_pods(client.clone()), if binds_pods => {}
                        () = watch_pods(client, connectivity) => {}
                    }
                });
            })
            .map_err(Error::io("start the thread of the fake nodes"))?;
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn watch_pods(client: Client, connectivity: Connectivity) {
    let pods = Api::<PodView>::all(client.clone());
    let mut table = Table {
        pods: HashMap::new(),
        listed: HashSet::new(),
        connectivity,
        writer: Writer::new(client),
    };
    let mut events = watcher(pods, watcher::Config::default().fields("spec.nodeName!=")).boxed();
    loop {
        match events.try_next().await {
            Ok(Some(event)) => table.handle(event),
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%error, "restarting the fake kubelet's watch");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// The bound pods, each with a channel that notifies its task of changes.
struct Table {
    pods: HashMap<String, watch::Sender<Observed>>,
    /// The uids in the list that is being read.
    listed: HashSet<String>,
    connectivity: Connectivity,
    writer: Writer,
}

impl Table {
    fn handle(&mut self, event: Event<PodView>) {
        match event {
            Event::Init => self.listed.clear(),
            Event::InitApply(pod) => {
                if let Some(uid) = &pod.metadata.uid {
                    self.listed.insert(uid.clone());
                }
                self.observe(pod);
            }
            Event::InitDone => {
                let listed = std::mem::take(&mut self.listed);
                self.pods.retain(|uid, _| listed.contains(uid));
            }
            Event::Apply(pod) => self.observe(pod),
            Event::Delete(pod) => {
                if let Some(uid) = &pod.metadata.uid {
                    self.pods.remove(uid);
                }
            }
        }
    }

    fn observe(&mut self, pod: PodView) {
        let Some((identity, observed)) = pod.split() else {
            return;
        };
        if let Some(known) = self.pods.get(&identity.uid) {
            known.send_if_modified(|last| std::mem::replace(last, observed.clone()) != observed);
            return;
        }
        // Ignores pods on other nodes.
        let Some(online) = self.connectivity.of(&identity.node) else {
            return;
        };
        let (sender, receiver) = watch::channel(observed);
        self.pods.insert(identity.uid.clone(), sender);
        tokio::spawn(simulate(identity, receiver, online, self.writer.clone()));
    }
}
