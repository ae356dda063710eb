//! Runs the tests shared with the embedded SDK against a real control plane.

use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, ConcurrencyLimitSpec};
use sluice::client::ClientBuilder;

use super::helpers::builder;
use crate::sdk_shared::Backend;
use crate::support::Fixture;
use crate::{all_sdk_tests, sdk_tests};

/// Maximum number of characters from a test's name in its namespace name.
const PREFIX_LETTERS: usize = 24;

/// Creates a namespace, named after the test, with a dedicated controller.
async fn fixture(test: &str) -> Fixture {
    let short: String = test
        .replace('_', "-")
        .chars()
        .take(PREFIX_LETTERS)
        .collect();
    Fixture::new(&format!("shared-{}", short.trim_matches('-'))).await
}

/// Returns the object name for a key.
fn object_name(key: &str) -> String {
    key.replace(':', "--")
}

impl Backend for Fixture {
    async fn create_limit(&self, key: &str, slots: i32) {
        self.nth_namespace(0)
            .create_ready_limit(&object_name(key), slots)
            .await;
    }

    async fn create_rate_limit(&self, key: &str, slots: i32, per_seconds: i32) {
        let decay = json!({"slots": 1, "perSeconds": per_seconds});
        let spec = json!({"slots": slots, "decay": decay});
        self.nth_namespace(0)
            .create_limit(&object_name(key), spec)
            .await;
    }

    async fn create_family(&self, key: &str, slots: i32) {
        self.nth_namespace(0)
            .create_family(&object_name(key), slots)
            .await;
    }

    async fn create_limit_from(&self, key: &str, spec: &ConcurrencyLimitSpec) {
        let name = object_name(key);
        self.nth_namespace(0).create_limit(&name, json!(spec)).await;
    }

    async fn set_spec(&self, key: &str, spec: &ConcurrencyLimitSpec) {
        let (name, mut patch) = (object_name(key), json!(spec));
        let old = self.api::<ConcurrencyLimit>().get(&name).await.unwrap();
        for paused in old.spec.paused_names.keys() {
            if !spec.paused_names.contains_key(paused) {
                patch["pausedNames"][paused] = Value::Null;
            }
        }
        self.edit_limit(&name, patch).await;
    }

    async fn create_lock(&self, key: &str) {
        self.nth_namespace(0)
            .create_ready_lock(&object_name(key))
            .await;
    }

    fn builder(&self) -> ClientBuilder {
        builder(self)
    }

    async fn close(self) {
        self.finish().await;
    }

    async fn get_usage(&self, limit: &str) -> (i64, i64) {
        let limit = self.get_limit_opt(&object_name(limit)).await;
        let number = |field| limit.as_ref().map_or(0, |it| it.number(field));
        (number("inUse"), number("waiting"))
    }
}

all_sdk_tests!(fixture);
sdk_tests! { fixture; lock_is_held_until_the_last_process_of_its_holder_exits }
