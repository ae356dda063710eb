//! The error of an API server as a sentence, with a remedy. Pure; tested below.

use std::error::Error;

use crate::api::names;

/// What the server said, or why it could not be reached.
pub(super) fn said(error: &kube::Error) -> String {
    let status = match error {
        kube::Error::Api(status) => status,
        // kube's own text for this error does not help people, so show only the cause.
        kube::Error::Service(cause) => return chain(cause.as_ref()),
        _ => return chain(error),
    };
    let message = if status.message.is_empty() {
        format!("the server answered {} {}", status.code, status.reason)
    } else {
        status.message.clone()
    };
    let remedy = match status.code {
        401 => "; log in again, or choose another --context",
        403 if message.contains("ValidatingAdmissionPolicy") => "",
        403 if !message.contains(names::GROUP) => {
            "; ask a cluster administrator for this permission"
        }
        403 => {
            "; a cluster administrator can give you the role sluice-viewer (to read) or sluice-admin (to change)"
        }
        // The second is the answer about a group of which nothing is installed.
        404 if message.contains("could not find the requested resource")
            || message.contains("404 page not found") =>
        {
            "; Sluice's CRDs are not installed on this cluster, or --context names another one"
        }
        // The message names the missing namespace.
        404 if message.starts_with("namespaces ") => {
            "; what stands before a / in a key is a namespace: in a name write - instead"
        }
        409 => "; it was changed at the same time: check it, then run the command again",
        _ => "",
    };
    format!("{message}{remedy}")
}

/// An error and its causes, without repetitions.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let said = error.to_string();
        if !text.contains(&said) {
            text.push_str(": ");
            text.push_str(&said);
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(code: u16, message: &str) -> kube::Error {
        let status = serde_json::json!({"code": code, "message": message, "reason": "R"});
        kube::Error::Api(serde_json::from_value(status).unwrap())
    }

    #[test]
    fn a_refusal_says_what_to_do() {
        for (code, message, remedy) in [
            (403, "pods is forbidden", "for this permission"),
            (
                403,
                "cannot list resource \"locks\" in API group \"sluice.dev\"",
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
                "write - instead",
            ),
            (409, "the object has been modified", "run the command again"),
        ] {
            let text = said(&api(code, message));
            assert!(text.starts_with(message) && text.contains(remedy), "{text}");
        }
        assert_eq!(said(&api(500, "")), "the server answered 500 R");
    }
}
