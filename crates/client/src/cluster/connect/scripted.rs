//! The real store and its login in virtual time, for `tests/sdk-sim`. Only the network and the plugin's
//! process are replaced.

use std::io;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::client::DynBody;
use kube::{Client, Config};
use serde_json::json;
use tower::BoxError;
use tower::util::BoxService;

use super::auth_client::Connector;
use super::credentials::{Credentials, Source};
use super::exec_plugin::{Plugin, PluginCredentials, PluginError};
use super::{AuthClient, PoolBounds, kube_client};
use crate::cluster::{Cluster, ServerClock};
use crate::data::locked;

const LIFETIME: SignedDuration = SignedDuration::from_hours(1);

/// One run of a [`ScriptedPlugin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptedRun {
    /// After this long, the nth run returns the token `token-n`.
    Succeeds(Duration),
    /// The plugin exits with an error after this long.
    Fails(Duration),
    /// The plugin is not installed.
    Missing,
}

/// A credential plugin named `login`, whose credentials expire only on request.
#[derive(Debug, Default)]
pub struct ScriptedPlugin {
    state: Mutex<Script>,
    /// Each run in progress has a clone.
    running: Arc<()>,
}

#[derive(Debug, Default)]
struct Script {
    runs: Vec<ScriptedRun>,
    started: usize,
    now: Timestamp,
}

impl ScriptedPlugin {
    /// Sets the next runs. Later ones succeed immediately.
    pub fn set_runs(&self, runs: &[ScriptedRun]) {
        locked(&self.state).runs = runs.iter().rev().copied().collect();
    }

    /// Expires the credentials that it has returned.
    pub fn expire(&self) {
        locked(&self.state).now += LIFETIME;
    }

    /// Returns the number of runs so far.
    pub fn started(&self) -> usize {
        locked(&self.state).started
    }

    /// Returns whether a run is in progress.
    pub fn is_running(&self) -> bool {
        Arc::strong_count(&self.running) > 1
    }
}

#[async_trait]
impl Plugin for ScriptedPlugin {
    fn command(&self) -> &str {
        "login"
    }

    async fn run(&self, _may_prompt: bool) -> Result<PluginCredentials, PluginError> {
        let _running = Arc::clone(&self.running);
        let program = self.command().to_owned();
        locked(&self.state).started += 1;
        let run = locked(&self.state).runs.pop();
        match run {
            None => {}
            Some(ScriptedRun::Succeeds(after)) => tokio::time::sleep(after).await,
            Some(ScriptedRun::Fails(after)) => {
                tokio::time::sleep(after).await;
                let status = ExitStatus::default();
                return Err(PluginError::Failed { program, status });
            }
            Some(ScriptedRun::Missing) => {
                let source = io::ErrorKind::NotFound.into();
                return Err(PluginError::Start {
                    program,
                    source,
                    hint: String::new(),
                });
            }
        }

        Ok(PluginCredentials {
            token: Some(format!("token-{}", self.started())),
            expiration_timestamp: Some(Time(self.now() + LIFETIME)),
            ..PluginCredentials::default()
        })
    }

    fn now(&self) -> Timestamp {
        locked(&self.state).now
    }
}

impl Cluster {
    /// Like [`Cluster::of`], with the server's address and clock, and optionally with a login.
    #[doc(hidden)]
    pub fn simulated(
        mut client: Client,
        server: &str,
        clock: ServerClock,
        plugin: Option<Arc<ScriptedPlugin>>,
    ) -> Self {
        let namespace = client.default_namespace().to_owned();
        let auth = plugin.map(|plugin| auth_client(client.clone(), plugin));
        if let Some(auth) = &auth {
            (client, _) = kube_client(auth, namespace.clone());
        }
        Self {
            server: Some(server.to_owned()),
            clock,
            ..Self::new(client.clone(), client, namespace, auth, json!({}))
        }
    }
}

fn auth_client(network: Client, plugin: Arc<ScriptedPlugin>) -> Arc<AuthClient> {
    let service = tower::service_fn(move |request| {
        let network = network.clone();
        async move {
            let response = network.send(request).await?;
            Ok(response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>))
        }
    });
    let connector: Connector = Box::new(move |_, _| Ok(BoxService::new(service.clone())));
    let credentials = Credentials::new(Source::Plugin(plugin));
    let config = Config::new(http::Uri::default());
    Arc::new(AuthClient::new(
        config,
        credentials,
        connector,
        PoolBounds::SDK,
    ))
}
