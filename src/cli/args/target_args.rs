//! The KEY argument and `--lock` flag of the commands that act on one limit or lock.

use super::{Scope, Server, lock_name, target};
use crate::cli::error::CliError;
use crate::ledger::LimitKey;

/// Arguments that identify a limit or lock.
#[derive(Debug, clap::Args)]
pub(crate) struct TargetArgs {
    /// Limit or lock, such as matlab, build:worker-1, licences/ansys or lock/production.
    #[arg(value_name = "KEY")]
    key: String,
    /// Treat KEY as a lock, as if it were prefixed with lock/.
    #[arg(long)]
    lock: bool,
}

impl TargetArgs {
    /// Connects and resolves KEY, which may be the name of an existing lock. An invalid key is
    /// reported before connecting.
    pub(crate) async fn open(&self, scope: &Scope) -> Result<(Server, LimitKey), CliError> {
        lock_name::check(&self.key, self.lock)?;
        let server = scope.open().await?;
        let target =
            lock_name::resolve(&server.client, &self.key, self.lock, &server.namespace).await?;
        Ok((server, target))
    }

    /// Parses KEY as a key, using `namespace` if KEY has none.
    pub(crate) fn target(&self, namespace: &str) -> Result<LimitKey, CliError> {
        target::parse(&self.key, self.lock, namespace)
    }
}
