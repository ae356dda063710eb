//! Injects this replica's certificate into the `caBundle` of the `MutatingWebhookConfiguration`,
//! and rotates it.
//!
//! Each replica manages its own certificate. Writes are conditional on the resource version, so
//! replicas cannot overwrite each other's entries.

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
use super::ca_bundle::{self, BundleEntry};
use super::server::Identity;
use crate::apiserver;
use crate::certificate::{Certificate, RENEW_AFTER};
use crate::client::ServerClock;

/// Interval between checks that the certificate is still in `caBundle`.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Check interval while the certificate is missing. A recreated configuration has no `caBundle`,
/// and pods are denied until the next check.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time allowed for a new certificate to propagate to all API servers.
const PROPAGATION_DELAY: Duration = Duration::from_secs(10);
/// Timeout for a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Keeps this replica's certificate trusted by the API servers.
pub(super) struct CaInjector {
    pub(super) client: Client,
    pub(super) clock: ServerClock,
    pub(super) settings: Settings,
}

/// An error while reading or updating the configuration.
#[derive(Debug, thiserror::Error)]
enum InjectError {
    #[error("{0}")]
    Server(#[from] kube::Error),
    #[error("timed out waiting for the API server")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// The result of checking the configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InjectionState {
    /// The certificate is in `caBundle`.
    Published,
    /// The configuration does not exist, so API servers do not call the webhook.
    Unconfigured,
    /// The certificate is not known to be in `caBundle`.
    Unpublished,
}

impl CaInjector {
    /// Rotates certificates forever, serving each one only after API servers trust it.
    pub(super) async fn run(self, identity: watch::Sender<Identity>, trusted: watch::Sender<bool>) {
        loop {
            // Any response syncs the server clock, against which API servers validate certificates.
            self.configuration().await.ok();
            let certificate = match Certificate::new(&self.settings.host, self.now()) {
                Ok(certificate) => certificate,
                Err(error) => {
                    let host = &self.settings.host;
                    warn!(%host, %error, "failed to generate a certificate; check that --webhook-host is a DNS name");
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            let entry = BundleEntry {
                replica: self.settings.replica.clone(),
                until: certificate.until,
                pem: certificate.pem.trim().to_owned(),
            };
            let mut state = self.wait_until_trusted(&entry).await;
            identity.send_replace(Some(certificate.server));
            trusted.send_replace(true);
            let renewal = Instant::now() + RENEW_AFTER;
            while Instant::now() < renewal {
                let interval = match state {
                    InjectionState::Published => POLL_INTERVAL,
                    InjectionState::Unconfigured | InjectionState::Unpublished => RETRY_INTERVAL,
                };
                tokio::time::sleep(interval).await;
                state = self.ensure_injected(&entry, Some(state)).await;
            }
        }
    }

    /// Waits until the certificate has been in the configuration for [`PROPAGATION_DELAY`], or the
    /// configuration has been absent for that long.
    ///
    /// The second wait covers an install, where Helm creates the configuration after the
    /// Deployment.
    async fn wait_until_trusted(&self, entry: &BundleEntry) -> InjectionState {
        let mut previous = None;
        let mut unconfigured_since = Instant::now();
        loop {
            let state = self.ensure_injected(entry, previous).await;
            match state {
                InjectionState::Published => {
                    tokio::time::sleep(PROPAGATION_DELAY).await;
                    return state;
                }
                InjectionState::Unconfigured
                    if unconfigured_since.elapsed() >= PROPAGATION_DELAY =>
                {
                    return state;
                }
                InjectionState::Unconfigured => {}
                InjectionState::Unpublished => unconfigured_since = Instant::now(),
            }
            previous = Some(state);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Adds the certificate to the configuration if it is missing. Logs a missing configuration
    /// once.
    async fn ensure_injected(
        &self,
        entry: &BundleEntry,
        previous: Option<InjectionState>,
    ) -> InjectionState {
        let name = &self.settings.configuration;
        match self.write(entry).await {
            Ok(Some(state)) => state,
            Ok(None) => {
                if previous != Some(InjectionState::Unconfigured) {
                    info!(%name, "MutatingWebhookConfiguration not found; the webhook gates no \
                         pods until it is created");
                }
                InjectionState::Unconfigured
            }
            // Another replica updated the configuration concurrently.
            Err(InjectError::Server(kube::Error::Api(status))) if status.code == 409 => {
                InjectionState::Unpublished
            }
            Err(error) => {
                warn!(%name, %error, "failed to write the webhook certificate to the caBundle \
                     of the MutatingWebhookConfiguration; pods that request slots are denied \
                     until this succeeds");
                // A failed check does not remove a published certificate, and is no reason to poll a failing server faster.
                previous
                    .filter(|state| *state == InjectionState::Published)
                    .unwrap_or(InjectionState::Unpublished)
            }
        }
    }

    /// Returns `None` if the configuration does not exist.
    async fn write(&self, entry: &BundleEntry) -> Result<Option<InjectionState>, InjectError> {
        let Some(found) = self.configuration().await? else {
            return Ok(None);
        };
        let bundles: Vec<(&str, String)> = found
            .webhooks
            .iter()
            .flatten()
            .map(|webhook| {
                (
                    webhook.name.as_str(),
                    text(&webhook.client_config.ca_bundle),
                )
            })
            .collect();
        // The chart installs an empty configuration together with the mutating policies.
        if bundles.is_empty() {
            return Ok(Some(InjectionState::Unconfigured));
        }
        let all: String = bundles.iter().map(|(_, bundle)| bundle.as_str()).collect();
        let wanted = ca_bundle::merge(&all, entry, self.now());
        if bundles.iter().all(|(_, bundle)| *bundle == wanted) {
            return Ok(Some(InjectionState::Published));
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
        info!(name = %self.settings.configuration, "wrote the webhook certificate to caBundle");
        Ok(Some(InjectionState::Published))
    }

    async fn configuration(&self) -> Result<Option<MutatingWebhookConfiguration>, InjectError> {
        let api = self.api();
        let found = apiserver::get_opt(&api, &self.settings.configuration);
        Ok(tokio::time::timeout(REQUEST_TIMEOUT, found).await??)
    }

    fn api(&self) -> Api<MutatingWebhookConfiguration> {
        Api::all(self.client.clone())
    }

    /// Returns the server's time, or the local time if the server has not responded yet.
    fn now(&self) -> Timestamp {
        let micros = i64::try_from(self.clock.micros()).unwrap_or(0);
        match Timestamp::from_microsecond(micros) {
            Ok(time) if micros > 0 => time,
            _ => Timestamp::now(),
        }
    }
}

fn text(bundle: &Option<k8s_openapi::ByteString>) -> String {
    let bytes = bundle.as_ref().map_or(&[][..], |bundle| &bundle.0);
    String::from_utf8_lossy(bytes).into_owned()
}
