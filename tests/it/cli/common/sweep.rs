//! Runs each command that acquires or releases with one failed request, and with slow writes.
//!
//! The commands and the lock manager use the real transport. `tests/sdk-sim/src/sweep` covers all
//! operations of the SDK in virtual time.
//!
//! The sweep assumes that a late create arrives while its client is running, or while the lock is
//! still busy. `create_delivered_after_exit_expires` violates that assumption.

use std::cell::Cell;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use sluice::api::claim::{ClaimKind, ClaimPhase};
use sluice::client::{AcquireError, Client, LockError, LockManager as _, configuration_of};

use crate::cli::http_proxy::{Fault, Faults, HttpProxy};
use crate::cli::run::send_signal;
use crate::support::{Fixture, Output, ProxyResponse, phase_of, run_async};

const FAULTS: [Fault; 6] = [
    Fault::Replaced(ProxyResponse::Throttled),
    Fault::Replaced(ProxyResponse::Unavailable),
    Fault::Replaced(ProxyResponse::Status404),
    Fault::ClosedBefore,
    Fault::ClosedAfter,
    Fault::Late,
];
/// How long work lasts, which is long enough for a late request to arrive.
const WORK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Operation {
    Run,
    CreateLock,
    Busy,
    Acquire,
    Hold,
    Extend,
    Release,
    ForcedRelease,
    Take,
    LockManager,
}

const OPERATIONS: [Operation; 10] = [
    Operation::Run,
    Operation::CreateLock,
    Operation::Busy,
    Operation::Acquire,
    Operation::Hold,
    Operation::Extend,
    Operation::Release,
    Operation::ForcedRelease,
    Operation::Take,
    Operation::LockManager,
];

/// One run of an operation. Its limit, lock and hold are called `name`.
struct Run<'a> {
    fixture: &'a Fixture,
    proxy: &'a HttpProxy,
    name: String,
    /// Whether one request is denied, after which a call may fail and must be repeated.
    is_denied_once: bool,
}

impl Run<'_> {
    /// Runs a command through the proxy, and checks its exit code.
    async fn disturbed(&self, line: &str, expected: i32) {
        let line = line.replace("NAME", &self.name);
        let run = || {
            let mut command = self.proxy.sluice(self.fixture, &line);
            command.env("SLUICE_WORKER", "Worker_1");
            run_async(command)
        };

        let Output {
            mut code,
            mut stderr,
            ..
        } = run().await;
        let is_release = line.starts_with("release");
        let denied = if is_release { 1 } else { 123 };
        if self.is_denied_once && code == Some(denied) {
            assert!(!stderr.is_empty(), "{line} failed silently");
            Output { code, stderr, .. } = run().await;
            // If only the confirmation was denied, there is nothing left to release.
            if is_release && code == Some(1) && self.open_claims().await.is_empty() {
                return;
            }
        }
        let requests = self.proxy.faults().requests.clone();
        assert_eq!(code, Some(expected), "{line}: {stderr}{requests:#?}");
    }

    /// Returns the result of a lock manager's call, which is repeated if it was denied.
    async fn permitted<T>(&self, call: impl AsyncFn() -> Result<T, LockError>) -> T {
        match call().await {
            Err(LockError::Acquire {
                error: AcquireError::Forbidden(_),
                ..
            }) if self.is_denied_once => call().await.expect(&self.name),
            result => result.expect(&self.name),
        }
    }

    /// Starts a command through the proxy.
    fn spawn(&self, line: &str) -> tokio::process::Child {
        let line = line.replace("NAME", &self.name);
        tokio::process::Command::from(self.proxy.sluice(self.fixture, &line))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    async fn direct(&self, line: &str) {
        let line = line.replace("NAME", &self.name);
        let Output { code, stderr, .. } = run_async(self.fixture.sluice_command(&line)).await;
        assert_eq!(code, Some(0), "{line}: {stderr}");
    }

    async fn block(&self) {
        self.direct("hold lock/NAME --create --for 1h --id NAME")
            .await;
    }

    /// Returns the claims of this run that are waiting or holding.
    async fn open_claims(&self) -> Vec<String> {
        let mut claims = self.fixture.list_claims().await;
        claims.retain(|claim| {
            let spec = &claim.spec;
            let mut keys = spec
                .slots
                .iter()
                .map(|it| &it.limit)
                .chain(spec.locks.iter().map(|it| &it.lock));
            let is_finished = claim.status.as_ref().is_some_and(|it| it.phase.is_final());
            keys.any(|key| key.split(':').next() == Some(&self.name))
                && spec.kind != ClaimKind::RateLimit
                && !spec.release
                && !is_finished
        });
        claims
            .into_iter()
            .filter_map(|it| it.metadata.name)
            .collect()
    }

    async fn release_only_claim(&self) {
        let [claim] = self.open_claims().await.try_into().expect(&self.name);
        self.direct(&format!("release claim/{claim}")).await;
    }

    async fn check(&self, operation: Operation) {
        match operation {
            Operation::Run => {
                self.fixture.create_family(&self.name, 1).await;
                self.disturbed("run -q --slots NAME --timeout 0 -- sleep 1", 0)
                    .await;
            }
            Operation::CreateLock => self.disturbed("lock -q NAME --create -- sleep 1", 0).await,
            Operation::Busy => {
                self.block().await;
                self.disturbed(
                    "lock -q NAME --timeout 0 --if-unavailable proceed -- true",
                    124,
                )
                .await;
                // This command does no work, so it can exit before its late create arrives.
                self.late_request_delivered().await;
                self.only_blocker_remains().await;
                self.direct("release claim/NAME").await;
            }
            Operation::Acquire => {
                self.fixture.create_ready_limit(&self.name, 1).await;
                let parent = std::process::id();
                self.disturbed(
                    &format!("acquire -q --slots NAME --parent {parent} --on-loss nothing"),
                    0,
                )
                .await;
                self.work().await;
                self.release_only_claim().await;
            }
            Operation::Hold => {
                self.disturbed("hold -q lock/NAME --create --for 1h --timeout 0", 0)
                    .await;
                self.work().await;
                self.release_only_claim().await;
            }
            Operation::Extend => {
                self.block().await;
                self.disturbed("hold claim/NAME --for 2h", 0).await;
                self.release_only_claim().await;
            }
            Operation::Release => {
                self.block().await;
                self.disturbed("release claim/NAME", 0).await;
            }
            Operation::ForcedRelease => {
                self.block().await;
                self.disturbed("release lock/NAME --holder NAME --force --reason sweep", 0)
                    .await;
            }
            Operation::Take => self.take().await,
            Operation::LockManager => self.manage_lock().await,
        }
        self.nothing_remains().await;
    }

    async fn work(&self) {
        tokio::time::sleep(WORK).await;
        self.late_request_delivered().await;
    }

    async fn late_request_delivered(&self) {
        let is_delivered = async || !self.proxy.faults().is_late_request_pending;
        self.fixture
            .wait_for("the late request to be delivered", is_delivered)
            .await;
    }

    async fn only_blocker_remains(&self) {
        let what = format!("the waiting claim of {} to end", self.name);
        let is_alone = async || self.open_claims().await == [self.name.as_str()];
        self.fixture
            .wait_at_most(Duration::from_secs(30), &what, is_alone)
            .await;
    }

    /// The deadline is shorter than a lease, so an expiry does not count as a release.
    async fn nothing_remains(&self) {
        self.late_request_delivered().await;
        let what = format!("the claims of {} to be released", self.name);
        self.fixture
            .wait_at_most(Duration::from_secs(30), &what, async || {
                self.open_claims().await.is_empty()
            })
            .await;
    }

    async fn take(&self) {
        let spec = json!({"slots": 2, "decay": {"slots": 1, "perSeconds": 86_400}});
        self.fixture.create_limit(&self.name, spec).await;
        self.disturbed("rate-limit -q NAME", 0).await;
        self.work().await;
        // This fails if the first call was charged twice.
        self.direct("rate-limit NAME --timeout 0").await;
    }

    async fn manage_lock(&self) {
        let name = &self.name;
        let config = configuration_of(Some(&self.proxy.kubeconfig), None)
            .await
            .unwrap();
        let client = Client::builder()
            .config(config)
            .namespace(self.fixture.namespace())
            .connect()
            .await
            .unwrap();
        let locks = client.lock_manager();
        self.fixture.create_ready_lock(name).await;
        let acquire = async || locks.acquire(name, "a", Some(Duration::ZERO), None).await;
        assert!(self.permitted(acquire).await, "{name}");
        let holder = self.permitted(async || locks.holder(name).await).await;
        let holder = holder.expect(name);
        let is_unreadable = self.is_denied_once && holder.starts_with("claim ");
        assert!(holder == "a" || is_unreadable, "{name}: {holder}");
        let is_repeated = Cell::new(false);
        let release = async || match (is_repeated.replace(true), locks.release(name, "a").await) {
            // Only the confirmation of the first release was denied.
            (true, Err(LockError::NotHolder { .. })) => Ok(()),
            (_, released) => released,
        };
        self.permitted(release).await;
        self.work().await;
        self.nothing_remains().await;
    }

    /// Delivers the create of a try-once command after its process has exited.
    async fn create_after_exit(&self) {
        self.proxy.faults().stall = Some("POST");
        let mut child = self.spawn("lock NAME --timeout 0 --lease 15s -- true");
        self.fixture
            .wait_for("the create", async || self.proxy.faults().stalled > 0)
            .await;
        child.kill().await.unwrap();
        self.proxy.faults().stall = None;
    }

    /// Terminates a command while it is waiting.
    async fn cancel(&self, line: &str) {
        self.block().await;
        let mut child = self.spawn(line);
        self.fixture
            .wait_for("a waiting claim", async || {
                self.open_claims().await.len() == 2
            })
            .await;
        send_signal("-TERM", child.id().unwrap());
        assert_eq!(child.wait().await.unwrap().signal(), Some(15), "{line}");
        self.only_blocker_remains().await;
        self.release_only_claim().await;
    }
}

fn start<'a>(fixture: &'a Fixture, proxy: &'a HttpProxy, label: &str, faults: Faults) -> Run<'a> {
    let is_denied_once = matches!(
        faults.once,
        Some((
            _,
            Fault::Replaced(ProxyResponse::Unauthorized | ProxyResponse::Forbidden)
        ))
    );
    *proxy.faults() = faults;
    let name = label
        .to_lowercase()
        .replace("replaced", "")
        .replace(['(', ')'], "");
    Run {
        fixture,
        proxy,
        name,
        is_denied_once,
    }
}

/// Which of a sweep's faults each request gets.
#[derive(Clone, Copy)]
enum Coverage {
    EveryFault,
    /// The faults take turns.
    OneFault,
}

async fn fail_each_request(test: &str, faults: &[Fault], coverage: Coverage) {
    let fixture = Fixture::new(test).await;
    let proxies = OPERATIONS.map(|_| HttpProxy::start(&fixture));
    let sweep = async |(operation, proxy): (Operation, &HttpProxy)| {
        start(
            &fixture,
            proxy,
            &format!("{operation:?}"),
            Faults::default(),
        )
        .check(operation)
        .await;
        // A poll repeats its request, more often on a busy machine.
        let requests = proxy.faults().requests.clone();
        let is_repeated = |index: &usize| {
            requests[..*index]
                .iter()
                .filter(|it| **it == requests[*index])
                .count()
                > 2
        };
        for index in (0..requests.len()).filter(|index| !is_repeated(index)) {
            let turn = (operation as usize + index) % faults.len();
            let selected = match coverage {
                Coverage::EveryFault => faults,
                Coverage::OneFault => &faults[turn..=turn],
            };
            for &fault in selected {
                let faults = Faults {
                    once: Some((index, fault)),
                    ..Faults::default()
                };
                let label = format!("{operation:?}-{index}-{fault:?}");
                start(&fixture, proxy, &label, faults)
                    .check(operation)
                    .await;
            }
        }
    };
    join_all(OPERATIONS.into_iter().zip(&proxies).map(sweep)).await;
    fixture.finish().await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn create_delivered_after_exit_expires() {
        let _machine = machine::share().await;
        let fixture = Fixture::new("cli-late").await;
        let proxy = HttpProxy::start(&fixture);
        let any_claim_is = async |phase| {
            let claims = fixture.list_claims().await;
            claims.iter().any(|it| phase_of(it) == phase)
        };

        let free = start(&fixture, &proxy, "free", Faults::default());
        fixture.create_ready_lock("free").await;
        free.create_after_exit().await;
        fixture
            .wait_for("the grant", async || {
                any_claim_is(ClaimPhase::Granted).await
            })
            .await;
        free.direct("lock NAME --timeout 60s -- true").await;

        let busy = start(&fixture, &proxy, "busy", Faults::default());
        busy.block().await;
        busy.create_after_exit().await;
        fixture
            .wait_for("the timeout", async || {
                any_claim_is(ClaimPhase::TimedOut).await
            })
            .await;
        busy.release_only_claim().await;
        fixture.finish().await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn commands_survive_any_one_response_of_a_proxy() {
        use ProxyResponse::{BadGateway, LoginPage, LoginPrompt, Named404, Plain404, Redirect};
        let responses = [
            Plain404,
            Named404,
            BadGateway,
            Redirect,
            LoginPage,
            LoginPrompt,
        ];
        fail_each_request(
            "cli-proxy",
            &responses.map(Fault::Replaced),
            Coverage::EveryFault,
        )
        .await;
    }

    #[tokio::test]
    async fn commands_report_or_survive_any_one_denied_request() {
        let responses = [ProxyResponse::Unauthorized, ProxyResponse::Forbidden];
        fail_each_request(
            "cli-denied",
            &responses.map(Fault::Replaced),
            Coverage::EveryFault,
        )
        .await;
    }

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn commands_survive_one_failure_of_each_request() {
            let _machine = machine::reserve().await;
            fail_each_request("cli-sample", &FAULTS, Coverage::OneFault).await;
        }

        #[tokio::test]
        async fn commands_survive_any_one_failed_request() {
            let _machine = machine::reserve().await;
            fail_each_request("cli-sweep", &FAULTS, Coverage::EveryFault).await;
        }

        #[tokio::test]
        async fn commands_survive_slow_writes() {
            let _machine = machine::reserve().await;
            let fixture = Fixture::new("cli-slow").await;
            let acquire = format!(
                "acquire --lock NAME --parent {} --on-loss nothing",
                std::process::id()
            );
            let waiting = ["lock NAME -- true", "hold lock/NAME --for 1h", &acquire];
            let proxies = OPERATIONS.map(|_| HttpProxy::start(&fixture));
            for millis in [300, 1_000, 3_000] {
                let slow = |index: usize, label: &str| {
                    let faults = Faults {
                        write_delay: Duration::from_millis(millis),
                        ..Faults::default()
                    };
                    start(
                        &fixture,
                        &proxies[index],
                        &format!("{label}-{index}-{millis}"),
                        faults,
                    )
                };
                let check = async |(index, operation)| slow(index, "slow").check(operation).await;
                join_all(OPERATIONS.into_iter().enumerate().map(check)).await;
                let cancel = async |(index, line)| slow(index, "cancelled").cancel(line).await;
                join_all(waiting.into_iter().enumerate().map(cancel)).await;
            }
            fixture.finish().await;
        }
    }
}
