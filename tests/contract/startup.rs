//! Contract test for the CRD rules of startup limits.

use sluice::ledger::testing::set_names;
use sluice::ledger::{Decay, FamilySpec, LimitSpec, ReleasePolicy, Span};

use super::backends::Backend;
use super::backends::helpers::limit;

pub(crate) async fn startup_spec_is_validated(backend: &impl Backend) {
    backend.create_limit("warmup", 1).await;
    let add = |it: &mut LimitSpec| it.startup_timeout = Some(Span::seconds(30));
    assert!(backend.edit_limit("warmup", add).await);
    let before = limit(backend, "warmup").await;
    assert_eq!(
        before.spec.read().unwrap().startup_timeout,
        Some(Span::seconds(30))
    );
    let rejected: [fn(&mut LimitSpec); 5] = [
        |it| it.startup_timeout = None,
        |it| it.release = ReleasePolicy::Confirmed,
        |it| set_names(it, "a"),
        |spec| {
            let period = Span::seconds(1);
            spec.decay = Some(Decay { slots: 1, period });
        },
        |spec| {
            spec.family = Some(FamilySpec {
                label: "worker".into(),
                overrides: [].into(),
                paused: Default::default(),
                workers_max: 2,
                idle: Span::seconds(60),
            });
        },
    ];
    for (index, edit) in rejected.into_iter().enumerate() {
        assert!(!backend.edit_limit("warmup", edit).await, "edit {index}");
    }
    assert_eq!(limit(backend, "warmup").await, before);
}
