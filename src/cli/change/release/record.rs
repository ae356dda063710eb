//! The audit event for a forced release. If the event cannot be created, nothing is released.

use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::events::v1::Event;
use kube::api::{Api, DynamicObject, PostParams};
use serde_json::{Value, json};

use super::ReleaseTarget;
use crate::api::names;
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::args::kind;
use crate::cli::error::{CliError, failed, render_error};
use crate::controller::transport::EventTime;
use crate::ledger::{LimitKey, Micros};

/// The `reportingController` of events created by this command.
const REPORTER: &str = "sluice.dev/cli";
/// The API server's limit on the `note` of an event.
const NOTE_BYTES_MAX: usize = 1024;

/// Creates an event that records who released which slots, and why.
pub(super) async fn record(
    server: &Server,
    target: &LimitKey,
    object: &DynamicObject,
    holder: &ReleaseTarget,
    reason: &str,
) -> Result<(), CliError> {
    let user = user(server).await;
    let holds = holder.holds.as_deref().unwrap_or_default();
    let request = format!(
        "{user} requested the release of {holds} from {holder}, whose termination is not confirmed"
    );
    let note = note(&request, reason);

    let now = Micros(server.clock.micros());
    let event = event(target, object, &note, now);
    let event: Event = serde_json::from_value(event).map_err(render_error)?;
    let api: Api<Event> = Api::namespaced(server.client.clone(), target.namespace.as_str());
    let error = match api.create(&PostParams::default(), &event).await {
        Ok(_) => return Ok(()),
        // The name is unique, so a copy of this request has created the event.
        Err(kube::Error::Api(status)) if status.is_already_exists() => return Ok(()),
        Err(error) => error,
    };

    let source = apiserver::verify(&server.client, api.resource_url(), error).await;
    let namespace = &target.namespace;
    let what =
        format!("nothing was released: failed to create the audit event in namespace {namespace}");
    Err(failed(what, source))
}

/// Appends the escaped reason to `request`, and truncates the result to fit an event.
fn note(request: &str, reason: &str) -> String {
    // Text between backticks is displayed as a command.
    let mut note = format!("{request}: {:?}", reason.replace('`', "'"));
    if note.len() > NOTE_BYTES_MAX {
        let ellipsis = "...";
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX - ellipsis.len()));
        note.push_str(ellipsis);
    }
    note
}

/// Returns the user name that the API server authenticated.
async fn user(server: &Server) -> String {
    let reviews: Api<SelfSubjectReview> = Api::all(server.client.clone());
    let review = SelfSubjectReview::default();
    let response = reviews.create(&PostParams::default(), &review).await;
    // The event is still useful without the name, which is also in the server's audit log.
    response
        .ok()
        .and_then(|review| review.status?.user_info?.username)
        .unwrap_or_else(|| "an unknown user".to_owned())
}

fn event(target: &LimitKey, object: &DynamicObject, note: &str, now: Micros) -> Value {
    let time = EventTime::new(now);
    let name = target.name.as_str();
    let namespace = target.namespace.as_str();
    json!({
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {
            "name": time.name(name),
            "namespace": namespace,
        },
        "eventTime": time.timestamp(),
        "reportingController": REPORTER,
        "reportingInstance": "sluice",
        "action": "Release",
        "reason": "ReleaseRequested",
        "regarding": {
            "apiVersion": names::API_VERSION,
            "kind": kind::resource(target.kind).kind,
            "namespace": namespace,
            "name": name,
            "uid": object.metadata.uid,
        },
        "note": note,
        "type": "Warning",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_is_escaped_and_fits_an_event() {
        assert_eq!(
            note("released", "gone\n\u{1b}[2J \"a\" `b`"),
            r#"released: "gone\n\u{1b}[2J \"a\" 'b'""#
        );
        for character in ["\u{1b}", "障"] {
            let note = note("released", &character.repeat(500));
            assert!(note.len() <= 1024 && note.ends_with("..."), "{note}");
        }
    }
}
