//! Formats API server errors, adding a suggested fix where one is known.

use std::error::Error;

use kube::core::Status;

use crate::api::names;
use crate::client::Denial;

/// Returns `true` if the API server responded with 403 Forbidden.
pub(super) fn is_forbidden(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 403)
}

/// Returns the server's error message, or the reason the server was unreachable.
pub(super) fn describe(error: &kube::Error) -> String {
    let status = match error {
        kube::Error::Api(status) => status,
        // kube's wrapper adds nothing useful to this error, so report only the cause.
        kube::Error::Service(cause) => return error_chain(cause.as_ref()),
        _ => return error_chain(error),
    };
    let message = if status.message.is_empty() {
        format!(
            "the server responded with {} {}",
            status.code, status.reason
        )
    } else {
        status.message.clone()
    };

    if status.code == 403 {
        return Denial::of(&message)
            .advice()
            .map_or_else(|| message.clone(), |advice| format!("{message}; {advice}"));
    }

    let hint = match status.code {
        // The server reports a failed strict validation only in its message.
        400 | 422 if message.contains("strict decoding error: unknown field") => {
            "; Sluice's CRDs on this cluster are older than this `sluice`: upgrade them first"
        }
        401 => "; log in again, or select another context with --context",
        404 => not_found_hint(status),
        409 if !status.is_already_exists() => {
            "; the object was modified concurrently: check it, then run the command again"
        }
        _ => "",
    };
    format!("{message}{hint}")
}

/// Returns the advice for a 404, which depends on the object that it names.
fn not_found_hint(status: &Status) -> &'static str {
    let details = status.details.as_ref();
    if details.is_some_and(|details| details.kind == "namespaces") {
        return "; check -n, and the part of a key before /, which is a namespace: within a name, use - instead";
    }

    let name = details.map_or("", |details| details.name.as_str());
    if name.is_empty() {
        "; Sluice's CRDs are not installed on this cluster, or --context selects the wrong \
         cluster, or a proxy has no route to it"
    } else if name.ends_with(&format!(".{}", names::GROUP)) {
        "; Sluice's CRDs are not installed on this cluster, or --context selects the wrong cluster"
    } else {
        ""
    }
}

/// Formats an error and its sources, skipping duplicates. An error that already names its root
/// cause needs none of them.
fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let root = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    if root.is_some_and(|root| text.contains(&root.to_string())) {
        return text;
    }

    let mut cause = error.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.contains(&message) {
            text.push_str(": ");
            text.push_str(&message);
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(code: u16, message: &str) -> kube::Error {
        let kind = message.split(' ').next();
        let status = serde_json::json!({
            "code": code, "message": message, "reason": "R", "details": {"kind": kind},
        });
        kube::Error::Api(serde_json::from_value(status).unwrap())
    }

    #[test]
    fn api_errors_include_advice() {
        for (code, message, hint) in [
            (
                403,
                "pods is forbidden: User \"a\" cannot list resource \"pods\" in API group \"\" \
                 in the namespace \"team\"",
                "a cluster administrator",
            ),
            (
                403,
                "locks.sluice.dev is forbidden: User \"a\" cannot list resource \"locks\" in \
                 API group \"sluice.dev\" in the namespace \"team\"",
                "sluice-viewer",
            ),
            (
                404,
                "the server could not find the requested resource",
                "CRDs are not installed",
            ),
            (404, "404 page not found", "CRDs are not installed"),
            (
                404,
                "namespaces \"deploy-feature\" not found",
                "use - instead",
            ),
            (409, "the object has been modified", "run the command again"),
        ] {
            let text = describe(&api(code, message));
            assert!(text.starts_with(message) && text.contains(hint), "{text}");
        }
        let quota = "locks.sluice.dev \"a\" is forbidden: exceeded quota: objects, requested: count/locks.sluice.dev=1";
        let text = describe(&api(403, quota));
        assert!(!text.contains("role"), "{text}");
        assert_eq!(describe(&api(500, "")), "the server responded with 500 R");
    }
}
