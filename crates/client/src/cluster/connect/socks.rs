//! A SOCKS5 connector (RFC 1928), with password authentication (RFC 1929).
//!
//! Like kubectl, it lets the proxy choose whether to request the password. hyper-util's connector
//! offers only one method, so it fails if the URL has a password that the proxy does not need. It
//! also requires a password to be UTF-8.
//!
//! `tests/it/cli/kubeconfig/tls.rs` compares it with kubectl.

use std::io;
use std::net::IpAddr;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tower::{BoxError, Service, ServiceExt as _};

use super::proxy_login::ProxyLogin;

/// The port of a proxy whose URL has none, as in kubectl.
const DEFAULT_PORT: u16 = 1080;

const VERSION: u8 = 5;
const PASSWORD_VERSION: u8 = 1;
const METHOD_NONE: u8 = 0;
const METHOD_PASSWORD: u8 = 2;
const COMMAND_CONNECT: u8 = 1;
const RESERVED: u8 = 0;
const ADDRESS_IPV4: u8 = 1;
const ADDRESS_NAME: u8 = 3;
const ADDRESS_IPV6: u8 = 4;
const SUCCESS: u8 = 0;

/// A failed handshake. No variant has a source, because callers display only the innermost error.
#[derive(Debug, thiserror::Error)]
enum SocksError {
    #[error("the connection to the SOCKS proxy failed: {0}")]
    Io(io::Error),
    #[error("the proxy's response is not SOCKS5; check the scheme and port of its URL")]
    InvalidResponse,
    #[error("the SOCKS proxy requires authentication; add a user and password to its URL")]
    LoginRequired,
    #[error("the SOCKS proxy does not accept authentication by password")]
    UnsupportedMethod,
    #[error("the SOCKS proxy rejected the user and password; correct them in its URL")]
    LoginRejected,
    #[error("the {0} is longer than the 255 bytes that SOCKS5 allows")]
    TooLong(&'static str),
    #[error("the SOCKS proxy failed to connect to the server: {}", describe_reply(*.0))]
    NotConnected(u8),
}

impl From<io::Error> for SocksError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn describe_reply(code: u8) -> String {
    match code {
        2 => "denied by its rules".to_owned(),
        3 => "network unreachable".to_owned(),
        4 => "host unreachable".to_owned(),
        5 => "connection refused".to_owned(),
        6 => "timed out".to_owned(),
        _ => format!("reply code {code}"),
    }
}

/// Opens connections through a SOCKS5 proxy, which also resolves the server's name.
#[derive(Clone)]
pub(super) struct Socks {
    proxy: Uri,
    tcp: HttpConnector,
}

impl Socks {
    pub(super) fn new(proxy: Uri, tcp: HttpConnector) -> Self {
        Self { proxy, tcp }
    }
}

impl Service<Uri> for Socks {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let Self { proxy, tcp } = self.clone();
        Box::pin(async move {
            let login = ProxyLogin::of(&proxy);
            let mut connection = tcp.oneshot(proxy_address(&proxy)?).await?;
            authenticate(connection.inner_mut(), login.as_ref()).await?;
            connect(connection.inner_mut(), &server).await?;
            Ok(connection)
        })
    }
}

/// Returns the proxy's host and port as a URL. The TCP connector's own default port is HTTP's.
fn proxy_address(proxy: &Uri) -> Result<Uri, http::uri::InvalidUri> {
    let host = proxy.host().unwrap_or_default();
    let port = proxy.port_u16().unwrap_or(DEFAULT_PORT);
    format!("socks5://{host}:{port}").parse()
}

async fn authenticate(
    proxy: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: Option<&ProxyLogin>,
) -> Result<(), SocksError> {
    let offer: &[u8] = match login {
        Some(_) => &[VERSION, 2, METHOD_NONE, METHOD_PASSWORD],
        None => &[VERSION, 1, METHOD_NONE],
    };
    proxy.write_all(offer).await?;
    let login = match (read(proxy).await?, login) {
        ([VERSION, METHOD_NONE], _) => return Ok(()),
        ([VERSION, METHOD_PASSWORD], Some(login)) => login,
        ([VERSION, _], Some(_)) => return Err(SocksError::UnsupportedMethod),
        ([VERSION, _], None) => return Err(SocksError::LoginRequired),
        _ => return Err(SocksError::InvalidResponse),
    };

    let mut request = vec![PASSWORD_VERSION];
    push_field(&mut request, "proxy's user", &login.user)?;
    push_field(&mut request, "proxy's password", &login.password)?;
    proxy.write_all(&request).await?;
    match read(proxy).await? {
        [_version, SUCCESS] => Ok(()),
        _ => Err(SocksError::LoginRejected),
    }
}

/// Requests a tunnel to `server`. The next byte from `proxy` is the server's first.
async fn connect(
    proxy: &mut (impl AsyncRead + AsyncWrite + Unpin),
    server: &Uri,
) -> Result<(), SocksError> {
    proxy.write_all(&connect_request(server)?).await?;
    match read(proxy).await? {
        [VERSION, SUCCESS] => {}
        [VERSION, code] => return Err(SocksError::NotConnected(code)),
        _ => return Err(SocksError::InvalidResponse),
    }

    // The response ends with the proxy's own address and port.
    let address_bytes = match read(proxy).await? {
        [_, ADDRESS_IPV4] => 4,
        [_, ADDRESS_IPV6] => 16,
        [_, ADDRESS_NAME] => usize::from(proxy.read_u8().await?),
        _ => return Err(SocksError::InvalidResponse),
    };
    proxy.read_exact(&mut vec![0; address_bytes]).await?;
    proxy.read_u16().await?;
    Ok(())
}

fn connect_request(server: &Uri) -> Result<Vec<u8>, SocksError> {
    let mut request = vec![VERSION, COMMAND_CONNECT, RESERVED];
    let host = server.host().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => {
            request.push(ADDRESS_IPV4);
            request.extend(address.octets());
        }
        Ok(IpAddr::V6(address)) => {
            request.push(ADDRESS_IPV6);
            request.extend(address.octets());
        }
        Err(_) => {
            request.push(ADDRESS_NAME);
            push_field(&mut request, "server's name", host.as_bytes())?;
        }
    }

    let is_plain = server.scheme_str() == Some("http");
    let port = server.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
    request.extend(port.to_be_bytes());
    Ok(request)
}

/// Appends a value, preceded by its length.
fn push_field(request: &mut Vec<u8>, name: &'static str, value: &[u8]) -> Result<(), SocksError> {
    request.push(u8::try_from(value.len()).map_err(|_| SocksError::TooLong(name))?);
    request.extend(value);
    Ok(())
}

async fn read(proxy: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; 2]> {
    proxy.read_u16().await.map(u16::to_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_names_the_server_and_its_port() {
        let address = |server| connect_request(&Uri::from_static(server)).unwrap()[3..].to_vec();
        assert_eq!(
            address("https://10.0.0.1:6443"),
            b"\x01\x0a\0\0\x01\x19\x2b"
        );
        assert_eq!(address("https://api"), b"\x03\x03api\x01\xbb");
        assert_eq!(address("http://api"), b"\x03\x03api\0\x50");
        let loopback = [&[4][..], &[0; 15], &[1, 0x01, 0xbb]].concat();
        assert_eq!(address("https://[::1]"), loopback);
    }

    #[test]
    fn proxy_without_a_port_uses_1080() {
        for (url, host, port) in [
            ("socks5://proxy", "proxy", 1080),
            ("socks5h://proxy/", "proxy", 1080),
            ("socks5://proxy:", "proxy", 1080),
            ("socks5://me:1234@proxy", "proxy", 1080),
            ("socks5://[::1]", "[::1]", 1080),
            ("socks5://proxy:80", "proxy", 80),
            ("socks5://me:p@ss@[::1]:9050", "[::1]", 9050),
        ] {
            let address = proxy_address(&Uri::from_static(url)).unwrap();
            assert_eq!(address.host(), Some(host), "{url}");
            assert_eq!(address.port_u16(), Some(port), "{url}");
        }
    }

    /// Returns the bytes that the handshake leaves unread, or its error.
    async fn handshake(url: &str, responses: &[u8]) -> Result<Vec<u8>, String> {
        let mut proxy = tokio::io::join(responses, tokio::io::sink());
        let login = ProxyLogin::of(&url.parse().unwrap());
        let server = Uri::from_static("https://api");
        let handshake = async {
            authenticate(&mut proxy, login.as_ref()).await?;
            connect(&mut proxy, &server).await
        };
        handshake.await.map_err(|error| error.to_string())?;
        Ok(proxy.into_inner().0.to_vec())
    }

    #[tokio::test]
    async fn handshake_reads_exactly_the_response() {
        for address in [&[1; 5][..], &[4; 17], b"\x03\x05proxy"] {
            let responses = [b"\x05\0\x05\0\0", address, b"\0\0", b"server"].concat();
            let unread = handshake("socks5://proxy", &responses).await;
            assert_eq!(unread.unwrap(), b"server");
        }
    }

    #[tokio::test]
    async fn failed_handshake_names_its_cause() {
        let long = format!("socks5://me:{}@proxy", "x".repeat(256));
        for (url, responses, cause) in [
            ("socks5://proxy", &b"HTTP/1.1 400"[..], "is not SOCKS5"),
            ("socks5://proxy", b"\x05", "connection to the SOCKS proxy"),
            ("socks5://proxy", b"\x05\0\x05\x05", "connection refused"),
            ("socks5://me:x@proxy", b"\x05\xff", "does not accept"),
            (&long, b"\x05\x02", "password is longer than"),
        ] {
            let error = handshake(url, responses).await.unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
