//! Fencing tokens, and references to detached slots.

use serde::{Deserialize, Serialize};

use sluice_api::claim::ClaimGrant;
use sluice_api::granted::GrantedKind;

/// A fencing token, which is greater than that of every earlier holder of the same limit or lock.
///
/// Send it with every write, so that the receiver can reject writes from a holder that has
/// unknowingly lost its slots.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let slots = Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().wait()?;
/// for token in slots.tokens() {
///     println!("{}/{}: {} slots, token {}", token.namespace, token.key, token.slots, token.token);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// True for a lock, false for a limit.
    pub lock: bool,
    /// Namespace of the limit or lock.
    pub namespace: String,
    /// Key of the limit or lock.
    pub key: String,
    /// Number of slots held; 0 for a lock.
    pub slots: u32,
    /// The token value.
    pub token: i64,
}

impl From<&ClaimGrant> for Token {
    fn from(grant: &ClaimGrant) -> Self {
        Self {
            lock: grant.kind == GrantedKind::Lock,
            namespace: grant.namespace.clone(),
            key: grant.key.clone(),
            slots: grant
                .slots
                .and_then(|slots| u32::try_from(slots).ok())
                .unwrap_or(0),
            token: grant.token,
        }
    }
}

/// A reference to detached slots. It can be resumed once, in any process, until the lease expires.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// # let slots = client.concurrency("matlab").own_claim().acquire().await?;
/// if let Ok(claim) = slots.detach() {
///     let sent = serde_json::to_string(&claim)?;      // to another process, which resumes it
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRef {
    /// Namespace of the claim.
    pub namespace: String,
    /// Name of the claim.
    pub name: String,
    /// UID of the claim.
    pub uid: String,
    /// The session that held the claim.
    pub session: String,
}
