//! Contract test helpers that issue reads, status writes and patches as a controller would.

use sluice::controller::translate::request_patch;
use sluice::controller::transport::{Address, Failure, Kind, Object};
use sluice::ledger::{
    Amount, Attempt, GrantedLease, Guard, HolderKind, Lease, LimitKey, LimitKind, LimitObject,
    LimitState, Micros, OpenGate, RequestAction, RequestPatch, RequestView, StatusWrite, Token,
};

use super::Backend;

pub(crate) async fn limit(backend: &impl Backend, name: &str) -> LimitObject {
    let at = Address {
        kind: Kind::Limit,
        namespace: Some(backend.namespace()),
        name: name.into(),
    };
    match backend.transport().get(&at).await.unwrap() {
        Some(Object::Limit(object)) => *object,
        other => panic!("{name}: {other:?}"),
    }
}

pub(crate) async fn pod(backend: &impl Backend, name: &str) -> Option<RequestView> {
    match backend
        .transport()
        .get(&pod_at(backend, name))
        .await
        .unwrap()
    {
        Some(Object::Request(view)) => Some(*view),
        None => None,
        other => panic!("{name}: {other:?}"),
    }
}

pub(crate) fn pod_at(backend: &impl Backend, name: &str) -> Address {
    Address {
        kind: Kind::Pod,
        namespace: Some(backend.namespace()),
        name: name.into(),
    }
}

pub(crate) fn lease(name: &str, slots: u32, token: u64) -> Lease {
    Lease {
        uid: format!("uid-{name}").into(),
        kind: HolderKind::Pod,
        namespace: "ns".into(),
        name: name.into(),
        amount: Amount::Slots(slots),
        token: Token(token),
        uses: 1,
        refills: None,
        attempt: Attempt::Number(0),
        granted_at: Micros(1_767_225_600_000_000),
        linger: None,
        slot_names: None,
        extra: None,
    }
}

/// Returns a status with these leases, based on the current one.
pub(crate) fn next(object: &LimitObject, batch: &str, leases: Vec<Lease>) -> LimitState {
    let old = object.status.read().cloned().unwrap_or_default();
    let last = leases.iter().map(|it| it.token).max().unwrap_or_default();
    LimitState {
        schema: 1,
        last_token: last.max(old.last_token),
        previous_batch: old.batch.clone(),
        batch: Some(batch.into()),
        leases,
        fenced: true,
        ..(*old).clone()
    }
}

pub(crate) fn write(object: &LimitObject, status: LimitState) -> StatusWrite {
    StatusWrite {
        limit: object.key.clone(),
        uid: object.uid.clone(),
        guard: Guard::Version(object.version),
        batch: status.batch.clone().unwrap(),
        status: status.into(),
    }
}

pub(crate) async fn put(
    backend: &impl Backend,
    write: &StatusWrite,
) -> Result<LimitObject, Failure> {
    match backend.transport().replace_status(write).await? {
        Object::Limit(object) => Ok(*object),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn is_conflict<T: std::fmt::Debug>(response: Result<T, Failure>) {
    assert!(
        matches!(response, Err(Failure::Conflict(_))),
        "{response:?}"
    );
}

pub(crate) fn is_invalid<T: std::fmt::Debug>(response: Result<T, Failure>) {
    assert!(matches!(response, Err(Failure::Invalid(_))), "{response:?}");
}

pub(crate) fn open_gate_of(view: &RequestView) -> RequestPatch {
    let lease = GrantedLease {
        limit: LimitKey::new(LimitKind::Limit, view.namespace.clone(), "gpu".into()),
        limit_uid: "limit-uid".into(),
        amount: Amount::Slots(1),
        token: Token(7),
        slot_names: None,
        via: None,
    };
    let open_gate = OpenGate {
        inherited_labels: Vec::new(),
        job_size: None,
        text: view.text.clone(),
        labels: vec![],
        attempt: view.attempt.unwrap(),
        leases: vec![lease],
        finalizers: None,
        is_confirmed_by_kubelet: false,
    };
    RequestPatch {
        uid: view.uid.clone(),
        namespace: view.namespace.clone(),
        name: view.name.clone(),
        kind: view.kind(),
        action: RequestAction::OpenGate(Box::new(open_gate)),
    }
}

pub(crate) fn raise_of(view: &RequestView) -> RequestPatch {
    RequestPatch {
        action: RequestAction::RaiseAttempt {
            from: view.text.attempt.clone(),
            gate: 0,
            to: view.attempt.unwrap().next().unwrap(),
        },
        ..open_gate_of(view)
    }
}

pub(crate) async fn patch(
    backend: &impl Backend,
    patch: &RequestPatch,
) -> Result<RequestView, Failure> {
    let (part, operations) = request_patch(patch);
    let at = pod_at(backend, patch.name.as_str());
    match backend.transport().patch(&at, part, &operations).await? {
        Object::Request(view) => Ok(*view),
        other => panic!("{other:?}"),
    }
}
