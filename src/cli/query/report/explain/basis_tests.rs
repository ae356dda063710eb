//! Tests each row of the choice between the computation and the controller's statement.

use kube::api::DynamicObject;
use serde_json::json;

use super::explain;
use crate::cli::fixtures::{self, limit, waiting};
use crate::cli::query::model::request::Statement;
use crate::cli::query::model::visibility::Listing;

fn pod(name: &str, minute: u32, slots: &str) -> DynamicObject {
    waiting(name, minute, json!({"sluice.dev/slots": slots}))
}

/// Explains the last request to a member of `team`, who is denied the namespace `closed`.
fn explain_last(requests: &[DynamicObject], event: Option<(&str, &str)>) -> (String, String) {
    let shared = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    let limits = [
        limit("free", shared.clone(), &[]),
        limit("full", shared, &[("holder", 1)]),
        limit("local", json!({"slots": 1}), &[]),
    ];
    let mut snapshot = fixtures::snapshot(&limits, requests);
    fixtures::restrict(
        &mut snapshot,
        &[("team", Listing::Read), ("closed", Listing::Denied)],
    );

    let subject = fixtures::request(requests.last().unwrap());
    if let Some((reason, message)) = event {
        let event = Statement::new(reason, message);
        snapshot
            .events
            .insert(subject.view.uid.clone(), event.into());
    }
    let explanation = explain(&subject, &snapshot);
    (explanation.reason.into_owned(), explanation.message)
}

#[test]
fn statement_is_repeated_only_where_the_computation_has_a_gap() {
    let reserved = Some(("SlotsReserved", "stated"));
    let missing =
        "no slots within 5 s; the pod keeps waiting: limit team/typo does not exist; stated";
    // Each row has an earlier request, the subject's request and event, and its reason and message.
    #[rustfmt::skip]
    let table = [
        (None, "full", reserved, "WaitingForSlots", "is full"),
        (None, "local", reserved, "Granting", "being granted"),
        (None, "full", Some(("AbortRefused", "stated")), "AbortRefused", "stated"),
        (None, "closed/db", reserved, "SlotsReserved", "stated"),
        (None, "closed/db", Some(("OfNewerController", "stated")), "OfNewerController", "stated"),
        (None, "closed/db", None, "LimitNotReadable", "sluice-viewer role in namespace closed"),
        (None, "unlisted/db", reserved, "SlotsReserved", "stated"),
        (None, "unlisted/db", None, "Pending", "was not read"),
        (None, "typo", Some(("SlotTimeout", missing)), "SlotTimeout", "stated"),
        (None, "typo", reserved, "LimitNotFound", "write NAMESPACE/NAME"),
        (None, "free", reserved, "SlotsReserved", "stated"),
        (None, "free", Some(("LimitPaused", "stated")), "Pending", "may be ahead"),
        (None, "free", None, "Pending", "may be ahead"),
        (Some("free"), "free", reserved, "SlotsReserved", "stated"),
        (Some("local, closed/db"), "local", reserved, "SlotsReserved", "stated"),
    ];

    for (earlier, slots, event, reason, part) in table {
        let mut requests = Vec::from_iter(earlier.map(|slots| pod("earlier", 1, slots)));
        requests.push(pod("subject", 2, slots));
        let (actual, message) = explain_last(&requests, event);
        assert_eq!(actual, reason, "{slots}: {message}");
        assert!(message.contains(part), "{slots}: {message}");
        assert_eq!(
            message.contains("role"),
            reason == "LimitNotReadable",
            "{message}"
        );
        assert!(!message.contains("create it"), "{message}");
    }
}

#[test]
fn figures_of_a_claim_are_marked_as_possibly_outdated() {
    let spec = json!({"slots": [{"limit": "closed/db"}]});
    let status = json!({"phase": "Pending", "attempt": 0, "reason": "WaitingForSlots", "message": "2 ahead"});
    let (_, message) = explain_last(&[fixtures::claim("script", 1, spec, status)], None);
    assert_eq!(
        message,
        "2 ahead (from the claim's status, whose figures may be outdated)"
    );
}

#[test]
fn statement_about_a_missing_limit_is_matched_by_its_field_instead_of_its_message() {
    for (named, is_repeated) in [(Some("typo"), true), (Some("edited"), false), (None, true)] {
        let limit =
            named.map(|key| json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": key}));
        let status = json!({"phase": "Pending", "attempt": 0, "reason": "LimitNotFound",
            "message": "reworded", "limit": limit});
        let spec = json!({"slots": [{"limit": "typo"}], "ifMissing": "Wait"});
        let claim = fixtures::claim("script", 1, spec, status);
        let (reason, message) = explain_last(&[claim], None);
        assert_eq!(reason, "LimitNotFound");
        assert_eq!(message == "reworded", is_repeated, "{named:?}: {message}");
    }
}

#[test]
fn member_gets_a_suggestion_for_a_missing_limit_but_no_advice_to_create_it() {
    for (slots, expected) in [
        (
            "locak",
            "limit team/locak does not exist; did you mean local?",
        ),
        (
            "gpu:w1",
            "limit team/gpu:w1 does not exist, nor does a limit gpu with spec.perWorker; correct the \
             name, or write NAMESPACE/NAME for one in another namespace",
        ),
    ] {
        assert_eq!(explain_last(&[pod("subject", 1, slots)], None).1, expected);
    }
}
