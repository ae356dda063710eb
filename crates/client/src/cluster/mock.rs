//! A mock API server for unit tests.

use http::{Request, Response};
use kube::client::Body;

/// Returns a client whose requests get the status code and the body that `respond` returns.
pub(crate) fn mock_client<B: ToString>(
    mut respond: impl FnMut(&Request<Body>) -> (u16, B) + Send + 'static,
) -> kube::Client {
    let server = tower::service_fn(move |request| {
        let (code, body) = respond(&request);
        let body = body.to_string().into_bytes();
        let response = Response::builder()
            .status(code)
            .header(http::header::CONTENT_TYPE, "application/json")
            .header(http::header::CONTENT_LENGTH, body.len());
        std::future::ready(response.body(Body::from(body)))
    });
    kube::Client::new(server, "default")
}
