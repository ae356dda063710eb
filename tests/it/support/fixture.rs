//! The `Fixture` fixture: a test's namespaces and the controllers that serve them.

use std::cell::{Ref, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::time::{Duration, Instant};

use kube::Client;
use sluice_checker::{Assumptions, Scope};
use sluice_testenv::history::Recording;
use sluice_testenv::{ControlPlane, FakeNodes, Options};

use super::control_plane::{TestCluster, install_crds};
use super::controller::{Controller, Fault, Run};
use super::proxy::Proxy;
use super::watchdog::Watchdog;
use super::{LONG_POLL_MILLIS, POLL_MILLIS, TIMEOUT_SECONDS};

/// What all namespaces of a fixture share.
pub(super) struct Shared {
    pub(super) cluster: TestCluster,
    pub(super) client: Client,
    pub(super) namespaces: Vec<String>,
    pub(super) controllers: RefCell<Vec<Controller>>,
    pub(super) assumptions: RefCell<Assumptions>,
    pub(super) recording: RefCell<Option<Recording>>,
    run: RefCell<Run>,
    _watchdog: Watchdog,
}

/// One namespace of a fixture, and what users do and see in it.
pub(crate) struct TestNamespace {
    pub(super) shared: Rc<Shared>,
    pub(super) namespace: String,
}

/// Namespaces on a control plane, and their controllers. It is its own first namespace.
pub(crate) struct Fixture {
    namespaces: Vec<TestNamespace>,
}

/// A fixture that is about to be.
pub(crate) struct FixtureBuilder {
    prefix: String,
    namespaces: usize,
    run: Run,
    everywhere: bool,
    controllers: usize,
    cluster: Option<TestCluster>,
}

impl FixtureBuilder {
    /// With so many namespaces.
    pub(crate) fn namespaces(mut self, count: usize) -> Self {
        self.namespaces = count;
        self
    }

    /// With so many controllers at once; none are started later.
    pub(crate) fn controllers(mut self, count: usize) -> Self {
        self.controllers = count;
        self
    }

    /// With one more flag for the controllers.
    pub(crate) fn flag(mut self, flag: &str) -> Self {
        self.run.flags.push(flag.to_owned());
        self
    }

    /// With controllers that look for the admission policies.
    pub(crate) fn guarded(mut self) -> Self {
        self.run.guarded = true;
        self
    }

    /// With controllers that stand for election.
    pub(crate) fn leader_election(mut self) -> Self {
        self.run.elects = true;
        self
    }

    /// With controllers that do something wrong.
    pub(crate) fn fault(mut self, fault: Fault) -> Self {
        self.run.faults.push(fault);
        self
    }

    /// With controllers that serve all namespaces; on a control plane of its own.
    pub(crate) fn everywhere(mut self) -> Self {
        self.everywhere = true;
        self
    }

    /// On this control plane in place of the shared one.
    pub(crate) fn on(mut self, plane: ControlPlane, nodes: Option<FakeNodes>) -> Self {
        self.cluster = Some(TestCluster::Own(Rc::new((plane, nodes))));
        self
    }

    /// On the control plane of another fixture, which may end before this one begins.
    pub(crate) fn beside(mut self, fixture: &Fixture) -> Self {
        self.cluster = Some(fixture.shared.cluster.clone());
        self
    }

    /// On a control plane of its own, of which only the API server runs: pods wait, and are never scheduled.
    pub(crate) async fn on_api_server(self) -> Self {
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options.without_controller_manager()).await;
        self.on(plane.unwrap(), None)
    }

    /// Makes it, and waits until its controllers are ready.
    pub(crate) async fn start(self) -> Fixture {
        assert!(
            !self.everywhere || self.cluster.is_some(),
            "other tests have namespaces on the shared control plane"
        );
        let watchdog = Watchdog::set();
        let cluster = match self.cluster {
            Some(own) => {
                install_crds(&own.plane().client()).await;
                own
            }
            None => TestCluster::shared().await,
        };
        let mut namespaces = Vec::new();
        for _ in 0..self.namespaces {
            namespaces.push(cluster.plane().namespace(&self.prefix).await.unwrap());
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
        let space = |namespace| TestNamespace {
            shared: Rc::clone(&shared),
            namespace,
        };
        let fixture = Fixture {
            namespaces: namespaces.into_iter().map(space).collect(),
        };
        for _ in 0..self.controllers {
            fixture.start_controller();
        }
        fixture.ready().await;
        fixture
    }
}

impl Fixture {
    /// One namespace on the shared control plane, with one controller that is ready.
    pub(crate) async fn new(prefix: &str) -> Self {
        Self::builder(prefix).start().await
    }

    /// The same, with a limit that grants.
    pub(crate) async fn with_limit(prefix: &str, name: &str, slots: i32) -> Self {
        let fixture = Self::new(prefix).await;
        fixture.limit(name, slots).await;
        fixture
    }

    /// Says what else than [`Fixture::new`] gives is wanted.
    pub(crate) fn builder(prefix: &str) -> FixtureBuilder {
        FixtureBuilder {
            prefix: prefix.to_owned(),
            namespaces: 1,
            run: Run::default(),
            everywhere: false,
            controllers: 1,
            cluster: None,
        }
    }

    /// One of its namespaces, from 0.
    pub(crate) fn nth_namespace(&self, index: usize) -> &TestNamespace {
        &self.namespaces[index]
    }

    /// All of its namespaces.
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

    /// From now on controllers are started without faults.
    pub(crate) fn clear_controller_faults(&self) {
        self.shared.run.borrow_mut().faults.clear();
    }

    /// From now on controllers are started with this fault alone.
    pub(crate) fn set_controller_fault(&self, fault: Fault) {
        self.shared.run.borrow_mut().faults = vec![fault];
    }

    /// From now on controllers are started at the other end of this wire.
    pub(crate) fn connect_through(&self, proxy: &Proxy) {
        self.shared.run.borrow_mut().kubeconfig = Some(proxy.kubeconfig(self));
    }

    /// Waits until all controllers are ready.
    pub(crate) async fn ready(&self) {
        self.eventually("controllers that are ready", async || {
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

    /// Kills one of the controllers, from 0.
    pub(crate) fn kill_nth(&self, index: usize) {
        self.shared.controllers.borrow_mut().remove(index).kill();
    }

    /// Waits until one of the controllers leads; which.
    pub(crate) async fn leader(&self) -> usize {
        let leader = || {
            let controllers = self.shared.controllers.borrow();
            controllers.iter().position(Controller::is_leader)
        };
        self.eventually("a leader", async || leader().is_some())
            .await;
        leader().unwrap()
    }

    /// With which codes controllers ended; none for one that a signal ended or that still runs.
    pub(crate) fn exit_codes(&self) -> Vec<Option<i32>> {
        let mut controllers = self.shared.controllers.borrow_mut();
        controllers
            .iter_mut()
            .map(|it| it.exit_status()?.code())
            .collect()
    }

    /// Kills all controllers, and starts one that is ready.
    pub(crate) async fn restart_controller(&self) {
        self.kill_controllers();
        self.start_controller();
        self.ready().await;
    }

    /// What this fixture's history covers.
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
    /// The control plane.
    pub(crate) fn plane(&self) -> &ControlPlane {
        self.shared.cluster.plane()
    }

    /// Its nodes.
    pub(crate) fn nodes(&self) -> &FakeNodes {
        self.shared.cluster.nodes()
    }

    /// Name of the namespace.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The admin's client.
    pub(crate) fn client(&self) -> Client {
        self.shared.client.clone()
    }

    /// The controllers that were started and not killed.
    pub(crate) fn controllers(&self) -> Ref<'_, Vec<Controller>> {
        self.shared.controllers.borrow()
    }

    /// Whether a controller has ended by itself.
    pub(crate) fn crashed(&self) -> bool {
        self.exited_controllers() > 0
    }

    /// How many controllers have ended by themselves.
    pub(crate) fn exited_controllers(&self) -> usize {
        let mut controllers = self.shared.controllers.borrow_mut();
        let ended = controllers.iter_mut().filter_map(|it| it.exit_status());
        ended.count()
    }

    /// Tells the checker what the test did by hand.
    pub(crate) fn assume(&self, change: impl FnOnce(Assumptions) -> Assumptions) {
        let mut assumptions = self.shared.assumptions.borrow_mut();
        *assumptions = change(assumptions.clone());
    }

    /// Waits until something is so; fails with the state of the cluster if it does not become so in time.
    pub(crate) async fn eventually(&self, what: &str, condition: impl AsyncFn() -> bool) {
        self.within(TIMEOUT_SECONDS, what, condition).await;
    }

    /// Like [`TestNamespace::eventually`], for what takes longer by its nature.
    pub(crate) async fn within(&self, seconds: u64, what: &str, condition: impl AsyncFn() -> bool) {
        let begun = Instant::now();
        let deadline = begun + Duration::from_secs(seconds);
        let [short, long] = [POLL_MILLIS, LONG_POLL_MILLIS].map(Duration::from_millis);
        loop {
            match tokio::time::timeout_at(deadline.into(), condition()).await {
                Ok(true) => return,
                Ok(false) if Instant::now() < deadline => {
                    tokio::time::sleep((begun.elapsed() / 10).clamp(short, long)).await;
                }
                _ => self.fail(&format!("waited {seconds} s in vain for {what}")),
            }
        }
    }

    /// Fails with the state of the cluster.
    pub(crate) fn fail(&self, why: &str) -> ! {
        panic!("{why}\n{}", super::state::state(&self.shared));
    }
}
