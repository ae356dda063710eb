//! Updates the replacement credit of long-running workloads (`queue/replacement_credit.rs`).

use super::Ledger;
use crate::data::Uid;
use crate::limit::Limit;
use crate::queue::{CreditKey, ShapeId, template_of};

impl Ledger {
    /// Uses up the replacement credit of a long-running workload after one of its pods was granted slots.
    pub(super) fn use_replacement_credit(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        for key in request.held() {
            let slots = self
                .context
                .limits
                .get(key)
                .and_then(|limit| limit.lease(uid))
                .map_or(0, |lease| lease.amount.held());
            self.context
                .replacement_credits
                .debit(key, request.view(), slots);
        }
    }

    /// Suspends or drops the replacement credit that has expired.
    pub(super) fn expire_replacement_credit(&mut self) {
        let context = &mut self.context;
        context
            .replacement_credits
            .expire(context.now.tick, &context.queues, |key| {
                context
                    .limits
                    .get(key.limit())
                    .into_iter()
                    .flat_map(Limit::holders)
                    .filter_map(|uid| self.requests.get(uid))
                    .any(|holder| key.owns(holder.view()))
            });
    }

    /// Resumes the suspended credit of a pod that has joined a queue, if a holder of its workload
    /// has another template, which identifies a rollout.
    pub(super) fn resume_replacement_credit(&mut self, uid: &Uid, joined: ShapeId) {
        let context = &mut self.context;
        let Some(shape) = context
            .queues
            .shape(joined)
            .filter(|shape| shape.workload.is_some())
        else {
            return;
        };
        let Some(pod) = self.requests.get(uid).map(|request| request.view()) else {
            return;
        };
        for key in shape
            .demand
            .keys()
            .filter_map(|limit| CreditKey::of(limit, pod))
        {
            context.replacement_credits.resume_if(&key, || {
                context
                    .limits
                    .get(key.limit())
                    .into_iter()
                    .flat_map(Limit::holders)
                    .filter_map(|uid| Some(self.requests.get(uid)?.view()))
                    .any(|holder| key.owns(holder) && template_of(holder) != template_of(pod))
            });
        }
    }
}
