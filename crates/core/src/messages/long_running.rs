//! Names the long-running workloads beside which a waiting request cannot fit.

use std::fmt;

use crate::data::bounds::HOLDERS_LISTED_MAX;
use crate::data::{LimitKey, LimitKind, Name};

/// The Deployments, StatefulSets and DaemonSets whose pods leave too little of a limit or lock for
/// a request. Displays as `limit ns/db is held by Deployment ns/web, whose pods do not finish`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BlockingServices {
    limit: LimitKey,
    /// The first [`HOLDERS_LISTED_MAX`] workloads.
    listed: Vec<LongRunningWorkload>,
    /// The number of other workloads.
    more: usize,
}

/// A Deployment, StatefulSet or DaemonSet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LongRunningWorkload {
    pub(crate) namespace: Name,
    pub(crate) name: Name,
    pub(crate) kind: Name,
}

impl BlockingServices {
    pub(crate) fn new<'a>(
        limit: LimitKey,
        workloads: impl ExactSizeIterator<Item = &'a LongRunningWorkload>,
    ) -> Self {
        Self {
            limit,
            more: workloads.len().saturating_sub(HOLDERS_LISTED_MAX),
            listed: workloads.take(HOLDERS_LISTED_MAX).cloned().collect(),
        }
    }

    /// Returns a sentence for an event. It names no workload, which may be in another namespace.
    pub(crate) fn notice(&self) -> String {
        format!(
            "It cannot start while long-running workloads hold {}: {}",
            self.limit,
            self.remedy()
        )
    }

    /// Returns the changes that let the request start, or stop it from blocking others.
    pub fn remedy(&self) -> &'static str {
        match self.limit.kind {
            LimitKind::Limit => "scale those pods down, raise the limit, or request fewer slots",
            LimitKind::Lock => "scale those pods to zero, or delete the waiting request",
        }
    }
}

impl fmt::Display for BlockingServices {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<String> = self
            .listed
            .iter()
            .map(|workload| format!("{} {}/{}", workload.kind, workload.namespace, workload.name))
            .collect();
        if self.more > 0 {
            names.push(format!("{} more", self.more));
        }

        let names = names.join(", ");
        let limit = &self.limit;
        write!(
            formatter,
            "{limit} is held by {names}, whose pods do not finish"
        )
    }
}
