//! The test fixture: a test's namespaces and the controllers that serve them.

use std::cell::{Ref, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::time::{Duration, Instant};

use kube::Client;
use sluice_checker::{Assumptions, Scope};
use sluice_testenv::history::Recording;
use sluice_testenv::{ControlPlane, FakeNodes, Options};

use super::control_plane::TestCluster;
use super::controller::{Controller, ControllerOptions, Fault};
use super::watchdog::Watchdog;
use super::{LONG_POLL_MILLIS, POLL_MILLIS, TIMEOUT_SECONDS};

/// The state shared by all namespaces of a fixture.
pub(super) struct Shared {
    pub(super) cluster: TestCluster,
    pub(super) client: Client,
    pub(super) namespaces: Vec<String>,
    pub(super) controllers: RefCell<Vec<Controller>>,
    pub(super) assumptions: RefCell<Assumptions>,
    pub(super) recording: RefCell<Option<Recording>>,
    run: RefCell<ControllerOptions>,
    _watchdog: Watchdog,
}

/// One namespace of a fixture, with helpers for user actions and observations.
pub(crate) struct TestNamespace {
    pub(super) shared: Rc<Shared>,
    pub(super) namespace: String,
}

/// Namespaces on a control plane, and their controllers. Dereferences to the first namespace.
pub(crate) struct Fixture {
    namespaces: Vec<TestNamespace>,
}

/// A builder for a [`Fixture`].
pub(crate) struct FixtureBuilder {
    prefix: String,
    has_suffix: bool,
    namespaces: usize,
    run: ControllerOptions,
    everywhere: bool,
    controllers: usize,
    cluster: Option<TestCluster>,
}

impl FixtureBuilder {
    /// Sets the number of namespaces.
    pub(crate) fn namespaces(mut self, count: usize) -> Self {
        self.namespaces = count;
        self
    }

    /// Uses the prefix as the name of the only namespace. No other test may use that name.
    pub(crate) fn without_suffix(mut self) -> Self {
        self.has_suffix = false;
        self
    }

    /// Sets the number of concurrent controllers. None are started automatically later.
    pub(crate) fn controllers(mut self, count: usize) -> Self {
        self.controllers = count;
        self
    }

    /// Adds a controller flag.
    pub(crate) fn flag(mut self, flag: &str) -> Self {
        self.run.flags.push(flag.to_owned());
        self
    }

    /// Makes the controllers check for the admission policies.
    pub(crate) fn guarded(mut self) -> Self {
        self.run.guarded = true;
        self
    }

    /// Enables leader election.
    pub(crate) fn leader_election(mut self) -> Self {
        self.run.leader_election = true;
        self
    }

    /// Injects a fault into the controllers.
    pub(crate) fn fault(mut self, fault: Fault) -> Self {
        self.run.faults.push(fault);
        self
    }

    /// Makes the controllers serve all namespaces. Requires a dedicated control plane.
    pub(crate) fn everywhere(mut self) -> Self {
        self.everywhere = true;
        self
    }

    /// Uses this control plane instead of the shared one.
    pub(crate) fn on(mut self, plane: ControlPlane, nodes: Option<FakeNodes>) -> Self {
        self.cluster = Some(TestCluster::Own(Rc::new((plane, nodes))));
        self
    }

    /// Uses the control plane of another fixture, which may be dropped before this one starts.
    pub(crate) fn beside(mut self, fixture: &Fixture) -> Self {
        self.cluster = Some(fixture.shared.cluster.clone());
        self
    }

    /// Uses a dedicated control plane with only an API server, so pods are never scheduled.
    pub(crate) async fn on_api_server(self) -> Self {
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options.without_controller_manager()).await;
        self.on(plane.unwrap(), None)
    }

    /// Creates the fixture, and waits until its controllers are ready.
    pub(crate) async fn start(self) -> Fixture {
        assert!(
            !self.everywhere || self.cluster.is_some(),
            "other tests have namespaces on the shared control plane"
        );
        super::signals::reset_for_children();
        sluice_testenv::assets::prepare().await.unwrap();
        let watchdog = Watchdog::start();
        let cluster = match self.cluster {
            Some(own) => {
                own.plane().install_crds().await.unwrap();
                own
            }
            None => TestCluster::shared().await,
        };
        let mut namespaces = Vec::new();

        for _ in 0..self.namespaces {
            let created = if self.has_suffix {
                cluster.plane().namespace(&self.prefix).await
            } else {
                cluster.plane().namespace_named(&self.prefix).await
            };
            namespaces.push(created.unwrap());
        }

        let mut run = self.run;
        if !self.everywhere {
            run.namespaces.clone_from(&namespaces);
        }

        let scope = Scope::namespaces(namespaces.iter().cloned());
        let recording = cluster.recording(scope).await;
        let shared = Rc::new(Shared {
            client: cluster.plane().client(),
            cluster,
            namespaces: namespaces.clone(),
            controllers: RefCell::default(),
            assumptions: RefCell::default(),
            recording: RefCell::new(recording),
            run: RefCell::new(run),
            _watchdog: watchdog,
        });
        let test_namespace = |namespace| TestNamespace {
            shared: Rc::clone(&shared),
            namespace,
        };
        let fixture = Fixture {
            namespaces: namespaces.into_iter().map(test_namespace).collect(),
        };

        for _ in 0..self.controllers {
            fixture.start_controller();
        }
        fixture.wait_for_controllers().await;
        fixture
    }
}

impl Fixture {
    /// Creates one namespace on the shared control plane, with one ready controller.
    pub(crate) async fn new(prefix: &str) -> Self {
        Self::builder(prefix).start().await
    }

    /// Like [`Fixture::new`], but also creates a limit and waits until it can grant.
    pub(crate) async fn with_limit(prefix: &str, name: &str, slots: i32) -> Self {
        let fixture = Self::new(prefix).await;
        fixture.create_ready_limit(name, slots).await;
        fixture
    }

    /// Returns a builder with the defaults of [`Fixture::new`].
    pub(crate) fn builder(prefix: &str) -> FixtureBuilder {
        FixtureBuilder {
            prefix: prefix.to_owned(),
            has_suffix: true,
            namespaces: 1,
            run: ControllerOptions::default(),
            everywhere: false,
            controllers: 1,
            cluster: None,
        }
    }

    /// Returns the namespace with this zero-based index.
    pub(crate) fn nth_namespace(&self, index: usize) -> &TestNamespace {
        &self.namespaces[index]
    }

    /// Returns all namespaces.
    pub(super) fn namespaces(&self) -> &[TestNamespace] {
        &self.namespaces
    }

    /// Starts one more controller.
    pub(crate) fn start_controller(&self) {
        let plane = self.plane();
        let run = self.shared.run.borrow();
        let controller = Controller::start(&plane.kubeconfig(), plane.directory(), &run);
        self.shared.controllers.borrow_mut().push(controller);
    }

    /// Starts future controllers without faults.
    pub(crate) fn clear_controller_faults(&self) {
        self.shared.run.borrow_mut().faults.clear();
    }

    /// Starts future controllers with only this fault.
    pub(crate) fn set_controller_fault(&self, fault: Fault) {
        self.shared.run.borrow_mut().faults = vec![fault];
    }

    /// Connects future controllers through this proxy.
    pub(crate) fn connect_through(&self, proxy: &sluice_testenv::Proxy) {
        let kubeconfig = self.plane().admin_kubeconfig_through(&proxy.url()).unwrap();
        self.shared.run.borrow_mut().kubeconfig = Some(kubeconfig);
    }

    /// Waits until all controllers are ready.
    pub(crate) async fn wait_for_controllers(&self) {
        self.wait_for("the controllers to be ready", async || {
            self.shared
                .controllers
                .borrow()
                .iter()
                .all(Controller::is_ready)
        })
        .await;
    }

    /// Kills all controllers (SIGKILL).
    pub(crate) fn kill_controllers(&self) {
        self.shared
            .controllers
            .borrow_mut()
            .drain(..)
            .for_each(Controller::kill);
    }

    /// Kills the controller that was started first.
    pub(crate) fn kill_first(&self) {
        self.shared.controllers.borrow_mut().remove(0).kill();
    }

    /// Kills the controller with this zero-based index.
    pub(crate) fn kill_nth(&self, index: usize) {
        self.shared.controllers.borrow_mut().remove(index).kill();
    }

    /// Waits until a controller is the leader, and returns its index.
    pub(crate) async fn wait_for_leader(&self) -> usize {
        let leader = || {
            let controllers = self.shared.controllers.borrow();
            controllers.iter().position(Controller::is_leader)
        };
        self.wait_for("a leader", async || leader().is_some()).await;
        leader().unwrap()
    }

    /// Returns each controller's exit code, or `None` if it is still running or was killed by a signal.
    pub(crate) fn exit_codes(&self) -> Vec<Option<i32>> {
        let mut controllers = self.shared.controllers.borrow_mut();
        controllers
            .iter_mut()
            .map(|it| it.exit_status()?.code())
            .collect()
    }

    /// Kills all controllers, starts a new one, and waits until it is ready.
    pub(crate) async fn restart_controller(&self) {
        self.kill_controllers();
        self.start_controller();
        self.wait_for_controllers().await;
    }

    /// Returns the scope of this fixture's history.
    pub(super) fn scope(&self) -> Scope {
        Scope::namespaces(self.shared.namespaces.iter().cloned())
    }
}

impl Deref for Fixture {
    type Target = TestNamespace;

    fn deref(&self) -> &TestNamespace {
        &self.namespaces[0]
    }
}

impl TestNamespace {
    /// Returns the control plane.
    pub(crate) fn plane(&self) -> &ControlPlane {
        self.shared.cluster.plane()
    }

    /// Returns the fake nodes.
    pub(crate) fn nodes(&self) -> &FakeNodes {
        self.shared.cluster.nodes()
    }

    /// Returns the namespace's name.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the admin client.
    pub(crate) fn client(&self) -> Client {
        self.shared.client.clone()
    }

    /// Returns the controllers that were started and not killed.
    pub(crate) fn controllers(&self) -> Ref<'_, Vec<Controller>> {
        self.shared.controllers.borrow()
    }

    /// Returns whether a controller has exited without being killed.
    pub(crate) fn has_crashed(&self) -> bool {
        self.exited_controllers() > 0
    }

    /// Counts the controllers that have exited without being killed.
    pub(crate) fn exited_controllers(&self) -> usize {
        let mut controllers = self.shared.controllers.borrow_mut();
        let exited = controllers.iter_mut().filter_map(|it| it.exit_status());
        exited.count()
    }

    /// Updates the checker's assumptions, to account for the test's manual changes.
    pub(crate) fn assume(&self, change: impl FnOnce(Assumptions) -> Assumptions) {
        let mut assumptions = self.shared.assumptions.borrow_mut();
        *assumptions = change(assumptions.clone());
    }

    /// Waits until a condition holds. On timeout, fails with a dump of the cluster state.
    pub(crate) async fn wait_for(&self, what: &str, condition: impl AsyncFn() -> bool) {
        self.wait_at_most(Duration::from_secs(TIMEOUT_SECONDS), what, condition)
            .await;
    }

    /// Like [`TestNamespace::wait_for`], but with a custom timeout for inherently slow operations.
    pub(crate) async fn wait_at_most(
        &self,
        timeout: Duration,
        what: &str,
        condition: impl AsyncFn() -> bool,
    ) {
        let started = Instant::now();
        let deadline = started + timeout;
        let [short, long] = [POLL_MILLIS, LONG_POLL_MILLIS].map(Duration::from_millis);
        loop {
            match tokio::time::timeout_at(deadline.into(), condition()).await {
                Ok(true) => return,
                Ok(false) if Instant::now() < deadline => {
                    tokio::time::sleep((started.elapsed() / 10).clamp(short, long)).await;
                }
                _ => self.fail(&format!("timed out after {timeout:?} waiting for {what}")),
            }
        }
    }

    /// Fails the test with a dump of the cluster state.
    pub(crate) fn fail(&self, why: &str) -> ! {
        panic!("{why}\n{}", super::state::state(&self.shared));
    }
}
