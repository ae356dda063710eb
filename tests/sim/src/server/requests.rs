//! The modelled server's handlers for controller requests.

use std::sync::Arc;

use sluice::api::claim::SlotClaimSpec;
use sluice::controller::transport::{
    Address, Failure, Kind, NewEvent, Object, PatchOperation, PodMetadata, Subresource,
};
use sluice::election::{LeaseObject, Record};
use sluice::ledger::testing::describe::names;
use sluice::ledger::{
    ChildOutcome, ChildWrite, ClaimDeletion, Guard, LimitKey, LimitKind, Name, StatusWrite, Uid,
    WriteOutcome,
};

use super::{Change, Rejection, SeenClaim, Server, Writer};

/// The JSON pointer to a pod's attempt.
pub const ATTEMPT: &str = "/metadata/annotations/sluice.dev~1attempt";

/// A request.
#[derive(Clone, Debug)]
pub enum Call {
    /// Reads one object.
    Get(Address),
    /// Lists all objects of a kind. Of pods, only those with our label.
    List(Kind, Option<Name>),
    /// Writes a derived limit.
    Child(Box<ChildWrite>),
    /// Writes a status.
    Status(Box<StatusWrite>),
    /// Creates a claim.
    CreateClaim(Name, Name, Box<SlotClaimSpec>),
    /// Deletes a claim on preconditions.
    DeleteClaim(ClaimDeletion),
    /// Patches a pod or a claim.
    Patch(Address, Subresource, Vec<PatchOperation>),
    /// Creates an event.
    Event(NewEvent),
    /// One page of the metadata of all pods.
    Page(Option<Name>),
    /// Reads the Lease.
    GetLease,
    /// Replaces this version of the Lease, or creates it.
    PutLease(Option<u128>, Record),
}

/// A successful response.
#[derive(Clone, Debug)]
pub enum Reply {
    /// To [`Call::Get`].
    Found(Option<Object>),
    /// To [`Call::List`].
    Listed(Vec<Object>),
    /// To [`Call::Child`].
    Child(Option<Object>),
    /// To [`Call::Status`] and [`Call::Patch`].
    Written(Object),
    /// To [`Call::CreateClaim`], and to a holder's [`Call::Patch`]. Includes the object as controllers read it.
    Claim(Arc<SeenClaim>),
    /// To [`Call::Event`] and [`Call::DeleteClaim`].
    Done,
    /// To [`Call::Page`].
    Page(Vec<PodMetadata>),
    /// To [`Call::GetLease`] and [`Call::PutLease`].
    Lease(Option<LeaseObject>),
}

impl Call {
    /// Whether the request may change something.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Child(_) | Self::Status(_) | Self::Patch(..) => true,
            Self::CreateClaim(..) | Self::DeleteClaim(_) => true,
            Self::Get(_) | Self::List(..) | Self::Event(_) | Self::Page(_) => false,
            Self::GetLease | Self::PutLease(..) => false,
        }
    }

    /// Returns the value that a patch sets at this path.
    pub fn sets(&self, at: &str) -> Option<&serde_json::Value> {
        let Self::Patch(_, _, operations) = self else {
            return None;
        };
        operations.iter().find_map(|operation| match operation {
            PatchOperation::Add { path, value } if path == at => Some(value),
            _ => None,
        })
    }

    /// Whether the request removes the gate of a pod.
    pub fn opens_gate(&self) -> bool {
        let Self::Patch(_, _, operations) = self else {
            return false;
        };
        let removes = |it: &PatchOperation| matches!(it, PatchOperation::Remove { path } if path == "/spec/schedulingGates");
        operations.iter().any(removes)
    }

    /// Whether the request raises the attempt of a pod.
    pub fn is_abort(&self) -> bool {
        self.sets(ATTEMPT).is_some()
    }

    /// Returns a short description of the request.
    pub fn describe(&self) -> String {
        match self {
            Self::Get(at) => format!("get {:?} {}", at.kind, at.name),
            Self::List(kind, _) => format!("list {kind:?}"),
            Self::Child(write) => format!("write derived {}", write.limit()),
            Self::Status(write) => format!("write status of {} batch {}", write.limit, write.batch),
            Self::Patch(at, ..) if self.opens_gate() => format!("open the gate of {}", at.name),
            Self::Patch(at, ..) => format!("patch {:?} {}", at.kind, at.name),
            Self::CreateClaim(_, name, _) => format!("create claim {name}"),
            Self::DeleteClaim(deletion) => format!("delete claim {}", deletion.name),
            Self::Event(event) => format!("event {}", event.reason),
            Self::Page(_) => "page of pods".to_owned(),
            Self::GetLease => "get Lease".to_owned(),
            Self::PutLease(_, record) => {
                format!("write Lease: {} epoch {}", record.holder, record.epoch)
            }
        }
    }
}

/// The kind of limit that objects of this kind are, if they are limits or locks.
pub(crate) fn limit_kind(kind: Kind) -> Option<LimitKind> {
    match kind {
        Kind::Limit => Some(LimitKind::Limit),
        Kind::Lock => Some(LimitKind::Lock),
        _ => None,
    }
}

impl Server {
    /// Stores an event. The controller takes a conflict for success, so two events with one name
    /// would lose the second. Only rival leaders of one term, which have no election, cannot avoid that.
    fn create_event(&mut self, from: usize, event: &NewEvent) -> Result<(), Failure> {
        let name = event.name();
        let key = (event.namespace.clone(), name.clone());
        let Some((writer, stored)) = self.events.get(&key) else {
            self.events.insert(key, (from, event.clone()));
            return Ok(());
        };
        let is_from_rival = *writer != from && stored.time == event.time;
        if stored != event && !is_from_rival {
            crate::bug("two different events have one name");
        }
        Err(Failure::Conflict(format!("event {name} already exists")))
    }

    /// Handles a controller's request.
    pub fn serve(&mut self, from: usize, call: &Call) -> Result<Reply, Failure> {
        match call {
            Call::Get(at) => Ok(Reply::Found(self.get(at))),
            Call::List(kind, scope) => Ok(Reply::Listed(self.list(*kind, scope.as_ref()))),
            Call::Child(write) => self.write_child(from, write).map(Reply::Child),
            Call::Status(write) => self.write_status(from, write).map(Reply::Written),
            Call::Patch(at, part, operations) => {
                self.patch(from, at, *part, operations).map(Reply::Written)
            }
            Call::CreateClaim(..) => crate::bug("a controller creates no claims"),
            Call::DeleteClaim(deletion) => {
                let by = Writer::Controller(from);
                self.delete_claim(by, deletion).map(|()| Reply::Done)
            }
            Call::Event(event) => self.create_event(from, event).map(|()| Reply::Done),
            Call::Page(scope) => Ok(Reply::Page(self.page(scope.as_ref()))),
            Call::GetLease => Ok(Reply::Lease(self.lease().cloned())),
            Call::PutLease(base, record) => {
                let by = Writer::Controller(from);
                self.put_lease(by, *base, record)
                    .map(|lease| Reply::Lease(Some(lease)))
            }
        }
    }

    /// Handles a claim holder's request.
    pub fn serve_holder(&mut self, holder: usize, call: &Call) -> Result<Reply, Failure> {
        let by = Writer::Holder(holder);
        match call {
            Call::CreateClaim(namespace, name, spec) => self
                .create_claim(by, namespace, name, spec)
                .map(Reply::Claim),
            Call::Patch(at, part, operations) => self
                .patch_claim(by, at, *part, operations)
                .map(Reply::Claim),
            Call::Get(at) => {
                let namespace = at.namespace.clone().unwrap_or_else(|| "".into());
                let found = self.claim_at(&namespace, &at.name).cloned();
                let found = found.ok_or_else(|| Failure::NotFound(at.name.to_string()))?;
                Ok(Reply::Claim(found))
            }
            other => crate::bug(&format!(
                "unexpected request from a claim holder: {other:?}"
            )),
        }
    }

    fn get(&self, at: &Address) -> Option<Object> {
        match at.kind {
            Kind::Limit | Kind::Lock => {
                let kind = limit_kind(at.kind)?;
                let namespace = at.namespace.clone()?;
                let limit = self.limit(&LimitKey::new(kind, namespace, at.name.clone()))?;
                Some(Object::Limit(Box::new(limit.clone())))
            }
            Kind::Pod => Some(self.pod(self.uid_of(at)?)?.object()),
            Kind::Namespace => {
                let labels = self.namespaces().get(&at.name)?;
                Some(Object::Namespace(at.name.clone(), labels.clone()))
            }
            Kind::Node => {
                let out_of_service = self.node(&at.name)?;
                Some(Object::Node { out_of_service })
            }
            Kind::Claim => Some(self.claim_at(at.namespace.as_ref()?, &at.name)?.object()),
            Kind::Policy | Kind::Lease | Kind::Job => None,
        }
    }

    fn uid_of(&self, at: &Address) -> Option<&Uid> {
        let namespace = at.namespace.clone()?;
        self.state.by_name.get(&(namespace, at.name.clone()))
    }

    /// Returns the result of a list, which is also the initial state of a watch.
    pub fn list(&self, kind: Kind, scope: Option<&Name>) -> Vec<Object> {
        let within = |namespace: &Name| scope.is_none_or(|scope| scope == namespace);
        match kind {
            Kind::Limit | Kind::Lock => self
                .limits()
                .filter(|limit| Some(limit.key.kind) == limit_kind(kind))
                .filter(|limit| within(&limit.key.namespace))
                .map(|limit| Object::Limit(Box::new(limit.clone())))
                .collect(),
            Kind::Pod => self
                .pods()
                .filter(|seen| seen.pod.is_managed() && within(&seen.pod.namespace))
                .map(|seen| seen.object())
                .collect(),
            Kind::Namespace => self
                .namespaces()
                .iter()
                .map(|(name, labels)| Object::Namespace(name.clone(), labels.clone()))
                .collect(),
            Kind::Claim => self
                .claims()
                .filter(|seen| within(&seen.claim.namespace))
                .map(|seen| seen.object())
                .collect(),
            Kind::Policy if self.setup.guards => vec![Object::Policy("sluice-guard".into())],
            Kind::Policy | Kind::Node | Kind::Lease | Kind::Job => Vec::new(),
        }
    }

    fn page(&self, scope: Option<&Name>) -> Vec<PodMetadata> {
        self.pods()
            .map(|seen| &seen.pod)
            .filter(|pod| scope.is_none_or(|scope| *scope == pod.namespace))
            .map(|pod| PodMetadata {
                namespace: pod.namespace.clone(),
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                asks: pod.has_request(),
                managed: pod.is_managed(),
                labelled: !pod.labels.is_empty(),
                mirror: false,
            })
            .collect()
    }

    fn put_lease(
        &mut self,
        by: Writer,
        base: Option<u128>,
        record: &Record,
    ) -> Result<LeaseObject, Failure> {
        match (self.lease().map(|lease| lease.version), base) {
            (Some(_), None) => {
                return Err(Failure::Conflict("the Lease already exists".to_owned()));
            }
            (None, Some(_)) => return Err(Failure::NotFound("the Lease".to_owned())),
            (Some(version), Some(base)) if version != base => {
                return Err(Failure::Conflict("the Lease has changed".to_owned()));
            }
            _ => {}
        }

        let lease = LeaseObject {
            version: self.next_version(),
            record: record.clone(),
            rest: serde_json::Value::Null,
        };
        self.state.lease = Some(lease.clone());
        self.record(by, Change::Lease(Some(lease.clone())));
        Ok(lease)
    }

    fn write_status(&mut self, from: usize, write: &StatusWrite) -> Result<Object, Failure> {
        let by = Writer::Controller(from);
        let written = self.on_limits(by, |it| it.write_status(write));
        Err(match (written, &write.guard) {
            (Ok(WriteOutcome::Applied(object)), _) => return Ok(Object::Limit(object)),
            (Ok(WriteOutcome::NotFound), _) => Failure::NotFound(write.limit.to_string()),
            (Ok(_), Guard::Version(_)) => Failure::Conflict(format!("{} has changed", write.limit)),
            (Ok(_), Guard::Tested { .. }) => {
                Failure::Invalid("a test of the patch failed".to_owned())
            }
            (Err(rule), _) => {
                let [leases, adopted] =
                    [&write.status.leases, &write.status.adopted].map(|it| names(it));
                self.rejections.push(Rejection {
                    is_bug: rule.is_about_bugs(),
                    what: format!(
                        "rule {rule:?} rejected a write by {by:?} on {}: leases [{leases}] adopted [{adopted}]",
                        write.limit
                    ),
                    name: write.limit.name.clone(),
                });
                Failure::Invalid(format!("rule {rule:?}"))
            }
        })
    }

    fn patch(
        &mut self,
        from: usize,
        at: &Address,
        part: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Object, Failure> {
        if at.kind == Kind::Claim {
            let by = Writer::Controller(from);
            let seen = self.patch_claim(by, at, part, operations)?;
            return Ok(seen.object());
        }

        let found = self.uid_of(at).and_then(|uid| self.pod(uid)).cloned();
        let (Some(seen), Kind::Pod) = (found, at.kind) else {
            return Err(Failure::NotFound(at.name.to_string()));
        };

        let next = seen.pod.patched(part, operations);
        let next = next.map_err(Failure::Invalid)?;
        if next == seen.pod {
            return Ok(seen.object());
        }

        let adds_finalizer = next.finalizers.len() > seen.pod.finalizers.len();
        if seen.pod.deleting && adds_finalizer {
            return Err(Failure::Invalid(
                "no new finalizers while it is being deleted".to_owned(),
            ));
        }
        Ok(self.put_pod(Writer::Controller(from), next).object())
    }

    fn write_child(&mut self, from: usize, write: &ChildWrite) -> Result<Option<Object>, Failure> {
        let key = write.limit();
        if self.limit(key).is_none() && !matches!(write, ChildWrite::Create { .. }) {
            return Err(Failure::NotFound(key.to_string()));
        }
        let by = Writer::Controller(from);
        if let Some(rule) = self.validate_child(by, write) {
            return Err(Failure::Invalid(format!("rule {rule:?}")));
        }
        match self.on_limits(by, |it| it.write_child(write)) {
            ChildOutcome::Written(object) => Ok(Some(Object::Limit(object))),
            ChildOutcome::Deleted => Ok(None),
            outcome => Err(Failure::Conflict(format!("{key}: {outcome:?}"))),
        }
    }

    /// Whether our gate holds this pod.
    pub fn is_gated(&self, uid: &Uid) -> bool {
        self.pod(uid).is_some_and(|seen| seen.pod.is_gated())
    }
}
