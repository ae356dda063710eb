//! Static credentials from a kubeconfig or the files it references: a token, a password or a client
//! certificate.

use std::io;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderValue;
use kube::config::{AuthInfo, ExecConfig};
use serde::Deserialize;

/// The credentials that are presented to the server.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct AuthMaterial {
    pub(super) authorization: Option<HeaderValue>,
    pub(super) certificate: Option<Certificate>,
}

/// A client certificate and its key, as PEM.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificate")
    }
}

/// An error loading static credentials.
#[derive(Debug, thiserror::Error)]
pub(super) enum StaticCredentialsError {
    #[error("failed to read {path}: {source}")]
    Unreadable { path: String, source: io::Error },
    #[error("token file {0} is empty")]
    Empty(String),
    #[error("the {0} contains characters that cannot be sent in an HTTP header")]
    InvalidHeader(&'static str),
    #[error("the client-certificate-data or client-key-data in the kubeconfig is not valid base64")]
    InvalidBase64,
    #[error("invalid user in kubeconfig: {0}")]
    Invalid(#[from] serde_json::Error),
}

/// The fields of a kubeconfig user as plain strings. kube's type keeps some of them secret, but
/// serializes them all.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct RawAuthInfo {
    username: Option<String>,
    password: Option<String>,
    token: Option<String>,
    #[serde(rename = "tokenFile")]
    token_file: Option<String>,
    client_certificate: Option<String>,
    client_certificate_data: Option<String>,
    client_key: Option<String>,
    client_key_data: Option<String>,
}

/// Returns the exec plugin for this user, or `None` if there is none or the user has static
/// credentials.
pub(super) fn plugin(user: &AuthInfo) -> Option<&ExecConfig> {
    let certificate = user.client_certificate.is_some() || user.client_certificate_data.is_some();
    let has_static =
        certificate || user.token.is_some() || user.token_file.is_some() || user.username.is_some();
    if has_static { None } else { user.exec.as_ref() }
}

/// Returns whether the user references files, whose contents may change.
pub(super) fn uses_files(user: &AuthInfo) -> bool {
    user.token_file.is_some() || user.client_certificate.is_some() || user.client_key.is_some()
}

/// Returns the user's impersonation settings without the credentials.
pub(super) fn impersonation(user: AuthInfo) -> AuthInfo {
    AuthInfo {
        impersonate: user.impersonate,
        impersonate_uid: user.impersonate_uid,
        impersonate_groups: user.impersonate_groups,
        impersonate_user_extra: user.impersonate_user_extra,
        ..AuthInfo::default()
    }
}

/// Reads the user's current credentials.
pub(super) fn read(user: &AuthInfo) -> Result<AuthMaterial, StaticCredentialsError> {
    let user: RawAuthInfo = serde_json::from_value(serde_json::to_value(user)?)?;

    // The token file takes precedence, because it may be newer.
    let token = match (user.token_file.as_deref().map(token), user.token) {
        (Some(Ok(token)), _) | (Some(Err(_)) | None, Some(token)) => Some(token),
        (Some(Err(error)), None) => return Err(error),
        (None, None) => None,
    };

    let pem = |data: Option<String>, file: Option<String>| match (data, file) {
        (Some(data), _) => BASE64_STANDARD
            .decode(data)
            .map(Some)
            .map_err(|_| StaticCredentialsError::InvalidBase64),
        (None, Some(path)) => read_file(&path).map(Some),
        (None, None) => Ok(None),
    };
    let certificate = pem(user.client_certificate_data, user.client_certificate)?;
    let key = pem(user.client_key_data, user.client_key)?;
    let mut material = AuthMaterial {
        authorization: token.as_deref().map(bearer).transpose()?,
        certificate: certificate_pair(certificate, key),
    };

    if material.authorization.is_none() && (user.username.is_some() || user.password.is_some()) {
        let name = user.username.as_deref().unwrap_or_default();
        let password = user.password.as_deref().unwrap_or_default();
        let encoded = BASE64_STANDARD.encode(format!("{name}:{password}"));
        material.authorization = Some(secret(&format!("Basic {encoded}"), "password")?);
    }
    Ok(material)
}

/// Converts the output of a plugin.
pub(super) fn from_plugin(
    token: Option<&str>,
    certificate: Option<String>,
    key: Option<String>,
) -> Result<AuthMaterial, StaticCredentialsError> {
    Ok(AuthMaterial {
        authorization: token.map(bearer).transpose()?,
        certificate: certificate_pair(certificate.map(Vec::from), key.map(Vec::from)),
    })
}

fn certificate_pair(certificate: Option<Vec<u8>>, key: Option<Vec<u8>>) -> Option<Certificate> {
    Some(Certificate {
        certificate: certificate?,
        key: key?,
    })
}

fn token(path: &str) -> Result<String, StaticCredentialsError> {
    let text = read_file(path)?;
    match String::from_utf8_lossy(&text).trim() {
        "" => Err(StaticCredentialsError::Empty(path.to_owned())),
        token => Ok(token.to_owned()),
    }
}

fn read_file(path: &str) -> Result<Vec<u8>, StaticCredentialsError> {
    std::fs::read(path).map_err(|source| StaticCredentialsError::Unreadable {
        path: path.to_owned(),
        source,
    })
}

fn bearer(token: &str) -> Result<HeaderValue, StaticCredentialsError> {
    secret(&format!("Bearer {token}"), "token")
}

fn secret(text: &str, what: &'static str) -> Result<HeaderValue, StaticCredentialsError> {
    let mut value =
        HeaderValue::try_from(text).map_err(|_| StaticCredentialsError::InvalidHeader(what))?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn sent(user: Value) -> Result<String, String> {
        let from_plugin =
            read(&serde_json::from_value(user).unwrap()).map_err(|it| it.to_string())?;
        let header = from_plugin.authorization.as_ref();
        Ok(header.map_or("", |it| it.to_str().unwrap()).to_owned())
    }

    #[test]
    fn authorization_header_matches_kubectl() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        std::fs::write(path, "of-file\n").unwrap();
        for (user, expected) in [
            (json!({}), ""),
            (json!({"token": "a"}), "Bearer a"),
            (json!({"tokenFile": path}), "Bearer of-file"),
            (json!({"tokenFile": path, "token": "a"}), "Bearer of-file"),
            (json!({"tokenFile": "/none", "token": "a"}), "Bearer a"),
            (json!({"username": "a", "password": "b"}), "Basic YTpi"),
            (json!({"username": "a"}), "Basic YTo="),
        ] {
            assert_eq!(sent(user.clone()).as_deref(), Ok(expected), "{user}");
        }
        std::fs::write(path, "\n").unwrap();
        for (user, why) in [
            (json!({"tokenFile": path}), "is empty"),
            (json!({"tokenFile": "/none"}), "/none"),
            (json!({"client-key-data": "%"}), "not valid base64"),
            (json!({"token": "a\nb"}), "cannot be sent"),
        ] {
            assert!(sent(user.clone()).unwrap_err().contains(why), "{user}");
        }
    }
}
