//! Describes holds: claims that have an end time instead of a process that renews them.
//!
//! Everything comes from the claim, so a user who cannot read the claim learns nothing about it.

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::output::format::Time;
use crate::cli::output::local_time;
use crate::cli::output::table::printable;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::DESCRIBED_MAX;
use crate::ledger::{LimitKey, Micros};

/// A hold (`sluice hold`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub(crate) struct Hold {
    /// Namespace of the claim.
    namespace: String,
    /// Name of the claim.
    name: String,
    /// User who owns the hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// Reason for the hold (`spec.holder`).
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    /// End time. May be in the past while the hold is expiring.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) until: Option<Time>,
}

impl Hold {
    /// Returns `None` unless the request is a hold.
    pub(crate) fn of(request: &RequestInfo, now: Micros) -> Option<Self> {
        let view = &request.view;
        let claim = view.claim.as_ref().filter(|claim| claim.until.is_some())?;
        Some(Self {
            namespace: view.namespace.to_string(),
            name: view.name.to_string(),
            user: claim.user.as_ref().map(|user| printable(user.as_str())),
            holder: request.holder.clone(),
            until: claim.hold_end(now).map(Time),
        })
    }

    /// Returns `held by ana until 18:04 CET ("demo")`, or `requested by ana` if it has no end time.
    pub(crate) fn summary(&self, now: Micros) -> String {
        let user = self.user.as_deref().unwrap_or("an unknown user");
        let reason = quoted(self.holder.as_deref());
        match self.until.map(|until| until.0) {
            None => format!("requested by {user}{reason}"),
            Some(end) if end <= now => format!("held by {user} and expiring{reason}"),
            Some(end) => {
                let end = local_time::format(end, now);
                format!("held by {user} until {end}{reason}")
            }
        }
    }
}

/// Returns a holder description as a suffix for a name: ` ("demo")`. Empty if there is none.
pub(crate) fn quoted(description: Option<&str>) -> String {
    description.map_or_else(String::new, |text| {
        format!(" (\"{}\")", text.replace('"', "\\\""))
    })
}

/// Returns the user and the end time of a request. Both are `None` unless it is a hold.
pub(crate) fn user_and_end(
    request: Option<&RequestInfo>,
    now: Micros,
) -> (Option<String>, Option<Time>) {
    request
        .and_then(|request| Hold::of(request, now))
        .map(|hold| (hold.user, hold.until))
        .unwrap_or_default()
}

/// Formats an end time for a table.
pub(crate) fn end_cell(until: Option<Time>, now: Micros) -> String {
    match until {
        None => String::new(),
        Some(Time(end)) if end <= now => "expiring".to_owned(),
        Some(Time(end)) => local_time::format(end, now),
    }
}

/// Returns the granted holds among these holders, the first to end first.
pub(crate) fn among<'a>(holders: impl Iterator<Item = &'a RequestInfo>, now: Micros) -> Vec<Hold> {
    let mut holds: Vec<Hold> = holders
        .filter_map(|holder| Hold::of(holder, now))
        .filter(|hold| hold.until.is_some())
        .collect();
    holds.sort_by_key(|hold| hold.until);
    holds
}

/// Returns the holds of a limit or lock and of its workers, the first to end first.
pub(crate) fn of_limit(snapshot: &Snapshot, key: &LimitKey) -> Vec<Hold> {
    let holders = snapshot
        .with_workers(key)
        .into_iter()
        .flat_map(leases::entries)
        .filter_map(|(lease, _)| snapshot.requests.get(&lease.uid));
    among(holders.map(|holder| &**holder), snapshot.now)
}

/// Returns a line for each of the first [`DESCRIBED_MAX`] holds, and one that counts the others.
pub(crate) fn lines(holds: &[Hold], now: Micros) -> Vec<String> {
    let line = |hold: &Hold| {
        format!(
            "claim {}/{} is {}",
            hold.namespace,
            hold.name,
            hold.summary(now)
        )
    };
    let mut lines: Vec<String> = holds.iter().take(DESCRIBED_MAX).map(line).collect();

    let more = holds.len().saturating_sub(DESCRIBED_MAX);
    if more > 0 {
        lines.push(format!("and {more} more with a later end time"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures::{self, NOW};
    use crate::cli::query::read::claims;

    #[test]
    fn hold_summary_has_user_reason_and_applicable_end_time() {
        let summary = |claim| Hold::of(&claims::read(claim), NOW).map(|it| it.summary(NOW));
        let hold = || fixtures::hold("h", "14:10:00");
        let end = local_time::format(Micros(NOW.0 + 4 * 3_600_000_000), NOW);
        assert_eq!(
            summary(hold()).unwrap(),
            format!("held by ana until {end} (\"demo\")")
        );
        assert_eq!(
            summary(fixtures::hold("h", "10:09:55")).unwrap(),
            "held by ana and expiring (\"demo\")"
        );

        let mut waiting = hold();
        waiting.data["status"] = json!({});
        waiting.data["spec"]["user"] = "a\u{1b}[2J".into();
        waiting.data["spec"]["holder"] = "a \"b\"\n".into();
        assert_eq!(
            summary(waiting).unwrap(),
            r#"requested by a\u{1b}[2J ("a \"b\"\n")"#
        );

        let mut ordinary = hold();
        ordinary.data["spec"]["renew"] = json!({"seq": 1});
        assert_eq!(summary(ordinary), None);
    }
}
