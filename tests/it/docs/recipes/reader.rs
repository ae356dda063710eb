//! Extracts a recipe from a page, and runs its commands with mock programs.

use std::time::Duration;

use serde_json::Value;
use sluice::api::ClaimPhase;

use crate::chart::helm::rendered;
use crate::chart::render::NEWEST;
use crate::support::{Fixture, Markdown, Shell, TIMEOUT_SECONDS, phase_of, read_page, reason_of};

/// A mock program that logs its start, runs until [`Reader::unblock`], logs its end, and exits with
/// `$CODE`. It also exits when a failed test removes the home directory.
const BLOCKING: &str = r#"echo "start $RUN" >> ~/log
while [ -d ~ ] && [ ! -e ~/unblocked ]; do sleep 0.05; done
echo "end $RUN" >> ~/log
exit ${CODE:-0}"#;

/// One section of a page.
pub(super) struct Recipe(Markdown);

impl Recipe {
    pub(super) fn on_page(page: &str, heading: &str) -> Self {
        Self(read_page(page).section(heading))
    }

    /// Returns the code blocks in this language.
    pub(super) fn blocks(&self, language: &str) -> Vec<&str> {
        self.0.blocks(language).collect()
    }

    /// Returns the lines of all shell blocks.
    pub(super) fn lines(&self) -> Vec<String> {
        let lines = self.blocks("sh").into_iter().flat_map(str::lines);
        lines.map(str::to_owned).collect()
    }

    /// Like [`Self::lines`], but fails unless there are exactly `N`, so that none is untested.
    pub(super) fn commands<const N: usize>(&self) -> [String; N] {
        self.lines().try_into().unwrap()
    }

    /// Returns the YAML blocks, of which there must be exactly `N`.
    pub(super) fn manifests<const N: usize>(&self) -> [Value; N] {
        let blocks = self.blocks("yaml").into_iter();
        let parsed: Vec<Value> = blocks.map(|it| serde_yaml::from_str(it).unwrap()).collect();
        parsed.try_into().unwrap()
    }
}

/// The shell of a user who follows the page.
pub(super) struct Reader<'a> {
    fixture: &'a Fixture,
    shell: Shell,
}

impl<'a> Reader<'a> {
    pub(super) async fn open(fixture: &'a Fixture) -> Self {
        let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
        shell.run(": > ~/log").await;
        Self { fixture, shell }
    }

    pub(super) fn install(&self, program: &str, script: &str) {
        self.shell.install(program, script);
    }

    /// Installs [`BLOCKING`] under this name.
    pub(super) fn install_blocking(&self, program: &str) {
        self.install(program, BLOCKING);
    }

    /// Lets all current and future blocking programs finish.
    pub(super) async fn unblock(&self) {
        self.run(": > ~/unblocked").await;
    }

    /// Runs a script that must succeed, and returns its output.
    pub(super) async fn run(&self, script: &str) -> String {
        let script = format!("NAMESPACE={}\n{script}", self.fixture.namespace());
        let timeout = Duration::from_secs(TIMEOUT_SECONDS);
        let output = tokio::time::timeout(timeout, self.shell.run(&script)).await;
        output.unwrap_or_else(|_| self.fixture.fail(&format!("timed out: {script}")))
    }

    /// Runs a script that must succeed. Blocking programs log `name` as their run.
    pub(super) async fn run_as(&self, name: &str, script: &str) {
        self.run(&format!("export RUN={name}\n{script}")).await;
    }

    /// Runs a script that may fail, and returns its exit code.
    pub(super) async fn exit_code(&self, script: &str) -> i32 {
        let output = self.run(&format!("(\n{script}\n) >&2\necho $?")).await;
        output.trim().parse().unwrap()
    }

    /// Returns the lines that the blocking programs have logged.
    pub(super) async fn log(&self) -> Vec<String> {
        let log = self.run("cat ~/log").await;
        log.lines().map(str::to_owned).collect()
    }

    /// Waits until the blocking program of this run has started.
    pub(super) async fn started(&self, name: &str) {
        let line = format!("start {name}");
        let is_logged = async || self.log().await.contains(&line);
        self.fixture.wait_for(&line, is_logged).await;
    }

    /// Waits until the controller has reported a reason for `count` pending claims.
    pub(super) async fn wait_for_queued(&self, count: usize) {
        let are_queued = async || {
            let mut claims = self.fixture.list_claims().await;
            claims.retain(|it| phase_of(it) == ClaimPhase::Pending && !reason_of(it).is_empty());
            claims.len() == count
        };
        let what = format!("{count} queued claims");
        self.fixture.wait_for(&what, are_queued).await;
    }

    /// Creates the chart's `sluice-claimer` as a Role, because other tests share the control plane.
    pub(super) async fn install_claimer_role(&self) {
        let mut objects = rendered(NEWEST, &[]).await.into_iter();
        let role = objects.find(|it| it["metadata"]["name"] == "sluice-claimer");
        let mut role = role.unwrap();
        assert_eq!(role["kind"], "ClusterRole");
        role["kind"] = "Role".into();
        self.fixture.apply_json(role).await;
    }

    /// Creates a ServiceAccount that has only the claimer role, and returns its kubeconfig.
    pub(super) async fn claimer(&self, account: &str) -> String {
        self.install_claimer_role().await;
        self.run(&format!(
            "kubectl create serviceaccount {account} && kubectl create rolebinding {account} \
             --role=sluice-claimer --serviceaccount=$NAMESPACE:{account}"
        ))
        .await;
        self.kubeconfig_of(account).await
    }

    /// Returns the path of a kubeconfig with the token and namespace that a pod of this
    /// ServiceAccount would have, once the account can create claims.
    pub(super) async fn kubeconfig_of(&self, account: &str) -> String {
        let (plane, namespace) = (self.fixture.plane(), self.fixture.namespace());
        let path = plane.kubeconfig_for_service_account(namespace, account);
        let path = path.await.unwrap().display().to_string();
        let select = "config set-context --current --namespace=$NAMESPACE";
        let select = format!("kubectl --kubeconfig '{path}' {select}");
        self.run(&select).await;
        self.wait_for_create_permission(&path, "slotclaims").await;
        path
    }

    /// Waits until RBAC allows the user of this kubeconfig to create a Sluice resource.
    pub(super) async fn wait_for_create_permission(&self, kubeconfig: &str, resource: &str) {
        let query =
            format!("kubectl --kubeconfig '{kubeconfig}' auth can-i create {resource}.sluice.dev");
        let is_allowed = async || self.exit_code(&query).await == 0;
        self.fixture.wait_for(&query, is_allowed).await;
    }
}
