//! The lists that run beside a watch to detect lost events, and their schedule.
//!
//! Every replica lists limits and locks every ten minutes, which also reveals a restored backup.
//! Only the leader lists the other kinds, within the [`ListBudget`].

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::time::{Instant, sleep, sleep_until};

use super::context::WatchContext;
use super::list_budget::{BudgetedList, time_to_afford};
use crate::backoff::Backoff;
use crate::controller::config::RELIST_INTERVAL;
use crate::controller::transport::{ByteCount, Kind, ObjectStream, Watched};
use crate::ledger::Name;

/// How long the watch may lag behind a list before its events count as lost.
const LAG_MAX: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), RELIST_INTERVAL);

struct PeriodicList<'a> {
    context: &'a WatchContext,
    kind: Kind,
    scope: Option<&'a Name>,
    /// The list in progress.
    objects: Option<ObjectStream<'a>>,
    bytes: ByteCount,
    /// The delay before the next list, if the last one failed.
    retry_delay: Option<Duration>,
    backoff: Backoff,
}

/// Lists `kind` whenever that is due. Each list starts with [`Watched::Listing`]. It ends with
/// [`Watched::ListEnd`] once the watch has had time to catch up, or with [`Watched::Broken`].
pub(super) fn lists<'a>(
    context: &'a WatchContext,
    kind: Kind,
    scope: Option<&'a Name>,
) -> BoxStream<'a, Watched> {
    let list = PeriodicList {
        context,
        kind,
        scope,
        objects: None,
        bytes: ByteCount::default(),
        retry_delay: None,
        backoff: RETRY_BACKOFF,
    };
    stream::unfold(list, |mut list| async { Some((list.next().await, list)) }).boxed()
}

impl PeriodicList<'_> {
    async fn next(&mut self) -> Watched {
        let Some(objects) = &mut self.objects else {
            self.wait_until_due().await;
            self.bytes = ByteCount::default();
            self.objects = Some(self.context.transport.list_active(
                self.kind,
                self.scope,
                &self.bytes,
            ));
            return Watched::Listing;
        };

        match objects.next().await {
            Some(Ok(object)) => Watched::Listed(object),
            Some(Err(failure)) => {
                self.objects = None;
                let delay = self.backoff.pause(0.5);
                self.retry_delay = Some(delay.max(time_to_afford(self.bytes.get())));
                Watched::Broken(failure.to_string())
            }
            None => {
                self.objects = None;
                self.backoff = RETRY_BACKOFF;
                if self.is_budgeted() {
                    let list = BudgetedList::Relist(self.kind, self.scope.cloned());
                    self.context.budget.record(list, self.bytes.get());
                }
                sleep(LAG_MAX).await;
                Watched::ListEnd
            }
        }
    }

    fn is_budgeted(&self) -> bool {
        !matches!(self.kind, Kind::Limit | Kind::Lock)
    }

    async fn wait_until_due(&mut self) {
        if let Some(delay) = self.retry_delay.take() {
            return sleep(delay).await;
        }

        // Jitter separates the lists of different watches and replicas.
        let interval_min = RELIST_INTERVAL.mul_f64(0.75 + fastrand::f64() / 2.0);
        let listed_at = Instant::now();
        sleep(interval_min).await;
        if !self.is_budgeted() {
            return;
        }

        // Leadership and the sizes of the other lists can change during the wait.
        loop {
            let mut wake = Instant::now() + interval_min;
            let leader_since = *self.context.leader_since.borrow();
            if let Some(leader_since) = leader_since {
                let interval = self.context.budget.interval().max(interval_min);
                let due = listed_at.max(leader_since) + interval;
                if due <= Instant::now() {
                    return;
                }
                wake = wake.min(due);
            }
            sleep_until(wake).await;
        }
    }
}
