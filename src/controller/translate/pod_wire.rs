//! The parts of a pod that are read from the API server's JSON.
//!
//! Pods are most of what a controller reads: twice for each grant, once as the answer and once from the watch. So only the
//! few fields that are used are parsed, directly from the text (the managed fields of a pod are half of it). Decides
//! nothing. Tested in `guarded` and by what the API server really sends (`tests/it`).

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::guarded::{MetaWire, Wire};
#[cfg(feature = "cli")]
use crate::api::names;

/// The parts of a pod that are read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct PodWire {
    pub(crate) metadata: MetaWire,
    pub(super) spec: PodSpecWire,
    pub(crate) status: PodStatusWire,
}

#[cfg(feature = "cli")]
impl PodWire {
    /// The scheduling gates that are not ours.
    pub(crate) fn other_gates(&self) -> impl Iterator<Item = &str> {
        let gates = self.spec.scheduling_gates.iter();
        gates
            .map(|gate| gate.name.as_str())
            .filter(|name| *name != names::GATE)
    }
}

impl Wire for PodWire {
    const WORD: &'static str = "pod";

    fn metadata(&self) -> &MetaWire {
        &self.metadata
    }
}

/// The parts of a pod's spec that are read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PodSpecWire {
    pub(super) node_name: Option<String>,
    pub(super) priority: Option<i32>,
    pub(super) scheduling_gates: Vec<GateWire>,
    pub(super) containers: Vec<IgnoredAny>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct GateWire {
    pub(super) name: String,
}

/// The parts of a pod's status that are read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct PodStatusWire {
    pub(crate) phase: Option<String>,
    /// Only used in texts for people.
    #[cfg(feature = "cli")]
    pub(crate) reason: Option<String>,
    pub(crate) message: Option<String>,
    pub(crate) conditions: Vec<ConditionWire>,
    pub(super) container_statuses: Vec<ContainerStatusWire>,
    pub(super) init_container_statuses: Vec<ContainerStatusWire>,
    pub(super) ephemeral_container_statuses: Vec<ContainerStatusWire>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ConditionWire {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(super) status: String,
    #[serde(default, rename = "observedGeneration")]
    pub(super) observed_generation: Option<i64>,
    #[serde(default)]
    pub(crate) reason: Option<String>,
    /// Only used in texts for people.
    #[cfg(feature = "cli")]
    #[serde(default)]
    pub(crate) message: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ContainerStatusWire {
    #[serde(default)]
    pub(super) state: StateWire,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct StateWire {
    pub(super) running: Option<IgnoredAny>,
    pub(super) terminated: Option<IgnoredAny>,
}
