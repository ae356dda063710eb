//! Dual-stack TCP listeners for the controller's endpoints.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// Binds an address. `[::]` also accepts IPv4, and falls back to `0.0.0.0` on a host without IPv6.
pub(crate) fn listen(at: SocketAddr) -> std::io::Result<TcpListener> {
    let listener = bind(at, TcpListener::bind)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn bind<T>(at: SocketAddr, bind: fn(SocketAddr) -> std::io::Result<T>) -> std::io::Result<T> {
    match bind(at) {
        Err(error) if at.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != ErrorKind::AddrInUse => {
            bind((Ipv4Addr::UNSPECIFIED, at.port()).into()).map_err(|_| error)
        }
        bound => bound,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    /// Simulates binding on a host without IPv6 where port 1 is in use.
    fn without_ipv6(at: SocketAddr) -> std::io::Result<SocketAddr> {
        match at.port() {
            1 => Err(ErrorKind::AddrInUse.into()),
            _ if at.is_ipv6() => Err(ErrorKind::Unsupported.into()),
            _ => Ok(at),
        }
    }

    #[test]
    fn unspecified_address_accepts_ipv4_with_and_without_ipv6() {
        for (address, bound) in [
            ("[::]:80", Ok("0.0.0.0:80")),
            ("0.0.0.0:80", Ok("0.0.0.0:80")),
            ("[::1]:80", Err(ErrorKind::Unsupported)),
            ("[::]:1", Err(ErrorKind::AddrInUse)),
        ] {
            let found = bind(address.parse().unwrap(), without_ipv6);
            let found = found.map_err(|error| error.kind());
            assert_eq!(found, bound.map(|it| it.parse().unwrap()), "{address}");
        }
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}
