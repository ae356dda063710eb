//! Searches for pods and Jobs that request slots but lack the managed label.
//!
//! Each request is retried, so that one failure does not discard the preceding pages.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::backoff::Backoff;
use crate::controller::kube_transport::SharedTransport;
use crate::controller::transport::{Address, ByteCount, Failure, Object, PodMetadata};
use crate::ledger::{End, HolderKind, Name, RequestView};

/// How long a failing request is retried.
const RETRY_FOR: Duration = Duration::from_secs(90);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

/// The pods or the Jobs of one namespace, or of the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Target {
    pub(super) kind: HolderKind,
    pub(super) scope: Option<Name>,
}

impl Target {
    /// Returns the targets that cover `scopes`.
    pub(super) fn all(scopes: &[Option<Name>]) -> Vec<Self> {
        let mut targets = Vec::new();
        for scope in scopes {
            for kind in [HolderKind::Pod, HolderKind::Job] {
                let scope = scope.clone();
                targets.push(Self { kind, scope });
            }
        }
        targets
    }

    /// Returns `true` if the controller does not have permission to read Jobs, which is optional.
    pub(super) fn is_forbidden_by(&self, failure: &Failure) -> bool {
        self.kind == HolderKind::Job && matches!(failure, Failure::Refused(_))
    }

    /// Reads a listed object. Returns `None` unless it may need slots.
    ///
    /// A Job's metadata does not reveal whether it requests slots as a whole. Only running Jobs
    /// qualify: an unlabelled Job that is suspended was suspended by its user.
    pub(super) async fn read(
        &self,
        transport: &SharedTransport,
        object: &PodMetadata,
    ) -> Result<Option<Box<RequestView>>, Failure> {
        let at = Address::of_request(self.kind, &object.namespace, &object.name);
        let Some(Object::Request(view)) = self.with_retries(|| transport.get(&at)).await? else {
            return Ok(None);
        };

        let needs_slots = if self.kind == HolderKind::Job {
            let has_request = matches!(&view.parsed, Ok(wants) if !wants.mentions.is_empty());
            has_request && view.is_gate_open() && view.end() == End::Live
        } else {
            view.end() != End::Confirmed
        };
        Ok((needs_slots && view.uid == object.uid).then_some(view))
    }

    async fn with_retries<T, F>(&self, request: impl Fn() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let deadline = Instant::now() + RETRY_FOR;
        let mut backoff = RETRY_BACKOFF;
        loop {
            match request().await {
                Err(failure) if Instant::now() < deadline && !self.is_forbidden_by(&failure) => {
                    debug!(%failure, "request for unlabelled objects failed; retrying");
                    sleep(backoff.pause(0.5)).await;
                }
                result => return result,
            }
        }
    }
}

/// A paginated search of one target.
pub(super) struct Search<'a> {
    transport: &'a SharedTransport,
    target: &'a Target,
    bytes: ByteCount,
    token: Option<String>,
    is_complete: bool,
}

impl<'a> Search<'a> {
    /// Creates a search that adds the size of its responses to `bytes`.
    pub(super) fn new(
        transport: &'a SharedTransport,
        target: &'a Target,
        bytes: ByteCount,
    ) -> Self {
        Self {
            transport,
            target,
            bytes,
            token: None,
            is_complete: false,
        }
    }

    /// Returns the annotated, unlabelled objects of the next page, or `None` after the last.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<PodMetadata>>, Failure> {
        if self.is_complete {
            return Ok(None);
        }

        let scope = self.target.scope.as_ref();
        let request = || match self.target.kind {
            HolderKind::Job => self
                .transport
                .page_jobs(scope, self.token.clone(), &self.bytes),
            HolderKind::Pod | HolderKind::Claim => {
                self.transport
                    .page_pods(scope, self.token.clone(), &self.bytes)
            }
        };
        let (mut objects, token) = self.target.with_retries(request).await?;
        self.is_complete = token.is_none();
        self.token = token;

        objects.retain(|object| object.asks && !object.managed && !object.mirror);
        Ok(Some(objects))
    }
}
