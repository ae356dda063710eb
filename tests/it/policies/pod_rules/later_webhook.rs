//! A mock of another team's mutating webhook, which runs after Sluice's. It applies the JSON patch
//! that the object carries in an annotation.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use sluice_testenv::ControlPlane;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;

use crate::chart::helm::wait_for;
use crate::policies::cluster::{annotation, create, create_dry, pod};

/// The label that selects an object, and the annotation with its patch.
const KEY: &str = "example.com/later";

/// The running webhook, which stops on drop.
pub(super) struct LaterWebhook {
    _server: JoinSet<()>,
}

/// Makes the webhook apply `patch` to the object with this metadata.
pub(super) fn request_patch(metadata: &mut Value, patch: &Value) {
    metadata["labels"][KEY] = "true".into();
    metadata["annotations"][KEY] = patch.to_string().into();
}

impl LaterWebhook {
    /// Starts and registers the webhook, and waits until the API server calls it.
    pub(super) async fn start(plane: &ControlPlane) -> Self {
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let tls = ServerConfig::builder_with_provider(sluice::client::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![identity.cert.der().clone()], key.into())
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::new(tls).into()));
        register(plane, &url, identity.cert.pem()).await;
        Self { _server: server }
    }
}

async fn register(plane: &ControlPlane, url: &str, authority: String) {
    // Configurations run in the order of their names.
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": "zz-later"},
        "webhooks": [{
            "name": "later.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": url, "caBundle": ByteString(authority.into_bytes())},
            "objectSelector": {"matchLabels": {KEY: "true"}},
            "rules": [{"apiGroups": ["", "batch"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods", "jobs"]}],
        }],
    });
    create(&plane.client(), "", &configuration).await.unwrap();
    let mut probe = pod("probe", json!({}));
    let patch = json!([{"op": "add", "path": "/metadata/annotations/called", "value": ""}]);
    request_patch(&mut probe["metadata"], &patch);
    wait_for("the later webhook to be called", async || {
        let created = create_dry(&plane.client(), "plain", &probe).await?;
        annotation(&created, "called")
            .map(drop)
            .ok_or("not called".to_owned())
    })
    .await;
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let handshake = acceptor.accept(stream);
        connections.spawn(async move {
            let stream = TokioIo::new(handshake.await.ok()?);
            http1::Builder::new()
                .serve_connection(stream, service_fn(review))
                .await
                .ok()
        });
    }
}

async fn review(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let mut review: Value = serde_json::from_slice(&body).unwrap();
    let request = review["request"].take();
    let patch = request["object"]["metadata"]["annotations"][KEY]
        .as_str()
        .unwrap();
    review["response"] = json!({
        "uid": request["uid"], "allowed": true, "patchType": "JSONPatch", "patch": ByteString(patch.into()),
    });
    let response = Response::builder().header("content-type", "application/json");
    Ok(response.body(review.to_string().into()).unwrap())
}
