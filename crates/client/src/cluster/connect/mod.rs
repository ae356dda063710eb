//! API server connections, which repeat only requests that are safe to repeat.
//!
//! - `kubeconfig`, `client_config`: select the server and the user;
//! - `credentials`, `static_credentials`, `exec_plugin`: obtain and refresh credentials;
//! - `auth_client`: authenticates each request;
//! - `connector`, `tls`, `verifier`: open connections;
//! - `hedge`: repeats a request that has no response on a new connection;
//! - `object_check`: rejects a proxy's JSON response for the CLI, which uses untyped objects.
//!
//! kube's default retry layer repeats every method on 429, 503 and 504, so it is not used. A write
//! may have been applied even though its response was lost, and only the caller knows whether it is
//! safe to repeat.

mod auth_client;
mod client_config;
mod connector;
mod credentials;
mod exec_plugin;
mod hedge;
mod kubeconfig;
mod object_check;
#[cfg(feature = "testing")]
pub(crate) mod scripted;
mod static_credentials;
#[cfg(test)]
mod tests;
mod tls;
mod verifier;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use http::StatusCode;
use http::header::RETRY_AFTER;
use http_body_util::BodyExt as _;
use kube::{Client, Config};

use super::{ServerClock, apiserver};
use crate::data::{ConnectError, CredentialsError, login_timed_out, login_timeout};
pub(crate) use auth_client::{AuthClient, PoolBounds};
use connector::HttpResponse;
pub(crate) use credentials::{BeforeRenewal, CachedCredentials, Credentials};
pub use tls::crypto_provider;

/// Loads the client configuration as kubectl does: from the kubeconfig if there is one, otherwise
/// from the pod that this process runs in.
///
/// An invalid kubeconfig is an error, whereas `kube::Config::infer` would fall back to the pod's
/// cluster.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let mut config = sluice::client::configuration().await?;
/// config.read_timeout = Some(std::time::Duration::from_secs(30));
/// let client = sluice::client::Client::builder().config(config).connect().await?;
/// # Ok(())
/// # }
/// ```
pub async fn configuration() -> Result<Config, ConnectError> {
    configuration_of(None, None).await
}

/// Like [`configuration`], but with an explicit kubeconfig file or context.
#[doc(hidden)]
pub async fn configuration_of(
    file: Option<&Path>,
    context: Option<&str>,
) -> Result<Config, ConnectError> {
    let (config, _) = configuration_with_context(file, context).await?;
    Ok(config)
}

/// Like [`configuration_of`], but also returns the name of the context, unless there is no kubeconfig.
#[doc(hidden)]
pub async fn configuration_with_context(
    file: Option<&Path>,
    context: Option<&str>,
) -> Result<(Config, Option<String>), ConnectError> {
    match kubeconfig::configuration(file, context)? {
        Some(kubeconfig::Selected {
            mut config,
            context,
        }) => {
            config.apply_debug_overrides();
            Ok((config, context))
        }
        // No kubeconfig: fall back to the in-cluster configuration.
        None => Ok((Config::infer().await?, None)),
    }
}

/// Connects using the default kubeconfig or the in-cluster configuration.
///
/// Also returns a clock that tracks the server's time from its responses.
pub async fn connect() -> Result<(Client, ServerClock), ConnectError> {
    let config = configuration().await?;
    wait_for_credentials(&config, None).await?;
    connect_with(config)
}

/// Connects with the given configuration, without kube's retry layer.
///
/// Credentials are refreshed before they expire and when the server rejects them. Blocks if a
/// credential plugin has not run yet.
pub fn connect_with(config: Config) -> Result<(Client, ServerClock), ConnectError> {
    pollster::block_on(wait_for_credentials(&config, None))?;
    let credentials = Credentials::of(&config.auth_info);
    let (client, clock, _) = open(credentials, config, None, PoolBounds::OPERATOR)?;
    Ok((client, clock))
}

/// Like [`connect_with`], but fails any request whose response does not start within
/// `answers_within`, or is not a Kubernetes object. Used by the CLI.
#[doc(hidden)]
pub async fn connect_within(
    config: Config,
    answers_within: Duration,
) -> Result<(Client, ServerClock), ConnectError> {
    wait_for_credentials(&config, None).await?;
    connect_before_login(config, answers_within)
}

/// Like [`connect_within`], but does not wait for the credential plugin.
#[doc(hidden)]
pub fn connect_before_login(
    config: Config,
    response_timeout: Duration,
) -> Result<(Client, ServerClock), ConnectError> {
    let credentials = Credentials::of(&config.auth_info);
    let (client, clock, _) = open(
        credentials,
        config,
        Some(response_timeout),
        PoolBounds::OPERATOR,
    )?;
    Ok((object_check::wrap(client), clock))
}

/// Returns the command of the credential plugin that this configuration uses, if any.
#[doc(hidden)]
pub fn plugin_of(config: &Config) -> Option<&str> {
    static_credentials::plugin(&config.auth_info)?
        .command
        .as_deref()
}

/// Returns a warning if this configuration's login stops working when its token expires.
///
/// A refresh would have to be saved in the kubeconfig, because it can invalidate kubectl's refresh token.
#[doc(hidden)]
pub fn login_warning(config: &Config) -> Option<&'static str> {
    let provider = config.auth_info.auth_provider.as_ref()?;
    (provider.name == "oidc").then_some(
        "the token of the kubeconfig's auth-provider oidc is not refreshed, so requests fail and slots are lost \
         when it expires; use a credential plugin (exec), such as kubelogin",
    )
}

/// Runs the configuration's credential plugin if necessary, on behalf of a caller with this timeout.
///
/// Needs no runtime. No client could use a late result yet, so a timeout or a cancellation kills the plugin.
pub(crate) async fn wait_for_credentials(
    config: &Config,
    timeout: Option<Duration>,
) -> Result<(), ConnectError> {
    let credentials = Credentials::of(&config.auth_info);
    let Some(plugin) = plugin_of(config) else {
        return Ok(());
    };
    if credentials.valid().is_some() {
        return Ok(());
    }

    let allowed = timeout.map_or(Duration::MAX, login_timeout);
    let (login, result) = async move {
        let result = tokio::time::timeout(allowed, credentials.refresh(true)).await;
        credentials.close().await;
        result
    }
    .remote_handle();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(ConnectError::NoThread)?;
    std::thread::Builder::new()
        .name("sluice-login".to_owned())
        .spawn(move || runtime.block_on(login))
        .map_err(ConnectError::NoThread)?;

    let timed_out = |_| CredentialsError::new(io::Error::other(login_timed_out(plugin, allowed)));
    result.await.map_err(timed_out)??;
    Ok(())
}

/// Connects, with an optional timeout for receiving response headers. Runs no credential plugin.
pub(crate) fn open(
    credentials: Credentials,
    config: Config,
    response_timeout: Option<Duration>,
    bounds: PoolBounds,
) -> Result<(Client, ServerClock, Arc<AuthClient>), ConnectError> {
    credentials.read_static()?;
    if let Some(warning) = login_warning(&config) {
        tracing::warn!(target: "sluice::client", "{warning}");
    }

    let namespace = config.default_namespace.clone();
    let auth = AuthClient::open(config, credentials, response_timeout, bounds)?;
    let (client, clock) = kube_client(&auth, namespace);
    Ok((client, clock, auth))
}

/// Returns a kube client that sends through `auth`, and a clock that its responses set.
fn kube_client(auth: &Arc<AuthClient>, namespace: String) -> (Client, ServerClock) {
    let clock = ServerClock::default();
    let service_auth = Arc::clone(auth);
    let listener = clock.clone();
    let service = tower::service_fn(move |request| {
        let auth = Arc::clone(&service_auth);
        let listener = listener.clone();
        async move {
            let response = auth.send(request).await?;
            listener.observe(response.headers());
            retain_retry_after(response).await
        }
    });
    (Client::new(service, namespace), clock)
}

/// Converts a response that requests a delay to an error, because kube would drop the header.
async fn retain_retry_after(response: HttpResponse) -> Result<HttpResponse, tower::BoxError> {
    let status = response.status();
    let is_retried = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
    if !is_retried || !response.headers().contains_key(RETRY_AFTER) {
        return Ok(response);
    }

    let (parts, body) = response.into_parts();
    let body = body.collect().await?.to_bytes();
    Err(apiserver::response_error(&parts, &body).into())
}
