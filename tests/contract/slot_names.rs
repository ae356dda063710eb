//! Contract tests for the fields and CRD rules of named slots.

use sluice::controller::transport::Object;
use sluice::ledger::testing::{named_spec, set_names, set_paused};
use sluice::ledger::{
    ChildWrite, Decay, FamilyRef, FamilySpec, Lease, LimitObject, LimitSpec, LimitState, Mode,
    NAMES_SCHEMA, Name, Span,
};

use super::backends::Backend;
use super::backends::helpers::{is_invalid, lease, limit, next, put, write};

fn named_lease(holder: &str, names: &[&str], token: u64) -> Lease {
    Lease {
        slot_names: Some(names.iter().copied().map(Name::from).collect()),
        ..lease(holder, u32::try_from(names.len()).unwrap(), token)
    }
}

fn named_status(object: &LimitObject, batch: &str, leases: Vec<Lease>) -> LimitState {
    LimitState {
        schema: NAMES_SCHEMA,
        next_name: Some(2),
        ..next(object, batch, leases)
    }
}

/// Creates a limit with three slots and the names `a`, `b` and `c`.
async fn create_named(backend: &impl Backend, name: &str) -> LimitObject {
    backend.create_limit(name, 3).await;
    assert!(backend.edit_limit(name, |it| set_names(it, "a,b,c")).await);
    limit(backend, name).await
}

pub(crate) async fn named_status_needs_format_3_and_distinct_names(backend: &impl Backend) {
    let fresh = create_named(backend, "env").await;
    is_invalid(put(backend, &write(&fresh, next(&fresh, "a-1", vec![]))).await);
    let x = named_lease("x", &["a", "b"], 5);
    let y = named_lease("y", &["b"], 6);
    for leases in [
        vec![x.clone(), y.clone()],
        vec![named_lease("x", &["a", "a"], 5)],
    ] {
        is_invalid(put(backend, &write(&fresh, named_status(&fresh, "a-1", leases))).await);
    }
    // `adopted` may record a conflict, and a lease may lack names.
    let mut status = named_status(&fresh, "a-1", vec![x]);
    status.adopted = vec![y];
    let written = put(backend, &write(&fresh, status.clone())).await.unwrap();
    let stored = written.status.read().unwrap();
    assert_eq!(
        (&stored.leases, &stored.adopted, stored.next_name),
        (&status.leases, &status.adopted, Some(2))
    );
    let mut status = named_status(&written, "a-2", vec![lease("z", 1, 7)]);
    status.adopted.clear();
    put(backend, &write(&written, status)).await.unwrap();
}

pub(crate) async fn named_spec_is_validated(backend: &impl Backend) {
    let before = create_named(backend, "env").await;
    let rejected: [fn(&mut LimitSpec); 6] = [
        |it| it.capacity = 4,
        |it| set_names(it, "a,b"),
        |it| it.names = None,
        |it| it.mode = Mode::Disabled,
        |spec| {
            let period = Span::seconds(1);
            spec.decay = Some(Decay { slots: 1, period });
        },
        |spec| {
            spec.family = Some(FamilySpec {
                label: "worker".into(),
                overrides: [("big".into(), 4)].into(),
                paused: Default::default(),
                workers_max: 2,
                idle: Span::seconds(60),
            });
        },
    ];
    for (index, edit) in rejected.into_iter().enumerate() {
        assert!(!backend.edit_limit("env", edit).await, "edit {index}");
    }
    assert_eq!(limit(backend, "env").await, before);
    let accepted: [fn(&mut LimitSpec); 4] = [
        |it| it.capacity = 2,
        |it| set_paused(it, "a", Some("disk full")),
        |it| set_names(it, "d,c"),
        |it| it.mode = Mode::Paused,
    ];
    let mut expected = before.spec.read().unwrap().clone();
    for (index, edit) in accepted.into_iter().enumerate() {
        assert!(backend.edit_limit("env", edit).await, "edit {index}");
        edit(&mut expected);
        assert_eq!(limit(backend, "env").await.spec.read(), Some(&expected));
    }
}

pub(crate) async fn worker_limit_stores_and_validates_names(backend: &impl Backend) {
    let parent = create_named(backend, "fam").await;
    let key = parent.key.child(&Name::from("w1"));
    let family = FamilyRef {
        name: "fam".into(),
        uid: parent.uid.clone(),
        generation: parent.generation,
        slots: 2,
        manual_slots: None,
        is_overridden: false,
    };
    let spec = |capacity, paused| {
        let mut spec = LimitSpec {
            capacity,
            names: named_spec("0,1").names,
            ..parent.spec.read().unwrap().clone()
        };
        set_paused(&mut spec, "1", paused);
        spec
    };
    let create = |spec| ChildWrite::Create {
        limit: key.clone(),
        family: family.clone(),
        spec,
    };
    let update = |object: &LimitObject, spec| ChildWrite::Update {
        limit: key.clone(),
        uid: object.uid.clone(),
        generation: object.generation,
        parent_generation: family.generation,
        family: family.clone(),
        spec,
        is_lost: false,
    };
    let transport = backend.transport();
    is_invalid(transport.write_child(&create(spec(3, None))).await);
    let paused = spec(2, Some("ECC errors"));
    let created = transport.write_child(&create(paused.clone())).await;
    let Ok(Some(Object::Limit(created))) = created else {
        panic!("{created:?}")
    };
    assert_eq!(created.spec.read(), Some(&paused));
    let unnamed = LimitSpec {
        names: None,
        ..paused
    };
    for rejected in [spec(3, None), unnamed] {
        is_invalid(transport.write_child(&update(&created, rejected)).await);
    }
    let resumed = update(&created, spec(2, None));
    transport.write_child(&resumed).await.unwrap();
    let stored = limit(backend, "fam--w1").await;
    assert_eq!(stored.spec.read(), Some(&spec(2, None)));
}
