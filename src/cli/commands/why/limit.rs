//! `sluice why lock/NAME` and `sluice why climit/NAME`: reports the state of a limit or lock and
//! the problems of its holders. Tested in `tests/it/cli/unhealthy.rs`.

use serde::Serialize;

use crate::cli::args::Server;
use crate::cli::args::kind;
use crate::cli::args::target::qualified_args;
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::cli::output::{self, Output};
use crate::cli::query::{limits, named_slots, rows, unhealthy};
use crate::ledger::{LimitKey, Micros, Reason};

/// The output for a limit or lock.
#[derive(Debug, Serialize)]
struct LimitExplanation {
    kind: String,
    namespace: String,
    name: String,
    /// `AwaitingProof`, or the reason of the `Ready` condition.
    reason: String,
    message: String,
    notes: Vec<String>,
}

pub(super) async fn run(server: &Server, key: &LimitKey, output: &Output) -> Result<(), CliError> {
    let object = limits::get(server, key).await?;
    let now = Micros(server.clock.micros());
    let limit = limits::read(key.kind, object, now);
    let report = unhealthy::inspect(&server.client, &[&limit], None, now).await;
    let mut notes = server.warnings([key.namespace.as_str()]).await;
    if report.unread > 0 {
        let pods = format::counted(report.unread, "holder pod");
        notes.push(format!("failed to read {pods}; check your permissions"));
    }
    notes.extend(named_slots::notes(&limit));
    let row = rows::limit(&limit);
    let holders = format::counted(rows::entries(&limit).count(), "holder");
    let mut lines = vec![format!("{holders}, {} waiting", row.waiting)];
    lines.extend((row.ready != Some(true)).then_some(row.message));
    lines.extend(unhealthy::messages(&report.unhealthy));
    let explanation = LimitExplanation {
        kind: kind::resource(key.kind).kind,
        namespace: row.namespace,
        name: row.name,
        reason: match report.unhealthy.iter().any(|it| it.needs_proof) {
            true => Reason::AwaitingProof.to_string(),
            false if row.reason.is_empty() => Reason::NoController.to_string(),
            false => row.reason,
        },
        message: lines.join("; "),
        notes,
    };
    output.one(&explanation, || {
        output::print_notes(&explanation.notes);
        let lines: Vec<String> = lines.iter().map(|it| printable(it)).collect();
        let cli_target = qualified_args(key);
        format!(
            "{key}: {}\n{}\nrun `sluice holders {cli_target}` to list the holders, or `sluice queue {cli_target}` to list the queue\n",
            explanation.reason,
            lines.join("\n")
        )
    })
}
