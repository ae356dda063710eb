//! Client options: the cluster to connect to, and request defaults.

use std::path::PathBuf;
use std::time::Duration;

use pyo3::prelude::*;
use sluice_client::{self as client, ClientBuilder, IfUnavailable, Pod};

use crate::errors::not_connected;
use crate::exception::exception;
use crate::util::with;
use crate::wait::wait;

/// The keyword arguments of `Client`.
pub(crate) struct Options {
    pub(crate) namespace: Option<String>,
    pub(crate) kubeconfig: Option<PathBuf>,
    pub(crate) context: Option<String>,
    pub(crate) holder: Option<String>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) lease: Option<Duration>,
    pub(crate) pod: bool,
    pub(crate) if_unavailable: Option<IfUnavailable>,
}

impl Options {
    /// Returns a builder with these options but no connection target.
    pub(crate) fn builder(&self, py: Python<'_>) -> PyResult<ClientBuilder> {
        let mut builder = client::Client::builder();
        builder = with(builder, self.namespace.as_deref(), ClientBuilder::namespace);
        builder = with(builder, self.holder.as_deref(), ClientBuilder::holder);
        builder = with(builder, self.timeout, ClientBuilder::timeout);
        builder = with(builder, self.lease, ClientBuilder::lease);
        builder = with(builder, self.if_unavailable, ClientBuilder::if_unavailable);

        if self.pod && std::env::var_os("SLUICE_POD_NAME").is_some() {
            let pod =
                Pod::from_env().map_err(|error| exception(py, "Unavailable", error.to_string()))?;
            builder = builder.pod(pod);
        }
        Ok(builder)
    }

    /// Like [`Self::builder`], but for the configured cluster or the default one.
    pub(crate) fn cluster_builder(&self, py: Python<'_>) -> PyResult<ClientBuilder> {
        let file = self.kubeconfig.as_deref();
        let context = self.context.as_deref();
        let config = wait(py, Box::pin(client::configuration_of(file, context)))?;
        let config = config.map_err(|error| not_connected(py, &error))?;
        Ok(self.builder(py)?.config(config))
    }
}
