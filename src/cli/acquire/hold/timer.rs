//! Runs the SDK's [`Deadline`] on the clock, for the `--timeout` of a hold.

use std::future::pending;
use std::time::Instant;

use tokio::sync::watch;

use crate::cli::acquire::acquisition::request_args::ValidatedRequest;
use crate::client::external::{Deadline, Expiry, LocalWait, Response};

/// The timeout of one wait. It can be updated while [`Timer::expired`] is waiting.
pub(super) struct Timer {
    started: Instant,
    deadline: watch::Sender<Deadline>,
}

impl Timer {
    /// Starts the part of the request's timeout that the login has left.
    pub(super) fn start(request: &ValidatedRequest) -> Self {
        let timer = Self {
            started: Instant::now(),
            deadline: watch::Sender::new(Deadline::for_request(request.timeout, request.spent)),
        };
        timer.on_enqueueing();
        timer
    }

    /// Records that the command is about to create or join a claim.
    pub(super) fn on_enqueueing(&self) {
        self.deadline
            .send_modify(|deadline| deadline.restart(self.started.elapsed()));
    }

    /// Records a successful response from the API server.
    pub(super) fn on_response(&self, response: Response) {
        self.deadline
            .send_modify(|deadline| deadline.on_response(response, self.started.elapsed()));
    }

    /// Records that the controller has reported the claim as blocked.
    pub(super) fn on_blocked(&self) {
        self.deadline.send_modify(Deadline::on_blocked);
    }

    /// Waits until the deadline has expired, and returns what that means.
    pub(super) async fn expired(&self) -> Expiry {
        // A hold shares no claim or permit with other requests of its process.
        let local_wait = || LocalWait::Dedicated;
        loop {
            self.sleep_until_due().await;

            let now = self.started.elapsed();
            let is_deferred = self
                .deadline
                .send_if_modified(|deadline| deadline.defer(now, local_wait));
            if !is_deferred {
                return self.deadline.borrow().expiry(now, local_wait);
            }
        }
    }

    async fn sleep_until_due(&self) {
        let mut updates = self.deadline.subscribe();
        loop {
            let Some(due) = updates.borrow_and_update().due() else {
                return pending().await;
            };
            let left = due.saturating_sub(self.started.elapsed());
            if tokio::time::timeout(left, updates.changed()).await.is_err() {
                return;
            }
        }
    }
}
