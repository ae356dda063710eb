//! Additional API servers behind a load balancer, and schedulers that elect a leader through it.
//!
//! The control plane's own API server stays outside the load balancer, so that tests can observe a
//! fault without being affected. Tested by `tests/it/faults/api_servers.rs`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::ControlPlane;
use crate::component::{Component, Layout};
use crate::error::{Error, Result};
use crate::ports::Ports;
use crate::process::{Heap, Process};
use crate::proxy::Proxy;
use crate::wait;

const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// API servers that share the control plane's etcd. They are killed on drop.
pub struct Replicas {
    /// The servers.
    pub servers: Vec<Replica>,
    /// A round-robin TCP load balancer. It has no health checks; see [`Replicas::route_to`].
    pub balancer: Proxy,
    _ports: Ports,
}

/// One of the [`Replicas`].
pub struct Replica {
    process: Process,
    address: SocketAddr,
    /// The server's link to etcd.
    pub etcd: Proxy,
}

/// A scheduler with leader election. It is killed on drop.
pub struct Scheduler {
    _process: Process,
}

impl Replicas {
    /// Sends new connections only to the servers whose index matches.
    pub fn route_to(&self, is_routed: impl Fn(usize) -> bool) {
        let servers = self.servers.iter().enumerate().filter(|it| is_routed(it.0));
        self.balancer
            .set_upstreams(&Vec::from_iter(servers.map(|it| it.1.address)));
    }
}

impl Replica {
    /// Returns the server's URL, which bypasses the load balancer.
    #[must_use]
    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Kills the server and starts it again, without waiting for it.
    pub fn restart(&self) -> Result<()> {
        self.process.kill();
        self.process.spawn()
    }

    /// Freezes the server with SIGSTOP. Its connections stay open.
    pub fn pause(&self) -> Result<()> {
        self.process.pause()
    }

    /// Resumes a frozen server.
    pub fn resume(&self) -> Result<()> {
        self.process.resume()
    }

    /// Waits until the server is ready.
    pub async fn ready(&self, plane: &ControlPlane) -> Result<()> {
        let what = format!("the API server at {} to become ready", self.address);
        let mut config = plane.config();
        config.cluster_url = self
            .url()
            .parse::<http::Uri>()
            .map_err(|it| Error::because(&what, it))?;
        let client = kube::Client::try_from(config).map_err(Error::request(what.clone()))?;
        wait::until(&what, READY_TIMEOUT, plane.directory(), || async {
            self.process.died().map_or(Ok(()), Err)?;
            let mut request = http::Request::new(Vec::new());
            *request.uri_mut() = http::Uri::from_static("/readyz");
            Ok(client.request_text(request).await.is_ok())
        })
        .await
    }
}

impl ControlPlane {
    /// Starts this many additional API servers, and waits until they are ready.
    pub async fn start_replicas(&self, count: usize) -> Result<Replicas> {
        let (mut ports, mut servers) = (Ports::new()?, Vec::new());
        for _ in 0..count {
            let (etcd, address) = (Proxy::start()?, ports.take_address()?);
            etcd.set_upstreams(&[(Ipv4Addr::LOCALHOST, self.layout.etcd_port).into()]);
            let layout = Layout {
                etcd_port: etcd.port(),
                apiserver_port: address.port(),
                ..self.layout.clone()
            };
            let flags = layout.apiserver(&super::start::mutating_policies(&self.programs));
            let process = self.spawn_another(Component::ApiServer, flags)?;
            let server = Replica {
                process,
                address,
                etcd,
            };
            server.ready(self).await?;
            servers.push(server);
        }
        let replicas = Replicas {
            servers,
            balancer: Proxy::start()?,
            _ports: ports,
        };
        replicas.route_to(|_| true);
        Ok(replicas)
    }

    /// Writes a copy of the admin's kubeconfig that connects to the TCP proxy or the replica at `url`.
    pub fn admin_kubeconfig_through(&self, url: &str) -> Result<PathBuf> {
        let config = kube::config::Kubeconfig::read_from(self.kubeconfig());
        let mut config = config.map_err(|it| Error::because("read the admin's kubeconfig", it))?;
        for cluster in config.clusters.iter_mut().flat_map(|it| &mut it.cluster) {
            cluster.server = Some(url.to_owned());
        }
        let path = self.new_file("kubeconfig");
        crate::kubeconfig::write(&path, &config).map(|()| path)
    }

    /// Starts a scheduler for pods with this `schedulerName`, which connects to `url`. Schedulers with
    /// the same name elect a leader, with Kubernetes' default timing.
    pub fn start_scheduler(&self, name: &str, url: &str) -> Result<Scheduler> {
        let configuration = json!({
            "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": self.admin_kubeconfig_through(url)?},
            "leaderElection": {"resourceName": name}, "profiles": [{"schedulerName": name}],
        });
        let path = self.new_file("json");
        std::fs::write(&path, configuration.to_string())
            .map_err(Error::io(format!("write {}", path.display())))?;
        let flags = vec![
            format!("--config={}", path.display()),
            "--secure-port=0".to_owned(),
        ];
        let process = self.spawn_another(Component::Scheduler, flags)?;
        Ok(Scheduler { _process: process })
    }

    fn spawn_another(&self, component: Component, flags: Vec<String>) -> Result<Process> {
        let (program, log) = (
            self.programs.program(component)?,
            self.new_file(&format!("{component}.log")),
        );
        let process = Process::new(component, program, flags, Heap::default(), log);
        process.spawn().map(|()| process)
    }
}
