//! `sluice why lock/NAME` and `sluice why climit/NAME`: reports the state of a limit or lock and
//! describes its holders. Tested in `tests/it/cli/unhealthy.rs`.

use serde::Serialize;

use crate::cli::args::Server;
use crate::cli::args::kind;
use crate::cli::args::target::qualified_args;
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::cli::output::{self, Output};
use crate::cli::query::holds::{self, Hold};
use crate::cli::query::lock_names::LockNames;
use crate::cli::query::request::{self, HolderInfo};
use crate::cli::query::unhealthy::{self, CLAIMS_MAX, DESCRIBED_MAX};
use crate::cli::query::{limits, named_slots, rows};
use crate::ledger::{HolderKind, Lease, LimitKey, LimitObject, Micros, Reason};

/// The output for a limit or lock.
#[derive(Debug, Serialize)]
struct LimitExplanation {
    kind: String,
    namespace: String,
    name: String,
    #[serde(rename = "lockName", skip_serializing_if = "Option::is_none")]
    lock_name: Option<String>,
    /// `AwaitingProof`, or the reason of the `Ready` condition.
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    holds: Vec<Hold>,
    notes: Vec<String>,
}

pub(super) async fn run(
    server: &Server,
    key: &LimitKey,
    mut notes: Vec<String>,
    output: &Output,
) -> Result<(), CliError> {
    let object = limits::get(server, key).await?;
    let now = Micros(server.clock.micros());
    let names = LockNames::of(key, &object);
    let limit = limits::read(key.kind, object, now);
    let report = unhealthy::inspect(&server.client, &[&limit], None, now).await;
    notes.extend(server.warnings([key.namespace.as_str()]).await);
    if let Some((count, failure)) = &report.unread {
        let pods = format::counted(count, "holder pod");
        notes.push(format!("failed to read {pods}: {failure}"));
    }
    let claims = rows::leases(&limit).into_iter().map(|it| it.0);
    let claims = request::keys(
        claims
            .filter(|it| it.kind == HolderKind::Claim)
            .take(CLAIMS_MAX),
    );
    let (claims, failure) =
        request::lookup_with_failure(&server.client, HolderKind::Claim, &claims).await;
    notes.extend(failure.map(|it| format!("failed to read some claims: {it}")));
    notes.extend(named_slots::notes(&limit));
    let row = rows::limit(&limit);
    let shortage = row.shortage();
    let holders = format::counted(rows::entries(&limit).count(), "holder");
    let mut lines = vec![format!("{holders}, {} waiting", row.waiting)];
    lines.extend((row.ready != Some(true)).then_some(row.message));
    lines.extend(held_by(&limit, &claims));
    lines.extend(unhealthy::messages(&report.unhealthy));
    let explanation = LimitExplanation {
        kind: kind::resource(key.kind).kind,
        namespace: row.namespace,
        name: row.name,
        lock_name: names.get(key),
        reason: if report.unhealthy.iter().any(|it| it.needs_proof) {
            Reason::AwaitingProof.to_string()
        } else if row.reason.is_empty() {
            Reason::NoController.to_string()
        } else {
            row.reason
        },
        message: lines.join("; "),
        holds: holds::among(claims.values().flatten(), now),
        notes,
    };
    output.one(&explanation, || {
        output::print_notes(&explanation.notes);
        let mut lines: Vec<String> = lines.iter().map(|it| printable(it)).collect();
        lines.extend(holds::lines(&explanation.holds, now));
        // `Granting` is the reason of the `Ready` condition, which holds without a free slot too.
        let state = match shortage {
            Some(shortage) if explanation.reason == "Granting" => shortage,
            _ => &explanation.reason,
        };
        let cli_target = qualified_args(key);
        format!(
            "{}: {}\n{}\nrun `sluice holders {cli_target}` to list the holders, or `sluice \
             queue {cli_target}` to list the queue\n",
            names.label(key),
            state,
            lines.join("\n")
        )
    })
}

/// Names the oldest [`DESCRIBED_MAX`] holders, with the description of each claim that was read.
fn held_by(limit: &LimitObject, claims: &HolderInfo) -> Option<String> {
    let name = |(lease, _): &(&Lease, bool)| {
        let claim = claims.get(&lease.uid).and_then(Option::as_ref);
        let description = holds::quoted(claim.and_then(|it| it.holder.as_deref()));
        let kind = lease.kind.word();
        format!("{kind} {}/{}{description}", lease.namespace, lease.name)
    };
    let leases = rows::leases(limit);
    let mut names: Vec<String> = leases.iter().take(DESCRIBED_MAX).map(name).collect();
    let more = leases.len().saturating_sub(DESCRIBED_MAX);
    names.extend((more > 0).then(|| format!("{more} more")));
    (!names.is_empty()).then(|| format!("held by {}", names.join(", ")))
}
