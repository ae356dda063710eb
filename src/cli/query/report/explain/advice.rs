//! Collects the advice about one request that needs further API requests.

use super::rollout::Inspector;
use super::{Explanation, holders, template};
use crate::cli::args::Server;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::snapshot::Snapshot;

/// Additions to an [`Explanation`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::cli) struct Advice {
    /// Clauses to append to the message.
    pub(in crate::cli) clauses: Vec<String>,
    /// A command that replaces the suggested one.
    command: Option<String>,
}

impl Advice {
    /// Reads the workload of a waiting request and the holders that block it.
    pub(in crate::cli) async fn for_waiting(
        server: &Server,
        request: &RequestInfo,
        snapshot: &Snapshot,
    ) -> Self {
        let mut inspector = Inspector::new(&server.client, snapshot);
        let (outdated, rollout, blocking) = tokio::join!(
            template::outdated(server, request, snapshot),
            inspector.diagnose(request),
            holders::blocking(server, request, snapshot),
        );

        let (outdated, command) = outdated
            .map(|outdated| (outdated.message, outdated.command))
            .unzip();
        let rollout = rollout.map(|rollout| rollout.advice);
        let clauses = outdated.into_iter().chain(rollout).chain(blocking);
        Self {
            clauses: clauses.collect(),
            command: command.flatten().map(|command| command.to_string()),
        }
    }

    /// Adds the advice to an explanation.
    pub(in crate::cli) fn add_to(&self, explanation: &mut Explanation) {
        explanation.append(&self.clauses);
        explanation.command = self.command.clone().or(explanation.command.take());
    }
}
