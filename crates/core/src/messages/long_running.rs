//! Names the long-running workloads that a request is waiting for.

use std::fmt;

use super::manual;
use crate::data::bounds::HOLDERS_LISTED_MAX;
use crate::data::{BlockingPods, LimitKey, LimitKind, Name, Shortage, Workload};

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

    /// Returns a clause such as `until Deployment ns/web releases slots of limit ns/db; its pods do
    /// not finish by themselves`. It is also true if the workload is about to release them.
    pub fn until_released(&self) -> String {
        let names = self.names();
        let held = self.held();
        match self.listed.len() {
            1 => format!("until {names} releases {held}; its pods do not finish by themselves"),
            _ => format!(
                "until one of {names} releases {held}; their pods do not finish by themselves"
            ),
        }
    }

    /// Returns a sentence for an event. It names no workload, which may be in another namespace.
    pub(crate) fn notice(&self) -> String {
        format!(
            "It waits until long-running workloads release {}; their pods do not finish by themselves",
            self.held()
        )
    }

    fn held(&self) -> String {
        match self.limit.kind {
            LimitKind::Limit => format!("slots of {}", self.limit),
            LimitKind::Lock => self.limit.to_string(),
        }
    }

    fn names(&self) -> String {
        let mut names: Vec<String> = self
            .listed
            .iter()
            .map(|workload| format!("{} {}/{}", workload.kind, workload.namespace, workload.name))
            .collect();
        if self.more > 0 {
            names.push(format!("{} more", self.more));
        }
        names.join(", ")
    }
}

impl fmt::Display for BlockingServices {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = &self.limit;
        let names = self.names();
        write!(
            formatter,
            "{limit} is held by {names}, whose pods do not finish"
        )
    }
}

/// The description of the [`BlockingPods`] of a waiting pod.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldPods {
    pub(crate) pods: BlockingPods,
    /// The workload's field that has its update strategy.
    strategy: &'static str,
    /// The section of the manual about that kind of workload.
    section: &'static str,
    pub(crate) is_behind_other_workload: bool,
}

impl OldPods {
    /// Returns `None` if the workload's kind has no known update strategy.
    pub(crate) fn new(pods: BlockingPods) -> Option<Self> {
        let (strategy, section) = match pods.workload.kind.as_str() {
            "Deployment" => (
                "spec.strategy",
                "workloads.md#deployments-rolling-updates-can-deadlock",
            ),
            "StatefulSet" => ("spec.updateStrategy", "workloads.md#statefulsets"),
            "DaemonSet" => ("spec.updateStrategy", "workloads.md#daemonsets"),
            _ => return None,
        };
        Some(Self {
            pods,
            strategy,
            section,
            is_behind_other_workload: false,
        })
    }

    /// Returns a clause such as `pods of its own Deployment web hold limit ns/db`, to follow "old".
    pub fn holding(&self) -> String {
        let Workload { kind, name, .. } = &self.pods.workload;
        format!("pods of its own {kind} {name} hold {}", self.pods.limit)
    }

    /// Returns a clause about the request that is ahead, if it belongs to another workload.
    pub fn competitor(&self) -> Option<&'static str> {
        self.is_behind_other_workload.then_some(match self.pods.limit.kind {
            LimitKind::Limit => "another workload's request is ahead, and can get an old pod's slot",
            LimitKind::Lock => {
                "another workload's request is ahead, and can get the lock when an old pod stops"
            }
        })
    }

    /// Returns the address of the manual's section about this kind of rollout.
    pub fn link(&self) -> String {
        manual(self.section)
    }

    /// Returns the sentences for the waiting pod's event.
    ///
    /// The controller does not read workloads, so they must also be true during a rollout that
    /// finishes unaided. They state everything that the event's fields do.
    pub(crate) fn notice(&self) -> String {
        let beside = match self.pods.shortage {
            Shortage::Own => "",
            Shortage::LongRunning => " beside other long-running usage",
            Shortage::Temporary => " beside work that finishes",
        };
        let holding = format!("{}{beside}", self.holding());
        let link = self.link();
        match self.competitor() {
            Some(competitor) => format!("Old {holding}, but {competitor}; see {link}"),
            None => format!(
                "Old {holding}. Unless other capacity becomes free, the rollout continues only if \
                 {} lets Kubernetes stop one of them first; see {link}",
                self.strategy
            ),
        }
    }
}
