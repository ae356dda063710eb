//! Paginated metadata-only lists, for the sweep.

use kube::Client;
use kube::api::ListParams;
use kube::core::Request;

use super::page;
use crate::api::names;
use crate::controller::lists::LIST_TIMEOUT;
use crate::controller::translate::{self, MetaOnly};
use crate::controller::transport::{ByteCount, Failure, PodMetadata};
use crate::controller::wire::{after_retry_delay, failure, within};

/// Objects per page.
const PAGE_SIZE: u32 = 500;

/// Returns one page of metadata for the unlabelled objects under `path`, and its continue token.
/// `after` is the previous page's token.
///
/// An expired token is exchanged for a new one. The list may then miss objects created in the
/// meantime, or include deleted ones.
pub(in crate::controller) async fn page(
    client: &Client,
    path: &str,
    after: Option<String>,
    bytes: &ByteCount,
) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
    let unlabelled = format!("{}!={}", names::MANAGED, names::MANAGED_VALUE);
    let mut params = ListParams::default().labels(&unlabelled).limit(PAGE_SIZE);
    params.continue_token = after;
    let mut is_exchanged = false;
    loop {
        let request = Request::new(path)
            .list_metadata(&params)
            .map_err(|error| failure(kube::Error::BuildRequest(error)))?;
        let mut objects = Vec::new();
        let read = page::read(client, request, bytes, |object| {
            objects.push(summary(object))
        });
        let error = match within(LIST_TIMEOUT, read).await? {
            Ok(list) => return Ok((objects, list.continue_.filter(|token| !token.is_empty()))),
            Err(error) => error,
        };

        params.continue_token = replacement_token(&error);
        if is_exchanged || params.continue_token.is_none() {
            return Err(after_retry_delay(error).await);
        }
        is_exchanged = true;
    }
}

fn summary(MetaOnly { metadata }: MetaOnly) -> PodMetadata {
    PodMetadata {
        asks: translate::has_request(&metadata.annotations),
        managed: translate::is_managed(&metadata.labels),
        labelled: !metadata.labels.is_empty(),
        mirror: metadata
            .annotations
            .contains_key("kubernetes.io/config.mirror"),
        namespace: metadata.namespace.into(),
        name: metadata.name.into(),
        uid: metadata.uid.into(),
    }
}

/// Extracts the replacement continue token from a 410 response.
fn replacement_token(error: &kube::Error) -> Option<String> {
    let kube::Error::Api(status) = error else {
        return None;
    };
    status
        .metadata
        .as_ref()?
        .continue_
        .clone()
        .filter(|token| status.code == 410 && !token.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::mock_api_server::mock_client;

    /// Returns a mock client whose responses depend on the continue token.
    fn pods(respond: fn(Option<&str>) -> (u16, String)) -> Client {
        mock_client(move |request| {
            let query = request.uri().query().unwrap().to_owned();
            let value = |key| query.split('&').find_map(|it| it.strip_prefix(key));
            respond(value("continue="))
        })
    }

    fn text(name: &str) -> String {
        let pod = json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": {"name": name}});
        json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadataList", "metadata": {}, "items": [pod]})
            .to_string()
    }

    #[tokio::test]
    async fn expired_continue_token_is_retried_once() {
        let pods = pods(|after| {
            let expired = |token: &str| {
                let status = json!({"kind": "Status", "code": 410, "reason": "Expired", "metadata": {"continue": token}});
                (410, status.to_string())
            };
            match after {
                Some("old") => expired("new"),
                Some("new") => (200, text("next")),
                _ => expired("older"),
            }
        });
        let bytes = ByteCount::default();
        let next =
            async |after: &str| page(&pods, "/api/v1/pods", Some(after.to_owned()), &bytes).await;
        assert_eq!(next("old").await.unwrap().0.len(), 1);
        assert!(next("older").await.is_err());
    }
}
