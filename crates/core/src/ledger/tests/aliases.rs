//! Tests that messages display a lock by the name in its object.

use super::overtakers::message;
use crate::testing::helpers::{add_mention, create, harness};
use crate::testing::scenario::lock_spec;
use crate::testing::{lock, pod};
use crate::*;

#[test]
fn request_that_precedes_its_lock_learns_the_name() {
    let mut harness = harness(&[]);
    let key = lock("sha256--ab12");
    let [_, second] = ["first", "second"].map(|name| {
        let mut view = pod(name, "");
        let request = view.parsed.as_mut().unwrap();
        add_mention(request, key.clone(), Amount::Exclusive);
        create(&mut harness, view)
    });
    harness.settle_seconds(1);

    let named = key.with_alias("feature/login");
    harness.server.create_limit(named, lock_spec(&[]));
    harness.settle_seconds(5);

    let why = message(&harness, &second);
    let expected = r#"lock "feature/login" in namespace ns is held"#;
    assert!(why.contains(expected), "{why}");
}
