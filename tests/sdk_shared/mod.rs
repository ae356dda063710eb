//! SDK tests that are generic over a [`Backend`], so that they run both in-process
//! (`tests/embedded.rs`) and against a real control plane (`tests/it/sdk/shared.rs`).

mod acquiring;
mod advice;
mod blocking;
mod lifecycle;
mod locks;
mod names;
mod rates;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use sluice::api::ConcurrencyLimitSpec;
use sluice::client::{Client, ClientBuilder, Event, EventKind};

pub(crate) use acquiring::*;
pub(crate) use advice::*;
pub(crate) use blocking::*;
pub(crate) use lifecycle::*;
pub(crate) use locks::*;
pub(crate) use names::*;
pub(crate) use rates::*;

/// Timeout for every wait in these tests.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Collects the events of a client.
#[derive(Clone, Default)]
pub(crate) struct EventLog(Arc<Mutex<Vec<Event>>>);

impl EventLog {
    /// Returns a listener that stores all events.
    pub(crate) fn listener(&self) -> impl Fn(&Event) + Send + Sync + 'static {
        let all = Arc::clone(&self.0);
        move |event| all.lock().unwrap().push(event.clone())
    }

    /// Waits until an event matches, and returns all events so far.
    ///
    /// The listener runs on a separate thread, so an event can arrive after the call that caused it
    /// has returned.
    pub(crate) async fn wait_for(&self, matches: impl Fn(&EventKind) -> bool) -> Vec<Event> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let events = self.0.lock().unwrap().clone();
            if events.iter().any(|event| matches(&event.kind)) {
                return events;
            }
            assert!(Instant::now() < deadline, "no matching event: {events:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// A store of limits and locks that the test bodies run against.
pub(crate) trait Backend: Sized {
    /// Creates a limit, ready to grant.
    async fn create_limit(&self, key: &str, slots: i32);
    /// Creates a limit that refills one slot every `per_seconds` seconds, ready to grant.
    async fn create_rate_limit(&self, key: &str, slots: i32, per_seconds: i32);
    /// Creates a family, ready to grant.
    async fn create_family(&self, key: &str, slots: i32);
    /// Creates a limit with this spec.
    async fn create_limit_from(&self, key: &str, spec: &ConcurrencyLimitSpec);
    /// Changes the slots, names and paused names of a limit to those of this spec.
    async fn set_spec(&self, key: &str, spec: &ConcurrencyLimitSpec);
    /// Creates a lock, ready to grant.
    async fn create_lock(&self, key: &str);
    /// Returns a builder for an independent client, like that of a separate process.
    fn builder(&self) -> ClientBuilder;
    /// Returns the number of held slots and of waiting requests for a limit.
    async fn get_usage(&self, limit: &str) -> (i64, i64);

    /// Shuts down the backend, and checks its history if there is one.
    async fn close(self);

    /// Connects a new client.
    async fn client(&self) -> Client {
        self.builder().connect().await.unwrap()
    }

    /// Waits until `held` slots are held and `waiting` requests are waiting.
    async fn wait_for_usage(&self, limit: &str, held: i64, waiting: i64) {
        let reached = async {
            while self.get_usage(limit).await != (held, waiting) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if tokio::time::timeout(TIMEOUT, reached).await.is_err() {
            let now = self.get_usage(limit).await;
            panic!(
                "{limit}: timed out waiting for {held} held and {waiting} waiting; found {now:?}"
            );
        }
    }

    /// Waits until nothing is held, and no request is waiting.
    async fn wait_for_empty(&self, limit: &str) {
        self.wait_for_usage(limit, 0, 0).await;
    }
}

/// Generates a test from each body, with a dedicated backend.
#[macro_export]
macro_rules! sdk_tests {
    ($backend:expr; $($(#[$attribute:meta])* $body:ident),* $(,)?) => {
        $(
            #[tokio::test]
            $(#[$attribute])*
            async fn $body() {
                let backend = $backend(stringify!($body)).await;
                $crate::sdk_shared::$body(&backend).await;
                backend.close().await;
            }
        )*
    };
}

/// Generates tests with [`sdk_tests`] from all bodies, except the one that waits for a lease to expire.
#[macro_export]
macro_rules! all_sdk_tests {
    ($backend:expr) => {
        $crate::sdk_tests! { $backend;
            slots_are_held_until_they_are_released, dropping_slots_releases_them,
            first_waiting_request_is_granted_first, every_grant_has_a_higher_token,
            timeout_names_the_holders, try_acquire_does_not_wait,
            missing_limit_is_an_error_or_is_created, request_that_can_never_fit_is_denied,
            lock_can_be_shared, each_worker_has_its_own_limit, family_serves_many_workers,
            two_requests_with_one_id_share_one_claim, dropping_a_waiting_request_withdraws_it,
            cancellation_aborts_a_waiting_request, slots_are_lost_after_max_hold,
            detached_slots_are_resumed_only_once, scope_releases_all_its_slots,
            closing_a_client_cancels_its_waiting_requests,
            closing_a_client_reports_slots_that_are_still_held, rate_limit_slots_refill,
            exhausted_rate_limit_is_full, rate_request_without_decay_is_denied,
            missing_rate_limit_fails_or_is_ignored, released_rate_limit_slots_refill_gradually,
            blocking_code_uses_rate_limits, next_request_settles_spent_slots,
            debt_above_capacity_is_settled_over_several_requests, debt_does_not_wait_for_holders,
            back_off_suspends_every_client_until_its_own_closes,
            blocking_code_acquires_within_a_runtime, blocking_code_acquires_without_a_runtime,
            threads_never_hold_more_slots_than_the_limit_has, async_guard_may_be_dropped_anywhere,
            eight_threads_never_share_a_lock, timeout_of_zero_tries_once,
            waiting_for_a_lock_does_not_acquire_it, lock_timeout_returns_false_and_acquires_nothing,
            release_after_the_hold_time_is_an_error, keys_with_dots_are_separate_locks,
            blocking_code_releases_a_lock_of_async_code, only_the_holder_can_release_a_lock,
            acquiring_a_lock_again_does_not_extend_the_hold,
            any_process_of_a_holder_releases_its_lock, released_lock_goes_to_the_waiting_request,
            missing_locks_are_created_only_on_request, each_branch_gets_its_own_lock_in_one_step,
            advice_follows_from_the_cause, another_holders_description_is_escaped_in_errors,
            name_belongs_to_one_holder_until_it_is_released,
            names_are_found_by_key_or_first_segment, template_creates_a_named_limit,
            loop_stops_using_a_paused_or_retired_name, wait_for_paused_names_reports_them,
        }
    };
}
