//! The simulated transport: each call posts a message to a mailbox and waits for the response.
//!
//! The transport has no logic and no clock. The simulation drains the mailbox and delivers the
//! messages.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use sluice::controller::transport::{
    Address, ByteCount, Failure, Kind, NewEvent, Object, PatchOperation, PodMetadata, Subresource,
    Transport, Watched,
};
use sluice::election::{LeaseNews, LeaseObject, Record};
use sluice::ledger::{ChildWrite, ClaimDeletion, Name, StatusWrite};
use tokio::sync::{mpsc, oneshot};

use crate::server::{Call, Reply};

/// The result of a call.
pub type Response = Result<Reply, Failure>;

/// An outgoing call.
pub struct Outgoing {
    /// The request.
    pub call: Call,
    /// The channel for the response.
    pub reply_to: oneshot::Sender<Response>,
}

/// The channel for a watch's events.
pub enum Feed {
    /// For a watch of objects.
    Objects(mpsc::UnboundedSender<Watched>),
    /// For a watch of the Lease.
    Lease(mpsc::UnboundedSender<LeaseNews>),
}

/// A watch that was opened.
pub struct OpenedWatch {
    /// The watched kind.
    pub kind: Kind,
    /// The namespace, or `None` for all.
    pub scope: Option<Name>,
    /// The channel for its events.
    pub feed: Feed,
}

/// Messages that a process has sent and the simulation has not collected yet.
#[derive(Default)]
pub struct Mailbox {
    /// Calls, in order.
    pub calls: Vec<Outgoing>,
    /// Watches, in order.
    pub watches: Vec<OpenedWatch>,
    /// This process's estimate of the server's clock.
    pub server_micros: u64,
}

/// A connection to the modelled server.
pub trait Connection: Send + Sync + 'static {
    /// Sends a call and returns its response.
    fn send(&self, call: Call) -> impl Future<Output = Response> + Send;

    /// Opens a watch.
    fn watch(&self, kind: Kind, scope: Option<Name>) -> BoxStream<'static, Watched>;

    /// Opens a watch of the Lease.
    fn watch_lease(&self) -> BoxStream<'static, LeaseNews>;

    /// Returns this client's estimate of the server's clock.
    fn server_micros(&self) -> u64;
}

/// A controller's transport over a [`Connection`]. Each method sends a call and unpacks the reply, whose variant must match
/// the call.
#[derive(Clone, Default)]
pub struct ModelTransport<W>(pub W);

/// The connection of one simulated process. Its calls are queued in a mailbox.
#[derive(Clone, Default)]
pub struct MailboxConnection {
    mailbox: Arc<Mutex<Mailbox>>,
}

impl MailboxConnection {
    /// Locks and returns the mailbox.
    pub fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.mailbox.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection for MailboxConnection {
    async fn send(&self, call: Call) -> Response {
        let (reply_to, response) = oneshot::channel();
        self.mailbox().calls.push(Outgoing { call, reply_to });
        response
            .await
            .unwrap_or_else(|_| Err(Failure::Unknown("the connection is gone".to_owned())))
    }

    fn watch(&self, kind: Kind, scope: Option<Name>) -> BoxStream<'static, Watched> {
        let (events, received) = mpsc::unbounded_channel();
        let feed = Feed::Objects(events);
        self.mailbox()
            .watches
            .push(OpenedWatch { kind, scope, feed });
        stream(received)
    }

    fn watch_lease(&self) -> BoxStream<'static, LeaseNews> {
        let (events, received) = mpsc::unbounded_channel();
        self.mailbox().watches.push(OpenedWatch {
            kind: Kind::Lease,
            scope: None,
            feed: Feed::Lease(events),
        });
        stream(received)
    }

    fn server_micros(&self) -> u64 {
        self.mailbox().server_micros
    }
}

fn stream<T: Send + 'static>(received: mpsc::UnboundedReceiver<T>) -> BoxStream<'static, T> {
    futures::stream::unfold(received, |mut received| async {
        let event = received.recv().await?;
        Some((event, received))
    })
    .boxed()
}

/// Panics because a reply does not match its call.
fn mismatched<T>(reply: Reply) -> T {
    crate::bug(&format!("reply does not match its call: {reply:?}"))
}

#[async_trait]
impl<W: Connection> Transport for ModelTransport<W> {
    async fn get(&self, at: &Address) -> Result<Option<Object>, Failure> {
        match self.0.send(Call::Get(at.clone())).await? {
            Reply::Found(found) => Ok(found),
            other => mismatched(other),
        }
    }

    async fn list(&self, kind: Kind, namespace: Option<&Name>) -> Result<Vec<Object>, Failure> {
        match self.0.send(Call::List(kind, namespace.cloned())).await? {
            Reply::Listed(objects) => Ok(objects),
            other => mismatched(other),
        }
    }

    fn watch(&self, kind: Kind, namespace: Option<&Name>) -> BoxStream<'static, Watched> {
        self.0.watch(kind, namespace.cloned())
    }

    async fn write_child(&self, write: &ChildWrite) -> Result<Option<Object>, Failure> {
        match self.0.send(Call::Child(Box::new(write.clone()))).await? {
            Reply::Child(object) => Ok(object),
            other => mismatched(other),
        }
    }

    async fn replace_status(&self, write: &StatusWrite) -> Result<Object, Failure> {
        match self.0.send(Call::Status(Box::new(write.clone()))).await? {
            Reply::Written(object) => Ok(object),
            other => mismatched(other),
        }
    }

    async fn patch(
        &self,
        at: &Address,
        part: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Object, Failure> {
        let call = Call::Patch(at.clone(), part, operations.to_vec());
        match self.0.send(call).await? {
            Reply::Written(object) => Ok(object),
            other => mismatched(other),
        }
    }

    async fn delete_claim(&self, deletion: &ClaimDeletion) -> Result<(), Failure> {
        match self.0.send(Call::DeleteClaim(deletion.clone())).await? {
            Reply::Done => Ok(()),
            other => mismatched(other),
        }
    }

    async fn create_event(&self, event: &NewEvent) -> Result<(), Failure> {
        match self.0.send(Call::Event(event.clone())).await? {
            Reply::Done => Ok(()),
            other => mismatched(other),
        }
    }

    async fn page_pods(
        &self,
        namespace: Option<&Name>,
        _after: Option<String>,
        _bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        match self.0.send(Call::Page(namespace.cloned())).await? {
            Reply::Page(pods) => Ok((pods, None)),
            other => mismatched(other),
        }
    }

    async fn get_lease(&self, _at: &Address) -> Result<Option<LeaseObject>, Failure> {
        match self.0.send(Call::GetLease).await? {
            Reply::Lease(lease) => Ok(lease),
            other => mismatched(other),
        }
    }

    async fn create_lease(&self, _at: &Address, record: &Record) -> Result<LeaseObject, Failure> {
        match self.0.send(Call::PutLease(None, record.clone())).await? {
            Reply::Lease(Some(lease)) => Ok(lease),
            other => mismatched(other),
        }
    }

    async fn replace_lease(
        &self,
        _at: &Address,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, Failure> {
        let call = Call::PutLease(Some(base.version), record.clone());
        match self.0.send(call).await? {
            Reply::Lease(Some(lease)) => Ok(lease),
            other => mismatched(other),
        }
    }

    fn watch_lease(&self, _at: &Address) -> BoxStream<'static, LeaseNews> {
        self.0.watch_lease()
    }

    fn server_micros(&self) -> u64 {
        self.0.server_micros()
    }
}
