//! Request authorization for the UI server.
//!
//! Other users of this machine and other websites in the same browser must not be able to read the
//! data:
//!
//! - Requests with a non-loopback `Host` are rejected, to prevent DNS rebinding.
//! - Data requires the token from the link. The token is in the URL fragment, so it never appears
//!   in logs or `Referer` headers. Cookies are not used, because browsers send them to every port
//!   of a host.
//! - The content security policy forbids loading from other origins and creating markup from
//!   strings.
//!
//! Also tested in a browser by `tests/it/cli/ui/mod.rs`.

use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, Method, StatusCode};
use subtle::ConstantTimeEq as _;

use super::routes::file;

/// The accepted loopback host names.
const HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

/// Security headers set on every response.
pub(super) const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// Authorizes a request. Returns the static file to serve, `None` for an authorized data request,
/// or the status code to reject it with.
pub(super) fn authorize(
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    token: &str,
) -> Result<Option<(&'static str, &'static str)>, StatusCode> {
    let text = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };

    let host: &str = text(HOST);
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    if !HOSTS.contains(&name) || headers.get_all(HOST).iter().count() != 1 {
        return Err(StatusCode::FORBIDDEN);
    }

    if method != Method::GET {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    if let Some(file) = file(path) {
        return Ok(Some(file));
    }
    if !path.starts_with("/view/") {
        return Err(StatusCode::NOT_FOUND);
    }

    let presented = text(AUTHORIZATION)
        .strip_prefix("Bearer ")
        .unwrap_or_default();
    if presented.as_bytes().ct_eq(token.as_bytes()).into() {
        Ok(None)
    } else {
        Err(StatusCode::UNAUTHORIZED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(host: &str, authorization: &str) -> HeaderMap {
        let header = |name, value: &str| (name, value.parse().unwrap());
        [header(HOST, host), header(AUTHORIZATION, authorization)]
            .into_iter()
            .collect()
    }

    #[test]
    fn data_requires_loopback_host_and_token() {
        let request = |method: &Method, path: &str, host: &str, authorization: &str| {
            authorize(method, path, &headers(host, authorization), "t0ken").map(|it| it.is_some())
        };
        let get = &Method::GET;
        for host in [
            "127.0.0.1:1",
            "localhost:65000",
            "[::1]:1",
            "localhost",
            "[::1]",
        ] {
            assert_eq!(request(get, "/", host, ""), Ok(true), "{host}");
            assert_eq!(
                request(get, "/view/", host, "Bearer t0ken"),
                Ok(false),
                "{host}"
            );
        }
        for host in [
            "evil.example",
            "127.0.0.1.evil.example:80",
            "localhost:x",
            "",
            "::1",
            "127.0.0.2",
        ] {
            assert_eq!(
                request(get, "/", host, ""),
                Err(StatusCode::FORBIDDEN),
                "{host}"
            );
            let data = request(get, "/view/", host, "Bearer t0ken");
            assert_eq!(data, Err(StatusCode::FORBIDDEN), "{host}");
        }
        for wrong in [
            "",
            "t0ken",
            "Bearer",
            "Bearer ",
            "Bearer t0keN",
            "Bearer t0ken1",
            "Bearer t0ke",
        ] {
            let data = request(get, "/view/", "localhost", wrong);
            assert_eq!(data, Err(StatusCode::UNAUTHORIZED), "{wrong}");
        }
        let posted = request(&Method::POST, "/view/", "localhost", "Bearer t0ken");
        assert_eq!(posted, Err(StatusCode::METHOD_NOT_ALLOWED));
        let unknown_path = request(get, "/page", "localhost", "Bearer t0ken");
        assert_eq!(unknown_path, Err(StatusCode::NOT_FOUND));
        // A request with two `Host` headers is rejected.
        let mut two = headers("localhost", "Bearer t0ken");
        two.append(HOST, "evil.example".parse().unwrap());
        assert_eq!(
            authorize(get, "/", &two, "t0ken"),
            Err(StatusCode::FORBIDDEN)
        );
    }
}
