//! Reads the requests made by a release's accounts from the API server's audit log.
//!
//! Tests use the log to check that no request was forbidden and that every granted permission is
//! used.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sluice_testenv::Options;
use tempfile::TempDir;

use super::helm::NAMESPACE;

/// A set of permissions, in the format of [`Request::permission`].
pub(super) type Permissions = BTreeSet<String>;

/// The audit log of one control plane. It records only requests from ServiceAccounts in the release namespace.
pub(super) struct Audit {
    directory: TempDir,
}

/// A request that got a response.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) verb: String,
    /// As `group/resource` or `group/resource/subresource`.
    pub(super) resource: String,
    pub(super) name: String,
    code: u64,
    message: String,
}

impl Audit {
    /// Creates an empty log.
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ours = format!("system:serviceaccounts:{NAMESPACE}");
        let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
            "rules": [{"level": "Metadata", "userGroups": [ours]}, {"level": "None"}]});
        std::fs::write(directory.path().join("policy.json"), policy.to_string()).unwrap();
        Self { directory }
    }

    /// Returns control plane options that enable this log.
    pub(super) fn options(&self) -> Options {
        let file = |name| self.directory.path().join(name).display().to_string();
        Options::default()
            .apiserver_argument(format!("--audit-policy-file={}", file("policy.json")))
            .apiserver_argument(format!("--audit-log-path={}", file("audit.log")))
    }

    /// Returns this ServiceAccount's requests so far, in response order.
    pub(super) fn requests_by(&self, account: &str) -> Vec<Request> {
        let text = std::fs::read_to_string(self.directory.path().join("audit.log")).unwrap();
        // The last line may be incomplete.
        let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
        let user = format!("system:serviceaccount:{NAMESPACE}:{account}");
        complete_lines
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .filter(|event: &Value| event["user"]["username"] == *user)
            .map(|event| Request::read(&event))
            .collect()
    }

    /// Returns the permissions that this account has used. Ignores non-resource requests, such as discovery, which every
    /// authenticated user can make.
    pub(super) fn used_by(&self, account: &str) -> Permissions {
        let all = self.requests_by(account);
        let of_resources = all.iter().filter(|it| it.resource != "/");
        of_resources.map(Request::permission).collect()
    }

    /// Panics if RBAC or a policy denied any request from this account, or if it made no requests.
    pub(super) fn assert_nothing_denied(&self, account: &str) {
        let all = self.requests_by(account);
        assert!(!all.is_empty(), "{account} made no requests");
        let denied: Vec<String> = all
            .iter()
            .filter(|it| matches!(it.code, 401 | 403))
            .map(|it| format!("{} of {}: {}", it.permission(), it.name, it.message))
            .collect();
        assert!(denied.is_empty(), "{account} was denied {denied:#?}");
    }
}

impl Request {
    fn read(event: &Value) -> Self {
        let text = |pointer| {
            let found = event.pointer(pointer).and_then(Value::as_str);
            found.unwrap_or_default().to_owned()
        };
        let group = text("/objectRef/apiGroup");
        let mut resource = format!("{group}/{}", text("/objectRef/resource"));
        let subresource = text("/objectRef/subresource");
        if !subresource.is_empty() {
            resource = format!("{resource}/{subresource}");
        }
        Self {
            verb: text("/verb"),
            resource,
            name: text("/objectRef/name"),
            code: event["responseStatus"]["code"].as_u64().unwrap(),
            message: text("/responseStatus/message"),
        }
    }

    /// Returns the RBAC permission that this request needs, as `group/resource verb`.
    pub(super) fn permission(&self) -> String {
        format!("{} {}", self.resource, self.verb)
    }
}
