//! Reads waiting and granted claims.
//!
//! If the user cannot read claims, or the CRD is missing, commands print a note and still display
//! limits, locks and pods.

use kube::Client;
use kube::api::{DynamicObject, ListParams};

use super::requests;
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::{self, Health, RequestInfo};
use crate::controller::translate;
use crate::ledger::{ClaimPhase, HolderKind, RequestView};

/// Parses a claim as the controller does.
pub(crate) fn read(object: DynamicObject, priority_max: Option<i32>) -> RequestInfo {
    let text = |part: &str, field: &str| {
        let text = object.data[part][field].as_str().unwrap_or_default();
        printable(text)
    };
    let reason = text("status", "reason");
    let message = text("status", "message");
    let holder = Some(text("spec", "holder")).filter(|holder| !holder.is_empty());
    let requested = object.data["spec"]["priority"].as_i64();
    let health = Health::of_claim(&object);

    let view = translate::claim(object, priority_max);
    RequestInfo {
        phase: phase(&view),
        raises_priority: priority_max.is_none()
            && requested.is_some_and(|requested| requested > i64::from(view.priority)),
        has_request: true,
        holder,
        workload: None,
        owner: None,
        template: None,
        unscheduled: None,
        other_gates: Vec::new(),
        unknown_annotation: None,
        rules: None,
        is_annotated_later: false,
        health,
        reported: (!reason.is_empty() || !message.is_empty()).then_some((reason, message)),
        view,
    }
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
    priority_max: Option<i32>,
) -> Result<Vec<RequestInfo>, CliError> {
    let mut found = Vec::new();
    let api = requests::api(client, HolderKind::Claim, namespace);
    list_pages(&api, "slotclaims", ListParams::default(), |object| {
        let claim = read(object, priority_max);
        if request::affects_order(&claim.view) {
            found.push(claim);
        }
    })
    .await?;
    Ok(found)
}
