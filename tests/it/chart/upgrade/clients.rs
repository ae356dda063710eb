//! Tests the SDK of each version against the controller of the other.

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::api::ClaimPhase;
use sluice::client::Client;

use super::{Fleet, earlier_folder};
use crate::chart::helm::{RELEASE, chart};
use crate::support::{Fixture, phase_of};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn clients_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    new_client_pays_and_backs_off(&fleet.release.fixture, "old-crds").await;

    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    new_client_pays_and_backs_off(&fleet.release.fixture, "old-controller").await;

    let fixture = &fleet.release.fixture;
    fixture.create_ready_limit("pool", 1).await;
    let rate = json!({"slots": 1_000, "decay": {"slots": 1_000}});
    fixture.create_ready_limit_with("api", rate).await;
    let earlier = EarlierClient::start(fixture);
    earlier.makes_progress(fixture).await;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    earlier.makes_progress(fixture).await;
    earlier_client_obeys_recalls(fixture).await;
    back_offs_cross_versions(fixture, &earlier).await;

    fleet.replace(&old).await;
    earlier.makes_progress(&fleet.release.fixture).await;
    earlier.stop();
    fleet.release.fixture.finish().await;
}

/// A debt above the limit's size is paid in parts, and a back-off suspends every client.
async fn new_client_pays_and_backs_off(fixture: &Fixture, limit: &str) {
    let rate = json!({"slots": 10, "decay": {"slots": 10}});
    fixture.create_ready_limit_with(limit, rate).await;
    let (client, other) = (connect(fixture).await, connect(fixture).await);
    let started = Instant::now();
    client.spent(limit, 40);
    for _ in 0..10 {
        client
            .rate_limit(limit)
            .timeout(TIMEOUT)
            .acquire()
            .await
            .unwrap();
    }
    // Of the 50 slots, the burst covers ten.
    assert!(started.elapsed() >= Duration::from_millis(3_800), "{limit}");
    client.back_off(limit, Duration::from_secs(3_600));
    let is_suspended = async || {
        let taken = other.rate_limit(limit).try_acquire().await;
        taken.is_err_and(|error| error.to_string().contains("back-off"))
    };
    fixture.wait_for("a suspension", is_suspended).await;
    client.close(TIMEOUT).await;
    other.close(TIMEOUT).await;
}

async fn earlier_client_obeys_recalls(fixture: &Fixture) {
    fixture.pod("job").ungated().slots("pool").create().await;
    fixture.wait_for_granted("job").await;
    fixture.terminate_pod("job").await;
    let pooled = async || {
        let claims = fixture.list_claims().await.into_iter();
        let mut granted = claims.filter(|it| phase_of(it) == ClaimPhase::Granted);
        let found = granted.find(|it| it.spec.reusable && it.spec.slots[0].limit == "pool");
        found.and_then(|it| it.metadata.name)
    };
    let name = RefCell::new(None);
    let is_pooled = async || {
        let found = pooled().await;
        name.replace(found.clone());
        found.is_some()
    };
    fixture.wait_for("a pooled claim", is_pooled).await;
    fixture.edit_limit("pool", json!({"slots": 2})).await;
    fixture.wait_for_claim_deleted(&name.take().unwrap()).await;
}

async fn back_offs_cross_versions(fixture: &Fixture, earlier: &EarlierClient) {
    let client = connect(fixture).await;
    client.back_off("api", Duration::from_secs(3_600));
    let is_suspended = async || {
        let before = earlier.send("count");
        tokio::time::sleep(Duration::from_secs(4)).await;
        earlier.send("count") == before
    };
    fixture.wait_for("a suspension", is_suspended).await;
    client.close(TIMEOUT).await;
    earlier.makes_progress(fixture).await;

    earlier.send("back-off");
    let is_backing_off = async || {
        let claims = fixture.list_claims().await;
        claims.iter().any(|claim| {
            let is_granted = phase_of(claim) == ClaimPhase::Granted && !claim.spec.release;
            // Only a back-off is granted without leases.
            is_granted && claim.status.as_ref().unwrap().grants.is_empty()
        })
    };
    fixture.wait_for("a granted back-off", is_backing_off).await;
    earlier.makes_progress(fixture).await;
}

async fn connect(fixture: &Fixture) -> Client {
    let builder = Client::builder().config(fixture.plane().config());
    let builder = builder.namespace(fixture.namespace());
    builder.connect().await.unwrap()
}

/// The process of `earlier_client.rs`.
struct EarlierClient(RefCell<(Child, BufReader<ChildStdout>)>);

impl EarlierClient {
    fn start(fixture: &Fixture) -> Self {
        let mut command = Command::new(earlier_folder().join("earlier_client"));
        command.arg(fixture.namespace());
        command.env("KUBECONFIG", fixture.plane().kubeconfig());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(RefCell::new((child, output)))
    }

    /// Sends a line, and returns the number of takes so far.
    fn send(&self, line: &str) -> usize {
        let (child, output) = &mut *self.0.borrow_mut();
        writeln!(child.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut count = String::new();
        output.read_line(&mut count).unwrap();
        count.trim().parse().unwrap()
    }

    async fn makes_progress(&self, fixture: &Fixture) {
        let goal = self.send("count") + 100;
        let is_reached = async || self.send("count") >= goal;
        fixture
            .wait_at_most(Duration::from_secs(60), "100 more takes", is_reached)
            .await;
    }

    fn stop(self) {
        // `wait` closes the input, which ends the program.
        let (mut child, _output) = self.0.into_inner();
        assert!(child.wait().unwrap().success());
    }
}
