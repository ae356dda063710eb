//! IPC messages from the keeper to `sluice acquire`.

use serde::{Deserialize, Serialize};

use super::Acquired;
use crate::cli::acquire::acquisition::name_variables::NameVariables;

/// A keeper message, encoded as one line of JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum KeeperMessage {
    /// The reason the request is still waiting.
    Waiting(String),
    /// A warning about an option that was not fully applied.
    Warning(String),
    /// The request was granted.
    Granted(Acquired, NameVariables),
    /// The request failed, and the keeper is exiting.
    Failed {
        /// Exit code for `sluice acquire`.
        code: u8,
        /// The error message.
        message: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::acquire::process::ipc::{encode, messages};

    #[test]
    fn keeper_messages_round_trip() {
        let acquired = Acquired {
            claim: "c".to_owned(),
            namespace: "team".to_owned(),
            tokens: "gpu=1".to_owned(),
            lock_tokens: String::new(),
            slot_names: [("gpu".to_owned(), vec!["2".to_owned()])].into(),
            keeper: 7,
        };
        let failed = KeeperMessage::Failed {
            code: 124,
            message: "late\nand long".to_owned(),
        };
        let expected = [
            KeeperMessage::Waiting("no free slots".to_owned()),
            KeeperMessage::Granted(acquired, [("UNSET".to_owned(), None)].into()),
            failed,
        ];
        let sent: Vec<u8> = expected.iter().flat_map(encode).collect();
        assert!(messages::<KeeperMessage>(sent.as_slice()).eq(expected));
    }
}
