//! The [`Transport`] implementation for a real API server.
//!
//! A failed request is never retried; `client::connect` only hedges one that has no response. Every
//! call has a timeout, and status codes are mapped to [`Failure`] in one place.

pub(super) mod watch_pacing;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use http::Method;
use kube::api::{ApiResource, DynamicObject};
use kube::core::TypeMeta;
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::config::WATCH_SECONDS_MIN;
use super::lists;
use super::lists::metadata;
use super::translate::{self, JobWire, LimitWire, ParseGuard, PodWire};
use super::transport::{
    Address, ByteCount, Failure, Kind, NewEvent, Object, ObjectStream, PatchOperation, PodMetadata,
    Subresource, Transport, Watched,
};
use super::wire::short_watch::WatchSeconds;
use super::wire::{
    self, collection, event_manifest, failure, is_out_of_service, lease, lease_events, limit_kind,
    namespace, path, resource, wait_for_retry, watched, within,
};
use crate::api::{names, served};
use crate::apiserver::{self, JSON, JSON_PATCH};
use crate::client::ServerClock;
use crate::election::{self, LeaseNews, LeaseObject, Record};
use crate::ledger::{
    ChildWrite, ClaimDeletion, Guard, HolderKind, JobPodList, JobPods, Name, RequestView,
    StatusWrite, Uid, Version,
};

mod jobs;
mod listing;
mod policies;

use jobs::Priorities;
use listing::Phases;

/// Timeout for a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A transport that connects to a real API server.
#[derive(Clone)]
pub struct KubeTransport {
    client: Client,
    clock: ServerClock,
    priority_max: Option<i32>,
    priorities: Priorities,
    watch_seconds: watch::Sender<u32>,
}

impl KubeTransport {
    /// Creates a transport. `client` must not retry requests automatically.
    pub fn new(client: Client, clock: ServerClock, priority_max: Option<i32>) -> Self {
        Self {
            client,
            clock,
            priority_max,
            priorities: Priorities::default(),
            watch_seconds: watch::Sender::new(WATCH_SECONDS_MIN),
        }
    }

    fn watch_seconds(&self) -> WatchSeconds {
        WatchSeconds(self.watch_seconds.subscribe())
    }

    /// Sends one request. If the server is overloaded, waits for its `Retry-After` delay before
    /// returning.
    async fn call<B: Serialize + ?Sized, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<T, Failure> {
        match self.send(method, path, body).await? {
            Ok(response) => Ok(response),
            Err(error) => {
                wait_for_retry(&error).await;
                Err(failure(error))
            }
        }
    }

    async fn send<B: Serialize + ?Sized, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<kube::Result<T>, Failure> {
        let is_patch = method == Method::PATCH;
        let content_type = if is_patch { JSON_PATCH } else { JSON };
        // The admission guards recognize the controller's writes by this parameter.
        let path = match method {
            Method::GET | Method::DELETE => path.to_owned(),
            _ => format!("{path}?fieldManager={}", names::FIELD_MANAGER),
        };
        let request = apiserver::call(&self.client, method, &path, content_type, body);
        within(REQUEST_TIMEOUT, request).await
    }

    /// Sends a request and parses the response as an object of `kind`.
    async fn object<B: Serialize + ?Sized>(
        &self,
        kind: Kind,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<Object, Failure> {
        let object = match kind {
            Kind::Limit | Kind::Lock => {
                let wire: LimitWire = self.call(method, path, body).await?;
                Object::Limit(Box::new(translate::limit_of(limit_kind(kind), wire)))
            }
            Kind::Pod => {
                let wire: PodWire = self.call(method, path, body).await?;
                Object::Request(Box::new(self.pod(wire)))
            }
            Kind::Job => {
                let wire: JobWire = self.call(method, path, body).await?;
                Object::Request(Box::new(self.job(wire).await))
            }
            Kind::Claim => {
                let object: DynamicObject = self.call(method, path, body).await?;
                Object::Request(Box::new(translate::claim(object, self.priority_max)))
            }
            Kind::Node => Object::Node {
                out_of_service: is_out_of_service(&self.call(method, path, body).await?),
            },
            Kind::Namespace => namespace(self.call(method, path, body).await?),
            Kind::Policy | Kind::Lease => {
                let _: IgnoredAny = self.call(method, path, body).await?;
                Object::Other
            }
        };
        wire::identified(object)
    }

    /// Returns `true` if the API server reports that a namespace does not exist. Its Role is then
    /// gone too, so reads of its objects are denied instead of returning 404.
    async fn is_absent(&self, namespace: Option<&Name>) -> bool {
        let Some(namespace) = namespace else {
            return false;
        };
        let path = path(&Address::of_namespace(namespace));
        let read = self.object(Kind::Namespace, Method::GET, &path, None::<&Value>);
        matches!(read.await, Err(Failure::NotFound(_)))
    }

    /// Deletes an object, with its uid and version as preconditions.
    async fn delete(&self, at: &Address, uid: &Uid, version: Version) -> Result<(), Failure> {
        let options = json!({
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": {"uid": uid.as_str(), "resourceVersion": version.0.to_string()},
        });
        let method = Method::DELETE;
        let body = Some(&options);
        let _: TypeMeta = self.call(method, &path(at), body).await?;
        Ok(())
    }

    /// Returns one page of metadata for the unlabelled objects of `kind`, and the continue token.
    async fn page(
        &self,
        kind: Kind,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        let api: Api<DynamicObject> = self.api(kind, namespace);
        metadata::page(&self.client, api.resource_url(), after, bytes).await
    }

    /// Creates the election Lease, or replaces the version `base`.
    async fn write_lease(
        &self,
        at: &Address,
        base: Option<&LeaseObject>,
        record: &Record,
    ) -> Result<LeaseObject, Failure> {
        let namespace = at.namespace.as_ref().map_or("", Name::as_str);
        let body = election::manifest(namespace, at.name.as_str(), base, record, self.priority_max);
        let (method, path) = match base {
            Some(_) => (Method::PUT, path(at)),
            None => (Method::POST, collection(at)),
        };
        let response = self.send(method, &path, Some(&body)).await?;
        lease(response.map_err(failure)?)
    }

    fn pod(&self, wire: PodWire) -> RequestView {
        translate::pod(wire, self.priority_max)
    }

    fn watch_pods(&self, api: Api<ParseGuard<PodWire>>) -> BoxStream<'static, Watched> {
        let this = self.clone();
        watched(
            lists::watch(
                api,
                Config::default().labels(&managed_selector()),
                self.watch_seconds(),
            ),
            move |pod| Ok(Object::Request(Box::new(this.pod(pod.read()?)))),
        )
    }

    fn watch_claims(&self, api: Api<DynamicObject>) -> BoxStream<'static, Watched> {
        let priority_max = self.priority_max;
        watched(
            lists::watch(api, Config::default(), self.watch_seconds()),
            move |object| {
                let claim = translate::claim(object, priority_max);
                Ok(Object::Request(Box::new(claim)))
            },
        )
    }

    fn watch_limits(
        &self,
        kind: Kind,
        api: Api<ParseGuard<LimitWire>>,
    ) -> BoxStream<'static, Watched> {
        let kind = limit_kind(kind);
        watched(
            lists::watch(api, Config::default(), self.watch_seconds()),
            move |limit| {
                let limit = translate::limit_of(kind, limit.read()?);
                Ok(Object::Limit(Box::new(limit)))
            },
        )
    }

    fn api<K>(&self, kind: Kind, namespace: Option<&Name>) -> Api<K>
    where
        K: kube::Resource<DynamicType = ApiResource, Scope = kube::core::DynamicResourceScope>,
    {
        match namespace {
            Some(namespace) => {
                Api::namespaced_with(self.client.clone(), namespace.as_str(), &resource(kind))
            }
            None => Api::all_with(self.client.clone(), &resource(kind)),
        }
    }
}

#[async_trait]
impl Transport for KubeTransport {
    async fn get(&self, at: &Address) -> Result<Option<Object>, Failure> {
        let method = Method::GET;
        let body = None::<&Value>;
        match self.object(at.kind, method, &path(at), body).await {
            Ok(object) => Ok(Some(object)),
            Err(Failure::NotFound(_)) => Ok(None),
            Err(Failure::Refused(_)) if self.is_absent(at.namespace.as_ref()).await => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn list(&self, kind: Kind, namespace: Option<&Name>) -> Result<Vec<Object>, Failure> {
        if kind == Kind::Policy {
            return within(REQUEST_TIMEOUT, policies::list_enforced(&self.client)).await?;
        }
        self.stream_list(kind, namespace).try_collect().await
    }

    fn stream_list<'a>(&'a self, kind: Kind, namespace: Option<&'a Name>) -> ObjectStream<'a> {
        self.list_objects(kind, namespace, Phases::All, ByteCount::default())
    }

    fn list_active<'a>(
        &'a self,
        kind: Kind,
        namespace: Option<&'a Name>,
        bytes: &ByteCount,
    ) -> ObjectStream<'a> {
        self.list_objects(kind, namespace, Phases::Active, bytes.clone())
    }

    fn watch(&self, kind: Kind, namespace: Option<&Name>) -> BoxStream<'static, Watched> {
        match kind {
            Kind::Pod => self.watch_pods(self.api(kind, namespace)),
            Kind::Job => self.watch_jobs(self.api(kind, namespace)),
            Kind::Claim => self.watch_claims(self.api(kind, namespace)),
            Kind::Limit | Kind::Lock => self.watch_limits(kind, self.api(kind, namespace)),
            Kind::Namespace => {
                let events = lists::watch_newest(
                    self.api(kind, None),
                    Config::default(),
                    self.watch_seconds(),
                );
                watched(events, |object| Ok(wire::namespace(object)))
            }
            // Nodes and policies are read on demand, and the Lease has a separate watch.
            Kind::Node | Kind::Policy | Kind::Lease => futures::stream::pending().boxed(),
        }
    }

    fn set_watch_seconds(&self, seconds: u32) {
        self.watch_seconds
            .send_if_modified(|current| std::mem::replace(current, seconds) != seconds);
    }

    fn policy_changes(&self) -> BoxStream<'static, ()> {
        policies::changes(&self.client)
    }

    async fn write_child(&self, write: &ChildWrite) -> Result<Option<Object>, Failure> {
        let key = write.limit();
        let at = Address::of_limit(key);
        match write {
            ChildWrite::Create {
                limit,
                family,
                spec,
            } => {
                let manifest = translate::child_manifest(limit, family, spec);
                let method = Method::POST;
                let path = collection(&at);
                let body = Some(&manifest);
                self.object(at.kind, method, &path, body).await.map(Some)
            }
            ChildWrite::Update {
                uid,
                generation,
                parent_generation,
                is_lost,
                family,
                spec,
                ..
            } => {
                let operations = translate::child_patch(
                    uid,
                    *generation,
                    *parent_generation,
                    *is_lost,
                    family,
                    spec,
                );
                self.patch(&at, Subresource::Main, &operations)
                    .await
                    .map(Some)
            }
            ChildWrite::Delete { uid, version, .. } => {
                self.delete(&at, uid, *version).await?;
                Ok(None)
            }
        }
    }

    async fn replace_status(&self, write: &StatusWrite) -> Result<Object, Failure> {
        let at = Address::of_limit(&write.limit);
        let version = match &write.guard {
            Guard::Version(version) => *version,
            Guard::Tested { generation, batch } => {
                let operations = translate::status_patch(write, *generation, batch.as_ref());
                return self.patch(&at, Subresource::Status, &operations).await;
            }
        };
        let of = resource(at.kind);
        let body = json!({
            "apiVersion": of.api_version,
            "kind": of.kind,
            "metadata": {
                "name": write.limit.name.as_str(),
                "namespace": write.limit.namespace.as_str(),
                "uid": write.uid.as_str(),
                "resourceVersion": version.0.to_string(),
            },
            "status": translate::status_json(write.limit.kind, &write.status, &write.limit.namespace),
        });
        let path = format!("{}/status", path(&at));
        self.object(at.kind, Method::PUT, &path, Some(&body)).await
    }

    async fn patch(
        &self,
        at: &Address,
        subresource: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Object, Failure> {
        let path = match subresource {
            Subresource::Main => path(at),
            Subresource::Status => format!("{}/status", path(at)),
        };
        let method = Method::PATCH;
        let body = Some(operations);
        self.object(at.kind, method, &path, body).await
    }

    async fn delete_claim(&self, deletion: &ClaimDeletion) -> Result<(), Failure> {
        let at = Address::of_request(HolderKind::Claim, &deletion.namespace, &deletion.name);
        self.delete(&at, &deletion.uid, deletion.version).await
    }

    async fn create_event(&self, event: &NewEvent) -> Result<(), Failure> {
        let namespace = event.namespace.as_str();
        let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
        let body = event_manifest(event);
        let _: IgnoredAny = self.call(Method::POST, &path, Some(&body)).await?;
        Ok(())
    }

    async fn page_pods(
        &self,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        self.page(Kind::Pod, namespace, after, bytes).await
    }

    async fn page_jobs(
        &self,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        self.page(Kind::Job, namespace, after, bytes).await
    }

    async fn list_job_pods(
        &self,
        namespace: &Name,
        job: &Uid,
        previous: &JobPodList,
    ) -> Result<JobPods, Failure> {
        match self.pods_of_job(namespace, job, previous).await {
            Err(Failure::Refused(_)) if self.is_absent(Some(namespace)).await => {
                Ok(JobPods::default())
            }
            listed => listed,
        }
    }

    async fn crds_lacking(&self) -> Result<String, Failure> {
        let method = Method::GET;
        let body = None::<&Value>;
        let document: Value = self.call(method, served::DOCUMENT, body).await?;
        Ok(served::document_lacks(&document))
    }

    // Lease requests use `send` instead of `call` and so ignore `Retry-After`: the election
    // schedules its own retries.
    async fn get_lease(&self, at: &Address) -> Result<Option<LeaseObject>, Failure> {
        let method = Method::GET;
        let body = None::<&Value>;
        let response = self.send(method, &path(at), body).await?;
        match response.map_err(failure) {
            Ok(value) => lease(value).map(Some),
            Err(Failure::NotFound(_)) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn create_lease(&self, at: &Address, record: &Record) -> Result<LeaseObject, Failure> {
        self.write_lease(at, None, record).await
    }

    async fn replace_lease(
        &self,
        at: &Address,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, Failure> {
        self.write_lease(at, Some(base), record).await
    }

    fn watch_lease(&self, at: &Address) -> BoxStream<'static, LeaseNews> {
        let api: Api<DynamicObject> = self.api(Kind::Lease, at.namespace.as_ref());
        // The controller's role only grants access to this one Lease.
        let config = Config::default().fields(&format!("metadata.name={}", at.name));
        lease_events(lists::watch_newest(api, config, WatchSeconds::shortest()))
    }

    fn server_micros(&self) -> u64 {
        self.clock.agreed_micros()
    }
}

/// Returns the label selector for watched pods and Jobs.
fn managed_selector() -> String {
    format!("{}={}", names::MANAGED, names::MANAGED_VALUE)
}

/// A transport shared between tasks.
pub(super) type SharedTransport = Arc<dyn Transport>;
