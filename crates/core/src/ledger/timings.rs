//! Records wait and hold times per limit, for metrics. No decision depends on them.
//!
//! Timings are disabled by default. Tested in `ledger/tests/metrics.rs`.

use super::Ledger;
use crate::data::bounds::TIMINGS_MAX;
use crate::data::{LimitGroup, LimitKey, LimitKind, Span, Stats, Tick, Timing, TimingKind, Uid};
use crate::limit::Limits;

/// The API server stores the grant time of a lease in whole seconds.
const GRANT_TIME_PRECISION: Span = Span::seconds(1);

/// The state of enabled timings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Timings {
    /// The holder that was released last, and when its hold started. A request forgets that time
    /// with its first release, which the releases of its other leases follow immediately.
    last_holder: Option<(Uid, Tick)>,
}

impl Stats {
    fn record(&mut self, group: LimitGroup, kind: TimingKind, duration: Span) {
        if self.timings.len() < TIMINGS_MAX {
            self.timings.push(Timing {
                group,
                kind,
                duration,
            });
        }
    }
}

impl Ledger {
    /// Starts recording timings. Call [`take_stats`](Self::take_stats) after each pass.
    pub fn enable_timings(&mut self) {
        self.timings.get_or_insert_default();
    }

    /// Returns the group under which the timings of a limit or lock are reported.
    pub fn limit_group(&self, key: &LimitKey) -> LimitGroup {
        group_of(&self.context.limits, key)
    }

    /// Records the wait of a request that was just granted, once for each of its leases.
    pub(super) fn record_wait_time(&mut self, uid: &Uid, waited: Span) {
        if self.timings.is_none() {
            return;
        }
        let Some(request) = self.requests.get(uid) else {
            return;
        };

        for key in request.held() {
            let group = group_of(&self.context.limits, key);
            self.stats.record(group, TimingKind::Wait, waited);
        }
    }

    /// Records the hold time of a lease whose release was just queued.
    pub(super) fn record_hold_time(&mut self, key: &LimitKey, uid: &Uid) {
        let Some(timings) = &mut self.timings else {
            return;
        };
        let limits = &self.context.limits;
        let Some(lease) = limits.get(key).and_then(|limit| limit.lease(uid)) else {
            return;
        };
        if lease.amount.is_rate() {
            return;
        }

        if let Some(since) = self
            .requests
            .get(uid)
            .and_then(|request| request.held_since())
        {
            timings.last_holder = Some((uid.clone(), since));
        }
        let now = self.context.now;
        let observed = match &timings.last_holder {
            Some((holder, since)) if holder == uid => now.tick.since(*since),
            Some(_) | None => Span(0),
        };

        // Both are lower bounds. This process's clock is precise, and the lease covers the time
        // before a failover.
        let granted_by = lease.granted_at.after(GRANT_TIME_PRECISION);
        let held = observed.max(now.server.since(granted_by));
        self.stats
            .record(group_of(limits, key), TimingKind::Hold, held);
    }
}

fn group_of(limits: &Limits, key: &LimitKey) -> LimitGroup {
    let Some(limit) = limits.get(key) else {
        return LimitGroup::Limit(key.clone());
    };
    if limit.is_worker_limit()
        && let Some((family, _)) = key.parent()
    {
        return LimitGroup::Limit(family);
    }

    let is_deleted_when_idle = limit.spec().is_some_and(|spec| spec.idle.is_some());
    if key.kind == LimitKind::Lock && is_deleted_when_idle {
        return LimitGroup::LocksOnDemand(key.namespace.clone());
    }
    LimitGroup::Limit(key.clone())
}
