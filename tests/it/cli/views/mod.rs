//! Tests that every view of a limit or lock agrees with the pods that the test has created.
//!
//! [`shapes`] builds each kind of limit in each state, and states its holders and waiters. The
//! status and the metrics are compared here, `sluice ui` and `sluice top` in [`live`], and every
//! command that takes a key in [`commands`]. All differences are reported together. [`reasons`]
//! compares the views of each reason to wait, and [`member`] those of a user with one namespace.

mod commands;
mod live;
mod member;
mod reasons;
mod shapes;
mod watches;

pub(super) use live::view;

use std::fmt::Debug;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::support::{Fixture, TIMEOUT_SECONDS};
use shapes::{Kind, Shape, State};

/// The differences between the views and the truth.
#[derive(Default)]
struct Differences(Mutex<Vec<String>>);

impl Differences {
    fn equal<T: PartialEq + Debug>(&self, view: &str, actual: &T, expected: &T) {
        if actual != expected {
            self.add(format!("{view}: {actual:?}, expected {expected:?}"));
        }
    }

    /// Requires that `text` contains `part` if `is_expected`, and otherwise that it does not.
    fn mentions(&self, view: &str, text: &str, part: &str, is_expected: bool) {
        if text.contains(part) != is_expected {
            let problem = if is_expected { "no" } else { "unexpected" };
            self.add(format!("{view}: {problem} {part:?} in {text:?}"));
        }
    }

    fn contains(&self, view: &str, text: &str, part: &str) {
        self.mentions(view, text, part, true);
    }

    fn add(&self, difference: String) {
        self.0.lock().unwrap().push(difference);
    }

    /// Repeats a comparison with a view that may lag, until it agrees or the deadline passes.
    async fn eventually(&self, compare: impl AsyncFn(&Self)) {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS / 2);
        loop {
            let attempt = Self::default();
            compare(&attempt).await;
            let found = attempt.0.into_inner().unwrap();
            if found.is_empty() || Instant::now() > deadline {
                return self.0.lock().unwrap().extend(found);
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }
}

#[tokio::test]
async fn every_view_agrees_with_the_truth() {
    // `sluice check` reads all namespaces, so no other test may share the control plane.
    let builder = Fixture::builder("views").namespaces(2);
    let builder = builder.flag("--log-format=json");
    let fixture = builder.on_api_server().await.start().await;
    let shapes = shapes::build(&fixture).await;
    let differences = Differences::default();

    differences
        .eventually(async |found| {
            for shape in &shapes {
                compare_status(&fixture, shape, found).await;
            }
            compare_metrics(&fixture, &shapes, found);
        })
        .await;
    live::compare_page(&fixture, &shapes, &differences).await;
    live::compare_top(&fixture, &shapes, &differences).await;
    commands::compare(&fixture, &shapes, &differences);

    let differences = differences.0.into_inner().unwrap();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

async fn compare_status(fixture: &Fixture, shape: &Shape, found: &Differences) {
    let object = match shape.kind {
        Kind::Lock => fixture.get_lock(&shape.object_name()).await,
        _ => fixture.get_limit(&shape.object_name()).await,
    };
    let view = format!("status of {}", shape.key());
    let numbers = ["inUse", "waiting"].map(|it| u64::try_from(object.number(it)).unwrap());
    found.equal(&view, &numbers, &[shape.held(), shape.waiting()]);

    if shape.kind != Kind::Family {
        found.equal(&view, &Vec::from_iter(object.holders()), &shape.holders());
    }
    if shape.kind != Kind::Worker && matches!(shape.state, State::Paused | State::Disabled) {
        found.equal(
            &view,
            &object.true_condition_reason("Inactive"),
            &Some(shape.mode()),
        );
    }
}

fn compare_metrics(fixture: &Fixture, shapes: &[Shape], found: &Differences) {
    let metrics = fixture.controllers()[0].metrics();
    // A family is reported by its workers.
    let sum = |metric: &str, shape: &Shape| {
        let own = format!("name=\"{}\"", shape.object_name());
        let worker = format!("name=\"{}--", shape.object_name());
        let lines = metrics.lines();
        let lines = lines.filter(|it| it.starts_with(&format!("{metric}{{")));
        let lines = lines.filter(|it| it.contains(&own) || it.contains(&worker));
        let values = lines.map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap());
        values.sum::<u64>()
    };

    for shape in shapes {
        let view = format!("metrics of {}", shape.key());
        let actual = [
            "sluice_slots_in_use",
            "sluice_waiting",
            "sluice_slots_capacity",
        ];
        let expected = [shape.in_use(), shape.waiting(), shape.total_slots()];
        found.equal(&view, &actual.map(|it| sum(it, shape)), &expected);

        if shape.kind != Kind::Worker {
            let name = format!("name=\"{}\"", shape.object_name());
            let mut modes = metrics.lines().filter(|it| it.starts_with("sluice_mode{"));
            let line = modes.find(|it| it.contains(&name)).unwrap_or_default();
            for mode in ["Paused", "Disabled"] {
                found.mentions(
                    &view,
                    line,
                    &format!("mode=\"{mode}\""),
                    shape.mode() == mode,
                );
            }
        }
    }
}
