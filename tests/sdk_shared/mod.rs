//! SDK tests that are generic over a [`Backend`], so that they run both in-process
//! (`tests/embedded.rs`) and against a real control plane (`tests/it/sdk/shared.rs`).

mod acquiring;
mod advice;
mod blocking;
mod ending;
mod locks;
mod names;
mod rates;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice::api::ConcurrencyLimitSpec;
use sluice::client::{Client, ClientBuilder, Event};

pub(crate) use acquiring::*;
pub(crate) use advice::*;
pub(crate) use blocking::*;
pub(crate) use ending::*;
pub(crate) use locks::*;
pub(crate) use names::*;
pub(crate) use rates::*;

/// The longest time that the tests wait for anything.
pub(crate) const SOON: Duration = Duration::from_secs(30);

/// Collects the events of a client.
#[derive(Clone, Default)]
pub(crate) struct EventLog(Arc<Mutex<Vec<Event>>>);

impl EventLog {
    /// A listener that stores all events.
    pub(crate) fn listener(&self) -> impl Fn(&Event) + Send + Sync + 'static {
        let all = Arc::clone(&self.0);
        move |event| all.lock().unwrap().push(event.clone())
    }

    /// All events so far.
    pub(crate) fn all(&self) -> Vec<Event> {
        self.0.lock().unwrap().clone()
    }
}

/// A place with limits and locks, where the test bodies run.
pub(crate) trait Backend: Sized {
    /// Creates a limit, ready to grant.
    async fn limit(&self, key: &str, slots: i32);
    /// Creates a limit of which one slot comes back every `per_seconds` seconds, ready to grant.
    async fn rate(&self, key: &str, slots: i32, per_seconds: i32);
    /// Creates a family, ready to grant.
    async fn family(&self, key: &str, slots: i32);
    /// Creates a limit with this spec.
    async fn limit_from(&self, key: &str, spec: &ConcurrencyLimitSpec);
    /// Changes the slots, names and paused names of a limit to those of this spec.
    async fn set_spec(&self, key: &str, spec: &ConcurrencyLimitSpec);
    /// Creates a lock, ready to grant.
    async fn lock(&self, key: &str);
    /// The builder of a client, which behaves like a client of another process.
    fn builder(&self) -> ClientBuilder;
    /// How many slots of a limit are held, and how many requests wait for it.
    async fn numbers(&self, limit: &str) -> (i64, i64);

    /// Ends the stage, and checks its history if there is one.
    async fn close(self);

    /// A new client.
    async fn client(&self) -> Client {
        self.builder().connect().await.unwrap()
    }

    /// Waits until so many slots are held and so many requests wait.
    async fn until(&self, limit: &str, held: i64, waiting: i64) {
        let reached = async {
            while self.numbers(limit).await != (held, waiting) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if tokio::time::timeout(SOON, reached).await.is_err() {
            let now = self.numbers(limit).await;
            panic!("{limit}: {held} held and {waiting} waiting never came; {now:?}");
        }
    }

    /// Waits until nothing is held, and no request waits.
    async fn empty(&self, limit: &str) {
        self.until(limit, 0, 0).await;
    }
}

/// Makes a test from each body, with a stage of its own.
#[macro_export]
macro_rules! sdk_tests {
    ($stage:expr; $($body:ident),* $(,)?) => {
        $(
            #[tokio::test]
            async fn $body() {
                let stage = $stage(stringify!($body)).await;
                $crate::sdk_shared::$body(&stage).await;
                stage.close().await;
            }
        )*
    };
}

/// Makes tests from all bodies with [`sdk_tests`].
#[macro_export]
macro_rules! all_sdk_tests {
    ($stage:expr) => {
        $crate::sdk_tests! { $stage;
            slots_are_held_until_they_are_released, dropping_slots_releases_them,
            a_request_for_no_limit_needs_no_claim, the_first_waiting_request_is_granted_first,
            every_grant_has_a_higher_token, a_timeout_names_the_holders, try_acquire_does_not_wait,
            a_missing_limit_is_an_error_or_is_created, a_request_that_can_never_fit_is_denied,
            a_lock_can_be_shared, each_worker_has_its_own_limit, a_family_serves_many_workers,
            two_requests_with_one_id_share_one_claim, dropping_a_waiting_request_withdraws_it,
            cancelling_ends_a_waiting_request, slots_are_lost_after_the_longest_hold_time,
            detached_slots_are_resumed_only_once, slots_are_released_after_a_body_has_run,
            a_body_is_cancelled_when_its_slots_are_lost, a_scope_releases_all_its_slots,
            closing_a_client_ends_its_waiting_requests,
            closing_a_client_reports_slots_that_are_still_held, slots_of_a_rate_limit_come_back,
            a_used_up_rate_limit_is_full, a_rate_of_a_limit_without_decay_is_denied,
            a_rate_of_a_missing_limit_fails_or_is_ignored,
            released_slots_of_a_rate_limit_come_back_with_time, blocking_code_uses_rate_limits,
            the_next_request_settles_what_was_spent,
            more_than_a_limit_has_is_settled_by_several_requests,
            blocking_code_acquires_within_a_runtime, blocking_code_acquires_without_a_runtime,
            blocking_bodies_and_scopes_release_their_slots, callbacks_run_on_the_thread_that_waits,
            threads_never_hold_more_slots_than_the_limit_has,
            an_async_guard_may_be_dropped_anywhere, eight_threads_never_share_a_lock,
            a_timeout_of_zero_tries_once, waiting_for_a_lock_does_not_acquire_it,
            a_timeout_for_a_lock_is_no_error_and_acquires_nothing,
            a_release_after_the_hold_time_is_an_error, keys_with_dots_are_locks_of_their_own,
            blocking_code_releases_a_lock_of_async_code, only_the_holder_can_release_a_lock,
            acquiring_a_lock_again_does_not_extend_the_hold,
            a_released_lock_goes_to_the_waiting_request, missing_locks_are_created_only_on_request,
            each_branch_gets_its_own_lock_in_one_step, advice_follows_from_the_cause,
            a_name_belongs_to_one_holder_until_it_is_released,
            names_are_found_by_key_or_first_segment, a_template_creates_a_named_limit,
            a_loop_stops_using_a_paused_or_retired_name, a_wait_for_paused_names_reports_them,
        }
    };
}
