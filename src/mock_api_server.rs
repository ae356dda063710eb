//! A mock API server for unit tests.

use http::{Request, Response};
use kube::client::Body;

/// Returns a client whose requests get the status code and the body that `respond` returns.
pub(crate) fn mock_client<B: ToString>(
    mut respond: impl FnMut(&Request<Body>) -> (u16, B) + Send + 'static,
) -> kube::Client {
    slow_mock_client(move |request| {
        let (code, body) = respond(request);
        std::future::ready((code, body.to_string()))
    })
}

/// Like [`mock_client`], for responses that take time.
pub(crate) fn slow_mock_client<F: Future<Output = (u16, String)> + Send + 'static>(
    mut respond: impl FnMut(&Request<Body>) -> F + Send + 'static,
) -> kube::Client {
    let server = tower::service_fn(move |request| {
        let response = respond(&request);
        async {
            let (code, body) = response.await;
            Response::builder()
                .status(code)
                .body(Body::from(body.into_bytes()))
        }
    });
    kube::Client::new(server, "default")
}
