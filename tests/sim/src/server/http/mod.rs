//! The HTTP interface of the modelled server, for the real transports of the SDK and the controller.
//!
//! It only converts. Storage, preconditions and validation are those of the typed requests. The caller
//! adds latency, and delivers the events of a watch.

mod read;
mod request;
mod write;

use http::{Method, Response, StatusCode};
use serde_json::json;
use sluice::controller::transport::Failure;

use super::{Server, Writer};
pub use request::ApiRequest;

/// The kinds that discovery lists for every API group. Mutating policies are not served.
const SERVED: [&str; 11] = [
    "concurrencylimits",
    "locks",
    "slotclaims",
    "jobs",
    "leases",
    "events",
    "priorityclasses",
    "selfsubjectreviews",
    "mutatingwebhookconfigurations",
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
];

impl Server {
    /// Handles a request that is not a watch.
    pub fn respond(&mut self, by: Writer, request: &ApiRequest) -> Response<String> {
        let failure = match self.handle(by, request) {
            Ok(body) => return Response::new(body),
            Err(failure) => failure,
        };

        let (code, reason) = match failure {
            Failure::NotFound(_) => (StatusCode::NOT_FOUND, "NotFound"),
            Failure::Conflict(_) if request.method == Method::POST => {
                (StatusCode::CONFLICT, "AlreadyExists")
            }
            Failure::Conflict(_) => (StatusCode::CONFLICT, "Conflict"),
            _ => (StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
        };
        let mut status = json!({"kind": "Status", "code": code.as_u16(), "reason": reason,
            "message": failure.to_string(), "details": {}});
        if is_served(request) {
            status["details"] = json!({"kind": request.plural, "name": request.name});
        }

        let mut response = Response::new(status.to_string());
        *response.status_mut() = code;
        response
    }

    fn handle(&mut self, by: Writer, request: &ApiRequest) -> Result<String, Failure> {
        let body = match (request.verb(), request.plural.as_str()) {
            _ if !is_served(request) => return Err(Failure::NotFound(request.plural.clone())),
            (_, "") => json!({"resources": SERVED.map(|name| json!({"name": name}))}),
            (_, "selfsubjectreviews") => json!({"status": {"userInfo": {"username": "user"}}}),
            (_, "events") => request.body.clone(),
            ("LIST", _) => {
                json!({"apiVersion": "v1", "kind": "List", "items": self.manifests(request),
                "metadata": {"resourceVersion": self.version().to_string()}})
            }
            ("GET", _) => return self.body(request, &request.name),
            _ => return self.write(by, request),
        };
        Ok(body.to_string())
    }
}

fn is_served(request: &ApiRequest) -> bool {
    !request.plural.starts_with("mutatingadmission")
}
