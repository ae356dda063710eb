//! The output of `sluice hold`: the claim, its end time, its fencing tokens and its slot names.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::Arguments;
use super::end_time::Hold;
use crate::api::claim::ClaimGrant;
use crate::api::granted::GrantedKind;
use crate::api::slot_names::{first_segment, group_names};
use crate::api::status::LockMode;
use crate::cli::acquire::acquisition::held::{display_key, format_tokens};
use crate::cli::acquire::acquisition::keys::OnDemandNames;
use crate::cli::acquire::acquisition::name_variables::NameVariables;
use crate::cli::acquire::acquisition::{export, name_variables};
use crate::cli::acquire::script::owner;
use crate::cli::error::CliError;
use crate::cli::output::table::printable;
use crate::cli::output::{self, format, local_time};
use crate::client::Token;

/// A hold that was acquired or extended.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HoldOutput {
    /// Name of the claim.
    claim: String,
    /// Namespace of the claim.
    namespace: String,
    /// Time at which the hold ends.
    until: String,
    /// Fencing tokens of limits, such as `db=1795255800000042`.
    tokens: String,
    /// Fencing tokens of locks.
    lock_tokens: String,
    /// Slot names by key, such as `{"gpu:worker-1": ["2", "3"]}`. Only for named limits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    slot_names: BTreeMap<String, Vec<String>>,
}

/// Prints a hold in the format that the arguments select.
pub(super) fn print(
    arguments: &Arguments,
    namespace: &str,
    hold: &Hold,
    on_demand: &OnDemandNames,
) -> Result<(), CliError> {
    let grants = &hold.claim.status.grants;
    let tokens: Vec<Token> = grants.iter().map(token).collect();
    let named = grants.iter().filter(|grant| !grant.slot_names.is_empty());
    let result = HoldOutput {
        claim: hold.claim.name.clone(),
        namespace: namespace.to_owned(),
        until: format::time(hold.until),
        tokens: format_tokens(&tokens, namespace, false),
        lock_tokens: format_tokens(&tokens, namespace, true),
        slot_names: named
            .map(|grant| {
                (
                    display_key(&token(grant), namespace),
                    grant.slot_names.clone(),
                )
            })
            .collect(),
    };

    if arguments.export {
        let HoldOutput {
            claim,
            tokens,
            lock_tokens,
            ..
        } = &result;
        let commands = export::commands(claim, tokens, lock_tokens, &variables(grants)?);
        return output::print(&(commands + &owner::export_hold(claim)));
    }

    arguments.output.one(&result, || {
        let held: Vec<String> = grants
            .iter()
            .map(|grant| describe(grant, namespace, on_demand))
            .collect();
        let until = local_time::format(hold.until, hold.now);
        let line = format!(
            "claim/{} holds {} until {until}",
            result.claim,
            held.join(", ")
        );
        printable(&line) + "\n"
    })
}

fn token(grant: &ClaimGrant) -> Token {
    Token {
        lock: grant.kind == GrantedKind::Lock,
        namespace: grant.namespace.clone(),
        key: grant.key.clone(),
        slots: grant.slots.unwrap_or(0).unsigned_abs(),
        token: grant.token,
    }
}

/// Formats a grant as it is requested, followed by its slot names: `gpu=2 (0,1)`.
fn describe(grant: &ClaimGrant, namespace: &str, on_demand: &OnDemandNames) -> String {
    let key = display_key(&token(grant), namespace);
    let name = on_demand.iter().find(|(lock, _)| lock.as_str() == key);
    let key = name.map_or(key, |(_, name)| name.clone());

    let requested = match (grant.mode, grant.slots) {
        (Some(LockMode::Shared), _) => format!("lock/{key}:shared"),
        (Some(LockMode::Exclusive), _) => format!("lock/{key}"),
        (None, Some(slots @ 2..)) => format!("{key}={slots}"),
        (None, _) => key,
    };
    match grant.slot_names.as_slice() {
        [] => requested,
        names => format!("{requested} ({})", names.join(",")),
    }
}

/// Returns the environment variables for the slot names.
fn variables(grants: &[ClaimGrant]) -> Result<NameVariables, CliError> {
    let mentions = grants
        .iter()
        .filter_map(|grant| grant.lease()?.mention().ok());
    let names = grants
        .iter()
        .map(|grant| (&*grant.namespace, &*grant.key, &*grant.slot_names));
    let names = group_names(names, |key| first_segment(key).to_owned())
        .into_iter()
        .map(|(segment, names)| (segment, names.into_iter().map(str::to_owned).collect()));
    name_variables::build(&mentions.collect::<Vec<_>>(), &names.collect())
}
