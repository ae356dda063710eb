//! Classifies the API server's 401 and 403 responses.
//!
//! RBAC, quotas and admission all respond with the reason `Forbidden`, and differ only in their
//! message. This is the only place that reads it. The result selects advice. Its only other
//! effect is that rejected credentials are not retried while the server is starting.

use sluice_api::names;

/// A request that the API server denied. It is displayed as its message, without advice.
///
/// ```
/// use sluice::client::{AcquireError, Denial};
///
/// fn needs_login(error: &AcquireError) -> bool {
///     matches!(error, AcquireError::Forbidden(denied) if denied.denial == Denial::Unauthenticated)
/// }
/// # assert!(!needs_login(&AcquireError::Closed));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct DeniedRequest {
    /// The reason for the denial.
    pub denial: Denial,
    /// The server's message, which may be preceded by the operation that failed.
    pub message: String,
}

impl DeniedRequest {
    /// Returns the same denial with the message that `reword` builds from the current one.
    pub(crate) fn reworded(self, reword: impl FnOnce(&str) -> String) -> Self {
        Self {
            message: reword(&self.message),
            ..self
        }
    }

    /// Returns the message, followed by the fix if it is known.
    pub(crate) fn with_advice(&self) -> String {
        match self.denial.advice() {
            Some(advice) => format!("{self}; {advice}"),
            None => self.to_string(),
        }
    }
}

/// The reason why the API server denied a request.
///
/// ```
/// use sluice::client::Denial;
///
/// let message = r#"slotclaims.sluice.dev "c" is forbidden: exceeded quota: objects"#;
/// assert_eq!(Denial::of(message), Denial::Quota);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denial {
    /// The credentials are missing, invalid or expired.
    Unauthenticated,
    /// No role of the user allows the operation.
    Permission {
        /// The operation, such as `create`.
        verb: String,
        /// The resource, such as `locks`.
        resource: String,
        /// The API group of the resource, which is empty for the core group.
        group: String,
    },
    /// A ResourceQuota of the namespace allows no more objects.
    Quota,
    /// A ResourceQuota is so new that the cluster has not calculated its usage yet.
    QuotaPending,
    /// The namespace is being deleted.
    NamespaceTerminating,
    /// The claim is bound to a pod that did not send the request.
    PodBinding,
    /// Another admission policy or webhook denied the request. Its message has the cause.
    Policy,
    /// The cause is unknown.
    Other,
}

impl Denial {
    /// Classifies the message of a 401 or 403 response.
    pub fn of(message: &str) -> Self {
        let has = |fragment| message.contains(fragment);
        // Policies come first, because their messages can quote any other.
        if has("ValidatingAdmissionPolicy") || has("admission webhook") {
            return if has("spec.podRef: pod ") {
                Self::PodBinding
            } else {
                Self::Policy
            };
        }

        // The second name is that of Rancher's proxy.
        let is_anonymous =
            has(r#"User "system:anonymous" cannot"#) || has("system:unauthenticated");
        if has("exceeded quota: ") {
            Self::Quota
        } else if has("status unknown for quota: ") {
            Self::QuotaPending
        } else if has("because it is being terminated") {
            Self::NamespaceTerminating
        } else if message.ends_with("Unauthorized") || is_anonymous {
            Self::Unauthenticated
        } else {
            Self::permission(message).unwrap_or(Self::Other)
        }
    }

    /// Parses `User "u" cannot VERB resource "RESOURCE" in API group "GROUP"`.
    fn permission(message: &str) -> Option<Self> {
        let (before, rest) = message.split_once(" resource \"")?;
        let (_, verb) = before.rsplit_once("cannot ")?;
        let (resource, rest) = rest.split_once("\" in API group \"")?;
        let (group, _) = rest.split_once('"')?;

        Some(Self::Permission {
            verb: verb.to_owned(),
            resource: resource.to_owned(),
            group: group.to_owned(),
        })
    }

    /// Returns the fix, which is the same for every interface, or `None` if it is unknown.
    pub fn advice(&self) -> Option<String> {
        let advice = match self {
            Self::Unauthenticated => "the credentials are invalid or have expired: log in again",
            Self::Permission {
                verb,
                resource,
                group,
            } => {
                let needed = match (group.as_str(), verb.as_str(), resource.as_str()) {
                    (names::GROUP, _, "slotclaims") => "the sluice-claimer role",
                    (names::GROUP, "get" | "list" | "watch", _) => "the sluice-viewer role",
                    (names::GROUP, "create", "locks") => {
                        "permission to create locks.sluice.dev (part of the sluice-admin role), \
                         or to create the lock for you"
                    }
                    (
                        names::GROUP,
                        _,
                        "locks" | "concurrencylimits" | "concurrencylimits/scale",
                    ) => "the sluice-admin role",
                    _ => "this permission",
                };
                return Some(format!("ask a cluster administrator for {needed}"));
            }
            Self::Quota => {
                "wait until the namespace has fewer such objects, or ask a cluster \
                 administrator to raise its ResourceQuota"
            }
            Self::QuotaPending => "retry in a minute, when the quota's usage has been calculated",
            Self::NamespaceTerminating => "use another namespace",
            Self::PodBinding => {
                "run in that pod with its mounted token, or do not bind the claim to a pod"
            }
            Self::Policy | Self::Other => return None,
        };
        Some(advice.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_denial_has_its_own_advice() {
        let rbac = |verb: &str, resource: &str, group: &str| {
            format!(
                r#"x is forbidden: User "u" cannot {verb} resource "{resource}" in API group "{group}" in the namespace "n""#
            )
        };
        let policy = |text: &str| format!("ValidatingAdmissionPolicy 'p' denied request: {text}");
        let ours = |verb, resource| rbac(verb, resource, names::GROUP);
        for (message, expected) in [
            (ours("create", "slotclaims"), Some("sluice-claimer")),
            (ours("create", "locks"), Some("to create locks.sluice.dev")),
            (ours("create", "concurrencylimits"), Some("sluice-admin")),
            (ours("list", "locks"), Some("sluice-viewer")),
            (ours("update", "locks/status"), Some("this permission")),
            (rbac("get", "pods", ""), Some("this permission")),
            ("Unauthorized".to_owned(), Some("log in again")),
            ("user system:unauthenticated".to_owned(), Some("log in")),
            ("exceeded quota: q".to_owned(), Some("ResourceQuota")),
            ("status unknown for quota: q".to_owned(), Some("retry")),
            (
                "unable to create new content in namespace n because it is being terminated"
                    .to_owned(),
                Some("another namespace"),
            ),
            (policy("spec.podRef: pod \"p\" did not"), Some("that pod")),
            (policy("exceeded quota: of our team"), None),
            ("Access denied by the proxy".to_owned(), None),
        ] {
            match (Denial::of(&message).advice(), expected) {
                (Some(advice), Some(part)) => assert!(advice.contains(part), "{message}: {advice}"),
                (advice, _) => assert_eq!(advice.as_deref(), expected, "{message}"),
            }
        }
    }
}
