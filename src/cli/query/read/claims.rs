//! Reads waiting and granted claims.
//!
//! If the user cannot read claims, or the CRD is missing, commands print a note and still display
//! limits, locks and pods.

use kube::Client;
use kube::api::{DynamicObject, ListParams};
use serde::Deserialize as _;
use serde_json::Value;

use super::requests;
use crate::api::claim::LimitReference;
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::{self, Health, RequestInfo, Statement};
use crate::controller::translate;
use crate::ledger::{ClaimPhase, HolderKind, RequestView};

/// Parses a claim as the controller does.
pub(crate) fn read(object: DynamicObject) -> RequestInfo {
    let holder = object.data["spec"]["holder"].as_str().map(printable);
    let reported = statement(&object.data["status"]);
    let requested = i32::deserialize(&object.data["spec"]["priority"]).ok();
    let health = Health::of_claim(&object);

    let view = translate::claim(object, None);
    RequestInfo {
        phase: phase(&view),
        raised_priority: requested.filter(|requested| *requested > view.priority),
        has_request: true,
        holder: holder.filter(|holder| !holder.is_empty()),
        workload: None,
        owner: None,
        template: None,
        unscheduled: None,
        other_gates: Vec::new(),
        unknown_annotation: None,
        rules: None,
        is_annotated_later: false,
        health,
        reported,
        view,
    }
}

/// Returns the reason and the message in a claim's status, if it has either.
fn statement(status: &Value) -> Option<Statement> {
    let [reason, message] = ["reason", "message"].map(|field| status[field].as_str().unwrap_or(""));
    let limit = LimitReference::deserialize(&status["limit"]).ok();
    (!reason.is_empty() || !message.is_empty()).then(|| Statement {
        limit: limit.as_ref().map(translate::event::referenced_limit),
        ..Statement::new(reason, message)
    })
}

/// Returns the display phase of a claim: the status phase, refined by `Releasing` and `Reusable`.
fn phase(view: &RequestView) -> String {
    match view
        .claim
        .as_ref()
        .map(|claim| (claim.phase, claim.release))
    {
        Some((ClaimPhase::Pending | ClaimPhase::Granted, true)) => "Releasing",
        Some((ClaimPhase::Granted, false)) if view.reuse().is_some() => "Reusable",
        Some((phase, _)) => phase.word(),
        None => "Unknown",
    }
    .to_owned()
}

/// Lists all claims that are waiting or granted.
pub(crate) async fn list_relevant(
    client: &Client,
    namespace: Option<&str>,
) -> Result<Vec<RequestInfo>, CliError> {
    let mut found = Vec::new();
    let api = requests::api(client, HolderKind::Claim, namespace);
    list_pages(&api, "slotclaims", ListParams::default(), |object| {
        let claim = read(object);
        if request::affects_order(&claim.view) {
            found.push(claim);
        }
    })
    .await?;
    Ok(found)
}
