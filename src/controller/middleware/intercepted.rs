//! Transport middleware that passes writes through an [`Interceptor`].
//!
//! Reads, watches and Lease requests are not intercepted. The interceptors are in `leader_only` and
//! `faults`.

use std::future::Future;

use async_trait::async_trait;
use futures::stream::BoxStream;

use crate::controller::kube_transport::SharedTransport;
use crate::controller::transport::{
    Address, ByteCount, Failure, Kind, NewEvent, Object, ObjectStream, PatchOperation, PodMetadata,
    Subresource, Transport, Watched,
};
use crate::election::{LeaseNews, LeaseObject, Record};
use crate::ledger::{ChildWrite, ClaimDeletion, JobPodList, JobPods, Name, StatusWrite, Uid};

/// The kind of an intercepted write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::controller) enum WriteKind {
    /// A worker limit.
    Child,
    /// A status.
    Status,
    /// Any patch, or a claim deletion.
    Patch,
    /// An event.
    Event,
}

/// A hook that can delay or suppress a write, or replace its response.
pub(in crate::controller) trait Interceptor: Send + Sync + 'static {
    /// Runs `request` or skips it, and returns the server's response or a substitute.
    fn intercept<T: Send>(
        &self,
        kind: WriteKind,
        request: impl Future<Output = Result<T, Failure>> + Send,
    ) -> impl Future<Output = Result<T, Failure>> + Send;

    /// Adjusts a reading of the server's clock, in microseconds.
    fn clock(&self, micros: u64) -> u64 {
        micros
    }
}

/// A transport whose writes are intercepted.
pub(in crate::controller) struct Intercepted<I> {
    pub(in crate::controller) transport: SharedTransport,
    pub(in crate::controller) interceptor: I,
}

#[async_trait]
impl<I: Interceptor> Transport for Intercepted<I> {
    async fn get(&self, at: &Address) -> Result<Option<Object>, Failure> {
        self.transport.get(at).await
    }

    async fn list(&self, kind: Kind, namespace: Option<&Name>) -> Result<Vec<Object>, Failure> {
        self.transport.list(kind, namespace).await
    }

    fn stream_list<'a>(&'a self, kind: Kind, namespace: Option<&'a Name>) -> ObjectStream<'a> {
        self.transport.stream_list(kind, namespace)
    }

    fn list_active<'a>(
        &'a self,
        kind: Kind,
        namespace: Option<&'a Name>,
        bytes: &ByteCount,
    ) -> ObjectStream<'a> {
        self.transport.list_active(kind, namespace, bytes)
    }

    async fn crds_lacking(&self) -> Result<String, Failure> {
        self.transport.crds_lacking().await
    }

    fn watch(&self, kind: Kind, namespace: Option<&Name>) -> BoxStream<'static, Watched> {
        self.transport.watch(kind, namespace)
    }

    fn set_watch_seconds(&self, seconds: u32) {
        self.transport.set_watch_seconds(seconds);
    }

    fn policy_changes(&self) -> BoxStream<'static, ()> {
        self.transport.policy_changes()
    }

    async fn write_child(&self, write: &ChildWrite) -> Result<Option<Object>, Failure> {
        let request = self.transport.write_child(write);
        self.interceptor.intercept(WriteKind::Child, request).await
    }

    async fn replace_status(&self, write: &StatusWrite) -> Result<Object, Failure> {
        let request = self.transport.replace_status(write);
        self.interceptor.intercept(WriteKind::Status, request).await
    }

    async fn patch(
        &self,
        at: &Address,
        subresource: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Object, Failure> {
        let request = self.transport.patch(at, subresource, operations);
        self.interceptor.intercept(WriteKind::Patch, request).await
    }

    async fn delete_claim(&self, deletion: &ClaimDeletion) -> Result<(), Failure> {
        let request = self.transport.delete_claim(deletion);
        self.interceptor.intercept(WriteKind::Patch, request).await
    }

    async fn create_event(&self, event: &NewEvent) -> Result<(), Failure> {
        let request = self.transport.create_event(event);
        self.interceptor.intercept(WriteKind::Event, request).await
    }

    async fn page_pods(
        &self,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        self.transport.page_pods(namespace, after, bytes).await
    }

    async fn page_jobs(
        &self,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        self.transport.page_jobs(namespace, after, bytes).await
    }

    async fn list_job_pods(
        &self,
        namespace: &Name,
        job: &Uid,
        previous: &JobPodList,
    ) -> Result<JobPods, Failure> {
        self.transport.list_job_pods(namespace, job, previous).await
    }

    async fn get_lease(&self, at: &Address) -> Result<Option<LeaseObject>, Failure> {
        self.transport.get_lease(at).await
    }

    async fn create_lease(&self, at: &Address, record: &Record) -> Result<LeaseObject, Failure> {
        self.transport.create_lease(at, record).await
    }

    async fn replace_lease(
        &self,
        at: &Address,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, Failure> {
        self.transport.replace_lease(at, base, record).await
    }

    fn watch_lease(&self, at: &Address) -> BoxStream<'static, LeaseNews> {
        self.transport.watch_lease(at)
    }

    fn server_micros(&self) -> u64 {
        self.interceptor.clock(self.transport.server_micros())
    }
}
