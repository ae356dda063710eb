//! The handle of a process to the SDK: every request starts from it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::data::{Draft, Keys, LimitStatus, Pod, Wanted};
use crate::engine::{DrainReport, Engine};
use crate::reuse::{Kept, Owed};
use crate::store::{Pace, Store, why};

/// Gives a process access to slots and locks. Clones share one thread, one watch and one session, and are cheap.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// let everywhere = client.clone();    // one thread, one watch, one session
/// let slots = everywhere.concurrency("matlab").acquire().await?;
/// assert_eq!(slots.check(), Ok(()));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    kept: Arc<Kept>,
    defaults: Arc<Defaults>,
    owed: Arc<Mutex<Owed>>,
    _last: Arc<LastHandle>,
}

/// Settings of requests and guards that set none of their own.
#[derive(Debug)]
pub(crate) struct Defaults {
    /// The initial settings of each request.
    pub(crate) draft: Draft,
    /// How long a [`DrainGuard`] waits.
    pub(crate) drain: Duration,
}

/// Ends the engine when the last handle of a client is dropped.
#[derive(Debug)]
struct LastHandle(Arc<Kept>);

impl Drop for LastHandle {
    fn drop(&mut self) {
        self.0.release_idle_now();
    }
}

impl Client {
    /// Makes a client from an engine whose thread is running.
    pub(crate) fn new(engine: Arc<Engine>, defaults: Defaults) -> Self {
        let kept = Kept::new(engine);
        Self {
            _last: Arc::new(LastHandle(Arc::clone(&kept))),
            kept,
            defaults: Arc::new(defaults),
            owed: Arc::default(),
        }
    }

    /// Closes the client and all its clones: they acquire nothing any more, and waiting requests end. Then waits until
    /// all guards are gone and their releases are acknowledged, but no longer than `within`.
    pub async fn close(self, within: Duration) -> DrainReport {
        self.kept.drain(within).await
    }

    /// Like [`Client::close`], but first releases the slots of guards that still exist; these guards are lost. For the
    /// end of a process that will not drop its guards, such as one in a static.
    pub async fn end(self, within: Duration) -> DrainReport {
        self.engine().give_back_all();
        self.kept.drain(within).await
    }

    /// Call this in a forked child that has a copy of this client, before the child connects a client of its own. The
    /// copy locks the names of the parent's claims in its pod, and the parent's idle-claims file. Without this call,
    /// both stay locked until the child exits, even if the parent exits first. The parent keeps everything. The copy
    /// itself cannot be used in the child.
    ///
    /// ```
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// // fork(), and in the child:
    /// client.after_fork();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn after_fork(&self) {
        self.engine().claim_names.abandon();
        self.engine().record.abandon();
    }

    /// Reads how much of these limits is held, who holds it, and how many requests wait. Takes nothing. The first
    /// holders are shown with their own descriptions, if these may be read.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let slots = client.concurrency("matlab").acquire().await?;
    /// for limit in client.look(["matlab", "no-such-limit"]).await {
    ///     match limit.found {
    ///         Some(found) => println!("{}: {} of {:?} held", limit.what, found.held, found.slots),
    ///         None => println!("{}: missing {}", limit.what, limit.missing),
    ///     }
    /// }
    /// # let found = client.look("matlab").await.remove(0).found.unwrap_or_default();
    /// # assert_eq!((found.held, found.slots), (1, Some(2)));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn look(&self, keys: impl Keys) -> Vec<LimitStatus> {
        self.statuses(false, keys.keys()).await
    }

    /// Like [`Client::look`], for locks.
    pub async fn look_locks(&self, keys: impl Keys) -> Vec<LimitStatus> {
        self.statuses(true, keys.keys()).await
    }

    async fn statuses(&self, lock: bool, keys: Vec<String>) -> Vec<LimitStatus> {
        let wanted = keys.into_iter().map(|key| Wanted { lock, key });
        let wanted: Vec<Wanted> = wanted.collect();
        let look =
            |store: Arc<dyn Store>| async move { why::statuses(store.as_ref(), &wanted).await };
        self.engine().ask(look).await.unwrap_or_default()
    }

    /// The namespace of the client's claims; `embedded` if they exist only in this process.
    pub fn namespace(&self) -> &str {
        self.engine().store().namespace()
    }

    /// Explains in one line why a request for these has not been granted after this wait.
    #[doc(hidden)]
    pub async fn obstacles(&self, wanted: Vec<Wanted>, waited: Duration) -> String {
        let claim = self.engine().asks_with(&wanted);
        let look = |store: Arc<dyn Store>| async move {
            why::look(store.as_ref(), &wanted, waited, claim.as_deref()).await
        };
        self.engine().ask(look).await.unwrap_or_default().0
    }

    /// The pod that the client runs in, if the builder was given one.
    pub(crate) fn pod(&self) -> Option<&Pod> {
        self.defaults.draft.pod.as_ref()
    }

    /// What the requests of this client have taken too little, or too much.
    pub(crate) fn owed(&self) -> &Mutex<Owed> {
        &self.owed
    }

    /// The one key under which a limit is remembered, whether or not it was named with the client's namespace.
    pub(crate) fn key(&self, limit: &str, worker: Option<&str>) -> String {
        let own = limit.strip_prefix(self.namespace());
        let limit = own.and_then(|it| it.strip_prefix('/')).unwrap_or(limit);
        match worker {
            Some(worker) => format!("{limit}:{worker}"),
            None => limit.to_owned(),
        }
    }

    /// How a limit serves larger requests than it has slots, if it does.
    pub(crate) fn pace(&self, limit: &str) -> Option<Pace> {
        self.engine().store().direct()?.pace(limit)
    }

    /// The engine, which runs the client's thread.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        self.kept.engine()
    }

    /// What the client keeps for its next acquisitions.
    pub(crate) fn kept(&self) -> &Arc<Kept> {
        &self.kept
    }

    /// The settings of requests and guards that set none of their own.
    pub(crate) fn defaults(&self) -> &Defaults {
        &self.defaults
    }
}
