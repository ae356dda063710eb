//! The state that an explanation reports.

use serde::Serialize;

use crate::ledger::RequestPhase;

/// A [`RequestPhase`], or one of the states of an object that is not in the ledger. The variant
/// names are part of the JSON output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub(crate) enum State {
    Waiting,
    Granting,
    Aborting,
    Held,
    /// The object has terminated, or its claim was released.
    Ended,
    /// The object requests nothing from Sluice.
    NotOurs,
}

impl From<RequestPhase> for State {
    fn from(phase: RequestPhase) -> Self {
        match phase {
            RequestPhase::Waiting => Self::Waiting,
            RequestPhase::Granting => Self::Granting,
            RequestPhase::Aborting => Self::Aborting,
            RequestPhase::Held => Self::Held,
        }
    }
}
