//! Builds an HTTP/1.1 connection pool: the proxy, TLS, timeouts, and kube's request middleware.
//!
//! This is the stack of kube's `ClientBuilder`, which accepts no TLS configuration.

use http::{Request, Response, Uri};
use http_body_util::BodyExt as _;
use hyper::rt::{Read, Write};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::Config;
use kube::client::{Body, ConfigExt as _, DynBody};
use tower::util::{BoxCloneService, BoxService};
use tower::{BoxError, Service, ServiceBuilder, ServiceExt as _};
use tracing::{Instrument as _, debug, debug_span};

use super::tls::Tls;

/// The port of a SOCKS proxy whose URL has none, as in kubectl.
const SOCKS_PORT: u16 = 1080;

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
    // As in kubectl. Nagle's algorithm would delay a request until the previous write is acknowledged.
    tcp.set_nodelay(true);

    let transport = match &config.proxy_url {
        None => pool(config, idle_max, tls.wrap(tcp)),
        Some(url) => proxied_pool(config, idle_max, tls, url, tcp)?,
    };

    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .service(transport);
    Ok(BoxService::new(service))
}

/// Builds a pool that connects through the proxy at `url`, with the user and password in that URL.
fn proxied_pool(
    config: &Config,
    idle_max: usize,
    tls: &Tls,
    url: &Uri,
    tcp: HttpConnector,
) -> kube::Result<Transport> {
    let matcher = Matcher::builder().all(url.to_string()).build_lossy();
    match (url.scheme_str(), matcher.intercept(&config.cluster_url)) {
        (Some("http" | "https"), Some(proxy)) => {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), tls.wrap(tcp));
            if let Some(header) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(header.clone());
            }
            Ok(pool(config, idle_max, tls.wrap(tunnel)))
        }
        // As in Go, the proxy resolves names with either scheme.
        (Some("socks5" | "socks5h"), Some(proxy)) => {
            let mut socks = SocksV5::new(socks_address(&proxy)?, tcp);
            if let Some((user, password)) = proxy.raw_auth() {
                socks = socks.with_auth(user.to_owned(), password.to_owned());
            }
            let socks = socks.map_err(|error| {
                format!(
                    "{error}; check the address, user and password in the proxy's URL, and that \
                     the proxy can reach the server"
                )
            });
            Ok(pool(config, idle_max, tls.wrap(socks)))
        }
        _ => Err(kube::Error::ProxyProtocolUnsupported {
            proxy_url: Box::new(url.clone()),
        }),
    }
}

/// Returns the proxy's host and port as a URL. The TCP connector's own default port is HTTP's.
fn socks_address(proxy: &Intercept) -> kube::Result<Uri> {
    let host = proxy.uri().host().unwrap_or_default();
    let port = proxy.uri().port_u16().unwrap_or(SOCKS_PORT);
    Uri::try_from(format!("socks5://{host}:{port}"))
        .map_err(|error| kube::Error::HttpError(error.into()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socks_proxy_without_a_port_uses_1080() {
        for (url, expected) in [
            ("socks5://proxy", "socks5://proxy:1080/"),
            ("socks5h://proxy/", "socks5://proxy:1080/"),
            ("socks5://proxy:", "socks5://proxy:1080/"),
            ("socks5://me:1234@proxy", "socks5://proxy:1080/"),
            ("socks5://[::1]", "socks5://[::1]:1080/"),
            ("socks5://proxy:80", "socks5://proxy:80/"),
            ("socks5://me:p%40ss@[::1]:9050", "socks5://[::1]:9050/"),
        ] {
            let matcher = Matcher::builder().all(url).build_lossy();
            let proxy = matcher.intercept(&Uri::from_static("https://api"));
            let address = socks_address(&proxy.unwrap()).unwrap();
            assert_eq!(address.to_string(), expected);
        }
    }
}
