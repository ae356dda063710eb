//! Builds an HTTP/1.1 connection pool: the proxy, TLS, timeouts, and kube's request middleware.
//!
//! This is the stack of kube's `ClientBuilder`, which accepts no TLS configuration.

use http::{Request, Response, Uri};
use http_body_util::BodyExt as _;
use hyper::rt::{Read, Write};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::Config;
use kube::client::{Body, ConfigExt as _, DynBody};
use tower::util::{BoxCloneService, BoxService};
use tower::{BoxError, Service, ServiceBuilder};
use tracing::{Instrument as _, debug, debug_span};

use super::proxy_login::ProxyLogin;
use super::socks::Socks;
use super::tls::Tls;

/// A response from the API server.
pub(super) type HttpResponse = Response<Box<DynBody>>;

/// A connection pool for one client certificate.
pub(super) type HttpService = BoxService<Request<Body>, HttpResponse, BoxError>;

type Transport = BoxCloneService<Request<Body>, HttpResponse, BoxError>;

/// Builds a pool whose connections use `tls`, both to the server and to an HTTPS proxy. It
/// retains at most `idle_max` idle connections.
pub(super) fn connect(config: &Config, tls: &Tls, idle_max: usize) -> kube::Result<HttpService> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);

    let transport = match config.proxy_url.as_ref().map(|url| (url.scheme_str(), url)) {
        None => pool(config, idle_max, tls.wrap(tcp)),
        // As in Go, the proxy resolves names with either scheme.
        Some((Some("socks5" | "socks5h"), url)) => {
            pool(config, idle_max, tls.wrap(Socks::new(url.clone(), tcp)))
        }
        Some((Some("http" | "https"), url)) => {
            pool(config, idle_max, tls.wrap(tunnel(url, tls.wrap(tcp))?))
        }
        Some((_, url)) => {
            let proxy_url = Box::new(url.clone());
            return Err(kube::Error::ProxyProtocolUnsupported { proxy_url });
        }
    };

    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .service(transport);
    Ok(BoxService::new(service))
}

/// Returns a `CONNECT` tunnel that authenticates with the user and password in the proxy's URL.
fn tunnel<C>(proxy: &Uri, connector: C) -> kube::Result<Tunnel<C>> {
    let tunnel = Tunnel::new(proxy.clone(), connector);
    let Some(login) = ProxyLogin::of(proxy) else {
        return Ok(tunnel);
    };
    let header = login
        .basic_auth()
        .map_err(|error| kube::Error::HttpError(error.into()))?;
    Ok(tunnel.with_auth(header))
}

fn pool<C>(config: &Config, idle_max: usize, connector: C) -> Transport
where
    C: Service<Uri, Error = BoxError, Future: Send> + Clone + Send + Sync + 'static,
    C::Response: Read + Write + Connection + Send + Unpin,
{
    let mut connector = TimeoutConnector::new(connector);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    let client = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(idle_max)
        .build(connector);

    BoxCloneService::new(tower::service_fn(move |request: Request<Body>| {
        let span = debug_span!("HTTP", http.method = %request.method(), http.url = %request.uri());
        let response = client.request(request);
        async move {
            let response = response
                .await
                .inspect_err(|error| debug!(?error, "request failed"))?;
            debug!(status = response.status().as_u16(), "received a response");
            Ok(response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>))
        }
        .instrument(span)
    }))
}
