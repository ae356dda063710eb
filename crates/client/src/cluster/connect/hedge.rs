//! Request hedging: repeats a request on a new connection if it has no response after a second.
//!
//! A dead connection is indistinguishable from a slow server, so the original stays in flight and
//! the first success wins. Only one copy of a repeatable write can be applied, and the server then
//! rejects the others. A rejection therefore counts only if every copy was rejected.
//!
//! With `tower::hedge` the first response wins, so a copy's 409 would hide the create that succeeded.
//!
//! To spare a slow server, a copy also waits for twice the highest recent latency, and only a
//! bounded number of requests have copies.

use std::sync::Mutex;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{Response, StatusCode};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};
use tower::BoxError;

use crate::data::locked;
use crate::store::HEDGE_AFTER;

/// The minimum age of a request at each copy. A load balancer may send a copy to the failed server too.
const COPY_AFTER: [Duration; 2] = [HEDGE_AFTER, Duration::from_secs(3)];
/// How long a slow response postpones copies.
const LATENCY_WINDOW: Duration = Duration::from_secs(4);

/// The outcome of a write whose copy was rejected.
#[derive(Debug, thiserror::Error)]
#[error("the request got no response, and its retry on a new connection returned {0}")]
struct OutcomeUnknown(StatusCode);

/// The kinds of request that are hedged differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    /// The response starts only after an expensive read, so a delay rarely means a dead connection.
    List,
    Write,
}

/// The result of one attempt.
type AttemptResult<B> = Result<Response<B>, BoxError>;

/// What to do after an attempt has finished.
enum Decision<B> {
    /// Return this result to the caller.
    Return(AttemptResult<B>),
    /// Wait for the attempts in flight.
    Wait,
    /// A copy was rejected with this status, possibly because the silent original was applied.
    Unknown(StatusCode),
}

/// The attempts of one request. Decides whether a write may have been applied. No I/O.
struct Attempts<B> {
    verb: Verb,
    /// The ages of the request at which the remaining copies are due.
    copy_ages: &'static [Duration],
    in_flight: usize,
    is_original_in_flight: bool,
    /// The latest result that leaves open whether its attempt was applied.
    inconclusive: Option<AttemptResult<B>>,
}

impl<B> Attempts<B> {
    /// Starts with the original in flight.
    fn new(verb: Verb) -> Self {
        let copy_ages = match verb {
            Verb::List => &COPY_AFTER[..1],
            Verb::Get | Verb::Write => &COPY_AFTER[..],
        };
        Self {
            verb,
            copy_ages,
            in_flight: 1,
            is_original_in_flight: true,
            inconclusive: None,
        }
    }

    fn next_copy_age(&self) -> Option<Duration> {
        self.copy_ages.first().copied()
    }

    fn on_copy_sent(&mut self) {
        self.copy_ages = self.copy_ages.get(1..).unwrap_or_default();
        self.in_flight += 1;
    }

    fn on_result(&mut self, is_copy: bool, result: AttemptResult<B>) -> Decision<B> {
        self.in_flight -= 1;
        if !is_copy {
            self.is_original_in_flight = false;
        }

        let status = match &result {
            Ok(response) if !response.status().is_server_error() => response.status(),
            _ if self.in_flight == 0 => return Decision::Return(result),
            _ => {
                self.inconclusive = Some(result);
                return Decision::Wait;
            }
        };

        let is_throttled = status == StatusCode::TOO_MANY_REQUESTS;
        if status.is_success() || (self.verb != Verb::Write && !is_throttled) {
            return Decision::Return(result);
        }

        // This attempt was rejected, but another one may have been applied.
        if self.in_flight == 0 {
            return Decision::Return(self.inconclusive.take().unwrap_or(result));
        }
        if self.is_original_in_flight && !is_throttled {
            return Decision::Unknown(status);
        }
        self.copy_ages = &[];
        Decision::Wait
    }
}

/// The highest recent latency.
#[derive(Clone, Copy)]
struct PeakLatency {
    latency: Duration,
    observed_at: Instant,
}

/// The hedging state of one client.
pub(super) struct Hedge {
    permits: Semaphore,
    peak: Mutex<PeakLatency>,
}

impl Hedge {
    /// Allows `hedged_max` requests to have copies at the same time.
    pub(super) fn new(hedged_max: usize) -> Self {
        Self {
            permits: Semaphore::new(hedged_max),
            peak: Mutex::new(PeakLatency {
                latency: Duration::ZERO,
                observed_at: Instant::now(),
            }),
        }
    }

    /// Runs `attempt`, and copies of it while none has a response. Its argument is `true` for a copy.
    pub(super) async fn send<B, F>(
        &self,
        verb: Verb,
        attempt: impl Fn(bool) -> F,
    ) -> Result<Response<B>, BoxError>
    where
        F: Future<Output = Result<Response<B>, BoxError>>,
    {
        let started = Instant::now();
        let start = move |is_copy| {
            let response = attempt(is_copy);
            async move { (is_copy, response.await) }
        };
        let mut in_flight = FuturesUnordered::from_iter([start(false)]);
        let mut attempts = Attempts::new(verb);
        let mut permit = None;

        loop {
            let age = attempts.next_copy_age();
            let copy_due = async {
                self.wait_until_overdue(started, age?).await;
                if permit.is_none() {
                    permit = self.permits.acquire().await.ok();
                }
                Some(())
            };
            let (is_copy, result) = tokio::select! {
                biased;
                Some(finished) = in_flight.next() => finished,
                Some(()) = copy_due => {
                    attempts.on_copy_sent();
                    in_flight.push(start(true));
                    continue;
                }
            };

            if result.is_ok() && !is_copy {
                self.record_latency(started.elapsed());
            }
            match attempts.on_result(is_copy, result) {
                Decision::Return(result) => return result,
                Decision::Unknown(status) => return Err(OutcomeUnknown(status).into()),
                Decision::Wait => {}
            }
        }
    }

    /// Waits until a request has this age, and is twice as old as any recent response was.
    async fn wait_until_overdue(&self, started: Instant, age: Duration) {
        let mut due = started + age;
        loop {
            sleep_until(due).await;
            let peak = *locked(&self.peak);
            due = (started + peak.latency * 2).min(peak.observed_at + LATENCY_WINDOW);
            if due <= Instant::now() {
                return;
            }
        }
    }

    fn record_latency(&self, latency: Duration) {
        let mut peak = locked(&self.peak);
        if latency >= peak.latency || peak.observed_at.elapsed() >= LATENCY_WINDOW / 2 {
            peak.latency = latency;
            peak.observed_at = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const HEDGED_MAX: usize = 32;
    /// An attempt on a dead connection.
    const SILENT: (u64, u16) = (3_600_000, RESET);
    /// The status of an attempt that fails without a response.
    const RESET: u16 = 0;

    /// Sends a request whose attempts have these latencies and statuses. All must be used. Returns
    /// the elapsed milliseconds and the status.
    async fn send(hedge: &Hedge, is_read: bool, attempts: &[(u64, u16)]) -> (u128, u16) {
        let (started, count) = (Instant::now(), Cell::new(0));
        let verb = if is_read { Verb::Get } else { Verb::Write };
        let response = hedge.send(verb, |_| {
            let (millis, status) = attempts[count.replace(count.get() + 1)];
            async move {
                tokio::time::sleep(Duration::from_millis(millis)).await;
                Ok(Response::builder().status(status).body(())?)
            }
        });
        let status = response.await.map_or(RESET, |it| it.status().as_u16());
        assert_eq!(count.get(), attempts.len(), "{attempts:?}");
        (started.elapsed().as_millis(), status)
    }

    #[tokio::test(start_paused = true)]
    async fn write_is_rejected_only_if_no_copy_can_have_been_applied() {
        for (attempts, expected) in [
            (&[(10, 409)][..], (10, 409)),
            (&[(10, RESET)], (10, RESET)),
            (&[SILENT, (10, 200)], (1_010, 200)),
            (&[SILENT, SILENT, (10, 200)], (3_010, 200)),
            (&[SILENT, (10, RESET), (10, 200)], (3_010, 200)),
            (&[SILENT, (10, 409)], (1_010, RESET)),
            (&[(9_000, 200), SILENT, SILENT], (9_000, 200)),
            (&[(9_000, 200), (10, 429)], (9_000, 200)),
            (&[(2_000, 409), (1_500, 200)], (2_500, 200)),
            (&[(2_500, 409), (2_500, 409)], (3_500, 409)),
            (&[(2_000, 409), (10, 504)], (2_000, 504)),
            (&[(2_000, RESET), (1_500, 422)], (2_500, RESET)),
        ] {
            assert_eq!(
                send(&Hedge::new(HEDGED_MAX), false, attempts).await,
                expected,
                "{attempts:?}"
            );
        }
        assert_eq!(
            send(&Hedge::new(HEDGED_MAX), true, &[SILENT, (10, 404)]).await,
            (1_010, 404)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn slow_server_gets_no_copies() {
        let hedge = Hedge::new(HEDGED_MAX);
        for latency in [900, 1_500, 2_500, 2_500] {
            send(&hedge, false, &[(latency, 200)]).await;
        }
        tokio::time::sleep(LATENCY_WINDOW).await;
        assert_eq!(
            send(&hedge, false, &[SILENT, (10, 200)]).await,
            (1_010, 200)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_copies_is_bounded() {
        assert_eq!(
            copies_of_500(Verb::Get).await,
            HEDGED_MAX * COPY_AFTER.len()
        );
        assert_eq!(copies_of_500(Verb::List).await, HEDGED_MAX);
    }

    async fn copies_of_500(verb: Verb) -> usize {
        let (hedge, copies) = (Hedge::new(HEDGED_MAX), Cell::new(0));
        let attempt = |is_copy| {
            copies.set(copies.get() + usize::from(is_copy));
            std::future::pending::<Result<Response<()>, _>>()
        };
        let requests = futures::future::join_all((0..500).map(|_| hedge.send(verb, attempt)));
        assert!(
            tokio::time::timeout(Duration::from_secs(60), requests)
                .await
                .is_err()
        );
        copies.get()
    }
}
