//! Access to a control plane: clients and kubeconfigs for any identity, namespaces, kubectl and
//! metrics.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use k8s_openapi::api::authentication::v1::{BoundObjectReference, TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{Namespace, ServiceAccount};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::config::AuthInfo;
use kube::{Api, Client, Config, ResourceExt as _};
use serde_json::Value;

use crate::component::Component;
use crate::control_plane::ControlPlane;
use crate::error::{Error, Result};
use crate::kubeconfig;
use crate::metrics::{self, RequestKind};
use crate::wait;

/// The lifetime of a ServiceAccount token, in seconds.
const TOKEN_SECONDS: i64 = 24 * 3600;
/// The startup timeout for a component or a namespace's default ServiceAccount, in seconds. It is generous, because other tests
/// may be competing for the same two cores.
pub(super) const READY_SECONDS: u64 = 120;

/// Whether a component is starting for the first time or restarting with existing data.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    First,
    /// The default RBAC roles are already stored. A busy API server takes up to 20 seconds to reconcile them, and serves requests
    /// meanwhile.
    Restart,
}

impl ControlPlane {
    /// Returns an admin client (group `system:masters`), which is exempt from API priority and fairness.
    ///
    /// The client is tied to the calling runtime, and never retries automatically.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::try_from(self.admin.clone()).expect("a client with the admin's certificate")
    }

    /// Returns the configuration behind [`ControlPlane::client`], for callers that need to modify it.
    #[must_use]
    pub fn config(&self) -> Config {
        self.admin.clone()
    }

    /// Returns a client that impersonates a user and groups, with no extra permissions; see [`ControlPlane::kubeconfig_as`].
    ///
    /// # Errors
    /// When the names cannot be sent as headers.
    pub fn client_as(&self, user: &str, groups: &[&str]) -> Result<Client> {
        self.client_with(self.impersonating(user, groups), user)
    }

    /// Returns a client with a ServiceAccount's own token.
    ///
    /// # Errors
    /// When the account does not exist.
    pub async fn client_for_service_account(&self, namespace: &str, name: &str) -> Result<Client> {
        let token = self.token(namespace, name, None).await?;
        self.client_with(kubeconfig::by_token(token), name)
    }

    /// Returns a configuration with a ServiceAccount token bound to a pod, like the one mounted in that pod.
    ///
    /// # Errors
    /// When the account or the pod does not exist.
    pub async fn config_in_pod(
        &self,
        namespace: &str,
        account: &str,
        pod: &impl kube::ResourceExt,
    ) -> Result<Config> {
        let bound = BoundObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some("Pod".to_owned()),
            name: Some(pod.name_any()),
            uid: pod.uid(),
        };
        let mut config = self.admin.clone();
        let token = self.token(namespace, account, Some(bound)).await?;
        config.auth_info = kubeconfig::by_token(token);
        Ok(config)
    }

    /// Writes a kubeconfig that impersonates a user and groups. The server adds `system:authenticated` automatically.
    ///
    /// It uses the admin's certificate with impersonation, which supports any number of groups, unlike a certificate's
    /// organisations. Authorisation, admission and priority apply only to the impersonated user.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn kubeconfig_as(&self, user: &str, groups: &[&str]) -> Result<PathBuf> {
        self.write_kubeconfig(&self.url(), self.impersonating(user, groups))
    }

    /// Writes a kubeconfig with a ServiceAccount's own token, valid for a day.
    ///
    /// # Errors
    /// When the account does not exist or the file cannot be written.
    pub async fn kubeconfig_for_service_account(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<PathBuf> {
        let token = self.token(namespace, name, None).await?;
        self.write_kubeconfig(&self.url(), kubeconfig::by_token(token))
    }

    /// Writes a kubeconfig for a proxy at `url`. It trusts this run's certificates (see [`ControlPlane::serving_files`]) and has
    /// no credentials.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn kubeconfig_through(&self, url: &str) -> Result<PathBuf> {
        self.write_kubeconfig(url, AuthInfo::default())
    }

    /// Returns the paths of a serving certificate for `127.0.0.1` and `localhost`, its key, and its CA certificate.
    #[must_use]
    pub fn serving_files(&self) -> [PathBuf; 3] {
        ["serving.crt", "serving.key", "ca.crt"].map(|file| self.directory().join(file))
    }

    /// Issues a client certificate for a user and group, and returns it with its key, both as PEM.
    ///
    /// # Errors
    /// When the names cannot be written into a certificate.
    pub fn client_certificate(&self, user: &str, group: &str) -> Result<(String, String)> {
        let identity = self.pki.client(user, Some(group))?;
        Ok((identity.certificate, identity.key))
    }

    /// Returns a client for etcd's JSON gateway.
    ///
    /// # Errors
    /// When the client cannot be created.
    pub fn etcd_client(&self) -> Result<Client> {
        self.client_of(Component::Etcd)
    }

    /// Sends a call to etcd's JSON gateway.
    pub(super) async fn call_etcd(&self, path: &str, body: &Value) -> Result<Value> {
        let what = format!("call {path} of etcd");
        let request = http::Request::post(path)
            .body(body.to_string().into_bytes())
            .map_err(|error| Error::because(&what, error))?;
        self.etcd_client()?
            .request(request)
            .await
            .map_err(Error::request(what))
    }

    /// Creates a uniquely named namespace that starts with `prefix`, and waits until pods can be created in it.
    ///
    /// # Errors
    /// When the prefix is invalid, or the namespace's default ServiceAccount does not appear.
    pub async fn namespace(&self, prefix: &str) -> Result<String> {
        let metadata = ObjectMeta {
            generate_name: Some(format!("{prefix}-")),
            ..ObjectMeta::default()
        };
        self.create_namespace(metadata, &format!("{prefix}-*"))
            .await
    }

    /// Like [`Self::namespace`], but with exactly this name.
    ///
    /// # Errors
    /// When the name is invalid or taken, or the namespace's default ServiceAccount does not appear.
    pub async fn namespace_named(&self, name: &str) -> Result<String> {
        let metadata = ObjectMeta {
            name: Some(name.to_owned()),
            ..ObjectMeta::default()
        };
        self.create_namespace(metadata, name).await
    }

    async fn create_namespace(&self, metadata: ObjectMeta, label: &str) -> Result<String> {
        let namespace = Namespace {
            metadata,
            ..Namespace::default()
        };
        let created = Api::<Namespace>::all(self.client())
            .create(&PostParams::default(), &namespace)
            .await
            .map_err(Error::request(format!("create namespace {label}")))?;
        let name = created.name_any();
        self.default_service_account(&name).await?;
        Ok(name)
    }

    /// Installs Sluice's checked-in CRDs, and waits until the server serves them.
    ///
    /// # Errors
    /// When a file cannot be read, or the server rejects it.
    pub async fn install_crds(&self) -> Result<()> {
        let mut crds = Vec::new();
        for kind in ["concurrencylimits", "locks", "slotclaims"] {
            let path = format!("{}/../../crds/{kind}.yaml", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(&path).map_err(Error::io(format!("read {path}")))?;
            let crd = serde_yaml::from_str(&text);
            crds.push(crd.map_err(|error| Error::because(format!("parse {path}"), error))?);
        }
        self.apply_crds(&crds).await
    }

    /// Creates or updates these CRDs, such as those of another Sluice version, and waits until the server serves them.
    ///
    /// # Errors
    /// When the server rejects a CRD, or does not serve it in time.
    pub async fn apply_crds(&self, crds: &[CustomResourceDefinition]) -> Result<()> {
        let api = Api::<CustomResourceDefinition>::all(self.client());
        let manager = PatchParams::apply("sluice-testenv").force();
        for crd in crds {
            let name = crd.name_any();
            api.patch(&name, &manager, &Patch::Apply(crd))
                .await
                .map_err(Error::request(format!("install CRD {name}")))?;
        }
        for crd in crds {
            let (group, plural) = (&crd.spec.group, &crd.spec.names.plural);
            for version in &crd.spec.versions {
                if !version.served {
                    continue;
                }
                let list = format!("/apis/{group}/{}/{plural}?limit=1", version.name);
                wait::until(
                    &format!("the server to serve {plural}"),
                    Duration::from_secs(READY_SECONDS),
                    self.directory(),
                    || async { Ok(self.get(Component::ApiServer, &list).await.is_ok()) },
                )
                .await?;
            }
        }
        Ok(())
    }

    /// Returns a kubectl command that runs as the admin and matches the server version.
    ///
    /// # Errors
    /// When `KUBEBUILDER_ASSETS` has no kubectl.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(self.programs.kubectl()?);
        command
            .args(arguments)
            .env("KUBECONFIG", self.kubeconfig())
            // The cache in the home directory may describe an earlier server on the same port.
            .env("KUBECACHEDIR", self.directory().join("kubectl"))
            // kubectl is too short-lived to need garbage collection.
            .env("GOGC", "off");
        Ok(command)
    }

    /// Returns the text of a component's `/metrics`.
    ///
    /// # Errors
    /// When the component does not respond.
    pub async fn metrics(&self, component: Component) -> Result<String> {
        self.get(component, "/metrics").await
    }

    /// Counts the requests from all clients that the API server has served since it last started.
    ///
    /// A watch is counted when it closes. Subtract an earlier count, and run nothing else meanwhile.
    ///
    /// # Errors
    /// When the API server does not respond.
    pub async fn api_requests(&self) -> Result<BTreeMap<RequestKind, u64>> {
        let text = self.metrics(Component::ApiServer).await?;
        Ok(metrics::api_requests(&text))
    }

    /// Waits until a component reports that it is healthy. Fails if any component exits.
    pub(super) async fn ready(&self, component: Component, start: Start) -> Result<()> {
        let path = match (component, start) {
            (Component::Etcd, _) => "/health",
            (Component::ApiServer, Start::First) => "/readyz",
            (Component::ApiServer, Start::Restart) => {
                "/readyz?exclude=poststarthook/rbac/bootstrap-roles"
            }
            (Component::ControllerManager | Component::Scheduler, _) => "/healthz",
        };
        wait::until(
            &format!("{component} to become ready"),
            Duration::from_secs(READY_SECONDS),
            self.directory(),
            || async {
                self.all_alive()?;
                Ok(self.get(component, path).await.is_ok())
            },
        )
        .await
    }

    /// Waits for a namespace's default ServiceAccount, which pods need. Creates it if there is no controller manager.
    pub(super) async fn default_service_account(&self, namespace: &str) -> Result<()> {
        let accounts = Api::<ServiceAccount>::namespaced(self.client(), namespace);
        let must_create = !self.processes.contains_key(&Component::ControllerManager);
        let account = ServiceAccount {
            metadata: ObjectMeta {
                name: Some("default".into()),
                ..ObjectMeta::default()
            },
            ..ServiceAccount::default()
        };
        wait::until(
            &format!("ServiceAccount {namespace}/default"),
            Duration::from_secs(READY_SECONDS),
            self.directory(),
            || async {
                self.all_alive()?;
                if must_create {
                    // This fails until the namespace exists, and once the account does. The read below decides.
                    let _ = accounts.create(&PostParams::default(), &account).await;
                }
                Ok(matches!(accounts.get_opt("default").await, Ok(Some(_))))
            },
        )
        .await
    }

    async fn get(&self, component: Component, path: &str) -> Result<String> {
        self.process(component)?;
        let what = format!("get {path} of {component}");
        let request = http::Request::get(path)
            .body(Vec::new())
            .map_err(|error| Error::because(&what, error))?;
        self.client_of(component)?
            .request_text(request)
            .await
            .map_err(Error::request(what))
    }

    /// Returns a client for a component's own endpoint.
    fn client_of(&self, component: Component) -> Result<Client> {
        let mut config = self.admin.clone();
        let mut scheme = "https";
        if component == Component::Etcd {
            config.auth_info = AuthInfo::default();
            scheme = "http";
        }
        let url = format!("{scheme}://127.0.0.1:{}", self.layout.port(component));
        let url = url.parse::<http::Uri>();
        config.cluster_url = url.map_err(|error| Error::because("reach a component", error))?;
        client(config, component.program())
    }

    async fn token(
        &self,
        namespace: &str,
        name: &str,
        bound: Option<BoundObjectReference>,
    ) -> Result<String> {
        let what = format!("get a token for ServiceAccount {namespace}/{name}");
        let request = TokenRequest {
            spec: TokenRequestSpec {
                expiration_seconds: Some(TOKEN_SECONDS),
                bound_object_ref: bound,
                ..TokenRequestSpec::default()
            },
            ..TokenRequest::default()
        };
        let response: TokenRequest = Api::<ServiceAccount>::namespaced(self.client(), namespace)
            .create_subresource("token", name, &PostParams::default(), &request)
            .await
            .map_err(Error::request(what.clone()))?;
        match response.status {
            Some(status) => Ok(status.token),
            None => Err(Error::because(what, "the response has no status")),
        }
    }

    fn impersonating(&self, user: &str, groups: &[&str]) -> AuthInfo {
        AuthInfo {
            impersonate: Some(user.to_owned()),
            impersonate_groups: Some(groups.iter().map(|&group| group.to_owned()).collect()),
            ..self.admin.auth_info.clone()
        }
    }

    fn client_with(&self, user: AuthInfo, name: &str) -> Result<Client> {
        let mut config = self.admin.clone();
        config.auth_info = user;
        client(config, name)
    }

    fn write_kubeconfig(&self, url: &str, user: AuthInfo) -> Result<PathBuf> {
        let path = self.new_file("kubeconfig");
        let kubeconfig = kubeconfig::kubeconfig(url, &self.pki.ca_certificate, user);
        kubeconfig::write(&path, &kubeconfig)?;
        Ok(path)
    }
}

fn client(config: Config, user: &str) -> Result<Client> {
    Client::try_from(config).map_err(Error::request(format!("create a client for {user}")))
}
