//! Contract tests for the modelled server.
//!
//! The same tests run against the model and a real control plane, so that simulation results carry
//! over to the real server. Each test uses a [`Backend`], which provides a controller's transport
//! and user operations. Extend them for a new write of the controller, or a CRD rule that the simulation models.
#![cfg(test)]

use futures::StreamExt as _;
use sluice::controller::transport::{Address, Failure, Kind, Object, Watched};
use sluice::ledger::{
    Attempt, ChildWrite, Epoch, FamilyRef, Guard, LimitKey, LimitObject, Name, RequestAction,
    RequestPatch, StatusWrite, Token,
};

mod backends;
mod claims;
mod slot_names;
mod startup;
use backends::helpers::{
    is_conflict, is_invalid, lease, limit, next, open_gate_of, patch, pod, put, raise_of, write,
};
use backends::{Backend, Modelled, Real};
use claims::{
    claim_grant_revoke_and_delete_are_conditional, claim_renewals_increase_and_release_is_final,
    hold_expiry_changes_only_with_a_renewal,
};
use slot_names::{
    named_spec_is_validated, named_status_needs_format_3_and_distinct_names,
    worker_limit_stores_and_validates_names,
};
use startup::startup_spec_is_validated;

macro_rules! contract {
    ($($name:ident;)*) => {
        mod modelled {
            $(
                #[tokio::test]
                async fn $name() {
                    super::$name(&super::Modelled::new()).await;
                }
            )*
        }

        mod real {
            $(
                #[tokio::test]
                async fn $name() {
                    super::$name(&super::Real::new(stringify!($name)).await).await;
                }
            )*
        }
    };
}

contract! {
    status_write_requires_current_version;
    tested_status_write_requires_generation_and_batch;
    rules_reject_invalid_statuses;
    epoch_rules_reject_a_deposed_leader;
    only_spec_writes_change_the_generation;
    gate_patch_tests_all_preconditions;
    abort_tests_attempt_and_gate;
    patch_of_deleted_pod_returns_not_found;
    watch_is_ordered_and_reports_unlabelling_as_deletion;
    derived_limit_create_and_delete_are_conditional;
    finalizers_delay_deletion;
    lease_is_replaced_by_compare_and_swap;
    claim_renewals_increase_and_release_is_final;
    claim_grant_revoke_and_delete_are_conditional;
    hold_expiry_changes_only_with_a_renewal;
    startup_spec_is_validated;
    named_spec_is_validated;
    named_status_needs_format_3_and_distinct_names;
    worker_limit_stores_and_validates_names;
}

async fn status_write_requires_current_version(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let seen = limit(backend, "gpu").await;
    let first = write(&seen, next(&seen, "a-1", vec![lease("x", 1, 5)]));
    let written = put(backend, &first).await.unwrap();
    assert!(written.version > seen.version);
    assert_eq!(
        written.generation, seen.generation,
        "a status write changed the generation"
    );
    assert_eq!(written.status.read().unwrap().leases, [lease("x", 1, 5)]);
    // Repeating the write fails, because the version has changed.
    is_conflict(put(backend, &first).await);
    let absent = StatusWrite {
        limit: LimitKey::new(seen.key.kind, seen.key.namespace.clone(), "nobody".into()),
        ..first
    };
    assert!(matches!(
        put(backend, &absent).await,
        Err(Failure::NotFound(_))
    ));
}

async fn tested_status_write_requires_generation_and_batch(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let seen = limit(backend, "gpu").await;
    let first = put(backend, &write(&seen, next(&seen, "a-1", vec![])))
        .await
        .unwrap();
    // A user changes the labels: the version changes, but not the generation or the batch.
    backend.touch_limit("gpu").await;
    let guard = Guard::Tested {
        generation: first.generation,
        batch: Some("a-1".into()),
    };
    let status = next(&first, "a-2", vec![lease("x", 1, 5)]);
    let tested = StatusWrite {
        guard,
        ..write(&first, status)
    };
    is_conflict(put(backend, &write(&first, (*tested.status).clone())).await);
    let second = put(backend, &tested).await.unwrap();
    assert_eq!(second.status.read().unwrap().batch, Some("a-2".into()));
    // Now the batch has changed.
    is_invalid(put(backend, &tested).await);
    // Now the generation has changed.
    backend.resize_limit("gpu", 3).await;
    let guard = Guard::Tested {
        generation: first.generation,
        batch: Some("a-2".into()),
    };
    let late = StatusWrite {
        guard,
        ..write(&second, next(&second, "a-3", vec![]))
    };
    is_invalid(put(backend, &late).await);
}

async fn rules_reject_invalid_statuses(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let fresh = limit(backend, "gpu").await;
    is_invalid(
        put(
            backend,
            &write(&fresh, next(&fresh, "a-1", vec![lease("x", 3, 5)])),
        )
        .await,
    );
    let held = next(&fresh, "a-1", vec![lease("x", 1, 5), lease("y", 1, 6)]);
    let held = put(backend, &write(&fresh, held)).await.unwrap();
    // Together with the adopted holder, the new lease exceeds the capacity.
    let mut more = next(&held, "a-2", vec![lease("x", 1, 5), lease("z", 1, 7)]);
    more.adopted = vec![lease("w", 1, 0)];
    is_invalid(put(backend, &write(&held, more)).await);
    // An adoption is not a grant, so it is allowed above the capacity.
    let mut adopts = next(&held, "a-2", vec![lease("x", 1, 5), lease("y", 1, 6)]);
    adopts.adopted = vec![lease("w", 1, 0)];
    let over = put(backend, &write(&held, adopts)).await.unwrap();
    let mut back = next(&over, "a-3", vec![lease("x", 1, 5)]);
    back.last_token = Token(5);
    is_invalid(put(backend, &write(&over, back)).await);
    let mut above = next(&over, "a-3", vec![lease("x", 1, 9)]);
    above.last_token = Token(6);
    is_invalid(put(backend, &write(&over, above)).await);
    let twice = next(&over, "a-3", vec![lease("x", 1, 5), lease("x", 1, 6)]);
    is_invalid(put(backend, &write(&over, twice)).await);
    let mut unchained = next(&over, "a-3", vec![lease("x", 1, 5)]);
    unchained.previous_batch = Some("b-7".into());
    is_invalid(put(backend, &write(&over, unchained)).await);
    // A capacity below the current usage evicts no pod, and a lease may still be removed.
    backend.resize_limit("gpu", 0).await;
    let shrunk = limit(backend, "gpu").await;
    put(
        backend,
        &write(&shrunk, next(&shrunk, "a-3", vec![lease("x", 1, 5)])),
    )
    .await
    .unwrap();
}

async fn epoch_rules_reject_a_deposed_leader(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let fresh = limit(backend, "gpu").await;
    let by = |object: &LimitObject, batch: &str, epoch: u64, leader: &str| {
        let mut status = next(object, batch, vec![]);
        status.epoch = Epoch(epoch);
        status.leader = Some(leader.into());
        write(object, status)
    };
    let third = put(backend, &by(&fresh, "a-1", 3, "a")).await.unwrap();
    is_invalid(put(backend, &by(&third, "b-1", 2, "b")).await);
    is_invalid(put(backend, &by(&third, "b-1", 3, "b")).await);
    let same = put(backend, &by(&third, "a-2", 3, "a")).await.unwrap();
    put(backend, &by(&same, "b-1", 4, "b")).await.unwrap();
}

async fn only_spec_writes_change_the_generation(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let first = limit(backend, "gpu").await;
    let held = put(
        backend,
        &write(&first, next(&first, "a-1", vec![lease("x", 1, 5)])),
    )
    .await
    .unwrap();
    backend.touch_limit("gpu").await;
    let touched = limit(backend, "gpu").await;
    assert!(touched.version > held.version && touched.generation == held.generation);
    backend.resize_limit("gpu", 5).await;
    let resized = limit(backend, "gpu").await;
    assert!(resized.version > touched.version && resized.generation > touched.generation);
    assert_eq!(
        resized.status, held.status,
        "a spec edit changed the status"
    );
    assert_eq!(resized.uid, first.uid);
    backend.delete_limit("gpu").await;
    backend.create_limit("gpu", 2).await;
    let recreated = limit(backend, "gpu").await;
    assert!(recreated.uid != first.uid && recreated.version > resized.version);
    assert_eq!(
        recreated.status.read().unwrap().batch,
        None,
        "a status is not inherited"
    );
}

async fn gate_patch_tests_all_preconditions(backend: &impl Backend) {
    backend.create_pod("a", "gpu", &[]).await;
    let seen = pod(backend, "a").await.unwrap();
    assert_eq!(seen.gates.ours, Some(0));
    let decided = open_gate_of(&seen);
    backend.annotate_pod("a", "sluice.dev/slots", "gpu=2").await;
    is_invalid(patch(backend, &decided).await);
    let edited = pod(backend, "a").await.unwrap();
    let decided = open_gate_of(&edited);
    backend.annotate_pod("a", "sluice.dev/attempt", "4").await;
    is_invalid(patch(backend, &decided).await);
    let raised = pod(backend, "a").await.unwrap();
    let opened = patch(backend, &open_gate_of(&raised)).await.unwrap();
    assert!(opened.gates.ours.is_none());
    assert_eq!(opened.granted.unwrap().attempt, Attempt::Number(4));
    // The second time there is no gate to remove.
    is_invalid(patch(backend, &open_gate_of(&raised)).await);
    // The controller must not remove another gate.
    backend.create_pod("b", "gpu", &["example.com/other"]).await;
    let held_back = pod(backend, "b").await.unwrap();
    is_invalid(patch(backend, &open_gate_of(&held_back)).await);
    // A pod with the same name but another uid is another pod.
    let mut other = open_gate_of(&raised);
    other.uid = "another".into();
    is_invalid(patch(backend, &other).await);
}

async fn abort_tests_attempt_and_gate(backend: &impl Backend) {
    backend.create_pod("a", "gpu", &[]).await;
    let seen = pod(backend, "a").await.unwrap();
    let abort = raise_of(&seen);
    let raised = patch(backend, &abort).await.unwrap();
    assert_eq!(raised.attempt, Some(Attempt::Number(1)));
    is_invalid(patch(backend, &abort).await);
    let late = raise_of(&raised);
    patch(backend, &open_gate_of(&raised)).await.unwrap();
    is_invalid(patch(backend, &late).await);
}

async fn patch_of_deleted_pod_returns_not_found(backend: &impl Backend) {
    backend.create_pod("a", "gpu", &[]).await;
    let seen = pod(backend, "a").await.unwrap();
    backend.delete_pod("a").await;
    assert_eq!(pod(backend, "a").await, None);
    let response = patch(backend, &raise_of(&seen)).await;
    assert!(
        matches!(response, Err(Failure::NotFound(_))),
        "{response:?}"
    );
    // The name is free again, and the new pod has a new uid.
    backend.create_pod("a", "gpu", &[]).await;
    assert_ne!(pod(backend, "a").await.unwrap().uid, seen.uid);
}

async fn watch_is_ordered_and_reports_unlabelling_as_deletion(backend: &impl Backend) {
    backend.create_pod("before", "gpu", &[]).await;
    let namespace = backend.namespace();
    let mut events = backend.transport().watch(Kind::Pod, Some(&namespace));
    let mut listed = Vec::new();
    loop {
        match events.next().await.unwrap() {
            Watched::Listing => {}
            Watched::Listed(Object::Request(view)) => listed.push(view.name.to_string()),
            Watched::ListEnd => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(listed, ["before"]);
    backend.create_pod("a", "gpu", &[]).await;
    backend.annotate_pod("a", "example.com/note", "x").await;
    backend.unlabel_pod("a").await;
    backend
        .annotate_pod("a", "example.com/note", "nobody sees this")
        .await;
    backend.create_pod("z", "gpu", &[]).await;
    backend.delete_pod("z").await;
    let mut received = Vec::new();
    let mut last = 0;
    while received.last().is_none_or(|last| last != "z gone") {
        let (what, view) = match events.next().await.unwrap() {
            Watched::Seen(Object::Request(view)) => ("seen", view),
            Watched::Gone(Object::Request(view)) => ("gone", view),
            other => panic!("{other:?}"),
        };
        assert!(view.version.0 > last, "{received:?}");
        last = view.version.0;
        received.push(format!("{} {what}", view.name));
    }
    // The real server first delivers the deletion timestamp, and then the deletion.
    received.dedup();
    assert_eq!(received, ["a seen", "a gone", "z seen", "z gone"]);
}

async fn derived_limit_create_and_delete_are_conditional(backend: &impl Backend) {
    backend.create_limit("fam", 2).await;
    let parent = limit(backend, "fam").await;
    let family = FamilyRef {
        name: "fam".into(),
        uid: parent.uid.clone(),
        generation: parent.generation,
        slots: 2,
        manual_slots: None,
        is_overridden: false,
    };
    let spec = parent.spec.read().unwrap().clone();
    let key = parent.key.child(&Name::from("w1"));
    let create = ChildWrite::Create {
        limit: key.clone(),
        family,
        spec,
    };
    let Some(Object::Limit(made)) = backend.transport().write_child(&create).await.unwrap() else {
        panic!("no limit")
    };
    assert_eq!(made.owner.as_ref().unwrap().uid, parent.uid);
    is_conflict(backend.transport().write_child(&create).await);
    backend.touch_limit("fam--w1").await;
    let delete = |version| ChildWrite::Delete {
        limit: key.clone(),
        uid: made.uid.clone(),
        version,
    };
    is_conflict(backend.transport().write_child(&delete(made.version)).await);
    let now = limit(backend, "fam--w1").await;
    assert!(
        backend
            .transport()
            .write_child(&delete(now.version))
            .await
            .unwrap()
            .is_none()
    );
    let again = backend.transport().write_child(&delete(now.version)).await;
    assert!(matches!(again, Err(Failure::NotFound(_))), "{again:?}");
}

async fn finalizers_delay_deletion(backend: &impl Backend) {
    backend.create_pod("a", "gpu", &[]).await;
    let seen = pod(backend, "a").await.unwrap();
    let mut open_gate = open_gate_of(&seen);
    if let RequestAction::OpenGate(open_gate) = &mut open_gate.action {
        open_gate.finalizers = Some(seen.finalizers.clone());
    }
    let opened = patch(backend, &open_gate).await.unwrap();
    assert!(opened.finalizer);
    backend.delete_pod("a").await;
    let deleting = pod(backend, "a").await.unwrap();
    assert!(deleting.deleting);
    let strip = RequestPatch {
        action: RequestAction::StripFinalizer {
            finalizers: deleting.finalizers.clone(),
        },
        ..open_gate
    };
    patch(backend, &strip).await.unwrap();
    assert_eq!(pod(backend, "a").await, None);
}

async fn lease_is_replaced_by_compare_and_swap(backend: &impl Backend) {
    let at = Address {
        kind: Kind::Lease,
        namespace: Some(backend.namespace()),
        name: "sluice".into(),
    };
    let record = |holder: &str, epoch| sluice::election::Record {
        holder: holder.to_owned(),
        duration_seconds: 15,
        acquired_micros: 1_767_225_600_000_000,
        renewed_micros: 1_767_225_600_000_000,
        transitions: 0,
        epoch,
    };
    let transport = backend.transport();
    assert!(transport.get_lease(&at).await.unwrap().is_none());
    let first = transport.create_lease(&at, &record("a", 1)).await.unwrap();
    is_conflict(transport.create_lease(&at, &record("b", 1)).await);
    let second = transport
        .replace_lease(&at, &first, &record("b", 2))
        .await
        .unwrap();
    is_conflict(transport.replace_lease(&at, &first, &record("a", 3)).await);
    let read = transport.get_lease(&at).await.unwrap().unwrap();
    assert_eq!(
        (read.version, read.record),
        (second.version, record("b", 2))
    );
}
