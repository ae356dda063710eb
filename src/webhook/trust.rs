//! Keeps this replica's certificate in `caBundle` of the `MutatingWebhookConfiguration`, and renews it.
//!
//! Every replica does this for itself. Each write names the version it was computed from, so that no replica takes
//! another's certificate away.

use std::time::Duration;

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Settings;
use super::bundle::{self, Entry};
use super::certificate::Certificate;
use super::server::Identity;
use crate::client::ServerClock;

/// How often the replica checks whether its certificate is still in `caBundle`.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// How often it checks while the certificate is not there. A configuration that is created again has no `caBundle`, and
/// pods are denied until the next check.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// How long API servers may take to learn a certificate that was written.
const SPREAD: Duration = Duration::from_secs(10);
/// After how long the next certificate is made: a third of what one is valid for.
const RENEW_AFTER: Duration = Duration::from_secs(24 * 3_600);
/// Longest a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// What a replica needs to make API servers trust its certificate.
pub(super) struct Trust {
    pub(super) client: Client,
    pub(super) clock: ServerClock,
    pub(super) settings: Settings,
}

/// Why the certificate is not known to be in the configuration.
#[derive(Debug, thiserror::Error)]
enum TrustError {
    #[error("{0}")]
    Server(#[from] kube::Error),
    #[error("the API server did not answer in time")]
    NoAnswer(#[from] tokio::time::error::Elapsed),
}

/// The result of checking the configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The certificate is in `caBundle`.
    Published,
    /// The configuration does not exist, so API servers do not call the webhook.
    Unconfigured,
    /// The certificate is not known to be in `caBundle`.
    Unpublished,
}

impl Trust {
    /// Makes one certificate after the other, and never returns. Each is served only when API servers know it.
    pub(super) async fn keep(
        self,
        identity: watch::Sender<Identity>,
        trusted: watch::Sender<bool>,
    ) {
        loop {
            // Any answer shows the server's time. API servers check certificates by their own clocks.
            self.configuration().await.ok();
            let certificate = match Certificate::new(&self.settings.host, self.now()) {
                Ok(certificate) => certificate,
                Err(error) => {
                    let host = &self.settings.host;
                    warn!(%host, %error, "no certificate can be made; is --webhook-host a DNS name?");
                    tokio::time::sleep(LOOK_EVERY).await;
                    continue;
                }
            };
            let entry = Entry {
                replica: self.settings.replica.clone(),
                until: certificate.until,
                pem: certificate.pem.trim().to_owned(),
            };
            let mut state = self.introduce(&entry).await;
            identity.send_replace(Some(certificate.server));
            trusted.send_replace(true);
            let renewal = Instant::now() + RENEW_AFTER;
            while Instant::now() < renewal {
                let interval = match state {
                    State::Published => LOOK_EVERY,
                    State::Unconfigured | State::Unpublished => RETRY_EVERY,
                };
                tokio::time::sleep(interval).await;
                state = self.look(&entry, Some(state)).await;
            }
        }
    }

    /// Returns when the certificate has been in the configuration for long enough, or there has been no configuration for
    /// as long. The second wait covers an install, in which Helm creates the configuration after the Deployment.
    async fn introduce(&self, entry: &Entry) -> State {
        let mut previous = None;
        let mut unconfigured_since = Instant::now();
        loop {
            let state = self.look(entry, previous).await;
            match state {
                State::Published => {
                    tokio::time::sleep(SPREAD).await;
                    return state;
                }
                State::Unconfigured if unconfigured_since.elapsed() >= SPREAD => return state,
                State::Unconfigured => {}
                State::Unpublished => unconfigured_since = Instant::now(),
            }
            previous = Some(state);
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }

    /// Adds the certificate to the configuration if it is not there. Logs a missing configuration once.
    async fn look(&self, entry: &Entry, previous: Option<State>) -> State {
        let name = &self.settings.configuration;
        match self.write(entry).await {
            Ok(()) => State::Published,
            Err(TrustError::Server(kube::Error::Api(status))) if status.is_not_found() => {
                if previous != Some(State::Unconfigured) {
                    info!(%name, "MutatingWebhookConfiguration not found; the webhook gates no pods until it is created");
                }
                State::Unconfigured
            }
            // Another replica has changed the configuration in the meantime.
            Err(TrustError::Server(kube::Error::Api(status))) if status.code == 409 => {
                State::Unpublished
            }
            Err(error) => {
                warn!(%name, %error, "the webhook's certificate cannot be written into caBundle of the MutatingWebhookConfiguration; pods that ask for slots are refused until it can");
                // A failed check does not remove a published certificate, and is no reason to poll a failing server faster.
                previous
                    .filter(|it| *it == State::Published)
                    .unwrap_or(State::Unpublished)
            }
        }
    }

    async fn write(&self, entry: &Entry) -> Result<(), TrustError> {
        let found = self.configuration().await?;
        let webhooks = found.webhooks.iter().flatten();
        let bundles: Vec<(&str, String)> = webhooks
            .map(|it| (it.name.as_str(), text(&it.client_config.ca_bundle)))
            .collect();
        let all: String = bundles.iter().map(|(_, bundle)| bundle.as_str()).collect();
        let wanted = bundle::with(&all, entry, self.now());
        if bundles.iter().all(|(_, bundle)| *bundle == wanted) {
            return Ok(());
        }
        let bundle = k8s_openapi::ByteString(wanted.into_bytes());
        let webhooks = bundles
            .iter()
            .map(|(name, _)| json!({"name": name, "clientConfig": {"caBundle": bundle}}));
        let patch = json!({
            "metadata": {"resourceVersion": found.resource_version()},
            "webhooks": webhooks.collect::<Vec<_>>(),
        });
        let (params, patch) = (PatchParams::default(), Patch::Strategic(patch));
        let api = self.api();
        let patched = api.patch(&self.settings.configuration, &params, &patch);
        tokio::time::timeout(REQUEST_TIMEOUT, patched).await??;
        info!(name = %self.settings.configuration, "wrote the webhook's certificate into caBundle");
        Ok(())
    }

    async fn configuration(&self) -> Result<MutatingWebhookConfiguration, TrustError> {
        let api = self.api();
        let found = api.get(&self.settings.configuration);
        Ok(tokio::time::timeout(REQUEST_TIMEOUT, found).await??)
    }

    fn api(&self) -> Api<MutatingWebhookConfiguration> {
        Api::all(self.client.clone())
    }

    /// The server's time, or this machine's time until the server has answered.
    fn now(&self) -> Timestamp {
        let micros = i64::try_from(self.clock.micros()).unwrap_or(0);
        match Timestamp::from_microsecond(micros) {
            Ok(time) if micros > 0 => time,
            _ => Timestamp::now(),
        }
    }
}

fn text(bundle: &Option<k8s_openapi::ByteString>) -> String {
    let bytes = bundle.as_ref().map_or(&[][..], |it| &it.0);
    String::from_utf8_lossy(bytes).into_owned()
}
