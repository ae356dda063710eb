//! Decides whether a 404 proves that an object does not exist.
//!
//! An access proxy without a route also responds with 404, in the same words as an API server that
//! lacks a CRD. So absence needs a statement by the API server: a `Status` that names the object,
//! or a discovery document that omits its kind. Any other 404 is an outage.

use http::Method;
use kube::core::Status;
use kube::core::response::reason;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;
use sluice_api::names;

use super::{JSON, empty_details, read, send};

/// The meaning of a 404.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// The object does not exist. For a create, its namespace does not.
    Absent,
    /// The server does not serve the kind, so it has no such object either.
    Unserved,
    /// The server serves the kind, so something else sent the response.
    Misrouted,
    /// Discovery failed too.
    Inconclusive,
}

/// The parts of a request's path.
#[derive(Debug, Default, PartialEq, Eq)]
struct Target<'a> {
    /// Empty for the core group.
    group: &'a str,
    version: &'a str,
    plural: &'a str,
    /// The object's name. For a collection, its namespace if it has one.
    subject: &'a str,
}

impl<'a> Target<'a> {
    fn of(path: &'a str) -> Self {
        let segments: Vec<&str> = path
            .split('?')
            .next()
            .unwrap_or_default()
            .split('/')
            .skip(1)
            .collect();
        let (group, version, rest) = match segments.as_slice() {
            ["api", version, rest @ ..] => ("", *version, rest),
            ["apis", group, version, rest @ ..] => (*group, *version, rest),
            _ => return Self::default(),
        };

        let (plural, subject) = match rest {
            ["namespaces", _, plural, name, ..] => (*plural, *name),
            ["namespaces", namespace, plural] => (*plural, *namespace),
            [plural, name, ..] => (*plural, *name),
            [plural] => (*plural, ""),
            [] => ("", ""),
        };
        Self {
            group,
            version,
            plural,
            subject,
        }
    }

    /// Returns the name of the kind's CRD, if the kind is one of Sluice's.
    fn crd(&self) -> Option<String> {
        (self.group == names::GROUP).then(|| format!("{}.{}", self.plural, self.group))
    }
}

/// Returns what `error`, the response to a request for `path`, proves. Returns `None` unless it is a
/// 404.
async fn evidence(client: &Client, path: &str, error: &kube::Error) -> Option<Evidence> {
    let kube::Error::Api(status) = error else {
        return None;
    };
    if status.code != 404 {
        return None;
    }

    let target = Target::of(path);
    if named_object(status) == Some(target.subject) {
        return Some(Evidence::Absent);
    }

    // Every server serves the core group.
    if target.group.is_empty() {
        return Some(Evidence::Misrouted);
    }
    Some(match is_served(client, &target).await {
        Some(true) => Evidence::Misrouted,
        Some(false) => Evidence::Unserved,
        None => Evidence::Inconclusive,
    })
}

/// Returns the name of the object that a status is about.
pub(super) fn named_object(status: &Status) -> Option<&str> {
    let name = status.details.as_ref()?.name.as_str();
    (!name.is_empty()).then_some(name)
}

/// Returns whether discovery lists the kind, or `None` if it fails. Every user may read discovery.
async fn is_served(client: &Client, target: &Target<'_>) -> Option<bool> {
    let group_version = format!("{}/{}", target.group, target.version);
    if let Some(list) = discover(client, &format!("/apis/{group_version}")).await {
        return Some(
            list["resources"]
                .as_array()?
                .iter()
                .any(|resource| resource["name"] == target.plural),
        );
    }

    let list = discover(client, "/apis").await?;
    let mut versions = list["groups"]
        .as_array()?
        .iter()
        .filter_map(|group| group["versions"].as_array())
        .flatten();
    if versions.any(|version| version["groupVersion"] == group_version) {
        return None;
    }
    Some(false)
}

async fn discover(client: &Client, path: &str) -> Option<Value> {
    let response = send::<Value>(client, Method::GET, path, JSON, None).await;
    read(response.ok()?).await.ok()
}

/// Verifies the error of a request for `path`. It remains a 404 only if the object, or for a create
/// its namespace, is known not to exist. The 404 for a kind that is not served names the CRD.
pub async fn verify(client: &Client, path: &str, error: kube::Error) -> kube::Error {
    let evidence = evidence(client, path, &error).await;
    restate(error, path, evidence)
}

fn restate(error: kube::Error, path: &str, evidence: Option<Evidence>) -> kube::Error {
    let kube::Error::Api(original) = &error else {
        return error;
    };

    let target = Target::of(path);
    // 502 is the code that the proxy should have sent, and that callers retry.
    let outage = |advice: &str| {
        let message = format!(
            "unexpected 404 response {:?}; check that the proxy in front of the API server has a \
             route to it{advice}",
            original.message
        );
        Status::failure(&message, "").with_code(502)
    };
    let unserved = |message: &str| {
        let mut details = empty_details();
        details.name = format!("{}.{}", target.plural, target.group);
        Status::failure(message, reason::NOT_FOUND)
            .with_code(404)
            .with_details(details)
    };

    let status = match (evidence, target.crd()) {
        (None | Some(Evidence::Absent), _) => return error,
        (Some(Evidence::Unserved), Some(crd)) => unserved(&format!("CRD {crd} is not installed")),
        (Some(Evidence::Unserved), None) => unserved(&format!(
            "the server does not serve {} in {}/{}",
            target.plural, target.group, target.version
        )),
        (Some(Evidence::Inconclusive), Some(crd)) => {
            outage(&format!(", and that CRD {crd} is installed"))
        }
        (Some(Evidence::Inconclusive | Evidence::Misrouted), _) => outage(""),
    };
    kube::Error::Api(status.boxed())
}

/// Returns whether `error`, the response to a request for `path`, is a 404 because the server does
/// not serve the kind.
pub async fn is_unserved(client: &Client, path: &str, error: &kube::Error) -> bool {
    evidence(client, path, error).await == Some(Evidence::Unserved)
}

/// Converts the result of a request for the object `name` to `None` if the object does not exist. A
/// kind that is not served is an error, which names it.
pub async fn optional<K: Resource + Clone, T>(
    api: &Api<K>,
    name: &str,
    result: kube::Result<T>,
) -> kube::Result<Option<T>> {
    let error = match result {
        Ok(found) => return Ok(Some(found)),
        Err(error) => error,
    };

    let path = format!("{}/{name}", api.resource_url());
    match evidence(&api.clone().into_client(), &path, &error).await {
        Some(Evidence::Absent) => Ok(None),
        evidence => Err(restate(error, &path, evidence)),
    }
}

/// Reads an object, or returns `None` if it does not exist. Use this instead of [`Api::get_opt`],
/// which trusts a proxy's 404.
pub async fn get_opt<K>(api: &Api<K>, name: &str) -> kube::Result<Option<K>>
where
    K: Resource + Clone + DeserializeOwned + std::fmt::Debug,
{
    optional(api, name, api.get(name).await).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{Outcome, call, classify};
    use super::*;
    use crate::cluster::mock::mock_client;

    const CLAIMS: &str = "/apis/sluice.dev/v1alpha1/namespaces/team/slotclaims";
    const CLAIM: &str = "/apis/sluice.dev/v1alpha1/namespaces/team/slotclaims/a?fieldManager=m";
    const PLAIN: &str = "404 page not found";

    #[derive(Clone, Copy, Debug)]
    enum Discovery {
        Installed,
        OnlyLocks,
        NoCrds,
        NoRoute,
        NoRouteToGroup,
        LoginPage,
    }

    /// Returns the client of a server that responds to all but discovery with a 404 and `body`.
    fn client(discovery: Discovery, body: String) -> Client {
        let resources = |name| (200, json!({"resources": [{"name": name}]}).to_string());
        let groups = |version| {
            let list = json!({"groups": [{"versions": [{"groupVersion": version}]}]});
            (200, list.to_string())
        };
        mock_client(move |request| match (request.uri().path(), discovery) {
            ("/apis/sluice.dev/v1alpha1", Discovery::Installed) => resources("slotclaims"),
            ("/apis/sluice.dev/v1alpha1", Discovery::OnlyLocks) => resources("locks"),
            ("/apis", Discovery::NoCrds) => groups("batch/v1"),
            ("/apis", Discovery::NoRouteToGroup) => groups("sluice.dev/v1alpha1"),
            ("/apis", Discovery::LoginPage) => (200, json!({"login": "/sso"}).to_string()),
            _ => (404, body.clone()),
        })
    }

    fn status(details: Value) -> String {
        json!({"kind": "Status", "code": 404, "reason": "NotFound", "message": "m", "details": details})
            .to_string()
    }

    async fn classified(path: &str, discovery: Discovery, body: String) -> (Outcome, String) {
        let client = client(discovery, body);
        let response = call::<Value, Value>(&client, Method::GET, path, JSON, None).await;
        let failed = classify(&response.unwrap_err());
        (failed.outcome, failed.message)
    }

    #[tokio::test]
    async fn only_a_status_that_names_the_object_proves_absence() {
        let named = |name: &str| status(json!({"name": name}));
        for (path, body, expected) in [
            (CLAIM, named("a"), Outcome::NotFound),
            (CLAIM, named("production"), Outcome::Unknown),
            (CLAIM, named("team"), Outcome::Unknown),
            (CLAIM, status(json!({})), Outcome::Unknown),
            (CLAIM, status(Value::Null), Outcome::Unknown),
            (CLAIM, PLAIN.to_owned(), Outcome::Unknown),
            (CLAIMS, named("team"), Outcome::NotFound),
            (CLAIMS, named("production"), Outcome::Unknown),
            ("/api/v1/namespaces/team", named("team"), Outcome::NotFound),
            ("/api/v1/nodes/n", named("n"), Outcome::NotFound),
            ("/api/v1/nodes/n", PLAIN.to_owned(), Outcome::Unknown),
            (
                "/api/v1/namespaces/team/pods/p/status",
                named("p"),
                Outcome::NotFound,
            ),
        ] {
            let (found, _) = classified(path, Discovery::Installed, body.clone()).await;
            assert_eq!(found, expected, "{path} {body}");
        }
    }

    #[tokio::test]
    async fn crd_is_missing_only_if_discovery_omits_it() {
        for (discovery, expected) in [
            (Discovery::OnlyLocks, Outcome::NotFound),
            (Discovery::NoCrds, Outcome::NotFound),
            (Discovery::NoRoute, Outcome::Unknown),
            (Discovery::NoRouteToGroup, Outcome::Unknown),
            (Discovery::LoginPage, Outcome::Unknown),
        ] {
            let (found, message) = classified(CLAIM, discovery, PLAIN.to_owned()).await;
            assert_eq!(found, expected, "{discovery:?}");
            assert!(message.contains("CRD slotclaims.sluice.dev"), "{message}");
        }
    }

    #[tokio::test]
    async fn optional_read_reports_a_missing_crd() {
        let read = async |discovery, body| {
            let api: Api<sluice_api::SlotClaim> = Api::default_namespaced(client(discovery, body));
            let found = get_opt(&api, "a").await;
            found
                .map(|it| it.is_some())
                .map_err(|error| classify(&error).outcome)
        };
        let absent = status(json!({"name": "a"}));
        assert_eq!(read(Discovery::Installed, absent).await, Ok(false));
        let proxy = status(Value::Null);
        assert_eq!(
            read(Discovery::Installed, proxy).await,
            Err(Outcome::Unknown)
        );
        assert_eq!(
            read(Discovery::NoCrds, PLAIN.to_owned()).await,
            Err(Outcome::NotFound)
        );
    }
}
