//! The options for an outage: `--on-loss`, `--grace` and `--if-unavailable`.
//!
//! The SDK implements the first and the last. Tested in `tests/it/cli/common/outage.rs`.

use std::time::Duration;

use crate::cli::acquire::process::deadlines::Deadlines;
use crate::cli::args::{Server, seconds, target};
use crate::cli::error::CliError;
use crate::cli::query::model::leases;
use crate::cli::query::read::limits;
use crate::client::store::Retry;
use crate::client::{self, Slots};
use crate::controller::translate;
use crate::ledger::bounds::EXPIRY_MARGIN;
use crate::ledger::{LimitKey, LimitKind};

/// The options of a command for an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Outages")]
pub(crate) struct OutageOptions {
    /// Action to take if the lease expires while CMD is running.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    pub(crate) on_loss: OnLoss,
    /// Time between SIGTERM and SIGKILL if the slots are lost, such as 30s. At most half the lease
    /// plus the limit's lockDelaySeconds. Defaults to at most 5s.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<u32>)]
    pub(crate) grace: Option<u32>,
    /// Action to take if the API server or the controller does not respond.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    pub(crate) if_unavailable: IfUnavailable,
}

/// The action to take if the lease expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OnLoss {
    /// Stop the command.
    #[default]
    Stop,
    /// Keep the command running, possibly beyond the limit, and count it again when possible.
    Continue,
}

/// The action to take in an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum IfUnavailable {
    /// Wait, then fail.
    #[default]
    Fail,
    /// Proceed without slots after 2 to 12 s, or 30 s if already queued.
    Proceed,
}

impl From<OnLoss> for client::OnLoss {
    fn from(value: OnLoss) -> Self {
        match value {
            OnLoss::Stop => Self::Stop,
            OnLoss::Continue => Self::Continue,
        }
    }
}

impl From<IfUnavailable> for client::IfUnavailable {
    fn from(value: IfUnavailable) -> Self {
        match value {
            IfUnavailable::Fail => Self::Fail,
            IfUnavailable::Proceed => Self::Proceed,
        }
    }
}

/// A grace period that fits the granted lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grace {
    pub(super) period: Duration,
    /// The shortest lock delay of the held limits and locks.
    pub(super) lock_delay: Duration,
}

impl OutageOptions {
    /// Validates `--grace` against the granted lease.
    pub(super) async fn grace_for(
        &self,
        server: &Server,
        slots: &Slots,
    ) -> Result<Option<Grace>, CliError> {
        let Some(period) = self
            .grace
            .map(|seconds| Duration::from_secs(seconds.into()))
        else {
            return Ok(None);
        };

        let mut lock_delay = Duration::ZERO;
        if let Some((_, lease)) = slots.lease()
            && self.on_loss == OnLoss::Stop
        {
            lock_delay = shortest_lock_delay(server, slots, lease).await;
            let longest = Deadlines::longest_grace(lease, lock_delay);
            if period > longest {
                return Err(CliError::Usage(format!(
                    "--grace: {} s exceeds the maximum of {} s, which is half the lease plus \
                     the lock delay; raise --lease or the limit's lockDelaySeconds",
                    period.as_secs(),
                    longest.as_secs()
                )));
            }
        }
        Ok(Some(Grace { period, lock_delay }))
    }
}

/// Reads the lock delays that the leases recorded at their grant. A limit that cannot be read
/// counts as having none.
async fn shortest_lock_delay(server: &Server, slots: &Slots, lease: Duration) -> Duration {
    let uid = slots.uid().unwrap_or_default();
    let read = async |key: LimitKey| {
        let object = Retry::SHORT.run(|| limits::find(server, &key)).await;
        let limit = translate::limit(key.kind, object.ok()??);
        let linger = leases::entries(&limit)
            .map(|(lease, _)| lease)
            .find(|entry| entry.uid.as_str() == uid)?
            .linger?;
        // The recorded time covers the lease's expiry too, and is rounded up to whole seconds.
        let expiry = lease.as_secs() + lease.as_secs().div_ceil(EXPIRY_MARGIN);
        Some(Duration::from_millis(linger.0).saturating_sub(Duration::from_secs(expiry)))
    };

    let mut delays = Vec::new();
    for token in slots.tokens() {
        let kind = if token.lock {
            LimitKind::Lock
        } else {
            LimitKind::Limit
        };
        let delay = match token.key.parse() {
            Ok(key) => read(target::of(kind, &token.namespace, &key)).await,
            Err(_) => None,
        };
        delays.push(delay.unwrap_or_default());
    }
    delays.into_iter().min().unwrap_or_default()
}
