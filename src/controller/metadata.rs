//! Paginated metadata-only lists. Metadata is usually small, so these use larger pages.

use futures::AsyncReadExt as _;
use kube::Client;
use kube::api::{DynamicObject, ListParams, ObjectList, PartialObjectMeta};
use kube::core::Request;

use super::lists::{LIST_TIMEOUT, PAGE_SIZE};
use super::transport::Failure;
use super::wire::{after_retry_delay, within};
use crate::apiserver;

/// Objects per page.
const LARGE_PAGE_SIZE: u32 = 500;
/// Size limit of a large page. An oversized page is requested again with only [`PAGE_SIZE`]
/// objects.
const LARGE_PAGE_BYTES_MAX: u64 = 16 << 20;

/// Returns one page of metadata for the objects under `path`. `after` is the previous page's
/// continue token.
///
/// An expired token is exchanged for a new one. The list may then miss objects created in the
/// meantime, or include deleted ones.
pub(super) async fn page(
    client: &Client,
    path: &str,
    after: Option<String>,
) -> Result<ObjectList<PartialObjectMeta<DynamicObject>>, Failure> {
    let mut params = ListParams::default().limit(LARGE_PAGE_SIZE);
    params.continue_token = after;
    let mut is_exchanged = false;
    loop {
        let is_large = params.limit == Some(LARGE_PAGE_SIZE);
        let bytes_max = if is_large {
            LARGE_PAGE_BYTES_MAX
        } else {
            u64::MAX
        };
        match within(LIST_TIMEOUT, page_text(client, path, &params, bytes_max)).await? {
            Ok(Some(text)) => {
                let read = apiserver::parse(&text);
                return read.map_err(|error| Failure::Unknown(error.to_string()));
            }
            Ok(None) => params.limit = Some(PAGE_SIZE),
            Err(error) => match replacement_token(&error).filter(|_| !is_exchanged) {
                Some(token) => {
                    params.continue_token = Some(token);
                    is_exchanged = true;
                }
                None => return Err(after_retry_delay(error).await),
            },
        }
    }
}

/// Returns the raw body of a page, or `None` if it reaches `bytes_max`.
async fn page_text(
    client: &Client,
    path: &str,
    params: &ListParams,
    bytes_max: u64,
) -> kube::Result<Option<Vec<u8>>> {
    let request = Request::new(path).list_metadata(params);
    let request = request.map_err(kube::Error::BuildRequest)?;
    let text = client.request_stream(request).await?;
    let mut text = std::pin::pin!(text.take(bytes_max));
    let mut read = Vec::new();
    let length = text.read_to_end(&mut read).await;
    let length = length.map_err(kube::Error::ReadEvents)?;
    Ok((u64::try_from(length).unwrap_or(u64::MAX) < bytes_max).then_some(read))
}

/// Extracts the replacement continue token from a 410 response.
fn replacement_token(error: &kube::Error) -> Option<String> {
    let kube::Error::Api(status) = error else {
        return None;
    };
    let token = status.metadata.as_ref()?.continue_.clone();
    token.filter(|token| status.code == 410 && !token.is_empty())
}

#[cfg(test)]
mod tests {
    use http::{Request, Response, StatusCode};
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    /// Returns a mock client whose responses depend on the page size and continue token.
    fn pods(respond: fn(&str, Option<&str>) -> (u16, String)) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let query = request.uri().query().unwrap().to_owned();
            let value = |key| query.split('&').find_map(|it| it.strip_prefix(key));
            let (code, body) = respond(value("limit=").unwrap(), value("continue="));
            let mut response = Response::new(Body::from(body.into_bytes()));
            *response.status_mut() = StatusCode::from_u16(code).unwrap();
            std::future::ready(Ok::<_, std::convert::Infallible>(response))
        });
        Client::new(service, "default")
    }

    fn text(name: &str) -> String {
        let pod = json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": {"name": name}});
        json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadataList", "metadata": {}, "items": [pod]})
            .to_string()
    }

    #[tokio::test]
    async fn page_size_shrinks_for_large_metadata() {
        let pods = pods(|limit, after| match (limit, after) {
            ("500", None) => (200, text("small")),
            // A name long enough to exceed the page size limit.
            ("500", _) => (200, text(&"x".repeat(LARGE_PAGE_BYTES_MAX as usize))),
            ("50", Some("large")) => (200, text("large")),
            other => panic!("{other:?}"),
        });
        for (after, name) in [(None, "small"), (Some("large"), "large")] {
            let read = page(&pods, "/api/v1/pods", after.map(str::to_owned)).await;
            let found = read.unwrap().items.pop().unwrap().metadata.name;
            assert_eq!(found.as_deref(), Some(name));
        }
    }

    #[tokio::test]
    async fn expired_continue_token_is_retried_once() {
        let pods = pods(|_, after| {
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
        let next = async |after: &str| page(&pods, "/api/v1/pods", Some(after.to_owned())).await;
        assert_eq!(next("old").await.unwrap().items.len(), 1);
        assert!(next("older").await.is_err());
    }
}
