//! Connects a fault-injecting proxy to a fixture.

use std::path::PathBuf;

pub(crate) use sluice_testenv::Link;

use super::fixture::TestNamespace;

/// A proxy whose link is initially healthy. Dropping it closes all connections.
pub(crate) struct Proxy(sluice_testenv::Proxy);

impl Proxy {
    /// Starts a proxy without upstreams.
    pub(crate) fn new() -> Self {
        Self(sluice_testenv::Proxy::start().unwrap())
    }

    /// Starts a proxy to this fixture's API server.
    pub(crate) fn to_server(namespace: &TestNamespace) -> Self {
        let server = namespace.plane().config().cluster_url;
        let proxy = Self::new();
        proxy.set_upstreams(&[server.authority().unwrap().as_str().parse().unwrap()]);
        proxy
    }

    /// Writes a copy of the admin's kubeconfig that points to the proxy.
    pub(crate) fn kubeconfig(&self, namespace: &TestNamespace) -> PathBuf {
        namespace
            .plane()
            .admin_kubeconfig_through(&self.url())
            .unwrap()
    }

    /// Silently drops the open connections, as a NAT gateway does. New ones work.
    pub(crate) async fn drop_connections(&self) {
        self.set(Link::Blackholed);
        // The length of the fault, in which every connection observes it.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        self.set(Link::Healthy);
    }
}

impl std::ops::Deref for Proxy {
    type Target = sluice_testenv::Proxy;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
