//! The loopback servers and proxies of the TLS table.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use k8s_openapi::ByteString;
use rcgen::PublicKeyData as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::verify_tls13_signature_with_raw_key;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    DigitallySignedStruct, DistinguishedName, Error, HandshakeKind, ServerConfig, SignatureScheme,
    SupportedProtocolVersion,
};

use super::pki::Identity;
use crate::support::Listener;
use sluice::client::crypto_provider;

/// Returns an acceptor that presents `identity`, and requires the certificate `client` if there is one.
pub(super) fn acceptor(
    identity: &Identity,
    client: Option<&Identity>,
    version: &'static SupportedProtocolVersion,
) -> TlsAcceptor {
    let provider = crypto_provider();
    let key = PrivatePkcs8KeyDer::from(identity.key.serialize_der());
    let key = provider.key_provider.load_private_key(key.into()).unwrap();
    let certified = CertifiedKey::new(vec![identity.der.clone().into()], key);

    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap();
    let builder = match client {
        Some(client) => builder.with_client_cert_verifier(Arc::new(OnlyClient(client.clone()))),
        None => builder.with_no_client_auth(),
    };
    Arc::new(builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)))).into()
}

/// Accepts one client certificate without parsing it, over TLS 1.3.
struct OnlyClient(Identity);

impl std::fmt::Debug for OnlyClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnlyClient")
    }
}

impl ClientCertVerifier for OnlyClient {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let is_expected = **certificate == *self.0.der;
        is_expected
            .then(ClientCertVerified::assertion)
            .ok_or(Error::NoCertificatesPresented)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = self.0.key.subject_public_key_info().into();
        verify_tls13_signature_with_raw_key(
            message,
            &key,
            signature,
            &crypto_provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// How a server responds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    Healthy,
    /// It responds with 401 in a resumed session.
    ForgetsClient,
    StallsHandshake,
    StallsResponse,
}

/// Starts a server that serves one request on each connection, with the current value of `acceptor`.
pub(super) fn start_server(acceptor: Arc<Mutex<TlsAcceptor>>, behaviour: Behaviour) -> Listener {
    let serve = move |stream: TcpStream, acceptor: TlsAcceptor| async move {
        if behaviour == Behaviour::StallsHandshake {
            std::future::pending::<()>().await;
        }
        let mut stream = acceptor.accept(stream).await?;
        read_head(&mut stream).await?;

        let is_resumed = stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed);
        let status = match behaviour {
            Behaviour::StallsResponse => std::future::pending().await,
            Behaviour::ForgetsClient if is_resumed => "401 Unauthorized",
            _ => "200 OK",
        };
        let response =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{{}}");
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    };
    let listener = Listener::start(move |stream| {
        let served = serve(stream, acceptor.lock().unwrap().clone());
        async { drop(served.await) }
    });
    listener.unwrap()
}

/// Starts a server without TLS, which responds to every request with an empty list.
pub(super) fn start_plain_server() -> Listener {
    let serve = |mut stream: TcpStream| async move {
        read_head(&mut stream).await?;
        let list = r#"{"apiVersion": "v1", "kind": "List", "metadata": {}, "items": []}"#;
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{list}");
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    };
    let listener = Listener::start(move |stream| async move { drop(serve(stream).await) });
    listener.unwrap()
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    Ok(head)
}

/// Starts a proxy for the scheme of `url`, which connects every client to `server` and counts it in `tunnels`.
///
/// `login` is the `user:password` that it requires.
pub(super) fn start_proxy(
    url: &'static str,
    login: Option<&'static [u8]>,
    tls: TlsAcceptor,
    server: SocketAddr,
    tunnels: Arc<AtomicUsize>,
) -> Listener {
    let listener = Listener::start(move |stream| {
        let tls = tls.clone();
        let tunnels = Arc::clone(&tunnels);
        let proxied = async move {
            if url.starts_with("https:") {
                let client = accept_connect(tls.accept(stream).await?, login).await?;
                relay(client, server, &tunnels).await
            } else if url.starts_with("http:") {
                relay(accept_connect(stream, login).await?, server, &tunnels).await
            } else {
                relay(accept_socks(stream, login).await?, server, &tunnels).await
            }
        };
        async { drop(proxied.await) }
    });
    listener.unwrap()
}

async fn accept_connect<S: AsyncRead + AsyncWrite + Unpin>(
    mut client: S,
    login: Option<&[u8]>,
) -> io::Result<S> {
    let head = read_head(&mut client).await?;
    let presented = head
        .lines()
        .find_map(|line| line.split_once(": Basic "))
        .map(|(_, base64)| {
            serde_json::from_value::<ByteString>(base64.into())
                .unwrap()
                .0
        });
    if presented.as_deref() != login {
        return reject(
            client,
            b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n",
        )
        .await;
    }
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    Ok(client)
}

/// Completes a SOCKS5 handshake for an IPv4 address.
async fn accept_socks(mut client: TcpStream, login: Option<&[u8]>) -> io::Result<TcpStream> {
    let method = if login.is_some() { 2 } else { 0 };
    let _version = client.read_u8().await?;
    if !read_field(&mut client).await?.contains(&method) {
        return reject(client, &[5, 0xff]).await;
    }
    client.write_all(&[5, method]).await?;

    if let Some(login) = login {
        let _version = client.read_u8().await?;
        let user = read_field(&mut client).await?;
        let password = read_field(&mut client).await?;
        if [user, password].join(&b':') != login {
            return reject(client, &[1, 1]).await;
        }
        client.write_all(&[1, 0]).await?;
    }

    client.read_exact(&mut [0; 10]).await?;
    client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
    Ok(client)
}

/// Reads a length, and that many bytes.
async fn read_field(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut field = vec![0; client.read_u8().await?.into()];
    client.read_exact(&mut field).await?;
    Ok(field)
}

async fn reject<S: AsyncWrite + Unpin>(mut client: S, response: &[u8]) -> io::Result<S> {
    client.write_all(response).await?;
    Err(io::ErrorKind::PermissionDenied.into())
}

async fn relay(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    server: SocketAddr,
    tunnels: &AtomicUsize,
) -> io::Result<()> {
    tunnels.fetch_add(1, Ordering::Relaxed);
    copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?)
        .await
        .map(drop)
}
