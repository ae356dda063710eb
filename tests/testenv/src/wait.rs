//! Polls a condition until a deadline.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

/// The time between two checks.
const POLL: Duration = Duration::from_millis(50);

/// Waits until `condition` is true. An error of the condition ends the wait, and so does the deadline, even if the condition
/// hangs.
pub(crate) async fn until<F>(
    what: &str,
    patience: Duration,
    logs: &Path,
    condition: impl Fn() -> F,
) -> Result<()>
where
    // This is no async closure, because tests spawn tasks that wait here, and the future could not be declared Send.
    F: Future<Output = Result<bool>>,
{
    let deadline = Instant::now() + patience;
    let looks = async {
        while !condition().await? {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    };
    match tokio::time::timeout_at(deadline.into(), looks).await {
        Ok(result) => result,
        Err(_) => Err(Error::Deadline {
            what: what.to_owned(),
            seconds: patience.as_secs(),
            directory: logs.to_owned(),
        }),
    }
}
