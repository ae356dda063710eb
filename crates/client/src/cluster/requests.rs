//! Sends single API server requests and maps their failures to [`StoreError`].

use std::error::Error;
use std::io;
use std::time::Duration;

use http::Method;
use kube::Client;
use kube::client::AuthError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::apiserver::{self, FailedRequest, Outcome};
use crate::data::{CredentialsError, Denial, DeniedRequest};
use crate::store::{Retryable, StoreError};

/// Sends one request, and maps a failure with [`store_error`].
pub(super) async fn call<B: Serialize, T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    content_type: &str,
    body: Option<&B>,
) -> Result<T, StoreError> {
    let creates = method == Method::POST;
    apiserver::call(client, method, path, content_type, body)
        .await
        .map_err(|error| store_error(&error, creates))
}

impl Retryable for kube::Error {
    fn retry_after(&self) -> Option<Duration> {
        store_error(self, false).retry_after()
    }

    fn is_outage(&self) -> bool {
        store_error(self, false).is_outage()
    }

    fn is_denial(&self) -> bool {
        store_error(self, false).is_denial()
    }
}

/// Maps a kube error to a [`StoreError`]. `creates` is set if the request was a create.
pub(super) fn store_error(error: &kube::Error, creates: bool) -> StoreError {
    if let Some(error) = authentication_failure(error) {
        return error;
    }

    let FailedRequest {
        outcome,
        retry_after,
        message,
        ..
    } = apiserver::classify(error);
    match outcome {
        Outcome::Exists => StoreError::Exists(message),
        Outcome::NotFound => StoreError::NotFound(message),
        Outcome::Forbidden(denial) => StoreError::Forbidden(DeniedRequest { denial, message }),
        Outcome::Invalid if !creates => StoreError::Refused(message),
        Outcome::Invalid | Outcome::Rejected => StoreError::Invalid(message),
        Outcome::Conflict => StoreError::Refused(message),
        Outcome::Busy => StoreError::Busy {
            why: message,
            pause: retry_after.unwrap_or_default(),
        },
        Outcome::Unknown => match retry_after {
            Some(pause) => StoreError::Unavailable {
                why: message,
                pause,
            },
            None => StoreError::Unknown(message),
        },
    }
}

/// Returns the error for a request that was not sent, and that no retry can correct.
fn unsent(message: String) -> StoreError {
    StoreError::Forbidden(DeniedRequest {
        denial: Denial::Other,
        message,
    })
}

/// Returns the error if the request was not sent because of invalid credentials or certificates.
fn authentication_failure(error: &kube::Error) -> Option<StoreError> {
    let first: &(dyn Error + 'static) = error;
    let mut causes = std::iter::successors(Some(first), |cause| {
        // `source` skips the error that an `io::Error` wraps.
        match cause.downcast_ref().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => (*cause).source(),
        }
    });

    causes.find_map(|cause| match cause.downcast_ref() {
        Some(rustls::Error::InvalidCertificate(_)) => Some(unsent(format!(
            "failed to verify the API server: {cause}; check the kubeconfig's certificate authority"
        ))),
        _ if cause.is::<CredentialsError>() => Some(StoreError::NoCredentials(cause.to_string())),
        // A kube client that the caller supplied runs its own plugin.
        _ => match cause.downcast_ref()? {
            AuthError::AuthExecStart(_) | AuthError::AuthExecRun { .. } => {
                Some(StoreError::NoCredentials(cause.to_string()))
            }
            _ => Some(unsent(cause.to_string())),
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn api(code: u16, reason: &str) -> kube::Error {
        let status = json!({"code": code, "reason": reason, "message": "m", "status": "Failure"});
        kube::Error::Api(Box::new(serde_json::from_value(status).unwrap()))
    }

    #[test]
    fn each_status_code_has_its_store_error() {
        let m = || "m".to_owned();
        let busy = StoreError::Busy {
            why: m(),
            pause: Duration::from_secs(1),
        };
        let denied = |denial| {
            StoreError::Forbidden(DeniedRequest {
                denial,
                message: m(),
            })
        };
        let table = [
            (409, "AlreadyExists", true, StoreError::Exists(m())),
            (409, "Conflict", false, StoreError::Refused(m())),
            (422, "Invalid", true, StoreError::Invalid(m())),
            (422, "Invalid", false, StoreError::Refused(m())),
            (401, "Unauthorized", false, denied(Denial::Unauthenticated)),
            (403, "Forbidden", false, denied(Denial::Other)),
            (404, "NotFound", false, StoreError::Unknown(m())),
            (429, "TooManyRequests", true, busy),
            (500, "InternalError", true, StoreError::Unknown(m())),
            (504, "Timeout", false, StoreError::Unknown(m())),
        ];
        for (code, reason, creates, expected) in table {
            assert_eq!(store_error(&api(code, reason), creates), expected, "{code}");
        }
    }

    #[test]
    fn server_error_with_a_delay_is_an_outage_and_delays_the_retry() {
        let status = json!({"code": 503, "details": {"retryAfterSeconds": 5}});
        let error = kube::Error::Api(serde_json::from_value(status).unwrap());
        let error = store_error(&error, false);
        assert!(error.is_outage());
        assert_eq!(error.retry_after(), Some(Duration::from_secs(5)));
    }

    #[test]
    fn failed_credential_refresh_is_transient_but_no_outage() {
        let error =
            kube::Error::Service(CredentialsError::new(io::Error::other("plugin failed")).into());
        assert!(error.is_transient());
        assert!(matches!(
            store_error(&error, false),
            StoreError::NoCredentials(_)
        ));
    }

    #[test]
    fn certificate_error_is_not_a_missing_response() {
        let failed = |cause: io::Error| {
            store_error(&kube::Error::Service(io::Error::other(cause).into()), true)
        };
        let untrusted = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
        let untrusted = failed(io::Error::new(io::ErrorKind::InvalidData, untrusted));
        assert!(matches!(untrusted, StoreError::Forbidden(_)), "{untrusted}");
        let refused = failed(io::ErrorKind::ConnectionRefused.into());
        assert!(matches!(refused, StoreError::Unknown(_)), "{refused}");
    }
}
